//! Keeps a plain-text copy of the running configuration, for recovery when no store is readable.

use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::files;
use runtime::watch;
use types::Instant;

use super::RunningConfig;

pub(crate) const FILE_NAME: &str = "running.conf";
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The actor that keeps a file equal to the output of `render` for the running configuration.
pub(crate) struct FileWriter<R> {
    pub(crate) file: (PathBuf, files::Readers),
    /// Names the file in log messages.
    pub(crate) what: &'static str,
    pub(crate) render: R,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// Set after a failed write.
    pub(crate) retry_at: Option<Instant>,
}

pub(crate) fn writer(
    data_directory: &Path,
    running: watch::Receiver<RunningConfig>,
) -> impl Actor + use<> {
    FileWriter {
        file: (data_directory.join(FILE_NAME), files::Readers::Owner),
        what: "the copy of the running configuration",
        render: |it: &RunningConfig| it.record.text.clone(),
        running,
        retry_at: None,
    }
}

impl<R: Fn(&RunningConfig) -> String + Send + 'static> Actor for FileWriter<R> {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let (path, readers) = &self.file;
        let text = (self.render)(&self.running.get_and_update());
        let is_current = std::fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes());
        let written = if is_current {
            Ok(())
        } else {
            files::replace(path, &text, *readers)
        };
        // Log only the first failure: the write is retried indefinitely.
        if let (Err(error), None) = (&written, self.retry_at) {
            tracing::warn!(%error, "cannot write {}", self.what);
        }
        self.retry_at = written.is_err().then_some(now + RETRY_INTERVAL);
    }
}
