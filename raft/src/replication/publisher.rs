//! The task that proposes local changes, one batch at a time, and retries each until it gets a reply.
//!
//! A reply means committed, not applied locally. A leader that commits with only the witness may
//! fail before it replicates the batch back, and the next generation then lacks it. So a batch
//! stays in [`UnappliedBatches`] until it is applied here, and is proposed again in the next generation.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_state::{Batch, Incarnation, StateCommand};

use super::changes::ChangeBroadcaster;
use super::pending::PendingChanges;
use crate::consensus::propose::Proposer;
use crate::group::InMemoryStateGroup;

/// The delay between proposal attempts while the state group is stopped on this member.
const GROUP_STOPPED_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which committed batches are checked for being applied locally. A follower applies a batch half a
/// round trip after the leader.
const LOCAL_APPLY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The maximum number of committed batches that are not yet applied locally. At this limit the next batch waits.
const MAX_UNAPPLIED_BATCHES: usize = 16;
/// The factor by which the batch size grows while the peer node is down. Each batch then needs a round trip to the
/// witness, which may be distant.
const PEER_DOWN_BATCH_SIZE_MULTIPLIER: usize = 8;
/// How many normal-sized batches of changes may be logged between two log compactions while the peer is down.
const BATCHES_PER_COMPACTION_WITHOUT_PEER: usize = 12;

/// The task that proposes the queued local changes to the state group, in batches.
pub(crate) struct BatchPublisher {
    pub(crate) proposer: Proposer<InMemoryStateGroup>,
    pub(crate) pending_changes: Arc<PendingChanges>,
    pub(crate) change_broadcaster: Arc<ChangeBroadcaster>,
}

impl BatchPublisher {
    /// Proposes the queued changes one batch at a time, until dropped.
    ///
    /// A batch keeps its sequence number across retries, so that it is applied only once. The next batch waits for it,
    /// so that the numbers stay in order. Meanwhile further changes coalesce in [`PendingChanges`].
    pub(crate) async fn run(self) {
        let local = Arc::clone(&self.proposer.local);
        let mut unapplied = UnappliedBatches::default();
        let mut sequence = 0;
        let mut logged_alone = 0;
        loop {
            self.wait_for_changes(&mut unapplied).await;
            if self.pending_changes.len() < local.limits.max_changes_per_batch {
                tokio::time::sleep(local.timing.session_batch_delay).await;
            }
            let is_alone = local.is_only_reachable_node();
            let max_changes = local.limits.max_changes_per_batch
                * if is_alone {
                    PEER_DOWN_BATCH_SIZE_MULTIPLIER
                } else {
                    1
                };
            let (sessions, neighbors) = self.pending_changes.take_batch(max_changes);
            if sessions.is_empty() && neighbors.is_empty() {
                continue;
            }
            sequence += 1;
            let batch = Arc::new(Batch {
                proposer: local.member.id,
                incarnation: local.incarnation,
                sequence,
                sessions,
                neighbors,
            });
            // Read the generation before proposing: a later generation may not have the batch.
            let generation = self.state_group_generation();
            self.propose(&StateCommand::Batch(Arc::clone(&batch))).await;
            self.pending_changes.mark_batch_committed();
            logged_alone += if is_alone { batch.sessions.len() } else { 0 };
            if logged_alone
                >= local.limits.max_changes_per_batch * BATCHES_PER_COMPACTION_WITHOUT_PEER
            {
                logged_alone = 0;
                self.compact_log().await;
            }
            #[cfg(feature = "mutants")]
            if crate::mutants::is_enabled(crate::mutants::Mutant::UnappliedBatchDropped) {
                continue;
            }
            unapplied.push(generation, batch);
        }
    }

    /// Compacts the state group's log. Its normal limit counts entries, and so does not bound the memory that large
    /// batches use. A peer that comes back gets a snapshot instead of the removed entries.
    async fn compact_log(&self) {
        if let Some(running) = self.proposer.slot.running_instance() {
            running.compact_log().await;
        }
    }

    async fn propose(&self, command: &StateCommand) {
        while let Err(error) = self.proposer.propose(command).await {
            tracing::debug!(%error, "retrying a batch");
            if !error.is_retryable() {
                tokio::time::sleep(GROUP_STOPPED_RETRY_INTERVAL).await;
            }
        }
    }

    /// Waits until there are changes to send and `unapplied` is below its limit. Meanwhile it drops applied batches,
    /// and requeues those lost with an earlier generation.
    async fn wait_for_changes(&self, unapplied: &mut UnappliedBatches) {
        loop {
            self.update_unapplied_batches(unapplied);
            if unapplied.len() < MAX_UNAPPLIED_BATCHES && !self.pending_changes.is_empty() {
                return;
            }
            let full = unapplied.len() >= MAX_UNAPPLIED_BATCHES;
            // Cancel safe: both only wait.
            tokio::select! {
                biased;
                () = self.pending_changes.wait_until_non_empty(), if !full => {}
                () = tokio::time::sleep(LOCAL_APPLY_POLL_INTERVAL), if unapplied.len() > 0 => {}
            }
        }
    }

    fn update_unapplied_batches(&self, unapplied: &mut UnappliedBatches) {
        if unapplied.len() == 0 {
            return;
        }
        let Some(generation) = self.state_group_generation() else {
            return;
        };
        for batch in unapplied.take_from_other_generations(generation) {
            tracing::info!(
                sequence = batch.sequence,
                generation,
                "republishing unapplied batches to the new generation"
            );
            let sessions = batch.sessions.unpack().collect();
            self.pending_changes
                .requeue(sessions, batch.neighbors.clone());
        }
        // The remaining batches belong to the current generation, as does the state. Across generations, a higher
        // sequence number would not prove that a lower one was applied.
        let local_id = self.proposer.local.member.id;
        let applied = self
            .change_broadcaster
            .with_state(|it| it.last_applied_batch(local_id));
        unapplied.drop_applied(applied);
    }

    /// The generation of the local state group instance, if one is running.
    fn state_group_generation(&self) -> Option<u64> {
        let running = self.proposer.slot.running_instance()?;
        Some(running.log_generation)
    }
}

/// Committed batches not yet applied here, in order, each with the generation of its first proposal.
#[derive(Debug, Default)]
struct UnappliedBatches(VecDeque<(Option<u64>, Arc<Batch>)>);

impl UnappliedBatches {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn push(&mut self, generation: Option<u64>, batch: Arc<Batch>) {
        self.0.push_back((generation, batch));
    }

    /// Drops the batches up to `last`, the incarnation and sequence number of the last one applied locally.
    fn drop_applied(&mut self, last: Option<(Incarnation, u64)>) {
        while let (Some(last), Some((_, batch))) = (last, self.0.front()) {
            if last < (batch.incarnation, batch.sequence) {
                return;
            }
            self.0.pop_front();
        }
    }

    /// Removes and returns the batches that were not proposed in `generation`, oldest first.
    fn take_from_other_generations(&mut self, generation: u64) -> Vec<Arc<Batch>> {
        let (lost, kept) = std::mem::take(&mut self.0)
            .into_iter()
            .partition::<VecDeque<_>, _>(|(of, _)| *of != Some(generation));
        self.0 = kept;
        lost.into_iter().map(|(_, batch)| batch).collect()
    }
}

#[cfg(test)]
mod tests {
    use raft_state::PackedChanges;
    use types::NodeId;

    use super::*;

    fn empty_batch(sequence: u64) -> Arc<Batch> {
        Arc::new(Batch {
            proposer: NodeId(1),
            incarnation: Incarnation(3),
            sequence,
            sessions: PackedChanges::default(),
            neighbors: Vec::new(),
        })
    }

    fn sequence_numbers(batches: &[Arc<Batch>]) -> Vec<u64> {
        batches.iter().map(|batch| batch.sequence).collect()
    }

    #[test]
    fn batch_is_dropped_once_it_is_applied_locally() {
        let mut unapplied = UnappliedBatches::default();
        unapplied.push(Some(1), empty_batch(1));
        unapplied.push(Some(1), empty_batch(2));
        unapplied.drop_applied(None);
        assert_eq!(unapplied.len(), 2);
        unapplied.drop_applied(Some((Incarnation(2), 9)));
        assert_eq!(
            unapplied.len(),
            2,
            "sequence numbers of an earlier incarnation do not count"
        );
        unapplied.drop_applied(Some((Incarnation(3), 1)));
        assert_eq!(unapplied.len(), 1);
    }

    #[test]
    fn batches_from_another_generation_are_returned_in_order_for_republishing() {
        let mut unapplied = UnappliedBatches::default();
        unapplied.push(Some(1), empty_batch(1));
        unapplied.push(None, empty_batch(2));
        unapplied.push(Some(2), empty_batch(3));
        assert_eq!(
            sequence_numbers(&unapplied.take_from_other_generations(2)),
            [1, 2]
        );
        assert!(unapplied.take_from_other_generations(2).is_empty());
        assert_eq!(unapplied.len(), 1);
    }
}
