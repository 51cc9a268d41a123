//! A hash index from key to table slot that does not store the key.
//!
//! It uses open addressing with linear probing. An entry has 8 bytes: the slot, and 32 bits of the hash, which avoid
//! nearly all needless key comparisons. The index is split into stripes that grow separately, so it uses memory only for
//! its entries, and an insertion rehashes at most one stripe: about 5,000 entries at a million sessions.

/// The number of separately growing partitions of the hash index. The lowest byte of a hash selects one.
const PARTITION_COUNT: usize = 256;
const MIN_PARTITION_ENTRIES: usize = 16;

/// A hash index from key hash to session table slot. It grows with its content and never shrinks. The caller stores the
/// keys and compares them.
#[derive(Debug)]
pub(crate) struct HashIndex(Box<[IndexPartition; PARTITION_COUNT]>);

#[derive(Debug)]
struct IndexPartition {
    /// Each entry has the hash's upper 32 bits in its upper half and `slot + 1` in the lower, or is zero if empty.
    entries: Box<[u64]>,
    mask: u32,
    used_count: u32,
}

#[expect(clippy::indexing_slicing, reason = "one stripe per byte value")]
impl HashIndex {
    pub(crate) fn new() -> Self {
        let stripes = core::array::from_fn(|_| IndexPartition::new(MIN_PARTITION_ENTRIES));
        Self(Box::new(stripes))
    }

    /// Loads the first entry that a search for `hash` reads into the CPU cache. Nothing depends on the value, so
    /// consecutive calls overlap their memory latency.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        let stripe = &self.0[partition_of(hash)];
        core::hint::black_box(stripe.entry_at(upper_hash_bits(hash) & stripe.mask));
    }

    /// The slot stored under `hash` for which `matches` is true.
    #[inline]
    pub(crate) fn find(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<u32> {
        let found = self.0[partition_of(hash)].find_entry(hash, matches);
        found.map(|(_, slot)| slot)
    }

    /// Adds an entry. The caller must ensure that the key is absent.
    pub(crate) fn insert(&mut self, hash: u64, slot: u32) {
        let stripe = &mut self.0[partition_of(hash)];
        // The load factor stays below 5/8.
        if stripe.used_count >= (stripe.mask + 1) / 8 * 5 {
            let old = core::mem::replace(stripe, IndexPartition::new(2 * stripe.entries.len()));
            let entries = old.entries.into_iter().filter(|it| *it != 0);
            entries.for_each(|it| stripe.insert(it));
        }
        stripe.insert(pack_entry(upper_hash_bits(hash), slot));
    }

    pub(crate) fn remove(&mut self, hash: u64, slot: u32) {
        self.0[partition_of(hash)].remove(hash, slot);
    }
}

impl IndexPartition {
    fn new(len: usize) -> Self {
        Self {
            entries: vec![0; len].into(),
            mask: u32::try_from(len - 1).unwrap_or(u32::MAX),
            used_count: 0,
        }
    }

    fn insert(&mut self, entry: u64) {
        let mut at = upper_hash_bits(entry) & self.mask;
        // The load factor leaves empty entries, so this terminates.
        while self.entry_at(at) != 0 {
            at = (at + 1) & self.mask;
        }
        self.set_entry(at, entry);
        self.used_count += 1;
    }

    fn remove(&mut self, hash: u64, slot: u32) {
        let Some((mut hole, _)) = self.find_entry(hash, |found| found == slot) else {
            return;
        };
        // Backward-shift deletion: later entries move into the hole, unless that would put them before their home
        // position. This needs no tombstones, so lookups do not get slower over time.
        let mut at = hole;
        loop {
            at = (at + 1) & self.mask;
            let moved = self.entry_at(at);
            if moved == 0 {
                break;
            }
            let displaced_by = at.wrapping_sub(upper_hash_bits(moved)) & self.mask;
            if displaced_by >= at.wrapping_sub(hole) & self.mask {
                self.set_entry(hole, moved);
                hole = at;
            }
        }
        self.set_entry(hole, 0);
        self.used_count -= 1;
    }

    #[inline]
    fn find_entry(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<(u32, u32)> {
        let tag = upper_hash_bits(hash);
        let mut at = tag & self.mask;
        loop {
            let entry = self.entry_at(at);
            if entry == 0 {
                return None;
            }
            if upper_hash_bits(entry) == tag
                && let Some(slot) = slot_of_entry(entry)
                && matches(slot)
            {
                return Some((at, slot));
            }
            at = (at + 1) & self.mask;
        }
    }

    #[inline]
    fn entry_at(&self, at: u32) -> u64 {
        self.entries.get(at as usize).copied().unwrap_or(0)
    }

    fn set_entry(&mut self, at: u32, entry: u64) {
        if let Some(cell) = self.entries.get_mut(at as usize) {
            *cell = entry;
        }
    }
}

const fn partition_of(hash: u64) -> usize {
    (hash & 0xff) as usize
}

/// The upper 32 bits of a key's hash, or of an index entry, which stores them there.
const fn upper_hash_bits(word: u64) -> u32 {
    (word >> 32) as u32
}

#[expect(clippy::cast_possible_truncation, reason = "an entry's lower half")]
const fn slot_of_entry(entry: u64) -> Option<u32> {
    (entry as u32).checked_sub(1)
}

fn pack_entry(tag: u32, slot: u32) -> u64 {
    u64::from(tag) << 32 | u64::from(slot.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    /// A hash with few distinct stripes and tags, so that probes are long, wrap around and meet equal tags.
    fn colliding_hash(key: u8) -> u64 {
        let clustered = u32::from(key % 5).wrapping_sub(2);
        u64::from(clustered) << 32 | u64::from(key % 2)
    }

    proptest! {
        #[test]
        fn index_matches_a_hash_map(steps: Vec<(bool, u8)>) {
            let mut index = HashIndex::new();
            let mut model = HashMap::new();
            for (insert, key) in steps {
                let place = u32::from(key);
                if insert {
                    if model.insert(key, place).is_none() {
                        index.insert(colliding_hash(key), place);
                    }
                } else {
                    model.remove(&key);
                    index.remove(colliding_hash(key), place);
                }
                for key in 0..=u8::MAX {
                    let found = index.find(colliding_hash(key), |place| place == u32::from(key));
                    prop_assert_eq!(found, model.get(&key).copied());
                }
            }
        }
    }

    #[test]
    fn index_keeps_its_entries_and_grows_in_proportion_to_them() {
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
        let size = |index: &HashIndex| index.0.iter().map(|it| it.entries.len()).sum::<usize>();
        let mut index = HashIndex::new();
        assert_eq!(size(&index), PARTITION_COUNT * MIN_PARTITION_ENTRIES);
        (0..100_000).for_each(|place| index.insert(hasher.hash_one(place), place));
        let find = |place: u32| index.find(hasher.hash_one(place), |found| found == place);
        assert!((0..100_000).all(|place| find(place) == Some(place)));
        assert_eq!(find(100_000), None);
        let full = size(&index);
        assert!((160_000..320_000).contains(&full), "{full}");
        for place in 0..100_000 {
            index.remove(hasher.hash_one(place), place);
            index.insert(hasher.hash_one(place), place);
        }
        assert_eq!(size(&index), full);
    }
}
