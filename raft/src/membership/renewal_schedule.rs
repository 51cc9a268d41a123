//! Decides when a member renews its certificate.

use std::time::Duration;

use identity::{MIN_PLAUSIBLE_CLOCK_UNIX_S, Validity};
use types::Instant;

const RENEWAL_RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// How long a certificate's start date must stay in the future before the certificate is renewed. A correct certificate
/// also appears not yet valid while the clock is behind, and a replacement issued then would expire early.
const NOT_YET_VALID_CERT_RENEWAL_DELAY: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct RenewalSchedule {
    next_attempt_at: Instant,
    postdated_since: Option<Instant>,
}

impl RenewalSchedule {
    /// Whether to renew a certificate with this `validity`. The caller polls this.
    pub(super) fn is_due(&mut self, validity: Validity, unix_s: u64, now: Instant) -> bool {
        let is_postdated =
            (MIN_PLAUSIBLE_CLOCK_UNIX_S..validity.not_before_unix_s).contains(&unix_s);
        self.postdated_since = is_postdated.then_some(self.postdated_since.unwrap_or(now));
        let stays_postdated = self
            .postdated_since
            .is_some_and(|since| now - since >= NOT_YET_VALID_CERT_RENEWAL_DELAY);
        self.may_attempt(now) && (stays_postdated || validity.renewal_time_unix_s() <= unix_s)
    }

    pub(super) fn may_attempt(&self, now: Instant) -> bool {
        now >= self.next_attempt_at
    }

    pub(super) fn record_attempt(&mut self, now: Instant) {
        self.next_attempt_at = now + RENEWAL_RETRY_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_yet_valid_certificate_is_renewed_after_an_hour_if_the_clock_is_set() {
        const VALID_FROM_UNIX_S: u64 = 2_000_000_000;
        let validity = Validity {
            not_before_unix_s: VALID_FROM_UNIX_S,
            not_after_unix_s: VALID_FROM_UNIX_S + 300,
        };
        let mut schedule = RenewalSchedule::default();
        for (minute, unix_s, expected) in [
            (0, 0, false),
            (100, 0, false),
            (101, VALID_FROM_UNIX_S - 1, false),
            (150, VALID_FROM_UNIX_S, false),
            (151, VALID_FROM_UNIX_S - 1, false),
            (210, VALID_FROM_UNIX_S - 1, false),
            (211, VALID_FROM_UNIX_S - 1, true),
            (212, VALID_FROM_UNIX_S + 199, false),
            (213, VALID_FROM_UNIX_S + 200, true),
        ] {
            let now = Instant::START + Duration::from_mins(minute);
            assert_eq!(schedule.is_due(validity, unix_s, now), expected, "{minute}");
        }
    }
}
