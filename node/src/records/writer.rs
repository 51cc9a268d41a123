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

/// After the journal was written, and after it could not be: who gives many orders must not keep the disk from the Raft log.
const RESTS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

/// Something to be done with the files.
pub(crate) type Job = Box<dyn FnOnce(&mut Archive) + Send>;

/// The journal file and the metric stores.
#[derive(Debug)]
pub(crate) struct Archive {
    folder: PathBuf,
    /// By the name of the node whose metrics they are; also of one that has left, until they are too old.
    stores: BTreeMap<String, Store>,
    pub(crate) journal: JournalFile,
}

impl Archive {
    pub(crate) fn stores(&self) -> impl Iterator<Item = (&str, &Store)> {
        self.stores
            .iter()
            .map(|(node, store)| (node.as_str(), store))
    }

    /// That of a member.
    pub(crate) fn store(&mut self, node: &str) -> &mut Store {
        self.stores
            .entry(node.to_owned())
            .or_insert_with(|| Store::open(&self.folder.join(node)))
    }

    /// Deletes what is too old; gives the bytes that are left.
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

/// Reads what is in `directory`, tells of the journal, and works until nobody has jobs any more.
#[expect(clippy::needless_pass_by_value, reason = "the thread owns it")]
pub(crate) fn run(directory: PathBuf, found: oneshot::Sender<Journal>, mut jobs: Mailbox<Job>) {
    let (file, journal) = JournalFile::open(directory.join("journal.jsonl"));
    let _gone = found.send(journal);
    let mut archive = Archive {
        folder: directory.join("metrics"),
        stores: BTreeMap::new(),
        journal: file,
    };
    for entry in std::fs::read_dir(&archive.folder)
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

/// Keeps the journal's file as the board has it.
pub(crate) async fn keep_journal(records: &Records) {
    let mut board = records.board.clone();
    let mut written = Arc::default();
    let mut fails = false;
    loop {
        let news = board.wait_for(|board| {
            !Arc::ptr_eq(&board.journal, &written) && board.journal.entries().next().is_some()
        });
        let Ok(journal) = news.await.map(|board| Arc::clone(&board.journal)) else {
            return;
        };
        let next = Arc::clone(&journal);
        match records
            .archive(move |archive| archive.journal.keep(&next))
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
        let [short, long] = RESTS;
        tokio::time::sleep(if fails { long } else { short }).await;
    }
}
