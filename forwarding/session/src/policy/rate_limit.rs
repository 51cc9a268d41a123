//! Limits the rate of new sessions of one rule, across all session processors.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use types::digest::splitmix64;
use types::{Instant, Rate, TokenBucket};

/// The number of token buckets into which a per-source rate limit hashes its sources, so that memory does not depend on
/// their number.
const PER_SOURCE_TOKEN_BUCKET_COUNT: usize = 1_024;

/// A firewall rule's limit on new sessions per second, with a burst of one second's worth.
#[derive(Debug)]
pub struct RateLimit {
    rate: Rate,
    /// The state of each [`TokenBucket`]: the time at which it is full again, in nanoseconds.
    full_at_ns: Box<[AtomicU64]>,
}

impl RateLimit {
    /// Creates a rate limit with one token bucket for all sources.
    pub fn for_all_sources(per_second: u32) -> Self {
        Self::new(per_second, 1)
    }

    /// Creates a rate limit that applies separately to each IPv4 address and IPv6 /64.
    pub fn per_source(per_second: u32) -> Self {
        Self::new(per_second, PER_SOURCE_TOKEN_BUCKET_COUNT)
    }

    fn new(per_second: u32, buckets: usize) -> Self {
        Self {
            rate: Rate::per_second(per_second, per_second),
            full_at_ns: (0..buckets).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Takes a token for a new session from the bucket of `source`, and returns whether there was one. `seed` keeps
    /// senders from predicting hash collisions.
    pub fn try_admit(&self, source: IpAddr, seed: u64, now: Instant) -> bool {
        let host = match source {
            IpAddr::V4(v4) => v4.to_bits().into(),
            IpAddr::V6(v6) => u64::try_from(v6.to_bits() >> 64).unwrap_or_default(),
        };
        let index = splitmix64(splitmix64(seed) ^ host) % self.full_at_ns.len() as u64;
        let bucket = usize::try_from(index).ok();
        let take = |full_at_ns| {
            let full_at = Instant::from_nanos(full_at_ns);
            let mut tokens = TokenBucket { full_at };
            let is_taken = tokens.try_take(self.rate, now);
            is_taken.then_some(tokens.full_at.as_nanos())
        };
        let bucket = bucket.and_then(|it| self.full_at_ns.get(it));
        let order = Ordering::Relaxed;
        bucket.is_some_and(|it| it.try_update(order, order, take).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_admitted(limit: &RateLimit, source: &str, at_ms: u64) -> usize {
        let (source, now) = (
            source.parse().unwrap(),
            Instant::from_nanos(at_ms * 1_000_000),
        );
        (0..100).filter(|_| limit.try_admit(source, 7, now)).count()
    }

    #[test]
    fn rate_limit_allows_a_one_second_burst_and_refills_at_its_rate() {
        let limit = RateLimit::for_all_sources(10);
        assert_eq!(count_admitted(&limit, "192.0.2.1", 0), 10);
        assert_eq!(count_admitted(&limit, "192.0.2.2", 300), 3);
        assert_eq!(count_admitted(&limit, "192.0.2.1", 60_000), 10);
    }

    #[test]
    fn per_source_limit_is_separate_for_each_ipv4_address_and_ipv6_64_prefix() {
        let limit = RateLimit::per_source(5);
        assert_eq!(count_admitted(&limit, "192.0.2.1", 0), 5);
        assert_eq!(count_admitted(&limit, "192.0.2.2", 0), 5);
        assert_eq!(count_admitted(&limit, "2001:db8::1", 0), 5);
        assert_eq!(count_admitted(&limit, "2001:db8::2", 0), 0);
    }
}
