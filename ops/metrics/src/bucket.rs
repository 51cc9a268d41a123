//! Aggregates the samples of one series over an interval.

/// Aggregated samples. For a counter, `min`, `max` and `sum` describe the rate per second and `last` is the
/// counter value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    /// The lowest.
    pub min: f64,
    /// The highest: no peak is averaged away.
    pub max: f64,
    /// Of all.
    pub sum: f64,
    /// How many; at least one.
    pub count: u32,
    /// The latest value.
    pub last: f64,
}

impl Bucket {
    /// One sample: a gauge's value twice, or a counter's growth a second and its value.
    pub const fn of(observed: f64, last: f64) -> Self {
        Self {
            min: observed,
            max: observed,
            sum: observed,
            count: 1,
            last,
        }
    }

    /// This and what came after it.
    #[must_use]
    pub fn and(self, later: Self) -> Self {
        Self {
            min: self.min.min(later.min),
            max: self.max.max(later.max),
            sum: self.sum + later.sum,
            count: self.count.saturating_add(later.count),
            last: later.last,
        }
    }

    /// The mean of the samples, however many buckets they went through.
    pub fn mean(self) -> f64 {
        self.sum / f64::from(self.count)
    }
}
