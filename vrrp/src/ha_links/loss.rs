//! Measures recent heartbeat loss on an HA link.

use std::time::Duration;

use types::Instant;

use crate::link::HeartbeatCounts;

/// Heartbeat loss is computed over the last one to two periods of this length.
const LOSS_MEASUREMENT_PERIOD: Duration = Duration::from_secs(10);

/// The minimum number of heartbeats lost in short gaps for which a loss percentage is reported.
const MIN_SPORADIC_LOSSES_TO_REPORT: u64 = 5;

/// Earlier heartbeat counters of an HA link, from which its recent loss is computed.
#[derive(Debug, Default)]
pub(super) struct RecentLoss {
    previous_period: HeartbeatCounts,
    current_period: HeartbeatCounts,
    period_started_at: Instant,
}

impl RecentLoss {
    /// Starts a new loss measurement period if one is due. Must be called at least once per period.
    pub(super) fn update(&mut self, arrivals: HeartbeatCounts, now: Instant) {
        if now.saturating_since(self.period_started_at) >= LOSS_MEASUREMENT_PERIOD {
            self.previous_period = std::mem::replace(&mut self.current_period, arrivals);
            self.period_started_at = now;
        }
    }

    /// The share of heartbeats that did not arrive, 0 to 1.
    #[expect(clippy::cast_precision_loss, reason = "a ratio for display")]
    pub(super) fn loss_ratio(&self, arrivals: HeartbeatCounts) -> f64 {
        let before = self.previous_period;
        let received = arrivals.received.saturating_sub(before.received);
        let lost = arrivals.lost.saturating_sub(before.lost);
        if lost == 0 {
            return 0.0;
        }
        lost as f64 / (received + lost) as f64
    }

    /// The percentage of heartbeats lost while the link was up; 0 while too few were lost to be significant.
    pub(super) fn sporadic_loss_percent(&self, arrivals: HeartbeatCounts) -> u8 {
        let before = self.previous_period;
        let received = arrivals.received.saturating_sub(before.received);
        let scattered = arrivals
            .lost_sporadically
            .saturating_sub(before.lost_sporadically);
        if scattered < MIN_SPORADIC_LOSSES_TO_REPORT {
            return 0;
        }
        u8::try_from(scattered * 100 / (received + scattered)).unwrap_or(100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_loss_ages_out_after_two_periods() {
        let mut recent_loss = RecentLoss::default();
        let mut arrivals = HeartbeatCounts::default();
        let mut shares = Vec::new();
        for second in 0..=40 {
            arrivals.received += 75;
            if (5..15).contains(&second) {
                arrivals.lost += 25;
            }
            recent_loss.update(arrivals, Instant::START + Duration::from_secs(second));
            if second % 10 == 4 {
                shares.push((recent_loss.loss_ratio(arrivals) * 100.0).round());
            }
        }
        assert_eq!(shares, [0.0, 18.0, 9.0, 0.0]);
    }

    #[test]
    fn sporadic_loss_ignores_outages_and_very_few_losses() {
        let recent_loss = RecentLoss::default();
        let percent = |received, lost, lost_sporadically| {
            recent_loss.sporadic_loss_percent(HeartbeatCounts {
                received,
                lost,
                lost_sporadically,
            })
        };
        assert_eq!(percent(100, 100, 0), 0);
        assert_eq!(percent(30, 4, 4), 0);
        assert_eq!(percent(60, 140, 40), 40);
    }

    #[test]
    fn loss_is_zero_before_any_heartbeat() {
        assert!(
            RecentLoss::default()
                .loss_ratio(HeartbeatCounts::default())
                .abs()
                < f64::EPSILON
        );
    }
}
