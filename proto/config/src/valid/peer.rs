//! Validated peer security, adjacencies and path policies.

use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;
use std::net::IpAddr;

use types::Name;
use types::peering::PeerConnectivity;

use super::NodeInterface;

/// A security policy: how the secure vector routing (SVR) metadata that peer routers exchange is signed and encrypted.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PeerSecurityPolicy {
    /// The policy's name.
    pub name: Name,
    /// Whether the metadata attributes are encrypted.
    pub encrypts_metadata: bool,
    /// Whether signatures include the time, and so expire after a few seconds.
    pub has_timestamped_signatures: bool,
    /// The keys with their IDs; none if all peers have key pairs. The first is the signing key.
    pub pre_shared_keys: Vec<(u32, Secret)>,
}

/// A secret string, which `Debug` output omits.
#[derive(Clone, Eq, PartialEq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// How a peer router's loss of sessions is detected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LostSessionDetection {
    /// Lost sessions are not detected.
    Disabled,
    /// Any packet of a lost session triggers recovery.
    PacketBased,
    /// A health check is sent after a session has been inactive for this long.
    InactivityBased(Duration),
}

/// A path to a peer router, configured explicitly or derived from a neighborhood.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Adjacency {
    /// The egress interface.
    pub via: NodeInterface,
    /// The peer router's name.
    pub peer: Name,
    /// The local waypoint: this router's address on the path. It is unspecified while a DHCP client has no lease.
    pub local: IpAddr,
    /// The peer router's address on the path, of the same IP version as `local`. It is unspecified if it is learned
    /// from the peer's hellos.
    pub remote: IpAddr,
    /// The peer's network-interface that has the address `remote`, if a neighborhood tells it.
    pub peer_interface: Option<Name>,
    /// Whether the peer can open flows to this end. For `topology hub`, `auto` has become `bidirectional`.
    pub connectivity: PeerConnectivity,
    /// The gateway that is configured for the interface address `local`.
    pub gateway: Option<IpAddr>,
    /// The name of the path's security policy, from the interface's `inter-router-security` setting.
    pub security_policy: Name,
    /// The path's label, to which service-policies assign a cost.
    pub path_label: Option<Name>,
    /// The cost that breaks ties between paths whose labels (vectors) have equal priority; the lowest wins.
    pub cost: u32,
    /// The peer's destination ports for new sessions; at least 512.
    pub peer_port_range: RangeInclusive<u16>,
    /// The maximum number of sessions that this router opens on the path.
    pub max_sessions: u32,
    /// The interval between keepalives of the sessions on this path; zero for none.
    pub nat_keepalive: Duration,
    /// The path's BFD timers.
    pub bfd: super::Bfd,
    /// How long a recovered path is used only as a last resort.
    pub recovery_hold_down: Duration,
    /// The interval between measurements of the path's latency, jitter and loss.
    pub quality_test_interval: Duration,
    /// The number of probes in one measurement of the path's quality; 0 disables the measurements.
    pub probes_per_quality_test: u8,
}

/// The peer path selection settings of a service-policy.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PathPolicy {
    /// When sessions move to another path.
    pub failover_mode: PathFailoverMode,
    /// The quality limits for paths; `None` if quality is ignored.
    pub quality_limits: Option<PathQualityLimits>,
    /// The cost of the paths with each label (vector). Paths whose label has `None` are never used.
    pub cost_by_path_label: Vec<(Name, Option<u32>)>,
}

/// The latency, jitter and loss limits of a peer path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PathQualityLimits {
    /// The maximum one-way latency.
    pub latency: Duration,
    /// The maximum variation between consecutive round-trip times.
    pub jitter: Duration,
    /// The maximum packet loss, in hundredths of a percent.
    pub loss_basis_points: u16,
    /// Whether a path that exceeds the limits is used as a last resort.
    pub use_degraded_as_fallback: bool,
}

/// When a session moves to another peer path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PathFailoverMode {
    /// The session stays on its path.
    None,
    /// The session moves when its path fails.
    Failover,
    /// The session moves when its path fails, and also when a better path is available.
    RevertibleFailover,
    /// Like `Failover`, and datagrams are also duplicated on a second path.
    PacketDuplication,
}
