//! The `backfill` option: metric history from before a subscription started.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::channel::Topic;
use crate::feed::ChannelTable;

/// Maximum number of backfill points for one subscription, about 400 KiB. They are divided among its series.
const MAX_BACKFILL_POINTS: u64 = 20_000;
/// The longest backfill: the retention of the short metrics tier.
const MAX_BACKFILL_SPAN: Duration = Duration::from_hours(1);

/// Metric history by row key: Unix milliseconds and value, oldest first.
pub type MetricBackfill = BTreeMap<String, Vec<(u64, f64)>>;

/// A query for a [`MetricBackfill`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BackfillQuery {
    /// The paths of the metrics that have series matching the subscription, without duplicates.
    pub metric_ids: Vec<String>,
    /// Selects only the series that have these label names and values.
    pub labels: Vec<(String, String)>,
    /// If set, selects only the series of the node with this name.
    pub node: Option<String>,
    /// How far into the past the requested metric history reaches.
    pub span: Duration,
    /// Maximum number of points per series.
    pub max_points: u64,
    /// Whether `max_points` is too low for one point per subscription interval.
    pub is_downsampled: bool,
}

/// Parses a backfill duration such as `90s`, `15m` or `1h`. Returns `None` if it is invalid, zero or too long.
pub(crate) fn parse_backfill_span(text: &Value) -> Option<Duration> {
    let text = text.as_str()?;
    let (number, seconds) = [('s', 1), ('m', 60), ('h', 3_600)]
        .into_iter()
        .find_map(|(unit, seconds)| Some((text.strip_suffix(unit)?, seconds)))?;
    let span = Duration::from_secs(u64::from(number.parse::<u32>().ok()?) * seconds);
    (!span.is_zero() && span <= MAX_BACKFILL_SPAN).then_some(span)
}

impl Topic {
    pub(crate) fn backfill_span(&self) -> Option<Duration> {
        parse_backfill_span(self.query.get("backfill")?)
    }

    /// Builds the backfill query for the series in `table` that match this topic.
    pub(crate) fn backfill_query(&self, table: &ChannelTable) -> BackfillQuery {
        let text = |it: &Value| it.as_str().map(str::to_owned);
        let series = table.rows.values().filter(|row| self.matches(&row.data));
        let mut metric_ids: Vec<_> = series.filter_map(|row| text(row.data.get("id")?)).collect();
        let most = (MAX_BACKFILL_POINTS / (metric_ids.len() as u64).max(1)).max(1);
        metric_ids.dedup();
        let filters = self.query.get("filters").and_then(Value::as_object);
        let labels = filters.into_iter().flatten();
        let labels = labels.filter_map(|(name, it)| Some((name.clone(), text(it)?)));
        let node = self.query.get("node").and_then(text);
        let span = self.backfill_span().unwrap_or_default();
        let wanted = span.as_secs().div_ceil(self.metrics_interval_s());
        BackfillQuery {
            metric_ids,
            labels: labels.collect(),
            node: node.filter(|it| it != "all"),
            span,
            max_points: wanted.min(most),
            is_downsampled: wanted > most,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backfill_span_needs_a_unit_and_is_at_most_one_hour() {
        let seconds = |text: &str| parse_backfill_span(&text.into()).map(|it| it.as_secs());
        assert_eq!(
            ["90s", "15m", "1h"].map(seconds),
            [90, 900, 3_600].map(Some)
        );
        for wrong in ["", "h", "0s", "61m", "-1m", "1", "1d", "99999999999h", "1ĥ"] {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
    }
}
