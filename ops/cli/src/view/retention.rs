//! Renders `show stats --since` and `show metrics retention`.

use std::time::Duration;

use proto::ops::{RetentionReply, SeriesHistory, StatPoint, StatsHistoryReply};
use types::retention::format_duration;

use super::stats::{capitalize, format_metric_value, with_title};
use crate::render::{TableBuilder, format_size, format_timestamp, or_unknown, render_table};
use crate::view::{View, ViewOptions};

/// Sparkline characters, from zero to the highest value.
const SPARKLINE_BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const MAX_SHOWN_GAPS: usize = 5;

impl View for StatsHistoryReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let row = |it: &SeriesHistory| {
            let whole = it.whole.unwrap_or_default();
            let average = whole.sum / f64::from(whole.count.max(1));
            let figures = [whole.min, average, whole.max].map(format_metric_value);
            let mut row = vec![it.metric.clone(), it.node.clone()];
            row.extend(it.labels.iter().chain([&it.unit]).cloned().chain(figures));
            if self.function.is_some() {
                row.push(or_unknown(it.value.map(format_metric_value)));
            }
            row.push(sparkline(it));
            row
        };
        let rows: Vec<_> = self.series.iter().map(row).collect();
        let labels: Vec<_> = self.labels.iter().map(|label| capitalize(label)).collect();
        let mut titles = vec!["Metric", "Node"];
        titles.extend(labels.iter().map(String::as_str));
        titles.extend(["Unit", "Min", "Avg", "Max"]);
        titles.extend(self.function.as_deref());
        titles.push("Trend");
        let table = render_table(&titles, &rows, options.rows);
        let from = format_timestamp(self.from_unix_ms);
        let since = format!("Since {from}, from the {} tier.\n", self.tier);
        let lacking = if self.series.is_empty() {
            "No history is retained for this metric. Omit 'since' for the current value. To retain a \
             detailed metric, add it to a profile listed in 'system metrics profile'.\n".to_owned()
        } else {
            format_gaps(&self.series)
        };
        with_title(&self.title, &[table, since, lacking].concat())
    }
}

/// Draws a sparkline with one bar for the maximum of each point, and a space for each gap.
fn sparkline(series: &SeriesHistory) -> String {
    let highest = series.whole.unwrap_or_default().max;
    let bar = |point: &StatPoint| {
        let mut steps = (1..=8).zip(SPARKLINE_BARS);
        steps
            .find(|(step, _)| point.max <= highest * f64::from(*step) / 8.0)
            .map_or('█', |(_, bar)| bar)
    };
    let points = &series.points;
    let unbroken = points.chunk_by(|one, next| one.to_unix_ms == next.from_unix_ms);
    let bars = unbroken.map(|points| points.iter().map(bar).collect::<String>());
    bars.collect::<Vec<_>>().join(" ")
}

/// Formats the gaps in each node's metric history. They are taken from the node's most complete series, whose gaps all
/// its series share.
fn format_gaps(all: &[SeriesHistory]) -> String {
    let mut nodes: Vec<_> = all.iter().map(|it| &it.node).collect();
    nodes.sort();
    nodes.dedup();
    let lacking = |it: &&SeriesHistory| {
        let gaps = it.gaps.iter();
        let lengths = gaps.map(|gap| gap.to_unix_ms.saturating_sub(gap.from_unix_ms));
        lengths.sum::<u64>()
    };
    let mut lines = Vec::new();
    for node in nodes {
        let Some(series) = all.iter().filter(|it| it.node == *node).min_by_key(lacking) else {
            continue;
        };
        let earlier = series.gaps.len().saturating_sub(MAX_SHOWN_GAPS);
        lines.extend((earlier > 0).then(|| format!("Node {node} has {earlier} earlier gaps.\n")));
        for gap in series.gaps.iter().skip(earlier) {
            let [from, to] = [gap.from_unix_ms, gap.to_unix_ms].map(format_timestamp);
            let line = format!("Gap: no data for node {node} from {from} to {to}.\n");
            lines.push(line);
        }
    }
    lines.concat()
}

impl View for RetentionReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let span =
            |ms: Option<u64>| or_unknown(ms.map(|ms| format_duration(Duration::from_millis(ms))));
        let tiers = TableBuilder::new(&self.tiers)
            .column("Tier", |it| &it.tier)
            .column("Node", |it| &it.of_node)
            .column("Enabled", |it| it.interval_ms.is_some())
            .column("Interval", |it| span(it.interval_ms))
            .column("Duration", |it| span(it.duration_ms))
            .column("Series", |it| it.series)
            .column("Disk", |it| format_size(it.disk_bytes))
            .optional_column("Oldest", |it| it.since_unix_ms.map(format_timestamp))
            .render(options.rows);
        let kept = if self.kept.is_empty() {
            "No metrics-profile is in use: only the short tier is recorded.\n".to_owned()
        } else {
            TableBuilder::new(&self.kept)
                .column("Profile", |it| &it.profile)
                .column("Retention", |it| &it.retention)
                .column("Metric", |it| &it.metric)
                .column("Description", |it| &it.description)
                .render(options.rows)
        };
        let limit = self.series_budget;
        format!("{tiers}Limit: {limit} series per node.\n\n{kept}")
    }
}
