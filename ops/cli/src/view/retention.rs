//! Renders `show stats --since` and `show metrics retention`.

use std::time::Duration;

use proto::ops::{
    KeptMetric, RetentionReply, RetentionTier, SeriesHistory, StatPoint, StatsHistoryReply,
};
use types::retention::span_words;

use super::stats::{capital, figure, titled};
use crate::render::{Table, moment, or_unknown, render, size};
use crate::view::{View, ViewOptions};

/// From nothing to the highest value.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Most gaps that are told of one node.
const GAPS: usize = 5;

impl View for StatsHistoryReply {
    fn body(&self, look: ViewOptions) -> String {
        let row = |it: &SeriesHistory| {
            let whole = it.whole.unwrap_or_default();
            let figures = [
                whole.min,
                whole.sum / f64::from(whole.count.max(1)),
                whole.max,
            ]
            .map(figure);
            let value = self
                .function
                .as_ref()
                .map(|_| or_unknown(it.value.map(figure)));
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
        let labels: Vec<_> = self.labels.iter().map(|label| capital(label)).collect();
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
            look.rows,
        );
        let since = format!(
            "Since {}, from the {} tier.\n",
            moment(self.from_unix_ms),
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

/// A bar for the highest value of each point, and a blank for each gap between two.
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

/// Of each node, the gaps of the series that lacks least: the others have those too.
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
        let (node, earlier) = (&series.node, series.gaps.len().saturating_sub(GAPS));
        lines.extend((earlier > 0).then(|| format!("Node {node} has {earlier} earlier gaps.\n")));
        for gap in series.gaps.iter().skip(earlier) {
            lines.push(format!(
                "Gap: no data for node {node} from {} to {}.\n",
                moment(gap.from_unix_ms),
                moment(gap.to_unix_ms)
            ));
        }
    }
    lines.concat()
}

impl View for RetentionReply {
    fn body(&self, look: ViewOptions) -> String {
        let span = |ms: Option<u64>| or_unknown(ms.map(|ms| span_words(Duration::from_millis(ms))));
        let tier = |it: &RetentionTier| {
            let (enabled, since) = (
                it.interval_ms.is_some().to_string(),
                or_unknown(it.since_unix_ms.map(moment)),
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
        let tiers = Table::with_rows(titles, self.tiers.iter().map(tier)).render(look.rows);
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
            .render(look.rows)
        };
        format!(
            "{tiers}Limit: {} series per node.\n\n{kept}",
            self.series_budget
        )
    }
}
