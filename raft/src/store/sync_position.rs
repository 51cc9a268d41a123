//! Tracks how far the local log is synced. `network::witness_order` depends on it.

use std::sync::Arc;

use runtime::watch;

use crate::group::LogPosition;

/// Publishes how far the log is synced. Clones refer to the same log.
#[derive(Clone, Debug)]
pub(crate) struct SyncPositionPublisher(Arc<watch::Sender<LogPosition>>);

impl SyncPositionPublisher {
    pub(crate) fn from(position: LogPosition) -> Self {
        Self(Arc::new(watch::Sender::new(position)))
    }

    pub(crate) fn advance_to(&self, position: LogPosition) {
        self.0.send_if_modified(|known| {
            let has_advanced = position > *known;
            *known = position.max(*known);
            has_advanced
        });
    }

    /// The log position up to which all entries are synced to disk.
    pub(crate) fn position(&self) -> LogPosition {
        *self.0.get()
    }

    pub(crate) fn watch(&self) -> SyncPositionWatcher {
        SyncPositionWatcher(self.0.subscribe())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SyncPositionWatcher(watch::Receiver<LogPosition>);

impl SyncPositionWatcher {
    /// Waits until the log is synced up to `position`. Cancel safe. Never completes if the store has stopped.
    pub(crate) async fn wait_until_synced(&mut self, position: LogPosition) {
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
    fn sync_position_compares_term_before_index_and_never_decreases() {
        let reporter = SyncPositionPublisher::from((1, 9));
        let is_synced = |term, index| {
            reporter
                .watch()
                .wait_until_synced((term, index))
                .now_or_never()
                .is_some()
        };
        assert!(is_synced(1, 9) && is_synced(1, 4));
        assert!(!is_synced(2, 6));
        reporter.advance_to((2, 6));
        assert!(is_synced(2, 6) && !is_synced(2, 7));
        reporter.advance_to((2, 5));
        assert!(is_synced(2, 6), "the position never decreases");
    }
}
