//! The thread that owns the journal and metric files and does their blocking I/O.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alarms::Journal;
use archive::{HistoryStore, JournalFile};
use runtime::actor::{Actor, Event};
use runtime::{Clock, Mailbox};
use tokio::sync::oneshot;
use types::Instant;
use types::retention::{Retention, Tier};

use super::MonitoringStores;

/// The minimum time between two writes of the journal file, so that many operator requests cannot starve the Raft log
/// of disk I/O.
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(200);
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) type ArchiveJob = Box<dyn FnOnce(&mut Archive) + Send>;

#[derive(Debug)]
pub(crate) struct Archive {
    metrics_dir: PathBuf,
    /// The metric stores, by node name. The store of a removed node stays until its data expires.
    stores: BTreeMap<String, HistoryStore>,
    pub(crate) journal: JournalFile,
}

impl Archive {
    pub(crate) fn stores(&self) -> impl Iterator<Item = (&str, &HistoryStore)> {
        self.stores.iter().map(|(node, it)| (node.as_str(), it))
    }

    /// Returns the metric store of `node`, opening it if necessary.
    pub(crate) fn open_metric_store(&mut self, node: &str) -> &mut HistoryStore {
        self.stores
            .entry(node.to_owned())
            .or_insert_with(|| HistoryStore::open(&self.metrics_dir.join(node)))
    }

    /// Deletes expired metric samples from all stores, and returns their remaining size in bytes.
    pub(crate) fn delete_expired_samples(&mut self, now: u64, tiers: &[Retention]) -> u64 {
        for (node, store) in &mut self.stores {
            if let Err(error) = store.discard_future_frames(now, tiers) {
                tracing::debug!(%error, node, "cannot discard metric samples from a future date");
            }
        }
        let expiry_times = self
            .stores
            .values()
            .map(|it| it.now_without_clock_steps(now));
        let now = expiry_times.fold(now, u64::min);
        for store in self.stores.values_mut() {
            store.delete_expired_segments(now, tiers);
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
    found: oneshot::Sender<Journal>,
    mut jobs: Mailbox<ArchiveJob>,
) {
    let (file, journal) = JournalFile::open(directory.join("journal.jsonl"));
    let _gone = found.send(journal);
    let mut archive = Archive {
        metrics_dir: directory.join("metrics"),
        stores: BTreeMap::new(),
        journal: file,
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
        let next = Arc::clone(&journal);
        let persist = move |it: &mut Archive| it.journal.persist(&next);
        let result = self.records.with_archive(persist).await;
        match result.unwrap_or_else(|error| Err(io::Error::other(error.to_string()))) {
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
