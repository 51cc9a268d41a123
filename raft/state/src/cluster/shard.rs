//! One shard of the session table: leaves of adjacent IDs, including tombstones.
//!
//! A change touches one leaf regardless of the shard's size. Insertion and deletion never move the
//! other sessions, and a shard shared with a snapshot copies only that leaf. Shards grow leaf by leaf, because evenly
//! spread IDs would make all of them reallocate together.

use std::collections::VecDeque;
use std::sync::Arc;

use types::{SessionId, ShardDigest};

use super::leaf::{self, SessionTableLeaf};
use super::packed::{PackedChange, PackedChanges};

/// Maximum tombstones per shard. All shards hold 65,536, which is 0.65 s at 100,000 deletions per second.
const MAX_TOMBSTONES: usize = 64;
/// The number of a shard's newest tombstones (records of deleted sessions) that a node publishes again when the state
/// group restarts on an empty log. The remaining capacity is for the tombstones of other nodes, and of sessions that
/// end meanwhile.
const MAX_REPUBLISHED_TOMBSTONES: usize = MAX_TOMBSTONES / 4;
/// The size below which a leaf of the session table is merged with an adjacent leaf that is also small.
const MERGE_LEAVES_BELOW_SESSIONS: usize = leaf::MAX_SESSIONS_PER_LEAF / 4;
/// The key of the first leaf, so that it covers every ID below the second leaf.
const LOWEST_ID: SessionId = SessionId(0);

#[derive(Clone, Debug, Default)]
pub(super) struct Shard {
    /// The leaves, sorted by the lowest session ID that each covers. A million sessions need about ten per shard.
    leaves: Vec<(SessionId, Arc<SessionTableLeaf>)>,
    /// Ids of the tombstones, oldest first.
    tombstones: VecDeque<SessionId>,
    pub(super) digest: ShardDigest,
}

impl Shard {
    /// The latest change of session `id`, which may be a tombstone.
    pub(super) fn get(&self, id: SessionId) -> Option<PackedChange<'_>> {
        self.leaf_of(id)?.get(id)
    }

    pub(super) fn leaf_of(&self, id: SessionId) -> Option<&SessionTableLeaf> {
        let (_, leaf) = self.leaves.get(self.position_of(id)?)?;
        Some(leaf)
    }

    /// The position of the leaf that covers `id`.
    fn position_of(&self, id: SessionId) -> Option<usize> {
        let above = self.leaves.partition_point(|(lowest, _)| *lowest <= id);
        above.checked_sub(1)
    }

    fn leaf_of_mut(&mut self, id: SessionId) -> Option<(usize, &mut Arc<SessionTableLeaf>)> {
        let at = self.position_of(id)?;
        Some((at, &mut self.leaves.get_mut(at)?.1))
    }

    /// All changes, including tombstones, ordered by session ID.
    pub(super) fn iter(&self) -> impl Iterator<Item = PackedChange<'_>> {
        self.leaves.iter().flat_map(|(_, leaf)| leaf.iter())
    }

    /// Stores `change`, replacing any change of that session, even a newer one. Returns `false` if it is too large to
    /// index.
    pub(super) fn put(&mut self, change: PackedChange<'_>) -> bool {
        let id = change.id;
        let Some((at, leaf)) = self.leaf_of_mut(id) else {
            return self.add_leaf((0, LOWEST_ID), SessionTableLeaf::default(), change);
        };
        if leaf.len() < leaf::MAX_SESSIONS_PER_LEAF || leaf.get(id).is_some() {
            return Arc::make_mut(leaf).put(change);
        }
        // Split a full leaf at the new ID. Ascending IDs then produce full leaves, even when several processors
        // interleave.
        if leaf.last_id() < Some(id) {
            let next = SessionTableLeaf::with_capacity_of(leaf);
            return self.add_leaf((at + 1, id), next, change);
        }
        let leaf = Arc::make_mut(leaf);
        let tail = leaf.split_off(id);
        let fits = leaf.put(change);
        if let Some(first) = tail.first_id() {
            self.leaves.insert(at + 1, (first, Arc::new(tail)));
        }
        fits
    }

    /// Puts `change` into the empty `leaf`, and adds that leaf at position `at`, for the IDs from `lowest` upwards.
    fn add_leaf(
        &mut self,
        (at, lowest): (usize, SessionId),
        mut leaf: SessionTableLeaf,
        change: PackedChange<'_>,
    ) -> bool {
        let fits = leaf.put(change);
        if fits {
            self.leaves.insert(at, (lowest, Arc::new(leaf)));
        }
        fits
    }

    /// Registers the new tombstone of `id`, and evicts the oldest one if there are too many.
    pub(super) fn add_tombstone(&mut self, id: SessionId) {
        // Evicting first keeps the queue from doubling its capacity for one element.
        if self.tombstones.len() >= MAX_TOMBSTONES
            && let Some(oldest) = self.tombstones.pop_front()
            && self
                .get(oldest)
                .is_some_and(|known| !known.is_live_session())
        {
            self.remove(oldest);
        }
        self.tombstones.push_back(id);
    }

    /// Whether the tombstone of `id` is among the newest, which other nodes may not have received.
    pub(super) fn has_recent_tombstone(&self, id: SessionId) -> bool {
        let mut recent = self
            .tombstones
            .iter()
            .rev()
            .take(MAX_REPUBLISHED_TOMBSTONES);
        recent.any(|it| *it == id)
    }

    /// Unregisters the tombstone of `id`, because a newer change made the session live again.
    pub(super) fn remove_tombstone(&mut self, id: SessionId) {
        self.tombstones.retain(|it| *it != id);
    }

    fn remove(&mut self, id: SessionId) {
        let Some((at, leaf)) = self.leaf_of_mut(id) else {
            return;
        };
        let leaf = Arc::make_mut(leaf);
        leaf.remove(id);
        match leaf.len() {
            0 => drop(self.leaves.remove(at)),
            1..MERGE_LEAVES_BELOW_SESSIONS => {
                self.merge_with_next_leaf_if_sparse(at);
                if let Some(previous) = at.checked_sub(1) {
                    self.merge_with_next_leaf_if_sparse(previous);
                }
            }
            _ => {}
        }
    }

    fn merge_with_next_leaf_if_sparse(&mut self, at: usize) {
        if let Some([(_, left), (_, right)]) = self.leaves.get_mut(at..at + 2)
            && left.len() + right.len() < 2 * MERGE_LEAVES_BELOW_SESSIONS
        {
            Arc::make_mut(left).append(right);
            self.leaves.remove(at + 1);
        }
    }

    /// The shard's snapshot form: all changes by ID, and the tombstone IDs from oldest to newest.
    pub(super) fn to_snapshot(&self) -> (PackedChanges, &VecDeque<SessionId>) {
        let mut packed = PackedChanges::default();
        for change in self.iter() {
            packed.push_packed(change);
        }
        (packed, &self.tombstones)
    }

    /// Rebuilds a shard from the output of [`Shard::to_snapshot`]. Returns `None` if that is invalid.
    pub(super) fn from_snapshot(
        stored: &PackedChanges,
        tombstones: VecDeque<SessionId>,
    ) -> Option<Self> {
        let mut shard = Self {
            tombstones,
            ..Self::default()
        };
        for change in stored.iter() {
            if !shard.put(change) {
                return None;
            }
            shard.digest.add(change.live_session_fingerprint());
        }
        Some(shard)
    }
}

/// Compares two shards by content only, not by their division into leaves.
impl PartialEq for Shard {
    fn eq(&self, other: &Self) -> bool {
        self.tombstones == other.tombstones && self.iter().eq(other.iter())
    }
}

impl Eq for Shard {}

#[cfg(test)]
mod tests;
