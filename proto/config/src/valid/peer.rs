//! Validated peer security, adjacencies and path policies.

use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;
use std::net::IpAddr;

use types::Name;

use super::NodeInterface;

/// How metadata is protected.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Security {
    /// The policy's name.
    pub name: Name,
    /// The attributes are encrypted.
    pub encrypt: bool,
    /// A signature is good for seconds only.
    pub is_time_based: bool,
    /// The keys by their ids; at least one, and the one that signs first.
    pub keys: Vec<(u32, Secret)>,
}

/// What no log is to show.
#[derive(Clone, Eq, PartialEq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// How a peer that has lost sessions is found out.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SessionRecovery {
    /// Not at all.
    Disabled,
    /// By any packet of one of them.
    PacketBased,
    /// By a health check after this silence.
    InactivityBased(Duration),
}

/// A peer path, typed or following from a neighborhood.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Adjacency {
    /// Where it leaves.
    pub via: NodeInterface,
    /// The router at its end.
    pub peer: Name,
    /// Our waypoint.
    pub local: IpAddr,
    /// The peer's, of the same family.
    pub remote: IpAddr,
    /// The gateway of our waypoint's address.
    pub gateway: Option<IpAddr>,
    /// The interface's `inter-router-security`.
    pub security: Name,
    /// Its label.
    pub vector: Option<Name>,
    /// Among equal vectors.
    pub cost: u32,
    /// The peer's ports that sessions are opened to; 512 at least.
    pub ports: RangeInclusive<u16>,
    /// Sessions that this router opens on it at most.
    pub max_waypoints: u32,
    /// The interval of session keepalives; zero for none.
    pub nat_keepalive: Duration,
    /// Its BFD.
    pub bfd: super::Bfd,
    /// How long it must be up again before it is trusted.
    pub hold_down: Duration,
    /// From one link test to the next.
    pub link_test_interval: Duration,
    /// Probes of one; 0 for no tests.
    pub link_test_length: u8,
}

/// What a service-policy says of peer paths.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PathPolicy {
    /// When sessions move.
    pub resiliency: Resiliency,
    /// What a path has to be like; `None` if that does not count.
    pub limits: Option<PathLimits>,
    /// What vectors cost; `None` for never.
    pub vectors: Vec<(Name, Option<u32>)>,
}

/// Limits of a path's quality.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PathLimits {
    /// One way.
    pub latency: Duration,
    /// Between two round trips.
    pub jitter: Duration,
    /// In hundredths of a percent.
    pub loss: u16,
    /// A path beyond them is better than none.
    pub best_effort: bool,
}

/// When a session leaves its path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Resiliency {
    /// Never.
    None,
    /// When that fails.
    Failover,
    /// Also when there is a better one.
    RevertibleFailover,
    /// When that fails; and its datagrams take a second one as well.
    PacketDuplication,
}
