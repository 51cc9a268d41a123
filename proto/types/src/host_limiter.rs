//! One token bucket per host, in bounded memory.

use core::hash::Hash;
use core::time::Duration;

use ahash::HashMap;

use crate::{Host, Instant, Rate, TokenBucket};

/// The maximum number of keys with a bucket of their own.
const MAX_TOKEN_BUCKETS: usize = 4096;
/// When a full table is next searched for idle keys to remove: after this time, or after this many new keys have
/// found the table full.
const SWEEP_AFTER_TIME_OR_OVERFLOWS: (Duration, usize) =
    (Duration::from_millis(100), MAX_TOKEN_BUCKETS / 8);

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
    /// Whether `key` has its own token bucket and that bucket is empty.
    pub fn is_exhausted(&self, key: K, rate: Rate, now: Instant) -> bool {
        let bucket = self.buckets.get(&key);
        bucket.is_some_and(|it| now < it.next_token_at(rate))
    }

    /// Takes a token from the bucket of `key` if one is available, and returns whether it did.
    pub fn take(&mut self, key: K, rate: Rate, now: Instant) -> bool {
        if let Some(bucket) = self.buckets.get_mut(&key) {
            return bucket.try_take(rate, now);
        }
        let may_sweep = now >= self.next_sweep_at
            || self.overflows_since_sweep >= SWEEP_AFTER_TIME_OR_OVERFLOWS.1;
        // Idle keys are also removed before the table grows, so that its size follows the number of busy keys.
        if self.buckets.len() >= self.buckets.capacity().min(MAX_TOKEN_BUCKETS) && may_sweep {
            self.buckets.retain(|_, it| !it.is_full(now));
            (self.next_sweep_at, self.overflows_since_sweep) =
                (now + SWEEP_AFTER_TIME_OR_OVERFLOWS.0, 0);
        }
        if self.buckets.len() >= MAX_TOKEN_BUCKETS {
            self.overflows_since_sweep += 1;
            return self.overflow.try_take(rate, now);
        }
        self.buckets.entry(key).or_default().try_take(rate, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forged_keys_neither_grow_the_table_nor_reset_a_limit() {
        let (mut limiter, rate) = (HostLimiter::default(), Rate::per_second(1, 1));
        let now = Instant::START;
        let taken = (0..3 * MAX_TOKEN_BUCKETS).filter(|key| limiter.take(*key, rate, now));
        assert_eq!(taken.count(), MAX_TOKEN_BUCKETS + 1);
        assert_eq!(limiter.buckets.len(), MAX_TOKEN_BUCKETS);
        assert!(!limiter.take(0, rate, now));

        let later = now + Duration::from_secs(1);
        assert!(limiter.take(usize::MAX, rate, later));
        assert_eq!(limiter.buckets.len(), 1);
    }

    #[test]
    fn idle_keys_do_not_enlarge_the_table() {
        let (mut limiter, rate) = (HostLimiter::default(), Rate::per_second(1, 1));
        for key in 0..2_000 {
            assert!(limiter.take(key, rate, Instant::START + Duration::from_secs(key)));
        }
        assert!(limiter.buckets.capacity() < 16);
    }
}
