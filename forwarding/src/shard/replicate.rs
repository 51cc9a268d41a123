//! Installs replicated changes and repairs in a shard, and publishes its local changes.

use std::time::Duration;

use raft_state::PackedChanges;
use session::Translation;
use session::table::{InstallOutcome, RepairOutcome, SessionMismatch, Slot};
use types::{DropReason, GroupId, SessionChange, SessionTableDigest};

use crate::shard::Shard;
use crate::state::nat_batch::{NatUpdate, NatUpdateBatch};
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// The number of changes whose table entries are prefetched together. With many more, the CPU would evict the first
/// ones before use.
const SESSION_PREFETCH_BATCH_SIZE: usize = 16;

/// The digest and replication counters of the session tables.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SessionTableReport {
    /// The digest of the sessions that have been published to the cluster.
    pub digest: SessionTableDigest,
    /// The number of local session changes that are not yet published to the cluster.
    pub unpublished_changes: u64,
    /// Session removals that were discarded because they stayed unpublished for too long.
    pub discarded_session_removals: u64,
    /// The number of sessions ended because both nodes had allocated the same NAT port to different sessions.
    pub nat_port_collisions: u64,
    /// The delay from commit to installation, for each batch since the previous report.
    pub commit_to_install_delays: Vec<Duration>,
}

/// Counts of the outcomes of repairs that align a session table with the state committed in Raft.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RepairCounts {
    /// The number of sessions that were installed from the committed Raft state.
    pub sessions_installed: u64,
    /// The number of sessions removed because only this node had them.
    pub local_only_sessions_removed: u64,
    /// The number of local sessions that will be published to the cluster again.
    pub sessions_to_republish: u64,
    /// The number of session removals that will be published to the cluster again.
    pub removals_to_republish: u64,
    /// The number of committed sessions that were not installed because the table was full.
    pub skipped_for_full_table: u64,
}

impl RepairCounts {
    /// Counts one repair outcome.
    pub const fn count(&mut self, repaired: RepairOutcome) {
        match repaired {
            RepairOutcome::Outdated => {}
            RepairOutcome::Added(_) | RepairOutcome::Replaced(_) => self.sessions_installed += 1,
            RepairOutcome::Removed => self.local_only_sessions_removed += 1,
            RepairOutcome::Republished => self.sessions_to_republish += 1,
            RepairOutcome::RemovalRepublished => self.removals_to_republish += 1,
            RepairOutcome::TableFull => self.skipped_for_full_table += 1,
        }
    }

    /// Adds the counts of `other`.
    pub const fn merge(&mut self, other: Self) {
        self.sessions_installed += other.sessions_installed;
        self.local_only_sessions_removed += other.local_only_sessions_removed;
        self.sessions_to_republish += other.sessions_to_republish;
        self.removals_to_republish += other.removals_to_republish;
        self.skipped_for_full_table += other.skipped_for_full_table;
    }
}

impl Shard {
    /// Applies repairs to the session table, and updates the NAT mappings to match.
    pub fn apply_session_repairs(
        &mut self,
        repairs: &[SessionMismatch],
        out: &mut impl Outbox,
    ) -> RepairCounts {
        let now = self.env.now;
        let mut counts = RepairCounts::default();
        for repair in repairs {
            let ended = &mut self.state.sessions.ended;
            let repaired = self.state.sessions.table.repair(repair, now, ended);
            counts.count(repaired);
            self.state.sessions.evict_pending_fast_path_flows(out);
            self.state.sessions.release_nat_of_ended_sessions(&self.env);
            if let RepairOutcome::Added(slot) = repaired
                && let Some(session) = self.state.sessions.table.get(slot)
            {
                NatUpdateBatch::new(&self.env.shared, now).reserve(&session.translation());
            }
            if let RepairOutcome::Added(slot) | RepairOutcome::Replaced(slot) = repaired {
                self.revalidate_and_offload(slot, out);
            }
        }
        self.update_session_gauges();
        counts
    }

    /// Installs replicated session changes with their NAT mappings, in either role. A change that is not newer than the
    /// local session is ignored.
    pub fn install_replicated_changes(&mut self, changes: &[SessionChange], out: &mut impl Outbox) {
        if !self.env.roles[GroupId::First].is_active() {
            let peers = &self.env.shared.svr_peers_with_replicated_state;
            peers.add_peers_from_session_changes(changes);
        }
        let now = self.env.now;
        let collisions = self.state.sessions.table.nat_port_collision_count();
        let moves_in = self.state.sessions.table.sessions_transferred_from_peer();
        // The NAT lock is taken afterwards, so that shards update their tables and the BPF maps in parallel.
        let mut nat_updates = Vec::new();
        let (forwards, mut unchecked) = (self.env.roles.is_any_forwarding(), Vec::new());
        let mut ahead = changes.chunks(SESSION_PREFETCH_BATCH_SIZE);
        for (number, change) in changes.iter().enumerate() {
            let table = &mut self.state.sessions.table;
            if number % SESSION_PREFETCH_BATCH_SIZE == 0 {
                table.prefetch_changes(ahead.next().unwrap_or_default());
            }
            let installed =
                table.apply_replicated_change(change, now, &mut self.state.sessions.ended);
            // Evict before offloading, because a new session may have the keys of one that has ended.
            self.state.sessions.evict_pending_fast_path_flows(out);
            if let InstallOutcome::Added(slot) | InstallOutcome::Updated(slot) = installed {
                if forwards {
                    unchecked.push(slot);
                } else {
                    self.state
                        .sessions
                        .offload(&self.env, out)
                        .offload_replicated(slot);
                }
            }
            let added = match installed {
                InstallOutcome::Added(slot) => self.state.sessions.table.get(slot),
                InstallOutcome::Updated(_) | InstallOutcome::Removed | InstallOutcome::Stale => {
                    None
                }
                InstallOutcome::TableFull => {
                    let counters = &self.env.counters;
                    counters.replicated_sessions_rejected.add(1);
                    counters.drops.increment(DropReason::SessionTableFull);
                    None
                }
            };
            let ended = self.state.sessions.ended.drain(..);
            nat_updates.extend(ended.map(|it| NatUpdate::Release(Translation::of(&it))));
            nat_updates.extend(added.map(|it| NatUpdate::Reserve(it.translation())));
        }
        NatUpdateBatch::new(&self.env.shared, now).apply(&nat_updates);
        for slot in unchecked {
            self.revalidate_and_offload(slot, out);
        }
        let collisions = self.state.sessions.table.nat_port_collision_count() - collisions;
        let moves_in = self.state.sessions.table.sessions_transferred_from_peer() - moves_in;
        let (counters, session_stats) = (&self.env.counters, &self.env.counters.session_stats);
        counters.nat_collisions.add(collisions);
        session_stats.add_ended_sessions(Ending::Failover, collisions);
        counters.sessions_transferred_from_peer.add(moves_in);
        counters
            .replicated_changes_received
            .add(changes.len() as u64);
        self.update_session_gauges();
    }

    /// Checks a replicated session against the running policy, and offloads it. A record that arrives after a takeover
    /// may predate that policy, and no scan would check it.
    fn revalidate_and_offload(&mut self, slot: Slot, out: &mut impl Outbox) {
        self.pipeline(out).revalidate_session(slot);
        self.state.sessions.evict_pending_fast_path_flows(out);
        self.state
            .sessions
            .offload(&self.env, out)
            .offload_replicated(slot);
    }

    /// Passes up to 1024 local session changes to `offer` for replication. A batch that `offer` refuses is passed again
    /// unchanged; later changes coalesce in the table until it is accepted.
    pub fn publish_session_changes(
        &mut self,
        offer: impl FnMut(PackedChanges) -> Result<(), PackedChanges>,
    ) {
        let (replication, table) = (&mut self.state.replication, &mut self.state.sessions.table);
        if !replication.publish(table, self.env.topology.plan.node, offer) {
            self.env.counters.replication_retries.add(1);
        }
    }

    /// Whether there are local session changes that are not yet replicated.
    pub fn has_unpublished_changes(&self) -> bool {
        self.state
            .replication
            .has_unpublished_changes(&self.state.sessions.table)
    }
}
