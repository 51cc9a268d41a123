//! A hash index from key to table slot that does not store the key.
//!
//! Open addressing with linear probing, sized for the table's limit: it rehashes only when a commit raises
//! that. An entry is 8 bytes: 32 bits of the hash, which spare nearly all wrong
//! comparisons, and the place.

/// Entries in a page of memory, or in a part of one.
const PAGE: usize = 4096 / size_of::<u64>();

/// A hash index of fixed size. The caller keeps the keys and compares them.
#[derive(Debug)]
pub(crate) struct Index {
    /// `tag << 32 | place + 1`; zero is empty. Fresh zeroed pages cost nothing until they are used.
    entries: Vec<u64>,
    mask: u32,
}

impl Index {
    /// For up to `limit` entries, at a load of two thirds at most.
    pub(crate) fn new(limit: usize) -> Self {
        let size = Self::size(limit);
        Self {
            entries: vec![0; size],
            mask: u32::try_from(size - 1).unwrap_or(u32::MAX),
        }
    }

    /// Makes room for `limit` entries. The index never shrinks.
    pub(crate) fn reserve(&mut self, limit: usize) {
        if Self::size(limit) <= self.entries.len() {
            return;
        }
        for entry in core::mem::replace(self, Self::new(limit)).entries {
            if let Some(place) = place(entry) {
                // The upper half of an entry is that of its hash.
                self.insert(entry, place);
            }
        }
    }

    fn size(limit: usize) -> usize {
        (limit.saturating_mul(3) / 2)
            .clamp(16, 1 << 31)
            .next_power_of_two()
    }

    /// What one for up to `limit` entries takes.
    pub(crate) fn bytes(limit: usize) -> usize {
        Self::size(limit) * size_of::<u64>()
    }

    /// Has the system give all memory now. Entries lie anywhere, so the first few thousand would fetch every page, one by one,
    /// while packets wait.
    pub(crate) fn warm_up(&mut self) {
        for entry in self.entries.iter_mut().step_by(PAGE) {
            // Written, and not just read, which the system answers with a page of zeros that many share.
            *entry = core::hint::black_box(*entry);
        }
    }

    /// Reads where the search for `hash` begins, so that it is in the processor's cache. Nothing depends on what is read: several of
    /// these in a row wait for memory together.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        core::hint::black_box(self.at(tag(hash) & self.mask));
    }

    /// The place that was inserted under `hash` and that `matches`.
    #[inline]
    pub(crate) fn find(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<u32> {
        self.position(hash, matches).map(|(_, place)| place)
    }

    /// Adds an entry; the caller has made sure that its key is not there and that the limit holds.
    pub(crate) fn insert(&mut self, hash: u64, place: u32) {
        let tag = tag(hash);
        let mut at = tag & self.mask;
        // The load factor leaves holes, so this ends.
        while self.at(at) != 0 {
            at = (at + 1) & self.mask;
        }
        self.set(at, entry(tag, place));
    }

    /// Removes the entry of this place.
    pub(crate) fn remove(&mut self, hash: u64, place: u32) {
        let Some((mut hole, _)) = self.position(hash, |found| found == place) else {
            return;
        };
        // Entries behind the hole move up as long as that brings them no further than their home:
        // probing needs no tombstones, and lookups stay as short as on the first day.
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
                && let Some(place) = place(entry)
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
const fn place(entry: u64) -> Option<u32> {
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

    /// Few distinct hashes, so that probes run long, wrap around and meet equal tags.
    fn hash_of(key: u8) -> u64 {
        let clustered = u32::from(key % 5).wrapping_sub(2);
        u64::from(clustered) << 32 | u64::from(key)
    }

    proptest! {
        #[test]
        fn it_finds_what_a_hash_map_finds(steps: Vec<(bool, u8)>) {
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
    fn it_holds_its_limit() {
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
