//! Tells a DHCP or IPv6 client whether its uplink works, from the state of the gateways and service paths.

use ::dhcp::UplinkHealth;
use types::Hop;

use super::RoutingSnapshot;
use super::service_paths::PathFault;

impl RoutingSnapshot {
    /// The state of an uplink in the address family of `gateway`, whose address is unspecified if the lease names none.
    pub(crate) fn uplink_health(&self, gateway: Hop) -> UplinkHealth {
        let is_here = |hop: Hop| hop.without_neighbor() == gateway.without_neighbor();
        let (next_hops, mut paths) = (&self.routing.next_hops, self.service_paths.iter());
        if next_hops.dead_gateways.contains(&gateway) {
            UplinkHealth::GatewayDown
        } else if next_hops.unanswered_uplinks.contains(&gateway)
            || paths
                .any(|it| it.fault == Some(PathFault::ProbeFailed) && it.hop.is_some_and(is_here))
        {
            UplinkHealth::ProbesFail
        } else {
            UplinkHealth::Working
        }
    }
}
