//! Tracks WebSocket sessions that moved from the peer. They move when their clients reconnect, so the
//! failover record does not include them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use context::format::millis;
use parking_lot::Mutex;

/// The migration of WebSocket sessions from the peer counts as complete after this long without another one.
const IDLE_TIME_ENDING_MIGRATION: Duration =
    recovery::Hub::MAX_REDIRECT_INTERVAL.saturating_add(Duration::from_secs(1));
/// WebSocket sessions that move from the peer within this time after a takeover are attributed to that takeover.
pub(super) const MIGRATION_WINDOW_AFTER_TAKEOVER: Duration = Duration::from_mins(1);
/// The maximum number of stored timestamps of WebSocket sessions that moved from the peer.
const MAX_RECORDED_MIGRATIONS: usize = 20_000;

/// The Unix times, in milliseconds, at which the latest WebSocket sessions moved here from the peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct WebSocketMigrationTimes(Arc<Mutex<VecDeque<u64>>>);

impl WebSocketMigrationTimes {
    pub(super) fn record_migration(&self, unix_ms: u64) {
        let mut all = self.0.lock();
        if all.len() >= MAX_RECORDED_MIGRATIONS {
            all.pop_front();
        }
        all.push_back(unix_ms);
    }

    /// The number of sessions that moved after the takeover at `taken_ms`, and the time of the last. `None` until the
    /// moves have ceased or the node stops (`is_last`).
    pub(super) fn final_count_and_last_unix_ms(
        &self,
        taken_ms: u64,
        now_ms: u64,
        is_last: bool,
    ) -> Option<(u64, u64)> {
        let all = self.0.lock();
        let span = taken_ms..taken_ms.saturating_add(millis(MIGRATION_WINDOW_AFTER_TAKEOVER));
        let moves = all.iter().filter(|it| span.contains(it));
        let (count, last) = (1..).zip(moves).last()?;
        (is_last || now_ms.saturating_sub(*last) >= millis(IDLE_TIME_ENDING_MIGRATION))
            .then_some((count, *last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn websocket_migrations_are_reported_only_after_they_have_ceased() {
        let moves = WebSocketMigrationTimes::default();
        moves.record_migration(500);
        for at_ms in [1_000, 1_100, 16_000, 16_100] {
            assert_eq!(
                moves.final_count_and_last_unix_ms(1_000, at_ms, false),
                None
            );
            moves.record_migration(at_ms);
        }
        assert_eq!(
            moves.final_count_and_last_unix_ms(1_000, 33_000, false),
            Some((4, 16_100))
        );
    }

    #[test]
    fn websocket_migrations_are_reported_at_once_on_shutdown() {
        let moves = WebSocketMigrationTimes::default();
        assert_eq!(moves.final_count_and_last_unix_ms(1_000, 1_050, true), None);
        moves.record_migration(1_100);
        assert_eq!(
            moves.final_count_and_last_unix_ms(1_000, 1_200, true),
            Some((1, 1_100))
        );
    }
}
