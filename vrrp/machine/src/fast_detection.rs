//! Detects a failure of the active peer before its heartbeats time out.
//!
//! ```text
//! Idle ──evidence──► Confirming ──enough unanswered probes, and an unusually long silence──► PeerFailed
//!   ▲                    │
//!   └── any message from the peer, or the probe limit
//! ```
//!
//! [`Evidence`] only starts the probes, because a pulled cable, a packet filter or a busy process produces it too. The ordinary timeouts
//! run in parallel, so ending a confirmation never hides a failure.

use core::time::Duration;

use types::Instant;

/// The time between two probes of a confirmation.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// The shortest silence after which a heartbeat is overdue. The peer sends one at least every 20 ms.
const MIN_OVERDUE_SILENCE: Duration = Duration::from_millis(24);
/// The time from the last heartbeat of a punctual peer to the detection of its machine's failure.
pub const SILENCE_DETECTION_TIME: Duration = MIN_OVERDUE_SILENCE
    .saturating_add(PROBE_INTERVAL.saturating_mul(Evidence::Silence.probes_to_confirm()));
/// The number of probes after which a confirmation ends without a result.
const MAX_PROBES: u32 = 30;
/// A silence indicates a failure only if it is this many times as long as the peer's longest recent delay.
const DELAY_MARGIN: u32 = 2;
/// A measured delay counts for one to two of these periods.
const DELAY_HISTORY_PERIOD: Duration = Duration::from_secs(5);

/// An observation that suggests a failure of the peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Evidence {
    /// A working HA link has lost its carrier, as a direct cable does when the peer loses power.
    CarrierLost,
    /// The peer's kernel refuses heartbeats, and no HA link is left.
    PortUnreachable,
    /// A heartbeat is overdue, and the peer's kernel usually answers pings. It does so while the process is busy.
    Silence,
}

impl Evidence {
    /// The number of unanswered probes that confirm the failure. A running peer loses a cable far more often than it
    /// refuses heartbeats.
    const fn probes_to_confirm(self) -> u32 {
        match self {
            Self::CarrierLost => 6,
            Self::Silence => 5,
            Self::PortUnreachable => 3,
        }
    }
}

/// An input to the [`FastDetector`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// A new heartbeat has arrived.
    Heartbeat,
    /// A routine liveness probe and ping were sent, whose replies measure the round-trip times.
    RoutineProbeSent,
    /// The peer has answered a liveness probe.
    ProbeReply,
    /// The peer's kernel has answered a ping on an HA link that is up.
    PingReply,
    /// An advertisement has arrived.
    Advertisement,
    /// The peer may have failed.
    Suspected(Evidence),
    /// A timer event. All packets that arrived earlier must have been delivered first.
    Tick,
}

/// An output of the [`FastDetector`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Report [`Evidence::Silence`], if the peer is the active node and would answer liveness probes at once.
    HeartbeatOverdue,
    /// Send a liveness probe on each advertising link, and a ping on each HA link that is up.
    Probe,
    /// Time out the heartbeats and the liveness probes now.
    PeerFailed,
}

/// The standby's fast failure detection for one process of the active peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct FastDetector {
    last_heartbeat_at: Option<Instant>,
    heartbeat_overdue_at: Option<Instant>,
    heartbeat_gap: RecentMaximum,
    probes: RoundTrips,
    pings: RoundTrips,
    confirmation: Option<Confirmation>,
}

#[derive(Clone, Copy, Debug)]
struct Confirmation {
    evidence: Evidence,
    /// Counting probes instead of time keeps a local stall from shortening the peer's time to reply.
    probes_sent: u32,
    next_at: Instant,
}

impl FastDetector {
    /// Processes `event`.
    pub fn handle(&mut self, event: Event, now: Instant) -> Option<Action> {
        match event {
            Event::Heartbeat => {
                if let Some(last) = self.last_heartbeat_at.replace(now) {
                    self.heartbeat_gap.record(now - last, now);
                }
                let usual = self.heartbeat_gap.get().unwrap_or_default();
                self.heartbeat_overdue_at = Some(now + usual.max(MIN_OVERDUE_SILENCE));
                self.confirmation = None;
            }
            Event::RoutineProbeSent => {
                self.probes.on_sent(now);
                self.pings.on_sent(now);
            }
            Event::ProbeReply => {
                self.probes.on_reply(now);
                self.confirmation = None;
            }
            Event::PingReply => {
                self.pings.on_reply(now);
                self.confirmation = None;
            }
            Event::Advertisement => self.confirmation = None,
            Event::Suspected(evidence) => {
                self.confirmation.get_or_insert(Confirmation {
                    evidence,
                    probes_sent: 0,
                    next_at: now,
                });
            }
            Event::Tick => return self.on_tick(now),
        }
        None
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        let probe_at = self.confirmation.map(|it| it.next_at);
        probe_at.into_iter().chain(self.heartbeat_overdue_at).min()
    }

    /// Whether the peer's kernel answers the routine pings. Otherwise a busy process looks like a failed machine.
    pub const fn kernel_answers(&self) -> bool {
        self.pings.is_answered
    }

    /// Whether there is evidence of a failure, and no message from the peer has arrived since.
    pub const fn is_confirming(&self) -> bool {
        self.confirmation.is_some()
    }

    fn on_tick(&mut self, now: Instant) -> Option<Action> {
        let is_overdue = self.heartbeat_overdue_at.take_if(|at| *at <= now).is_some();
        if is_overdue && self.kernel_answers() && !self.is_confirming() {
            return Some(Action::HeartbeatOverdue);
        }
        let due = self.confirmation.take_if(|it| it.next_at <= now)?;
        let silence = now - self.last_heartbeat_at?;
        let round_trip = self.probes.longest.get()?;
        let round_trip = round_trip.max(self.pings.longest.get().unwrap_or_default());
        if due.probes_sent >= due.evidence.probes_to_confirm()
            && silence >= self.heartbeat_gap.get()? * DELAY_MARGIN
            && PROBE_INTERVAL * due.probes_sent >= round_trip * DELAY_MARGIN
        {
            return Some(Action::PeerFailed);
        }
        self.confirmation = (due.probes_sent < MAX_PROBES).then(|| Confirmation {
            probes_sent: due.probes_sent + 1,
            next_at: now + PROBE_INTERVAL,
            ..due
        });
        self.confirmation.map(|_| Action::Probe)
    }
}

/// The results of one kind of routine probe.
#[derive(Clone, Copy, Debug, Default)]
struct RoundTrips {
    unanswered_sent_at: Option<Instant>,
    /// Whether a reply has arrived, and no probe has been lost since.
    is_answered: bool,
    longest: RecentMaximum,
}

impl RoundTrips {
    fn on_sent(&mut self, now: Instant) {
        self.is_answered &= self.unanswered_sent_at.replace(now).is_none();
    }

    fn on_reply(&mut self, now: Instant) {
        if let Some(sent_at) = self.unanswered_sent_at.take() {
            self.longest.record(now - sent_at, now);
            self.is_answered = true;
        }
    }
}

/// The longest duration recorded in the current and the previous [`DELAY_HISTORY_PERIOD`].
#[derive(Clone, Copy, Debug, Default)]
struct RecentMaximum {
    current: Option<Duration>,
    previous: Option<Duration>,
    period_ends_at: Instant,
}

impl RecentMaximum {
    fn record(&mut self, value: Duration, now: Instant) {
        if now >= self.period_ends_at {
            self.previous = self.current.take();
            self.period_ends_at = now + DELAY_HISTORY_PERIOD;
        }
        self.current = self.current.max(Some(value));
    }

    fn get(self) -> Option<Duration> {
        self.current.max(self.previous)
    }
}

#[cfg(test)]
mod tests {
    use super::Evidence::{CarrierLost, PortUnreachable};
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::START + Duration::from_millis(ms)
    }

    /// A detector that has measured these delays, and received its last heartbeat at 1,000 ms.
    fn with_delays(heartbeat_gap_ms: u64, round_trip_ms: u64) -> FastDetector {
        let mut detector = FastDetector::default();
        detector.handle(Event::RoutineProbeSent, at(0));
        detector.handle(Event::ProbeReply, at(round_trip_ms));
        detector.handle(Event::Heartbeat, at(1_000 - heartbeat_gap_ms));
        detector.handle(Event::Heartbeat, at(1_000));
        detector
    }

    /// The time from `evidence` to the verdict, if the peer stays silent.
    fn detection_ms(mut detector: FastDetector, evidence: Evidence, from_ms: u64) -> Option<u128> {
        detector.handle(Event::Suspected(evidence), at(from_ms));
        loop {
            let now = detector.next_deadline()?;
            if detector.handle(Event::Tick, now) == Some(Action::PeerFailed) {
                return Some((now - at(from_ms)).as_millis());
            }
        }
    }

    #[test]
    fn detection_time_follows_the_evidence_and_the_recent_delays() {
        for (gap, round_trip, evidence, expected) in [
            (5, 1, PortUnreachable, Some(15)),
            (10, 1, CarrierLost, Some(30)),
            (20, 1, PortUnreachable, Some(40)),
            (45, 1, CarrierLost, Some(90)),
            (10, 40, CarrierLost, Some(80)),
            (100, 1, CarrierLost, None),
        ] {
            let time = detection_ms(with_delays(gap, round_trip), evidence, 1_000);
            assert_eq!(time, expected, "{gap} ms, {round_trip} ms, {evidence:?}");
        }
    }

    #[test]
    fn silence_counts_only_while_the_kernel_answers_routine_pings() {
        for (ping_ms, is_next_lost, expected) in [
            (Some(1), false, Some(SILENCE_DETECTION_TIME.as_millis())),
            (Some(40), false, Some(104)),
            (Some(1), true, None),
            (None, false, None),
        ] {
            let mut detector = with_delays(20, 1);
            if let Some(ms) = ping_ms {
                detector.handle(Event::PingReply, at(ms));
            }
            if is_next_lost {
                detector.handle(Event::RoutineProbeSent, at(500));
                detector.handle(Event::RoutineProbeSent, at(1_000));
            }
            assert_eq!(detector.next_deadline(), Some(at(1_024)));
            let overdue = detector.handle(Event::Tick, at(1_024));
            let time = overdue.and_then(|_| detection_ms(detector, Evidence::Silence, 1_024));
            assert_eq!(time.map(|ms| ms + 24), expected, "{ping_ms:?}");
        }
    }

    #[test]
    fn any_message_ends_the_confirmation() {
        for message in [
            Event::Heartbeat,
            Event::ProbeReply,
            Event::PingReply,
            Event::Advertisement,
        ] {
            let mut detector = with_delays(10, 1);
            for ms in 1_000..1_030 {
                // Repeated evidence does not speed up the probes.
                detector.handle(Event::Suspected(CarrierLost), at(ms));
                let expected = (ms % 5 == 0).then_some(Action::Probe);
                assert_eq!(detector.handle(Event::Tick, at(ms)), expected);
            }
            detector.handle(message, at(1_030));
            assert_eq!(detector.handle(Event::Tick, at(1_030)), None);
            assert!(!detector.is_confirming());
        }
    }

    #[test]
    fn local_stall_counts_as_one_probe() {
        let mut detector = with_delays(10, 1);
        detector.handle(Event::Suspected(PortUnreachable), at(1_000));
        for ms in [1_000, 2_000, 2_005] {
            assert_eq!(detector.handle(Event::Tick, at(ms)), Some(Action::Probe));
        }
    }

    #[test]
    fn peer_that_never_answered_a_probe_is_not_declared_failed() {
        let mut detector = FastDetector::default();
        detector.handle(Event::RoutineProbeSent, at(0));
        detector.handle(Event::Heartbeat, at(0));
        detector.handle(Event::Heartbeat, at(10));
        assert_eq!(detection_ms(detector, CarrierLost, 10), None);
    }

    #[test]
    fn long_delay_counts_for_five_to_ten_seconds() {
        for (until_ms, expected) in [(6_000, None), (11_000, Some(30))] {
            let mut detector = with_delays(100, 1);
            for ms in (1_010..=until_ms).step_by(10) {
                detector.handle(Event::Heartbeat, at(ms));
            }
            assert_eq!(detection_ms(detector, CarrierLost, until_ms), expected);
        }
    }
}
