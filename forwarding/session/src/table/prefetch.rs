//! Prefetches index entries before use.
//!
//! A new session touches three random entries in many megabytes. Taken in sequence, those cache
//! misses cost more than the rest of its setup.

use types::{FlowKey, SessionChange};

use super::SessionTable;
use crate::index::Index;

/// The number of prefetches per batch: about as many memory reads as a CPU keeps in flight.
const PREFETCH_BATCH: usize = 32;

impl SessionTable {
    /// Prefetches the index entries of keys that are about to be [looked up](Self::lookup). It affects only timing.
    pub fn prefetch_keys(&self, keys: impl Iterator<Item = FlowKey>) {
        prefetch(&self.keys, keys.map(|key| self.hash_key(&key)));
    }

    /// Prefetches the index entries of changes that are about to be [installed](Self::install). It affects only timing.
    pub fn prefetch_changes(&self, changes: &[SessionChange]) {
        let remote_changes = changes.iter().filter(|change| !self.is_own_change(change));
        let ids = remote_changes.clone().map(|it| self.hash_id(it.id()));
        prefetch(&self.ids, ids);
        let keys = remote_changes.filter_map(|change| match change {
            SessionChange::Put(record) => Some([record.forward, record.reverse]),
            SessionChange::Remove { .. } => None,
        });
        self.prefetch_keys(keys.flatten());
    }
}

/// Computes a batch of hashes before reading any entry. With hashing in between, the CPU could not overlap the reads.
fn prefetch(index: &Index, mut hashes: impl Iterator<Item = u64>) {
    let mut batch = [0; PREFETCH_BATCH];
    let mut count = PREFETCH_BATCH;
    while count == PREFETCH_BATCH {
        count = 0;
        for (batch_entry, hash) in batch.iter_mut().zip(&mut hashes) {
            *batch_entry = hash;
            count += 1;
        }
        for hash in batch.iter().take(count) {
            index.prefetch(*hash);
        }
    }
}
