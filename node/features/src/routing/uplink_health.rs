//! Tells a DHCP client whether its uplink works, from the state of the gateways and service paths.

use std::net::Ipv4Addr;

use ::dhcp::UplinkHealth;
use types::{Giid, Hop};

use super::RoutingSnapshot;
use super::service_paths::PathFault;

impl RoutingSnapshot {
    /// The IPv4 state of the uplink `interface`, whose lease names `gateway`.
    pub(crate) fn uplink_health(&self, interface: Giid, gateway: Option<Ipv4Addr>) -> UplinkHealth {
        let hop = gateway.map(|it| Hop {
            interface,
            neighbor: it.into(),
        });
        let is_here = |hop: Hop| hop.interface == interface && hop.neighbor.is_ipv4();
        let mut paths = self.service_paths.iter();
        if hop.is_some_and(|it| self.routing.next_hops.dead_gateways.contains(&it)) {
            UplinkHealth::GatewayDown
        } else if hop.is_some_and(|it| self.routing.next_hops.unanswered_uplinks.contains(&it))
            || paths
                .any(|it| it.fault == Some(PathFault::ProbeFailed) && it.hop.is_some_and(is_here))
        {
            UplinkHealth::ProbesFail
        } else {
            UplinkHealth::Working
        }
    }
}
