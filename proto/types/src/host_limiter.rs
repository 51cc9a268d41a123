//! One token bucket per host, in bounded memory.

use core::hash::Hash;
use core::time::Duration;

use ahash::HashMap;

use crate::{Host, Instant, Rate, TokenBucket};

/// The maximum number of keys with a bucket of their own.
const MAX_KEYS: usize = 4096;
/// A full table is searched for idle keys after this time, or after this many keys found no space.
const SWEEP_AFTER: (Duration, usize) = (Duration::from_millis(100), MAX_KEYS / 8);

/// A rate limiter with one [`TokenBucket`] per key.
///
/// Only a key whose bucket is full again is forgotten, so forged keys cannot reset a limit. While the table is full of
/// busy keys, further keys share one bucket.
#[derive(Clone, Debug)]
pub struct HostLimiter<K = Host> {
    buckets: HashMap<K, TokenBucket>,
    overflow: TokenBucket,
    overflows_since_sweep: usize,
    next_sweep_at: Instant,
}

impl<K> Default for HostLimiter<K> {
    fn default() -> Self {
        Self {
            buckets: HashMap::default(),
            overflow: TokenBucket::default(),
            overflows_since_sweep: 0,
            next_sweep_at: Instant::START,
        }
    }
}

impl<K: Copy + Eq + Hash> HostLimiter<K> {
    /// Whether `key` has a bucket of its own without a token.
    pub fn is_exhausted(&self, key: K, rate: Rate, now: Instant) -> bool {
        let bucket = self.buckets.get(&key);
        bucket.is_some_and(|it| now < it.next_token_at(rate))
    }

    /// Takes a token from the bucket of `key` if one is available, and returns whether it did.
    pub fn take(&mut self, key: K, rate: Rate, now: Instant) -> bool {
        if let Some(bucket) = self.buckets.get_mut(&key) {
            return bucket.take(rate, now);
        }
        let may_sweep = now >= self.next_sweep_at || self.overflows_since_sweep >= SWEEP_AFTER.1;
        if self.buckets.len() >= MAX_KEYS && may_sweep {
            self.buckets.retain(|_, it| !it.is_full(now));
            (self.next_sweep_at, self.overflows_since_sweep) = (now + SWEEP_AFTER.0, 0);
        }
        if self.buckets.len() >= MAX_KEYS {
            self.overflows_since_sweep += 1;
            return self.overflow.take(rate, now);
        }
        self.buckets.entry(key).or_default().take(rate, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forged_keys_neither_grow_the_table_nor_reset_a_limit() {
        let (mut limiter, rate) = (HostLimiter::default(), Rate::per_second(1, 1));
        let now = Instant::START;
        let taken = (0..3 * MAX_KEYS).filter(|key| limiter.take(*key, rate, now));
        assert_eq!(taken.count(), MAX_KEYS + 1);
        assert_eq!(limiter.buckets.len(), MAX_KEYS);
        assert!(!limiter.take(0, rate, now));

        let later = now + Duration::from_secs(1);
        assert!(limiter.take(usize::MAX, rate, later));
        assert_eq!(limiter.buckets.len(), 1);
    }
}
