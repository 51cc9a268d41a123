//! Decides when a member renews its certificate.

use std::time::Duration;

use identity::{EARLIEST_UNIX_S, Validity};
use types::Instant;

/// The time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);
/// A good certificate looks postdated while the clock is behind, and its replacement would expire early.
const POSTDATED_DELAY: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct RenewalSchedule {
    not_before: Instant,
    postdated_since: Option<Instant>,
}

impl RenewalSchedule {
    /// Whether to renew a certificate with this `validity`. The caller polls this.
    pub(super) fn is_due(&mut self, validity: Validity, unix_s: u64, now: Instant) -> bool {
        let is_postdated = (EARLIEST_UNIX_S..validity.from).contains(&unix_s);
        self.postdated_since = is_postdated.then_some(self.postdated_since.unwrap_or(now));
        let stays_postdated = self
            .postdated_since
            .is_some_and(|since| now - since >= POSTDATED_DELAY);
        now >= self.not_before && (stays_postdated || validity.renew_at() <= unix_s)
    }

    pub(super) fn attempted(&mut self, now: Instant) {
        self.not_before = now + RETRY_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_postdated_certificate_is_replaced_after_an_hour_of_a_plausible_date() {
        const FROM: u64 = 2_000_000_000;
        let validity = Validity {
            from: FROM,
            until: FROM + 300,
        };
        let mut schedule = RenewalSchedule::default();
        for (minute, unix_s, expected) in [
            (0, 0, false),
            (100, 0, false),
            (101, FROM - 1, false),
            (150, FROM, false),
            (151, FROM - 1, false),
            (210, FROM - 1, false),
            (211, FROM - 1, true),
            (212, FROM + 199, false),
            (213, FROM + 200, true),
        ] {
            let now = Instant::START + Duration::from_mins(minute);
            assert_eq!(schedule.is_due(validity, unix_s, now), expected, "{minute}");
        }
    }
}
