//! Snapshots and backfill of the `metrics` channel, for both nodes.

use futures::StreamExt as _;
use recovery::{BackfillQuery, MetricBackfill, Row, RowEventTypes};
use serde_json::{Value, json};
use types::stat::{Metric, MetricFamily};

use super::{SnapshotSource, array_field, string_field};

impl SnapshotSource<'_> {
    pub(super) async fn metric_rows(&self) -> Vec<Row> {
        let of_family = async |family: MetricFamily| {
            let (request, mut rows) = (json!({ "words": [family.info().path] }), Vec::new());
            for (node, reply) in self.call_both_nodes("ShowStats", &request).await {
                let stats = reply.iter().flat_map(|reply| array_field(reply, "stats"));
                rows.extend(stats.map(|stat| series_row(family, &node, stat)));
            }
            rows
        };
        // Limit the concurrency, because the peer accepts only a few calls at once.
        let families = futures::stream::iter(MetricFamily::ALL);
        families.map(of_family).buffered(5).concat().await
    }

    /// Reads the metric history for a backfill. Each point has the last value of its interval, as a live tick would.
    pub(in crate::web) async fn read_backfill(
        &self,
        query: &BackfillQuery,
    ) -> Option<MetricBackfill> {
        let mut past = MetricBackfill::new();
        for id in &query.metric_ids {
            let labels = query.labels.iter().flat_map(|(name, value)| [name, value]);
            let mut request = json!({
                "words": std::iter::once(id).chain(labels).collect::<Vec<_>>(),
                "since_ms": query.span.as_millis(), "points": query.max_points,
            });
            if let Some(node) = &query.node {
                request = super::with_field(request, "of_node", node.as_str());
            }
            let family = Metric::find(id)?.family;
            let reply = self.call_node(None, "QueryStats", &request).await?;
            let point =
                |it: &Value| Some((it.get("to_unix_ms")?.as_u64()?, it.get("last")?.as_f64()?));
            for history in array_field(&reply, "series") {
                let key = series_row(family, &string_field(history, "node"), history).key;
                let points = array_field(history, "points").filter_map(point);
                past.insert(key, points.collect());
            }
        }
        Some(past)
    }
}

fn series_row(family: MetricFamily, node: &str, stat: &Value) -> Row {
    let table = family.info();
    let metric = string_field(stat, "metric").replace(' ', "/");
    let id = format!("/stats/{}/{metric}", table.path);
    let labels = table.label_names.iter().zip(array_field(stat, "labels"));
    let labels: Value = labels.map(|(name, value)| (*name, value.clone())).collect();
    Row {
        key: format!("{id} {node} {labels}"),
        event_types: RowEventTypes::default(),
        data: json!({ "id": id, "node": node, "labels": labels, "value": stat.get("value") }),
    }
}
