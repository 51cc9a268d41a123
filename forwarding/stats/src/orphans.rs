//! Tracks TCP connections without a session, such as those that were not replicated before a
//! takeover.

use core::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;
use types::FlowKey;

/// The size of the table of recently seen connections. An evicted connection is counted again if it reappears.
const MAX_RECENT_CONNECTIONS: usize = 4_096;

/// A fixed-size set of recently seen TCP connections, which distinguishes a first packet from its retransmissions.
pub struct RecentConnections {
    hasher: RandomState,
    seen: Box<[AtomicU64]>,
}

impl RecentConnections {
    /// Creates an empty set.
    pub fn new(hasher: RandomState) -> Self {
        Self {
            hasher,
            seen: (0..MAX_RECENT_CONNECTIONS)
                .map(|_| AtomicU64::new(0))
                .collect(),
        }
    }

    /// Records the connection, and returns whether it was not seen before in either direction.
    #[inline]
    pub fn insert(&self, key: &FlowKey) -> bool {
        let (index, fingerprint) = self.index_and_fingerprint(key);
        let seen = self.seen.get(index);
        seen.is_some_and(|seen| seen.swap(fingerprint, Ordering::Relaxed) != fingerprint)
    }

    /// Whether the connection was recently recorded by [`RecentConnections::insert`].
    #[inline]
    pub fn contains(&self, key: &FlowKey) -> bool {
        let (index, fingerprint) = self.index_and_fingerprint(key);
        let seen = self.seen.get(index);
        seen.is_some_and(|seen| seen.load(Ordering::Relaxed) == fingerprint)
    }

    fn index_and_fingerprint(&self, key: &FlowKey) -> (usize, u64) {
        let fingerprint = self.hasher.hash_one(key) ^ self.hasher.hash_one(key.reversed());
        let index =
            usize::try_from(fingerprint % MAX_RECENT_CONNECTIONS as u64).unwrap_or_default();
        (index, fingerprint)
    }
}
