//! The Raft state machine: applies committed entries, notifies observers, and builds and installs
//! snapshots.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use runtime::watch;

use super::journal::Journal;
use super::keyspace::{Change, Key};
use super::log::{StoredSnapshot, encode_snapshot};
use crate::group::probe::GroupProbe;
use crate::group::{Group, LogId, Membership, SnapshotMeta, SnapshotOf, StoredMembership, Types};

/// Receives every state change, in order, on the Raft thread. Implementations must not block.
pub(crate) trait Observer<G: Group>: Send + Sync + 'static {
    /// Called after `command`, at log index `index`, was applied, with the resulting `state`.
    fn applied(&self, index: u64, state: &G::State, command: &G::Command, outcome: &G::Outcome);
    /// Called after a snapshot up to `index` has replaced the whole state.
    fn replaced(&self, index: u64, state: &G::State);
}

/// A group's applied state, shared between the state machine and its readers.
#[derive(Debug, Default)]
pub(crate) struct AppliedState<G: Group> {
    current: Mutex<IndexedState<G::State>>,
}

/// A state and the log index up to which it is applied.
#[derive(Debug, Default)]
struct IndexedState<S> {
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

/// The openraft state machine of group `G`.
pub(crate) struct StateMachine<G: Group> {
    probe: Option<GroupProbe>,
    applied: Arc<AppliedState<G>>,
    observer: Arc<dyn Observer<G>>,
    journal: Journal,
    last: Option<LogId<G>>,
    membership: StoredMembership<G>,
    snapshot: Arc<CurrentSnapshot<G>>,
    /// Dropped with the state machine, which closes the sender returned by `drop_signal`.
    end: Option<watch::Receiver<()>>,
}

/// The current snapshot, shared so that it can be read after the state machine is dropped.
pub(crate) type SharedSnapshot<G> = Arc<Mutex<Option<StoredSnapshot<G>>>>;

impl<G: Group> StateMachine<G> {
    /// Creates a state machine from `snapshot`, or with the default state.
    pub(crate) fn new(
        snapshot: Option<StoredSnapshot<G>>,
        applied: Arc<AppliedState<G>>,
        observer: Arc<dyn Observer<G>>,
        journal: Journal,
    ) -> Self {
        let (last, membership) = snapshot
            .as_ref()
            .map_or_else(Default::default, |(meta, _)| {
                (meta.last_log_id, meta.last_membership.clone())
            });
        let state = snapshot
            .as_ref()
            .map_or_else(G::State::default, |(_, state)| state.clone());
        let index = index_of::<G>(last);
        *applied.current.lock() = IndexedState {
            state: state.clone(),
            index,
        };
        observer.replaced(index, &state);
        Self {
            probe: None,
            applied,
            observer,
            journal,
            last,
            membership,
            snapshot: Arc::new(CurrentSnapshot {
                stored: Arc::new(Mutex::new(snapshot)),
                replacing: tokio::sync::Mutex::default(),
            }),
            end: None,
        }
    }

    /// A handle to the current snapshot that stays valid after the state machine is dropped.
    pub(crate) fn shared_snapshot(&self) -> SharedSnapshot<G> {
        Arc::clone(&self.snapshot.stored)
    }

    /// Returns a sender that closes once the state machine and its snapshot builders are dropped. They write nothing
    /// after that.
    pub(crate) fn drop_signal(&mut self) -> watch::Sender<()> {
        let (sender, receiver) = watch::channel(());
        self.end = Some(receiver);
        sender
    }

    /// Attaches `probe`, and reports the current state to it as a snapshot.
    pub(crate) fn with_probe(mut self, probe: Option<GroupProbe>) -> Self {
        self.probe = probe;
        self.report_snapshot_to_probe();
        self
    }

    fn report_snapshot_to_probe(&self) {
        if let (Some(probe), Some(last)) = (&self.probe, &self.last) {
            probe.replaced::<G>(last, &self.applied.current.lock().state);
        }
    }

    fn apply_one(&mut self, entry: crate::group::Entry<G>) -> G::Outcome {
        let log_id = entry.log_id();
        let probe = self.probe.as_ref();
        let content = probe.map(|probe| probe.content_of::<G>(&entry.payload));
        let outcome = self.apply_payload(log_id, entry.payload);
        if let (Some(probe), Some(content)) = (&self.probe, content) {
            probe.applied::<G>(&log_id, content, &self.applied.current.lock().state);
        }
        outcome
    }

    fn apply_payload(
        &mut self,
        log_id: LogId<G>,
        payload: EntryPayload<G::Command, Membership>,
    ) -> G::Outcome {
        self.last = Some(log_id);
        let index = log_id.index();
        let mut current = self.applied.current.lock();
        current.index = index;
        match payload {
            EntryPayload::Blank => G::empty_outcome(),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::<G>::new(Some(log_id), membership);
                G::empty_outcome()
            }
            EntryPayload::Normal(command) => {
                let outcome = G::apply(&mut current.state, &command);
                self.observer
                    .applied(index, &current.state, &command, &outcome);
                outcome
            }
        }
    }
}

impl<G: Group> RaftStateMachine<Types<G>> for StateMachine<G> {
    type SnapshotData = G::State;
    type SnapshotBuilder = SnapshotBuilder<G>;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<G>>, StoredMembership<G>), io::Error> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types<G>>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let outcome = self.apply_one(entry);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<G> {
        SnapshotBuilder {
            meta: SnapshotMeta::<G> {
                last_log_id: self.last,
                last_membership: self.membership.clone(),
            },
            state: self.applied.state(),
            journal: self.journal.clone(),
            snapshot: Arc::clone(&self.snapshot),
            end: self.end.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<G>,
        state: G::State,
    ) -> Result<(), io::Error> {
        self.snapshot.advance(&self.journal, meta, &state).await?;
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        {
            let mut current = self.applied.current.lock();
            *current = IndexedState {
                state,
                index: index_of::<G>(self.last),
            };
            self.observer.replaced(current.index, &current.state);
        }
        self.report_snapshot_to_probe();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<G>>, io::Error> {
        if self.journal.is_none() {
            // For an in-memory group the live state is newer than any stored snapshot, and a stored one would duplicate
            // everything that changes later.
            return Ok(self.last.map(|last| Snapshot {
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

fn index_of<G: Group>(last: Option<LogId<G>>) -> u64 {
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
    end: Option<watch::Receiver<()>>,
}

impl<G: Group> RaftSnapshotBuilder<Types<G>> for SnapshotBuilder<G> {
    type SnapshotData = G::State;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<G>, io::Error> {
        self.snapshot
            .advance(&self.journal, &self.meta, &self.state)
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
    /// Held from the comparison until the write is synced.
    replacing: tokio::sync::Mutex<()>,
}

impl<G: Group> CurrentSnapshot<G> {
    /// Stores and syncs a snapshot, unless the group has no store or the stored snapshot is newer.
    async fn advance(
        &self,
        journal: &Journal,
        meta: &SnapshotMeta<G>,
        state: &G::State,
    ) -> io::Result<()> {
        if journal.is_none() {
            return Ok(());
        }
        let _replacing = self.replacing.lock().await;
        let stored = self
            .stored
            .lock()
            .as_ref()
            .and_then(|(meta, _)| meta.last_log_id);
        if stored > meta.last_log_id {
            return Ok(());
        }
        let bytes = encode_snapshot::<G>(meta, state)?;
        let change = Change::Put(Key::Snapshot, bytes);
        journal.write(vec![change]).await?;
        *self.stored.lock() = Some((meta.clone(), state.clone()));
        Ok(())
    }
}

/// The openraft handle of group `G`.
pub(crate) type RaftHandle<G> = openraft::Raft<Types<G>, StateMachine<G>>;
