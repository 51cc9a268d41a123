//! A duration histogram. All timings of a node use the same buckets.

use core::time::Duration;

/// The inclusive upper bounds of the histogram buckets, in microseconds; the last bucket is unbounded. They cover queue
/// delays, failovers and session lifetimes, so that any two histograms are comparable.
#[rustfmt::skip]
const BUCKET_BOUNDS_US: [u64; 23] = [
    1, 5, 10, 50, 100, 500,
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000, 60_000_000,
    600_000_000, 3_600_000_000,
];

/// A cumulative histogram of durations, with fixed buckets.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct DurationHistogram {
    /// The number of samples in each bucket.
    pub counts: [u64; Self::BUCKET_COUNT],
    /// The sum of all samples.
    pub sum: Duration,
}

impl DurationHistogram {
    /// A histogram without samples.
    pub const EMPTY: Self = Self {
        counts: [0; Self::BUCKET_COUNT],
        sum: Duration::ZERO,
    };

    /// The number of buckets: one more than there are [bounds](Self::bucket_bounds).
    pub const BUCKET_COUNT: usize = BUCKET_BOUNDS_US.len() + 1;

    /// The inclusive upper bounds of all buckets but the last, in ascending order.
    pub fn bucket_bounds() -> impl Iterator<Item = Duration> {
        BUCKET_BOUNDS_US.into_iter().map(Duration::from_micros)
    }

    /// The index in [`Self::counts`] of the bucket for the duration `took`.
    #[inline]
    pub fn bucket_index(took: Duration) -> usize {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        BUCKET_BOUNDS_US.partition_point(|bound| bound * 1_000 < nanos)
    }

    /// Records one sample.
    pub fn add(&mut self, took: Duration) {
        if let Some(count) = self.counts.get_mut(Self::bucket_index(took)) {
            *count += 1;
        }
        self.sum = self.sum.saturating_add(took);
    }

    /// Adds all samples of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count += more;
        }
        self.sum = self.sum.saturating_add(other.sum);
    }

    /// The total number of samples.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_bounds_are_inclusive_and_the_last_bucket_is_unbounded() {
        for (class, bound) in DurationHistogram::bucket_bounds().enumerate() {
            let both = [bound, bound + Duration::from_nanos(1)];
            assert_eq!(
                both.map(DurationHistogram::bucket_index),
                [class, class + 1]
            );
        }
        let mut all = DurationHistogram::default();
        for took in [Duration::ZERO, Duration::MAX, Duration::MAX] {
            all.add(took);
        }
        assert_eq!((all.counts[0], all.counts[23], all.count()), (1, 2, 3));
    }
}
