//! Reads the whole durable store at startup and rejects inconsistent content.

use std::io;

use openraft::entry::RaftEntry;
use raft_state::{ClusterGeneration, Incarnation};

use super::{Log, QuarantinedGeneration, StoredSnapshot, snapshot_last_log_id};
use crate::error::{StoreError, UnsupportedFormat};
use crate::group::Group;
use crate::store::codec::{decode, encode};
use crate::store::keyspace::{KvStore, StoreChange, StoreKey};
use crate::store::layout;
use crate::store::version::check_record_version;

/// The content of a durable store at the time it was opened.
#[derive(Debug)]
pub(crate) struct StoreContent<G: Group> {
    pub(super) log: Log<G>,
    pub(crate) snapshot: Option<StoredSnapshot<G>>,
    /// The incarnation that initialized the store, which is part of the member's Raft node ID; `None` in a new store.
    pub(crate) initialized_by: Option<Incarnation>,
    /// The store's cluster generation; `None` in a new store, or one from a release that recorded none.
    pub(crate) cluster_generation: Option<ClusterGeneration>,
    /// The data kept from control group logs that this member gave up for another node's.
    pub(crate) quarantined_generations: Vec<QuarantinedGeneration>,
}

impl<G: Group> StoreContent<G> {
    /// Reads the whole store. Fails if its content is inconsistent or cannot be decoded.
    pub(crate) fn read(store: &impl KvStore) -> Result<Self, StoreError> {
        let value = |key| store.get(key);
        let damaged = |what: &str, error: &io::Error| decode_error(store, what, error);
        let initialized_by = value(StoreKey::OwnerIncarnation)?
            .map(|bytes| decode(&bytes).map_err(|error| damaged("its founder", &error)))
            .transpose()?;
        // Read in log order: a record that raises the cluster version precedes all records in its formats.
        let snapshot = value(StoreKey::Snapshot)?
            .map(|bytes| {
                check_record_version(StoreKey::Snapshot, &bytes)?;
                layout::decode_snapshot::<G>(&bytes)
                    .map_err(|error| damaged("its snapshot", &error))
            })
            .transpose()?;
        let mut log = Log {
            purged: read_record::<layout::StoredLogId>(store, StoreKey::Purged)?.map(Into::into),
            committed: read_record::<layout::StoredLogId>(store, StoreKey::Committed)?
                .map(Into::into),
            vote: read_record::<layout::StoredVote>(store, StoreKey::Vote)?.map(Into::into),
            ..Log::<G>::default()
        };
        let first_index = log.purged.as_ref().map_or(0, |purged| purged.index() + 1);
        let mut next = first_index;
        for (index, bytes) in store.log_entries()? {
            check_record_version(StoreKey::Entry(index), &bytes)?;
            let entry = layout::decode_entry::<G>(&bytes)
                .map_err(|error| damaged(&format!("entry {index}"), &error))?;
            if index < first_index {
                log.unreplicated.retain_if_unreplicated_config(entry);
                continue;
            }
            if index != next || entry.index() != index {
                return Err(store.damaged_error(format!("entry {next} is missing")));
            }
            log.entries.insert(index, entry);
            next += 1;
        }
        let covered = snapshot_last_log_id::<G>(snapshot.as_ref());
        if covered.map(|id| id.index()) < log.purged.map(|id| id.index()) {
            let reason = "purged entries are not covered by a snapshot";
            return Err(store.damaged_error(reason.to_owned()));
        }
        Ok(Self {
            log,
            snapshot,
            initialized_by,
            cluster_generation: read_record(store, StoreKey::ClusterGeneration)?,
            quarantined_generations: read_record(store, StoreKey::Quarantine)?.unwrap_or_default(),
        })
    }

    /// Reads the whole store. If it is new, records `incarnation` as the one that initialized it.
    pub(crate) fn read_or_initialize(
        store: &mut impl KvStore,
        incarnation: Incarnation,
    ) -> Result<Self, StoreError> {
        let mut recovered = Self::read(store)?;
        if recovered.initialized_by.is_none() {
            if !recovered.has_no_vote_or_log() {
                return Err(store.damaged_error("its owner record is missing".to_owned()));
            }
            let owner =
                encode(&incarnation).map_err(|error| store.damaged_error(error.to_string()))?;
            store.write(&[StoreChange::Put(StoreKey::OwnerIncarnation, owner)])?;
            store.sync()?;
            recovered.initialized_by = Some(incarnation);
        }
        Ok(recovered)
    }

    /// Whether the store has any log entry or snapshot, committed or not.
    pub(crate) fn has_entries_or_snapshot(&self) -> bool {
        !self.log.entries.is_empty() || self.snapshot.is_some()
    }

    /// Whether the store has a vote, an entry, a snapshot or quarantined data.
    pub(crate) fn was_ever_used(&self) -> bool {
        !self.has_no_vote_or_log() || !self.quarantined_generations.is_empty()
    }

    /// Whether openraft has never written to the store: it has no vote, entry or snapshot.
    pub(crate) fn has_no_vote_or_log(&self) -> bool {
        self.log.vote.is_none() && self.log.entries.is_empty() && self.snapshot.is_none()
    }
}

pub(super) fn read_record<T: serde::de::DeserializeOwned>(
    store: &impl KvStore,
    key: StoreKey,
) -> Result<Option<T>, StoreError> {
    let decoded = store.get(key)?.map(|bytes| decode(&bytes)).transpose();
    decoded.map_err(|error| decode_error(store, &format!("{key:?}"), &error))
}

/// The error for an intact record that does not decode: it is either from a newer build or damaged.
fn decode_error(store: &impl KvStore, what: &str, error: &io::Error) -> StoreError {
    UnsupportedFormat::from_decode_error(error).map_or_else(
        || store.damaged_error(format!("{what} cannot be read: {error}")),
        StoreError::NewerFormat,
    )
}
