//! Simulated time in milliseconds since the start of a run. Members share it unless a clock jump is
//! injected.

use core::fmt;
use core::ops::{Add, AddAssign, Sub};
use core::time::Duration;

/// A simulated instant or duration in milliseconds.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Millis(pub u64);

/// The wall-clock time at the start of every run, in Unix nanoseconds.
pub const START_UNIX_NS: u64 = 1_700_000_000 * 1_000_000_000;

impl Millis {
    /// Converts the value to a `Duration`.
    pub const fn duration(self) -> Duration {
        Duration::from_millis(self.0)
    }
}

impl Add for Millis {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Millis {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

/// Subtracts simulated times, saturating at zero.
impl Sub for Millis {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>3}.{:03}", self.0 / 1_000, self.0 % 1_000)
    }
}
