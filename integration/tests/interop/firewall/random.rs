//! A seeded random number generator.

use types::digest::splitmix64;

pub(super) struct Random(u64);

impl Random {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed << 32)
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0 += 1;
        usize::try_from(splitmix64(self.0) % limit as u64).unwrap_or(0)
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    #[expect(clippy::indexing_slicing, reason = "an empty list fails the test")]
    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}
