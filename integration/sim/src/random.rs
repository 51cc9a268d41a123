//! The random number streams of a run, all derived from one seed.

/// A deterministic random number generator (`SplitMix64`).
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator seeded with `seed`.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Derives an independent stream for `purpose`, so that drawing from one stream does not affect another.
    #[must_use]
    pub const fn fork(&self, purpose: u64) -> Self {
        let mut fork = Self(self.0 ^ purpose.wrapping_mul(0xd6e8_feb8_6659_fd93));
        let _mixed = fork.next_u64();
        fork
    }

    /// The next random 64-bit number.
    pub const fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A random number below `bound`, or 0 if `bound` is 0.
    pub const fn below(&mut self, bound: u64) -> u64 {
        // The modulo bias is negligible here.
        match self.next_u64().checked_rem(bound) {
            Some(number) => number,
            None => 0,
        }
    }

    /// A random number from `low` to `high`, inclusive.
    pub const fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns true with a probability of `permille` per thousand.
    pub const fn chance_permille(&mut self, permille: u64) -> bool {
        self.below(1_000) < permille
    }

    /// A random element of `choices`, or `None` if it is empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        let count = u64::try_from(choices.len()).unwrap_or(u64::MAX);
        let index = usize::try_from(self.below(count)).unwrap_or_default();
        choices.get(index).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forked_random_stream_is_independent_of_its_parent() {
        let mut origin = Random::new(1);
        let mut fork = origin.fork(1);
        let mut other = origin.fork(2);
        let numbers = [origin.next_u64(), fork.next_u64(), other.next_u64()];
        assert_eq!(Random::new(1).next_u64(), numbers[0]);
        assert!(numbers[0] != numbers[1] && numbers[1] != numbers[2]);
    }
}
