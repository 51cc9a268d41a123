//! Snapshots and backfill of the `metrics` channel, for both nodes.

use futures::StreamExt as _;
use recovery::{Backfill, BackfillQuery, Names, Row};
use serde_json::{Value, json};
use types::stat::{Family, Metric};

use super::{SnapshotSource, list, word};

impl SnapshotSource<'_> {
    pub(super) async fn metrics(&self) -> Vec<Row> {
        let of_family = async |family: Family| {
            let (asked, mut rows) = (json!({ "words": [family.table().path] }), Vec::new());
            for (node, reply) in self.both("ShowStats", &asked).await {
                let stats = reply.iter().flat_map(|reply| list(reply, "stats"));
                rows.extend(stats.map(|stat| series(family, &node, stat)));
            }
            rows
        };
        // The other node takes only so many questions at once.
        let families = futures::stream::iter(Family::ALL);
        families.map(of_family).buffered(5).concat().await
    }

    /// A point has the last value of its time, so that it is what a tick would have said.
    pub(in crate::web) async fn past(&self, recall: &BackfillQuery) -> Option<Backfill> {
        let mut past = Backfill::new();
        for id in &recall.ids {
            let labels = recall.labels.iter().flat_map(|(name, value)| [name, value]);
            let mut asked = json!({
                "words": std::iter::once(id).chain(labels).collect::<Vec<_>>(),
                "since_ms": recall.since.as_millis(), "points": recall.points,
            });
            if let Some(node) = &recall.node {
                asked = super::with(asked, "of_node", node.as_str());
            }
            let (family, reply) = (
                Metric::find(id)?.family,
                self.ask(None, "QueryStats", &asked).await?,
            );
            let point =
                |it: &Value| Some((it.get("to_unix_ms")?.as_u64()?, it.get("last")?.as_f64()?));
            for history in list(&reply, "series") {
                let key = series(family, &word(history, "node"), history).key;
                past.insert(key, list(history, "points").filter_map(point).collect());
            }
        }
        Some(past)
    }
}

fn series(family: Family, node: &str, stat: &Value) -> Row {
    let table = family.table();
    let id = format!(
        "/stats/{}/{}",
        table.path,
        word(stat, "metric").replace(' ', "/")
    );
    let labels = table.labels.iter().zip(list(stat, "labels"));
    let labels: Value = labels.map(|(name, value)| (*name, value.clone())).collect();
    Row {
        key: format!("{id} {node} {labels}"),
        names: Names::default(),
        data: json!({ "id": id, "node": node, "labels": labels, "value": stat.get("value") }),
    }
}
