//! Aggregates the samples of one series over an interval.

/// The aggregated samples of one series over an interval. For a counter, `min`, `max` and `sum` describe the rate per
/// second and `last` is the counter value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    /// The lowest sample.
    pub min: f64,
    /// The highest sample, kept so that averaging does not hide peaks.
    pub max: f64,
    /// The sum of all samples.
    pub sum: f64,
    /// The number of samples; at least one.
    pub count: u32,
    /// The latest value.
    pub latest_value: f64,
}

impl Bucket {
    /// A bucket of one sample. For a gauge, both arguments are its value; for a counter, `observed` is its rate per
    /// second and `last` its value.
    pub const fn from_sample(observed: f64, latest_value: f64) -> Self {
        Self {
            min: observed,
            max: observed,
            sum: observed,
            count: 1,
            latest_value,
        }
    }

    /// Merges this bucket with one that is `later` in time.
    #[must_use]
    pub fn merge(self, later: Self) -> Self {
        Self {
            min: self.min.min(later.min),
            max: self.max.max(later.max),
            sum: self.sum + later.sum,
            count: self.count.saturating_add(later.count),
            latest_value: later.latest_value,
        }
    }

    /// The mean of the original samples, also after buckets have been merged.
    pub fn mean(self) -> f64 {
        self.sum / f64::from(self.count)
    }
}
