//! Validated IGMP, MLD and PIM settings.

use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::Giid;

/// The IGMP or MLD settings of one network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct IgmpMldInterface {
    /// The global ID of the network-interface.
    pub giid: Giid,
    /// Whether the protocol is MLD rather than IGMP.
    pub is_ipv6: bool,
    /// Whether IGMP version 2 or MLD version 1 is used.
    pub uses_igmpv2_or_mldv1: bool,
    /// Whether this is the proxy's upstream interface, on which it sends membership reports.
    pub is_proxy_upstream: bool,
    /// The time between general queries.
    pub query_interval: Duration,
}

/// The PIM settings of a router, for IPv4 multicast.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Pim {
    /// The interfaces on which PIM runs.
    pub interfaces: Vec<PimInterface>,
    /// The static rendezvous points, each with its range of multicast groups.
    pub rendezvous_points: Vec<(IpNet, IpAddr)>,
    /// Source-specific groups besides 232.0.0.0/8.
    pub ssm_ranges: Vec<IpNet>,
    /// How long stale multicast routes are kept after a takeover or a restart of pimd.
    pub stale_route_hold_time: Duration,
}

/// The PIM settings of one network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PimInterface {
    /// The global ID of the network-interface.
    pub giid: Giid,
    /// Whether the interface routes multicast without sending or accepting PIM messages.
    pub is_passive: bool,
    /// The interval between PIM hellos, in seconds.
    pub hello_interval_s: u8,
    /// The priority in the designated router election.
    pub dr_priority: u32,
}

/// Whether `prefix` contains only multicast groups.
pub fn is_multicast_prefix(prefix: &IpNet) -> bool {
    prefix.network().is_multicast() && prefix.broadcast().is_multicast()
}
