//! Indexes neighbour entries by deadline and by eviction order.

use std::collections::{BTreeMap, BTreeSet};

use types::{Giid, Instant, MacAddr};

use crate::entry::{Entry, Key, State};

/// The neighbour entries, with indexes by deadline and by eviction order. Change entries only through
/// [`EntryTable::put`], which keeps the indexes consistent.
#[derive(Debug, Default)]
pub(crate) struct EntryTable {
    entries: BTreeMap<Key, Entry>,
    deadlines: BTreeSet<(Instant, Key)>,
    /// The resolved entries in eviction order: those learned only from requests first, then by least recent update.
    eviction_order: BTreeSet<(bool, Instant, Key)>,
    /// The resolved entries of each MAC address, by least recent update.
    by_mac: BTreeMap<MacAddr, BTreeSet<(Instant, Key)>>,
    /// The MAC addresses, by their number of entries.
    mac_ranking: BTreeSet<(usize, MacAddr)>,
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
        if let Some(mac) = entry.state.mac() {
            self.update_mac_index(mac, |it| it.insert((entry.updated_at, key)));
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
        if let Some(mac) = entry.state.mac() {
            self.update_mac_index(mac, |it| it.remove(&(entry.updated_at, key)));
        }
        Some(entry)
    }

    fn update_mac_index(
        &mut self,
        mac: MacAddr,
        change: impl FnOnce(&mut BTreeSet<(Instant, Key)>) -> bool,
    ) {
        let entries = self.by_mac.entry(mac).or_default();
        self.mac_ranking.remove(&(entries.len(), mac));
        change(entries);
        if entries.is_empty() {
            self.by_mac.remove(&mac);
        } else {
            self.mac_ranking.insert((entries.len(), mac));
        }
    }

    pub(crate) fn count_with_mac(&self, mac: MacAddr) -> usize {
        self.by_mac.get(&mac).map_or(0, BTreeSet::len)
    }

    pub(crate) fn next_expired(&self, now: Instant) -> Option<(Key, Entry)> {
        let (_, key) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        Some((*key, self.get(*key)?))
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// The entry to evict to make space for a new one. An entry that the router sends packets to is evicted only if
    /// `for_needed` is set, and then from a MAC address with more than `share` entries if there is one.
    pub(crate) fn eviction_candidate(&self, for_needed: bool, share: usize) -> Option<Key> {
        let (needed, _, oldest) = self.eviction_order.first()?;
        let largest = self.mac_ranking.last().filter(|it| *needed && it.0 > share);
        let of_largest = largest.and_then(|(_, mac)| self.by_mac.get(mac)?.first());
        (for_needed || !needed).then_some(of_largest.map_or(*oldest, |it| it.1))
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
