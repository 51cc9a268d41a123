//! The configured revert policy.

use core::fmt;

/// When the role goes back to the node with the higher priority.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Policy {
    /// Not by itself.
    #[default]
    Never,
    /// When an operator says so; it is shown when that node lacks nothing.
    Manual,
    /// As soon as that node could take it, whatever it still lacks.
    Immediate,
    /// When it has lacked nothing for the hold time.
    WhenReady,
    /// The same, between two hours of the day.
    AtWindow(Hours),
}

/// Hours of the day in UTC.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hours {
    /// The first one, 0 to 23.
    pub first: u8,
    /// How many, 1 to 24; midnight may lie among them.
    pub count: u8,
}

impl Hours {
    /// Whether `hour`, 0 to 23, is one of them.
    pub(super) const fn contain(self, hour: u8) -> bool {
        (hour + 24 - self.first) % 24 < self.count
    }
}

impl fmt::Display for Policy {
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
