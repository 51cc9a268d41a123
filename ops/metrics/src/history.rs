//! The history of one series: points, gaps and aggregate functions.

use core::ops::Range;
use core::str::FromStr;

use crate::Bucket;

/// One data point of a series: a time interval and its aggregated samples.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    /// The interval, in Unix seconds.
    pub time: Range<u64>,
    /// The aggregated samples of the interval.
    pub bucket: Bucket,
}

/// The points of one series in time order. Later points may have a finer resolution than earlier ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History(pub Vec<Point>);

/// An aggregate function over the points of a metric history.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AggregateFunction {
    /// The mean of all samples; for a counter, the mean rate per second.
    Avg,
    /// The same as `Avg`, under the usual name for counters.
    Rate,
    /// The lowest sample.
    Min,
    /// The highest sample.
    Max,
    /// The latest value.
    Last,
    /// The given percentile, by the nearest-rank method. Samples that were merged into one bucket each count as its
    /// mean.
    Percentile(u8),
}

impl FromStr for AggregateFunction {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rank = text.strip_prefix('p').and_then(|rank| rank.parse().ok());
        match (text, rank) {
            ("avg", _) => Ok(Self::Avg),
            ("rate", _) => Ok(Self::Rate),
            ("min", _) => Ok(Self::Min),
            ("max", _) => Ok(Self::Max),
            ("last", _) => Ok(Self::Last),
            (_, Some(rank @ 1..=99)) => Ok(Self::Percentile(rank)),
            _ => Err(format!(
                "unknown function '{text}'; use avg, rate, min, max, last, or p1 to p99"
            )),
        }
    }
}

impl History {
    /// Merges all points into one bucket. Returns `None` if there are no points.
    pub fn merged_bucket(&self) -> Option<Bucket> {
        self.0.iter().map(|it| it.bucket).reduce(Bucket::merge)
    }

    /// Evaluates `function` over all points. Returns `None` if there are no points.
    pub fn aggregate(&self, function: AggregateFunction) -> Option<f64> {
        let whole = self.merged_bucket()?;
        match function {
            AggregateFunction::Avg | AggregateFunction::Rate => Some(whole.mean()),
            AggregateFunction::Min => Some(whole.min),
            AggregateFunction::Max => Some(whole.max),
            AggregateFunction::Last => Some(whole.latest_value),
            AggregateFunction::Percentile(rank) => {
                let mut buckets: Vec<_> = self.0.iter().map(|point| point.bucket).collect();
                buckets.sort_by(|one, other| one.mean().total_cmp(&other.mean()));
                let (wanted, mut seen) =
                    ((u64::from(whole.count) * u64::from(rank)).div_ceil(100), 0);
                let reaches = |bucket: &Bucket| {
                    seen += u64::from(bucket.count);
                    seen >= wanted
                };
                buckets.into_iter().find(reaches).map(Bucket::mean)
            }
        }
    }

    /// The parts of `time` that no point covers. Gaps of up to `slack` seconds at either end are ignored, because the
    /// newest sample is always pending.
    pub fn gaps(&self, time: Range<u64>, slack: u64) -> Vec<Range<u64>> {
        let ends = self.0.iter().map(|point| point.time.end);
        let ends = [time.start].into_iter().chain(ends);
        let starts = self.0.iter().map(|it| it.time.start).chain([time.end]);
        let is_gap = |gap: &Range<u64>| {
            let is_at_an_end = gap.start == time.start || gap.end == time.end;
            gap.end.saturating_sub(gap.start) > if is_at_an_end { slack } else { 0 }
        };
        let between = ends.zip(starts).map(|(end, start)| end..start);
        between.filter(is_gap).collect()
    }

    /// Downsamples to at most `max_points` points, each for an equal share of `time`. Preserves the minimum, maximum
    /// and mean.
    #[must_use]
    pub fn downsampled(&self, time: Range<u64>, max_points: u32) -> Self {
        let span = time.end.saturating_sub(time.start);
        let width = span.div_ceil(max_points.max(1).into()).max(1);
        let share = |point: &Point| {
            (point.time.start.saturating_sub(time.start) / width)
                .min(max_points.saturating_sub(1).into())
        };
        let join = |one: Point, later: Point| Point {
            time: one.time.start..later.time.end,
            bucket: one.bucket.merge(later.bucket),
        };
        let shares = self.0.chunk_by(|one, next| share(one) == share(next));
        let points = shares.filter_map(|points| points.iter().cloned().reduce(join));
        Self(points.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history_from(samples: impl IntoIterator<Item = (u32, u32)>) -> History {
        let point = |(start, value): (u32, u32)| Point {
            time: start.into()..u64::from(start) + 5,
            bucket: Bucket::from_sample(value.into(), value.into()),
        };
        History(samples.into_iter().map(point).collect())
    }

    #[test]
    fn aggregate_functions_return_standard_results() {
        let history = history_from((0..100).map(|step| (step * 5, 100 - step)));
        let all = ["avg", "min", "max", "last", "p1", "p50", "p95"]
            .map(|it| history.aggregate(it.parse().unwrap()));
        assert_eq!(all, [50.5, 1.0, 100.0, 1.0, 1.0, 50.0, 95.0].map(Some));
        assert_eq!(History::default().aggregate(AggregateFunction::Avg), None);
        assert!("p100".parse::<AggregateFunction>().is_err());
    }

    #[test]
    fn missing_sample_is_a_gap_but_the_pending_newest_sample_is_not() {
        let history = history_from([(100, 1), (105, 1), (115, 1)]);
        assert_eq!(history.gaps(50..128, 10), [50..100, 110..115]);
        assert_eq!(history.gaps(97..200, 10), [110..115, 120..200]);
    }

    #[test]
    fn downsampling_preserves_peak_and_mean() {
        let history =
            history_from((0..720).map(|step| (step * 5, if step == 333 { 99 } else { 1 })));
        let thin = history.downsampled(0..3_600, 7);
        assert_eq!(
            (thin.0.len(), thin.merged_bucket()),
            (7, history.merged_bucket())
        );
    }
}
