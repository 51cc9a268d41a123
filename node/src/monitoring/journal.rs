//! The task that owns the journal. It evaluates alarms once a second, and merges entries from operators and
//! the peer.

use std::sync::Arc;
use std::time::Duration;

use alarms::{AlarmEvaluator, Author, Fact, Journal, JournalView, Note, SequenceParity, Topic};
use runtime::Mailbox;
use tokio::sync::{oneshot, watch};
use types::Instant;

use super::Monitor;
use super::commits::Commits;
use super::peer_losses::Losses;
use super::state_changes::States;
use crate::peer::rpc::ENTRIES;
use crate::records::{JournalInput, JournalSnapshot};

/// Between two questions to the other node, and for its answer.
const FOLLOWING: Duration = Duration::from_secs(1);
/// For the answer that an entry of an operator waits for.
const HEARING: Duration = Duration::from_millis(200);
/// After so long without an answer, what that node saw is not known to be so any more.
const SILENT: Duration = Duration::from_secs(10);

struct JournalTask<'a> {
    ctx: &'a Monitor,
    author: Author,
    journal: Journal,
    /// The board has an older one.
    is_changed: bool,
    evaluator: AlarmEvaluator,
    states: States,
    commits: Commits,
    losses: Losses,
    peer_heard_at: Instant,
    /// Notes that found no room, as far as that is in the journal.
    lost: u64,
    audited: u64,
}

/// Runs until the node's health is not looked at any more.
pub(crate) async fn run(
    ctx: &Monitor,
    found: oneshot::Receiver<Journal>,
    mut posts: Mailbox<JournalInput>,
    board: &watch::Sender<JournalSnapshot>,
) {
    let journal = caught_up(ctx, found.await.unwrap_or_default()).await;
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
        states: States::default(),
        commits: Commits::default(),
        losses: Losses::default(),
        peer_heard_at: now,
        lost: 0,
        audited: 0,
    };
    task.write(
        Note::new(
            Topic::System,
            concat!("the node has started, version ", env!("CARGO_PKG_VERSION")),
        )
        .into(),
    );
    let (mut census, mut waiting) = (ctx.view.census.clone(), Vec::new());
    let mut running = ctx.view.running.clone();
    loop {
        task.publish(board);
        waiting
            .drain(..)
            .for_each(|done: oneshot::Sender<()>| done.send(()).unwrap_or_default());
        // Cancel safe: nothing is taken until one of them wins.
        tokio::select! {
            Some(post) = posts.next() => {
                let batch: Vec<_> = [post].into_iter().chain(std::iter::from_fn(|| posts.try_next())).take(ENTRIES).collect();
                if batch.iter().any(|post| matches!(post, JournalInput::Own(..))) {
                    task.hear_first().await;
                }
                waiting.extend(batch.into_iter().filter_map(|post| task.take(post)));
            }
            Ok(()) = running.changed() => task.record_commits(),
            news = census.changed() => match news {
                Ok(()) => task.look(board),
                Err(_) => return,
            },
        }
    }
}

impl JournalTask<'_> {
    /// What an operator has done at the other node before is to have the lower number, however shortly before.
    async fn hear_first(&mut self) {
        // The events of a failover are not to wait for the node that has failed. Heartbeats tell first, where there is a role.
        let roles = &self.ctx.view.roles;
        if roles.first().is_some() && !roles.hears_peer() {
            return;
        }
        if let Ok(entries) = self
            .ctx
            .peer
            .fetch_journal(self.journal.knowledge(), HEARING)
            .await
        {
            self.take(JournalInput::Theirs(entries));
        }
    }

    fn take(&mut self, post: JournalInput) -> Option<oneshot::Sender<()>> {
        match post {
            JournalInput::Own(fact, done) => {
                self.write(fact);
                done
            }
            JournalInput::Theirs(entries) => {
                self.peer_heard_at = self.ctx.view.clock.now();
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

    fn look(&mut self, board: &watch::Sender<JournalSnapshot>) {
        self.record_commits();
        let now = self.ctx.view.clock.now();
        let losses = self
            .losses
            .news(&self.ctx.view.data_plane.status().peers().paths, now);
        let losses = losses.into_iter().map(Fact::from);
        for fact in self.states.news(&self.ctx.view).into_iter().chain(losses) {
            self.write(fact);
        }
        let lost = self.ctx.view.records.lost();
        if lost > self.lost {
            let message = format!(
                "{} calls were not recorded: the journal queue was full",
                lost - self.lost
            );
            self.write(Note::new(Topic::Audit, &message).into());
            self.lost = lost;
        }
        let mut conditions = super::conditions::all(&self.ctx.view);
        conditions.extend(self.losses.conditions());
        let peer = self
            .ctx
            .view
            .site
            .peer()
            .filter(|_| now - self.peer_heard_at < SILENT);
        let picture = Arc::clone(&board.borrow().picture);
        for fact in self.evaluator.look(
            &conditions,
            &picture,
            peer.as_ref().map(|it| it.name.as_str()),
            now,
        ) {
            if let Fact::Holds { key, message } = &fact {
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

    fn write(&mut self, fact: Fact) {
        self.write_at(self.ctx.view.clock.unix_millis(), fact);
    }

    fn write_at(&mut self, unix_ms: u64, fact: Fact) {
        self.audited += u64::from(matches!(&fact, Fact::Noted(note) if note.topic == Topic::Audit));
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
                (board.journal, board.picture) = next;
                board.audited = self.audited;
            });
        }
    }
}

/// `journal` with what the other node has, if that answers: a node that is new, or was away, goes on from there with its numbers.
async fn caught_up(ctx: &Monitor, mut journal: Journal) -> Journal {
    for _ in 0..=Journal::CAPACITY / ENTRIES {
        let entries = ctx
            .peer
            .fetch_journal(journal.knowledge(), FOLLOWING)
            .await
            .unwrap_or_default();
        let is_all = entries.len() < ENTRIES;
        journal.merge(entries);
        if is_all {
            break;
        }
    }
    journal
}

/// Fetches what the other node's journal has beyond this one's.
pub(crate) async fn follow_peer(ctx: &Monitor) {
    loop {
        let known = ctx.view.records.board.borrow().journal.knowledge();
        let answer = ctx.peer.fetch_journal(known, FOLLOWING).await;
        let is_behind = answer
            .as_ref()
            .is_ok_and(|entries| entries.len() >= ENTRIES);
        if let Ok(entries) = answer
            && ctx
                .records
                .posts
                .send(JournalInput::Theirs(entries))
                .await
                .is_err()
        {
            return;
        }
        tokio::time::sleep(if is_behind { FOLLOWING / 20 } else { FOLLOWING }).await;
    }
}
