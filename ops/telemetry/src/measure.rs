//! Export-only metrics: histograms, one-hot states and counters by cause. Unlike registry metrics, they are
//! not shown in the CLI or web UI and have no local history.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use types::Durations;

use crate::Shape;
use crate::kinds::Kind;

/// Series that a [`Tally`] keeps. Their attributes are ours, not a client's, and come to less.
const SERIES: usize = 1_000;
/// Upper ends of the classes of a histogram that counts things.
const SIZES: [f64; 9] = [0.0, 1.0, 3.0, 10.0, 30.0, 100.0, 300.0, 1e3, 1e4];

type Attributes = Vec<(&'static str, String)>;

/// The current value of one series of a [`Kind`].
#[derive(Clone, Debug, PartialEq)]
pub struct Measure {
    pub(crate) kind: &'static Kind,
    pub(crate) attributes: Attributes,
    pub(crate) value: Value,
}

/// The value of a series.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// In its instrument's unit.
    Number(f64),
    /// Of a histogram, since the node's start.
    Classes(Buckets),
}

/// The buckets of a histogram.
#[derive(Clone, Debug, PartialEq)]
pub struct Buckets {
    /// Upper ends, each of which belongs to its class; the last class has none.
    pub(crate) bounds: Vec<f64>,
    pub(crate) counts: Vec<u64>,
    pub(crate) sum: f64,
}

impl Value {
    /// Before anything has happened.
    fn first_of(kind: &Kind) -> Self {
        match (kind.shape, kind.unit) {
            (Shape::Histogram, "s") => Durations::NONE.into(),
            (Shape::Histogram, _) => Self::Classes(Buckets {
                bounds: SIZES.into(),
                counts: vec![0; SIZES.len() + 1],
                sum: 0.0,
            }),
            (Shape::Counter | Shape::UpDown | Shape::Gauge, _) => Self::Number(0.0),
        }
    }

    fn add(&mut self, amount: f64) {
        match self {
            Self::Number(sum) => *sum += amount,
            Self::Classes(Buckets {
                bounds,
                counts,
                sum,
            }) => {
                if let Some(count) = counts.get_mut(bounds.partition_point(|it| *it < amount)) {
                    *count += 1;
                }
                *sum += amount;
            }
        }
    }
}

impl From<u64> for Value {
    #[expect(
        clippy::cast_precision_loss,
        reason = "beyond 2^53 the last digits say nothing"
    )]
    fn from(count: u64) -> Self {
        Self::Number(count as f64)
    }
}

impl From<usize> for Value {
    fn from(size: usize) -> Self {
        (size as u64).into()
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Number(number)
    }
}

impl From<Durations> for Value {
    fn from(durations: Durations) -> Self {
        Self::Classes(Buckets {
            bounds: Durations::bounds().map(|it| it.as_secs_f64()).collect(),
            counts: durations.counts.into(),
            sum: durations.sum.as_secs_f64(),
        })
    }
}

impl Kind {
    /// Its series with these attributes.
    pub fn of(
        &'static self,
        attributes: &[(&'static str, &str)],
        value: impl Into<Value>,
    ) -> Measure {
        Measure {
            kind: self,
            attributes: owned(attributes),
            value: value.into(),
        }
    }

    /// A series for each of `values`, which the attribute `name` tells apart.
    pub fn by<'a, V: Into<Value>>(
        &'static self,
        attributes: &[(&'static str, &str)],
        name: &'static str,
        values: impl IntoIterator<Item = (&'a str, V)>,
    ) -> Vec<Measure> {
        let series = |(word, value)| self.of(&[attributes, &[(name, word)]].concat(), value);
        values.into_iter().map(series).collect()
    }

    /// One for what has come, and one for what has gone.
    pub fn both_ways<V: Into<Value>>(
        &'static self,
        attributes: &[(&'static str, &str)],
        [received, sent]: [V; 2],
    ) -> Vec<Measure> {
        let ways = [("receive", received), ("transmit", sent)];
        self.by(attributes, "network.io.direction", ways)
    }

    /// A series for each of `states` under the attribute `name`: 1 for the `present` one, 0 for the others. One that is not
    /// among them is added, so that the sum is always 1.
    pub fn one_hot(
        &'static self,
        attributes: &[(&'static str, &str)],
        (name, states): (&'static str, &[&str]),
        present: &str,
    ) -> Vec<Measure> {
        let present = present.to_ascii_lowercase().replace('-', "_");
        let unlisted = Some(present.as_str()).filter(|it| !states.contains(it));
        let states = states.iter().copied().chain(unlisted);
        self.by(
            attributes,
            name,
            states.map(|it| (it, u64::from(it == present))),
        )
    }
}

/// Accumulates the counters and histograms that no other component tracks. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Tally(Arc<Mutex<BTreeMap<(&'static Kind, Attributes), Value>>>);

impl Tally {
    /// Makes a series of something rare before it happens: else Prometheus sees no increase the first time.
    pub fn expect(&self, kind: &'static Kind, attributes: &[(&'static str, &str)]) {
        let mut all = self.0.lock();
        all.entry((kind, owned(attributes)))
            .or_insert_with(|| Value::first_of(kind));
    }

    /// So many more for a counter; for a histogram, one more of that size.
    pub fn add(&self, kind: &'static Kind, attributes: &[(&'static str, &str)], amount: f64) {
        let (series, mut all) = ((kind, owned(attributes)), self.0.lock());
        if all.len() < SERIES || all.contains_key(&series) {
            all.entry(series)
                .or_insert_with(|| Value::first_of(kind))
                .add(amount);
        }
    }

    /// Something has taken so long.
    pub fn time(&self, kind: &'static Kind, attributes: &[(&'static str, &str)], took: Duration) {
        self.add(kind, attributes, took.as_secs_f64());
    }

    /// All that there are.
    pub fn measures(&self) -> Vec<Measure> {
        let all = self.0.lock();
        let measures = all.iter().map(|((kind, attributes), value)| Measure {
            kind,
            attributes: attributes.clone(),
            value: value.clone(),
        });
        measures.collect()
    }
}

fn owned(attributes: &[(&'static str, &str)]) -> Attributes {
    let pairs = attributes.iter();
    pairs
        .map(|(name, value)| (*name, (*value).to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{COMMITS, REPLAYED, REQUEST, VERDICT};

    #[test]
    fn o22_the_states_of_one_thing_sum_to_one_whatever_it_is_in() {
        for (present, values) in [
            ("No-Quorum", &[0.0, 1.0][..]),
            ("unheard-of", &[0.0, 0.0, 1.0]),
        ] {
            let series = VERDICT.one_hot(&[], ("state", &["protected", "no_quorum"]), present);
            let expected = values.iter().copied().map(Value::Number);
            assert!(
                series.into_iter().map(|it| it.value).eq(expected),
                "{present}"
            );
        }
    }

    #[test]
    fn series_beyond_the_bound_are_not_kept_and_the_others_go_on() {
        let tally = Tally::default();
        for route in (0..=SERIES).chain([0]) {
            tally.time(&REQUEST, &[("route", &route.to_string())], Duration::ZERO);
        }
        let all = tally.measures();
        assert_eq!(all.len(), SERIES);
        assert!(matches!(&all[0].value, Value::Classes(it) if it.counts[0] == 2));
    }

    #[test]
    fn a_counter_sums_what_a_histogram_sorts() {
        let tally = Tally::default();
        for amount in [0.0, 3.0, 4.0, 20_000.0] {
            tally.add(&COMMITS, &[], amount);
            tally.add(&REPLAYED, &[], amount);
        }
        let all = tally.measures();
        assert_eq!(all[0].value, Value::Number(20_007.0));
        assert!(
            matches!(&all[1].value, Value::Classes(it) if it.counts == [1, 0, 1, 1, 0, 0, 0, 0, 0, 1])
        );
    }
}
