//! The task that owns the journal. It evaluates alarms once a second, and merges entries from operators and
//! the peer.

use std::sync::Arc;
use std::time::Duration;

use alarms::{
    AlarmEvaluator, Author, EntryPayload, EventNote, Journal, JournalView, SequenceParity, Topic,
};
use runtime::{Mailbox, watch};
use tokio::sync::oneshot;
use types::Instant;

use super::Monitor;
use super::commits::Commits;
use super::peer_losses::PeerLosses;
use super::state_changes::StateTracker;
use crate::peer::rpc::MAX_JOURNAL_BATCH;
use crate::records::{JournalInput, JournalSnapshot};

/// Interval between journal requests to the peer, and the timeout of each request.
const PEER_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for fetching the peer's journal before a local entry is written.
const PRE_WRITE_FETCH_TIMEOUT: Duration = Duration::from_millis(200);
/// After this long without a reply from the peer, the alarm conditions that it reported are considered stale.
const PEER_STALE_AFTER: Duration = Duration::from_secs(10);

struct JournalTask<'a> {
    ctx: &'a Monitor,
    author: Author,
    journal: Journal,
    /// Whether the journal has changed since the last published snapshot.
    is_changed: bool,
    evaluator: AlarmEvaluator,
    states: StateTracker,
    commits: Commits,
    losses: PeerLosses,
    peer_replied_at: Instant,
    /// The number of entries dropped from the full input queue that the journal has already reported.
    reported_drops: u64,
    audited: u64,
}

/// Runs the journal task until the health monitor stops.
pub(crate) async fn run(
    ctx: &Monitor,
    found: oneshot::Receiver<Journal>,
    mut inputs: Mailbox<JournalInput>,
    board: &watch::Sender<JournalSnapshot>,
) {
    let journal = merge_peer_journal(ctx, found.await.unwrap_or_default()).await;
    let now = ctx.view.clock.now();
    let mut task = JournalTask {
        ctx,
        author: Author {
            node: ctx.view.site.node.clone(),
            life: ctx.view.clock.unix_nanos(now),
        },
        evaluator: AlarmEvaluator::new(&ctx.view.site.node, &JournalView::of(&journal), now),
        journal,
        is_changed: false,
        states: StateTracker::default(),
        commits: Commits::default(),
        losses: PeerLosses::default(),
        peer_replied_at: now,
        reported_drops: 0,
        audited: 0,
    };
    task.write(
        EventNote::new(
            Topic::System,
            concat!("the node has started, version ", env!("CARGO_PKG_VERSION")),
        )
        .into(),
    );
    let (mut stats, mut waiting) = (ctx.view.thread_stats.clone(), Vec::new());
    let mut running = ctx.view.running.clone();
    loop {
        task.publish(board);
        waiting
            .drain(..)
            .for_each(|done: oneshot::Sender<()>| done.send(()).unwrap_or_default());
        // Cancel safe: no branch consumes input until it completes.
        tokio::select! {
            Some(post) = inputs.next() => {
                let batch: Vec<_> = [post].into_iter().chain(std::iter::from_fn(|| inputs.try_next())).take(MAX_JOURNAL_BATCH).collect();
                if batch.iter().any(|post| matches!(post, JournalInput::Local(..))) {
                    task.sync_with_peer().await;
                }
                waiting.extend(batch.into_iter().filter_map(|post| task.handle_input(post)));
            }
            Ok(()) = running.changed() => task.record_commits(),
            news = stats.changed() => match news {
                Ok(()) => task.poll(board),
                Err(_) => return,
            },
        }
    }
}

impl JournalTask<'_> {
    /// Merges the peer's newest entries before a local write, so that earlier actions on the peer get lower sequence
    /// numbers.
    async fn sync_with_peer(&mut self) {
        // Do not delay failover events by waiting for a failed peer. If there is a redundancy group, heartbeats detect
        // the failure first.
        let roles = &self.ctx.view.roles;
        if roles.first().is_some() && !roles.is_peer_reachable() {
            return;
        }
        if let Ok(entries) = self
            .ctx
            .peer
            .fetch_journal(self.journal.version_vector(), PRE_WRITE_FETCH_TIMEOUT)
            .await
        {
            self.handle_input(JournalInput::FromPeer(entries));
        }
    }

    fn handle_input(&mut self, post: JournalInput) -> Option<oneshot::Sender<()>> {
        match post {
            JournalInput::Local(fact, done) => {
                self.write(fact);
                done
            }
            JournalInput::FromPeer(entries) => {
                self.peer_replied_at = self.ctx.view.clock.now();
                self.is_changed |= self.journal.merge(entries);
                None
            }
        }
    }

    fn record_commits(&mut self) {
        for (unix_ms, note) in self.commits.due(&self.ctx.view, &self.journal) {
            self.write_at(unix_ms, note.into());
        }
    }

    fn poll(&mut self, board: &watch::Sender<JournalSnapshot>) {
        self.record_commits();
        let now = self.ctx.view.clock.now();
        let losses = self
            .losses
            .poll_events(&self.ctx.view.data_plane.status().peers().paths, now);
        let losses = losses.into_iter().map(EntryPayload::from);
        for fact in self
            .states
            .poll_changes(&self.ctx.view)
            .into_iter()
            .chain(losses)
        {
            self.write(fact);
        }
        let lost = self.ctx.view.records.dropped_entries();
        if lost > self.reported_drops {
            let message = format!(
                "{} calls were not recorded: the journal queue was full",
                lost - self.reported_drops
            );
            self.write(EventNote::new(Topic::Audit, &message).into());
            self.reported_drops = lost;
        }
        let mut conditions = super::conditions::current_conditions(&self.ctx.view);
        conditions.extend(self.losses.conditions());
        let peer = self
            .ctx
            .view
            .site
            .peer()
            .filter(|_| now - self.peer_replied_at < PEER_STALE_AFTER);
        let picture = Arc::clone(&board.get().view);
        for fact in self.evaluator.evaluate(
            &conditions,
            &picture,
            peer.as_ref().map(|it| it.name.as_str()),
            now,
        ) {
            if let EntryPayload::Holds { key, message } = &fact {
                tracing::info!(
                    event = "alarm",
                    kind = key.kind,
                    found = message,
                    "see 'tandem show alarms'"
                );
            }
            self.write(fact);
        }
        board.send_modify(|board| board.conditions = conditions.into());
    }

    fn write(&mut self, fact: EntryPayload) {
        self.write_at(self.ctx.view.clock.unix_millis(), fact);
    }

    fn write_at(&mut self, unix_ms: u64, fact: EntryPayload) {
        self.audited +=
            u64::from(matches!(&fact, EntryPayload::Noted(note) if note.topic == Topic::Audit));
        let peer = self.ctx.view.site.peer();
        let lane = SequenceParity::of(&self.author.node, peer.as_ref().map(|it| it.name.as_str()));
        self.journal.write(&self.author, lane, unix_ms, fact);
        self.is_changed = true;
    }

    fn publish(&mut self, board: &watch::Sender<JournalSnapshot>) {
        if std::mem::take(&mut self.is_changed) {
            let next = (
                Arc::new(self.journal.clone()),
                Arc::new(JournalView::of(&self.journal)),
            );
            board.send_modify(|board| {
                (board.journal, board.view) = next;
                board.audited = self.audited;
            });
        }
    }
}

/// Returns `journal` merged with the peer's entries, if the peer replies, so that a new or returning node continues the
/// sequence numbers.
async fn merge_peer_journal(ctx: &Monitor, mut journal: Journal) -> Journal {
    for _ in 0..=Journal::CAPACITY / MAX_JOURNAL_BATCH {
        let entries = ctx
            .peer
            .fetch_journal(journal.version_vector(), PEER_POLL_INTERVAL)
            .await
            .unwrap_or_default();
        let is_all = entries.len() < MAX_JOURNAL_BATCH;
        journal.merge(entries);
        if is_all {
            break;
        }
    }
    journal
}

/// Periodically fetches the peer's journal entries that this node lacks.
pub(crate) async fn follow_peer(ctx: &Monitor) {
    loop {
        let known = ctx.view.records.snapshot.get().journal.version_vector();
        let answer = ctx.peer.fetch_journal(known, PEER_POLL_INTERVAL).await;
        let is_behind = answer
            .as_ref()
            .is_ok_and(|entries| entries.len() >= MAX_JOURNAL_BATCH);
        if let Ok(entries) = answer
            && ctx
                .records
                .journal_inputs
                .send(JournalInput::FromPeer(entries))
                .await
                .is_err()
        {
            return;
        }
        tokio::time::sleep(if is_behind {
            PEER_POLL_INTERVAL / 20
        } else {
            PEER_POLL_INTERVAL
        })
        .await;
    }
}
