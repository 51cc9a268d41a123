//! Indexes neighbour entries by deadline and by eviction order.

use std::collections::{BTreeMap, BTreeSet};

use types::{Giid, Instant};

use crate::entry::{Entry, Key, State};

/// The neighbour entries, with indexes by deadline and by eviction order. Change entries only through
/// [`EntryTable::put`], which keeps the indexes consistent.
#[derive(Debug, Default)]
pub(crate) struct EntryTable {
    entries: BTreeMap<Key, Entry>,
    deadlines: BTreeSet<(Instant, Key)>,
    /// The resolved entries in eviction order: those learned only from requests first, then by least recent update.
    eviction_order: BTreeSet<(bool, Instant, Key)>,
}

impl EntryTable {
    pub(crate) fn get(&self, key: Key) -> Option<Entry> {
        self.entries.get(&key).copied()
    }

    pub(crate) fn put(&mut self, key: Key, entry: Entry) {
        self.remove(key);
        if let Some(deadline) = entry.deadline {
            self.deadlines.insert((deadline, key));
        }
        if entry.state.mac().is_some() {
            self.eviction_order
                .insert((entry.has_outgoing_traffic, entry.updated_at, key));
        }
        self.entries.insert(key, entry);
    }

    pub(crate) fn remove(&mut self, key: Key) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        if let Some(deadline) = entry.deadline {
            self.deadlines.remove(&(deadline, key));
        }
        self.eviction_order
            .remove(&(entry.has_outgoing_traffic, entry.updated_at, key));
        Some(entry)
    }

    pub(crate) fn next_expired(&self, now: Instant) -> Option<(Key, Entry)> {
        let (_, key) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        Some((*key, self.get(*key)?))
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// The entry to evict to make space for a new one. An entry that the router sends packets to is evicted only if
    /// `for_needed` is set.
    pub(crate) fn eviction_candidate(&self, for_needed: bool) -> Option<Key> {
        let (needed, _, key) = self.eviction_order.first()?;
        (for_needed || !needed).then_some(*key)
    }

    pub(crate) fn keys_on_interface(&self, interface: Giid) -> Vec<Key> {
        let keys = self.entries.keys();
        keys.filter(|(on, _)| *on == interface).copied().collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Key, State)> {
        self.entries.iter().map(|(key, entry)| (*key, entry.state))
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The number of entries that await their first reply.
    pub(crate) fn incomplete_count(&self) -> usize {
        self.entries.len() - self.eviction_order.len()
    }
}
