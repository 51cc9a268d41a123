//! Decides when the failures of dnsmasq amount to a fault.

use std::time::Duration;

use types::Instant;

/// Earlier failures of dnsmasq are forgotten once it has answered health checks for this long.
const HEALTHY_TIME_TO_FORGET_FAILURES: Duration = Duration::from_secs(10);
/// The minimum time for which dnsmasq must answer health checks to clear the fault of a crash loop.
const HEALTHY_TIME_TO_CLEAR_FAULT: Duration = Duration::from_secs(2);
/// Consecutive failures of dnsmasq become a fault when their weights add up to this value.
const FAILURE_SCORE_TO_RAISE_FAULT: u8 = 3;

/// A kind of dnsmasq failure; the discriminant is its weight. A single exit or hang is no fault, because a restart is
/// cheaper than a failover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Failure {
    Exited = 1,
    /// The process did not start, or stopped answering.
    Unresponsive = 2,
    NotInstalled = 3,
}

#[derive(Debug, Default)]
pub(super) struct DnsmasqHealth {
    /// Why this node cannot provide DNS forwarding; `None` while it can.
    pub(super) fault: Option<String>,
    failure_weight: u8,
    /// The times of dnsmasq's first and last answer to a health check since its last failure.
    answer_times: Option<(Instant, Instant)>,
    /// How long dnsmasq must answer health checks to clear the fault. It exceeds the failed processes' uptime.
    probation: Duration,
}

impl DnsmasqHealth {
    pub(super) fn record_answer(&mut self, now: Instant) {
        let first = self.answer_times.map_or(now, |(first, _)| first);
        if now - first >= HEALTHY_TIME_TO_FORGET_FAILURES {
            *self = Self::default();
        } else if now - first >= self.probation
            && self.fault.take().is_some()
            && self.probation.is_zero()
        {
            // The missing program has been installed.
            self.failure_weight = 0;
        }
        self.answer_times = Some((first, now));
    }

    pub(super) fn record_failure(&mut self, failure: Failure, error: String) {
        let answers = self.answer_times.take();
        if self.failure_weight > 0 {
            let uptime = answers.map_or(Duration::ZERO, |(first, last)| last - first);
            self.probation = self.probation.max(uptime * 2 + HEALTHY_TIME_TO_CLEAR_FAULT);
        }
        if failure == Failure::NotInstalled {
            self.probation = Duration::ZERO;
        }
        self.failure_weight = self.failure_weight.saturating_add(failure as u8);
        if self.failure_weight >= FAILURE_SCORE_TO_RAISE_FAULT {
            self.fault = Some(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_second(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }

    #[test]
    fn infrequent_dnsmasq_failures_raise_no_fault() {
        let mut health = DnsmasqHealth::default();
        for second in 1..100 {
            health.record_answer(at_second(second));
            if second % 12 == 0 {
                health.record_failure(Failure::Unresponsive, String::new());
            }
            assert!(health.fault.is_none());
        }
    }

    #[test]
    fn crash_loop_fault_persists_until_dnsmasq_runs_stably() {
        for incarnation in 1..=10 {
            let mut health = DnsmasqHealth::default();
            for second in 1..=10 * incarnation {
                health.record_answer(at_second(second));
                assert_eq!(
                    health.fault.is_some(),
                    second > 3 * incarnation,
                    "{incarnation} {second}"
                );
                if second % incarnation == 0 {
                    health.record_failure(Failure::Exited, String::new());
                }
            }
            health.record_answer(at_second(200));
            health.record_answer(at_second(200) + HEALTHY_TIME_TO_FORGET_FAILURES);
            assert!(health.fault.is_none());
        }
    }

    #[test]
    fn missing_dnsmasq_is_a_fault_until_it_answers_a_health_check() {
        let mut health = DnsmasqHealth::default();
        for _ in 0..300 {
            health.record_failure(Failure::NotInstalled, String::new());
            assert!(health.fault.is_some());
        }
        health.record_answer(at_second(300));
        health.record_failure(Failure::Exited, String::new());
        assert!(health.fault.is_none());
    }
}
