//! Builds frames from readings, converts counters to rates and enforces the limit on series.

use std::collections::BTreeMap;

use types::retention::{MAX_METRIC_SERIES, Tier};
use types::stat::MetricKind;

use crate::{Bucket, Frame, Series, SeriesId};

/// The current value of one series.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// The series that was read.
    pub series: Series,
    /// Whether the series is a counter or a gauge.
    pub kind: MetricKind,
    /// The current value.
    pub value: f64,
}

/// Builds metric frames from readings, and keeps the previous values to compute counter rates.
#[derive(Debug, Default)]
pub struct Sampler {
    previous: BTreeMap<SeriesId, f64>,
    previous_unix_s: u64,
    dropped_readings: u64,
}

impl Sampler {
    /// Builds the frame of the `step` seconds that end at `now`. A new counter has no rate yet, so it first appears in
    /// the next frame.
    pub fn sample(&mut self, now: u64, step: u32, readings: &[Reading]) -> Frame {
        let seconds = u32::try_from(now.saturating_sub(self.previous_unix_s))
            .map_or(f64::INFINITY, f64::from);
        let finite = readings.iter().filter(|it| it.value.is_finite());
        let known = finite.map(|reading| {
            let id = reading.series.id();
            (id, reading, self.previous.get(&id).copied())
        });
        // Existing series take precedence over new ones for the series budget.
        let (old, new): (Vec<_>, Vec<_>) = known.partition(|(_, _, before)| before.is_some());
        let (mut values, mut buckets) = (BTreeMap::new(), BTreeMap::new());
        for (id, reading, before) in old.into_iter().chain(new) {
            if values.len() >= MAX_METRIC_SERIES {
                self.dropped_readings += 1;
                continue;
            }
            let value = reading.value;
            values.insert(id, value);
            let observed = match (reading.kind, before) {
                (MetricKind::Gauge, _) => value,
                // A counter that has decreased was reset to zero.
                (MetricKind::Counter, Some(before)) if seconds > 0.0 && value < before => {
                    value / seconds
                }
                (MetricKind::Counter, Some(before)) if seconds > 0.0 => (value - before) / seconds,
                (MetricKind::Counter, _) => continue,
            };
            buckets.insert(id, Bucket::from_sample(observed, value));
        }
        (self.previous, self.previous_unix_s) = (values, now);
        Frame::new(Tier::Short, now.saturating_sub(step.into()), step, &buckets)
    }

    /// The total number of readings dropped because they exceeded the limit on series.
    pub const fn dropped_readings(&self) -> u64 {
        self.dropped_readings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(name: usize, kind: MetricKind, value: f64) -> Reading {
        let series = Series {
            metric: name.to_string(),
            labels: Vec::new(),
        };
        Reading {
            series,
            kind,
            value,
        }
    }

    #[test]
    fn counter_rate_handles_resets_and_missed_samples() {
        let mut sampler = Sampler::default();
        let mut rate = |now, value| {
            let frame = sampler.sample(now, 5, &[reading(0, MetricKind::Counter, value)]);
            Frame::decode_cell(Tier::Short, &frame.cells)
        };
        assert_eq!(rate(100, 1_000.0), None);
        assert_eq!(rate(105, 1_050.0), Some(Bucket::from_sample(10.0, 1_050.0)));
        assert_eq!(rate(110, 20.0), Some(Bucket::from_sample(4.0, 20.0)));
        assert_eq!(rate(120, 50.0), Some(Bucket::from_sample(3.0, 50.0)));
    }

    #[test]
    fn series_over_the_budget_is_dropped_and_evicts_no_existing_series() {
        let mut sampler = Sampler::default();
        let mut all: Vec<_> = (0..MAX_METRIC_SERIES)
            .map(|name| reading(name, MetricKind::Gauge, 1.0))
            .collect();
        let first = sampler.sample(5, 5, &all);
        all.insert(0, reading(MAX_METRIC_SERIES, MetricKind::Gauge, 1.0));
        assert_eq!(sampler.sample(10, 5, &all).ids, first.ids);
        assert_eq!(sampler.dropped_readings(), 1);
    }
}
