//! The Raft state machine: applies committed entries, notifies observers, and builds and installs snapshots.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use runtime::watch;

use super::journal::Journal;
use super::keyspace::{StoreChange, StoreKey};
use super::log::{StoredSnapshot, encode_snapshot, snapshot_last_log_id};
use crate::group::probe::{AppliedContent, GroupApplyObserver};
use crate::group::{
    Group, GroupSnapshot, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig,
};

/// Receives every change of a Raft state machine, in order, on the Raft thread. Implementations must not block.
pub(crate) trait StateObserver<G: Group>: Send + Sync + 'static {
    fn on_applied(&self, index: u64, state: &G::State, command: &G::Command, outcome: &G::Outcome);
    /// Called after a snapshot up to `index` has replaced the whole state.
    fn on_state_replaced(&self, index: u64, state: &G::State);
}

/// A group's applied state, shared between the state machine and its readers.
#[derive(Debug, Default)]
pub(crate) struct AppliedState<G: Group> {
    current: Mutex<StateWithAppliedIndex<G::State>>,
}

#[derive(Debug, Default)]
struct StateWithAppliedIndex<S> {
    state: S,
    /// The index of the last applied entry; 0 before the first one.
    index: u64,
}

impl<G: Group> AppliedState<G> {
    /// A clone of the current state, which is cheap for both groups.
    pub(crate) fn state(&self) -> G::State {
        self.current.lock().state.clone()
    }

    pub(crate) fn checksum(&self) -> raft_state::Checksum {
        G::checksum(&self.current.lock().state)
    }

    /// Runs `query` on the state under the lock, without cloning it.
    pub(crate) fn with_state<T>(&self, query: impl FnOnce(&G::State) -> T) -> T {
        query(&self.current.lock().state)
    }

    /// Runs `query` on the state and the last applied index, under the lock.
    pub(crate) fn with_state_and_index<T>(&self, query: impl FnOnce(&G::State, u64) -> T) -> T {
        let current = self.current.lock();
        query(&current.state, current.index)
    }
}

pub(crate) struct StateMachine<G: Group> {
    probe: Option<GroupApplyObserver>,
    applied: Arc<AppliedState<G>>,
    observer: Arc<dyn StateObserver<G>>,
    journal: Journal,
    last_applied: Option<LogId<G>>,
    membership: StoredMembership<G>,
    snapshot: Arc<CurrentSnapshot<G>>,
    /// A receiver that is only held: dropping it with the state machine closes the sender returned by `drop_notifier`.
    drop_guard: Option<watch::Receiver<()>>,
}

/// The current snapshot, shared so that it can be read after the state machine is dropped.
pub(crate) type SharedSnapshot<G> = Arc<Mutex<Option<StoredSnapshot<G>>>>;

impl<G: Group> StateMachine<G> {
    /// Creates a state machine from `snapshot`, or with the default state.
    pub(crate) fn new(
        snapshot: Option<StoredSnapshot<G>>,
        applied: Arc<AppliedState<G>>,
        observer: Arc<dyn StateObserver<G>>,
        journal: Journal,
    ) -> Self {
        let (last_applied, membership, state) = match snapshot.clone() {
            Some((meta, state)) => (meta.last_log_id, meta.last_membership, state),
            None => Default::default(),
        };
        let index = log_index_or_zero::<G>(last_applied);
        *applied.current.lock() = StateWithAppliedIndex {
            state: state.clone(),
            index,
        };
        observer.on_state_replaced(index, &state);
        Self {
            probe: None,
            applied,
            observer,
            journal,
            last_applied,
            membership,
            snapshot: Arc::new(CurrentSnapshot {
                stored: Arc::new(Mutex::new(snapshot)),
                replace_lock: tokio::sync::Mutex::default(),
            }),
            drop_guard: None,
        }
    }

    /// A handle to the current snapshot that stays valid after the state machine is dropped.
    pub(crate) fn shared_snapshot(&self) -> SharedSnapshot<G> {
        Arc::clone(&self.snapshot.stored)
    }

    /// Returns a sender that closes once the state machine and its snapshot builders are dropped. They write nothing
    /// after that.
    pub(crate) fn drop_notifier(&mut self) -> watch::Sender<()> {
        let (sender, receiver) = watch::channel(());
        self.drop_guard = Some(receiver);
        sender
    }

    /// Attaches the simulator's observer `probe`, and reports the current state to it as a snapshot.
    pub(crate) fn with_observer(mut self, probe: Option<GroupApplyObserver>) -> Self {
        self.probe = probe;
        self.report_snapshot_to_observer();
        self
    }

    fn report_snapshot_to_observer(&self) {
        if let (Some(probe), Some(last)) = (&self.probe, &self.last_applied) {
            let current = self.applied.current.lock();
            probe.report_applied::<G>(last, AppliedContent::Snapshot, &current.state);
        }
    }

    fn apply_entry(&mut self, entry: crate::group::Entry<G>) -> G::Outcome {
        let log_id = entry.log_id();
        let probe = self.probe.as_ref();
        let content = probe.map(|_| GroupApplyObserver::content_of::<G>(&entry.payload));
        let outcome = self.apply_payload(log_id, entry.payload);
        if let (Some(probe), Some(content)) = (&self.probe, content) {
            probe.report_applied::<G>(&log_id, content, &self.applied.current.lock().state);
        }
        outcome
    }

    fn apply_payload(
        &mut self,
        log_id: LogId<G>,
        payload: EntryPayload<G::Command, Membership>,
    ) -> G::Outcome {
        self.last_applied = Some(log_id);
        let index = log_id.index();
        let mut current = self.applied.current.lock();
        current.index = index;
        match payload {
            EntryPayload::Blank => G::outcome_of_blank_entry(),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::<G>::new(Some(log_id), membership);
                G::outcome_of_blank_entry()
            }
            EntryPayload::Normal(command) => {
                let outcome = G::apply(&mut current.state, &command);
                self.observer
                    .on_applied(index, &current.state, &command, &outcome);
                outcome
            }
        }
    }
}

impl<G: Group> RaftStateMachine<TypeConfig<G>> for StateMachine<G> {
    type SnapshotData = G::State;
    type SnapshotBuilder = SnapshotBuilder<G>;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<G>>, StoredMembership<G>), io::Error> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig<G>>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let outcome = self.apply_entry(entry);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<G> {
        SnapshotBuilder {
            meta: SnapshotMeta::<G> {
                last_log_id: self.last_applied,
                last_membership: self.membership.clone(),
            },
            state: self.applied.state(),
            journal: self.journal.clone(),
            snapshot: Arc::clone(&self.snapshot),
            drop_guard: self.drop_guard.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<G>,
        state: G::State,
    ) -> Result<(), io::Error> {
        self.snapshot
            .store_if_newer(&self.journal, meta, &state)
            .await?;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        {
            let mut current = self.applied.current.lock();
            *current = StateWithAppliedIndex {
                state,
                index: log_index_or_zero::<G>(self.last_applied),
            };
            self.observer
                .on_state_replaced(current.index, &current.state);
        }
        self.report_snapshot_to_observer();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<GroupSnapshot<G>>, io::Error> {
        if self.journal.discards_writes() {
            // For an in-memory group the live state is newer than any stored snapshot, and a stored one would duplicate
            // everything that changes later.
            return Ok(self.last_applied.map(|last| Snapshot {
                meta: SnapshotMeta::<G> {
                    last_log_id: Some(last),
                    last_membership: self.membership.clone(),
                },
                snapshot: self.applied.state(),
            }));
        }
        let snapshot = self.snapshot.stored.lock();
        Ok(snapshot.as_ref().map(|(meta, state)| Snapshot {
            meta: meta.clone(),
            snapshot: state.clone(),
        }))
    }
}

fn log_index_or_zero<G: Group>(last: Option<LogId<G>>) -> u64 {
    last.map_or(0, |last| last.index())
}

/// Stores a clone of the state as the current snapshot.
pub(crate) struct SnapshotBuilder<G: Group> {
    meta: SnapshotMeta<G>,
    state: G::State,
    journal: Journal,
    snapshot: Arc<CurrentSnapshot<G>>,
    /// Keeps the state machine's drop signal from firing while a snapshot is being built.
    #[expect(dead_code, reason = "held, not read")]
    drop_guard: Option<watch::Receiver<()>>,
}

impl<G: Group> RaftSnapshotBuilder<TypeConfig<G>> for SnapshotBuilder<G> {
    type SnapshotData = G::State;

    async fn build_snapshot(&mut self) -> Result<GroupSnapshot<G>, io::Error> {
        self.snapshot
            .store_if_newer(&self.journal, &self.meta, &self.state)
            .await?;
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: self.state.clone(),
        })
    }
}

/// The stored snapshot. openraft builds snapshots in a separate task, and may install a newer one meanwhile.
struct CurrentSnapshot<G: Group> {
    stored: SharedSnapshot<G>,
    /// Serializes snapshot replacement: held from the check which snapshot is newer until the write is synced.
    replace_lock: tokio::sync::Mutex<()>,
}

impl<G: Group> CurrentSnapshot<G> {
    /// Stores and syncs a snapshot, unless the group has no store or the stored snapshot is newer.
    async fn store_if_newer(
        &self,
        journal: &Journal,
        meta: &SnapshotMeta<G>,
        state: &G::State,
    ) -> io::Result<()> {
        if journal.discards_writes() {
            return Ok(());
        }
        let _replacing = self.replace_lock.lock().await;
        let stored = snapshot_last_log_id::<G>(self.stored.lock().as_ref());
        if stored > meta.last_log_id {
            return Ok(());
        }
        let bytes = encode_snapshot::<G>(meta, state)?;
        let change = StoreChange::Put(StoreKey::Snapshot, bytes);
        journal.write(vec![change]).await?;
        *self.stored.lock() = Some((meta.clone(), state.clone()));
        Ok(())
    }
}

pub(crate) type RaftHandle<G> = openraft::Raft<TypeConfig<G>, StateMachine<G>>;
