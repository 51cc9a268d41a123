//! Tracks neighbour reachability, because a link with carrier may still have no connectivity.
//!
//! ```text
//!                 3 unanswered probes
//! Reached ───────────────────────────────────► Lost
//!    ▲                                          │ ▲
//!    │ 10 or more replies in a row     a reply  ▼ │ 3 unanswered probes
//!    └─────────────────────────────────── Returning
//! ```
//!
//! Loss is detected quickly because traffic is being dropped. Recovery takes longer, and doubles with each
//! flap.
//!
//! The nodes see a neighbour fail or recover at different times. To avoid a needless switchover, the standby
//! counts it as lost after one unanswered probe and the active node after three. The standby keeps doing so
//! until the third reply, by which time the active node has had its first.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::Instant;

use crate::timers::AdvertInterval;

const MISSED_PROBES_UNTIL_LOST: u32 = 3;
/// The consecutive replies that a lost neighbour initially needs to count as reached again. Flapping doubles this, up
/// to `MAX_REPLIES_NEEDED_TO_RECOVER`.
const MIN_RECOVERY_REPLIES: u32 = 10;
const MAX_REPLIES_NEEDED_TO_RECOVER: u32 = 320;
/// A neighbour that is lost again within this many probes of its recovery is flapping.
const FLAP_DETECTION_WINDOW_IN_PROBES: u32 = 600;
/// The minimum time between two probes of a neighbour, however short the advertisement interval is. Probes load the
/// neighbour, and count towards the rate limits of switch ports.
pub const MIN_NEIGHBOR_PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// The time between two probes of a tracked neighbour, for the advertisement interval `adverts`.
pub fn tracking_interval(adverts: AdvertInterval) -> Duration {
    adverts.duration().max(MIN_NEIGHBOR_PROBE_INTERVAL)
}

/// The reachability of a tracked neighbour.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum NeighborReachability {
    /// The neighbour replies, or has not yet missed enough probes to be lost.
    Reached,
    /// The neighbour does not reply.
    Lost,
    /// The neighbour replies again, but not yet for long enough to count as reached.
    Returning,
}

impl NeighborReachability {
    /// The reachability's name in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Reached => "reached",
            Self::Lost => "lost",
            Self::Returning => "returning",
        }
    }
}

impl fmt::Display for NeighborReachability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The probe schedule and state of one tracked neighbour.
#[derive(Clone, Debug)]
pub struct NeighborTracker {
    interval: Duration,
    next_probe_at: Instant,
    reachability: NeighborReachability,
    awaiting_reply: bool,
    consecutive_misses: u32,
    consecutive_replies: u32,
    /// The consecutive replies that a lost neighbour needs to count as reached again.
    required_replies: u32,
    /// How much later one node may detect the neighbour's recovery than the other.
    detection_skew: Duration,
    probes_since_recovery: u32,
}

impl NeighborTracker {
    /// Starts tracking a neighbour, with the first probe due at `now`. `detection_skew` is how much later one node may
    /// detect a recovery than the other, in addition to the probe interval.
    pub fn new(interval: Duration, detection_skew: Duration, now: Instant) -> Self {
        Self {
            detection_skew,
            interval,
            next_probe_at: now,
            reachability: NeighborReachability::Reached,
            awaiting_reply: false,
            consecutive_misses: 0,
            consecutive_replies: 0,
            required_replies: MIN_RECOVERY_REPLIES,
            probes_since_recovery: FLAP_DETECTION_WINDOW_IN_PROBES,
        }
    }

    /// Changes the probe interval, starting with the next probe.
    pub const fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// The time between two probes of the tracked neighbour.
    pub const fn interval(&self) -> Duration {
        self.interval
    }

    /// When the next probe is due. Replies that arrive earlier must be delivered first.
    pub const fn next_probe_at(&self) -> Instant {
        self.next_probe_at
    }

    /// The neighbour's current reachability.
    pub const fn reachability(&self) -> NeighborReachability {
        self.reachability
    }

    /// Whether a probe has gone unanswered, or replies resumed too recently for the peer node to have seen them.
    pub fn is_reachability_uncertain(&self) -> bool {
        self.consecutive_misses > 0
            || self.consecutive_replies < self.replies_until_peer_sees_recovery()
    }

    /// The number of consecutive replies after which the peer node has also seen the recovery.
    fn replies_until_peer_sees_recovery(&self) -> u32 {
        let probes = self.detection_skew.as_nanos() / self.interval.as_nanos().max(1);
        let probes = u32::try_from(probes).unwrap_or(u32::MAX);
        probes.saturating_add(MISSED_PROBES_UNTIL_LOST)
    }

    /// Records that a probe is sent, and counts a miss if the previous one is unanswered. However late the call is, it
    /// counts at most one miss; but after a delay of a whole interval, the neighbour is doubtful until it replies
    /// again.
    pub fn on_probe_sent(&mut self, now: Instant) {
        let has_slept = now.saturating_since(self.next_probe_at) >= self.interval;
        if self.awaiting_reply {
            self.consecutive_replies = 0;
            self.consecutive_misses += 1;
            if self.consecutive_misses >= MISSED_PROBES_UNTIL_LOST {
                self.mark_lost();
            }
        } else if has_slept {
            self.consecutive_replies = 0;
            self.consecutive_misses = self.consecutive_misses.max(1);
        }
        self.awaiting_reply = true;
        self.probes_since_recovery = self.probes_since_recovery.saturating_add(1);
        self.next_probe_at = now + self.interval;
    }

    /// Whether the neighbour is reached and has answered all recent probes, so that further replies change nothing.
    pub fn is_stably_reachable(&self) -> bool {
        self.reachability == NeighborReachability::Reached
            && !self.awaiting_reply
            && !self.is_reachability_uncertain()
    }

    /// Counts the probes that were due before `now` as answered. A caller that is notified of failures by events may
    /// pause probing while [`NeighborTracker::is_stably_reachable`], and calls this when it resumes.
    pub fn count_skipped_probes_as_answered(&mut self, now: Instant) {
        let paused = now.saturating_since(self.next_probe_at);
        let skipped = paused.as_nanos() / self.interval.as_nanos().max(1);
        let skipped = u32::try_from(skipped).unwrap_or(u32::MAX);
        self.probes_since_recovery = self.probes_since_recovery.saturating_add(skipped);
        self.next_probe_at = self.next_probe_at.max(now);
    }

    /// Marks the neighbour as lost, after three missed probes or when a faster detection method reports it down.
    pub fn mark_lost(&mut self) {
        if self.reachability == NeighborReachability::Reached {
            self.required_replies = if self.probes_since_recovery < FLAP_DETECTION_WINDOW_IN_PROBES
            {
                (self.required_replies * 2).min(MAX_REPLIES_NEEDED_TO_RECOVER)
            } else {
                MIN_RECOVERY_REPLIES
            };
        }
        self.consecutive_replies = 0;
        self.consecutive_misses = self.consecutive_misses.max(MISSED_PROBES_UNTIL_LOST);
        self.reachability = NeighborReachability::Lost;
    }

    /// Records a reply to the last probe. Duplicate replies are ignored.
    pub fn on_reply(&mut self) {
        if !core::mem::take(&mut self.awaiting_reply) {
            return;
        }
        self.consecutive_misses = 0;
        self.consecutive_replies = self.consecutive_replies.saturating_add(1);
        match self.reachability {
            NeighborReachability::Lost => self.reachability = NeighborReachability::Returning,
            NeighborReachability::Returning
                if self.consecutive_replies
                    >= self
                        .required_replies
                        .max(self.replies_until_peer_sees_recovery()) =>
            {
                self.reachability = NeighborReachability::Reached;
                self.probes_since_recovery = 0;
            }
            NeighborReachability::Reached | NeighborReachability::Returning => {}
        }
    }
}

/// A tracked neighbour's state and weight, from which the priority penalty is computed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NeighborPenaltyInput {
    /// The neighbour's current reachability.
    pub reachability: NeighborReachability,
    /// Whether the neighbour has recently missed a probe, and so may be about to be lost.
    pub is_reachability_uncertain: bool,
    /// The amount that the neighbour's loss subtracts from the priority.
    pub weight: u8,
}

/// The priority penalty: the summed weights of unreachable neighbours.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct PriorityPenalty {
    /// The total weight of lost neighbours.
    pub lost: u16,
    /// The total weight of neighbours that have recently missed a probe, but are not lost.
    pub doubtful: u16,
    /// The total weight of neighbours that reply again, but do not count as reached yet.
    pub returning: u16,
}

impl PriorityPenalty {
    /// The saturating sum of two penalties.
    #[must_use]
    pub const fn saturating_add(self, other: Self) -> Self {
        Self {
            lost: self.lost.saturating_add(other.lost),
            doubtful: self.doubtful.saturating_add(other.doubtful),
            returning: self.returning.saturating_add(other.returning),
        }
    }

    /// Sums the weights of `neighbours` by their reachability.
    pub fn from_neighbors(neighbours: impl IntoIterator<Item = NeighborPenaltyInput>) -> Self {
        let mut penalty = Self::default();
        for neighbour in neighbours {
            let sum = match (neighbour.reachability, neighbour.is_reachability_uncertain) {
                (NeighborReachability::Lost, _) => &mut penalty.lost,
                (NeighborReachability::Reached | NeighborReachability::Returning, true) => {
                    &mut penalty.doubtful
                }
                (NeighborReachability::Returning, false) => &mut penalty.returning,
                (NeighborReachability::Reached, false) => continue,
            };
            *sum = sum.saturating_add(neighbour.weight.into());
        }
        penalty
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PROBE_INTERVAL: Duration = Duration::from_millis(100);

    #[test]
    fn skipped_probes_count_as_answered_and_end_the_flap_window() {
        let mut tracker = NeighborTracker::new(PROBE_INTERVAL, Duration::ZERO, Instant::START);
        let replies_until_steady = |tracker: &mut NeighborTracker| {
            let mut replies = 0;
            while !tracker.is_stably_reachable() {
                tracker.on_probe_sent(tracker.next_probe_at());
                tracker.on_reply();
                replies += 1;
            }
            replies
        };
        tracker.mark_lost();
        assert_eq!(replies_until_steady(&mut tracker), MIN_RECOVERY_REPLIES);

        let later = tracker.next_probe_at() + PROBE_INTERVAL * FLAP_DETECTION_WINDOW_IN_PROBES;
        tracker.count_skipped_probes_as_answered(later);
        tracker.on_probe_sent(later);
        assert!(!tracker.is_reachability_uncertain() && !tracker.is_stably_reachable());
        tracker.mark_lost();
        assert_eq!(replies_until_steady(&mut tracker), MIN_RECOVERY_REPLIES);
    }

    /// Sends one probe per character, where `a` is answered and `-` is not, and returns the resulting reachability.
    fn reachability_after(answers: &str) -> NeighborReachability {
        let mut tracker = NeighborTracker::new(PROBE_INTERVAL, Duration::ZERO, Instant::START);
        for answer in answers.chars() {
            tracker.on_probe_sent(tracker.next_probe_at());
            if answer == 'a' {
                tracker.on_reply();
                tracker.on_reply();
            }
        }
        // Let the last probe time out as well.
        tracker.on_probe_sent(tracker.next_probe_at());
        tracker.reachability()
    }

    #[test]
    fn neighbor_is_lost_after_three_misses_and_recovers_after_ten_replies() {
        for (answers, reachability) in [
            ("", NeighborReachability::Reached),
            ("--", NeighborReachability::Reached),
            ("--a--a--", NeighborReachability::Reached),
            ("---", NeighborReachability::Lost),
            ("---a", NeighborReachability::Returning),
            ("---aaaaaaaaa", NeighborReachability::Returning),
            ("---aaaaaaaaaa", NeighborReachability::Reached),
            ("---aaaaaaaaa-aaaaaaaaa", NeighborReachability::Returning),
            ("---aaaa---", NeighborReachability::Lost),
        ] {
            assert_eq!(reachability_after(answers), reachability, "{answers:?}");
        }
    }

    #[test]
    fn flapping_doubles_the_replies_needed_until_the_neighbor_is_stable() {
        let again = |answers: usize| "---".to_owned() + &"a".repeat(answers);
        let twice = again(10) + &again(19);
        assert_eq!(reachability_after(&twice), NeighborReachability::Returning);
        assert_eq!(
            reachability_after(&(again(10) + &again(20))),
            NeighborReachability::Reached
        );
        let often = again(10) + &again(20) + &again(40) + &again(80) + &again(160) + &again(320);
        assert_eq!(
            reachability_after(&(often.clone() + &again(319))),
            NeighborReachability::Returning
        );
        assert_eq!(
            reachability_after(&(often + &again(320))),
            NeighborReachability::Reached
        );
        assert_eq!(
            reachability_after(&(again(10 + 600) + &again(10))),
            NeighborReachability::Reached
        );
    }

    #[test]
    fn stalled_thread_counts_only_one_missed_probe() {
        let mut tracker = NeighborTracker::new(PROBE_INTERVAL, Duration::ZERO, Instant::START);
        tracker.on_probe_sent(Instant::START);
        let late = Instant::START + Duration::from_mins(1);
        tracker.on_probe_sent(late);
        assert_eq!(tracker.reachability(), NeighborReachability::Reached);
        assert_eq!(tracker.next_probe_at(), late + PROBE_INTERVAL);
    }

    #[test]
    fn reachability_is_uncertain_after_a_thread_stall_until_the_neighbor_replies() {
        let mut tracker = NeighborTracker::new(PROBE_INTERVAL, Duration::ZERO, Instant::START);
        tracker.on_probe_sent(Instant::START);
        tracker.on_reply();
        let late = tracker.next_probe_at() + PROBE_INTERVAL;
        for _ in 0..MISSED_PROBES_UNTIL_LOST {
            tracker.on_probe_sent(late.max(tracker.next_probe_at()));
            assert!(tracker.is_reachability_uncertain());
            tracker.on_reply();
        }
        assert!(!tracker.is_reachability_uncertain());
    }

    proptest! {
        /// The standby has missed a probe whenever the active node has lost the neighbour, for any timing of the outage
        /// and even if the standby's thread stalls.
        #[test]
        fn standby_penalizes_a_neighbor_whenever_the_active_node_has_lost_it(
            phase_us in 0_u64..100_000,
            dies_us in 0_u64..1_000_000,
            dead_us in 0_u64..2_000_000,
            sleeps in proptest::option::of((0_u64..2_000_000, 100_000_u64..2_000_000)),
        ) {
            let at = |micros| Instant::START + Duration::from_micros(micros);
            let mut active = NeighborTracker::new(PROBE_INTERVAL, Duration::ZERO, at(0));
            let mut standby = NeighborTracker::new(PROBE_INTERVAL, Duration::ZERO, at(phase_us));
            let wakes_at = |due: Instant| match sleeps {
                Some((from, long)) if due >= at(from) && due < at(from + long) => at(from + long),
                Some(_) | None => due,
            };
            let dead = at(1_000_000 + dies_us)..at(1_000_000 + dies_us + dead_us);
            let mut now = Instant::START;
            while now < at(6_000_000) {
                let (next, other) = (active.next_probe_at(), wakes_at(standby.next_probe_at()));
                // A thread that wakes updates its tracker before it sends a heartbeat.
                let tracker = if next < other { &mut active } else { &mut standby };
                now = next.min(other);
                tracker.on_probe_sent(now);
                if !dead.contains(&now) {
                    tracker.on_reply();
                }
                let is_asleep = wakes_at(standby.next_probe_at()) != standby.next_probe_at() && now >= standby.next_probe_at();
                if active.reachability() == NeighborReachability::Lost && !is_asleep {
                    let doubts = standby.is_reachability_uncertain() || standby.reachability() == NeighborReachability::Lost;
                    prop_assert!(doubts, "at {now}");
                }
            }
        }
    }

    #[test]
    fn penalty_sums_neighbor_weights_beyond_255() {
        let of = |neighbours: &[(NeighborReachability, bool, u8)]| {
            PriorityPenalty::from_neighbors(neighbours.iter().map(
                |(reachability, is_doubtful, weight)| NeighborPenaltyInput {
                    reachability: *reachability,
                    is_reachability_uncertain: *is_doubtful,
                    weight: *weight,
                },
            ))
        };
        let (lost, returning) = (NeighborReachability::Lost, NeighborReachability::Returning);
        assert_eq!(
            of(&[(NeighborReachability::Reached, false, 200)]),
            PriorityPenalty::default()
        );
        assert_eq!(
            of(&[
                (lost, true, 250),
                (returning, false, 70),
                (lost, true, 30),
                (NeighborReachability::Reached, true, 4),
                (returning, true, 3),
            ]),
            PriorityPenalty {
                lost: 280,
                doubtful: 7,
                returning: 70,
            }
        );
    }

    #[test]
    fn neighbors_are_probed_at_most_ten_times_a_second() {
        for (centiseconds, millis) in [(1, 100), (10, 100), (100, 1_000)] {
            let adverts = AdvertInterval::from_centiseconds(centiseconds).unwrap();
            assert_eq!(tracking_interval(adverts), Duration::from_millis(millis));
        }
    }
}
