//! The routing protocols of a router.

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use types::Giid;

use super::authority::Permission;

/// At least one of BGP and OSPF, and where they are spoken.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Protocols {
    /// What they call this router.
    pub router_id: Ipv4Addr,
    /// The addresses of the loopback interfaces.
    pub loopbacks: Vec<IpAddr>,
    /// Who speaks them.
    pub placement: Placement,
    /// How long stale routes are held at most.
    pub hold_fib_time: Duration,
    /// BGP.
    pub bgp: Option<Bgp>,
    /// OSPF, each version once at most.
    pub ospf: Vec<Ospf>,
    /// PIM.
    pub pim: Option<super::Pim>,
}

/// Who runs the routing stack.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Placement {
    /// The node that is active for the first redundancy group, from the virtual addresses; any node if there is no group.
    Active,
    /// Each node its own, from addresses of its own.
    Both,
}

/// Where routes come from that a protocol announces.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RouteSource {
    /// The subnets of the interfaces.
    Connected,
    /// Static routes.
    Static,
    /// BGP.
    Bgp,
    /// OSPF.
    Ospf,
}

/// Routes of another source that a protocol announces.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Redistribution {
    /// The source.
    pub source: RouteSource,
    /// Selects among its routes; `None` for all.
    pub policy: Option<Vec<Statement>>,
}

/// BGP (RFC 4271).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Bgp {
    /// This autonomous system.
    pub local_as: u32,
    /// Equal paths that are used together.
    pub maximum_paths: u8,
    /// In seconds, from 3.
    pub hold_time_s: u16,

    /// Which part it takes in graceful restart.
    pub restart: RestartMode,
    /// How long neighbours are to wait for it, in seconds.
    pub restart_time_s: u16,
    /// How long it waits for their End-of-RIB, in seconds.
    pub stale_routes_time_s: u16,
    /// Prefixes that are announced in any case.
    pub networks: Vec<IpNet>,
    /// Whose routes are announced as well.
    pub redistribute: Vec<Redistribution>,
    /// What a node that is not active announces everything with.
    pub standby: Attributes,
    /// Those that are shut down as well.
    pub neighbors: Vec<BgpNeighbor>,
}

/// Parts in graceful restart (RFC 4724 §4).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RestartMode {
    /// Neither.
    Disabled,
    /// The Receiving Speaker's.
    Helper,
    /// The Restarting Speaker's as well.
    Enabled,
}

/// A router that BGP is spoken with.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BgpNeighbor {
    /// On a connected subnet of some node, unless it is multihop.
    pub address: IpAddr,
    /// Its autonomous system.
    pub remote_as: u32,
    /// There is to be no session.
    pub is_shut_down: bool,
    /// For TCP MD5.
    pub password: Option<String>,
    /// How many hops away it may be; `None` if it is on link.
    pub multihop_ttl: Option<u8>,
    /// The session ends beyond this.
    pub maximum_prefixes: Option<u32>,
    /// The share of that limit at which FRR warns.
    pub prefixes_warning_percent: u8,
    /// How long the session stays down after exceeding the limit; `None` until it is cleared.
    pub prefixes_restart_min: Option<u16>,
    /// Its own hold time, or the protocol's.
    pub hold_time_s: u16,
    /// At most a third of the hold time.
    pub keepalive_s: u16,
    /// The time between attempts to connect.
    pub connect_retry_s: u16,
    /// Whether this router is the next hop of all advertised routes.
    pub next_hop_self: bool,
    /// Whether only the neighbour connects.
    pub is_passive: bool,
    /// The loopback address that the session uses.
    pub local_address: Option<IpAddr>,
    /// Which of its routes are taken; `None` for all.
    pub inbound: Option<Vec<Statement>>,
    /// Which routes it is given; `None` for those of this autonomous system.
    pub outbound: Option<Vec<Statement>>,
    /// Interval and multiplier of BFD with it.
    pub bfd: Option<(Duration, u8)>,
}

/// One rule of a policy, which has them by rising sequence.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Statement {
    /// From 1.
    pub sequence: u16,
    /// What becomes of the routes.
    pub permission: Permission,
    /// Each prefix with the longest length within it that is meant too; none for all routes.
    pub prefixes: Vec<(IpNet, u8)>,
    /// A route must have one of these communities, if any are listed.
    pub communities: Vec<String>,
    /// Its AS path must match one of these expressions, if any are listed.
    pub as_paths: Vec<String>,
    /// The communities to add.
    pub added_communities: Vec<String>,
    /// What they get.
    pub set: Attributes,
}

/// Path attributes that are changed (RFC 4271 §5.1).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Attributes {
    /// `LOCAL_PREF`.
    pub local_preference: Option<u32>,
    /// `MULTI_EXIT_DISC`.
    pub med: Option<u32>,
    /// How often the own number is put before `AS_PATH` in addition.
    pub prepend: u8,
}

/// One version of OSPF.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Ospf {
    /// Which.
    pub version: OspfVersion,
    /// A default route is announced.
    pub advertises_default: bool,
    /// Selects the routes to install; `None` for all.
    pub inbound: Option<Vec<Statement>>,
    /// Its role in graceful restart.
    pub restart: RestartMode,
    /// The grace period.
    pub restart_time_s: u16,
    /// Whose routes are announced as well.
    pub redistribute: Vec<Redistribution>,
    /// Of all nodes, each once.
    pub interfaces: Vec<OspfInterface>,
}

/// OSPF for one IP version.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum OspfVersion {
    /// RFC 2328, for IPv4.
    V2,
    /// RFC 5340, for IPv6.
    V3,
}

/// An interface that OSPF knows (RFC 2328 §9).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct OspfInterface {
    /// Which.
    pub giid: Giid,
    /// Its area.
    pub area: Ipv4Addr,
    /// What it costs to leave by it.
    pub cost: u16,
    /// In seconds.
    pub hello_interval_s: u16,
    /// In seconds; longer.
    pub dead_interval_s: u16,
    /// In the election of the designated router.
    pub priority: u8,
    /// What kind of link it is on.
    pub network_type: NetworkType,
    /// Always `None` in OSPFv3.
    pub authentication: OspfAuthentication,
    /// OSPF is not spoken there.
    pub is_passive: bool,
}

/// OSPFv2 authentication (RFC 2328 appendix D).
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum OspfAuthentication {
    /// No authentication.
    None,
    /// A password of up to 8 bytes.
    Simple(String),
    /// At least one key of up to 16 bytes, by ID. The last one signs.
    Md5(BTreeMap<u8, String>),
}

/// Kinds of links (RFC 2328 §1.2).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NetworkType {
    /// With a designated router.
    Broadcast,
    /// Between two routers.
    PointToPoint,
}
