//! Schedules periodic reachability probes of one target, matches their replies, and measures loss and round-trip time.
//!
//! The caller sends the packets, which `wire` builds and parses, and decides how many misses are a failure.

use core::time::Duration;
use std::collections::VecDeque;

use crate::Instant;

/// The maximum number of unanswered probes whose replies are still accepted, which is the upper limit of
/// `number-of-attempts`.
const MAX_PENDING_PROBES: usize = 20;

/// Schedules the reachability probes of one target and matches their replies. The first probe is due at once.
#[derive(Clone, Debug, Default)]
pub struct Prober {
    last_sent_at: Option<Instant>,
    /// The sequence numbers and send times of the probes sent since the last answered one.
    pending: VecDeque<(u16, Instant)>,
    stats: ProbeStats,
}

/// The measurements of a [`Prober`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ProbeStats {
    /// Probes sent.
    pub sent: u64,
    /// Replies that matched a probe.
    pub received: u64,
    /// The number of consecutive probe intervals without a reply, not counting the current one.
    pub consecutive_misses: u8,
    /// When the last matching reply arrived.
    pub last_reply_at: Option<Instant>,
    /// The round-trip time of the last answered probe.
    pub round_trip: Option<Duration>,
    /// Whether no reply has arrived since the last probe.
    awaits_reply: bool,
}

impl Prober {
    /// The sequence number for ARP, Neighbor Discovery and other probes whose replies carry none.
    pub const NO_SEQUENCE_NUMBER: u16 = 0;

    /// Whether the last probe was sent at least `interval` ago.
    pub fn is_probe_due(&self, interval: Duration, now: Instant) -> bool {
        self.last_sent_at.is_none_or(|at| at + interval <= now)
    }

    /// Whether the last probe is unanswered.
    pub fn has_pending_probe(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The probe counts, misses and round-trip time measured so far.
    pub const fn stats(&self) -> ProbeStats {
        self.stats
    }

    /// Records a probe, and counts a miss if no reply has arrived since the previous one.
    pub fn on_sent(&mut self, sequence: u16, now: Instant) {
        if core::mem::replace(&mut self.stats.awaits_reply, true) {
            self.stats.consecutive_misses = self.stats.consecutive_misses.saturating_add(1);
        }
        if self.pending.len() == MAX_PENDING_PROBES {
            self.pending.pop_front();
        }
        self.pending.push_back((sequence, now));
        self.last_sent_at = Some(now);
        self.stats.sent += 1;
    }

    /// Records a reply to the latest pending probe with this `sequence`, and forgets older probes. Returns `false` if
    /// there is none.
    pub fn on_reply(&mut self, sequence: u16, now: Instant) -> bool {
        let index = self.pending.iter().rposition(|it| it.0 == sequence);
        let Some((_, sent_at)) = index.and_then(|it| self.pending.drain(..=it).next_back()) else {
            return false;
        };
        self.stats = ProbeStats {
            sent: self.stats.sent,
            received: self.stats.received + 1,
            consecutive_misses: 0,
            last_reply_at: Some(now),
            round_trip: Some(now - sent_at),
            awaits_reply: false,
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at_second(seconds: u16) -> Instant {
        Instant::START + SECOND * seconds.into()
    }

    #[test]
    fn reply_without_a_sequence_number_clears_all_pending_probes() {
        let mut prober = Prober::default();
        for second in 0..4 {
            assert!(prober.is_probe_due(SECOND, at_second(second)));
            prober.on_sent(Prober::NO_SEQUENCE_NUMBER, at_second(second));
            assert!(!prober.is_probe_due(SECOND, at_second(second)));
            assert_eq!(u16::from(prober.stats().consecutive_misses), second);
        }
        assert!(prober.on_reply(Prober::NO_SEQUENCE_NUMBER, at_second(4)));
        assert!(
            !prober.on_reply(Prober::NO_SEQUENCE_NUMBER, at_second(5))
                && !prober.has_pending_probe()
        );
        let stats = prober.stats();
        assert_eq!(
            (stats.sent, stats.received, stats.consecutive_misses),
            (4, 1, 0)
        );
        assert_eq!(stats.round_trip, Some(SECOND));
        assert_eq!(stats.last_reply_at, Some(at_second(4)));
    }

    #[test]
    fn a_late_reply_counts_only_for_the_last_twenty_probes() {
        let mut prober = Prober::default();
        for sequence in 0..=20 {
            prober.on_sent(sequence, at_second(sequence));
        }
        assert!(!prober.on_reply(0, at_second(21)));
        assert!(prober.on_reply(1, at_second(21)) && prober.has_pending_probe());
        prober.on_sent(21, at_second(21));
        assert_eq!(prober.stats().consecutive_misses, 0);
        assert_eq!(prober.stats().round_trip, Some(SECOND * 20));
    }
}
