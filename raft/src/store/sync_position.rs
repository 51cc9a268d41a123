//! Tracks how far the local log is synced. `network::witness_order` depends on it.

use std::sync::Arc;

use tokio::sync::watch;

use crate::group::Position;

/// Publishes how far the log is synced. Clones refer to the same log.
#[derive(Clone, Debug)]
pub(crate) struct SyncReporter(Arc<watch::Sender<Position>>);

impl SyncReporter {
    pub(crate) fn from(position: Position) -> Self {
        Self(Arc::new(watch::Sender::new(position)))
    }

    pub(crate) fn reached(&self, position: Position) {
        self.0.send_if_modified(|known| {
            let news = position > *known;
            *known = position.max(*known);
            news
        });
    }

    /// Where the last entry is that is on the disk with all before it.
    pub(crate) fn position(&self) -> Position {
        *self.0.borrow()
    }

    pub(crate) fn watch(&self) -> SyncPosition {
        SyncPosition(self.0.subscribe())
    }
}

/// Watches how far the log is synced.
#[derive(Clone, Debug)]
pub(crate) struct SyncPosition(watch::Receiver<Position>);

impl SyncPosition {
    /// Waits until the entry at `position`, and all before it, are on the disk. Cancel safe.
    /// For ever, if the store has ended: then there is nothing to be told either.
    pub(crate) async fn until(&mut self, position: Position) {
        if self.0.wait_for(|kept| *kept >= position).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn an_entry_of_a_later_term_is_not_kept_because_a_longer_log_was() {
        let keeping = SyncReporter::from((1, 9));
        let is_kept = |term, index| {
            keeping
                .watch()
                .until((term, index))
                .now_or_never()
                .is_some()
        };
        assert!(is_kept(1, 9) && is_kept(1, 4));
        assert!(!is_kept(2, 6));
        keeping.reached((2, 6));
        assert!(is_kept(2, 6) && !is_kept(2, 7));
        keeping.reached((2, 5));
        assert!(is_kept(2, 6), "what was kept stays kept");
    }
}
