//! Keeps a plain-text copy of the running configuration, for recovery when no store is readable.

use std::path::{Path, PathBuf};
use std::time::Duration;

use context::running::RunningConfig;
use runtime::actor::{Actor, Event};
use runtime::{files, watch};
use types::Instant;

pub(crate) const RUNNING_CONFIG_FILE: &str = "running.conf";
const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The actor that keeps a file equal to the text of the running configuration.
struct ConfigFileWriter {
    path: PathBuf,
    running: watch::Receiver<RunningConfig>,
    /// When a failed write is retried; `None` if the last write succeeded.
    retry_at: Option<Instant>,
}

pub fn running_config_writer(
    data_directory: &Path,
    running: watch::Receiver<RunningConfig>,
) -> impl Actor + use<> {
    ConfigFileWriter {
        path: data_directory.join(RUNNING_CONFIG_FILE),
        running,
        retry_at: None,
    }
}

impl Actor for ConfigFileWriter {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let running = self.running.get_and_mark_seen();
        let path = self.path.clone();
        let write = move || write_if_changed(&path, &running.commit_record.text);
        let written = tokio::task::spawn_blocking(write).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        // Log only the first failure: the write is retried indefinitely.
        if let (Err(error), None) = (&written, self.retry_at) {
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot write the copy of the running configuration"
            );
        }
        self.retry_at = written.is_err().then_some(now + WRITE_RETRY_INTERVAL);
    }
}

fn write_if_changed(path: &Path, text: &str) -> anyhow::Result<()> {
    if std::fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes()) {
        return Ok(());
    }
    Ok(files::replace(path, text, files::ReadAccess::Owner)?)
}
