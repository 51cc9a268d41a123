//! The thread that owns the metric files and does their blocking I/O, and the actor that writes the journal.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alarms::Journal;
use archive::{HistoryStore, JournalFile};
use runtime::actor::{Actor, Event};
use runtime::files::PendingWrite;
use runtime::{Clock, Mailbox};
use tokio::sync::oneshot;
use types::Instant;
use types::retention::{Retention, Tier};

use super::{MonitoringStores, SharedJournalFile};

/// The minimum time between two writes of the journal file for which no caller waits, so that many events cannot starve
/// the Raft log of disk I/O.
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(200);
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) type ArchiveJob = Box<dyn FnOnce(&mut Archive) + Send>;

#[derive(Debug)]
pub(crate) struct Archive {
    metrics_dir: PathBuf,
    /// The metric stores, by node name. The store of a removed node stays until its data expires.
    stores: BTreeMap<String, HistoryStore>,
}

impl Archive {
    pub(crate) fn stores(&self) -> impl Iterator<Item = (&str, &HistoryStore)> {
        self.stores.iter().map(|(node, it)| (node.as_str(), it))
    }

    /// Marks the start of a job that writes, so that a hung disk is reported.
    pub(crate) fn begin_write(&self) -> PendingWrite {
        PendingWrite::begin(&self.metrics_dir)
    }

    /// Returns the metric store of `node`, opening it if necessary.
    pub(crate) fn open_metric_store(&mut self, node: &str) -> &mut HistoryStore {
        self.stores
            .entry(node.to_owned())
            .or_insert_with(|| HistoryStore::open(&self.metrics_dir.join(node)))
    }

    /// Prepares all stores for samples that begin at `unix_s`, in case the clock was stepped.
    pub(crate) fn follow_clock(&mut self, unix_s: u64, tiers: &[Retention]) {
        // A clock that was never set is no reason to move the history.
        if unix_s < identity::MIN_PLAUSIBLE_CLOCK_UNIX_S {
            return;
        }
        for (node, store) in &mut self.stores {
            if let Err(error) = store.follow_clock(unix_s, tiers) {
                tracing::debug!(%error, node, "cannot move the metric samples of a future date");
            }
        }
    }

    /// Deletes expired metric samples from all stores, and returns their remaining size in bytes. The samples of a
    /// node that has left expire with those of `own_node`.
    pub(crate) fn delete_expired_samples(&mut self, own_node: &str, tiers: &[Retention]) -> u64 {
        let expiry_times = self.open_metric_store(own_node).expiry_times(tiers);
        for store in self.stores.values_mut() {
            store.delete_segments_ended_by(expiry_times);
            store.delete_expired_segments(tiers);
        }
        let stores = self.stores.values();
        let usages = stores.flat_map(|store| Tier::ALL.map(|tier| store.usage(tier)));
        usages.map(|usage| usage.bytes).sum()
    }
}

/// Runs the archive thread: opens the files in `directory`, sends the loaded journal to `found`, and runs jobs until
/// all senders are dropped.
pub(crate) fn run_archive_thread(
    directory: &Path,
    (journal_file, found): (&SharedJournalFile, oneshot::Sender<Journal>),
    mut jobs: Mailbox<ArchiveJob>,
) {
    let (file, journal) = JournalFile::open(directory.join("journal.jsonl"));
    *journal_file.blocking_lock() = Some(file);
    let _gone = found.send(journal);
    let mut archive = Archive {
        metrics_dir: directory.join("metrics"),
        stores: BTreeMap::new(),
    };
    let entries = std::fs::read_dir(&archive.metrics_dir);
    for entry in entries.into_iter().flatten().flatten() {
        archive.open_metric_store(&entry.file_name().to_string_lossy());
    }
    while let Some(job) = jobs.next_blocking() {
        job(&mut archive);
    }
}

/// Writes the journal to its file whenever the published snapshot changes.
pub(crate) struct JournalWriter {
    records: MonitoringStores,
    clock: Clock,
    last_written: Arc<Journal>,
    next_write_at: Instant,
    is_failing: bool,
}

impl JournalWriter {
    pub(crate) fn new(records: MonitoringStores, clock: Clock) -> Self {
        Self {
            records,
            clock,
            last_written: Arc::default(),
            next_write_at: Instant::START,
            is_failing: false,
        }
    }

    /// The current journal, if it has changed since the last write. An empty one has not been loaded yet, and must not
    /// overwrite the file.
    fn unwritten_journal(&self) -> Option<Arc<Journal>> {
        let journal = Arc::clone(&self.records.snapshot.get().journal);
        let is_loaded = journal.entries().next().is_some();
        (is_loaded && !Arc::ptr_eq(&journal, &self.last_written)).then_some(journal)
    }

    async fn write(&mut self) {
        let Some(journal) = self.unwritten_journal() else {
            return;
        };
        match self.records.persist_journal().await {
            Ok(()) => (self.last_written, self.is_failing) = (journal, false),
            Err(_) if self.is_failing => {}
            Err(error) => {
                tracing::warn!(%error, "cannot write the event journal; the peer keeps a copy");
                self.is_failing = true;
            }
        }
        let pause = if self.is_failing {
            WRITE_RETRY_DELAY
        } else {
            MIN_WRITE_INTERVAL
        };
        self.next_write_at = self.clock.now() + pause;
    }
}

impl Actor for JournalWriter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.records.snapshot.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.unwritten_journal().map(|_| self.next_write_at)
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        if event == Event::Deadline {
            self.write().await;
        }
    }

    /// Writes the journal a last time, because its last entry may be the request that stopped the node.
    async fn stop(mut self) {
        self.write().await;
    }
}
