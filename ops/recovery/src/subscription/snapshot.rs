//! Sends a channel's state in parts, with the log position that it reflects.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::{SnapshotTiming, Subscription, metric_series_value};
use crate::budget::WorkBudget;
use crate::encoder::merge_objects;
use crate::feed::{ChannelStore, ChannelTable};
use crate::session::Outbox;
use crate::{Channel, MetricBackfill, Role};

/// Maximum size of the rows in one snapshot part. A message is limited to 256 KiB.
const MAX_SNAPSHOT_PART_BYTES: usize = 64 << 10;

impl Subscription {
    /// Appends the pending snapshot to `out`, if the channel's table is available.
    pub(crate) fn emit_pending_snapshot(
        &mut self,
        feeds: &ChannelStore,
        out: &mut Outbox<'_>,
        budget: &mut WorkBudget,
    ) {
        if let Some(table) = feeds.tables.get(&self.topic.channel)
            && self.is_owed
            && !self.wants_past
            && budget.try_charge_for_examined_item(self.weight)
        {
            let shown = self.emit_snapshot(table, Value::Null, None, out);
            budget.charge_for_filtering_rows(table.rows.len(), self.weight);
            budget.charge_for_sending_rows(shown, self.weight);
        }
    }

    /// Appends the first metrics snapshot to `out` with its `history`, or marks the backfill as unavailable. A lagging
    /// client gets no history, which would only add to its backlog.
    pub(crate) fn emit_snapshot_with_backfill(
        &mut self,
        history: Option<&MetricBackfill>,
        feeds: &ChannelStore,
        out: &mut Outbox<'_>,
    ) {
        let Some(table) = feeds.tables.get(&self.topic.channel) else {
            return;
        };
        let history = history.filter(|_| !out.is_client_lagging());
        let status = match history {
            None => "unavailable",
            Some(_) if self.topic.backfill_query(table).is_downsampled => "thinned",
            Some(_) => "complete",
        };
        self.wants_past = false;
        self.emit_snapshot(table, json!({ "backfill": status }), history, out);
    }

    /// Appends a snapshot of `table` to `out` and returns its number of rows.
    fn emit_snapshot(
        &mut self,
        table: &ChannelTable,
        more: Value,
        history: Option<&MetricBackfill>,
        out: &mut Outbox<'_>,
    ) -> usize {
        let rows = self.matching_rows(table);
        let points = |key: &str| history?.get(key);
        let parts = split_into_parts(rows.iter().map(|row| match points(&row.key) {
            Some(points) => {
                Cow::Owned(merge_objects(row.data.clone(), json!({ "points": points })))
            }
            None => Cow::Borrowed(&row.data),
        }));
        let kind = format!("{}.snapshot", self.topic.channel.as_str());
        let id = format!("s-{}", out.next_seq());
        let mut head = merge_objects(json!({ "id": id, "parts": parts.len() }), more);
        if self.topic.channel.carries_event_log() {
            let as_of = self.cursor.min_per_stream(&table.as_of).last_bookmark();
            head = merge_objects(head, json!({ "as_of": as_of }));
        }
        for (number, items) in (1..).zip(&parts) {
            let snapshot = merge_objects(head.clone(), json!({ "part": number }));
            let fields = json!({ "snapshot": snapshot, "data": { "items": items } });
            self.snapshot_end = self.emit_event(&kind, fields, Role::Anonymous, out);
        }
        if self.topic.channel == Channel::Metrics {
            let series = rows
                .iter()
                .map(|row| (row.key.clone(), metric_series_value(row)));
            self.series = series.collect();
        }
        (self.is_owed, self.due, self.tick) = (false, SnapshotTiming::WhenBudgetAllows, None);
        self.waiting.clear();
        rows.len()
    }
}

/// Splits `items` into parts of about `MAX_SNAPSHOT_PART_BYTES` bytes. Always returns at least one part.
fn split_into_parts<'a>(items: impl Iterator<Item = Cow<'a, Value>>) -> Vec<Vec<Cow<'a, Value>>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
    for item in items {
        let length = item.to_string().len();
        if bytes + length > MAX_SNAPSHOT_PART_BYTES && !part.is_empty() {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += length;
        part.push(item);
    }
    parts.push(part);
    parts
}
