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

/// Questions in a row without an answer, after which a neighbour is lost.
const MISSES: u32 = 3;
/// Answers in a row, after which one that was lost is relied on again: at first, and at most.
const ANSWERS: u32 = 10;
const MOST_ANSWERS: u32 = 320;
/// Who was relied on for fewer questions than this has soon been lost again.
const SOON: u32 = 600;
/// Neighbours are not asked more often, however fast the adverts are: each question is work for them, and switches count
/// what comes in at a port.
pub const SHORTEST: Duration = Duration::from_millis(100);

/// Time between two questions to a neighbour.
pub fn question_interval(adverts: AdvertInterval) -> Duration {
    adverts.duration().max(SHORTEST)
}

/// The reachability of a tracked neighbour.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum Standing {
    /// It answers, or nobody knows better yet.
    Reached,
    /// It does not answer.
    Lost,
    /// It answers again, but not yet for long.
    Returning,
}

impl Standing {
    /// The text that operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Reached => "reached",
            Self::Lost => "lost",
            Self::Returning => "returning",
        }
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The probe schedule and state of one tracked neighbour.
#[derive(Clone, Debug)]
pub struct Tracker {
    interval: Duration,
    ask_at: Instant,
    standing: Standing,
    /// The last question has not been answered.
    waits: bool,
    /// Questions in a row without an answer.
    misses: u32,
    /// Answers in a row.
    answers: u32,
    /// So many are needed to be relied on again.
    needed: u32,
    /// When it comes back, one node may notice so much later than the other.
    apart: Duration,
    /// Questions since it has been relied on.
    relied: u32,
}

impl Tracker {
    /// A neighbour that is asked from `now` on. When it comes back, one node may notice so much later than the other:
    /// `apart`, beside the time between two questions.
    pub fn new(interval: Duration, apart: Duration, now: Instant) -> Self {
        Self {
            apart,
            interval,
            ask_at: now,
            standing: Standing::Reached,
            waits: false,
            misses: 0,
            answers: 0,
            needed: ANSWERS,
            relied: SOON,
        }
    }

    /// Asks at another pace from the next question on.
    pub const fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// Time between two questions.
    pub const fn interval(&self) -> Duration {
        self.interval
    }

    /// When the next question is due. What has arrived by then must have been handed over.
    pub const fn ask_at(&self) -> Instant {
        self.ask_at
    }

    /// What is known of it.
    pub const fn standing(&self) -> Standing {
        self.standing
    }

    /// Whether a question is open that should have been answered, or was a moment ago.
    pub fn is_doubtful(&self) -> bool {
        self.misses > 0 || self.answers < self.settled()
    }

    /// After so many answers the other node has heard of it as well.
    fn settled(&self) -> u32 {
        let questions = self.apart.as_nanos() / self.interval.as_nanos().max(1);
        let questions = u32::try_from(questions).unwrap_or(u32::MAX);
        questions.saturating_add(MISSES)
    }

    /// A question goes out, and the one before it has had its time. However late this is, that was one question; but who has
    /// slept for longer than a question's time knows nothing until the next answer.
    pub fn ask(&mut self, now: Instant) {
        let has_slept = now.saturating_since(self.ask_at) >= self.interval;
        if self.waits {
            self.answers = 0;
            self.misses += 1;
            if self.misses >= MISSES {
                self.lose();
            }
        } else if has_slept {
            self.answers = 0;
            self.misses = self.misses.max(1);
        }
        self.waits = true;
        self.relied = self.relied.saturating_add(1);
        self.ask_at = now + self.interval;
    }

    /// It is gone: by three questions, or by something that is quicker than they are.
    pub fn lose(&mut self) {
        if self.standing == Standing::Reached {
            self.needed = if self.relied < SOON {
                (self.needed * 2).min(MOST_ANSWERS)
            } else {
                ANSWERS
            };
        }
        self.answers = 0;
        self.misses = self.misses.max(MISSES);
        self.standing = Standing::Lost;
    }

    /// It has answered; what comes twice counts once.
    pub fn answered(&mut self) {
        if !core::mem::take(&mut self.waits) {
            return;
        }
        self.misses = 0;
        self.answers = self.answers.saturating_add(1);
        match self.standing {
            Standing::Lost => self.standing = Standing::Returning,
            Standing::Returning if self.answers >= self.needed.max(self.settled()) => {
                self.standing = Standing::Reached;
                self.relied = 0;
            }
            Standing::Reached | Standing::Returning => {}
        }
    }
}

/// One neighbour, as it counts.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Tracked {
    /// What is known of it.
    pub standing: Standing,
    /// Something speaks against it.
    pub is_doubtful: bool,
    /// What its loss takes from the priority.
    pub weight: u8,
}

/// The priority penalty: the summed weights of unreachable neighbours.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct PriorityPenalty {
    /// Of those that are lost.
    pub lost: u16,
    /// Of those that may be.
    pub doubtful: u16,
    /// Of those that answer again, but not yet for long.
    pub returning: u16,
}

impl PriorityPenalty {
    /// Both together.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self {
            lost: self.lost.saturating_add(other.lost),
            doubtful: self.doubtful.saturating_add(other.doubtful),
            returning: self.returning.saturating_add(other.returning),
        }
    }

    /// The handicap by these neighbours.
    pub fn of(neighbours: impl IntoIterator<Item = Tracked>) -> Self {
        let mut handicap = Self::default();
        for neighbour in neighbours {
            let sum = match (neighbour.standing, neighbour.is_doubtful) {
                (Standing::Lost, _) => &mut handicap.lost,
                (Standing::Reached | Standing::Returning, true) => &mut handicap.doubtful,
                (Standing::Returning, false) => &mut handicap.returning,
                (Standing::Reached, false) => continue,
            };
            *sum = sum.saturating_add(neighbour.weight.into());
        }
        handicap
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(100);

    /// Asks once for each letter: `a` is answered, `-` is not.
    fn after(answers: &str) -> Standing {
        let mut tracker = Tracker::new(INTERVAL, Duration::ZERO, Instant::START);
        for answer in answers.chars() {
            tracker.ask(tracker.ask_at());
            if answer == 'a' {
                tracker.answered();
                tracker.answered();
            }
        }
        // The last question has its time as well.
        tracker.ask(tracker.ask_at());
        tracker.standing()
    }

    #[test]
    fn three_in_a_row_are_a_loss_and_ten_in_a_row_a_return() {
        for (answers, standing) in [
            ("", Standing::Reached),
            ("--", Standing::Reached),
            ("--a--a--", Standing::Reached),
            ("---", Standing::Lost),
            ("---a", Standing::Returning),
            ("---aaaaaaaaa", Standing::Returning),
            ("---aaaaaaaaaa", Standing::Reached),
            ("---aaaaaaaaa-aaaaaaaaa", Standing::Returning),
            ("---aaaa---", Standing::Lost),
        ] {
            assert_eq!(after(answers), standing, "{answers:?}");
        }
    }

    #[test]
    fn who_comes_and_goes_is_relied_on_ever_later_until_it_has_stayed() {
        let again = |answers: usize| "---".to_owned() + &"a".repeat(answers);
        let twice = again(10) + &again(19);
        assert_eq!(after(&twice), Standing::Returning);
        assert_eq!(after(&(again(10) + &again(20))), Standing::Reached);
        let often = again(10) + &again(20) + &again(40) + &again(80) + &again(160) + &again(320);
        assert_eq!(after(&(often.clone() + &again(319))), Standing::Returning);
        assert_eq!(after(&(often + &again(320))), Standing::Reached);
        assert_eq!(after(&(again(10 + 600) + &again(10))), Standing::Reached);
    }

    #[test]
    fn a_thread_that_slept_has_missed_one_question_and_not_all_that_it_did_not_ask() {
        let mut tracker = Tracker::new(INTERVAL, Duration::ZERO, Instant::START);
        tracker.ask(Instant::START);
        let late = Instant::START + Duration::from_mins(1);
        tracker.ask(late);
        assert_eq!(tracker.standing(), Standing::Reached);
        assert_eq!(tracker.ask_at(), late + INTERVAL);
    }

    #[test]
    fn who_has_slept_knows_nothing_until_the_next_answer() {
        let mut tracker = Tracker::new(INTERVAL, Duration::ZERO, Instant::START);
        tracker.ask(Instant::START);
        tracker.answered();
        let late = tracker.ask_at() + INTERVAL;
        for _ in 0..MISSES {
            tracker.ask(late.max(tracker.ask_at()));
            assert!(tracker.is_doubtful());
            tracker.answered();
        }
        assert!(!tracker.is_doubtful());
    }

    proptest! {
        /// A neighbour dies for both nodes and comes back, at any moment between their questions, and the one that stands by
        /// may have slept.
        #[test]
        fn while_one_node_is_sure_of_a_loss_that_both_have_the_other_one_doubts(
            phase_us in 0_u64..100_000,
            dies_us in 0_u64..1_000_000,
            dead_us in 0_u64..2_000_000,
            sleeps in proptest::option::of((0_u64..2_000_000, 100_000_u64..2_000_000)),
        ) {
            let at = |micros| Instant::START + Duration::from_micros(micros);
            let mut active = Tracker::new(INTERVAL, Duration::ZERO, at(0));
            let mut standby = Tracker::new(INTERVAL, Duration::ZERO, at(phase_us));
            let wakes_at = |due: Instant| match sleeps {
                Some((from, long)) if due >= at(from) && due < at(from + long) => at(from + long),
                Some(_) | None => due,
            };
            let dead = at(1_000_000 + dies_us)..at(1_000_000 + dies_us + dead_us);
            let mut now = Instant::START;
            while now < at(6_000_000) {
                let (next, other) = (active.ask_at(), wakes_at(standby.ask_at()));
                // Who wakes looks before it speaks.
                let tracker = if next < other { &mut active } else { &mut standby };
                now = next.min(other);
                tracker.ask(now);
                if !dead.contains(&now) {
                    tracker.answered();
                }
                let is_asleep = wakes_at(standby.ask_at()) != standby.ask_at() && now >= standby.ask_at();
                if active.standing() == Standing::Lost && !is_asleep {
                    let doubts = standby.is_doubtful() || standby.standing() == Standing::Lost;
                    prop_assert!(doubts, "at {now}");
                }
            }
        }
    }

    #[test]
    fn weights_add_up_beyond_a_byte() {
        let of =
            |neighbours: &[(Standing, bool, u8)]| {
                PriorityPenalty::of(neighbours.iter().map(|(standing, is_doubtful, weight)| {
                    Tracked {
                        standing: *standing,
                        is_doubtful: *is_doubtful,
                        weight: *weight,
                    }
                }))
            };
        let (lost, returning) = (Standing::Lost, Standing::Returning);
        assert_eq!(
            of(&[(Standing::Reached, false, 200)]),
            PriorityPenalty::default()
        );
        assert_eq!(
            of(&[
                (lost, true, 250),
                (returning, false, 70),
                (lost, true, 30),
                (Standing::Reached, true, 4),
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
    fn neighbours_are_asked_ten_times_a_second_at_most() {
        for (centiseconds, millis) in [(1, 100), (10, 100), (100, 1_000)] {
            let adverts = AdvertInterval::from_centiseconds(centiseconds).unwrap();
            assert_eq!(question_interval(adverts), Duration::from_millis(millis));
        }
    }
}
