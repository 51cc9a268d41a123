//! Renders `show stats --since` and `show metrics retention`.

use std::time::Duration;

use proto::ops::{
    KeptMetric, RetentionReply, RetentionTier, SeriesHistory, StatPoint, StatsHistoryReply,
};
use types::retention::format_span;

use super::stats::{capitalize, format_metric_value, titled};
use crate::render::{Table, format_timestamp, or_unknown, render, size};
use crate::view::{View, ViewOptions};

/// Sparkline characters, from zero to the highest value.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Maximum number of history gaps listed per node.
const MAX_SHOWN_GAPS: usize = 5;

impl View for StatsHistoryReply {
    fn body(&self, options: ViewOptions) -> String {
        let row = |it: &SeriesHistory| {
            let whole = it.whole.unwrap_or_default();
            let figures = [
                whole.min,
                whole.sum / f64::from(whole.count.max(1)),
                whole.max,
            ]
            .map(format_metric_value);
            let value = self
                .function
                .as_ref()
                .map(|_| or_unknown(it.value.map(format_metric_value)));
            let names = [&it.metric, &it.node]
                .into_iter()
                .chain(&it.labels)
                .chain([&it.unit])
                .cloned();
            names
                .chain(figures)
                .chain(value)
                .chain([trend(it)])
                .collect::<Vec<_>>()
        };
        let rows: Vec<_> = self.series.iter().map(row).collect();
        let labels: Vec<_> = self.labels.iter().map(|label| capitalize(label)).collect();
        let titles = ["Metric", "Node"]
            .into_iter()
            .chain(labels.iter().map(String::as_str));
        let titles: Vec<_> = titles
            .chain(["Unit", "Min", "Avg", "Max"])
            .chain(self.function.as_deref())
            .chain(["Trend"])
            .collect();
        let table = render(
            &titles,
            &rows.iter().map(Vec::as_slice).collect::<Vec<_>>(),
            options.rows,
        );
        let since = format!(
            "Since {}, from the {} tier.\n",
            format_timestamp(self.from_unix_ms),
            self.tier
        );
        let lacking = if self.series.is_empty() {
            "No history is retained for this metric. Omit 'since' for the current value. To retain a \
             detailed metric, add it to a profile listed in 'system metrics profile'.\n".to_owned()
        } else {
            gaps(&self.series)
        };
        titled(&self.title, &[table, since, lacking].concat())
    }
}

/// Draws a sparkline with one bar for the maximum of each point, and a space for each gap.
fn trend(series: &SeriesHistory) -> String {
    let highest = series.whole.unwrap_or_default().max;
    let bar = |point: &StatPoint| {
        let mut steps = (1..=8).zip(BARS);
        steps
            .find(|(step, _)| point.max <= highest * f64::from(*step) / 8.0)
            .map_or('█', |(_, bar)| bar)
    };
    let unbroken = series
        .points
        .chunk_by(|one, next| one.to_unix_ms == next.from_unix_ms);
    unbroken
        .map(|points| points.iter().map(bar).collect::<String>())
        .collect::<Vec<_>>()
        .join(" ")
}

/// Lists the history gaps of each node. Uses the node's most complete series, whose gaps all its series share.
fn gaps(all: &[SeriesHistory]) -> String {
    let mut nodes: Vec<_> = all.iter().map(|it| &it.node).collect();
    nodes.sort();
    nodes.dedup();
    let lacking = |it: &&SeriesHistory| {
        it.gaps
            .iter()
            .map(|gap| gap.to_unix_ms.saturating_sub(gap.from_unix_ms))
            .sum::<u64>()
    };
    let mut lines = Vec::new();
    for series in nodes
        .into_iter()
        .filter_map(|node| all.iter().filter(|it| it.node == *node).min_by_key(lacking))
    {
        let (node, earlier) = (
            &series.node,
            series.gaps.len().saturating_sub(MAX_SHOWN_GAPS),
        );
        lines.extend((earlier > 0).then(|| format!("Node {node} has {earlier} earlier gaps.\n")));
        for gap in series.gaps.iter().skip(earlier) {
            lines.push(format!(
                "Gap: no data for node {node} from {} to {}.\n",
                format_timestamp(gap.from_unix_ms),
                format_timestamp(gap.to_unix_ms)
            ));
        }
    }
    lines.concat()
}

impl View for RetentionReply {
    fn body(&self, options: ViewOptions) -> String {
        let span =
            |ms: Option<u64>| or_unknown(ms.map(|ms| format_span(Duration::from_millis(ms))));
        let tier = |it: &RetentionTier| {
            let (enabled, since) = (
                it.interval_ms.is_some().to_string(),
                or_unknown(it.since_unix_ms.map(format_timestamp)),
            );
            [
                it.tier.clone(),
                it.of_node.clone(),
                enabled,
                span(it.interval_ms),
                span(it.duration_ms),
                it.series.to_string(),
                size(it.disk_bytes),
                since,
            ]
        };
        let titles = [
            "Tier", "Node", "Enabled", "Interval", "Duration", "Series", "Disk", "Oldest",
        ];
        let tiers = Table::with_rows(titles, self.tiers.iter().map(tier)).render(options.rows);
        let kept = |it: &KeptMetric| {
            [&it.profile, &it.retention, &it.metric, &it.description].map(Clone::clone)
        };
        let kept = if self.kept.is_empty() {
            "No metrics-profile is in use: only the short tier is recorded.\n".to_owned()
        } else {
            Table::with_rows(
                ["Profile", "Retention", "Metric", "Description"],
                self.kept.iter().map(kept),
            )
            .render(options.rows)
        };
        format!(
            "{tiers}Limit: {} series per node.\n\n{kept}",
            self.series_budget
        )
    }
}
