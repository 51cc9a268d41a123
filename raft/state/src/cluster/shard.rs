//! One shard of the session table: leaves of adjacent IDs, including tombstones.
//!
//! A change touches one leaf regardless of the shard's size. Insertion and deletion never move the
//! whole shard, and a shard shared with a snapshot copies only that leaf.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use types::{SessionId, ShardDigest};

use super::leaf::{self, Leaf};
use super::packed::{Packed, PackedChange};

/// Tombstones of a shard; with all shards 65,536: two thirds of a second at 100,000 ended sessions a
/// second.
const TOMBSTONES: usize = 64;
/// So many of them, the newest ones, are told to a new generation of the group: whoever else tells some as well, there is
/// room for those of sessions that end meanwhile.
const TOLD: usize = TOMBSTONES / 4;
/// A leaf with fewer changes is joined with a neighbour that has few as well.
const SPARSE: usize = leaf::FULL / 4;
/// The first leaf takes every id below the second one's.
const LOWEST: SessionId = SessionId(0);

/// Sessions and tombstones.
#[derive(Clone, Debug, Default)]
pub(super) struct Shard {
    /// Each leaf by the lowest id that belongs into it.
    leaves: BTreeMap<SessionId, Arc<Leaf>>,
    /// Ids of the tombstones, oldest first.
    ended: VecDeque<SessionId>,
    /// What the live sessions sum up to. Derived.
    pub(super) digest: ShardDigest,
}

impl Shard {
    /// What is known of a session.
    pub(super) fn get(&self, id: SessionId) -> Option<PackedChange<'_>> {
        self.leaf_of(id)?.get(id)
    }

    /// Where a session is, if it is known.
    pub(super) fn leaf_of(&self, id: SessionId) -> Option<&Leaf> {
        let (_, leaf) = self.leaves.range(..=id).next_back()?;
        Some(leaf)
    }

    /// Everything that is known, in the order of the ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = PackedChange<'_>> {
        self.leaves.values().flat_map(|leaf| leaf.iter())
    }

    /// Takes a change over, whatever was known; `false` if it does not fit.
    pub(super) fn put(&mut self, change: PackedChange<'_>) -> bool {
        let id = change.id;
        let Some((_, leaf)) = self.leaves.range_mut(..=id).next_back() else {
            return self.open(LOWEST, Leaf::default(), change);
        };
        if leaf.len() < leaf::FULL || leaf.get(id).is_some() {
            return Arc::make_mut(leaf).put(change);
        }
        // A full leaf ends where the new change belongs: so ids that ascend leave full leaves behind,
        // also those of several processors side by side.
        if leaf.last() < Some(id) {
            let next = Leaf::sized_like(leaf);
            return self.open(id, next, change);
        }
        let leaf = Arc::make_mut(leaf);
        let tail = leaf.split_off(id);
        let fits = leaf.put(change);
        if let Some(first) = tail.first() {
            self.leaves.insert(first, Arc::new(tail));
        }
        fits
    }

    /// Adds an empty leaf for everything from `lowest` on, and puts a change into it.
    fn open(&mut self, lowest: SessionId, mut leaf: Leaf, change: PackedChange<'_>) -> bool {
        let fits = leaf.put(change);
        if fits {
            self.leaves.insert(lowest, Arc::new(leaf));
        }
        fits
    }

    /// A tombstone was put; the oldest one goes if there are too many.
    pub(super) fn bury(&mut self, id: SessionId) {
        self.ended.push_back(id);
        if self.ended.len() > TOMBSTONES
            && let Some(oldest) = self.ended.pop_front()
            && self.get(oldest).is_some_and(|known| !known.is_live())
        {
            self.remove(oldest);
        }
    }

    /// Whether the session ended so lately that others may not know.
    pub(super) fn has_just_ended(&self, id: SessionId) -> bool {
        self.ended.iter().rev().take(TOLD).any(|ended| *ended == id)
    }

    /// The session with this tombstone lives again.
    pub(super) fn unbury(&mut self, id: SessionId) {
        self.ended.retain(|ended| *ended != id);
    }

    fn remove(&mut self, id: SessionId) {
        let Some((lowest, leaf)) = self.leaves.range_mut(..=id).next_back() else {
            return;
        };
        let lowest = *lowest;
        let leaf = Arc::make_mut(leaf);
        leaf.remove(id);
        match leaf.len() {
            0 => {
                self.leaves.remove(&lowest);
            }
            1..SPARSE => self.join(lowest),
            _ => {}
        }
    }

    /// Joins a sparse leaf with its neighbours if they are sparse as well.
    fn join(&mut self, lowest: SessionId) {
        let above = (Bound::Excluded(lowest), Bound::Unbounded);
        let next = self.leaves.range(above).next().map(|(next, _)| *next);
        let last = self.leaves.range(..lowest).next_back();
        let last = last.map(|(last, _)| *last);
        for (left, right) in [(Some(lowest), next), (last, Some(lowest))] {
            let (Some(left), Some(right)) = (left, right) else {
                continue;
            };
            let len = |lowest| self.leaves.get(lowest).map_or(0, |leaf| leaf.len());
            if len(&left) + len(&right) < 2 * SPARSE
                && let Some(right) = self.leaves.remove(&right)
                && let Some(left) = self.leaves.get_mut(&left)
            {
                Arc::make_mut(left).join(&right);
            }
        }
    }

    /// The shard for a snapshot: all changes by id, and the order of the tombstones.
    pub(super) fn stored(&self) -> (Packed, &VecDeque<SessionId>) {
        let mut packed = Packed::default();
        for change in self.iter() {
            packed.push_packed(change);
        }
        (packed, &self.ended)
    }

    /// What [`Shard::stored`] made; `None` if it never did.
    pub(super) fn restored(stored: &Packed, ended: VecDeque<SessionId>) -> Option<Self> {
        let mut shard = Self {
            ended,
            ..Self::default()
        };
        for change in stored.iter() {
            if !shard.put(change) {
                return None;
            }
            shard.digest.add(change.fingerprint());
        }
        Some(shard)
    }
}

/// Equal content, wherever it stands.
impl PartialEq for Shard {
    fn eq(&self, other: &Self) -> bool {
        self.ended == other.ended && self.iter().eq(other.iter())
    }
}

impl Eq for Shard {}

#[cfg(test)]
mod tests;
