//! Measures replication lag: current value, percentile and maximum.

use core::time::Duration;
use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// Number of recent samples from which the 99th percentile is computed.
const MAX_SAMPLES: usize = 1_000;

/// The current, 99th-percentile and maximum replication lag, as measured by a [`LagMeter`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Lag {
    /// How long the oldest session change has waited for replication; zero if none waits.
    pub now: Duration,
    /// The 99th percentile of the latency of recent changes.
    pub p99: Duration,
    /// The longest replication latency of a session change since the node started.
    pub worst: Duration,
}

/// Collects the replication latencies of session changes.
#[derive(Clone, Debug, Default)]
pub struct LagMeter {
    samples: VecDeque<Duration>,
    worst: Duration,
}

impl LagMeter {
    /// Records the latency `took` of one replicated change.
    pub fn record_latency(&mut self, took: Duration) {
        if self.samples.len() == MAX_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(took);
        self.worst = self.worst.max(took);
    }

    /// Computes the statistics. `now` is the age of the oldest change in flight.
    pub fn stats(&self, now: Duration) -> Lag {
        let mut sorted: Vec<_> = self.samples.iter().copied().collect();
        sorted.sort_unstable();
        let index = (sorted.len() * 99).div_ceil(100).saturating_sub(1);
        Lag {
            now,
            p99: sorted.get(index).copied().unwrap_or_default(),
            worst: self.worst.max(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn p99_of_100_samples_is_the_99th_smallest() {
        let mut meter = LagMeter::default();
        assert_eq!(meter.stats(Duration::ZERO), Lag::default());
        for took in 1..=100 {
            meter.record_latency(ms(took));
        }
        let lag = meter.stats(ms(3));
        assert_eq!((lag.now, lag.p99, lag.worst), (ms(3), ms(99), ms(100)));
    }

    #[test]
    fn worst_lag_outlasts_the_sample_window_and_includes_the_current_wait() {
        let mut meter = LagMeter::default();
        meter.record_latency(ms(500));
        for _ in 0..MAX_SAMPLES {
            meter.record_latency(ms(1));
        }
        assert_eq!(meter.stats(ms(0)).p99, ms(1));
        assert_eq!(meter.stats(ms(0)).worst, ms(500));
        assert_eq!(meter.stats(ms(700)).worst, ms(700));
    }
}
