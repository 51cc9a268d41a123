//! Handles to the event journal and the metric store, which the monitoring tasks fill.

pub(crate) mod role_events;
pub(crate) mod writer;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use alarms::{Entry, EntryPayload, FaultCondition, Journal, JournalView, VersionVector};
use archive::JournalFile;
use ops::ApiError;
use parking_lot::Mutex;
use recovery::{Cursor, Position};
use runtime::mailbox::mailbox;
use runtime::{Mailbox, MailboxSender, files, watch};
use tokio::sync::oneshot;
use types::{Instant, Rate, TokenBucket};
use writer::{Archive, ArchiveJob};

/// Maximum number of journal entries in one reply to the peer, kept small because heartbeats share the link.
pub(crate) const MAX_JOURNAL_BATCH: usize = 500;

/// Capacity of the journal task's input queue. Audit entries never wait for space: excess ones are dropped, and their
/// number is recorded.
const JOURNAL_QUEUE_CAPACITY: usize = 1_024;

/// Capacity of the archive thread's job queue. Senders wait while it is full.
const ARCHIVE_QUEUE_CAPACITY: usize = 16;

/// The rate limit for journal events about refusals, logins, recoveries, link flaps and role changes. At this rate,
/// filling the journal takes days.
const EVENT_RATE_LIMIT: Rate = Rate::new(Duration::from_secs(30), 1_000);

pub(crate) const LOGIN_AUDIT_PREFIX: &str = "Login";

pub(crate) const RECOVER_SESSION_AUDIT_PREFIX: &str = "RecoverSession";

pub(crate) enum JournalInput {
    /// An entry from this node, with an optional channel that is notified once the entry is published.
    Local(EntryPayload, Option<oneshot::Sender<()>>),
    FromPeer(Vec<Entry>),
    /// A channel that is notified once all earlier inputs are published.
    Barrier(oneshot::Sender<()>),
    /// A request to fetch the peer's new entries, with a channel that is notified once they are published.
    FetchFromPeer(oneshot::Sender<()>),
}

/// A class of journal events with its own rate limit, so that failed logins, for example, cannot hide successful ones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum RateLimitClass {
    Authenticated,
    Unauthenticated,
    /// Brief link losses, as from a loose cable.
    LinkFlap,
    /// VRRP role changes and dual-active conflicts.
    RoleChange,
}

/// The journal's file; `None` until it has been read.
pub(crate) type SharedJournalFile = Arc<tokio::sync::Mutex<Option<JournalFile>>>;

/// Read and write access to the journal and the metric store. Clones share their state.
#[derive(Clone)]
pub(crate) struct MonitoringStores {
    pub(crate) snapshot: watch::Receiver<JournalSnapshot>,
    pub(crate) store_stats: watch::Receiver<MetricStoreStats>,
    pub(crate) journal_inputs: MailboxSender<JournalInput>,
    /// The journal version vector in the peer's last request.
    pub(crate) peer_version_vector: watch::Sender<VersionVector>,
    /// The alarms and conditions for notifications.
    pub(crate) observed_alarms: watch::Sender<Vec<alarms::ObservedAlarm>>,
    archive_jobs: MailboxSender<ArchiveJob>,
    journal_file: SharedJournalFile,
    /// The rate limiter of each class, and the number of events skipped since the last recorded one.
    rate_limits: Arc<Mutex<BTreeMap<RateLimitClass, (TokenBucket, u64)>>>,
}

/// The journal, and the alarms and events derived from it.
#[derive(Clone, Debug, Default)]
pub(crate) struct JournalSnapshot {
    pub(crate) journal: Arc<Journal>,
    pub(crate) view: Arc<JournalView>,
    /// The alarm conditions that currently hold on this node, including those not yet raised as alarms.
    pub(crate) fault_conditions: Arc<[FaultCondition]>,
    /// The number of audit entries that this node has written since it started.
    pub(crate) audit_entry_count: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MetricStoreStats {
    pub(crate) bytes: u64,
    pub(crate) series: u64,
    pub(crate) last_write_duration: std::time::Duration,
    pub(crate) write_durations: types::DurationHistogram,
    /// The number of samples taken one second or more after they were due.
    pub(crate) late_sample_count: u64,
    /// The number of metric values dropped since the process started.
    pub(crate) dropped_values: u64,
    pub(crate) is_dropping_values: bool,
}

/// The channel ends of [`MonitoringStores`] that the monitoring tasks own.
pub(crate) struct MonitoringStoreChannels {
    pub(crate) snapshot: watch::Sender<JournalSnapshot>,
    pub(crate) store_stats: watch::Sender<MetricStoreStats>,
    pub(crate) journal_inputs: Mailbox<JournalInput>,
    pub(crate) archive_jobs: Mailbox<ArchiveJob>,
    pub(crate) journal_file: SharedJournalFile,
}

impl MonitoringStores {
    /// Returns a read-only handle to the journal and the metric store's statistics.
    pub(crate) fn reader(&self) -> MonitoringReader {
        MonitoringReader {
            snapshot: self.snapshot.clone(),
            store_stats: self.store_stats.clone(),
            journal_inputs: self.journal_inputs.clone(),
        }
    }

    pub(crate) fn new() -> (Self, MonitoringStoreChannels) {
        let (journal_inputs, queued_inputs) = mailbox(JOURNAL_QUEUE_CAPACITY);
        let (archive_jobs, queued_jobs) = mailbox(ARCHIVE_QUEUE_CAPACITY);
        let ends = MonitoringStoreChannels {
            snapshot: watch::Sender::default(),
            store_stats: watch::Sender::default(),
            journal_inputs: queued_inputs,
            archive_jobs: queued_jobs,
            journal_file: Arc::default(),
        };
        let records = Self {
            snapshot: ends.snapshot.subscribe(),
            store_stats: ends.store_stats.subscribe(),
            journal_inputs,
            peer_version_vector: watch::Sender::default(),
            observed_alarms: watch::Sender::default(),
            archive_jobs,
            journal_file: Arc::clone(&ends.journal_file),
            rate_limits: Arc::default(),
        };
        (records, ends)
    }

    /// Returns the next journal entries that the peer lacks according to its version vector `known`, and starts a fetch
    /// if the peer has new ones.
    pub(crate) fn journal_entries_for_peer(&self, known: VersionVector) -> Vec<Entry> {
        let journal = Arc::clone(&self.snapshot.get().journal);
        let entries = journal.entries_missing_from(&known, MAX_JOURNAL_BATCH);
        self.peer_version_vector.send_if_changed(known);
        entries
    }

    /// Queues `note` for the journal without waiting. If the queue is full, it is dropped and counted.
    pub(crate) fn enqueue_journal_entry(&self, note: impl Into<EntryPayload>) {
        let input = JournalInput::Local(note.into(), None);
        let _counted = self.journal_inputs.try_send(input);
    }

    /// Applies the rate limit of class `kind`. Returns `None` if the event must be skipped, or else the number skipped
    /// before it.
    pub(crate) fn check_rate_limit(&self, kind: RateLimitClass, now: Instant) -> Option<u64> {
        let mut rate_limits = self.rate_limits.lock();
        let (tokens, skipped) = rate_limits.entry(kind).or_default();
        if !tokens.try_take(EVENT_RATE_LIMIT, now) {
            *skipped += 1;
            return None;
        }
        Some(std::mem::take(skipped))
    }

    /// Writes `fact` to the journal, and waits until it appears in the published snapshot.
    pub(crate) async fn write_journal_entry(&self, fact: EntryPayload) -> Result<(), ApiError> {
        self.send_journal_input(|done| JournalInput::Local(fact, Some(done)))
            .await
    }

    /// Waits until the entries that were queued so far appear in the published snapshot.
    pub(crate) async fn wait_for_queued_journal_entries(&self) -> Result<(), ApiError> {
        self.send_journal_input(JournalInput::Barrier).await
    }

    /// Fetches the peer's new entries, and waits until they appear in the published snapshot.
    pub(crate) async fn fetch_journal_from_peer(&self) -> Result<(), ApiError> {
        self.send_journal_input(JournalInput::FetchFromPeer).await
    }

    /// Syncs the published journal to its file. Concurrent callers share a write, and none waits for a metric query.
    pub(crate) async fn persist_journal(&self) -> io::Result<()> {
        let mut file = Arc::clone(&self.journal_file).lock_owned().await;
        // Read under the lock, so that an older journal never replaces a newer one.
        let journal = Arc::clone(&self.snapshot.get().journal);
        let persist = move || file.as_mut().map_or(Ok(()), |it| it.persist(&journal));
        tokio::task::spawn_blocking(persist).await?
    }

    async fn send_journal_input(
        &self,
        input: impl FnOnce(oneshot::Sender<()>) -> JournalInput,
    ) -> Result<(), ApiError> {
        let (done, written) = oneshot::channel();
        let _or_dropped = self.journal_inputs.send(input(done)).await;
        let subsystem = "journal";
        written
            .await
            .map_err(|_| ApiError::NotRunning { subsystem })
    }

    /// Runs `work` on the archive thread and returns its result. If the future is cancelled or the disk is hung, `work`
    /// may not run.
    pub(crate) async fn with_archive<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Archive) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (done, result) = oneshot::channel();
        let job: ArchiveJob = Box::new(move |archive| {
            // Skip the work if the caller has stopped waiting.
            if !done.is_closed() {
                drop(done.send(work(archive)));
            }
        });
        let finished = async {
            let _or_dropped = self.archive_jobs.send(job).await;
            result.await
        };
        let subsystem = "archive";
        // Cancel safe: the job is skipped once `result` is dropped.
        tokio::select! {
            result = finished => result.map_err(|_| ApiError::NotRunning { subsystem }),
            () = wait_for_hung_disk() => Err(ApiError::Refused {
                reason: "this node's disk does not answer: ask the other node, which has a copy of the history".to_owned(),
            }),
        }
    }
}

async fn wait_for_hung_disk() {
    loop {
        tokio::time::sleep(files::HUNG_WRITE_TIME).await;
        if files::hung_write().is_some() {
            return;
        }
    }
}

/// Returns the events of `view` after `cursor`, each with its position, and advances `cursor` past them.
pub(crate) fn events_after<'a>(
    view: &'a JournalView,
    cursor: &mut Cursor,
) -> Vec<(&'a alarms::Event, Position)> {
    let mut epochs = BTreeMap::new();
    let mut news = Vec::new();
    for event in &view.events {
        let epoch = epochs
            .entry((&event.node, event.process_start_unix_ns))
            .or_insert_with(|| format!("{}-{:x}", event.node, event.process_start_unix_ns));
        if cursor.is_unread(epoch, event.sequence) {
            let (epoch, offset) = (epoch.clone(), event.sequence);
            let (_, position) = news.push_mut((&**event, Position { epoch, offset }));
            cursor.advance(position);
        }
    }
    news
}

/// Read access to the journal and the metric store's statistics.
#[derive(Clone)]
pub(crate) struct MonitoringReader {
    pub(crate) snapshot: watch::Receiver<JournalSnapshot>,
    pub(crate) store_stats: watch::Receiver<MetricStoreStats>,
    journal_inputs: MailboxSender<JournalInput>,
}

impl MonitoringReader {
    /// The number of journal entries dropped because the input queue was full.
    pub(crate) fn dropped_journal_entries(&self) -> u64 {
        self.journal_inputs.dropped_message_count()
    }
}
