//! Prefaults the index memory at startup and prefetches entries before use.
//!
//! A new session touches three random entries in many megabytes. Taken in sequence, those cache
//! misses cost more than the rest of its setup.

use types::{FlowKey, SessionChange};

use super::{MOST_SESSIONS, Table};
use crate::index::Index;

/// About as many reads of memory as a processor has under way.
const AT_ONCE: usize = 32;

impl Table {
    /// These keys are about to be [looked up](Table::lookup). Changes nothing but how long that takes.
    pub fn prefetch_keys(&self, keys: impl Iterator<Item = FlowKey>) {
        prefetch(&self.keys, keys.map(|key| self.hash_key(&key)));
    }

    /// These changes are about to be [installed](Table::install). Changes nothing but how long that takes.
    pub fn prefetch_changes(&self, changes: &[SessionChange]) {
        let news = changes.iter().filter(|change| !self.is_echo(change));
        prefetch(
            &self.ids,
            news.clone().map(|change| self.hash_id(change.id())),
        );
        let keys = news.filter_map(|change| match change {
            SessionChange::Put(record) => Some([record.forward, record.reverse]),
            SessionChange::Remove { .. } => None,
        });
        self.prefetch_keys(keys.flatten());
    }

    /// Takes the memory for finding sessions before there are packets; 48 MiB for a million of them, some milliseconds.
    #[must_use]
    pub fn warmed_up(mut self) -> Self {
        self.keys.warm_up();
        self.ids.warm_up();
        self
    }

    /// Bytes of memory that it takes to find `max_sessions`, however many there are.
    pub fn index_bytes(max_sessions: usize) -> usize {
        let limit = max_sessions.min(MOST_SESSIONS);
        Index::bytes(limit * 2) + Index::bytes(limit)
    }
}

/// Hashes first and reads then: with work between them the processor would not see the next read while it waits for one.
fn prefetch(index: &Index, mut hashes: impl Iterator<Item = u64>) {
    let mut some = [0; AT_ONCE];
    let mut count = AT_ONCE;
    while count == AT_ONCE {
        count = 0;
        for (place, hash) in some.iter_mut().zip(&mut hashes) {
            *place = hash;
            count += 1;
        }
        for hash in some.iter().take(count) {
            index.prefetch(*hash);
        }
    }
}
