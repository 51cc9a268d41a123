//! Builds the rows of `show stats`.

use proto::ops::Stat;

use crate::format::count_to_f64;

pub type MetricNameAndValue = (&'static str, Option<f64>);

/// Builds one `Stat` with `labels` for each metric that has a value.
pub fn labeled_stats(
    labels: &[&str],
    values: impl IntoIterator<Item = MetricNameAndValue>,
) -> Vec<Stat> {
    let known = |(metric, value): MetricNameAndValue| Some(new_stat(metric, labels, value?));
    values.into_iter().filter_map(known).collect()
}

pub fn new_stat(metric: &str, labels: &[&str], value: f64) -> Stat {
    Stat {
        metric: metric.to_owned(),
        labels: labels.iter().map(ToString::to_string).collect(),
        value,
    }
}

pub const fn count_value(count: u64) -> Option<f64> {
    Some(count_to_f64(count))
}

pub fn size_value(size: usize) -> Option<f64> {
    size.try_into().ok().map(count_to_f64)
}

pub fn bool_value(is_so: bool) -> Option<f64> {
    count_value(is_so.into())
}
