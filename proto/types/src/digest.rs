//! Per-shard digests of a session table.
//!
//! Tables with equal digests hold the same versions of the same sessions. Only a session's owner changes it,
//! and each change increments the version, so the contents are equal too.
//!
//! The committed table and the processors' tables use the same shards and update their digests incrementally,
//! so only a shard that differs has to be listed. Digests detect faults, not tampering.

use core::borrow::Borrow;

use serde::{Deserialize, Serialize};

use crate::id::{Epoch, SessionId};
use crate::session::SessionRecord;

/// The number of shards into which a session table is divided for computing its digest; the same in every table.
/// With a million sessions, each shard has about a thousand sessions.
pub const DIGEST_SHARD_COUNT: usize = 1024;

impl SessionId {
    /// The index of the session's digest shard. IDs may be counters, so their bits are mixed first.
    pub fn digest_shard_index(self) -> usize {
        let folded = (self.0 ^ (self.0 >> 64)) & u128::from(u64::MAX);
        let mixed = u64::try_from(folded)
            .unwrap_or_default()
            .wrapping_mul(0x9e37_79b9_7f4a_7c15);
        usize::try_from(mixed >> 54).unwrap_or_default()
    }

    /// A 64-bit hash of one version of a session; see [`SessionRecord::fingerprint`].
    pub fn version_fingerprint(self, (epoch, version): (Epoch, u32)) -> u64 {
        if epoch == Epoch::NONE {
            return 0;
        }
        let bytes = self.0.to_be_bytes();
        let (high, low) = bytes.split_at(8);
        let word = |half: &[u8]| {
            half.iter()
                .fold(0, |word, byte| word << 8 | u64::from(*byte))
        };
        [word(high), word(low), epoch.0, u64::from(version)]
            .into_iter()
            .fold(0, |sum, word| splitmix64(sum ^ word))
    }
}

/// The `SplitMix64` output function, in which every input bit affects every output bit. It is unseeded, so all nodes
/// compute the same value.
#[inline]
pub const fn splitmix64(word: u64) -> u64 {
    let word = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// The session count and fingerprint sum of one shard. Sessions that were never proposed for replication are excluded.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ShardDigest {
    /// The number of sessions.
    pub sessions: u64,
    /// The sum of the sessions' fingerprints, modulo 2^64.
    pub sum: u64,
}

impl ShardDigest {
    /// Adds a session, given its [`SessionRecord::fingerprint`].
    pub const fn add(&mut self, fingerprint: u64) {
        if fingerprint != 0 {
            self.sessions = self.sessions.wrapping_add(1);
            self.sum = self.sum.wrapping_add(fingerprint);
        }
    }

    /// Removes a session, given its fingerprint.
    pub const fn remove(&mut self, fingerprint: u64) {
        if fingerprint != 0 {
            self.sessions = self.sessions.wrapping_sub(1);
            self.sum = self.sum.wrapping_sub(fingerprint);
        }
    }

    /// Adds the digest of a disjoint part of the same shard.
    pub const fn merge(&mut self, other: Self) {
        self.sessions = self.sessions.wrapping_add(other.sessions);
        self.sum = self.sum.wrapping_add(other.sum);
    }
}

/// The digest of a session table, with one `ShardDigest` per shard.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct SessionTableDigest {
    shards: Vec<ShardDigest>,
    total: ShardDigest,
}

impl Default for SessionTableDigest {
    fn default() -> Self {
        Self {
            shards: vec![ShardDigest::default(); DIGEST_SHARD_COUNT],
            total: ShardDigest::default(),
        }
    }
}

impl SessionTableDigest {
    /// Creates a table digest from `shards`, in index order; missing shards are empty.
    pub fn from_shards(shards: impl IntoIterator<Item = ShardDigest>) -> Self {
        let mut shards: Vec<_> = shards.into_iter().take(DIGEST_SHARD_COUNT).collect();
        shards.resize(DIGEST_SHARD_COUNT, ShardDigest::default());
        let mut total = ShardDigest::default();
        for shard in &shards {
            total.merge(*shard);
        }
        Self { shards, total }
    }

    /// Adds a session to the digest.
    pub fn add(&mut self, id: SessionId, fingerprint: u64) {
        if let Some(shard) = self.shards.get_mut(id.digest_shard_index()) {
            shard.add(fingerprint);
            self.total.add(fingerprint);
        }
    }

    /// Removes a session from the digest.
    pub fn remove(&mut self, id: SessionId, fingerprint: u64) {
        if let Some(shard) = self.shards.get_mut(id.digest_shard_index()) {
            shard.remove(fingerprint);
            self.total.remove(fingerprint);
        }
    }

    /// Adds the digest of a disjoint part of the same table, such as another session processor's.
    pub fn merge(&mut self, other: &Self) {
        for (shard, part) in self.shards.iter_mut().zip(&other.shards) {
            shard.merge(*part);
        }
        self.total.merge(other.total);
    }

    /// The digest of each shard, in index order.
    pub fn shards(&self) -> impl Iterator<Item = ShardDigest> + '_ {
        self.shards.iter().copied()
    }

    /// The sum of all shard digests.
    pub const fn total(&self) -> ShardDigest {
        self.total
    }

    /// The indices of the shards whose digests differ from those of `other`.
    pub fn differing_shards<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = usize> + 'a {
        let pairs = self.shards.iter().zip(&other.shards).enumerate();
        pairs.filter_map(|(number, (here, there))| (here != there).then_some(number))
    }
}

impl<R: Borrow<SessionRecord>> FromIterator<R> for SessionTableDigest {
    fn from_iter<T: IntoIterator<Item = R>>(records: T) -> Self {
        let mut digest = Self::default();
        for record in records {
            let record = record.borrow();
            digest.add(record.id, record.fingerprint());
        }
        digest
    }
}

/// A set of digest shard indices.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ShardSet {
    bitmap: Vec<u64>,
}

impl ShardSet {
    /// Whether the set contains the shard of session `id`.
    pub fn contains_session(&self, id: SessionId) -> bool {
        let shard = id.digest_shard_index();
        let word = self.bitmap.get(shard / 64).copied().unwrap_or_default();
        word >> (shard % 64) & 1 == 1
    }
}

impl FromIterator<usize> for ShardSet {
    fn from_iter<T: IntoIterator<Item = usize>>(shards: T) -> Self {
        let mut bitmap = vec![0_u64; DIGEST_SHARD_COUNT / 64];
        for shard in shards {
            if let Some(word) = bitmap.get_mut(shard / 64) {
                *word |= 1 << (shard % 64);
            }
        }
        Self { bitmap }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequential_session_ids_spread_over_all_shards() {
        let mut seen = vec![0_u32; DIGEST_SHARD_COUNT];
        for id in 0..64 * DIGEST_SHARD_COUNT as u128 {
            seen[SessionId(id).digest_shard_index()] += 1;
        }
        assert!(seen.iter().all(|count| (16..=256).contains(count)));
    }

    #[test]
    fn digest_depends_only_on_the_current_set_of_sessions() {
        let mut one = SessionTableDigest::default();
        one.add(SessionId(1), 11);
        one.add(SessionId(2), 22);
        one.remove(SessionId(1), 11);
        let mut other = SessionTableDigest::default();
        other.add(SessionId(2), 22);
        assert_eq!(one, other);
        other.add(SessionId(3), 33);
        let differing: Vec<_> = one.differing_shards(&other).collect();
        assert_eq!(differing, [SessionId(3).digest_shard_index()]);
    }

    #[test]
    fn unreplicated_session_does_not_change_the_digest() {
        let mut digest = SessionTableDigest::default();
        digest.add(SessionId(1), 0);
        assert_eq!(digest, SessionTableDigest::default());
    }

    #[test]
    fn shard_set_contains_only_the_given_shards() {
        let set: ShardSet = [SessionId(5).digest_shard_index()].into_iter().collect();
        assert!(set.contains_session(SessionId(5)));
        let other = (0..10_000)
            .map(SessionId)
            .find(|id| id.digest_shard_index() != SessionId(5).digest_shard_index());
        assert!(!set.contains_session(other.unwrap()));
    }
}
