//! A connection whose session is back goes on when its sender next tries, and TCP has doubled that time again and again
//! meanwhile. A sender takes its doublings back for errors that say that its segment met no route (RFC 6069 §4.2), but those have
//! to name the segment, and no router knows where TCP stands. The hosts do:
//!
//! ```text
//!  each router ── a segment outside the window ──► its own host ── ACK (RFC 9293 §3.10.7.4) ──► the other host
//!  own host has sent more than the other one has got ──► "no route" for the first byte that is missing ──► it tries at once
//! ```
//! Whatever goes wrong here leaves the connection to its own timer (ADR 42).

use core::time::Duration;

use types::Instant;
use wire::svr::Numbers;

/// After so long the numbers that were heard say nothing any more.
const LIFETIME: Duration = Duration::from_secs(3);
/// No window is larger (RFC 7323 §2.3).
const LARGEST_WINDOW: u32 = 1 << 30;

/// One connection's, at either router.
#[derive(Clone, Copy, Debug)]
pub struct Resumption {
    until: Instant,
    is_asked: bool,
    /// The next byte that this router's host would send, and the next one that the other host expects. Each is heard once.
    sent: Option<u32>,
    received: Option<u32>,
}

/// A segment that passes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Heard {
    /// From this router's host.
    Near(Numbers),
    /// From the peer's.
    Far(Numbers),
}

impl Resumption {
    /// The numbers of the segment that makes a host tell its own. One takes it for true only if both happen to be in its windows.
    pub const QUESTION: Numbers = Numbers { seq: 0, ack: 0 };
    /// Errors for one sender. Each takes one doubling back, so that a sixteenth of its pause is left.
    pub const ERRORS: usize = 4;

    /// Of a session that both routers have again.
    pub fn new(now: Instant) -> Self {
        Self {
            until: now + LIFETIME,
            is_asked: false,
            sent: None,
            received: None,
        }
    }

    /// Whether the host has yet to be asked.
    pub fn has_to_ask(&self, now: Instant) -> bool {
        !self.is_asked && self.is_under_way(now)
    }

    /// Whether its time is not over yet.
    pub fn is_under_way(&self, now: Instant) -> bool {
        now < self.until
    }

    /// The question has left, however late: the time begins anew for whatever answers it.
    pub fn asked(&mut self, now: Instant) {
        (self.is_asked, self.until) = (true, now + LIFETIME);
    }

    /// Whether a reset with this sequence number answers the question, and so says nothing of the connection: a firewall on the
    /// way may answer like that.
    pub fn is_refusal(&self, seq: u32, now: Instant) -> bool {
        self.is_asked && self.is_under_way(now) && seq == Self::QUESTION.ack
    }

    /// Gives the first byte that the host has sent in vain, with the segment that shows that there is one.
    pub fn hear(&mut self, heard: Heard, now: Instant) -> Option<u32> {
        let (known, number) = match heard {
            Heard::Near(numbers) => (&mut self.sent, numbers.seq),
            Heard::Far(numbers) => (&mut self.received, numbers.ack),
        };
        if known.is_some() || now >= self.until {
            return None;
        }
        *known = Some(number);
        let (sent, received) = self.sent.zip(self.received)?;
        let is_missing = (1..=LARGEST_WINDOW).contains(&sent.wrapping_sub(received));
        is_missing.then_some(received)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::START;

    fn segments(sent: u32, received: u32) -> [Heard; 2] {
        let numbers = |seq, ack| Numbers { seq, ack };
        [
            Heard::Near(numbers(sent, 7)),
            Heard::Far(numbers(7, received)),
        ]
    }

    #[test]
    fn only_a_sender_that_is_ahead_is_told_and_only_once_whoever_speaks_first() {
        for (sent, received, missing) in [
            (2_000, 1_000, Some(1_000)),
            (5, u32::MAX, Some(u32::MAX)),
            (1_000, 1_000, None),
            (999, 1_000, None),
        ] {
            let [near, far] = segments(sent, received);
            for order in [[near, far, near, far], [far, near, far, near]] {
                let mut resumption = Resumption::new(NOW);
                let told = order.map(|heard| resumption.hear(heard, NOW));
                assert_eq!(told, [None, missing, None, None], "{order:?}");
            }
        }
    }

    #[test]
    fn the_refusal_of_a_late_question_is_known_too() {
        let mut resumption = Resumption::new(NOW);
        resumption.asked(NOW + LIFETIME / 2);
        assert!(resumption.is_refusal(0, NOW + LIFETIME));
    }

    #[test]
    fn nothing_is_asked_told_or_kept_back_when_its_time_is_over() {
        let ([near, far], later) = (segments(2_000, 1_000), NOW + LIFETIME);
        let mut resumption = Resumption::new(NOW);
        assert!(resumption.has_to_ask(NOW) && !resumption.has_to_ask(later));
        resumption.asked(NOW);
        assert!(resumption.is_refusal(0, NOW) && !resumption.is_refusal(0, later));
        resumption.hear(near, NOW);
        assert_eq!(resumption.hear(far, later), None);
    }
}
