//! Data sources for subscriptions: the cluster's event log and a table per stateful channel.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Channel, Role};

/// Maximum number of event log entries kept, the same as in the cluster's event journal.
const MAX_LOG_ENTRIES: usize = 10_000;
/// Maximum number of other log streams in a bookmark (a client's resume position): the current and the previous
/// stream of two nodes.
const MAX_LOG_STREAMS_PER_BOOKMARK: usize = 4;
const MAX_STREAM_NAME_BYTES: usize = 128;
const ESTIMATED_BYTES_PER_OFFSET: usize = 12;

/// A position in the event log. Each node appends to its own log stream, so no write needs a quorum.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Position {
    /// The name of the log stream, which identifies the node that writes it. It changes at each start of the node.
    pub epoch: String,
    /// The entry's offset in its log stream. It exceeds every offset, of any stream, that the writer had seen.
    pub offset: u64,
}

/// A reader's position in each log stream. Valid on both nodes, regardless of the order in which entries arrived.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Cursor(BTreeMap<String, u64>);

impl Cursor {
    /// Advances the cursor to `position`. Returns `false` if it was already at or past it.
    pub fn advance(&mut self, position: &Position) -> bool {
        let is_unread = self.is_unread(&position.epoch, position.offset);
        if is_unread {
            self.0.insert(position.epoch.clone(), position.offset);
        }
        is_unread
    }

    pub(crate) fn bookmark_at(&self, position: &Position) -> Bookmark {
        let others = self.0.iter().filter(|(epoch, _)| **epoch != position.epoch);
        let mut others: Vec<_> = others.collect();
        others.sort_by_key(|(_, offset)| core::cmp::Reverse(**offset));
        let newest = others.into_iter().take(MAX_LOG_STREAMS_PER_BOOKMARK);
        let newest = newest.map(|(epoch, offset)| (epoch.clone(), *offset));
        Bookmark {
            position: position.clone(),
            beside: Some(Self(newest.collect())),
        }
    }

    /// The cursor that covers only the entries that both `self` and `other` have read.
    pub(crate) fn min_per_stream(&self, other: &Self) -> Self {
        let streams = self.0.iter();
        let both = streams
            .filter_map(|(epoch, offset)| Some((epoch.clone(), *offset.min(other.0.get(epoch)?))));
        Self(both.collect())
    }

    /// The resume position of the last entry read, or `None` if nothing has been read.
    pub(crate) fn last_bookmark(&self) -> Option<Bookmark> {
        let (epoch, offset) = self.0.iter().max_by_key(|(_, offset)| **offset)?;
        let (epoch, offset) = (epoch.clone(), *offset);
        Some(self.bookmark_at(&Position { epoch, offset }))
    }

    /// The cursor's approximate size in a replication batch, in bytes.
    pub(crate) fn estimated_serialized_bytes(&self) -> usize {
        let names = self.0.keys();
        names
            .map(|epoch| epoch.len() + ESTIMATED_BYTES_PER_OFFSET)
            .sum()
    }

    /// Whether the entry at `offset` in the log stream `epoch` is still unread.
    pub fn is_unread(&self, epoch: &str, offset: u64) -> bool {
        self.0.get(epoch).is_none_or(|read| *read < offset)
    }
}

/// An event log position from which a client can resume: one entry's position, and in `beside` the offsets read in the
/// other log streams.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Bookmark {
    #[serde(flatten)]
    position: Position,
    beside: Option<Cursor>,
}

impl Bookmark {
    /// Parses a client's bookmark. Rejects one larger than those the server issues, because it is stored and replicated
    /// with the subscription.
    pub(crate) fn parse(given: &Value) -> Option<Self> {
        let is_small = |Cursor(streams): &Cursor| {
            streams.len() <= MAX_LOG_STREAMS_PER_BOOKMARK
                && streams.keys().all(|it| it.len() <= MAX_STREAM_NAME_BYTES)
        };
        let bookmark = Self::deserialize(given).ok();
        bookmark.filter(|it| it.beside.as_ref().is_none_or(is_small))
    }
}

/// An entry of the event log.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry<D = Value> {
    /// The entry's position in the log.
    pub position: Position,
    /// The channels that carry the entry, each with the message type used there.
    pub event_types: Vec<(Channel, String)>,
    /// The lowest role that may read the entry.
    pub min_role: Role,
    /// The entry's payload.
    pub data: D,
}

/// A retained entry, with its payload as JSON text. A [`Value`] takes several times the memory, in many allocations.
type StoredEntry = Entry<Box<str>>;

/// One object, such as an alarm, in the state that a WebSocket client subscribes to as a channel.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// Identifies the row within its channel.
    pub key: String,
    /// The event types to emit when the row changes.
    pub event_types: RowEventTypes,
    /// The row's content, as a JSON object.
    pub data: Value,
}

/// The event types for changes to a row. An empty name suppresses the event.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RowEventTypes {
    /// The event type for a new row.
    pub added: &'static str,
    /// The event type for a modified row.
    pub changed: &'static str,
    /// The event type for a deleted row.
    pub removed: &'static str,
    /// Whether a lagging client gets only the latest of several changes to the row.
    pub sends_only_latest_change: bool,
}

/// A change to a row, as sent to clients. The row's data includes its key.
#[derive(Clone, Debug)]
pub(crate) struct RowChange {
    pub(crate) event_type: &'static str,
    pub(crate) row: Arc<Row>,
    pub(crate) is_removal: bool,
}

#[derive(Debug)]
pub(crate) struct RowDiff([Option<Arc<Row>>; 2]);

impl RowDiff {
    /// The row change as seen by a subscription with the filter `admits`. A modified row can enter or leave the filter,
    /// and is then reported as added or removed.
    pub(crate) fn change_seen_through_filter(
        &self,
        admits: impl Fn(&Row) -> bool,
    ) -> Option<RowChange> {
        let versions = self.0.each_ref();
        let visible = versions.map(|it| it.as_ref().filter(|row| admits(row)));
        let (event_type, row, is_removal) = match visible {
            [None, None] => return None,
            [None, Some(new)] => (new.event_types.added, new, false),
            [Some(_), Some(new)] => (new.event_types.changed, new, false),
            [Some(old), None] => (old.event_types.removed, old, true),
        };
        (!event_type.is_empty()).then(|| RowChange {
            event_type,
            row: Arc::clone(row),
            is_removal,
        })
    }
}

/// The current state of a channel, as rows by key.
#[derive(Debug)]
pub(crate) struct ChannelTable {
    pub(crate) rows: BTreeMap<String, Arc<Row>>,
    /// The event log position up to which the table is known to be current.
    pub(crate) as_of: Cursor,
}

#[derive(Debug, Default)]
pub(crate) struct ChannelStore {
    /// The retained log entries, in order of arrival at this node.
    log: VecDeque<StoredEntry>,
    /// The number of entries evicted from the front of `log`.
    evicted_count: usize,
    /// The cursor of a reader that has read exactly the evicted entries.
    evicted_cursor: Cursor,
    /// For each log stream, the offset and arrival index of its retained entries, both in ascending order.
    stream_offsets: BTreeMap<String, VecDeque<(u64, usize)>>,
    /// The cursor of a reader that has read every entry.
    pub(crate) end_cursor: Cursor,
    pub(crate) tables: BTreeMap<Channel, ChannelTable>,
}

impl ChannelStore {
    pub(crate) fn append_entries(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if self.end_cursor.advance(&entry.position) {
                let (epoch, offset) = (entry.position.epoch.clone(), entry.position.offset);
                let offsets = self.stream_offsets.entry(epoch).or_default();
                offsets.push_back((offset, self.evicted_count + self.log.len()));
            }
            self.log.push_back(Entry {
                position: entry.position,
                event_types: entry.event_types,
                min_role: entry.min_role,
                data: entry.data.to_string().into(),
            });
        }
        let too_many = self.log.len().saturating_sub(MAX_LOG_ENTRIES);
        for entry in self.log.drain(..too_many) {
            self.evicted_cursor.advance(&entry.position);
        }
        self.evicted_count += too_many;
        self.stream_offsets.retain(|_, offsets| {
            offsets.drain(..offsets.partition_point(|(_, number)| *number < self.evicted_count));
            !offsets.is_empty()
        });
    }

    /// The arrival index of the first entry that `cursor` has not read, or of the next entry to arrive. Uses binary
    /// search, because all sessions call this at once after a failover.
    pub(crate) fn first_unread_index(&self, cursor: &Cursor) -> usize {
        let unread = self.stream_offsets.iter().filter_map(|(epoch, offsets)| {
            offsets.get(offsets.partition_point(|(offset, _)| !cursor.is_unread(epoch, *offset)))
        });
        let first = unread.map(|(_, number)| *number).min();
        first.unwrap_or(self.evicted_count + self.log.len())
    }

    /// Whether log entries that `cursor` has not read were evicted. Ignores streams in which `cursor` has read nothing:
    /// they may have ended before the log of the session's previous node started.
    pub(crate) fn has_evicted_unread_entries(&self, cursor: &Cursor) -> bool {
        let mut started = cursor.0.iter().filter(|(_, read)| **read > 0);
        let evicted = &self.evicted_cursor.0;
        started.any(|(epoch, read)| evicted.get(epoch).is_some_and(|gone| read < gone))
    }

    /// The number of entries received so far, in units of a tenth of the log's capacity.
    pub(crate) fn entry_count_in_capacity_tenths(&self) -> usize {
        (self.evicted_count + self.log.len()) / (MAX_LOG_ENTRIES / 10)
    }

    pub(crate) const fn oldest_index(&self) -> usize {
        self.evicted_count
    }

    /// The entry with arrival index `number`, if it is retained.
    pub(crate) fn entry_at(&self, number: usize) -> Option<&StoredEntry> {
        self.log.get(number.checked_sub(self.evicted_count)?)
    }

    /// The initial cursor of a new subscription to `channel`: the position of its snapshot if it gets one, otherwise
    /// the end of the log.
    pub(crate) fn initial_cursor(&self, channel: Channel, skips_snapshot: bool) -> Cursor {
        let table = self.tables.get(&channel).filter(|_| !skips_snapshot);
        table.map_or(&self.end_cursor, |table| &table.as_of).clone()
    }

    /// The cursor for resuming at `bookmark`, and whether it is certain to miss nothing. An unknown or evicted bookmark
    /// resumes at the end of the log.
    pub(crate) fn resume_cursor(&self, bookmark: &Bookmark) -> (Cursor, bool) {
        let Position { epoch, offset } = &bookmark.position;
        // A bookmark issued by the peer may be ahead of the entries received here.
        let newest = self.end_cursor.0.get(epoch);
        let is_ahead = newest.is_some_and(|newest| newest < offset);
        let offsets = self.stream_offsets.get(epoch);
        let is_kept =
            offsets.is_some_and(|it| it.binary_search_by_key(offset, |kept| kept.0).is_ok());
        if !is_ahead && !is_kept {
            return (self.end_cursor.clone(), false);
        }
        let mut read = bookmark.beside.clone().unwrap_or_default();
        let beside = bookmark.beside.as_ref();
        let is_whole = beside.is_some_and(|it| it.0.len() < MAX_LOG_STREAMS_PER_BOOKMARK);
        read.advance(&bookmark.position);
        // Streams that did not fit in the bookmark had ended before those that did.
        let oldest = read.0.values().copied().min();
        let unnamed = oldest.filter(|_| !is_whole).unwrap_or(0);
        let position =
            |epoch: &String| (epoch.clone(), read.0.get(epoch).copied().unwrap_or(unnamed));
        let cursor = self.end_cursor.0.keys().map(position).chain(read.0.clone());
        (Cursor(cursor.collect()), beside.is_some())
    }

    /// Replaces a channel's table and returns the changed rows. Returns none if the channel had no table.
    pub(crate) fn update_table(
        &mut self,
        channel: Channel,
        rows: Vec<Row>,
        as_of: Cursor,
    ) -> Vec<RowDiff> {
        let keyed = |mut row: Row| {
            if let Some(data) = row.data.as_object_mut() {
                data.insert("key".to_owned(), row.key.clone().into());
            }
            (row.key.clone(), Arc::new(row))
        };
        let new: BTreeMap<_, _> = rows.into_iter().map(keyed).collect();
        let mut differences = Vec::new();
        if let Some(ChannelTable { rows: old, .. }) = self.tables.get(&channel) {
            let gone = old.values().filter(|row| !new.contains_key(&row.key));
            differences.extend(gone.map(|row| RowDiff([Some(Arc::clone(row)), None])));
            differences.extend(new.values().filter_map(|row| {
                let before = old.get(&row.key);
                let differs = before.is_none_or(|it| it.data != row.data);
                differs.then(|| RowDiff([before.cloned(), Some(Arc::clone(row))]))
            }));
        }
        self.tables
            .insert(channel, ChannelTable { rows: new, as_of });
        differences
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn position(stream: u8, offset: usize) -> Position {
        Position {
            epoch: stream.to_string(),
            offset: offset as u64,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn first_unread_agrees_with_a_linear_scan_of_the_log(
            evicted in 0..40_usize,
            streams in prop::collection::vec(0..4_u8, 40),
            read in prop::collection::vec((0..5_u8, prop_oneof![0..80_usize, MAX_LOG_ENTRIES..MAX_LOG_ENTRIES + 80]), 0..12),
        ) {
            let (mut feeds, mut cursor) = (ChannelStore::default(), Cursor::default());
            let entries = streams.into_iter().cycle().zip(0..MAX_LOG_ENTRIES + evicted).map(|(stream, offset)| Entry {
                position: position(stream, offset),
                event_types: Vec::new(),
                min_role: Role::Anonymous,
                data: Value::Null,
            });
            feeds.append_entries(entries.collect());
            for (stream, offset) in read {
                cursor.advance(&position(stream, offset));
            }
            let has_read = |it: &&StoredEntry| !cursor.is_unread(&it.position.epoch, it.position.offset);
            let walked = evicted + feeds.log.iter().take_while(has_read).count();
            prop_assert_eq!(feeds.first_unread_index(&cursor), walked);
            prop_assert_eq!(feeds.first_unread_index(&feeds.end_cursor), MAX_LOG_ENTRIES + evicted);
        }
    }
}
