//! Renders `show stats` and the metric catalog.

use proto::ops::{ClearStatsReply, Stat, StatsReply};
use serde_json::json;
use types::stat::{Family, Metric};

use crate::args::Rows;
use crate::render::{Table, format_timestamp, render};
use crate::view::{View, ViewOptions};

impl View for StatsReply {
    fn body(&self, options: ViewOptions) -> String {
        let values: Vec<_> = self
            .stats
            .iter()
            .map(|stat| format_metric_value(stat.value))
            .collect();
        let width = values.iter().map(String::len).max().unwrap_or(0);
        let cells = |(stat, value): (&Stat, &String)| {
            let metric = [stat.metric.clone(), self.node.clone()];
            let labels = stat.labels.iter().cloned();
            metric
                .into_iter()
                .chain(labels)
                .chain([format!("{value:>width$}")])
                .collect::<Vec<_>>()
        };
        let rows = self.stats.iter().zip(&values).map(cells);
        let rows: Vec<_> = rows.collect();
        let rows: Vec<_> = rows.iter().map(Vec::as_slice).collect();
        let labels: Vec<_> = self.labels.iter().map(|label| capitalize(label)).collect();
        let labels = labels.iter().map(String::as_str);
        let titles = ["Metric", "Node"]
            .into_iter()
            .chain(labels)
            .chain(["Value"]);
        let table = render(&titles.collect::<Vec<_>>(), &rows, options.rows);
        let cleared = self.cleared_unix_ms.map(|at| {
            format!(
                "You last cleared these counters at {}.\n",
                format_timestamp(at)
            )
        });
        titled(&self.title, &(table + &cleared.unwrap_or_default()))
    }
}

impl View for ClearStatsReply {
    fn body(&self, _: ViewOptions) -> String {
        format!(
            "Cleared {} counters of node {} for your user only.\n",
            self.counters, self.node
        )
    }
}

/// Renders `show stats` without a path: the catalog of all metrics, which needs no node.
pub(crate) fn catalog(json: bool) -> String {
    if json {
        let object = |it: Metric| {
            let (row, labels) = (it.row, it.family.table().labels);
            json!({ "id": it.id(), "kind": row.kind.as_str(), "unit": row.unit, "labels": labels, "description": row.help })
        };
        return format!(
            "{}\n",
            json!({ "metrics": Metric::all().map(object).collect::<Vec<_>>() })
        );
    }
    let page = |family: Family| {
        let table = family.table();
        let labels = table
            .labels
            .iter()
            .flat_map(|label| [" [", label, " VALUE]"])
            .collect::<String>();
        let row = |it: Metric| {
            [it.row.name, it.row.kind.as_str(), it.row.unit, it.row.help].map(str::to_owned)
        };
        let rows = Table::with_rows(
            ["Metric", "Kind", "Unit", "Description"],
            family.metrics().map(row),
        );
        titled(
            &format!("/stats/{}{labels}", table.path),
            &rows.render(Rows::All),
        )
    };
    Family::ALL.map(page).join("\n")
}

pub(super) fn titled(title: &str, body: &str) -> String {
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
