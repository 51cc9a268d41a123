//! Reads the whole durable store at startup and rejects inconsistent content.

use std::collections::BTreeMap;
use std::io;

use openraft::entry::RaftEntry;
use raft_state::{ControlLineage, Incarnation};

use super::unshared::Unshared;
use super::{Log, Quarantined, StoredSnapshot};
use crate::error::{StoreError, Unsupported};
use crate::group::{Group, LogId};
use crate::store::codec::{decode, encode};
use crate::store::keyspace::{Change, Key, KvStore};
use crate::store::layout;
use crate::store::version::check_record;

/// What a durable store held when it was opened.
#[derive(Debug)]
pub(crate) struct Recovered<G: Group> {
    pub(super) log: Log<G>,
    pub(crate) snapshot: Option<StoredSnapshot<G>>,
    /// The member that the store belongs to; absent in a new store.
    pub(crate) founded: Option<Incarnation>,
    /// The lineage that it takes part in; absent in a new store and in an old one.
    pub(crate) lineage: Option<ControlLineage>,
    /// What lineages that lost have left here.
    pub(crate) aside: Vec<Quarantined>,
}

impl<G: Group> Recovered<G> {
    /// Reads everything, and refuses what cannot have been written.
    pub(crate) fn read(store: &impl KvStore) -> Result<Self, StoreError> {
        let value = |key| store.get(key);
        let damaged = |what: &str, error: &io::Error| unreadable(store, what, error);
        let founded = value(Key::Founded)?
            .map(|bytes| decode(&bytes).map_err(|error| damaged("its founder", &error)))
            .transpose()?;
        // Read in log order: a record that raises the cluster version precedes all records in its formats.
        let snapshot = value(Key::Snapshot)?
            .map(|bytes| {
                check_record(Key::Snapshot, &bytes)?;
                layout::decode_snapshot::<G>(&bytes)
                    .map_err(|error| damaged("its snapshot", &error))
            })
            .transpose()?;
        let mut log = Log {
            entries: BTreeMap::new(),
            purged: read::<layout::LogId>(store, Key::Purged)?.map(Into::into),
            committed: read::<layout::LogId>(store, Key::Committed)?.map(Into::into),
            vote: read::<layout::Vote>(store, Key::Vote)?.map(Into::into),
            unshared: Unshared::default(),
        };
        let begin = log.purged.as_ref().map_or(0, |purged| purged.index() + 1);
        let mut next = begin;
        for (index, bytes) in store.entries()? {
            check_record(Key::Entry(index), &bytes)?;
            let entry = layout::decode_entry::<G>(&bytes)
                .map_err(|error| damaged(&format!("entry {index}"), &error))?;
            if index < begin {
                log.unshared.take(entry);
                continue;
            }
            if index != next || entry.index() != index {
                return Err(store.damaged(format!("entry {next} is missing")));
            }
            log.entries.insert(index, entry);
            next += 1;
        }
        let covered = snapshot
            .as_ref()
            .and_then(|(meta, _)| meta.last_log_id.as_ref());
        if covered.map(LogId::<G>::index) < log.purged.as_ref().map(LogId::<G>::index) {
            return Err(store.damaged("purged entries are not covered by a snapshot".to_owned()));
        }
        Ok(Self {
            log,
            snapshot,
            founded,
            lineage: read(store, Key::Lineage)?,
            aside: read(store, Key::Aside)?.unwrap_or_default(),
        })
    }

    /// Reads everything, and makes a new store that of the life `incarnation`.
    pub(crate) fn claim(
        store: &mut impl KvStore,
        incarnation: Incarnation,
    ) -> Result<Self, StoreError> {
        let mut recovered = Self::read(store)?;
        if recovered.founded.is_none() {
            if !recovered.is_blank() {
                return Err(store.damaged("its owner record is missing".to_owned()));
            }
            let founded = encode(&incarnation).map_err(|error| store.damaged(error.to_string()))?;
            store.write(&[Change::Put(Key::Founded, founded)])?;
            store.sync()?;
            recovered.founded = Some(incarnation);
        }
        Ok(recovered)
    }

    /// Whether there is something that was agreed on, or may have been.
    pub(crate) fn holds_anything(&self) -> bool {
        !self.log.entries.is_empty() || self.snapshot.is_some()
    }

    /// Whether there was something once, here or in a lineage that lost.
    pub(crate) fn had_content(&self) -> bool {
        !self.is_blank() || !self.aside.is_empty()
    }

    /// Whether nothing was ever written by a consensus.
    pub(crate) fn is_blank(&self) -> bool {
        self.log.vote.is_none() && self.log.entries.is_empty() && self.snapshot.is_none()
    }
}

pub(super) fn read<T: serde::de::DeserializeOwned>(
    store: &impl KvStore,
    key: Key,
) -> Result<Option<T>, StoreError> {
    store
        .get(key)?
        .map(|bytes| decode(&bytes).map_err(|error| unreadable(store, &format!("{key:?}"), &error)))
        .transpose()
}

/// An intact record that does not decode is either of a newer build or damaged.
fn unreadable(store: &impl KvStore, what: &str, error: &io::Error) -> StoreError {
    Unsupported::behind(error).map_or_else(
        || store.damaged(format!("{what} cannot be read: {error}")),
        StoreError::Unsupported,
    )
}
