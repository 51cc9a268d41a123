//! Keeps a plain-text copy of the running configuration, for recovery when no store is readable.

use std::path::PathBuf;
use std::time::Duration;

use identity::files;
use runtime::watch;

use super::RunningConfig;

/// File name of the configuration copy in the data directory.
pub(crate) const FILE_NAME: &str = "running.conf";
/// Delay before retrying a failed write.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Rewrites the copy whenever the running configuration changes, until the node stops.
pub(crate) async fn sync_copy(data_directory: PathBuf, running: watch::Receiver<RunningConfig>) {
    let file = (data_directory.join(FILE_NAME), files::Readers::Owner);
    let what = "the copy of the running configuration";
    sync_file(file, what, running, |it| it.record.text.clone()).await;
}

/// Keeps a file equal to the output of `render` for the running configuration. `what` names the file in log messages.
pub(crate) async fn sync_file(
    (path, readers): (PathBuf, files::Readers),
    what: &str,
    mut running: watch::Receiver<RunningConfig>,
    render: impl Fn(&RunningConfig) -> String,
) {
    let mut has_failed = false;
    loop {
        let current = running.get_and_update();
        let text = render(&current);
        drop(current);
        let is_there = std::fs::read(&path).is_ok_and(|bytes| bytes == text.as_bytes());
        let written = if is_there {
            Ok(())
        } else {
            files::replace(&path, &text, readers)
        };
        if let Err(error) = &written
            && !has_failed
        {
            // Log only the first failure: the write is retried indefinitely.
            tracing::warn!(%error, "cannot write {what}");
        }
        has_failed = written.is_err();
        let changed = running.changed();
        let ended = if has_failed {
            let changed = tokio::time::timeout(RETRY_INTERVAL, changed).await;
            changed.is_ok_and(|changed| changed.is_err())
        } else {
            changed.await.is_err()
        };
        if ended {
            return;
        }
    }
}
