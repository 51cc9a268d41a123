//! Measures the lag from a session's first packet on one node to its installation on the other.

use serde::{Deserialize, Serialize};

/// The width of a histogram bucket: 0.1 ms.
const BUCKET_WIDTH_NANOS: u64 = 100_000;
/// The number of histogram buckets, covering 10 s. Longer lags fall into the last bucket.
const BUCKET_COUNT: usize = 100_000;

/// A histogram of replication lag with 0.1 ms buckets.
#[derive(Debug)]
pub(super) struct LagHistogram {
    counts: Vec<u64>,
    total: u64,
}

impl Default for LagHistogram {
    fn default() -> Self {
        Self {
            counts: vec![0; BUCKET_COUNT],
            total: 0,
        }
    }
}

/// Percentiles of replication lag, in milliseconds, and the number of sessions measured.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(super) struct LagSummary {
    pub(super) sessions: u64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) worst_ms: f64,
}

impl LagHistogram {
    pub(super) fn add(&mut self, nanos: u64) {
        let bucket = usize::try_from(nanos / BUCKET_WIDTH_NANOS).unwrap_or(BUCKET_COUNT);
        if let Some(count) = self.counts.get_mut(bucket.min(BUCKET_COUNT - 1)) {
            *count += 1;
            self.total += 1;
        }
    }

    pub(super) fn summary(&self) -> LagSummary {
        LagSummary {
            sessions: self.total,
            p50_ms: self.percentile_ms(50),
            p99_ms: self.percentile_ms(99),
            worst_ms: self.percentile_ms(100),
        }
    }

    /// The upper bound, in milliseconds, of the bucket that contains the `percent` percentile.
    fn percentile_ms(&self, percent: u64) -> f64 {
        let wanted = (self.total * percent).div_ceil(100);
        let mut seen = 0;
        let steps = self.counts.iter().zip(1_u32..).find(|(count, _)| {
            seen += **count;
            seen >= wanted && wanted > 0
        });
        steps.map_or(0.0, |(_, upper)| f64::from(upper) / 10.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_bucket_upper_bounds() {
        let mut lags = LagHistogram::default();
        assert_eq!(lags.summary(), LagSummary::default());
        for step in 0..100 {
            lags.add(step * 1_000_000 + 1);
        }
        lags.add(u64::MAX);
        let lag = lags.summary();
        assert_eq!((lag.sessions, lag.p50_ms), (101, 50.1));
        assert_eq!((lag.p99_ms, lag.worst_ms), (99.1, 10_000.0));
    }
}
