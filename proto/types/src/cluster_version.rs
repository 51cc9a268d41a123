//! The cluster version, which selects the formats that members send and store.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The cluster version, which selects the wire and disk formats that members use. `docs/protocol/formats.md` lists the
/// versions.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// The newest version of release 0.2.0.
    pub const V17: Self = Self(17);
    /// Adds hosts, and the settings and requests of the safe defaults.
    pub const V18: Self = Self(18);
    /// The oldest version that this build speaks. Stored data of older ones is only read.
    pub const OLDEST_SUPPORTED: Self = Self::V17;
    /// The newest version that this build supports.
    pub const NEWEST_SUPPORTED: Self = Self::V18;
}

/// Version 13, which applies until a cluster commits a version.
impl Default for ClusterVersion {
    fn default() -> Self {
        Self(13)
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
