//! A duration histogram. All timings of a node use the same buckets.

use core::time::Duration;

/// Inclusive upper bounds of the buckets; the last bucket is unbounded. They cover queue delays, failovers and
/// session lifetimes, so that any two histograms are comparable.
#[rustfmt::skip]
const BOUNDS_US: [u64; 23] = [
    1, 5, 10, 50, 100, 500,
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000, 60_000_000,
    600_000_000, 3_600_000_000,
];

/// Since it was made.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Durations {
    /// How many have fallen into each class.
    pub counts: [u64; Self::CLASSES],
    /// Of all of them.
    pub sum: Duration,
}

impl Durations {
    /// Before the first.
    pub const NONE: Self = Self {
        counts: [0; Self::CLASSES],
        sum: Duration::ZERO,
    };

    /// One more than there are [bounds](Self::bounds).
    pub const CLASSES: usize = BOUNDS_US.len() + 1;

    /// The upper ends of all classes but the last, rising.
    pub fn bounds() -> impl Iterator<Item = Duration> {
        BOUNDS_US.into_iter().map(Duration::from_micros)
    }

    /// The place in [`Self::counts`] of what has taken so long.
    #[inline]
    pub fn class(took: Duration) -> usize {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        BOUNDS_US.partition_point(|bound| bound * 1_000 < nanos)
    }

    /// One more.
    pub fn add(&mut self, took: Duration) {
        if let Some(count) = self.counts.get_mut(Self::class(took)) {
            *count += 1;
        }
        self.sum = self.sum.saturating_add(took);
    }

    /// All of `other` too.
    pub fn merge(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count += more;
        }
        self.sum = self.sum.saturating_add(other.sum);
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_the_last_of_its_class_and_nothing_is_too_long() {
        for (class, bound) in Durations::bounds().enumerate() {
            let both = [bound, bound + Duration::from_nanos(1)];
            assert_eq!(both.map(Durations::class), [class, class + 1]);
        }
        let mut all = Durations::default();
        for took in [Duration::ZERO, Duration::MAX, Duration::MAX] {
            all.add(took);
        }
        assert_eq!((all.counts[0], all.counts[23], all.count()), (1, 2, 3));
    }
}
