//! A token bucket rate limiter.
//!
//! The bucket stores only the time at which it is full again (the generic cell rate algorithm). Taking a token
//! needs no division, and the state fits an atomic word.

use core::time::Duration;

use crate::Instant;

/// The refill rate and capacity of a [`TokenBucket`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Rate {
    interval_ns: u64,
    /// The burst tolerance: the time to refill all tokens but one, in nanoseconds.
    tolerance_ns: u64,
}

impl Rate {
    /// Creates a rate of one token per `interval`, with a capacity of `burst` tokens. A burst of 0 counts as 1.
    pub const fn new(interval: Duration, burst: u32) -> Self {
        let whole_ns = interval.as_secs().saturating_mul(1_000_000_000);
        let interval_ns = whole_ns.saturating_add(interval.subsec_nanos() as u64);
        Self {
            interval_ns,
            tolerance_ns: interval_ns.saturating_mul(burst.saturating_sub(1) as u64),
        }
    }

    /// Creates a rate of `tokens` per second, with a capacity of `burst` tokens. A rate of 0 counts as 1.
    pub const fn per_second(tokens: u32, burst: u32) -> Self {
        let tokens = if tokens == 0 { 1 } else { tokens };
        Self::new(Duration::from_nanos(1_000_000_000 / tokens as u64), burst)
    }
}

/// A token bucket rate limiter, whose `Rate` is passed to each call. The default is a full bucket.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TokenBucket {
    /// The time at which all tokens taken so far have been refilled.
    pub full_at: Instant,
}

impl TokenBucket {
    /// Takes a token if one is available, and returns whether it did.
    #[inline]
    pub fn try_take(&mut self, rate: Rate, now: Instant) -> bool {
        let has_token = self.next_token_at(rate) <= now;
        if has_token {
            let start = self.full_at.max(now).as_nanos();
            self.full_at = Instant::from_nanos(start.saturating_add(rate.interval_ns));
        }
        has_token
    }

    /// Takes a token, or returns the time until the next token is available.
    pub fn take_or_retry_after(&mut self, rate: Rate, now: Instant) -> Result<(), Duration> {
        let taken = self.try_take(rate, now).then_some(());
        taken.ok_or_else(|| self.next_token_at(rate) - now)
    }

    /// The earliest time at which the bucket has a token.
    #[inline]
    pub const fn next_token_at(self, rate: Rate) -> Instant {
        Instant::from_nanos(self.full_at.as_nanos().saturating_sub(rate.tolerance_ns))
    }

    /// Whether the whole burst is available.
    pub fn is_full(self, now: Instant) -> bool {
        self.full_at <= now
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at_millis(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    #[test]
    fn bucket_allows_a_burst_and_then_one_token_per_interval() {
        let (mut bucket, rate) = (TokenBucket::default(), Rate::per_second(100, 3));
        let taken = [0, 1_000, 1_009, 1_010, 1_035, 1_040, 9_000].map(|millis| {
            (0..9)
                .filter(|_| bucket.try_take(rate, at_millis(millis)))
                .count()
        });
        assert_eq!(taken, [3, 3, 0, 1, 2, 1, 3]);
        let refused = bucket.take_or_retry_after(rate, at_millis(9_004));
        assert_eq!(refused, Err(Duration::from_millis(6)));
        assert!(!bucket.is_full(at_millis(9_029)) && bucket.is_full(at_millis(9_030)));
    }

    proptest! {
        #[test]
        fn bucket_matches_a_model_that_counts_tokens(
            interval_ms in 1_u64..50,
            burst in 1_u32..10,
            pauses_ms in prop::collection::vec(0_u64..40, 0..200),
        ) {
            let rate = Rate::new(Duration::from_millis(interval_ms), burst);
            let capacity_ms = interval_ms * u64::from(burst);
            let (mut bucket, mut credit_ms, mut now_ms) = (TokenBucket::default(), capacity_ms, 0);
            for pause_ms in pauses_ms {
                now_ms += pause_ms;
                credit_ms = capacity_ms.min(credit_ms + pause_ms);
                prop_assert_eq!(bucket.try_take(rate, at_millis(now_ms)), credit_ms >= interval_ms);
                credit_ms = credit_ms.checked_sub(interval_ms).unwrap_or(credit_ms);
            }
        }
    }
}
