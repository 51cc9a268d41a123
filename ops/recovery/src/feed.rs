//! Data sources for subscriptions: the cluster's event log and a table per stateful channel.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Channel, Role};

/// Entries that are kept, as in the cluster's journal.
const LOG: usize = 10_000;
/// Most other strands in a bookmark: the present and the last life of two nodes.
const BESIDE: usize = 4;
/// Most bytes of a strand's name, and about those of its offset with the punctuation.
const NAME: usize = 128;
const OFFSET: usize = 12;

/// A position in the log. Each node incarnation writes its own strand (sequence of entries), so no write
/// needs a quorum.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Position {
    /// The strand.
    pub epoch: String,
    /// Grows along it, and is above all that its author knew.
    pub offset: u64,
}

/// A reader's position in each strand. Valid on both nodes, regardless of the order in which entries arrived.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Cursor(BTreeMap<String, u64>);

impl Cursor {
    /// Moves on to `position`; whether that was news.
    pub fn pass(&mut self, position: &Position) -> bool {
        let is_news = self.is_before(&position.epoch, position.offset);
        if is_news {
            self.0.insert(position.epoch.clone(), position.offset);
        }
        is_news
    }

    pub(crate) fn bookmark(&self, position: &Position) -> Bookmark {
        let mut others: Vec<_> = self
            .0
            .iter()
            .filter(|(epoch, _)| **epoch != position.epoch)
            .collect();
        others.sort_by_key(|(_, offset)| core::cmp::Reverse(**offset));
        let newest = others
            .into_iter()
            .take(BESIDE)
            .map(|(epoch, offset)| (epoch.clone(), *offset));
        Bookmark {
            position: position.clone(),
            beside: Some(Self(newest.collect())),
        }
    }

    /// Of somebody who has read what both have.
    pub(crate) fn earlier(&self, other: &Self) -> Self {
        let both = self
            .0
            .iter()
            .filter_map(|(epoch, offset)| Some((epoch.clone(), *offset.min(other.0.get(epoch)?))));
        Self(both.collect())
    }

    /// Its bookmark at the last entry that was read; `None` before the first.
    pub(crate) fn place(&self) -> Option<Bookmark> {
        let (epoch, offset) = self.0.iter().max_by_key(|(_, offset)| **offset)?;
        Some(self.bookmark(&Position {
            epoch: epoch.clone(),
            offset: *offset,
        }))
    }

    /// About its bytes in a shipment.
    pub(crate) fn weight(&self) -> usize {
        self.0.keys().map(|epoch| epoch.len() + OFFSET).sum()
    }

    /// Whether that place is still to come.
    pub fn is_before(&self, epoch: &str, offset: u64) -> bool {
        self.0.get(epoch).is_none_or(|read| *read < offset)
    }
}

/// A position as a client gets it and gives it back: with how far it had read in the other strands by then.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Bookmark {
    #[serde(flatten)]
    position: Position,
    beside: Option<Cursor>,
}

impl Bookmark {
    /// Reads a client's. Its strands are kept and shipped with a subscription, so it is no larger than those that are given out.
    pub(crate) fn read(given: &Value) -> Option<Self> {
        let is_small = |Cursor(strands): &Cursor| {
            strands.len() <= BESIDE && strands.keys().all(|epoch| epoch.len() <= NAME)
        };
        Self::deserialize(given)
            .ok()
            .filter(|it| it.beside.as_ref().is_none_or(is_small))
    }
}

/// An entry of the event log.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// Where it stands.
    pub position: Position,
    /// The channels that it comes on, each with the type that it has there.
    pub types: Vec<(Channel, String)>,
    /// Who may read it.
    pub role: Role,
    /// What it says.
    pub data: Value,
}

/// A row of a channel's current state.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// Tells it from the others of its channel.
    pub key: String,
    /// What is said when it changes.
    pub names: Names,
    /// An object.
    pub data: Value,
}

/// The event types for changes to a row. An empty name suppresses the event.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Names {
    /// It is new.
    pub added: &'static str,
    /// It is different.
    pub changed: &'static str,
    /// It has gone.
    pub removed: &'static str,
    /// A client that is behind gets only the last of several.
    pub is_conflated: bool,
}

/// A row as clients see it: with its key.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) kind: &'static str,
    pub(crate) row: Arc<Row>,
    pub(crate) is_removal: bool,
}

/// A row at two looks; at one of them it may be missing.
#[derive(Debug)]
pub(crate) struct Difference([Option<Arc<Row>>; 2]);

impl Difference {
    /// What is said of it to a subscription that `admits` only some rows: a changed field can bring one into view, or take it out.
    pub(crate) fn seen(&self, admits: impl Fn(&Row) -> bool) -> Option<Change> {
        let visible = self
            .0
            .each_ref()
            .map(|it| it.as_ref().filter(|row| admits(row)));
        let (kind, row, is_removal) = match visible {
            [None, None] => return None,
            [None, Some(new)] => (new.names.added, new, false),
            [Some(_), Some(new)] => (new.names.changed, new, false),
            [Some(old), None] => (old.names.removed, old, true),
        };
        (!kind.is_empty()).then(|| Change {
            kind,
            row: Arc::clone(row),
            is_removal,
        })
    }
}

/// A channel's state.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) rows: BTreeMap<String, Arc<Row>>,
    /// The log up to here has gone into it, and maybe more.
    pub(crate) as_of: Cursor,
}

#[derive(Debug, Default)]
pub(crate) struct Feeds {
    /// In the order in which they have come here.
    log: VecDeque<Entry>,
    /// How many have left its front.
    forgotten: usize,
    /// Of somebody who has read just those.
    front: Cursor,
    /// Of each strand in the log, its entries' offsets and numbers: both grow.
    strands: BTreeMap<String, VecDeque<(u64, usize)>>,
    /// Of somebody who has read all.
    pub(crate) end: Cursor,
    pub(crate) tables: BTreeMap<Channel, Table>,
}

impl Feeds {
    pub(crate) fn log(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if self.end.pass(&entry.position) {
                let strand = self.strands.entry(entry.position.epoch.clone());
                let number = self.forgotten + self.log.len();
                strand
                    .or_default()
                    .push_back((entry.position.offset, number));
            }
            self.log.push_back(entry);
        }
        let too_many = self.log.len().saturating_sub(LOG);
        for entry in self.log.drain(..too_many) {
            self.front.pass(&entry.position);
        }
        self.forgotten += too_many;
        self.strands.retain(|_, strand| {
            strand.drain(..strand.partition_point(|(_, number)| *number < self.forgotten));
            !strand.is_empty()
        });
    }

    /// The number of the first entry that is news to `cursor`, or of the next one to come. After a failover all sessions ask at
    /// once, so it does not walk the log.
    pub(crate) fn first_unread(&self, cursor: &Cursor) -> usize {
        let unread = self.strands.iter().filter_map(|(epoch, strand)| {
            strand.get(strand.partition_point(|(offset, _)| !cursor.is_before(epoch, *offset)))
        });
        let first = unread.map(|(_, number)| *number).min();
        first.unwrap_or(self.forgotten + self.log.len())
    }

    /// Whether entries that are news to `cursor` have left the log. Strands of which it has read nothing do not count: they may
    /// have ended before the log of the node that it comes from began.
    pub(crate) fn has_forgotten(&self, cursor: &Cursor) -> bool {
        let mut begun = cursor.0.iter().filter(|(_, read)| **read > 0);
        begun.any(|(epoch, read)| self.front.0.get(epoch).is_some_and(|gone| read < gone))
    }

    /// How often a tenth of the log has been filled.
    pub(crate) fn tenths(&self) -> usize {
        (self.forgotten + self.log.len()) / (LOG / 10)
    }

    /// The number of the oldest entry that is kept.
    pub(crate) const fn first(&self) -> usize {
        self.forgotten
    }

    /// The entry that was the `number`th to come.
    pub(crate) fn entry(&self, number: usize) -> Option<&Entry> {
        self.log.get(number.checked_sub(self.forgotten)?)
    }

    /// Where a new subscription to `channel` begins: behind what its snapshot has, if it gets one.
    pub(crate) fn start(&self, channel: Channel, skips_snapshot: bool) -> Cursor {
        let table = self.tables.get(&channel).filter(|_| !skips_snapshot);
        table.map_or(&self.end, |table| &table.as_of).clone()
    }

    /// The cursor of somebody who has read up to `bookmark`, and whether that is sure to miss nothing. If it is foreign or
    /// forgotten, nothing old is to come.
    pub(crate) fn resume(&self, bookmark: &Bookmark) -> (Cursor, bool) {
        let Position { epoch, offset } = &bookmark.position;
        // One of the other node may be ahead of what has come here.
        let is_ahead = self.end.0.get(epoch).is_some_and(|newest| newest < offset);
        let is_kept = self.strands.get(epoch).is_some_and(|strand| {
            strand
                .binary_search_by_key(offset, |(kept, _)| *kept)
                .is_ok()
        });
        if !is_ahead && !is_kept {
            return (self.end.clone(), false);
        }
        let mut read = bookmark.beside.clone().unwrap_or_default();
        let is_whole = bookmark
            .beside
            .as_ref()
            .is_some_and(|it| it.0.len() < BESIDE);
        read.pass(&bookmark.position);
        // Strands that found no room in it had ended before those that did.
        let unnamed = if is_whole {
            0
        } else {
            read.0.values().copied().min().unwrap_or(0)
        };
        let cursor = self
            .end
            .0
            .keys()
            .map(|epoch| (epoch.clone(), read.0.get(epoch).copied().unwrap_or(unnamed)));
        (
            Cursor(cursor.chain(read.0.clone()).collect()),
            bookmark.beside.is_some(),
        )
    }

    /// Takes a channel's new state, and gives what has changed; nothing, if there was no old one.
    pub(crate) fn look(
        &mut self,
        channel: Channel,
        rows: Vec<Row>,
        as_of: Cursor,
    ) -> Vec<Difference> {
        let keyed = |mut row: Row| {
            if let Some(data) = row.data.as_object_mut() {
                data.insert("key".to_owned(), row.key.clone().into());
            }
            (row.key.clone(), Arc::new(row))
        };
        let new: BTreeMap<_, _> = rows.into_iter().map(keyed).collect();
        let mut differences = Vec::new();
        if let Some(Table { rows: old, .. }) = self.tables.get(&channel) {
            let gone = old.values().filter(|row| !new.contains_key(&row.key));
            differences.extend(gone.map(|row| Difference([Some(Arc::clone(row)), None])));
            differences.extend(new.values().filter_map(|row| {
                let before = old.get(&row.key);
                let differs = before.is_none_or(|it| it.data != row.data);
                differs.then(|| Difference([before.cloned(), Some(Arc::clone(row))]))
            }));
        }
        self.tables.insert(channel, Table { rows: new, as_of });
        differences
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn position(strand: u8, offset: usize) -> Position {
        Position {
            epoch: strand.to_string(),
            offset: offset as u64,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_first_unread_entry_is_where_a_walk_would_find_it(
            forgotten in 0..40_usize,
            strands in prop::collection::vec(0..4_u8, 40),
            read in prop::collection::vec((0..5_u8, prop_oneof![0..80_usize, LOG..LOG + 80]), 0..12),
        ) {
            let (mut feeds, mut cursor) = (Feeds::default(), Cursor::default());
            let entries = strands.into_iter().cycle().zip(0..LOG + forgotten).map(|(strand, offset)| Entry {
                position: position(strand, offset),
                types: Vec::new(),
                role: Role::Anonymous,
                data: Value::Null,
            });
            feeds.log(entries.collect());
            for (strand, offset) in read {
                cursor.pass(&position(strand, offset));
            }
            let has_read = |it: &&Entry| !cursor.is_before(&it.position.epoch, it.position.offset);
            let walked = forgotten + feeds.log.iter().take_while(has_read).count();
            prop_assert_eq!(feeds.first_unread(&cursor), walked);
            prop_assert_eq!(feeds.first_unread(&feeds.end), LOG + forgotten);
        }
    }
}
