//! The thread that owns the journal and metric files and does their blocking I/O.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alarms::Journal;
use archive::{JournalFile, Store};
use runtime::actor::{Actor, Event};
use runtime::{Clock, Mailbox};
use tokio::sync::oneshot;
use types::Instant;
use types::retention::{Retention, Tier};

use super::Records;

/// The pause after a journal write, so that many operator requests cannot starve the Raft log of disk I/O.
const WRITE_PAUSE: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A closure that runs on the archive thread with access to its files.
pub(crate) type Job = Box<dyn FnOnce(&mut Archive) + Send>;

#[derive(Debug)]
pub(crate) struct Archive {
    metrics_dir: PathBuf,
    /// The metric stores, by node name. The store of a removed node stays until its data expires.
    stores: BTreeMap<String, Store>,
    pub(crate) journal: JournalFile,
}

impl Archive {
    pub(crate) fn stores(&self) -> impl Iterator<Item = (&str, &Store)> {
        self.stores
            .iter()
            .map(|(node, store)| (node.as_str(), store))
    }

    /// Returns the metric store of `node`, opening it if necessary.
    pub(crate) fn store(&mut self, node: &str) -> &mut Store {
        self.stores
            .entry(node.to_owned())
            .or_insert_with(|| Store::open(&self.metrics_dir.join(node)))
    }

    /// Deletes expired samples, and returns the remaining size in bytes.
    pub(crate) fn expire(&mut self, now: u64, tiers: &[Retention]) -> u64 {
        for (node, store) in &mut self.stores {
            if let Err(error) = store.discard_future(now, tiers) {
                tracing::debug!(%error, node, "cannot discard metric samples from a future date");
            }
        }
        let expiry_times = self.stores.values().map(|it| it.expiry_time(now));
        let now = expiry_times.fold(now, u64::min);
        for store in self.stores.values_mut() {
            store.expire(now, tiers);
        }
        let stores = self.stores.values();
        let usages = stores.flat_map(|store| Tier::ALL.map(|tier| store.usage(tier)));
        usages.map(|usage| usage.bytes).sum()
    }
}

/// Opens the files in `directory`, sends the loaded journal to `found`, and runs jobs until all senders are dropped.
pub(crate) fn run(directory: &Path, found: oneshot::Sender<Journal>, mut jobs: Mailbox<Job>) {
    let (file, journal) = JournalFile::open(directory.join("journal.jsonl"));
    let _gone = found.send(journal);
    let mut archive = Archive {
        metrics_dir: directory.join("metrics"),
        stores: BTreeMap::new(),
        journal: file,
    };
    let entries = std::fs::read_dir(&archive.metrics_dir);
    for entry in entries.into_iter().flatten().flatten() {
        archive.store(&entry.file_name().to_string_lossy());
    }
    while let Some(job) = jobs.next_blocking() {
        job(&mut archive);
    }
}

/// Writes the journal to its file whenever the published snapshot changes.
pub(crate) struct JournalWriter {
    records: Records,
    clock: Clock,
    written: Arc<Journal>,
    pause_end: Instant,
    is_failing: bool,
}

impl JournalWriter {
    pub(crate) fn new(records: Records, clock: Clock) -> Self {
        Self {
            records,
            clock,
            written: Arc::default(),
            pause_end: Instant::START,
            is_failing: false,
        }
    }

    /// An empty journal has not been loaded yet, and must not overwrite the file.
    fn unwritten(&self) -> Option<Arc<Journal>> {
        let journal = Arc::clone(&self.records.snapshot.get().journal);
        let is_loaded = journal.entries().next().is_some();
        (is_loaded && !Arc::ptr_eq(&journal, &self.written)).then_some(journal)
    }

    async fn write(&mut self) {
        let Some(journal) = self.unwritten() else {
            return;
        };
        let next = Arc::clone(&journal);
        let persist = move |it: &mut Archive| it.journal.persist(&next);
        let result = self.records.archive(persist).await;
        match result.unwrap_or_else(|error| Err(io::Error::other(error.to_string()))) {
            Ok(()) => (self.written, self.is_failing) = (journal, false),
            Err(_) if self.is_failing => {}
            Err(error) => {
                tracing::warn!(%error, "cannot write the event journal; the peer keeps a copy");
                self.is_failing = true;
            }
        }
        let pause = if self.is_failing {
            RETRY_DELAY
        } else {
            WRITE_PAUSE
        };
        self.pause_end = self.clock.now() + pause;
    }
}

impl Actor for JournalWriter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.records.snapshot.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.unwritten().map(|_| self.pause_end)
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        if event == Event::Deadline {
            self.write().await;
        }
    }

    /// The last entry may be the request that stopped the node.
    async fn stop(mut self) {
        self.write().await;
    }
}
