//! Validated ranks, NAT targets and probes of service-routes.

use core::time::Duration;
use std::net::IpAddr;

use types::Name;

/// The settings of a service-route with next-hops or a NAT target.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RouteOptions {
    /// The translated destination address.
    pub nat_target: Option<IpAddr>,
    /// The translated destination port.
    pub port_target: Option<u16>,
    /// The lowest value wins.
    pub priority: u32,
    /// The vector of the service-policy whose priority applies instead.
    pub vector: Option<Name>,
    /// Its share among routes of equal priority.
    pub weight: u16,
    /// Its tenants; empty for all that no route of the service names.
    pub tenants: Vec<Name>,
    /// Its probes, if they are enabled.
    pub reachability: Option<Reachability>,
}

/// The probes of a service-route.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Reachability {
    /// A path that fails is taken out of use.
    pub is_enforced: bool,
    /// How long a failed path must pass before it is used again.
    pub hold_down: Duration,
    /// All must pass.
    pub probes: Vec<ProbeProfile>,
}

/// What one probe pings.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ProbeProfile {
    /// The hosts.
    pub addresses: Vec<IpAddr>,
    /// Time between probes.
    pub interval_s: u16,
    /// Consecutive unanswered probes after which a host is lost.
    pub attempts: u8,
    /// When the probe fails.
    pub trigger: FailureTrigger,
}

/// How many lost hosts fail a probe.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FailureTrigger {
    /// All of them.
    All,
    /// One.
    Any,
}
