//! Limits the rate of new sessions of one rule, across all session processors.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use types::digest::mix;
use types::{Instant, Rate, TokenBucket};

/// Sources share this many allowances, so that memory does not depend on their number.
const SOURCE_BUCKETS: usize = 1_024;

/// A limit with a burst of one second.
#[derive(Debug)]
pub struct RateLimit {
    rate: Rate,
    /// The [`TokenBucket`] of each allowance.
    full_at_ns: Box<[AtomicU64]>,
}

impl RateLimit {
    /// One allowance for all sources.
    pub fn shared(per_second: u32) -> Self {
        Self::new(per_second, 1)
    }

    /// One allowance for each IPv4 address and IPv6 /64.
    pub fn per_source(per_second: u32) -> Self {
        Self::new(per_second, SOURCE_BUCKETS)
    }

    fn new(per_second: u32, buckets: usize) -> Self {
        Self {
            rate: Rate::per_second(per_second, per_second),
            full_at_ns: (0..buckets).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Takes one session from the allowance of `source`, if it has one left. `seed` keeps senders from predicting collisions.
    pub fn admits(&self, source: IpAddr, seed: u64, now: Instant) -> bool {
        let host = match source {
            IpAddr::V4(v4) => v4.to_bits().into(),
            IpAddr::V6(v6) => u64::try_from(v6.to_bits() >> 64).unwrap_or_default(),
        };
        let index = mix(mix(seed) ^ host) % self.full_at_ns.len() as u64;
        let bucket = usize::try_from(index).ok();
        let take = |full_at_ns| {
            let full_at = Instant::from_nanos(full_at_ns);
            let mut tokens = TokenBucket { full_at };
            let is_taken = tokens.take(self.rate, now);
            is_taken.then_some(tokens.full_at.as_nanos())
        };
        let bucket = bucket.and_then(|it| self.full_at_ns.get(it));
        let order = Ordering::Relaxed;
        bucket.is_some_and(|it| it.fetch_update(order, order, take).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(limit: &RateLimit, source: &str, at_ms: u64) -> usize {
        let (source, now) = (
            source.parse().unwrap(),
            Instant::from_nanos(at_ms * 1_000_000),
        );
        (0..100).filter(|_| limit.admits(source, 7, now)).count()
    }

    #[test]
    fn the_burst_is_one_second_and_refills_at_the_rate() {
        let limit = RateLimit::shared(10);
        assert_eq!(admitted(&limit, "192.0.2.1", 0), 10);
        assert_eq!(admitted(&limit, "192.0.2.2", 300), 3);
        assert_eq!(admitted(&limit, "192.0.2.1", 60_000), 10);
    }

    #[test]
    fn a_greedy_source_uses_only_its_own_allowance() {
        let limit = RateLimit::per_source(5);
        assert_eq!(admitted(&limit, "192.0.2.1", 0), 5);
        assert_eq!(admitted(&limit, "192.0.2.2", 0), 5);
        assert_eq!(admitted(&limit, "2001:db8::1", 0), 5);
        assert_eq!(admitted(&limit, "2001:db8::2", 0), 0);
    }
}
