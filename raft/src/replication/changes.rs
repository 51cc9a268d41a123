//! Delivers committed state group changes to the local consumer.
//!
//! The consumer programs the standby's tables and must never block Raft, so the queue is bounded. A consumer that falls
//! behind gets the full state instead, which is cheap to clone and idempotent to apply.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use raft_state::{Batch, Checksum, ClusterState, PackedChange, StateCommand, StateOutcome};
use runtime::Clock;
use tokio::sync::{Notify, mpsc};
use types::{Instant, NeighborRecord, NodeId};

use super::checksums::ChecksumHistory;
use crate::group::InMemoryStateGroup;
use crate::store::{AppliedState, StateObserver};

/// One committed update of the state group: a full snapshot, or a batch of changes.
#[derive(Clone, Debug)]
pub enum CommittedUpdate {
    /// The whole current state. A consumer gets it first, and again whenever it falls behind.
    ///
    /// The consumer may hold sessions that are newer than the snapshot. It may therefore delete a session that is
    /// missing here only after a comparison through [`ChangeStream::drain_updates_and_read_state`].
    Snapshot(Arc<ClusterState>),
    /// A batch of changes proposed by one node.
    Batch(AppliedBatch),
}

impl CommittedUpdate {
    /// The number of changes in a batch, or of sessions and neighbours in a snapshot.
    pub fn len(&self) -> usize {
        match self {
            Self::Snapshot(state) => state.session_count() + state.neighbors().count(),
            Self::Batch(AppliedBatch {
                batch,
                stale_indexes,
                ..
            }) => batch.sessions.len() - stale_indexes.len() + batch.neighbors.len(),
        }
    }

    /// Whether the update has no sessions and no neighbours.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// One consumer's ordered stream of committed state group updates.
#[derive(Debug)]
pub struct ChangeStream {
    queue: mpsc::Receiver<AppliedBatch>,
    lag: Arc<ConsumerLagFlag>,
    applied: Arc<AppliedState<InMemoryStateGroup>>,
}

/// A batch that was applied to the state. The consumer decodes only the changes that it needs, off the Raft thread.
#[derive(Clone, Debug)]
pub struct AppliedBatch {
    batch: Arc<Batch>,
    /// The indexes of the changes that were stale when applied; almost always empty.
    stale_indexes: Vec<u32>,
    /// Whether the local node proposed the batch.
    pub is_local: bool,
    /// The time at which this member applied the batch.
    pub applied_at: Instant,
}

impl AppliedBatch {
    /// The session changes, without those that were stale when applied.
    pub fn sessions(&self) -> impl Iterator<Item = PackedChange<'_>> {
        let changes = (0..).zip(self.batch.sessions.iter());
        changes.filter_map(|(index, change)| {
            let is_stale = self.stale_indexes.binary_search(&index).is_ok();
            (!is_stale).then_some(change)
        })
    }

    /// The neighbour entries that the proposer has resolved.
    pub fn neighbors(&self) -> &[NeighborRecord] {
        &self.batch.neighbors
    }
}

#[derive(Debug)]
struct ConsumerLagFlag {
    is_behind: AtomicBool,
    notify: Notify,
}

impl ChangeStream {
    /// Atomically drains the queued updates and runs `query` on the state that they lead to, so that the consumer can
    /// compare its tables with that state. `query` also gets the last applied index. Returns `None` while the consumer
    /// is behind and its next update is a snapshot.
    ///
    /// Applying is blocked meanwhile, so `query` must be fast. Cloning the state is fast too, but every shard that
    /// changes while the clone lives is copied.
    pub fn drain_updates_and_read_state<T>(
        &mut self,
        query: impl FnOnce(&ClusterState, u64) -> T,
    ) -> Option<(Vec<CommittedUpdate>, T)> {
        // Updates are queued under the state lock, so none can arrive between draining and querying.
        self.applied.with_state_and_index(|state, index| {
            if self.lag.is_behind.load(Ordering::Acquire) {
                return None;
            }
            let waiting = std::iter::from_fn(|| self.queue.try_recv().ok());
            Some((
                waiting.map(CommittedUpdate::Batch).collect(),
                query(state, index),
            ))
        })
    }

    /// The next update; `None` once the group has stopped permanently. Cancel safe.
    pub async fn next(&mut self) -> Option<CommittedUpdate> {
        loop {
            // The hub sets the flag after the state has changed, so a clone taken after clearing it includes all
            // dropped updates.
            if self.lag.is_behind.swap(false, Ordering::AcqRel) {
                while self.queue.try_recv().is_ok() {}
                return Some(CommittedUpdate::Snapshot(Arc::new(self.applied.state())));
            }
            // Both branches only wait.
            tokio::select! {
                biased;
                () = self.lag.notify.notified() => {}
                next = self.queue.recv() => return next.map(CommittedUpdate::Batch),
            }
        }
    }
}

/// Distributes committed state group updates to all local consumers.
#[derive(Debug)]
pub(crate) struct ChangeBroadcaster {
    local_id: NodeId,
    queue_capacity: usize,
    clock: Clock,
    // Locked for microseconds per applied entry, and once per subscription.
    consumers: Mutex<Vec<Consumer>>,
    checksums: Mutex<ChecksumHistory>,
    pub(crate) route_changes: runtime::watch::Sender<()>,
    applied: Arc<AppliedState<InMemoryStateGroup>>,
}

#[derive(Debug)]
struct Consumer {
    queue: mpsc::Sender<AppliedBatch>,
    lag: Arc<ConsumerLagFlag>,
}

impl Consumer {
    fn mark_lagging(&self) {
        self.lag.is_behind.store(true, Ordering::Release);
        self.lag.notify.notify_one();
    }
}

impl ChangeBroadcaster {
    pub(crate) fn new(local_id: NodeId, queue_capacity: usize, clock: Clock) -> Self {
        Self {
            local_id,
            queue_capacity,
            clock,
            consumers: Mutex::default(),
            checksums: Mutex::default(),
            route_changes: runtime::watch::Sender::default(),
            applied: Arc::default(),
        }
    }

    pub(crate) const fn applied_state(&self) -> &Arc<AppliedState<InMemoryStateGroup>> {
        &self.applied
    }

    pub(crate) fn with_state<T>(&self, query: impl FnOnce(&ClusterState) -> T) -> T {
        self.applied.with_state(query)
    }

    pub(crate) fn checksum_at(&self, index: u64) -> Option<Checksum> {
        self.checksums.lock().checksum_at(index)
    }

    pub(crate) fn subscribe(&self) -> ChangeStream {
        let (queue, receiver) = mpsc::channel(self.queue_capacity);
        let lag = Arc::new(ConsumerLagFlag {
            is_behind: AtomicBool::new(true),
            notify: Notify::new(),
        });
        self.consumers.lock().push(Consumer {
            queue,
            lag: Arc::clone(&lag),
        });
        ChangeStream {
            queue: receiver,
            lag,
            applied: Arc::clone(&self.applied),
        }
    }
}

impl StateObserver<InMemoryStateGroup> for ChangeBroadcaster {
    fn on_applied(
        &self,
        index: u64,
        state: &ClusterState,
        command: &StateCommand,
        outcome: &StateOutcome,
    ) {
        self.checksums.lock().push(index, state.checksum());
        if matches!(command, StateCommand::Routes(_)) {
            self.route_changes.send(());
        }
        let (StateCommand::Batch(batch), StateOutcome::Applied { stale }) = (command, outcome)
        else {
            return;
        };
        let mut consumers = self.consumers.lock();
        consumers.retain(|consumer| !consumer.queue.is_closed());
        for consumer in consumers.iter() {
            let Ok(permit) = consumer.queue.try_reserve() else {
                consumer.mark_lagging();
                continue;
            };
            permit.send(AppliedBatch {
                batch: Arc::clone(batch),
                stale_indexes: stale.clone(),
                is_local: batch.proposer == self.local_id,
                applied_at: self.clock.now(),
            });
        }
    }

    fn on_state_replaced(&self, _index: u64, _state: &ClusterState) {
        // The new state may belong to another generation, whose log indexes restart.
        *self.checksums.lock() = ChecksumHistory::default();
        self.route_changes.send(());
        self.consumers
            .lock()
            .iter()
            .for_each(Consumer::mark_lagging);
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{Incarnation, PackedChanges};

    use super::*;

    fn empty_batch(sequence: u64) -> StateCommand {
        StateCommand::from(Batch {
            proposer: NodeId(2),
            incarnation: Incarnation(1),
            sequence,
            sessions: PackedChanges::default(),
            neighbors: Vec::new(),
        })
    }

    fn apply_empty_batch(hub: &ChangeBroadcaster, sequence: u64) {
        let outcome = StateOutcome::Applied { stale: Vec::new() };
        hub.on_applied(
            1,
            &hub.applied_state().state(),
            &empty_batch(sequence),
            &outcome,
        );
    }

    #[tokio::test]
    async fn consumer_receives_a_snapshot_first_and_then_batches() {
        let hub = ChangeBroadcaster::new(NodeId(1), 4, Clock::start());
        let mut changes = hub.subscribe();
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Snapshot(_))
        ));
        apply_empty_batch(&hub, 1);
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Batch(AppliedBatch {
                is_local: false,
                ..
            }))
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn queued_batch_carries_the_time_at_which_it_was_applied() {
        let clock = Clock::start();
        let hub = ChangeBroadcaster::new(NodeId(1), 4, clock);
        let mut changes = hub.subscribe();
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Snapshot(_))
        ));
        let then = clock.now();
        apply_empty_batch(&hub, 1);
        tokio::time::advance(std::time::Duration::from_millis(300)).await;
        let late = changes.next().await;
        assert!(matches!(late, Some(CommittedUpdate::Batch(batch)) if batch.applied_at == then));
    }

    #[test]
    fn checksum_history_is_cleared_when_the_state_is_replaced() {
        let hub = ChangeBroadcaster::new(NodeId(1), 4, Clock::start());
        apply_empty_batch(&hub, 1);
        assert!(hub.checksum_at(1).is_some());
        hub.on_state_replaced(0, &ClusterState::default());
        assert_eq!(hub.checksum_at(1), None);
    }

    #[tokio::test]
    async fn draining_updates_returns_queued_batches_and_fails_while_the_consumer_is_behind() {
        let hub = ChangeBroadcaster::new(NodeId(1), 2, Clock::start());
        let mut changes = hub.subscribe();
        let sessions = |state: &ClusterState, _| state.session_count();
        assert!(
            changes.drain_updates_and_read_state(sessions).is_none(),
            "the initial snapshot is pending"
        );
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Snapshot(_))
        ));
        apply_empty_batch(&hub, 1);
        apply_empty_batch(&hub, 2);
        let (waiting, held) = changes.drain_updates_and_read_state(sessions).unwrap();
        assert_eq!((waiting.len(), held), (2, 0));
        let (waiting, _) = changes.drain_updates_and_read_state(sessions).unwrap();
        assert_eq!(waiting.len(), 0);
        for sequence in 3..=5 {
            apply_empty_batch(&hub, sequence);
        }
        assert!(
            changes.drain_updates_and_read_state(sessions).is_none(),
            "it fell behind"
        );
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Snapshot(_))
        ));
    }

    #[tokio::test]
    async fn slow_consumer_receives_a_snapshot_instead_of_the_missed_batches() {
        let hub = ChangeBroadcaster::new(NodeId(2), 2, Clock::start());
        let mut changes = hub.subscribe();
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Snapshot(_))
        ));
        for sequence in 1..=3 {
            apply_empty_batch(&hub, sequence);
        }
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Snapshot(_))
        ));
        apply_empty_batch(&hub, 4);
        assert!(matches!(
            changes.next().await,
            Some(CommittedUpdate::Batch(AppliedBatch { is_local: true, .. }))
        ));
        drop(hub);
        assert!(changes.next().await.is_none());
    }
}
