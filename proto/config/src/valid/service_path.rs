//! Validated priorities, NAT targets and probes of service-routes.

use core::time::Duration;
use std::net::IpAddr;

use types::Name;

/// The settings of a service-route with next-hops or a NAT target.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ServiceRouteOptions {
    /// The translated destination address. It is unspecified while `dnat_host` has no address.
    pub dnat_address: Option<IpAddr>,
    /// The host whose current address is `dnat_address`.
    pub dnat_host: Option<super::SubnetReference>,
    /// The translated destination port.
    pub dnat_port: Option<u16>,
    /// The route's priority; the lowest value wins.
    pub priority: u32,
    /// A path label (vector). If set, the priority that the service-policy assigns to this label replaces `priority`.
    pub path_label: Option<Name>,
    /// The route's share of new sessions among routes of equal priority.
    pub weight: u16,
    /// The tenants that use this route; empty means all tenants that no other route of the service names.
    pub tenants: Vec<Name>,
    /// Whether the route uses its uplinks although a tunnel or an encrypted peer could carry its sessions.
    pub is_direct: bool,
    /// If set, translated sessions leave the route once a preferred path has been up for this long.
    pub failback_delay: Option<Duration>,
    /// The local networks that the route shares with its peers; `None` for all. An empty list stands for the networks of
    /// the tenants that the service admits.
    pub shared_networks: Option<Vec<ipnet::IpNet>>,
    /// The route's reachability probes, if they are enabled.
    pub reachability: Option<ReachabilityDetection>,
}

/// The probes of a service-route.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReachabilityDetection {
    /// Whether a path that fails its probes is taken out of use.
    pub disables_failed_path: bool,
    /// How long a failed path must pass its probes before it is used again.
    pub recovery_hold_down: Duration,
    /// The probes, all of which must pass.
    pub probes: Vec<ProbeProfile>,
}

/// The targets and timing of one ping probe.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ProbeProfile {
    /// The hosts to ping.
    pub addresses: Vec<IpAddr>,
    /// The interval between pings, in seconds.
    pub interval_s: u16,
    /// Consecutive unanswered probes after which a host is lost.
    pub max_missed_probes: u8,
    /// Whether the probe fails when all hosts are unreachable, or when any is.
    pub fails_on_all_or_any: FailOnAllOrAnyHost,
}

/// How many hosts must be unreachable for a probe to fail.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FailOnAllOrAnyHost {
    /// The probe fails when all hosts are unreachable.
    All,
    /// The probe fails when any host is unreachable.
    Any,
}
