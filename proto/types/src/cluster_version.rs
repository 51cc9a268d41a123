//! The cluster version, which selects the formats that members send and store.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The cluster version, which selects the wire and disk formats that members use. `docs/protocol/formats.md` lists the
/// versions.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// The formats of the first release.
    pub const V13: Self = Self(13);
    /// Adds the committed cluster version, and [extensions](crate::extensions).
    pub const V14: Self = Self(14);
    /// Adds the settings `sessions` and `ip-protocol`.
    pub const V15: Self = Self(15);
    /// Adds the settings for VLANs, destination NAT, several uplinks and local services.
    pub const V16: Self = Self(16);
    /// Adds firewall rules, assertions, and address and port sets.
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
        Self::V13
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
