//! Keeps a plain-text copy of the running configuration, for recovery when no store is readable.

use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::files;
use runtime::watch;
use types::Instant;

use super::RunningConfig;

pub(crate) const RUNNING_CONFIG_FILE: &str = "running.conf";
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The actor that keeps a file equal to the output of `render` for the running configuration.
pub(crate) struct ConfigFileWriter<R> {
    pub(crate) file: (PathBuf, files::ReadAccess),
    /// A description of the written file, for log messages.
    pub(crate) description: &'static str,
    pub(crate) render: R,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// When a failed write is retried; `None` if the last write succeeded.
    pub(crate) retry_at: Option<Instant>,
}

pub(crate) fn running_config_writer(
    data_directory: &Path,
    running: watch::Receiver<RunningConfig>,
) -> impl Actor + use<> {
    let path = data_directory.join(RUNNING_CONFIG_FILE);
    ConfigFileWriter {
        file: (path, files::ReadAccess::Owner),
        description: "the copy of the running configuration",
        render: |it: &RunningConfig| it.commit_record.text.clone(),
        running,
        retry_at: None,
    }
}

impl<R: Fn(&RunningConfig) -> String + Send + 'static> Actor for ConfigFileWriter<R> {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let (path, readers) = &self.file;
        let text = (self.render)(&self.running.get_and_mark_seen());
        let is_current = std::fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes());
        let written = if is_current {
            Ok(())
        } else {
            files::replace(path, &text, *readers)
        };
        // Log only the first failure: the write is retried indefinitely.
        if let (Err(error), None) = (&written, self.retry_at) {
            tracing::warn!(%error, "cannot write {}", self.description);
        }
        self.retry_at = written.is_err().then_some(now + WRITE_RETRY_INTERVAL);
    }
}
