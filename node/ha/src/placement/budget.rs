//! Limits the rate of switchovers, to damp a flapping node.

use core::time::Duration;

use types::Instant;

/// Times that the role goes back, or is offered, within [`WINDOW`]: a node that fails again and again is left alone.
pub(super) const BUDGET: usize = 3;
pub(super) const WINDOW: Duration = Duration::from_hours(1);
/// The last moves of one kind, the oldest first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Budget([Option<Instant>; BUDGET]);

impl Budget {
    /// Takes one move; gives back how long there is none.
    pub(super) fn spend(&mut self, now: Instant) -> Option<Duration> {
        let Self(moves) = self;
        let [oldest, ..] = *moves;
        let held_until = oldest.map(|at| at + WINDOW).filter(|until| *until > now);
        if let Some(until) = held_until {
            return Some(until - now);
        }
        moves.rotate_left(1);
        if let Some(last) = moves.last_mut() {
            *last = Some(now);
        }
        None
    }
}
