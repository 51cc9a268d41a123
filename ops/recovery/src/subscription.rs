//! Turns channel data into session messages by filtering, snapshots and conflation. Sequence numbers are
//! assigned afterwards, so they have no gaps.

mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::Instant;

use crate::budget::Budget;
use crate::channel::Topic;
use crate::encoder::join;
use crate::feed::{Change, Cursor, Difference, Feeds, Table};
use crate::session::Outbox;
use crate::{Channel, Role, Row};

/// Most rows that wait for a client that is behind; with more, a snapshot is shorter.
const WAITING: usize = 500;

/// When a snapshot that is owed is made.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Due {
    #[default]
    InTurn,
    /// It stands for changes. Without a client, one at each look would only push what matters out of the cache.
    WithClient,
}

/// A subscription. Only the state that the peer needs to resume it is serialised; the rest is reset there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Subscription {
    pub(crate) id: String,
    pub(crate) topic: Topic,
    /// Of that.
    pub(crate) weight: usize,
    cursor: Cursor,
    /// A snapshot is to come before anything else.
    pub(crate) is_owed: bool,
    #[serde(skip)]
    due: Due,
    /// That is to have the past of its series, which has not come yet.
    #[serde(default)]
    pub(crate) wants_past: bool,
    /// Entries that it has passed may not have reached the client, which is to be told.
    is_broken: bool,
    /// The number of the last part of the last one.
    pub(crate) snapshot_end: u64,
    /// When the client has last asked for one.
    #[serde(skip)]
    pub(crate) asked_at: Option<Instant>,
    /// The next entry of this node's log to look at, once it has looked at any.
    #[serde(skip)]
    next: Option<usize>,
    /// The newest change of each row, and how many it has replaced.
    #[serde(skip)]
    waiting: BTreeMap<String, (Change, u64)>,
    /// Of metrics: the series in the order of the snapshot, each with the value that was told last.
    #[serde(skip)]
    series: Vec<(String, Value)>,
    /// Of metrics: a tick that is due, by its time, and how many it has replaced.
    #[serde(skip)]
    tick: Option<(u64, u64)>,
}

impl Subscription {
    pub(crate) fn new(id: String, topic: Topic, cursor: Cursor, skips_snapshot: bool) -> Self {
        Self {
            id,
            is_owed: topic.channel.has_snapshot() && !skips_snapshot,
            wants_past: topic.backfill().is_some() && !skips_snapshot,
            weight: topic.weight(),
            due: Due::InTurn,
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

    /// The same at another node, which has seen the channel's state at other moments.
    pub(crate) fn moved(mut self, feeds: &Feeds) -> Self {
        // In an earlier version these had no log, and nobody kept a place in it.
        let was_a_state = matches!(
            self.topic.channel,
            Channel::Vrrp | Channel::Cluster | Channel::Interfaces
        );
        if was_a_state && self.cursor == Cursor::default() {
            self.cursor = feeds.start(self.topic.channel, false);
        }
        Self {
            is_broken: self.is_broken || feeds.has_forgotten(&self.cursor),
            wants_past: self.wants_past,
            ..Self::new(self.id, self.topic, self.cursor, false)
        }
    }

    /// About its bytes in a shipment.
    pub(crate) fn shipped_weight(&self) -> usize {
        self.weight + self.cursor.weight()
    }

    /// The client has not got all that was numbered for it.
    pub(crate) const fn break_off(&mut self) {
        (self.is_owed, self.is_broken) = (self.topic.channel.has_snapshot(), true);
    }

    /// Takes what has changed in its channel's table. If the session's other subscriptions have spent the `allowance` on that,
    /// a snapshot in its turn stands for it.
    pub(crate) fn hear(
        &mut self,
        differences: &[Difference],
        out: &mut Outbox<'_>,
        allowance: &mut Budget,
    ) {
        if self.is_owed {
            return;
        }
        if self.topic.channel == Channel::Metrics {
            let (every, t) = (
                self.topic.interval_s() * 1_000,
                out.press.now.unix_ms / 5_000 * 5_000,
            );
            if t.is_multiple_of(every) {
                out.press
                    .counts
                    .add(Channel::Metrics, 0, self.tick.is_some());
                self.tick = Some((t, self.tick.map_or(0, |(_, replaced)| replaced + 1)));
            }
            return;
        }
        if allowance.is_spent() {
            return self.owe();
        }
        allowance.sifted(differences.len(), self.weight);
        for difference in differences {
            let Some(change) = difference.seen(|row| self.topic.admits(&row.data)) else {
                continue;
            };
            let before = self
                .waiting
                .remove(&change.row.key)
                .map(|(_, replaced)| replaced + 1);
            out.press
                .counts
                .add(self.topic.channel, 0, before.is_some());
            if change.row.names.is_conflated && (out.is_behind() || !allowance.look(self.weight)) {
                self.waiting
                    .insert(change.row.key.clone(), (change, before.unwrap_or(0)));
            } else {
                self.tell(&change, before.unwrap_or(0), out);
                allowance.told(self.weight);
            }
            if self.waiting.len() > WAITING {
                return self.owe();
            }
        }
    }

    fn owe(&mut self) {
        self.waiting.clear();
        (self.is_owed, self.due) = (true, Due::WithClient);
    }

    /// Numbers what is due, for as long as the client keeps up. The log waits where it is, and loses nothing.
    pub(crate) fn pump(&mut self, feeds: &Feeds, out: &mut Outbox<'_>, allowance: &mut Budget) {
        let table = feeds.tables.get(&self.topic.channel);
        if let Some(table) = table.filter(|_| !out.is_behind()) {
            if self.tick.is_some() && allowance.look(self.weight) {
                self.sample(table, out);
                allowance.sifted(table.rows.len(), self.weight);
                allowance.showed(self.series.len(), self.weight);
            }
            if self.due == Due::InTurn || out.has_client() {
                self.settle(feeds, out, allowance);
            }
        }
        if self.is_owed {
            return;
        }
        while !out.is_behind()
            && let Some(first) = self.waiting.first_entry()
            && allowance.look(self.weight)
        {
            let (change, replaced) = first.remove();
            self.tell(&change, replaced, out);
            allowance.told(self.weight);
        }
        self.read(feeds, out, allowance);
    }

    /// Numbers what is new in its channel's log, if that has one.
    pub(crate) fn read(&mut self, feeds: &Feeds, out: &mut Outbox<'_>, allowance: &mut Budget) {
        if !self.topic.channel.has_log() {
            return;
        }
        let mut next = self
            .next
            .unwrap_or_else(|| feeds.first_unread(&self.cursor));
        if (self.is_broken || next < feeds.first()) && allowance.look(self.weight) {
            self.is_broken = false;
            self.emit("log.gap", json!({ "data": {} }), Role::Anonymous, out);
            next = next.max(feeds.first());
        }
        while !out.is_behind()
            && let Some(entry) = feeds.entry(next)
            && allowance.look(self.weight)
        {
            next += 1;
            let kind = entry
                .types
                .iter()
                .find(|(channel, _)| *channel == self.topic.channel);
            if self.cursor.pass(&entry.position)
                && let Some((_, kind)) = kind
                && entry.role <= out.role
                && self.topic.admits(&entry.data)
            {
                self.emit(
                    kind,
                    json!({ "position": self.cursor.bookmark(&entry.position), "data": entry.data }),
                    entry.role,
                    out,
                );
                allowance.told(self.weight);
            }
        }
        self.next = Some(next);
    }

    /// A series that the client does not know makes a new snapshot due; one that has gone is `null`.
    fn sample(&mut self, table: &Table, out: &mut Outbox<'_>) {
        let Some((t, replaced)) = self.tick.take() else {
            return;
        };
        let known = self
            .series
            .iter()
            .filter(|(key, _)| table.rows.contains_key(key))
            .count();
        if self.rows(table).len() > known {
            self.is_owed = true;
            return;
        }
        let tells_all = self
            .topic
            .query
            .get("mode")
            .is_none_or(|mode| mode == "sample");
        let mut points = Vec::new();
        for (index, (key, told)) in self.series.iter_mut().enumerate() {
            let now = table
                .rows
                .get(key)
                .map(|row| value(row))
                .unwrap_or_default();
            if tells_all || now != *told {
                points.push(json!([index, now]));
                *told = now;
            }
        }
        if tells_all || !points.is_empty() {
            let data = json!({ "data": { "t": t, "interval_s": self.topic.interval_s(), "points": points } });
            self.emit(
                "metrics.tick",
                join(data, conflated(replaced)),
                Role::Anonymous,
                out,
            );
        }
    }

    fn rows<'a>(&self, table: &'a Table) -> Vec<&'a Arc<Row>> {
        table
            .rows
            .values()
            .filter(|row| self.topic.admits(&row.data))
            .collect()
    }

    fn tell(&self, change: &Change, replaced: u64, out: &mut Outbox<'_>) {
        let gone = if change.is_removal {
            json!({ "removed": true })
        } else {
            Value::Null
        };
        let fields = json!({ "data": join(change.row.data.clone(), gone) });
        self.emit(
            change.kind,
            join(fields, conflated(replaced)),
            Role::Anonymous,
            out,
        );
    }

    /// It is for who has `role`, and the channel's.
    fn emit(&self, kind: &str, fields: Value, role: Role, out: &mut Outbox<'_>) -> u64 {
        let body = join(
            json!({ "kind": "event", "type": kind, "subscription": self.topic }),
            fields,
        );
        out.press.counts.add(self.topic.channel, 1, false);
        out.number(&body, role.max(self.topic.channel.role()))
    }
}

fn value(series: &Row) -> Value {
    series.data.get("value").cloned().unwrap_or_default()
}

fn conflated(replaced: u64) -> Value {
    if replaced > 0 {
        json!({ "conflated": replaced })
    } else {
        Value::Null
    }
}
