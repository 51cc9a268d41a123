//! Limits unacknowledged path moves. Without this flow control a slower peer's queue would overflow
//! and drop packets of unrelated sessions.

use core::time::Duration;

use types::Instant;

/// Of all shards together: half of what waits at a port, and a hundred thousand moves a second over a round trip of 40 ms.
const MOVES: usize = 4_096;
/// When a full window has not opened for so long, what is in it has been lost.
const ACK_TIMEOUT: Duration = Duration::from_millis(200);

/// One shard's unacknowledged path moves.
#[derive(Debug, Default)]
pub(crate) struct MoveWindow {
    unanswered: usize,
    lost_at: Instant,
}

impl MoveWindow {
    pub(crate) fn sent(&mut self, now: Instant) {
        let before = if now < self.lost_at {
            self.unanswered
        } else {
            0
        };
        (self.unanswered, self.lost_at) = (before + 1, now + ACK_TIMEOUT);
    }

    pub(crate) const fn answered(&mut self) {
        self.unanswered = self.unanswered.saturating_sub(1);
    }

    /// Until when one of so many `shards` waits with further moves, unless answers come.
    pub(crate) fn closed_until(&self, shards: usize) -> Option<Instant> {
        (self.unanswered * shards >= MOVES).then_some(self.lost_at)
    }
}
