//! Tracks TCP connections without a session, such as those that were not replicated before a
//! takeover.

use ahash::RandomState;
use types::FlowKey;

/// Connections that are remembered. One that is pushed out and comes again counts again.
const REMEMBERED: usize = 4_096;

/// Tells the first packet of such a connection from its retransmissions.
pub(crate) struct Orphans {
    hasher: RandomState,
    seen: Box<[u64]>,
}

impl Orphans {
    pub(crate) fn new(hasher: RandomState) -> Self {
        Self {
            hasher,
            seen: vec![0; REMEMBERED].into(),
        }
    }

    /// Whether this is the first that is heard of it, in either direction.
    pub(crate) fn is_new(&mut self, key: &FlowKey) -> bool {
        let (place, mark) = self.locate(key);
        let seen = self.seen.get_mut(place);
        seen.is_some_and(|seen| core::mem::replace(seen, mark) != mark)
    }

    /// Whether [`Orphans::is_new`] has seen this connection lately.
    pub(crate) fn contains(&self, key: &FlowKey) -> bool {
        let (place, mark) = self.locate(key);
        self.seen.get(place) == Some(&mark)
    }

    fn locate(&self, key: &FlowKey) -> (usize, u64) {
        let mark = self.hasher.hash_one(key) ^ self.hasher.hash_one(key.reversed());
        (
            usize::try_from(mark % REMEMBERED as u64).unwrap_or_default(),
            mark,
        )
    }
}
