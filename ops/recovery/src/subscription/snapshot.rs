//! Sends a channel's state in parts, with the log position that it reflects.

use std::borrow::Cow;

use serde_json::{Value, json};

use super::{Due, Subscription, value};
use crate::budget::Budget;
use crate::encoder::join;
use crate::feed::{Feeds, Table};
use crate::session::Outbox;
use crate::{Backfill, Channel, Role};

/// Most bytes of rows in one part; a message has 256 KiB at most.
const PART: usize = 64 << 10;

impl Subscription {
    /// Numbers the snapshot that is owed, if the channel's state is known.
    pub(crate) fn settle(&mut self, feeds: &Feeds, out: &mut Outbox<'_>, allowance: &mut Budget) {
        if let Some(table) = feeds.tables.get(&self.topic.channel)
            && self.is_owed
            && !self.wants_past
            && allowance.look(self.weight)
        {
            let shown = self.show(table, (Value::Null, &Backfill::new()), out);
            allowance.sifted(table.rows.len(), self.weight);
            allowance.showed(shown, self.weight);
        }
    }

    /// Numbers the first snapshot of series with their `past`, or says that there is none to be had. A client that is behind
    /// gets none either: it would only pile up.
    pub(crate) fn begin_with(
        &mut self,
        past: Option<&Backfill>,
        feeds: &Feeds,
        out: &mut Outbox<'_>,
    ) {
        let Some(table) = feeds.tables.get(&self.topic.channel) else {
            return;
        };
        let past = past.filter(|_| !out.is_behind());
        let word = match past {
            None => "unavailable",
            Some(_) if self.topic.recall(table).is_thinned => "thinned",
            Some(_) => "complete",
        };
        self.wants_past = false;
        let said = json!({ "backfill": word });
        self.show(table, (said, past.unwrap_or(&Backfill::new())), out);
    }

    /// Gives how many rows it has.
    fn show(
        &mut self,
        table: &Table,
        (more, past): (Value, &Backfill),
        out: &mut Outbox<'_>,
    ) -> usize {
        let rows = self.rows(table);
        let parts = split(rows.iter().map(|row| match past.get(&row.key) {
            Some(points) => Cow::Owned(join(row.data.clone(), json!({ "points": points }))),
            None => Cow::Borrowed(&row.data),
        }));
        let kind = format!("{}.snapshot", self.topic.channel.as_str());
        let mut head = join(
            json!({ "id": format!("s-{}", out.next()), "parts": parts.len() }),
            more,
        );
        if self.topic.channel.has_log() {
            let as_of = self.cursor.earlier(&table.as_of).place();
            head = join(head, json!({ "as_of": as_of }));
        }
        for (number, items) in (1..).zip(&parts) {
            let snapshot = join(head.clone(), json!({ "part": number }));
            let fields = json!({ "snapshot": snapshot, "data": { "items": items } });
            self.snapshot_end = self.emit(&kind, fields, Role::Anonymous, out);
        }
        if self.topic.channel == Channel::Metrics {
            let series = rows.iter().map(|row| (row.key.clone(), value(row)));
            self.series = series.collect();
        }
        (self.is_owed, self.due, self.tick) = (false, Due::InTurn, None);
        self.waiting.clear();
        rows.len()
    }
}

/// One part at least.
fn split<'a>(items: impl Iterator<Item = Cow<'a, Value>>) -> Vec<Vec<Cow<'a, Value>>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
    for item in items {
        let length = item.to_string().len();
        if bytes + length > PART && !part.is_empty() {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += length;
        part.push(item);
    }
    parts.push(part);
    parts
}
