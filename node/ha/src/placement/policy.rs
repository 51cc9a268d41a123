//! The configured revert policy.

use core::fmt;

/// When the active role returns to the node with the higher priority.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum FailbackPolicy {
    /// Never revert automatically.
    #[default]
    Never,
    /// Revert only on an operator's request. The status shows when the preferred node is ready.
    Manual,
    /// Revert as soon as the preferred node can forward, even if it lacks sessions.
    Immediate,
    /// Revert once the preferred node has been fully ready for the hold time.
    WhenReady,
    /// Like `WhenReady`, but only within these hours of the day.
    AtWindow(HourWindow),
}

/// A daily time window in whole UTC hours.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct HourWindow {
    /// The first hour of the window, 0 to 23.
    pub start_hour: u8,
    /// The length of the window in hours, 1 to 24. It may span midnight.
    pub length_hours: u8,
}

impl HourWindow {
    /// Whether `hour`, 0 to 23, lies in the window.
    pub(super) const fn contains(self, hour: u8) -> bool {
        (hour + 24 - self.start_hour) % 24 < self.length_hours
    }
}

impl fmt::Display for FailbackPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Never => "never",
            Self::Manual => "manual",
            Self::Immediate => "immediate",
            Self::WhenReady => "when-ready",
            Self::AtWindow(_) => "at-window",
        })
    }
}
