//! Prefetches index entries before use.
//!
//! A new session touches three random entries in many megabytes. Taken in sequence, those cache
//! misses cost more than the rest of its setup.

use types::{FlowKey, SessionChange};

use super::SessionTable;
use crate::index::HashIndex;

/// The number of index entries prefetched together: about as many memory reads as a CPU keeps in flight.
const INDEX_ENTRIES_PER_PREFETCH: usize = 32;

impl SessionTable {
    /// Prefetches the index entries of keys that are about to be [looked up](Self::lookup). It affects only timing.
    pub fn prefetch_keys(&self, keys: impl Iterator<Item = FlowKey>) {
        prefetch_entries(&self.key_index, keys.map(|key| self.hash_key(&key)));
    }

    /// Prefetches the index entries of changes that are about to be [installed](Self::apply_replicated_change). It affects only timing.
    pub fn prefetch_changes(&self, changes: &[SessionChange]) {
        let remote_changes = changes.iter().filter(|change| !self.is_own_change(change));
        let ids = remote_changes.clone().map(|it| self.hash_id(it.id()));
        prefetch_entries(&self.id_index, ids);
        let keys = remote_changes.filter_map(|change| match change {
            SessionChange::Put(record) => Some([record.forward, record.reverse]),
            SessionChange::Remove { .. } => None,
        });
        self.prefetch_keys(keys.flatten());
    }
}

/// Loads the entries of `index` for `hashes` into the CPU cache. Each batch of hashes is computed before any entry is
/// read, so that the reads overlap.
fn prefetch_entries(index: &HashIndex, mut hashes: impl Iterator<Item = u64>) {
    let mut batch = [0; INDEX_ENTRIES_PER_PREFETCH];
    let mut count = INDEX_ENTRIES_PER_PREFETCH;
    while count == INDEX_ENTRIES_PER_PREFETCH {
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
