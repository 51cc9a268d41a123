//! Decides when the failures of dnsmasq amount to a fault.

use std::time::Duration;

use types::Instant;

/// A process that has answered for this long ends a series of failures.
const STABLE: Duration = Duration::from_secs(10);
/// The least time for which a process must answer to end a crash loop.
const MIN_PROBATION: Duration = Duration::from_secs(2);
/// The total weight of a series that is a fault.
const FAULT_WEIGHT: u8 = 3;

/// A kind of failure, and its weight. One restart is cheaper than a change of roles.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Failure {
    Exited = 1,
    /// The process did not start, or stopped answering.
    Unresponsive = 2,
    Missing = 3,
}

#[derive(Debug, Default)]
pub(super) struct Health {
    /// Why this node cannot provide the service.
    pub(super) fault: Option<String>,
    weight: u8,
    /// The first and the last answer since the last failure.
    answers: Option<(Instant, Instant)>,
    /// How long a process must answer to clear the fault: longer than those that failed.
    probation: Duration,
}

impl Health {
    pub(super) fn answered(&mut self, now: Instant) {
        let first = self.answers.map_or(now, |(first, _)| first);
        if now - first >= STABLE {
            *self = Self::default();
        } else if now - first >= self.probation
            && self.fault.take().is_some()
            && self.probation.is_zero()
        {
            // The missing program has been installed.
            self.weight = 0;
        }
        self.answers = Some((first, now));
    }

    pub(super) fn failed(&mut self, failure: Failure, error: String) {
        let answers = self.answers.take();
        if self.weight > 0 {
            let uptime = answers.map_or(Duration::ZERO, |(first, last)| last - first);
            self.probation = self.probation.max(uptime * 2 + MIN_PROBATION);
        }
        if failure == Failure::Missing {
            self.probation = Duration::ZERO;
        }
        self.weight = self.weight.saturating_add(failure as u8);
        if self.weight >= FAULT_WEIGHT {
            self.fault = Some(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }

    #[test]
    fn isolated_failures_are_no_fault() {
        let mut health = Health::default();
        for second in 1..100 {
            health.answered(at(second));
            if second % 12 == 0 {
                health.failed(Failure::Unresponsive, String::new());
            }
            assert!(health.fault.is_none());
        }
    }

    #[test]
    fn a_crash_loop_is_one_fault_until_a_process_lasts() {
        for incarnation in 1..=10 {
            let mut health = Health::default();
            for second in 1..=10 * incarnation {
                health.answered(at(second));
                assert_eq!(
                    health.fault.is_some(),
                    second > 3 * incarnation,
                    "{incarnation} {second}"
                );
                if second % incarnation == 0 {
                    health.failed(Failure::Exited, String::new());
                }
            }
            health.answered(at(200));
            health.answered(at(200) + STABLE);
            assert!(health.fault.is_none());
        }
    }

    #[test]
    fn a_missing_program_is_a_fault_until_the_first_answer() {
        let mut health = Health::default();
        for _ in 0..300 {
            health.failed(Failure::Missing, String::new());
            assert!(health.fault.is_some());
        }
        health.answered(at(300));
        health.failed(Failure::Exited, String::new());
        assert!(health.fault.is_none());
    }
}
