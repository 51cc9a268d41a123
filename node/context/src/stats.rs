//! Builds the rows of `show stats`.

use proto::ops::Stat;
use types::stat::MetricName;

use crate::format::count_to_f64;

/// Builds one `Stat` with `labels` for each metric that has a value.
pub fn labeled_stats<M: MetricName>(
    labels: &[&str],
    values: impl IntoIterator<Item = (M, Option<f64>)>,
) -> Vec<Stat> {
    let known = |(metric, value): (M, Option<f64>)| Some(new_stat(metric, labels, value?));
    values.into_iter().filter_map(known).collect()
}

pub fn new_stat(metric: impl MetricName, labels: &[&str], value: f64) -> Stat {
    Stat {
        metric: metric.info().display_name(),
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
