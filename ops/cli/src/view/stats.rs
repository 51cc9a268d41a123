//! Renders `show stats` and the metric catalog.

use proto::ops::{ClearStatsReply, Stat, StatsReply};
use serde_json::json;
use types::stat::{Metric, MetricFamily};

use crate::args::RowLimit;
use crate::render::{Table, format_timestamp, render_table};
use crate::view::{View, ViewOptions};

impl View for StatsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let value = |stat: &Stat| format_metric_value(stat.value);
        let values: Vec<_> = self.stats.iter().map(value).collect();
        let width = values.iter().map(String::len).max().unwrap_or(0);
        let cells = |(stat, value): (&Stat, &String)| {
            let mut row = vec![stat.metric.clone(), self.node.clone()];
            row.extend_from_slice(&stat.labels);
            row.push(format!("{value:>width$}"));
            row
        };
        let rows: Vec<_> = self.stats.iter().zip(&values).map(cells).collect();
        let labels: Vec<_> = self.labels.iter().map(|label| capitalize(label)).collect();
        let mut titles = vec!["Metric", "Node"];
        titles.extend(labels.iter().map(String::as_str).chain(["Value"]));
        let table = render_table(&titles, &rows, options.rows);
        let cleared = self.cleared_unix_ms.map(format_timestamp);
        let cleared = cleared.map(|at| format!("You last cleared these counters at {at}.\n"));
        with_title(&self.title, &(table + &cleared.unwrap_or_default()))
    }
}

impl View for ClearStatsReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let (count, node) = (self.counters, &self.node);
        format!("Cleared {count} counters of node {node} for your user only.\n")
    }
}

/// Renders `show stats` without a path: the catalog of all metrics, which needs no node.
pub(crate) fn metric_catalog(json: bool) -> String {
    if json {
        let object = |it: Metric| {
            let (row, labels) = (it.info, it.family.info().label_names);
            json!({ "id": it.id(), "kind": row.kind.as_str(), "unit": row.unit, "labels": labels, "description": row.help })
        };
        let metrics: Vec<_> = Metric::all().map(object).collect();
        return format!("{}\n", json!({ "metrics": metrics }));
    }
    let page = |family: MetricFamily| {
        let table = family.info();
        let labels = table
            .label_names
            .iter()
            .flat_map(|it| [" [", it, " VALUE]"]);
        let title = format!("/stats/{}{}", table.path, labels.collect::<String>());
        let row = |it: Metric| {
            let info = it.info;
            [info.name, info.kind.as_str(), info.unit, info.help].map(str::to_owned)
        };
        let titles = ["Metric", "Kind", "Unit", "Description"];
        let rows = Table::with_rows(titles, family.metrics().map(row));
        with_title(&title, &rows.render(RowLimit::All))
    };
    MetricFamily::ALL.map(page).join("\n")
}

pub(super) fn with_title(title: &str, body: &str) -> String {
    format!("{title}\n{}\n\n{body}", "-".repeat(title.len()))
}

/// Formats a metric value with one decimal, which is omitted if it is zero.
pub(crate) fn format_metric_value(value: f64) -> String {
    let text = format!("{value:.1}");
    text.strip_suffix(".0").map_or(text.clone(), str::to_owned)
}

pub(super) fn capitalize(label: &str) -> String {
    let mut letters = label.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}
