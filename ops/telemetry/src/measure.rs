//! Export-only metrics: histograms, one-hot states and counters by cause. Unlike registry metrics, they are
//! not shown in the CLI or web UI and have no local history.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use types::DurationHistogram;

use crate::InstrumentType;
use crate::kinds::InstrumentDef;

/// The maximum number of series in a [`MetricAccumulator`]. It is not reached in practice: the node creates fewer
/// series, and clients cannot choose attribute values to add more.
const MAX_SERIES: usize = 1_000;
/// Upper bounds of the buckets of a histogram of counts.
const COUNT_HISTOGRAM_BOUNDS: [f64; 9] = [0.0, 1.0, 3.0, 10.0, 30.0, 100.0, 300.0, 1e3, 1e4];

type Attributes = Vec<(&'static str, String)>;

/// The current value of one series of an [`InstrumentDef`].
#[derive(Clone, Debug, PartialEq)]
pub struct Measurement {
    pub(crate) instrument: &'static InstrumentDef,
    pub(crate) attributes: Attributes,
    pub(crate) value: SeriesValue,
}

/// The value of a series.
#[derive(Clone, Debug, PartialEq)]
pub enum SeriesValue {
    /// A counter or gauge value, in the instrument's unit.
    Number(f64),
    /// A histogram's buckets, cumulative since the node started.
    Histogram(HistogramBuckets),
}

/// The buckets of a histogram.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramBuckets {
    /// The inclusive upper bound of each bucket except the last, which is unbounded.
    pub(crate) bounds: Vec<f64>,
    pub(crate) counts: Vec<u64>,
    pub(crate) sum: f64,
}

impl SeriesValue {
    /// The initial value of a series of `kind`: zero or an empty histogram.
    fn initial(kind: &InstrumentDef) -> Self {
        match (kind.instrument_type, kind.unit) {
            (InstrumentType::Histogram, "s") => DurationHistogram::EMPTY.into(),
            (InstrumentType::Histogram, _) => Self::Histogram(HistogramBuckets {
                bounds: COUNT_HISTOGRAM_BOUNDS.into(),
                counts: vec![0; COUNT_HISTOGRAM_BOUNDS.len() + 1],
                sum: 0.0,
            }),
            (InstrumentType::Counter | InstrumentType::UpDown | InstrumentType::Gauge, _) => {
                Self::Number(0.0)
            }
        }
    }

    fn add(&mut self, amount: f64) {
        match self {
            Self::Number(sum) => *sum += amount,
            Self::Histogram(buckets) => {
                let index = buckets.bounds.partition_point(|it| *it < amount);
                if let Some(count) = buckets.counts.get_mut(index) {
                    *count += 1;
                }
                buckets.sum += amount;
            }
        }
    }
}

impl From<u64> for SeriesValue {
    #[expect(
        clippy::cast_precision_loss,
        reason = "precision beyond 2^53 is not needed"
    )]
    fn from(count: u64) -> Self {
        Self::Number(count as f64)
    }
}

impl From<usize> for SeriesValue {
    fn from(size: usize) -> Self {
        (size as u64).into()
    }
}

impl From<f64> for SeriesValue {
    fn from(number: f64) -> Self {
        Self::Number(number)
    }
}

impl From<DurationHistogram> for SeriesValue {
    fn from(durations: DurationHistogram) -> Self {
        let bounds = DurationHistogram::bucket_bounds().map(|it| it.as_secs_f64());
        Self::Histogram(HistogramBuckets {
            bounds: bounds.collect(),
            counts: durations.counts.into(),
            sum: durations.sum.as_secs_f64(),
        })
    }
}

impl InstrumentDef {
    /// Creates one series of this instrument, with `attributes` and `value`.
    pub fn measurement(
        &'static self,
        attributes: &[(&'static str, &str)],
        value: impl Into<SeriesValue>,
    ) -> Measurement {
        Measurement {
            instrument: self,
            attributes: to_owned_attributes(attributes),
            value: value.into(),
        }
    }

    /// Creates one series for each of `values`, distinguished by the attribute `name`.
    pub fn by_attribute<'a, V: Into<SeriesValue>>(
        &'static self,
        attributes: &[(&'static str, &str)],
        name: &'static str,
        values: impl IntoIterator<Item = (&'a str, V)>,
    ) -> Vec<Measurement> {
        let series =
            |(word, value)| self.measurement(&[attributes, &[(name, word)]].concat(), value);
        values.into_iter().map(series).collect()
    }

    /// Creates two series, for the receive and the transmit direction.
    pub fn rx_tx_measurements<V: Into<SeriesValue>>(
        &'static self,
        attributes: &[(&'static str, &str)],
        [received, sent]: [V; 2],
    ) -> Vec<Measurement> {
        let directions = [("receive", received), ("transmit", sent)];
        self.by_attribute(attributes, "network.io.direction", directions)
    }

    /// Creates a series for each of `states` under the attribute `name`: 1 for the `present` state and 0 for the
    /// others. An unlisted state is added, so that the sum is always 1.
    pub fn one_hot_measurements(
        &'static self,
        attributes: &[(&'static str, &str)],
        (name, states): (&'static str, &[&str]),
        present: &str,
    ) -> Vec<Measurement> {
        let present = present.to_ascii_lowercase().replace('-', "_");
        let unlisted = Some(present.as_str()).filter(|it| !states.contains(it));
        let states = states.iter().copied().chain(unlisted);
        let values = states.map(|it| (it, u64::from(it == present)));
        self.by_attribute(attributes, name, values)
    }
}

/// Accumulates the counters and histograms that no other component tracks. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct MetricAccumulator(
    Arc<Mutex<BTreeMap<(&'static InstrumentDef, Attributes), SeriesValue>>>,
);

impl MetricAccumulator {
    /// Creates a series with its initial value. Otherwise Prometheus would not see the first event as an increase.
    pub fn register(&self, kind: &'static InstrumentDef, attributes: &[(&'static str, &str)]) {
        let mut all = self.0.lock();
        all.entry((kind, to_owned_attributes(attributes)))
            .or_insert_with(|| SeriesValue::initial(kind));
    }

    /// Adds `amount` to a counter, or records it as one sample of a histogram.
    pub fn add(
        &self,
        kind: &'static InstrumentDef,
        attributes: &[(&'static str, &str)],
        amount: f64,
    ) {
        let (series, mut all) = ((kind, to_owned_attributes(attributes)), self.0.lock());
        if all.len() < MAX_SERIES || all.contains_key(&series) {
            let initial = || SeriesValue::initial(kind);
            all.entry(series).or_insert_with(initial).add(amount);
        }
    }

    /// Records the duration `took` as one sample of the histogram `kind`, in seconds.
    pub fn record_duration(
        &self,
        kind: &'static InstrumentDef,
        attributes: &[(&'static str, &str)],
        took: Duration,
    ) {
        self.add(kind, attributes, took.as_secs_f64());
    }

    /// The current values of all series.
    pub fn measurements(&self) -> Vec<Measurement> {
        let all = self.0.lock();
        let measures = all
            .iter()
            .map(|((instrument, attributes), value)| Measurement {
                instrument,
                attributes: attributes.clone(),
                value: value.clone(),
            });
        measures.collect()
    }
}

fn to_owned_attributes(attributes: &[(&'static str, &str)]) -> Attributes {
    let pairs = attributes.iter().copied();
    pairs.map(|(name, it)| (name, it.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{COMMITS, HTTP_REQUEST_DURATION, VERDICT, WS_REPLAYED_MESSAGES};

    #[test]
    fn o22_one_hot_series_sum_to_one_even_for_an_unlisted_state() {
        for (present, values) in [
            ("No-Quorum", &[0.0, 1.0][..]),
            ("unheard-of", &[0.0, 0.0, 1.0]),
        ] {
            let series =
                VERDICT.one_hot_measurements(&[], ("state", &["protected", "no_quorum"]), present);
            let expected = values.iter().copied().map(SeriesValue::Number);
            assert!(
                series.into_iter().map(|it| it.value).eq(expected),
                "{present}"
            );
        }
    }

    #[test]
    fn series_over_the_limit_are_dropped_and_existing_ones_keep_counting() {
        let tally = MetricAccumulator::default();
        for route in (0..=MAX_SERIES).chain([0]) {
            tally.record_duration(
                &HTTP_REQUEST_DURATION,
                &[("route", &route.to_string())],
                Duration::ZERO,
            );
        }
        let all = tally.measurements();
        assert_eq!(all.len(), MAX_SERIES);
        assert!(matches!(&all[0].value, SeriesValue::Histogram(it) if it.counts[0] == 2));
    }

    #[test]
    fn counter_sums_amounts_and_histogram_assigns_them_to_buckets() {
        let tally = MetricAccumulator::default();
        for amount in [0.0, 3.0, 4.0, 20_000.0] {
            tally.add(&COMMITS, &[], amount);
            tally.add(&WS_REPLAYED_MESSAGES, &[], amount);
        }
        let all = tally.measurements();
        assert_eq!(all[0].value, SeriesValue::Number(20_007.0));
        assert!(
            matches!(&all[1].value, SeriesValue::Histogram(it) if it.counts == [1, 0, 1, 1, 0, 0, 0, 0, 0, 1])
        );
    }
}
