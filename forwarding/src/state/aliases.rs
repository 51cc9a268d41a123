//! Maps the flow key of a translated packet to its session's inside key, where the source NAT directory has no entry.
//!
//! Destination NAT, reflection, 1:1 NAT and static pools add aliases. An alias lasts as long as its session, so
//! steering does not depend on the current rules.

use core::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::collections::HashMap;
use std::collections::hash_map::Entry;

use ahash::RandomState;
use parking_lot::RwLock;
use session::Translation;
use types::FlowKey;

/// The number of partitions of the alias map. Each has its own lock and grows separately, so that a rehash delays
/// packets only briefly.
const LOCK_STRIPE_COUNT: usize = 256;
const HASH_BUCKET_COUNT: usize = 1 << 14;

type LockedAliasMap = RwLock<HashMap<FlowKey, FlowKey, RandomState>>;

/// A concurrent map from the on-the-wire flow keys of translated sessions to their [`Translation::real_endpoints_key`] keys.
pub(crate) struct FlowKeyAliases {
    hasher: RandomState,
    len: AtomicUsize,
    /// The number of aliases in each hash bucket. A packet whose bucket is empty takes no lock.
    bucket_counts: Box<[AtomicU32]>,
    stripes: Box<[LockedAliasMap]>,
}

impl FlowKeyAliases {
    pub(crate) fn new(seed: u64) -> Self {
        let hasher = |number| RandomState::with_seeds(seed, number, !seed, 0x61_6c69_6173);
        Self {
            hasher: hasher(1),
            len: AtomicUsize::new(0),
            bucket_counts: (0..HASH_BUCKET_COUNT).map(|_| AtomicU32::new(0)).collect(),
            stripes: (0..LOCK_STRIPE_COUNT)
                .map(|_| RwLock::new(HashMap::with_hasher(hasher(2))))
                .collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len.load(Ordering::Acquire) == 0
    }

    /// The inside key of the session that has `key` on the wire.
    pub(crate) fn get(&self, key: &FlowKey) -> Option<FlowKey> {
        self.nonempty_bucket_and_stripe(key)?
            .1
            .read()
            .get(key)
            .copied()
    }

    /// Maps `key` to `inside` unless `key` is already mapped. Returns whether the mapping was added.
    pub(crate) fn insert_if_absent(&self, key: FlowKey, inside: FlowKey) -> bool {
        self.insert_alias(key, inside, false)
    }

    /// Maps `key` to `inside`, replacing the mapping of any older session.
    pub(crate) fn insert(&self, key: FlowKey, inside: FlowKey) {
        self.insert_alias(key, inside, true);
    }

    /// Removes the aliases of a session that has ended.
    pub(crate) fn remove(&self, session: &Translation) {
        for key in session
            .request_key_before_dnat()
            .into_iter()
            .chain(session.reply_key_to_snat_endpoint())
        {
            if let Some((bucket, stripe)) = self.nonempty_bucket_and_stripe(&key)
                && let Entry::Occupied(entry) = stripe.write().entry(key)
                && *entry.get() == session.real_endpoints_key
            {
                entry.remove();
                bucket.fetch_sub(1, Ordering::Release);
                self.len.fetch_sub(1, Ordering::Release);
            }
        }
    }

    /// Maps `key` to `inside`, overwriting an existing mapping only if `replaces` is set. Returns whether `key` was
    /// absent.
    fn insert_alias(&self, key: FlowKey, inside: FlowKey, replaces: bool) -> bool {
        let Some((bucket, stripe)) = self.bucket_and_stripe(&key) else {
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

    fn nonempty_bucket_and_stripe(&self, key: &FlowKey) -> Option<(&AtomicU32, &LockedAliasMap)> {
        if self.is_empty() {
            return None;
        }
        self.bucket_and_stripe(key)
            .filter(|(bucket, _)| bucket.load(Ordering::Acquire) > 0)
    }

    fn bucket_and_stripe(&self, key: &FlowKey) -> Option<(&AtomicU32, &LockedAliasMap)> {
        let hash = usize::try_from(self.hasher.hash_one(key) >> 32).ok()?;
        let bucket = self.bucket_counts.get(hash % HASH_BUCKET_COUNT);
        bucket.zip(self.stripes.get(hash % LOCK_STRIPE_COUNT))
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
            Translation::from_keys(
                wire,
                FlowKey {
                    src: end(server),
                    ..wire.reversed()
                },
            )
        });
        let aliases = FlowKeyAliases::new(7);
        assert!(aliases.insert_if_absent(wire, old.real_endpoints_key));
        assert!(!aliases.insert_if_absent(wire, new.real_endpoints_key));
        aliases.insert(wire, new.real_endpoints_key);
        aliases.remove(&old);
        assert_eq!(aliases.get(&wire), Some(new.real_endpoints_key));
        aliases.remove(&new);
        assert!(aliases.is_empty());
    }
}
