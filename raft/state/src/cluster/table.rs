//! The session table. Of two changes to a session, the higher (epoch, version) wins.
//!
//! Shards are behind `Arc`s and split into copy-on-write leaves, so a snapshot of a million
//! sessions copies about a thousand pointers.
//!
//! A deleted session leaves a tombstone, so that a late record from its old owner cannot restore
//! it. Each shard keeps the most recent ones, which cover far longer than a batch can be delayed.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::{
    DIGEST_SHARD_COUNT as SHARDS, Epoch, SessionChange, SessionId, SessionRecord,
    SessionTableDigest, ShardDigest,
};

use super::names::NameInterner;
use super::packed::{PackedChange, PackedChanges};
use super::shard::Shard;
use crate::checksum::Checksum;

pub(super) const CHANGES_PER_CPU_PREFETCH: usize = 16;

/// The replicated session table: live sessions and tombstones, divided into shards.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct ReplicatedSessions {
    shards: Vec<Arc<Shard>>,
    /// The checksum of the live sessions. Derived from the shards.
    checksum: Checksum,
    /// The number of live sessions. Derived from the shards.
    live_count: usize,
    /// The digests (hashes of session IDs and versions) of all shards, combined.
    combined_shard_digest: ShardDigest,
}

impl Default for ReplicatedSessions {
    fn default() -> Self {
        // All shards share one empty allocation until they are first written.
        Self {
            shards: vec![Arc::default(); SHARDS],
            checksum: Checksum::default(),
            live_count: 0,
            combined_shard_digest: ShardDigest::default(),
        }
    }
}

impl ReplicatedSessions {
    /// Stores `change` unless the table has an equal or newer one for that session. Returns whether it was stored.
    pub(super) fn store_if_newer(&mut self, change: PackedChange<'_>) -> bool {
        let id = change.id();
        let Some(shard) = self.shards.get_mut(id.digest_shard_index()) else {
            return false;
        };
        // Check before writing, so that an unchanged leaf is not copied.
        let (known, rank) = (shard.get(id), change.epoch_and_version());
        if known.is_some_and(|known| known.epoch_and_version() >= rank) {
            return false;
        }
        let old = known
            .filter(PackedChange::is_live_session)
            .map(change_checksum);
        let outdated = known.map_or(0, |known| known.live_session_fingerprint());
        let was_ended = known.is_some() && old.is_none();
        let ends = !change.is_live_session();
        let fingerprint = if ends {
            0
        } else {
            id.version_fingerprint(rank)
        };
        let shard = Arc::make_mut(shard);
        if !shard.put(change) {
            return false;
        }
        for digest in [&mut shard.digest, &mut self.combined_shard_digest] {
            digest.remove(outdated);
            digest.add(fingerprint);
        }
        if let Some(old) = old {
            self.checksum -= old;
            self.live_count -= 1;
        }
        if !ends {
            self.checksum += change_checksum(change);
            self.live_count += 1;
        }
        match (was_ended, ends) {
            (false, true) => shard.add_tombstone(id),
            (true, false) => shard.remove_tombstone(id),
            (false, false) | (true, true) => {}
        }
        true
    }

    /// Loads the table entries of the first [`CHANGES_PER_CPU_PREFETCH`] of `changes` into the CPU cache before they are merged.
    /// Doing each lookup step for all of them together overlaps their cache misses.
    pub(super) fn prefetch_into_cpu_cache<'c>(
        &self,
        changes: impl Iterator<Item = PackedChange<'c>>,
    ) {
        let mut leaves = [None; CHANGES_PER_CPU_PREFETCH];
        for (slot, PackedChange { id, .. }) in leaves.iter_mut().zip(changes) {
            let shard = self.shards.get(id.digest_shard_index());
            *slot = shard.and_then(|it| Some((it.leaf_of(id)?, id)));
        }
        for (leaf, _) in leaves.iter().flatten() {
            leaf.prefetch_end();
        }
        let known = leaves.map(|it| it.and_then(|(leaf, id)| leaf.get(id)));
        for PackedChange { body, .. } in known.into_iter().flatten() {
            core::hint::black_box((body.first().copied(), body.last().copied()));
        }
    }

    pub(super) fn get(&self, id: SessionId) -> Option<SessionRecord> {
        decode_live_session(self.latest_change(id)?, &mut NameInterner::default())
    }

    fn latest_change(&self, id: SessionId) -> Option<PackedChange<'_>> {
        self.shards.get(id.digest_shard_index())?.get(id)
    }

    /// Every live session, in an order that is the same on all nodes.
    pub(super) fn iter(&self) -> impl Iterator<Item = SessionRecord> {
        let mut names = NameInterner::default();
        self.sessions_and_tombstones()
            .filter_map(move |change| decode_live_session(change, &mut names))
    }

    /// All changes in the table, including tombstones. Merging them into an empty table reproduces this one.
    pub(super) fn sessions_and_tombstones(&self) -> impl Iterator<Item = PackedChange<'_>> {
        self.shards.iter().flat_map(|shard| shard.iter())
    }

    pub(super) fn has_recent_tombstone(&self, id: SessionId) -> bool {
        let shard = self.shards.get(id.digest_shard_index());
        shard.is_some_and(|shard| shard.has_recent_tombstone(id))
    }

    /// The (epoch, version) of session `id`, if it is live or has a tombstone.
    pub(super) fn session_version(&self, id: SessionId) -> Option<(Epoch, u32)> {
        Some(self.latest_change(id)?.epoch_and_version())
    }

    pub(super) fn live_session_version(&self, id: SessionId) -> Option<(Epoch, u32)> {
        Some(
            self.latest_change(id)
                .filter(PackedChange::is_live_session)?
                .epoch_and_version(),
        )
    }

    pub(super) const fn len(&self) -> usize {
        self.live_count
    }

    pub(super) const fn checksum(&self) -> Checksum {
        self.checksum
    }

    /// Recomputes the checksum and digest from all sessions, and returns whether they match the incremental ones.
    /// Detects memory corruption.
    pub(super) fn recomputed_checksums_match(&self) -> bool {
        let (mut sum, mut total) = (Checksum::default(), ShardDigest::default());
        for change in self.sessions_and_tombstones() {
            total.add(change.live_session_fingerprint());
            if change.is_live_session() {
                sum += change_checksum(change);
            }
        }
        (sum, total) == (self.checksum, self.combined_shard_digest)
    }

    pub(super) fn digest(&self) -> SessionTableDigest {
        SessionTableDigest::from_shards(self.shards.iter().map(|shard| shard.digest))
    }

    pub(super) const fn combined_shard_digest(&self) -> ShardDigest {
        self.combined_shard_digest
    }

    pub(super) fn session_versions_in_shards(
        &self,
        shards: impl IntoIterator<Item = usize>,
    ) -> impl Iterator<Item = (SessionId, (Epoch, u32))> {
        let chosen = shards.into_iter().filter_map(|it| self.shards.get(it));
        chosen
            .flat_map(|shard| shard.iter())
            .filter(PackedChange::is_live_session)
            .map(|known| (known.id(), known.epoch_and_version()))
    }

    /// Rebuilds a table from the shards of a snapshot. Returns `None` if they are inconsistent.
    fn from_snapshot(shards: Vec<(PackedChanges, VecDeque<SessionId>)>) -> Option<Self> {
        if shards.len() != SHARDS {
            return None;
        }
        let mut table = Self::default();
        for (number, (slot, (stored, ended))) in (0..).zip(table.shards.iter_mut().zip(shards)) {
            for change in stored.iter() {
                if change.id().digest_shard_index() != number {
                    return None;
                }
                if change.is_live_session() {
                    table.checksum += change_checksum(change);
                    table.live_count += 1;
                }
            }
            if !stored.is_empty() || !ended.is_empty() {
                let shard = Shard::from_snapshot(&stored, ended)?;
                table.combined_shard_digest.merge(shard.digest);
                *slot = Arc::new(shard);
            }
        }
        // Reject duplicate session IDs, which the loop above counted twice.
        let live = table
            .sessions_and_tombstones()
            .filter(PackedChange::is_live_session)
            .count();
        (live == table.live_count).then_some(table)
    }
}

impl Serialize for ReplicatedSessions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.shards.iter().map(|shard| shard.to_snapshot()))
    }
}

impl<'de> Deserialize<'de> for ReplicatedSessions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        Self::from_snapshot(Vec::deserialize(deserializer)?)
            .ok_or_else(|| D::Error::custom("sessions are in the wrong shard"))
    }
}

fn decode_live_session(
    change: PackedChange<'_>,
    names: &mut NameInterner,
) -> Option<SessionRecord> {
    match change.unpack(names)? {
        SessionChange::Put(record) => Some(record),
        SessionChange::Remove { .. } => None,
    }
}

fn change_checksum(change: PackedChange<'_>) -> Checksum {
    Checksum::of_bytes(change.id().0, change.body)
}
