//! The range of seeds of a campaign.

/// A range of consecutive seeds that does not overflow `u64`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SeedRange {
    first: u64,
    count: u64,
}

/// The error for a seed range that exceeds `u64::MAX`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "{count} seeds from {first} exceed the last seed, {last}: start at {highest} or lower, or \
     use fewer seeds",
    last = u64::MAX,
    highest = u64::MAX - count.saturating_sub(1)
)]
pub struct SeedRangeOverflow {
    first: u64,
    count: u64,
}

impl SeedRange {
    /// Returns `count` seeds from `first` on, or an error if the range would exceed `u64::MAX`.
    pub const fn starting_at(first: u64, count: u64) -> Result<Self, SeedRangeOverflow> {
        if u64::MAX - first < count.saturating_sub(1) {
            return Err(SeedRangeOverflow { first, count });
        }
        Ok(Self { first, count })
    }

    /// The first seed of the range.
    pub const fn first(self) -> u64 {
        self.first
    }

    /// The number of seeds in the range.
    pub const fn count(self) -> u64 {
        self.count
    }

    /// The seed at `index` in the range, or `None` past its end.
    pub(crate) fn nth(self, index: u64) -> Option<u64> {
        (index < self.count)
            .then(|| self.first.checked_add(index))
            .flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_range_may_end_at_u64_max_but_not_overflow() {
        let last = SeedRange::starting_at(u64::MAX - 1, 2).unwrap();
        let seeds = [last.nth(0), last.nth(1), last.nth(2)];
        assert_eq!(seeds, [Some(u64::MAX - 1), Some(u64::MAX), None]);
        assert!(SeedRange::starting_at(0, u64::MAX).is_ok());
        assert!(SeedRange::starting_at(u64::MAX, 1).is_ok());
        assert!(SeedRange::starting_at(1, u64::MAX).is_ok());
        assert!(SeedRange::starting_at(2, u64::MAX).is_err());
    }

    #[test]
    fn overflowing_seed_range_error_suggests_a_fix() {
        let refused = SeedRange::starting_at(u64::MAX - 1, 3).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "3 seeds from 18446744073709551614 exceed the last seed, \
             18446744073709551615: start at 18446744073709551613 or lower, or use fewer seeds"
        );
    }
}
