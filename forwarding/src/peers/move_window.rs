//! Limits unacknowledged path moves. Without this flow control a slower peer's queue would overflow
//! and drop packets of unrelated sessions.

use core::time::Duration;

use types::Instant;

/// The maximum number of unacknowledged moves of sessions to another SVR path, over all shards. It is half a port's
/// receive buffer, and allows 100,000 moves per second at a round-trip time of 40 ms.
const MAX_UNACKED_SESSION_PATH_MOVES: usize = 4_096;
/// Unacknowledged session moves are considered lost if no move has been sent for this long.
const PATH_MOVE_ACK_TIMEOUT: Duration = Duration::from_millis(200);

/// Flow control for one shard's moves of sessions to another SVR path: counts those that the peer has not acknowledged.
#[derive(Debug, Default)]
pub(crate) struct SessionPathMoveFlowControl {
    unacked: usize,
    expires_at: Instant,
}

impl SessionPathMoveFlowControl {
    pub(crate) fn on_sent(&mut self, now: Instant) {
        if now >= self.expires_at {
            self.unacked = 0;
        }
        (self.unacked, self.expires_at) = (self.unacked + 1, now + PATH_MOVE_ACK_TIMEOUT);
    }

    pub(crate) const fn on_ack(&mut self) {
        self.unacked = self.unacked.saturating_sub(1);
    }

    /// If this shard's share of the window is full, the time until which it must pause moves unless acknowledgements
    /// arrive.
    pub(crate) fn moves_paused_until(&self, shards: usize) -> Option<Instant> {
        (self.unacked * shards >= MAX_UNACKED_SESSION_PATH_MOVES).then_some(self.expires_at)
    }
}
