//! Validated IGMP, MLD and PIM settings.

use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::Giid;

/// An interface with IGMP or MLD.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct MembershipInterface {
    /// The network-interface.
    pub giid: Giid,
    /// Whether the protocol is MLD rather than IGMP.
    pub is_ipv6: bool,
    /// Whether IGMP version 2 or MLD version 1 is used.
    pub is_legacy: bool,
    /// Whether this is the proxy's upstream interface, on which it sends membership reports.
    pub is_upstream: bool,
    /// The time between general queries.
    pub query_interval: Duration,
}

/// PIM for IPv4.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Pim {
    /// Its interfaces.
    pub interfaces: Vec<PimInterface>,
    /// Each group range with its rendezvous point.
    pub rendezvous_points: Vec<(IpNet, IpAddr)>,
    /// Source-specific groups besides 232.0.0.0/8.
    pub ssm_ranges: Vec<IpNet>,
    /// How long unconfirmed routes are held.
    pub restart_time: Duration,
}

/// An interface with PIM.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PimInterface {
    /// The network-interface.
    pub giid: Giid,
    /// No PIM message is sent or accepted.
    pub is_passive: bool,
    /// The time between hellos.
    pub hello_interval_s: u8,
    /// The priority in the designated router election.
    pub dr_priority: u32,
}

/// Whether `prefix` contains only multicast groups.
pub fn is_group_range(prefix: &IpNet) -> bool {
    prefix.network().is_multicast() && prefix.broadcast().is_multicast()
}
