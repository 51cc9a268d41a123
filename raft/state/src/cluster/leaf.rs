//! A leaf of a shard: changes with adjacent session IDs, in two allocations.
//!
//! ```text
//!  places  [id, offset, len] [id, offset, len] …     sorted by ID
//!  bytes   body | body | (garbage) | body | …        in arrival order
//! ```
//!
//! A session costs its encoded bytes and one index entry, with no allocation of its own.

use types::SessionId;

use super::packed::PackedChange;

/// Changes of a full leaf: some 10 KiB, which is what its owner copies when a frozen clone has it too.
pub(super) const FULL: usize = 128;
/// Where a block grows by an eighth: doubling would waste more than it saves.
const GROWTH_DIVISOR: usize = 8;
/// Garbage below this is not worth a copy.
const LITTLE_GARBAGE: usize = 1024;

/// Changes of neighbouring sessions.
#[derive(Clone, Debug, Default)]
pub(super) struct Leaf {
    places: Vec<Place>,
    bytes: Vec<u8>,
    /// Bytes that no place names any more.
    garbage: usize,
}

/// Where the body of a session's last change stands.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// Big-endian: in the order of the numbers, and without their alignment.
    id: [u8; 16],
    offset: u32,
    len: u16,
}

impl Place {
    const fn id(&self) -> SessionId {
        SessionId(u128::from_be_bytes(self.id))
    }
}

impl Leaf {
    /// An empty leaf with room for as much as `other` holds: neighbours are alike.
    pub(super) fn sized_like(other: &Self) -> Self {
        Self {
            places: Vec::with_capacity(other.places.len()),
            bytes: Vec::with_capacity(other.bytes.len() - other.garbage),
            garbage: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn first(&self) -> Option<SessionId> {
        self.places.first().map(Place::id)
    }

    pub(super) fn last(&self) -> Option<SessionId> {
        self.places.last().map(Place::id)
    }

    fn find(&self, id: SessionId) -> Result<usize, usize> {
        // Ids of one processor ascend, so a new session's place is nearly always the last one.
        match self.places.last() {
            Some(last) if last.id() < id => Err(self.places.len()),
            Some(_) | None => self
                .places
                .binary_search_by_key(&id.0, |place| place.id().0),
        }
    }

    fn body(&self, place: &Place) -> &[u8] {
        let start = place.offset as usize;
        self.bytes
            .get(start..start + usize::from(place.len))
            .unwrap_or_default()
    }

    /// What is known of a session.
    pub(super) fn get(&self, id: SessionId) -> Option<PackedChange<'_>> {
        let place = self.places.get(self.find(id).ok()?)?;
        Some(PackedChange {
            id,
            body: self.body(place),
        })
    }

    /// Everything that is known, in the order of the ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = PackedChange<'_>> {
        self.places.iter().map(|place| PackedChange {
            id: place.id(),
            body: self.body(place),
        })
    }

    /// Takes a change over, whatever was known; `false` if it does not fit.
    pub(super) fn put(&mut self, change: PackedChange<'_>) -> bool {
        let (Ok(len), Ok(offset)) = (
            u16::try_from(change.body.len()),
            u32::try_from(self.bytes.len()),
        ) else {
            return false;
        };
        let found = self.find(change.id);
        let known = found.ok().and_then(|at| self.places.get_mut(at));
        if let Some(place) = known
            && place.len == len
        {
            let start = place.offset as usize;
            if let Some(body) = self.bytes.get_mut(start..start + usize::from(len)) {
                body.copy_from_slice(change.body);
            }
            return true;
        }
        grow(&mut self.bytes, change.body.len());
        self.bytes.extend_from_slice(change.body);
        let place = Place {
            id: change.id.0.to_be_bytes(),
            offset,
            len,
        };
        match found {
            Ok(at) => {
                if let Some(old) = self.places.get_mut(at) {
                    self.garbage += usize::from(core::mem::replace(old, place).len);
                }
                self.sweep();
            }
            Err(at) => {
                grow(&mut self.places, 1);
                self.places.insert(at, place);
            }
        }
        true
    }

    /// Forgets a session.
    pub(super) fn remove(&mut self, id: SessionId) {
        if let Ok(at) = self.find(id) {
            self.garbage += usize::from(self.places.remove(at).len);
            self.sweep();
        }
    }

    /// Takes everything from `id` on out of this leaf.
    pub(super) fn split_off(&mut self, id: SessionId) -> Self {
        let (Ok(at) | Err(at)) = self.find(id);
        let mut tail = Self {
            places: self.places.split_off(at),
            bytes: self.bytes.clone(),
            garbage: 0,
        };
        tail.gather();
        self.gather();
        tail
    }

    /// Takes over all changes of the leaf behind this one.
    pub(super) fn join(&mut self, next: &Self) {
        for change in next.iter() {
            self.put(change);
        }
    }

    /// Moves everything together once half of it is garbage.
    fn sweep(&mut self) {
        if self.garbage >= LITTLE_GARBAGE.max(self.bytes.len() / 2) {
            self.gather();
        }
    }

    /// Moves everything together.
    fn gather(&mut self) {
        let size = self.places.iter().map(|place| usize::from(place.len)).sum();
        let mut gathered = Vec::with_capacity(size);
        for place in &mut self.places {
            let start = place.offset as usize;
            let body = self.bytes.get(start..start + usize::from(place.len));
            // Below the old offset, which fitted.
            place.offset = u32::try_from(gathered.len()).unwrap_or(u32::MAX);
            gathered.extend_from_slice(body.unwrap_or_default());
        }
        self.bytes = gathered;
        self.garbage = 0;
    }
}

fn grow<T>(block: &mut Vec<T>, more: usize) {
    if block.capacity() - block.len() < more {
        block.reserve_exact(more.max(block.len() / GROWTH_DIVISOR).max(8));
    }
}
