//! The actor that owns the journal. It evaluates alarms once a second, and merges entries from operators and the peer.

use std::sync::Arc;
use std::time::Duration;

use alarms::{
    AlarmEvaluator, Author, Entry, EntryPayload, EventNote, Journal, JournalView, SequenceParity,
    Topic, VersionVector,
};
use context::peer::PeerClient;
use context::peer::client::RAFT_SILENCE_UNTIL_UNREACHABLE;
use context::peer::replicator::{ExchangeOutcome, ReplicationStream};
use runtime::actor::{Actor, Event};
use runtime::{Mailbox, Subsystem, watch};
use tokio::sync::oneshot;
use types::Instant;

use super::MonitoringContext;
use super::commits::ConfigCommitTracker;
use super::peer_losses::SvrPeerSessionLosses;
use super::state_changes::StateTracker;
use crate::peer_calls;
use crate::records::{JournalInput, JournalSnapshot, MAX_JOURNAL_BATCH, MonitoringStores};

const PEER_JOURNAL_FETCH_TIMEOUT: Duration = Duration::from_secs(1);
const PEER_FETCH_TIMEOUT_BEFORE_WRITE: Duration = Duration::from_millis(200);
/// The interval at which the peer's journal is polled. Each node announces its changes, so this only bounds the time to
/// detect an unresponsive peer.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// After the peer has been silent for this long, the alarm conditions that it reported are considered stale.
const PEER_ALARMS_STALE_AFTER: Duration = Duration::from_secs(10);

/// Starts the journal actor and its replication. `stored_journal` delivers the journal that was read from disk.
pub(super) fn start(
    ctx: &MonitoringContext,
    stored_journal: oneshot::Receiver<Journal>,
    inputs: Mailbox<JournalInput>,
    snapshot: watch::Sender<JournalSnapshot>,
    subsystem: &mut Subsystem,
) {
    let (view, now) = (&ctx.view, ctx.view.clock.now());
    let stream = JournalReplication {
        records: ctx.stores.clone(),
        peer: ctx.view.peer.clone(),
        last_seen_journal: Arc::default(),
        peer_vector: ctx.stores.peer_version_vector.subscribe(),
    };
    view.peer_replicator.spawn_stream(stream, subsystem);
    let actor = JournalActor {
        ctx: ctx.clone(),
        stored_journal,
        inputs,
        snapshot,
        author: Author {
            node: view.identity.node.clone(),
            life: view.clock.unix_nanos_at_start(),
        },
        evaluator: AlarmEvaluator::new(&view.identity.node, &JournalView::default(), now),
        journal: Journal::default(),
        is_changed: false,
        state_tracker: StateTracker::default(),
        commits: ConfigCommitTracker::default(),
        losses: SvrPeerSessionLosses::default(),
        reported_drops: 0,
        audit_entry_count: 0,
    };
    subsystem.spawn_actor("journal", view.clock, actor);
}

enum JournalMessage {
    Input(Box<JournalInput>),
    ConfigChanged,
    /// The thread statistics have been sampled, which happens once a second.
    StatsSampled,
}

struct JournalActor {
    ctx: MonitoringContext,
    stored_journal: oneshot::Receiver<Journal>,
    inputs: Mailbox<JournalInput>,
    snapshot: watch::Sender<JournalSnapshot>,
    author: Author,
    journal: Journal,
    /// Whether the journal has changed since the last published snapshot.
    is_changed: bool,
    evaluator: AlarmEvaluator,
    state_tracker: StateTracker,
    commits: ConfigCommitTracker,
    losses: SvrPeerSessionLosses,
    /// The number of entries dropped from the full input queue that the journal has already reported.
    reported_drops: u64,
    audit_entry_count: u64,
}

impl Actor for JournalActor {
    type Message = JournalMessage;

    async fn receive(&mut self) -> Option<JournalMessage> {
        // Cancel safe: no branch consumes input until it completes.
        tokio::select! {
            input = self.inputs.next() => input.map(Box::new).map(JournalMessage::Input),
            Ok(()) = self.ctx.view.node.running_config.changed() => Some(JournalMessage::ConfigChanged),
            Ok(()) = self.ctx.view.thread_stats.changed() => Some(JournalMessage::StatsSampled),
        }
    }

    async fn handle(&mut self, event: Event<JournalMessage>, now: Instant) {
        match event {
            Event::Started => self.load().await,
            Event::Message(JournalMessage::Input(first)) => self.handle_inputs(*first).await,
            Event::Message(JournalMessage::ConfigChanged) => self.record_commits(),
            Event::Message(JournalMessage::StatsSampled) | Event::Deadline => {
                self.record_commits_and_state_changes(now);
                self.evaluate_alarms(now);
            }
        }
        self.publish_snapshot();
    }
}

impl JournalActor {
    /// Loads the stored journal and merges the peer's entries, so that a new or returning node continues the sequence
    /// numbers.
    async fn load(&mut self) {
        self.journal = (&mut self.stored_journal).await.unwrap_or_default();
        for _ in 0..=Journal::CAPACITY / MAX_JOURNAL_BATCH {
            if self.fetch_from_peer(PEER_JOURNAL_FETCH_TIMEOUT).await < MAX_JOURNAL_BATCH {
                break;
            }
        }
        let view = JournalView::replay(&self.journal);
        let now = self.ctx.view.clock.now();
        self.evaluator = AlarmEvaluator::new(&self.author.node, &view, now);
        let message = concat!("the node has started, version ", env!("CARGO_PKG_VERSION"));
        self.write(EventNote::new(Topic::System, message).into());
    }

    /// Fetches and merges one batch of the peer's journal entries, and returns their number.
    async fn fetch_from_peer(&mut self, timeout: Duration) -> usize {
        let request = self.journal.version_vector();
        let reply = self
            .ctx
            .view
            .peer
            .call(peer_calls::JOURNAL, request, timeout)
            .await;
        let entries: Vec<Entry> = reply.unwrap_or_default();
        let count = entries.len();
        self.is_changed |= self.journal.merge(entries);
        count
    }

    async fn handle_inputs(&mut self, first: JournalInput) {
        let queued = std::iter::from_fn(|| self.inputs.try_next()).take(MAX_JOURNAL_BATCH);
        let batch: Vec<_> = std::iter::once(first).chain(queued).collect();
        // Earlier actions on the peer must get lower sequence numbers, but failover events must not wait for a failed
        // peer. If there is a redundancy group, heartbeats detect the failure first.
        let roles = &self.ctx.view.roles;
        let is_local = |it: &JournalInput| matches!(it, JournalInput::Local(..));
        let is_fetch = |it: &JournalInput| matches!(it, JournalInput::FetchFromPeer(_));
        if batch.iter().any(is_fetch)
            || batch.iter().any(is_local) && (roles.first().is_none() || roles.is_peer_reachable())
        {
            self.fetch_from_peer(PEER_FETCH_TIMEOUT_BEFORE_WRITE).await;
        }
        let mut waiting = Vec::new();
        for input in batch {
            match input {
                JournalInput::Local(payload, done) => {
                    self.write(payload);
                    waiting.extend(done);
                }
                JournalInput::FromPeer(entries) => self.is_changed |= self.journal.merge(entries),
                JournalInput::Barrier(done) | JournalInput::FetchFromPeer(done) => {
                    waiting.push(done);
                }
            }
        }
        self.publish_snapshot();
        for done in waiting {
            let _caller_is_gone = done.send(());
        }
    }

    fn record_commits(&mut self) {
        for (unix_ms, note) in self
            .commits
            .take_commits_to_journal(&self.ctx.view, &self.journal)
        {
            self.write_at(unix_ms, note.into());
        }
    }

    fn record_commits_and_state_changes(&mut self, now: Instant) {
        self.record_commits();
        let view = &self.ctx.view;
        let peers = view.data_plane.status().svr_peers();
        let losses = self.losses.poll_events(&peers.paths, now);
        let changes = self.state_tracker.poll_changes(view).into_iter();
        for payload in changes.chain(losses.into_iter().map(EntryPayload::from)) {
            self.write(payload);
        }
        let drops = self.ctx.view.monitoring.dropped_journal_entries();
        let new = drops - std::mem::replace(&mut self.reported_drops, drops);
        if new > 0 {
            let message = format!("{new} calls were not recorded: the journal queue was full");
            self.write(EventNote::new(Topic::Audit, &message).into());
        }
    }

    fn evaluate_alarms(&mut self, now: Instant) {
        let view = &self.ctx.view;
        let mut conditions = super::conditions::current_alarm_conditions(view);
        conditions.extend(self.losses.alarm_conditions());
        let streams = view.peer_replicator.stream_statuses();
        let stream = streams.get(JournalReplication::METRIC_LABEL);
        let lag = stream.map(|it| it.lag(now));
        let is_current =
            lag.unwrap_or_default() + RAFT_SILENCE_UNTIL_UNREACHABLE < PEER_ALARMS_STALE_AFTER;
        let peer = view.identity.peer().filter(|_| is_current);
        let peer = peer.as_ref().map(|it| it.name.as_str());
        let old = self.snapshot.get();
        for payload in self.evaluator.evaluate(&conditions, &old.view, peer, now) {
            if let EntryPayload::Holds { key, message } = &payload {
                tracing::info!(
                    event = "alarm",
                    kind = key.kind,
                    found = message,
                    "see 'tandem show alarms'"
                );
            }
            self.write(payload);
        }
        self.publish_snapshot();
        let observed = self
            .snapshot
            .get()
            .view
            .observed_by(&self.author.node, &conditions);
        self.ctx.stores.observed_alarms.send_if_changed(observed);
        if *old.fault_conditions != *conditions {
            (self.snapshot).send_modify(|it| it.fault_conditions = conditions.into());
        }
    }

    fn write(&mut self, payload: EntryPayload) {
        self.write_at(self.ctx.view.clock.unix_millis(), payload);
    }

    fn write_at(&mut self, unix_ms: u64, payload: EntryPayload) {
        self.audit_entry_count +=
            u64::from(matches!(&payload, EntryPayload::Noted(note) if note.topic == Topic::Audit));
        let peer = self.ctx.view.identity.peer();
        let peer = peer.as_ref().map(|it| it.name.as_str());
        let parity = SequenceParity::for_node(&self.author.node, peer);
        self.journal.write(&self.author, parity, unix_ms, payload);
        self.is_changed = true;
    }

    fn publish_snapshot(&mut self) {
        if std::mem::take(&mut self.is_changed) {
            self.snapshot.send_modify(|snapshot| {
                snapshot.journal = Arc::new(self.journal.clone());
                let view = JournalView::replay_reusing_events(&self.journal, &snapshot.view);
                snapshot.view = Arc::new(view);
                snapshot.audit_entry_count = self.audit_entry_count;
            });
        }
    }
}

/// Fetches the journal entries that this node lacks from the peer. A request carries the sender's version vector, so it
/// also announces new entries: a node sends one when its own journal or the peer's vector has changed.
struct JournalReplication {
    records: MonitoringStores,
    peer: PeerClient,
    last_seen_journal: Arc<Journal>,
    peer_vector: watch::Receiver<VersionVector>,
}

impl ReplicationStream for JournalReplication {
    const ACTOR_NAME: &'static str = "journal replication";
    const METRIC_LABEL: &'static str = "events";

    fn refresh_interval(&self) -> Option<Duration> {
        // The journal is empty until it has been loaded.
        let first = self.last_seen_journal.entries().next();
        first.map(|_| REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        let is_new = |it: &JournalSnapshot| !Arc::ptr_eq(&it.journal, &self.last_seen_journal);
        // Cancel safe: both branches only wait.
        tokio::select! {
            snapshot = self.records.snapshot.wait_for(is_new) => self.last_seen_journal = Arc::clone(&snapshot?.journal),
            result = self.peer_vector.changed() => result?,
        }
        Ok(())
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let known = self.records.snapshot.get().journal.version_vector();
        let reply = self
            .peer
            .call(peer_calls::JOURNAL, known, PEER_JOURNAL_FETCH_TIMEOUT);
        let Ok(entries) = reply.await else {
            return ExchangeOutcome::Failed;
        };
        let count = entries.len();
        if count > 0 {
            let input = JournalInput::FromPeer(entries);
            let _stopping = self.records.journal_inputs.send(input).await;
        }
        if count < MAX_JOURNAL_BATCH {
            ExchangeOutcome::Complete
        } else {
            ExchangeOutcome::Partial
        }
    }
}
