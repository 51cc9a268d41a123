//! The routing protocols of a router.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use types::Giid;

use super::authority::Permission;

/// The dynamic routing protocols of a router, and which nodes run them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RoutingProtocols {
    /// The BGP and OSPF router ID.
    pub router_id: Ipv4Addr,
    /// The addresses of the loopback interfaces.
    pub loopbacks: Vec<IpAddr>,
    /// Which nodes run the protocols.
    pub daemon_placement: RoutingPlacement,
    /// The maximum time for which stale routes stay in the FIB while their protocol converges.
    pub stale_fib_hold_time: Duration,
    /// The BGP settings, if it is configured.
    pub bgp: Option<Bgp>,
    /// The OSPF instances; at most one per version.
    pub ospf: Vec<Ospf>,
    /// The PIM settings, if it is configured.
    pub pim: Option<super::Pim>,
}

/// Which nodes run the routing stack.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RoutingPlacement {
    /// The routing stack runs from the virtual addresses, on the node that is active for the first redundancy group; on
    /// any node if there is no group.
    Active,
    /// Each node runs its own stack, from its own addresses.
    Both,
}

/// A source of routes for redistribution.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RouteSource {
    /// The subnets of the interfaces.
    Connected,
    /// Static routes.
    Static,
    /// Routes learned by BGP.
    Bgp,
    /// Routes learned by OSPF.
    Ospf,
}

/// Routes of another source that a protocol announces.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Redistribution {
    /// The source of the redistributed routes.
    pub source: RouteSource,
    /// The route policy that selects which routes are redistributed; `None` for all.
    pub policy: Option<Vec<PolicyStatement>>,
}

/// The BGP settings of a router (RFC 4271).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Bgp {
    /// The local autonomous system number.
    pub local_as: u32,
    /// The maximum number of equal-cost paths.
    pub maximum_paths: u8,
    /// The hold time in seconds; at least 3.
    pub hold_time_s: u16,

    /// The graceful restart mode.
    pub graceful_restart_mode: GracefulRestartMode,
    /// The restart time advertised to neighbours, in seconds.
    pub restart_time_s: u16,
    /// How long a restarted neighbour's stale routes are kept without its End-of-RIB, in seconds.
    pub stale_routes_time_s: u16,
    /// Prefixes that are announced even without a route to them.
    pub networks: Vec<IpNet>,
    /// The route sources that are redistributed into BGP.
    pub redistribute: Vec<Redistribution>,
    /// The attributes set on all routes that a node announces while it is not active.
    pub standby_path_attributes: BgpPathAttributes,
    /// All neighbours, including those that are shut down.
    pub neighbors: Vec<BgpNeighbor>,
}

/// The graceful restart mode (RFC 4724 §4).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum GracefulRestartMode {
    /// Graceful restart is off.
    Disabled,
    /// Acts only as Receiving Speaker: keeps the routes of a restarting neighbour.
    Helper,
    /// Acts as both Receiving and Restarting Speaker.
    Enabled,
}

/// A BGP neighbour.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BgpNeighbor {
    /// The neighbour's address; in a connected subnet of a node, unless the session is multihop.
    pub address: IpAddr,
    /// The neighbour's autonomous system number.
    pub remote_as: u32,
    /// Whether the session is administratively disabled.
    pub is_shut_down: bool,
    /// The TCP MD5 password.
    pub password: Option<String>,
    /// The maximum hop count to the neighbour; `None` if it is directly connected.
    pub multihop_ttl: Option<u8>,
    /// The session is closed if the neighbour announces more prefixes than this.
    pub maximum_prefixes: Option<u32>,
    /// The percentage of `maximum_prefixes` at which FRR logs a warning.
    pub max_prefixes_warning_percent: u8,
    /// Minutes that the session stays down after exceeding the prefix limit; `None` means until it is cleared.
    pub max_prefixes_restart_minutes: Option<u16>,
    /// The hold time in seconds: the neighbour's setting, or else the protocol's.
    pub hold_time_s: u16,
    /// The keepalive interval in seconds; at most a third of the hold time.
    pub keepalive_s: u16,
    /// The interval between connection attempts, in seconds.
    pub connect_retry_s: u16,
    /// Whether this router is the next hop of all advertised routes.
    pub next_hop_self: bool,
    /// Whether this router waits for the neighbour to open the connection.
    pub is_passive: bool,
    /// The loopback address that the session uses.
    pub local_address: Option<IpAddr>,
    /// The import policy; `None` accepts all routes.
    pub import_policy: Option<Vec<PolicyStatement>>,
    /// The export policy; `None` advertises only routes of the local autonomous system.
    pub export_policy: Option<Vec<PolicyStatement>>,
    /// The BFD interval and multiplier, if BFD is used with this neighbour.
    pub bfd_interval_and_multiplier: Option<(Duration, u8)>,
}

/// One rule of a route policy. Rules are evaluated in ascending `sequence`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PolicyStatement {
    /// The sequence number, from 1.
    pub sequence: u16,
    /// Whether matching routes are accepted or rejected.
    pub permission: Permission,
    /// The prefixes to match, each with the maximum length of more specific prefixes that also match. Empty matches all
    /// routes.
    pub prefixes_with_max_len: Vec<(IpNet, u8)>,
    /// The BGP communities of which a route must have one to match; empty for no condition.
    pub matched_communities: Vec<String>,
    /// The regular expressions of which a route's AS path must match one; empty for no condition.
    pub as_path_regexes: Vec<String>,
    /// The BGP communities to add to matching routes.
    pub added_communities: Vec<String>,
    /// The attributes to set on matching routes.
    pub set_attributes: BgpPathAttributes,
}

/// BGP path attributes to set on routes (RFC 4271 §5.1).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct BgpPathAttributes {
    /// The `LOCAL_PREF` value to set, if any.
    pub local_preference: Option<u32>,
    /// The `MULTI_EXIT_DISC` value to set, if any.
    pub med: Option<u32>,
    /// How many extra times the local AS number is prepended to `AS_PATH`.
    pub as_path_prepend_count: u8,
}

/// An OSPFv2 or OSPFv3 instance.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Ospf {
    /// The OSPF version.
    pub version: OspfVersion,
    /// Whether the instance always announces a default route.
    pub advertises_default: bool,
    /// The route policy that selects which OSPF routes are installed; `None` for all.
    pub import_policy: Option<Vec<PolicyStatement>>,
    /// The instance's graceful restart mode.
    pub graceful_restart_mode: GracefulRestartMode,
    /// The grace period requested from neighbours for a graceful restart, in seconds.
    pub restart_time_s: u16,
    /// The route sources that are redistributed into OSPF.
    pub redistribute: Vec<Redistribution>,
    /// The OSPF interfaces of all nodes, without duplicates.
    pub interfaces: Vec<OspfInterface>,
}

/// OSPF for one IP version.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum OspfVersion {
    /// `OSPFv2` for IPv4 (RFC 2328).
    V2,
    /// `OSPFv3` for IPv6 (RFC 5340).
    V3,
}

/// The OSPF settings of an interface (RFC 2328 §9).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct OspfInterface {
    /// The global ID of the interface.
    pub giid: Giid,
    /// The ID of the interface's OSPF area.
    pub area: Ipv4Addr,
    /// The output cost.
    pub cost: u16,
    /// The interval between hellos, in seconds.
    pub hello_interval_s: u16,
    /// The router dead interval, in seconds; longer than the hello interval.
    pub dead_interval_s: u16,
    /// The priority in the designated router election.
    pub priority: u8,
    /// The interface's OSPF network type: broadcast or point-to-point.
    pub network_type: OspfNetworkType,
    /// The authentication method; always `None` in OSPFv3.
    pub authentication: OspfAuthentication,
    /// The BFD interval and multiplier, if BFD is used with the neighbours on this interface.
    pub bfd_interval_and_multiplier: Option<(Duration, u8)>,
    /// Whether the subnets are announced without forming adjacencies.
    pub is_passive: bool,
}

/// OSPFv2 authentication (RFC 2328 appendix D).
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum OspfAuthentication {
    /// No authentication.
    None,
    /// Simple authentication, with a password of up to 8 bytes.
    Simple(String),
    /// MD5 authentication, with at least one key of up to 16 bytes, by key ID. The key with the highest ID signs.
    Md5(BTreeMap<u8, String>),
}

/// The OSPF network type (RFC 2328 §1.2).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OspfNetworkType {
    /// A broadcast link, with a designated router.
    Broadcast,
    /// A link between exactly two routers.
    PointToPoint,
}
