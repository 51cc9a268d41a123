//! Measures recent heartbeat loss on an HA link.

use std::time::Duration;

use types::Instant;

/// What came of the peer's heartbeats since the start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Arrivals {
    pub(super) received: u64,
    pub(super) lost: u64,
    /// Lost among others that came, and not in an outage.
    pub(super) scattered: u64,
}

/// The share is of the last one to two of these.
const PERIOD: Duration = Duration::from_secs(10);

/// Fewer lost heartbeats than these say nothing.
const FEW: u64 = 5;

/// Earlier counter values, from which recent loss is computed.
#[derive(Debug, Default)]
pub(super) struct RecentLoss {
    /// At the beginning of the period before this one.
    before: Arrivals,
    /// At the beginning of this one.
    begin: Arrivals,
    begun: Instant,
}

impl RecentLoss {
    /// Has to be told at least once a period.
    pub(super) fn note(&mut self, arrivals: Arrivals, now: Instant) {
        if now.saturating_since(self.begun) >= PERIOD {
            self.before = std::mem::replace(&mut self.begin, arrivals);
            self.begun = now;
        }
    }

    /// The share of heartbeats that did not arrive, 0 to 1.
    #[expect(clippy::cast_precision_loss, reason = "a share for people")]
    pub(super) fn loss(&self, arrivals: Arrivals) -> f64 {
        let received = arrivals.received.saturating_sub(self.before.received);
        let lost = arrivals.lost.saturating_sub(self.before.lost);
        if lost == 0 {
            return 0.0;
        }
        lost as f64 / (received + lost) as f64
    }

    /// How many of a hundred were lost while the link was up; 0 while it is a few.
    pub(super) fn scattered_percent(&self, arrivals: Arrivals) -> u8 {
        let received = arrivals.received.saturating_sub(self.before.received);
        let scattered = arrivals.scattered.saturating_sub(self.before.scattered);
        if scattered < FEW {
            return 0;
        }
        u8::try_from(scattered * 100 / (received + scattered)).unwrap_or(100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_lost_is_forgotten_after_two_periods() {
        let mut lately = RecentLoss::default();
        let mut arrivals = Arrivals::default();
        let mut shares = Vec::new();
        for second in 0..=40 {
            arrivals.received += 75;
            if (5..15).contains(&second) {
                arrivals.lost += 25;
            }
            lately.note(arrivals, Instant::START + Duration::from_secs(second));
            if second % 10 == 4 {
                shares.push((lately.loss(arrivals) * 100.0).round());
            }
        }
        assert_eq!(shares, [0.0, 18.0, 9.0, 0.0]);
    }

    #[test]
    fn an_outage_is_no_scattered_loss_and_a_few_are_none() {
        let lately = RecentLoss::default();
        let percent = |received, lost, scattered| {
            lately.scattered_percent(Arrivals {
                received,
                lost,
                scattered,
            })
        };
        assert_eq!(percent(100, 100, 0), 0);
        assert_eq!(percent(30, 4, 4), 0);
        assert_eq!(percent(60, 140, 40), 40);
    }

    #[test]
    fn nothing_heard_is_nothing_lost() {
        assert!(RecentLoss::default().loss(Arrivals::default()).abs() < f64::EPSILON);
    }
}
