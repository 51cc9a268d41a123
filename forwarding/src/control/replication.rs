//! Sends replicated state to the workers, and audits their tables against the committed state.
//!
//! Requests are split into small pieces so that they do not delay packets. A worker handles
//! commands in order, so a digest includes every change installed before it was requested.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_state::{NameInterner, PackedChange};
use session::table::{AuditEntry, SessionMismatch};
use tokio::sync::oneshot;
use types::{
    ForwardingState, GroupId, Instant, NeighborRecord, PerGroup, SessionChange, SessionRecord,
    SessionSyncState, ShardSet,
};

use crate::control::context::DataPlaneContext;
use crate::model::error::Stopped;
use crate::shard::replicate::{RepairCounts, SessionTableReport};
use crate::state::steering::SteeringMode;
use crate::worker::command::Command;
use crate::worker::neighbor_actor::NeighborMessage;

const MAX_SESSION_REPAIRS_PER_COMMAND: usize = 512;

/// Maximum number of session changes in one worker command, which takes about a quarter of a millisecond. A larger one
/// would get a memory mapping of its own, with its page faults.
const MAX_SESSION_CHANGES_PER_COMMAND: usize = 256;

/// Installs replicated state, and audits and repairs the session tables.
#[derive(Clone, Copy)]
pub struct ReplicationHandle<'a>(pub(super) &'a DataPlaneContext);

impl ReplicationHandle<'_> {
    /// Decodes and installs the changes of a committed batch, like [`Self::install_session_changes`]. It skips those of an
    /// epoch in which this node is still active: its workers made them, and would ignore them.
    pub async fn install_committed_changes(
        self,
        changes: &[PackedChange<'_>],
        committed_at: Instant,
    ) -> Result<(), Stopped> {
        let mut others = OtherEpochsChanges {
            changes: changes.iter(),
            roles: self.0.epoch_gates.forwarding_states(),
            names: NameInterner::default(),
            skipped_count: 0,
        };
        self.install_session_changes(&mut others, committed_at)
            .await?;
        let committed = &self.0.own_changes_committed;
        committed.fetch_add(others.skipped_count, Ordering::Relaxed);
        Ok(())
    }

    /// Installs committed session changes in the workers. Waits while their queues are full, since a skipped session
    /// would be lost at takeover. Installation lag is measured from `committed_at`.
    pub async fn install_session_changes(
        self,
        changes: impl IntoIterator<Item = SessionChange>,
        committed_at: Instant,
    ) -> Result<(), Stopped> {
        let install = |changes| Command::InstallSessions(changes, committed_at);
        let _reshard_guard = self.0.reshard_lock.read().await;
        let pool = self.0.worker_pool.load_full();
        let mut batches: Vec<_> = pool.workers.iter().map(|it| (it, Vec::new())).collect();
        for change in changes {
            match &change {
                SessionChange::Put(record) => {
                    if let Some((_, batch)) = batches.get_mut(self.owning_worker_index(record)) {
                        batch.push(change);
                    }
                }
                // A removal has no flow key to steer by, so it goes to every worker.
                SessionChange::Remove { .. } => {
                    for (_, batch) in &mut batches {
                        batch.push(change.clone());
                    }
                }
            }
            for (worker, batch) in &mut batches {
                if batch.len() == MAX_SESSION_CHANGES_PER_COMMAND {
                    let full = std::mem::replace(
                        batch,
                        Vec::with_capacity(MAX_SESSION_CHANGES_PER_COMMAND),
                    );
                    worker.send(install(full)).await?;
                }
            }
        }
        for (worker, batch) in batches {
            if !batch.is_empty() {
                worker.send(install(batch)).await?;
            }
        }
        Ok(())
    }

    fn owning_worker_index(self, record: &SessionRecord) -> usize {
        let key = session::Translation::of(record).real_endpoints_key;
        let steering = &self.0.shared.steering;
        steering.owner_shard(&key, SteeringMode::Inside).0
    }

    /// Installs replicated neighbour entries, so that a takeover needs no address resolution.
    pub async fn install_neighbors(self, records: Vec<NeighborRecord>) -> Result<(), Stopped> {
        let message = NeighborMessage::InstallReplicated(records);
        self.0.neighbors.send(message).await.map_err(|_| Stopped)
    }

    /// Sets how complete the session tables are for `group`. Until they are complete, TCP segments without a session
    /// are not reset: see [`SessionSyncState`].
    pub fn set_sync_state(self, group: GroupId, sync_state: SessionSyncState) {
        self.0.shared.set_sync_state(group, sync_state);
    }

    /// Sets the committed cluster version, which limits the forms of sessions that the data plane opens.
    pub fn set_cluster_version(self, version: types::ClusterVersion) {
        self.0.shared.set_cluster_version(version);
    }

    /// The shared flag that lets this node, as standby of `group`, forward frames of replicated sessions that a switch
    /// has flooded to it.
    pub fn standby_forwards_flooded_flag(self, group: GroupId) -> Arc<AtomicBool> {
        self.0.shared.standby_forwards_flooded_frames[group].clone()
    }

    /// Requests a digest of the session table from every worker. It covers all commands sent to that worker before.
    pub async fn request_session_table_digest(self) -> Result<PendingSessionTableReport, Stopped> {
        let _reshard_guard = self.0.reshard_lock.read().await;
        let pool = self.0.worker_pool.load_full();
        let mut replies = Vec::new();
        for worker in &pool.workers {
            replies.push(worker.send_with_reply_channel(Command::Digest).await?);
        }
        Ok(PendingSessionTableReport(replies))
    }

    /// Lists the published sessions in `shards` that have no unpublished changes. Workers keep forwarding meanwhile, so
    /// the list is not an atomic snapshot.
    pub async fn list_sessions(self, shards: &ShardSet) -> Result<Vec<AuditEntry>, Stopped> {
        let _reshard_guard = self.0.reshard_lock.read().await;
        let pool = self.0.worker_pool.load_full();
        let mut held = Vec::new();
        for worker in &pool.workers {
            let mut cursor = Some(0);
            while let Some(from) = cursor {
                let command = |reply| Command::AuditList(shards.clone(), from, reply);
                let (listed, next) = worker.request(command).await?;
                held.extend(listed);
                cursor = next;
            }
        }
        Ok(held)
    }

    /// Applies `repairs`, skipping sessions that have changed since the audit, and waits for the result.
    pub async fn repair(self, repairs: Vec<SessionMismatch>) -> Result<RepairCounts, Stopped> {
        let _reshard_guard = self.0.reshard_lock.read().await;
        let pool = self.0.worker_pool.load_full();
        let mut by_shard = vec![Vec::new(); pool.workers.len()];
        for repair in repairs {
            match &repair {
                SessionMismatch {
                    local_version: None,
                    committed_record: Some(record),
                    ..
                } => {
                    if let Some(batch) = by_shard.get_mut(self.owning_worker_index(record)) {
                        batch.push(repair);
                    }
                }
                // The owner is unknown here, so the repair goes to every worker.
                SessionMismatch { .. } => {
                    for batch in &mut by_shard {
                        batch.push(repair.clone());
                    }
                }
            }
        }
        let mut replies = Vec::new();
        for (worker, batch) in pool.workers.iter().zip(by_shard) {
            for chunk in batch.chunks(MAX_SESSION_REPAIRS_PER_COMMAND) {
                let command = |reply| Command::Repair(chunk.to_vec(), reply);
                replies.push(worker.send_with_reply_channel(command).await?);
            }
        }
        let mut counts = RepairCounts::default();
        for answer in replies {
            counts.merge(answer.await.map_err(|_| Stopped)?);
        }
        Ok(counts)
    }
}

/// Decodes `changes`, except those of an epoch that is active in `roles`.
struct OtherEpochsChanges<'a> {
    changes: core::slice::Iter<'a, PackedChange<'a>>,
    roles: PerGroup<ForwardingState>,
    names: NameInterner,
    skipped_count: u64,
}

impl Iterator for OtherEpochsChanges<'_> {
    type Item = SessionChange;

    fn next(&mut self) -> Option<SessionChange> {
        self.changes.find_map(|change| {
            let (epoch, _) = change.epoch_and_version();
            if self.roles[change.id().group()] == ForwardingState::Active(epoch) {
                self.skipped_count += 1;
                return None;
            }
            change.unpack(&mut self.names)
        })
    }
}

/// A [`SessionTableReport`] that has been requested from the workers.
#[derive(Debug)]
pub struct PendingSessionTableReport(Vec<oneshot::Receiver<SessionTableReport>>);

impl PendingSessionTableReport {
    /// Waits for every worker's reply, and merges them into one report.
    pub async fn wait(self) -> Result<SessionTableReport, Stopped> {
        let mut whole = SessionTableReport::default();
        for answer in self.0 {
            // No timeout is needed: a worker's loop never blocks, and an exiting thread drops the reply channel.
            let part = answer.await.map_err(|_| Stopped)?;
            whole.digest.merge(&part.digest);
            whole.unpublished_changes += part.unpublished_changes;
            whole.discarded_session_removals += part.discarded_session_removals;
            whole.nat_port_collisions += part.nat_port_collisions;
            whole
                .commit_to_install_delays
                .extend(part.commit_to_install_delays);
        }
        Ok(whole)
    }
}
