//! Limits the rate of switchovers, to damp a flapping node.

use core::time::Duration;

use types::Instant;

/// Maximum number of automatic switchovers of one kind within [`RATE_LIMIT_WINDOW`], so that a flapping node does not
/// keep getting the role.
pub(super) const MAX_SWITCHOVERS_PER_WINDOW: usize = 3;
pub(super) const RATE_LIMIT_WINDOW: Duration = Duration::from_hours(1);

/// A rate limiter for automatic switchovers. It holds the times of the most recent ones, oldest first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SwitchoverRateLimit([Option<Instant>; MAX_SWITCHOVERS_PER_WINDOW]);

impl SwitchoverRateLimit {
    /// Records a switchover and returns `None`, or returns the time to wait if the limit is reached.
    pub(super) fn record_or_get_retry_delay(&mut self, now: Instant) -> Option<Duration> {
        let Self(moves) = self;
        let [oldest, ..] = *moves;
        let held_until = oldest.map(|at| at + RATE_LIMIT_WINDOW);
        if let Some(until) = held_until.filter(|until| *until > now) {
            return Some(until - now);
        }
        moves.rotate_left(1);
        if let Some(last) = moves.last_mut() {
            *last = Some(now);
        }
        None
    }
}
