//! A leaf of a shard: changes with adjacent session IDs, in two allocations.
//!
//! ```text
//!  slots   [id, offset, len] [id, offset, len] …     sorted by ID
//!  bytes   body | body | (garbage) | body | …        in arrival order
//! ```
//!
//! A session costs its encoded bytes and one index entry, with no allocation of its own.

use types::SessionId;

use super::packed::PackedChange;

/// The maximum number of session changes in one leaf (copy-on-write block) of the session table. That is about 10 KiB,
/// which a write must copy if a snapshot shares the leaf.
pub(super) const MAX_SESSIONS_PER_LEAF: usize = 128;
/// A full vector in a session table leaf grows by its length divided by this number. Doubling it would waste too much
/// memory.
const CAPACITY_GROWTH_DIVISOR: usize = 8;
/// A full vector grows by at least this many changes, because each growth copies it.
const MIN_CHANGES_PER_GROWTH: usize = 8;
/// The minimum number of unreferenced bytes for which a leaf of the session table is compacted.
const MIN_UNUSED_BYTES_TO_COMPACT: usize = 1024;

/// A copy-on-write block of the session table: the latest encoded change of each session in a range of adjacent IDs.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionTableLeaf {
    slots: Vec<IndexEntry>,
    bytes: Vec<u8>,
    unreferenced_bytes: usize,
}

/// An index entry: the location of a session's latest change in the leaf's byte buffer.
#[derive(Clone, Copy, Debug)]
struct IndexEntry {
    /// The session ID as big-endian bytes, which sort like the number and need no `u128` alignment.
    id: [u8; 16],
    offset: u32,
    len: u16,
}

impl IndexEntry {
    const fn id(&self) -> SessionId {
        SessionId(u128::from_be_bytes(self.id))
    }
}

impl SessionTableLeaf {
    /// Creates an empty leaf with capacity for the content of `other`, because adjacent leaves have similar sizes.
    pub(super) fn with_capacity_of(other: &Self) -> Self {
        Self {
            slots: Vec::with_capacity(other.slots.len()),
            bytes: Vec::with_capacity(other.bytes.len() - other.unreferenced_bytes),
            unreferenced_bytes: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn first_id(&self) -> Option<SessionId> {
        self.slots.first().map(IndexEntry::id)
    }

    pub(super) fn last_id(&self) -> Option<SessionId> {
        self.slots.last().map(IndexEntry::id)
    }

    /// Loads the place where a new session goes into the CPU cache.
    pub(super) fn prefetch_end(&self) {
        core::hint::black_box((self.last_id(), self.bytes.last().copied()));
    }

    fn binary_search_by_id(&self, id: SessionId) -> Result<usize, usize> {
        // A session processor allocates ascending IDs, so a new session nearly always goes at the end.
        match self.slots.last() {
            Some(last) if last.id() < id => Err(self.slots.len()),
            Some(_) | None => self.slots.binary_search_by_key(&id.0, |slot| slot.id().0),
        }
    }

    fn encoded_change(&self, slot: &IndexEntry) -> &[u8] {
        let start = slot.offset as usize;
        let end = start + usize::from(slot.len);
        self.bytes.get(start..end).unwrap_or_default()
    }

    /// The latest change of session `id`, which may be a tombstone.
    pub(super) fn get(&self, id: SessionId) -> Option<PackedChange<'_>> {
        let body = self.encoded_change(self.slots.get(self.binary_search_by_id(id).ok()?)?);
        Some(PackedChange { id, body })
    }

    /// All changes, ordered by session ID.
    pub(super) fn iter(&self) -> impl Iterator<Item = PackedChange<'_>> {
        self.slots.iter().map(|slot| PackedChange {
            id: slot.id(),
            body: self.encoded_change(slot),
        })
    }

    /// Stores `change`, replacing any change of that session, even a newer one. Returns `false` if it is too large to
    /// index.
    pub(super) fn put(&mut self, change: PackedChange<'_>) -> bool {
        let len = u16::try_from(change.body.len());
        let (Ok(len), Ok(offset)) = (len, u32::try_from(self.bytes.len())) else {
            return false;
        };
        let found = self.binary_search_by_id(change.id);
        let known = found.ok().and_then(|at| self.slots.get_mut(at));
        if let Some(slot) = known
            && slot.len == len
        {
            let start = slot.offset as usize;
            if let Some(body) = self.bytes.get_mut(start..start + usize::from(len)) {
                body.copy_from_slice(change.body);
            }
            return true;
        }
        reserve_for_growth(&mut self.bytes, change.body.len());
        self.bytes.extend_from_slice(change.body);
        let slot = IndexEntry {
            id: change.id.0.to_be_bytes(),
            offset,
            len,
        };
        match found {
            Ok(at) => {
                if let Some(old) = self.slots.get_mut(at) {
                    self.unreferenced_bytes += usize::from(core::mem::replace(old, slot).len);
                }
                self.compact_if_needed();
            }
            Err(at) => {
                reserve_for_growth(&mut self.slots, 1);
                self.slots.insert(at, slot);
            }
        }
        true
    }

    pub(super) fn remove(&mut self, id: SessionId) {
        if let Ok(at) = self.binary_search_by_id(id) {
            self.unreferenced_bytes += usize::from(self.slots.remove(at).len);
            self.compact_if_needed();
        }
    }

    /// Moves all changes from `id` upwards into a new leaf, and returns it.
    pub(super) fn split_off(&mut self, id: SessionId) -> Self {
        let (Ok(at) | Err(at)) = self.binary_search_by_id(id);
        let mut tail = Self {
            slots: self.slots.split_off(at),
            bytes: self.bytes.clone(),
            unreferenced_bytes: 0,
        };
        tail.compact();
        self.compact();
        tail
    }

    /// Copies all changes of the following leaf into this one.
    pub(super) fn append(&mut self, next: &Self) {
        for change in next.iter() {
            self.put(change);
        }
    }

    fn compact_if_needed(&mut self) {
        if self.unreferenced_bytes >= MIN_UNUSED_BYTES_TO_COMPACT.max(self.bytes.len() / 2) {
            self.compact();
        }
    }

    fn compact(&mut self) {
        let size = self.slots.iter().map(|slot| usize::from(slot.len)).sum();
        let mut gathered = Vec::with_capacity(size);
        for slot in &mut self.slots {
            let start = slot.offset as usize;
            let body = self.bytes.get(start..start + usize::from(slot.len));
            // Cannot overflow: the buffer only shrinks.
            slot.offset = u32::try_from(gathered.len()).unwrap_or(u32::MAX);
            gathered.extend_from_slice(body.unwrap_or_default());
        }
        self.bytes = gathered;
        self.unreferenced_bytes = 0;
    }
}

fn reserve_for_growth<T>(block: &mut Vec<T>, more: usize) {
    if block.capacity() - block.len() < more {
        let least = more * MIN_CHANGES_PER_GROWTH;
        block.reserve_exact(least.max(block.len() / CAPACITY_GROWTH_DIVISOR));
    }
}
