//! Schedules periodic reachability probes of one target, matches their replies, and measures loss and round-trip time.
//!
//! The caller sends the packets, which `wire` builds and parses, and decides how many misses are a failure.

use core::time::Duration;
use std::collections::VecDeque;

use crate::Instant;

/// The number of unanswered probes whose replies still count; the maximum of `number-of-attempts`.
const MAX_PENDING: usize = 20;

/// The probe state of one target. The first probe is due at once.
#[derive(Clone, Debug, Default)]
pub struct Prober {
    last_sent_at: Option<Instant>,
    /// The sequence numbers and times of the probes after the last answered one.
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
    /// Probe intervals in a row without any reply, not counting the current one.
    pub misses: u8,
    /// When the last matching reply arrived.
    pub last_reply_at: Option<Instant>,
    /// The round-trip time of that reply.
    pub round_trip: Option<Duration>,
    /// Whether no reply has arrived since the last probe.
    is_silent: bool,
}

impl Prober {
    /// The sequence number for ARP, Neighbor Discovery and other probes whose replies carry none.
    pub const UNNUMBERED: u16 = 0;

    /// Whether the last probe was sent at least `interval` ago.
    pub fn is_due(&self, interval: Duration, now: Instant) -> bool {
        self.last_sent_at.is_none_or(|at| at + interval <= now)
    }

    /// Whether the last probe is unanswered.
    pub fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The measurements so far.
    pub const fn stats(&self) -> ProbeStats {
        self.stats
    }

    /// Records a probe, and counts a miss if no reply has arrived since the previous one.
    pub fn on_sent(&mut self, sequence: u16, now: Instant) {
        if core::mem::replace(&mut self.stats.is_silent, true) {
            self.stats.misses = self.stats.misses.saturating_add(1);
        }
        if self.pending.len() == MAX_PENDING {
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
            misses: 0,
            last_reply_at: Some(now),
            round_trip: Some(now - sent_at),
            is_silent: false,
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u16) -> Instant {
        Instant::START + SECOND * seconds.into()
    }

    #[test]
    fn an_unnumbered_reply_answers_all_pending_probes_once() {
        let mut prober = Prober::default();
        for second in 0..4 {
            assert!(prober.is_due(SECOND, at(second)));
            prober.on_sent(Prober::UNNUMBERED, at(second));
            assert!(!prober.is_due(SECOND, at(second)));
            assert_eq!(u16::from(prober.stats().misses), second);
        }
        assert!(prober.on_reply(Prober::UNNUMBERED, at(4)));
        assert!(!prober.on_reply(Prober::UNNUMBERED, at(5)) && !prober.is_waiting());
        let stats = prober.stats();
        assert_eq!((stats.sent, stats.received, stats.misses), (4, 1, 0));
        assert_eq!(stats.round_trip, Some(SECOND));
        assert_eq!(stats.last_reply_at, Some(at(4)));
    }

    #[test]
    fn a_late_reply_counts_only_for_the_last_twenty_probes() {
        let mut prober = Prober::default();
        for sequence in 0..=20 {
            prober.on_sent(sequence, at(sequence));
        }
        assert!(!prober.on_reply(0, at(21)));
        assert!(prober.on_reply(1, at(21)) && prober.is_waiting());
        prober.on_sent(21, at(21));
        assert_eq!(prober.stats().misses, 0);
        assert_eq!(prober.stats().round_trip, Some(SECOND * 20));
    }
}
