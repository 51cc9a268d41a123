//! Stores how many records each collector still lacks, so that the next process counts them as lost.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::files::{self, ReadAccess};
use tokio::task::JoinHandle;
use types::Instant;

const FILE_NAME: &str = "undelivered-records.json";
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of records by collector, without zeroes.
pub(super) type RecordCounts = BTreeMap<String, u64>;

pub(super) struct UndeliveredFile {
    path: PathBuf,
    /// What the file holds; `None` during a write and after a failed one.
    stored: Option<RecordCounts>,
    write: Option<JoinHandle<Option<RecordCounts>>>,
    next_write_at: Instant,
}

impl UndeliveredFile {
    /// Returns the file with the counts that the previous process has left.
    pub(super) fn open(directory: &Path) -> (Self, RecordCounts) {
        let path = directory.join(FILE_NAME);
        let text = files::read(&path).unwrap_or_default();
        let counts: RecordCounts = serde_json::from_str(&text).unwrap_or_default();
        let file = Self {
            path,
            stored: Some(counts.clone()),
            write: None,
            next_write_at: Instant::START,
        };
        (file, counts)
    }

    /// Starts to write changed `counts`, unless a write is recent or in progress. It never waits for the disk.
    pub(super) async fn update(&mut self, counts: RecordCounts, now: Instant) {
        if now >= self.next_write_at && self.write.as_ref().is_none_or(JoinHandle::is_finished) {
            self.finish_write().await;
            self.start_write(counts);
            if self.write.is_some() {
                self.next_write_at = now + MIN_WRITE_INTERVAL;
            }
        }
    }

    /// Writes the last `counts` of this process.
    pub(super) async fn close(mut self, counts: RecordCounts) {
        self.finish_write().await;
        self.start_write(counts);
        self.finish_write().await;
    }

    fn start_write(&mut self, counts: RecordCounts) {
        if self.stored.as_ref() == Some(&counts) {
            return;
        }
        let path = self.path.clone();
        self.stored = None;
        self.write = Some(tokio::task::spawn_blocking(move || {
            files::replace(&path, &serde_json::to_vec(&counts).ok()?, ReadAccess::Owner).ok()?;
            Some(counts)
        }));
    }

    async fn finish_write(&mut self) {
        if let Some(write) = self.write.take() {
            self.stored = write.await.ok().flatten();
        }
    }
}
