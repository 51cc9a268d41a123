//! Turns channel data into session messages by filtering, snapshots and conflation. Sequence numbers are
//! assigned afterwards, so they have no gaps.

mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::Instant;

use crate::budget::WorkBudget;
use crate::channel::Topic;
use crate::encoder::merge_objects;
use crate::feed::{ChannelStore, ChannelTable, Cursor, RowChange, RowDiff};
use crate::session::Outbox;
use crate::{Channel, Role, Row};

/// Maximum number of conflated rows held for a lagging client. Beyond this, a snapshot is sent instead.
const MAX_UNSENT_ROW_CHANGES: usize = 500;

/// When a pending snapshot is generated.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum SnapshotTiming {
    #[default]
    WhenBudgetAllows,
    /// The snapshot is generated only while a client is attached. This is for a snapshot that replaces dropped changes:
    /// generating one at each table update would evict useful messages from a detached session's cache.
    WhenAttached,
}

/// A session's subscription to one topic. Only the state that the peer needs to resume it is serialised; the rest is
/// reset there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Subscription {
    pub(crate) id: String,
    pub(crate) topic: Topic,
    /// The size of `topic` as JSON, in bytes.
    pub(crate) weight: usize,
    cursor: Cursor,
    /// Whether a snapshot must be sent before any other message.
    pub(crate) is_owed: bool,
    #[serde(skip)]
    due: SnapshotTiming,
    /// Whether the snapshot is waiting for its metric history (backfill).
    #[serde(default)]
    pub(crate) wants_past: bool,
    /// Whether log entries before `cursor` may not have reached the client, so that a `log.gap` event is due.
    is_broken: bool,
    /// The sequence number of the last part of the latest snapshot.
    pub(crate) snapshot_end: u64,
    /// When the client last requested a snapshot.
    #[serde(skip)]
    pub(crate) asked_at: Option<Instant>,
    /// The index of the next entry to examine in this node's log; `None` before the first read.
    #[serde(skip)]
    next: Option<usize>,
    /// The latest unsent change of each row, and the number of changes that it replaced.
    #[serde(skip)]
    waiting: BTreeMap<String, (RowChange, u64)>,
    /// For metrics: the series in snapshot order, each with the last value sent.
    #[serde(skip)]
    series: Vec<(String, Value)>,
    /// For metrics: the timestamp of the pending tick, and the number of ticks that it replaced.
    #[serde(skip)]
    tick: Option<(u64, u64)>,
}

impl Subscription {
    pub(crate) fn new(id: String, topic: Topic, cursor: Cursor, skips_snapshot: bool) -> Self {
        Self {
            id,
            is_owed: topic.channel.has_snapshot() && !skips_snapshot,
            wants_past: topic.backfill_span().is_some() && !skips_snapshot,
            weight: topic.json_len(),
            due: SnapshotTiming::WhenBudgetAllows,
            is_broken: false,
            topic,
            cursor,
            snapshot_end: 0,
            asked_at: None,
            next: None,
            waiting: BTreeMap::new(),
            series: Vec::new(),
            tick: None,
        }
    }

    /// Resets the subscription after a move from the peer. It gets a new snapshot, because the nodes sample channel
    /// state at different times.
    pub(crate) fn reset_after_handover(self, feeds: &ChannelStore) -> Self {
        Self {
            is_broken: self.is_broken || feeds.has_evicted_unread_entries(&self.cursor),
            wants_past: self.wants_past,
            ..Self::new(self.id, self.topic, self.cursor, false)
        }
    }

    pub(crate) fn estimated_replication_bytes(&self) -> usize {
        self.weight + self.cursor.estimated_serialized_bytes()
    }

    /// Records that the client missed messages, so that it gets a new snapshot and a gap event.
    pub(crate) const fn mark_messages_missed(&mut self) {
        (self.is_owed, self.is_broken) = (self.topic.channel.has_snapshot(), true);
    }

    /// Processes the changed rows of the channel's table. If the session's other subscriptions have spent the `budget`,
    /// schedules a snapshot instead.
    pub(crate) fn handle_row_changes(
        &mut self,
        differences: &[RowDiff],
        out: &mut Outbox<'_>,
        budget: &mut WorkBudget,
    ) {
        if self.is_owed {
            return;
        }
        if self.topic.channel == Channel::Metrics {
            let every = self.topic.metrics_interval_s() * 1_000;
            let t = out.encoder.now.unix_ms / 5_000 * 5_000;
            if t.is_multiple_of(every) {
                let is_conflated = self.tick.is_some();
                out.encoder.counts.add(Channel::Metrics, 0, is_conflated);
                self.tick = Some((t, self.tick.map_or(0, |(_, replaced)| replaced + 1)));
            }
            return;
        }
        if budget.is_spent() {
            return self.schedule_snapshot();
        }
        budget.charge_for_filtering_rows(differences.len(), self.weight);
        for difference in differences {
            let Some(change) =
                difference.change_seen_through_filter(|row| self.topic.matches(&row.data))
            else {
                continue;
            };
            let before = self.waiting.remove(&change.row.key);
            let replaced = before.map_or(0, |(_, replaced)| replaced + 1);
            out.encoder.counts.add(self.topic.channel, 0, replaced > 0);
            if change.row.event_types.sends_only_latest_change
                && (out.is_client_lagging() || !budget.try_charge_for_examined_item(self.weight))
            {
                self.waiting
                    .insert(change.row.key.clone(), (change, replaced));
            } else {
                self.emit_change(&change, replaced, out);
                budget.charge_message(self.weight);
            }
            if self.waiting.len() > MAX_UNSENT_ROW_CHANGES {
                return self.schedule_snapshot();
            }
        }
    }

    fn schedule_snapshot(&mut self) {
        self.waiting.clear();
        (self.is_owed, self.due) = (true, SnapshotTiming::WhenAttached);
    }

    /// Appends the subscription's pending messages to `out` until the client lags or `budget` is spent. Unread log
    /// entries stay in the log.
    pub(crate) fn enqueue_pending_messages(
        &mut self,
        feeds: &ChannelStore,
        out: &mut Outbox<'_>,
        budget: &mut WorkBudget,
    ) {
        let table = feeds.tables.get(&self.topic.channel);
        if let Some(table) = table.filter(|_| !out.is_client_lagging()) {
            if self.tick.is_some() && budget.try_charge_for_examined_item(self.weight) {
                self.emit_pending_metric_values(table, out);
                budget.charge_for_filtering_rows(table.rows.len(), self.weight);
                budget.charge_for_sending_rows(self.series.len(), self.weight);
            }
            if self.due == SnapshotTiming::WhenBudgetAllows || out.has_client() {
                self.emit_pending_snapshot(feeds, out, budget);
            }
        }
        if self.is_owed {
            return;
        }
        while !out.is_client_lagging()
            && let Some(first) = self.waiting.first_entry()
            && budget.try_charge_for_examined_item(self.weight)
        {
            let (change, replaced) = first.remove();
            self.emit_change(&change, replaced, out);
            budget.charge_message(self.weight);
        }
        self.emit_log_entries(feeds, out, budget);
    }

    /// Appends the unread entries of the channel's log to `out`, if the channel has a log.
    pub(crate) fn emit_log_entries(
        &mut self,
        feeds: &ChannelStore,
        out: &mut Outbox<'_>,
        budget: &mut WorkBudget,
    ) {
        if !self.topic.channel.carries_event_log() {
            return;
        }
        let first_unread = || feeds.first_unread_index(&self.cursor);
        let mut next = self.next.unwrap_or_else(first_unread);
        if (self.is_broken || next < feeds.oldest_index())
            && budget.try_charge_for_examined_item(self.weight)
        {
            self.is_broken = false;
            self.emit_event("log.gap", json!({ "data": {} }), Role::Anonymous, out);
            next = next.max(feeds.oldest_index());
        }
        while !out.is_client_lagging()
            && let Some(entry) = feeds.entry_at(next)
            && budget.try_charge_for_examined_item(self.weight)
        {
            next += 1;
            let mut types = entry.event_types.iter();
            let kind = types.find(|it| it.0 == self.topic.channel);
            if self.cursor.advance(&entry.position)
                && let Some((_, kind)) = kind
                && entry.min_role <= out.role
                && let Ok(data) = serde_json::from_str::<Value>(&entry.data)
            {
                if !self.topic.matches(&data) {
                    budget.charge_for_filtered_entry();
                    continue;
                }
                let position = self.cursor.bookmark_at(&entry.position);
                let fields = Value::from_iter([("position", json!(position)), ("data", data)]);
                self.emit_event(kind, fields, entry.min_role, out);
                budget.charge_message(self.weight);
            }
        }
        self.next = Some(next);
    }

    /// Sends the pending metrics tick. A new series schedules a snapshot instead; a removed series has the value
    /// `null`.
    fn emit_pending_metric_values(&mut self, table: &ChannelTable, out: &mut Outbox<'_>) {
        let Some((t, replaced)) = self.tick.take() else {
            return;
        };
        let keys = self.series.iter().map(|(key, _)| key);
        let known = keys.filter(|key| table.rows.contains_key(*key)).count();
        if self.matching_rows(table).len() > known {
            self.is_owed = true;
            return;
        }
        let mode = self.topic.query.get("mode");
        let sends_all = mode.is_none_or(|mode| mode == "sample");
        let mut points = Vec::new();
        for (index, (key, last_sent)) in self.series.iter_mut().enumerate() {
            let row = table.rows.get(key);
            let now = row.map_or(Value::Null, |row| metric_series_value(row));
            if sends_all || now != *last_sent {
                points.push(json!([index, now]));
                *last_sent = now;
            }
        }
        if sends_all || !points.is_empty() {
            let data = json!({ "data": { "t": t, "interval_s": self.topic.metrics_interval_s(), "points": points } });
            let fields = merge_objects(data, skipped_update_count_json(replaced));
            self.emit_event("metrics.tick", fields, Role::Anonymous, out);
        }
    }

    fn matching_rows<'a>(&self, table: &'a ChannelTable) -> Vec<&'a Arc<Row>> {
        let rows = table.rows.values();
        rows.filter(|row| self.topic.matches(&row.data)).collect()
    }

    fn emit_change(&self, change: &RowChange, replaced: u64, out: &mut Outbox<'_>) {
        let gone = change.is_removal.then(|| json!({ "removed": true }));
        let data = merge_objects(change.row.data.clone(), gone.unwrap_or_default());
        let fields = json!({ "data": data });
        let fields = merge_objects(fields, skipped_update_count_json(replaced));
        self.emit_event(change.event_type, fields, Role::Anonymous, out);
    }

    /// Appends an event of this subscription to `out` and returns its sequence number. Reading it requires both `role`
    /// and the channel's role.
    fn emit_event(&self, kind: &str, fields: Value, role: Role, out: &mut Outbox<'_>) -> u64 {
        let head = json!({ "kind": "event", "type": kind, "subscription": self.topic });
        let body = merge_objects(head, fields);
        out.encoder.counts.add(self.topic.channel, 1, false);
        out.enqueue(&body, role.max(self.topic.channel.required_role()))
    }
}

fn metric_series_value(series: &Row) -> Value {
    series.data.get("value").cloned().unwrap_or_default()
}

fn skipped_update_count_json(replaced: u64) -> Value {
    if replaced > 0 {
        json!({ "conflated": replaced })
    } else {
        Value::Null
    }
}
