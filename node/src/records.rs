//! Handles to the event journal, the metric store and the traffic totals, which the monitoring tasks fill.

pub(crate) mod role_events;
pub(crate) mod traffic;
pub(crate) mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alarms::{Condition, Entry, Fact, Journal, JournalView};
use ops::ApiError;
use parking_lot::Mutex;
use recovery::{Cursor, Position};
use runtime::mailbox::mailbox;
use runtime::{Mailbox, Outlet};
use tokio::sync::{oneshot, watch};
use types::Instant;

use traffic::Shares;
use writer::{Archive, Job};

/// Notes that wait for the journal task. Those of the audit trail never wait for room: one too many is counted, and the count is noted.
const POSTS: usize = 1_024;

/// Jobs that wait for the disk; who has one more waits, for as long as it has patience.
const JOBS: usize = 16;

/// Refusals, logins, recoveries, flaps and roles go on record so many at once, and then one in this time: it takes them days to fill the journal.
const STRAYS: u32 = 1_000;

const STRAY: Duration = Duration::from_secs(30);

/// What their entries of the audit trail begin with.
pub(crate) const LOGGING_IN: &str = "Login";

pub(crate) const RECOVERING: &str = "RecoverSession";

/// What the events of one begin with.
pub(crate) const PEER_PATH: &str = "the path to peer";

/// Input to the journal task.
pub(crate) enum JournalInput {
    /// Of this node, and who waits for it to be on the board.
    Own(Fact, Option<oneshot::Sender<()>>),
    /// The other node has answered.
    Theirs(Vec<Entry>),
}

/// Events are rate-limited per class, so that failed logins cannot hide successful ones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum RateClass {
    Known,
    Unauthenticated,
    /// A loose cable's.
    Flap,
    /// That of a role which goes to and fro.
    Role,
}

/// Read and write access to the journal and the metric store. Clones share their state.
#[derive(Clone)]
pub(crate) struct Records {
    pub(crate) board: watch::Receiver<JournalSnapshot>,
    pub(crate) kept: watch::Receiver<StoreStats>,
    pub(crate) shares: watch::Receiver<Arc<Shares>>,
    pub(crate) posts: Outlet<JournalInput>,
    jobs: Outlet<Job>,
    /// When the strays that are on record are paid for, and how many were skipped since the last.
    strays: Arc<Mutex<BTreeMap<RateClass, (Instant, u64)>>>,
}

/// The journal, and the alarms and events derived from it.
#[derive(Clone, Debug, Default)]
pub(crate) struct JournalSnapshot {
    pub(crate) journal: Arc<Journal>,
    pub(crate) picture: Arc<JournalView>,
    /// What this node finds wrong now, for long enough or not.
    pub(crate) conditions: Arc<[Condition]>,
    /// Entries that this node has added to the audit trail since its start.
    pub(crate) audited: u64,
}

/// Statistics of the metric store.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreStats {
    pub(crate) bytes: u64,
    pub(crate) series: u64,
    /// The work on the last sample.
    pub(crate) took: std::time::Duration,
    /// That on each.
    pub(crate) times: types::Durations,
    /// Samples that were taken a second after their time, or later.
    pub(crate) late: u64,
    /// Values, since the start.
    pub(crate) dropped: u64,
    /// Some of the last sample were.
    pub(crate) is_dropping: bool,
}

/// The channel ends of [`Records`] that the monitoring tasks own.
pub(crate) struct RecordChannels {
    pub(crate) board: watch::Sender<JournalSnapshot>,
    pub(crate) kept: watch::Sender<StoreStats>,
    pub(crate) shares: watch::Sender<Arc<Shares>>,
    pub(crate) posts: Mailbox<JournalInput>,
    pub(crate) jobs: Mailbox<Job>,
}

impl Records {
    /// Returns a handle that cannot write.
    pub(crate) fn reader(&self) -> RecordsReader {
        RecordsReader {
            board: self.board.clone(),
            kept: self.kept.clone(),
            shares: self.shares.clone(),
            posts: self.posts.clone(),
        }
    }

    pub(crate) fn new() -> (Self, RecordChannels) {
        let ((board_sender, board), (kept_sender, kept)) = (
            watch::channel(JournalSnapshot::default()),
            watch::channel(StoreStats::default()),
        );
        let (shares_sender, shares) = watch::channel(Arc::default());
        let ((posts, posted), (jobs, queued)) = (mailbox(POSTS), mailbox(JOBS));
        (
            Self {
                board,
                kept,
                shares,
                posts,
                jobs,
                strays: Arc::default(),
            },
            RecordChannels {
                board: board_sender,
                kept: kept_sender,
                shares: shares_sender,
                posts: posted,
                jobs: queued,
            },
        )
    }

    /// Puts `note` into the journal soon.
    pub(crate) fn note(&self, note: impl Into<Fact>) {
        let _counted = self.posts.offer(JournalInput::Own(note.into(), None));
    }

    /// Whether one more of what anybody can cause at will may go on record; if so, how many before it did not.
    pub(crate) fn stray(&self, kind: RateClass, now: Instant) -> Option<u64> {
        let mut strays = self.strays.lock();
        let (paid, skipped) = strays.entry(kind).or_default();
        if *paid > now + STRAY * STRAYS {
            *skipped += 1;
            return None;
        }
        *paid = now.max(*paid) + STRAY;
        Some(std::mem::take(skipped))
    }

    /// Puts `fact` into the journal, and waits until it is on the board.
    pub(crate) async fn write(&self, fact: Fact) -> Result<(), ApiError> {
        let (done, written) = oneshot::channel();
        let _or_dropped = self.posts.send(JournalInput::Own(fact, Some(done))).await;
        written
            .await
            .map_err(|_| ApiError::NotRunning { part: "journal" })
    }

    /// What `work` makes of the files, on their thread. Cancelled, it may not be done.
    pub(crate) async fn archive<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Archive) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (done, result) = oneshot::channel();
        let job: Job = Box::new(move |archive| {
            // Who has given up waiting is owed nothing.
            if !done.is_closed() {
                drop(done.send(work(archive)));
            }
        });
        let _or_dropped = self.jobs.send(job).await;
        result
            .await
            .map_err(|_| ApiError::NotRunning { part: "archive" })
    }
}

/// The events of `picture` that `cursor` has not passed, each with its position; it has passed them afterwards.
pub(crate) fn news<'a>(
    picture: &'a JournalView,
    cursor: &mut Cursor,
) -> Vec<(&'a alarms::Event, Position)> {
    let mut strands = BTreeMap::new();
    let mut news = Vec::new();
    for event in &picture.events {
        let epoch = strands
            .entry((&event.node, event.life))
            .or_insert_with(|| format!("{}-{:x}", event.node, event.life));
        if cursor.is_before(epoch, event.sequence) {
            let (_, position) = news.push_mut((
                event,
                Position {
                    epoch: epoch.clone(),
                    offset: event.sequence,
                },
            ));
            cursor.pass(position);
        }
    }
    news
}

/// Read access to the journal, the metric store's statistics and the traffic totals.
#[derive(Clone)]
pub(crate) struct RecordsReader {
    pub(crate) board: watch::Receiver<JournalSnapshot>,
    pub(crate) kept: watch::Receiver<StoreStats>,
    pub(crate) shares: watch::Receiver<Arc<Shares>>,
    posts: Outlet<JournalInput>,
}

impl RecordsReader {
    /// Notes that have found no room to wait in.
    pub(crate) fn lost(&self) -> u64 {
        self.posts.lost()
    }
}
