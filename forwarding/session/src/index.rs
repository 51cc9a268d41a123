//! A hash index from key to table slot that does not store the key.
//!
//! It uses open addressing with linear probing, and is sized for the table's limit, so it rehashes only when a commit
//! raises that. An entry has 8 bytes: the slot, and 32 bits of the hash, which avoid nearly all needless key
//! comparisons.

/// The number of entries in 4 KiB, the smallest page size.
const ENTRIES_PER_PAGE: usize = 4096 / size_of::<u64>();

/// A hash index of fixed size. The caller keeps the keys and compares them.
#[derive(Debug)]
pub(crate) struct Index {
    /// Each entry is `tag << 32 | slot + 1`, or zero if empty. Zeroed pages use no memory until they are written.
    entries: Vec<u64>,
    mask: u32,
}

impl Index {
    /// Creates an index for up to `limit` entries, with a load factor of at most two thirds.
    pub(crate) fn new(limit: usize) -> Self {
        let size = Self::size(limit);
        Self {
            entries: vec![0; size],
            mask: u32::try_from(size - 1).unwrap_or(u32::MAX),
        }
    }

    /// Grows the index to hold `limit` entries. It never shrinks.
    pub(crate) fn reserve(&mut self, limit: usize) {
        if Self::size(limit) <= self.entries.len() {
            return;
        }
        for entry in core::mem::replace(self, Self::new(limit)).entries {
            if let Some(place) = slot_of_entry(entry) {
                // An entry's upper half equals that of its hash, so it can stand in for the hash.
                self.insert(entry, place);
            }
        }
    }

    fn size(limit: usize) -> usize {
        (limit.saturating_mul(3) / 2)
            .clamp(16, 1 << 31)
            .next_power_of_two()
    }

    /// The memory size of an index for up to `limit` entries.
    pub(crate) fn bytes(limit: usize) -> usize {
        Self::size(limit) * size_of::<u64>()
    }

    /// Touches every page now. Entries are scattered, so the first few thousand inserts would otherwise each cause a
    /// page fault while packets wait.
    pub(crate) fn prefault(&mut self) {
        for entry in self.entries.iter_mut().step_by(ENTRIES_PER_PAGE) {
            // A write is needed, because a read would only map the shared zero page.
            *entry = core::hint::black_box(*entry);
        }
    }

    /// Loads the first entry that a search for `hash` reads into the CPU cache. Nothing depends on the value, so
    /// consecutive calls overlap their memory latency.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        core::hint::black_box(self.at(tag(hash) & self.mask));
    }

    /// The slot stored under `hash` for which `matches` is true.
    #[inline]
    pub(crate) fn find(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<u32> {
        self.position(hash, matches).map(|(_, place)| place)
    }

    /// Adds an entry. The caller must ensure that the key is absent and the limit is not exceeded.
    pub(crate) fn insert(&mut self, hash: u64, place: u32) {
        let tag = tag(hash);
        let mut at = tag & self.mask;
        // The load factor leaves empty entries, so this terminates.
        while self.at(at) != 0 {
            at = (at + 1) & self.mask;
        }
        self.set(at, entry(tag, place));
    }

    /// Removes the entry for `slot`.
    pub(crate) fn remove(&mut self, hash: u64, place: u32) {
        let Some((mut hole, _)) = self.position(hash, |found| found == place) else {
            return;
        };
        // Backward-shift deletion: later entries move into the hole, unless that would put them before their home
        // position. This needs no tombstones, so lookups do not get slower over time.
        let mut at = hole;
        loop {
            at = (at + 1) & self.mask;
            let moved = self.at(at);
            if moved == 0 {
                break;
            }
            let displaced_by = at.wrapping_sub(home(moved)) & self.mask;
            if displaced_by >= at.wrapping_sub(hole) & self.mask {
                self.set(hole, moved);
                hole = at;
            }
        }
        self.set(hole, 0);
    }

    #[inline]
    fn position(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<(u32, u32)> {
        let tag = tag(hash);
        let mut at = tag & self.mask;
        loop {
            let entry = self.at(at);
            if entry == 0 {
                return None;
            }
            if home(entry) == tag
                && let Some(place) = slot_of_entry(entry)
                && matches(place)
            {
                return Some((at, place));
            }
            at = (at + 1) & self.mask;
        }
    }

    #[inline]
    fn at(&self, at: u32) -> u64 {
        self.entries.get(at as usize).copied().unwrap_or(0)
    }

    fn set(&mut self, at: u32, entry: u64) {
        if let Some(slot) = self.entries.get_mut(at as usize) {
            *slot = entry;
        }
    }
}

const fn tag(hash: u64) -> u32 {
    (hash >> 32) as u32
}

const fn home(entry: u64) -> u32 {
    (entry >> 32) as u32
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "an entry's lower half, on purpose"
)]
const fn slot_of_entry(entry: u64) -> Option<u32> {
    (entry as u32).checked_sub(1)
}

fn entry(tag: u32, place: u32) -> u64 {
    u64::from(tag) << 32 | u64::from(place.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    /// A hash with few distinct tags, so that probes are long, wrap around and meet equal tags.
    fn hash_of(key: u8) -> u64 {
        let clustered = u32::from(key % 5).wrapping_sub(2);
        u64::from(clustered) << 32 | u64::from(key)
    }

    proptest! {
        #[test]
        fn index_matches_a_hash_map(steps: Vec<(bool, u8)>) {
            let mut index = Index::new(256);
            let mut model = HashMap::new();
            for (insert, key) in steps {
                let place = u32::from(key);
                if insert {
                    if model.insert(key, place).is_none() {
                        index.insert(hash_of(key), place);
                    }
                } else {
                    model.remove(&key);
                    index.remove(hash_of(key), place);
                }
                for key in 0..=u8::MAX {
                    let found = index.find(hash_of(key), |place| place == u32::from(key));
                    prop_assert_eq!(found, model.get(&key).copied());
                }
            }
        }
    }

    #[test]
    fn index_holds_as_many_entries_as_its_limit() {
        let mut index = Index::new(100);
        for place in 0..100 {
            index.insert(u64::from(place) << 32, place);
        }
        assert!((0..100).all(|place| {
            index.find(u64::from(place) << 32, |found| found == place) == Some(place)
        }));
        assert_eq!(index.find(5 << 32, |_| false), None);
    }
}
