//! Finds the inside key of a translated packet where the source NAT directory cannot.
//!
//! Destination NAT, reflection, 1:1 NAT and static pools add aliases. An alias lasts as long as its session, so steering does
//! not depend on the current rules.

use core::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

use ahash::RandomState;
use parking_lot::RwLock;
use session::Translation;
use types::FlowKey;

/// Each stripe has its own lock and grows separately, so that a rehash delays packets only briefly.
const STRIPES: usize = 256;
const BUCKETS: usize = 1 << 14;

type Stripe = RwLock<HashMap<FlowKey, FlowKey, RandomState>>;

/// Maps keys on the wire to [`Translation::inside`].
pub(crate) struct Aliases {
    hasher: RandomState,
    len: AtomicUsize,
    /// Aliases per hash bucket. A packet whose bucket is empty takes no lock.
    buckets: Box<[AtomicU32]>,
    stripes: Box<[Stripe]>,
}

impl Aliases {
    pub(crate) fn new(seed: u64) -> Self {
        let hasher = |number| RandomState::with_seeds(seed, number, !seed, 0x61_6c69_6173);
        Self {
            hasher: hasher(1),
            len: AtomicUsize::new(0),
            buckets: (0..BUCKETS).map(|_| AtomicU32::new(0)).collect(),
            stripes: (0..STRIPES)
                .map(|_| RwLock::new(HashMap::with_hasher(hasher(2))))
                .collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len.load(Ordering::Acquire) == 0
    }

    /// The inside key of the session that has `key` on the wire.
    pub(crate) fn get(&self, key: &FlowKey) -> Option<FlowKey> {
        self.occupied(key)?.1.read().get(key).copied()
    }

    /// Adds an alias unless `key` has one already.
    pub(crate) fn claim(&self, key: FlowKey, inside: FlowKey) -> bool {
        self.put(key, inside, false)
    }

    /// Adds an alias, or takes it from an older session.
    pub(crate) fn insert(&self, key: FlowKey, inside: FlowKey) {
        self.put(key, inside, true);
    }

    /// Removes the aliases of a session that has ended.
    pub(crate) fn remove(&self, session: &Translation) {
        for key in session.request_key().into_iter().chain(session.reply_key()) {
            if let Some((bucket, stripe)) = self.occupied(&key)
                && let Entry::Occupied(entry) = stripe.write().entry(key)
                && *entry.get() == session.inside
            {
                entry.remove();
                bucket.fetch_sub(1, Ordering::Release);
                self.len.fetch_sub(1, Ordering::Release);
            }
        }
    }

    /// Returns whether `key` is new.
    fn put(&self, key: FlowKey, inside: FlowKey, replaces: bool) -> bool {
        let Some((bucket, stripe)) = self.locate(&key) else {
            return false;
        };
        let mut stripe = stripe.write();
        let is_new =
            (replaces || !stripe.contains_key(&key)) && stripe.insert(key, inside).is_none();
        if is_new {
            bucket.fetch_add(1, Ordering::Release);
            self.len.fetch_add(1, Ordering::Release);
        }
        is_new
    }

    fn occupied(&self, key: &FlowKey) -> Option<(&AtomicU32, &Stripe)> {
        if self.is_empty() {
            return None;
        }
        self.locate(key)
            .filter(|(bucket, _)| bucket.load(Ordering::Acquire) > 0)
    }

    fn locate(&self, key: &FlowKey) -> Option<(&AtomicU32, &Stripe)> {
        let hash = usize::try_from(self.hasher.hash_one(key) >> 32).ok()?;
        self.buckets
            .get(hash % BUCKETS)
            .zip(self.stripes.get(hash % STRIPES))
    }
}

#[cfg(test)]
mod tests {
    use types::{Endpoint, Protocol};

    use super::*;

    #[test]
    fn an_alias_is_removed_only_by_its_own_session() {
        let end = |host| Endpoint::new([192, 0, 2, host].into(), 80);
        let wire = FlowKey {
            src: end(1),
            dst: end(2),
            protocol: Protocol::TCP,
        };
        let [old, new] = [3, 4].map(|server| {
            Translation::between(
                wire,
                FlowKey {
                    src: end(server),
                    ..wire.reversed()
                },
            )
        });
        let aliases = Aliases::new(7);
        assert!(aliases.claim(wire, old.inside));
        assert!(!aliases.claim(wire, new.inside));
        aliases.insert(wire, new.inside);
        aliases.remove(&old);
        assert_eq!(aliases.get(&wire), Some(new.inside));
        aliases.remove(&new);
        assert!(aliases.is_empty());
    }
}
