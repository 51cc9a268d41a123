//! Keeps a plain-text copy of the running configuration, for recovery when no store is readable.

use std::path::PathBuf;
use std::time::Duration;

use identity::files;
use tokio::sync::watch;

use super::Running;

/// Its name in the data directory.
pub(crate) const NAME: &str = "running.conf";
/// Between two attempts at a file that cannot be written.
const RETRY: Duration = Duration::from_secs(30);

/// Writes it whenever another one is in force, until the node stops.
pub(crate) async fn keep(data_directory: PathBuf, running: watch::Receiver<Running>) {
    let file = (data_directory.join(NAME), files::Readers::Owner);
    let what = "the copy of the running configuration";
    keep_file(file, what, running, |it| it.record.text.clone()).await;
}

/// Keeps a file equal to what `render` makes of the running configuration. `what` names the file in the log.
pub(crate) async fn keep_file(
    (path, readers): (PathBuf, files::Readers),
    what: &str,
    mut running: watch::Receiver<Running>,
    render: impl Fn(&Running) -> String,
) {
    let mut has_failed = false;
    loop {
        let current = running.borrow_and_update().clone();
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
            // Said once: it is tried again for ever.
            tracing::warn!(%error, "cannot write {what}");
        }
        has_failed = written.is_err();
        let changed = running.changed();
        let ended = if has_failed {
            let changed = tokio::time::timeout(RETRY, changed).await;
            changed.is_ok_and(|changed| changed.is_err())
        } else {
            changed.await.is_err()
        };
        if ended {
            return;
        }
    }
}
