//! Tracks WebSocket sessions that moved from the peer. They move when their clients reconnect, so the
//! failover record does not include them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::process::format::millis;

/// After so long without one, no more are waited for.
const CALM: Duration = recovery::Hub::LULL.saturating_add(Duration::from_secs(1));
/// Those that come within so long are a takeover's.
pub(super) const ADOPTION: Duration = Duration::from_mins(1);
/// Most that are counted.
const MOVES: usize = 20_000;

/// The Unix times, in milliseconds, of the latest session moves.
#[derive(Clone, Debug, Default)]
pub(crate) struct MovedSessions(Arc<Mutex<VecDeque<u64>>>);

impl MovedSessions {
    pub(super) fn add(&self, unix_ms: u64) {
        let mut all = self.0.lock();
        if all.len() >= MOVES {
            all.pop_front();
        }
        all.push_back(unix_ms);
    }

    /// How many have followed a takeover and when the last one did, once no more seem to come or the node stops (`is_last`).
    pub(super) fn after(&self, taken_ms: u64, now_ms: u64, is_last: bool) -> Option<(u64, u64)> {
        let (all, span) = (
            self.0.lock(),
            taken_ms..taken_ms.saturating_add(millis(ADOPTION)),
        );
        let (count, last) = (1..)
            .zip(all.iter().filter(|it| span.contains(it)))
            .last()?;
        (is_last || now_ms.saturating_sub(*last) >= millis(CALM)).then_some((count, *last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_of_one_address_are_waited_for_between_their_waves() {
        let moves = MovedSessions::default();
        moves.add(500);
        for at_ms in [1_000, 1_100, 16_000, 16_100] {
            assert_eq!(moves.after(1_000, at_ms, false), None);
            moves.add(at_ms);
        }
        assert_eq!(moves.after(1_000, 33_000, false), Some((4, 16_100)));
    }

    #[test]
    fn a_node_that_stops_waits_for_nobody() {
        let moves = MovedSessions::default();
        assert_eq!(moves.after(1_000, 1_050, true), None);
        moves.add(1_100);
        assert_eq!(moves.after(1_000, 1_200, true), Some((1, 1_100)));
    }
}
