//! The committed state of the state group.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{
    Epoch, Giid, MacAddr, NeighborRecord, NodeId, SessionChange, SessionId, SessionRecord,
    SessionTableDigest, ShardDigest,
};

use super::command::{Batch, Incarnation, StateCommand, StateOutcome};
use super::names::NameInterner;
use super::routes::CommittedRoutes;
use super::table::{CHANGES_PER_CPU_PREFETCH, ReplicatedSessions};
use crate::checksum::Checksum;
use crate::snapshot::{SnapshotError, VersionedEncoding};

/// The replicated state of the state group: sessions, neighbours and learned routes. A clone is a cheap copy-on-write
/// snapshot; see `table`.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    sessions: ReplicatedSessions,
    neighbors: BTreeMap<(Giid, IpAddr), MacAddr>,
    /// The checksum of `neighbors`, recomputed after decoding.
    #[serde(skip)]
    neighbor_checksum: Checksum,
    /// The proposer's incarnation (process run) and the sequence number of each node's last applied batch.
    last_batches: BTreeMap<NodeId, (Incarnation, u64)>,
    routes: CommittedRoutes,
}

impl ClusterState {
    /// Maximum number of replicated neighbours; further ones are ignored. No network that a node pair serves has more.
    pub const MAX_NEIGHBORS: usize = 65_536;

    /// Applies `command` and returns its outcome. Never fails or panics, in any state.
    pub fn apply(&mut self, command: &StateCommand) -> StateOutcome {
        match command {
            StateCommand::Batch(batch) => self.apply_batch(batch),
            StateCommand::Stripped => StateOutcome::Nothing,
            StateCommand::Routes(changes) => {
                self.routes.apply(changes);
                StateOutcome::Applied { stale: Vec::new() }
            }
        }
    }

    fn apply_batch(&mut self, batch: &Batch) -> StateOutcome {
        let batch_id = (batch.incarnation, batch.sequence);
        if self.last_applied_batch(batch.proposer) >= Some(batch_id) {
            return StateOutcome::Duplicate;
        }
        self.last_batches.insert(batch.proposer, batch_id);
        let mut stale = Vec::new();
        let mut ahead = batch.sessions.iter();
        for (index, change) in batch.sessions.iter().enumerate() {
            if index % CHANGES_PER_CPU_PREFETCH == 0 {
                self.sessions.prefetch_into_cpu_cache(&mut ahead);
            }
            if !self.sessions.store_if_newer(change) {
                stale.extend(u32::try_from(index));
            }
        }
        for neighbor in &batch.neighbors {
            self.insert_neighbor(neighbor);
        }
        StateOutcome::Applied { stale }
    }

    fn insert_neighbor(&mut self, neighbor: &NeighborRecord) {
        let key = (neighbor.interface, neighbor.ip);
        if self.neighbors.len() >= Self::MAX_NEIGHBORS && !self.neighbors.contains_key(&key) {
            return;
        }
        if let Some(old) = self.neighbors.insert(key, neighbor.mac) {
            self.neighbor_checksum -= Checksum::of(&(key, old));
        }
        self.neighbor_checksum += Checksum::of(&(key, neighbor.mac));
    }

    /// The incarnation (process run) and sequence number of the last batch of session changes applied from `proposer`.
    pub fn last_applied_batch(&self, proposer: NodeId) -> Option<(Incarnation, u64)> {
        self.last_batches.get(&proposer).copied()
    }

    /// The committed routes that the routing protocols have learned.
    pub const fn routes(&self) -> &CommittedRoutes {
        &self.routes
    }

    /// The record of the live session `id`, if there is one.
    pub fn session(&self, id: SessionId) -> Option<SessionRecord> {
        self.sessions.get(id)
    }

    /// All live sessions, decoded lazily, in an order that is the same on all nodes.
    pub fn sessions(&self) -> impl Iterator<Item = SessionRecord> {
        self.sessions.iter()
    }

    /// The number of live sessions.
    pub const fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// The per-shard digests of the live sessions, which are updated with every change.
    pub fn session_table_digest(&self) -> SessionTableDigest {
        self.sessions.digest()
    }

    /// The digests of all shards, as in [`ClusterState::session_table_digest`], combined into one.
    pub const fn combined_shard_digest(&self) -> ShardDigest {
        self.sessions.combined_shard_digest()
    }

    /// The ID and (epoch, version) of each live session in the given shards ([`SessionId::digest_shard_index`]).
    pub fn session_versions_in_shards(
        &self,
        shards: impl IntoIterator<Item = usize>,
    ) -> impl Iterator<Item = (SessionId, (Epoch, u32))> {
        self.sessions.session_versions_in_shards(shards)
    }

    /// The (epoch, version) of session `id`, if it is live.
    pub fn live_session_version(&self, id: SessionId) -> Option<(Epoch, u32)> {
        self.sessions.live_session_version(id)
    }

    /// Every neighbour, in an order that is the same on all nodes.
    pub fn neighbors(&self) -> impl Iterator<Item = NeighborRecord> + '_ {
        self.neighbors
            .iter()
            .map(|((interface, ip), mac)| NeighborRecord {
                interface: *interface,
                ip: *ip,
                mac: *mac,
            })
    }

    /// The (epoch, version) of session `id`, if it is live or has a tombstone.
    pub fn session_version(&self, id: SessionId) -> Option<(Epoch, u32)> {
        self.sessions.session_version(id)
    }

    /// Whether the state has neither sessions nor tombstones.
    pub fn has_no_sessions_or_tombstones(&self) -> bool {
        self.sessions.sessions_and_tombstones().next().is_none()
    }

    /// The session changes that `other` lacks or has in an older version. A node republishes them when a node with
    /// incomplete state starts a new state generation. Recent tombstones are included, because a node that joins later
    /// may still hold those sessions as live.
    pub fn sessions_missing_in<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = SessionChange> + use<'a> {
        let mut names = NameInterner::default();
        self.sessions
            .sessions_and_tombstones()
            .filter(|change| match other.session_version(change.id()) {
                Some(known) => known < change.epoch_and_version(),
                None => change.is_live_session() || self.sessions.has_recent_tombstone(change.id()),
            })
            .filter_map(move |change| change.unpack(&mut names))
    }

    /// The neighbours for which `other` has no entry. Existing entries in `other` count as newer.
    pub fn neighbors_missing_in<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = NeighborRecord> + use<'a> {
        let known = &other.neighbors;
        self.neighbors()
            .filter(|neighbor| !known.contains_key(&(neighbor.interface, neighbor.ip)))
    }

    /// Merges the newer session changes and all neighbours of `other` into this state.
    pub fn merge_from(&mut self, other: &Self) {
        for change in other.sessions.sessions_and_tombstones() {
            self.sessions.store_if_newer(change);
        }
        for neighbor in other.neighbors() {
            self.insert_neighbor(&neighbor);
        }
    }

    /// Recomputes the checksums and returns whether they match the incremental ones. A mismatch, as after memory
    /// corruption, is permanent. Reads every session.
    pub fn recomputed_checksums_match(&self) -> bool {
        self.compute_neighbor_checksum() == self.neighbor_checksum
            && self.sessions.recomputed_checksums_match()
    }

    fn compute_neighbor_checksum(&self) -> Checksum {
        let mut sum = Checksum::default();
        for entry in &self.neighbors {
            sum += Checksum::of(&entry);
        }
        sum
    }

    /// The checksum of all sessions, neighbours and routes, updated with every change. It is equal on nodes with equal
    /// state.
    pub fn checksum(&self) -> Checksum {
        let mut sum = self.sessions.checksum();
        sum += self.neighbor_checksum;
        sum += Checksum(self.routes.fib.checksum());
        sum
    }
}

impl VersionedEncoding for ClusterState {
    /// The encoding version of state group snapshots. Version 2 has packed sessions, and version 3 adds routes.
    const VERSION: u8 = 3;

    fn finish_decoding(mut self) -> Result<Self, SnapshotError> {
        self.neighbor_checksum = self.compute_neighbor_checksum();
        Ok(self)
    }
}
