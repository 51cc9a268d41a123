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
pub(crate) async fn keep(data_directory: PathBuf, mut running: watch::Receiver<Running>) {
    let path = data_directory.join(NAME);
    let mut has_failed = false;
    loop {
        let record = running.borrow_and_update().record.clone();
        let is_there = std::fs::read(&path).is_ok_and(|bytes| bytes == record.text.as_bytes());
        let written = if is_there {
            Ok(())
        } else {
            files::replace(&path, &record.text, files::Readers::Owner)
        };
        if let Err(error) = &written
            && !has_failed
        {
            // Said once: it is tried again for ever.
            tracing::warn!(%error, "cannot write the copy of the running configuration");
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
