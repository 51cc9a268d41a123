//! The thread that owns the journal and metric files and does their blocking I/O.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alarms::Journal;
use archive::{JournalFile, Store};
use runtime::Mailbox;
use tokio::sync::oneshot;
use types::retention::{Retention, Tier};

use super::Records;

/// The pause after a successful and after a failed journal write, so that many operator requests cannot starve the Raft
/// log of disk I/O.
const JOURNAL_WRITE_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

/// A closure that runs on the archive thread with access to its files.
pub(crate) type Job = Box<dyn FnOnce(&mut Archive) + Send>;

/// The journal file and the metric stores.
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
        let now = self
            .stores
            .values()
            .map(|it| it.expiry_time(now))
            .fold(now, u64::min);
        self.stores
            .values_mut()
            .for_each(|store| store.expire(now, tiers));
        let usages = self
            .stores
            .values()
            .flat_map(|store| Tier::ALL.map(|tier| store.usage(tier)));
        usages.map(|usage| usage.bytes).sum()
    }
}

/// Opens the files in `directory`, sends the loaded journal to `found`, and runs jobs until all senders are dropped.
#[expect(clippy::needless_pass_by_value, reason = "the thread owns it")]
pub(crate) fn run(directory: PathBuf, found: oneshot::Sender<Journal>, mut jobs: Mailbox<Job>) {
    let (file, journal) = JournalFile::open(directory.join("journal.jsonl"));
    let _gone = found.send(journal);
    let mut archive = Archive {
        metrics_dir: directory.join("metrics"),
        stores: BTreeMap::new(),
        journal: file,
    };
    for entry in std::fs::read_dir(&archive.metrics_dir)
        .into_iter()
        .flatten()
        .flatten()
    {
        archive.store(&entry.file_name().to_string_lossy());
    }
    while let Some(job) = jobs.next_blocking() {
        job(&mut archive);
    }
}

/// Writes the journal to its file whenever the published snapshot changes.
pub(crate) async fn persist_journal(records: &Records) {
    let mut snapshot = records.snapshot.clone();
    let mut written = Arc::default();
    let mut fails = false;
    loop {
        let news = snapshot.wait_for(|snapshot| {
            !Arc::ptr_eq(&snapshot.journal, &written) && snapshot.journal.entries().next().is_some()
        });
        let Ok(journal) = news.await.map(|snapshot| Arc::clone(&snapshot.journal)) else {
            return;
        };
        let next = Arc::clone(&journal);
        match records
            .archive(move |archive| archive.journal.persist(&next))
            .await
        {
            Ok(Ok(())) => (written, fails) = (journal, false),
            Ok(Err(error)) if !fails => {
                tracing::warn!(%error, "cannot write the event journal; the peer keeps a copy");
                fails = true;
            }
            Ok(Err(_)) => {}
            Err(_) => return,
        }
        let [short, long] = JOURNAL_WRITE_PAUSES;
        tokio::time::sleep(if fails { long } else { short }).await;
    }
}
