//! Computes connected routes and resolves static routes over them.

use std::net::IpAddr;

use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use types::Giid;

use crate::input::{ConnectedInterface, StaticRoute, StaticTarget};

/// The administrative distance of a connected subnet, which is the lowest possible.
const CONNECTED_DISTANCE: u8 = 0;

/// The result of route computation.
#[derive(Clone, Debug, Default)]
pub struct ComputedRoutes {
    /// The resulting FIB.
    pub fib: Fib,
    /// The static routes that are not in the FIB, with the reasons.
    pub unresolved: Vec<Unresolved>,
}

/// A static route whose next hop cannot currently be resolved.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Unresolved {
    /// The route as configured.
    pub route: StaticRoute,
    /// Why the route could not be resolved.
    pub reason: UnresolvedReason,
}

/// Why a static route is not in the FIB.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum UnresolvedReason {
    /// The gateway is in no connected subnet (of the interface, when one is named).
    #[error("no interface is connected to gateway {0}")]
    GatewayNotConnected(IpAddr),
    /// The route and its gateway belong to different address families.
    #[error("gateway {0} is of another address family than the prefix")]
    OtherFamily(IpAddr),
    /// A link-local gateway is on every link: the route must name the interface.
    #[error("link-local gateway {0} needs an interface")]
    AmbiguousLinkLocal(IpAddr),
    /// The interface is down, or not configured on this node.
    #[error("interface {0} is not available")]
    NoInterface(Giid),
    /// A recursive gateway needs a route that is neither the default route nor this one.
    #[error("no other route leads to gateway {0}")]
    NoRouteToGateway(IpAddr),
    /// The gateway is tracked, and does not reply.
    #[error("gateway {0} does not answer")]
    GatewayLost(IpAddr),
}

/// Computes the FIB of connected and static routes. Pass only usable interfaces, because every given subnet is
/// installed.
pub fn compute(interfaces: &[ConnectedInterface], statics: &[StaticRoute]) -> ComputedRoutes {
    let mut computed = ComputedRoutes::default();
    for interface in interfaces {
        let on_link = Target::hop(interface.interface, None);
        let path = Path::new(Origin::Connected, CONNECTED_DISTANCE, on_link);
        for subnet in &interface.subnets {
            computed.fib.offer(*subnet, path.clone());
        }
    }
    for route in statics {
        computed.add_static_route(route, resolve(route, interfaces));
    }
    computed
}

impl ComputedRoutes {
    pub(crate) fn add_static_route(
        &mut self,
        route: &StaticRoute,
        found: Result<Target, UnresolvedReason>,
    ) {
        match found {
            Ok(target) => {
                let path = Path::new(Origin::Static, route.distance, target);
                self.fib.offer(route.prefix, path);
            }
            Err(reason) => self.unresolved.push(Unresolved {
                route: route.clone(),
                reason,
            }),
        }
    }
}

fn resolve(
    route: &StaticRoute,
    interfaces: &[ConnectedInterface],
) -> Result<Target, UnresolvedReason> {
    match route.target {
        StaticTarget::Blackhole => Ok(Target::Blackhole),
        StaticTarget::OnLink(giid) => find(interfaces, giid).map(|_| Target::hop(giid, None)),
        StaticTarget::Gateway { gateway, via } => {
            if gateway.is_ipv4() != matches!(route.prefix, IpNet::V4(_)) {
                return Err(UnresolvedReason::OtherFamily(gateway));
            }
            let interface = match via {
                Some(giid) => gateway_on(find(interfaces, giid)?, gateway),
                None if is_link_local(gateway) => {
                    return Err(UnresolvedReason::AmbiguousLinkLocal(gateway));
                }
                None => interface_for_gateway(interfaces, gateway),
            };
            interface
                .map(|interface| Target::hop(interface, Some(gateway)))
                .ok_or(UnresolvedReason::GatewayNotConnected(gateway))
        }
    }
}

fn find(
    interfaces: &[ConnectedInterface],
    giid: Giid,
) -> Result<&ConnectedInterface, UnresolvedReason> {
    let found = interfaces.iter().find(|it| it.interface == giid);
    found.ok_or(UnresolvedReason::NoInterface(giid))
}

fn gateway_on(interface: &ConnectedInterface, gateway: IpAddr) -> Option<Giid> {
    let connected = interface.subnets.iter().any(|net| net.contains(&gateway));
    // A link-local address needs no connected subnet, because every link has that prefix (RFC 4291 §2.5.6).
    (connected || is_link_local(gateway)).then_some(interface.interface)
}

/// The interface with the most specific subnet that contains `gateway`. Ties go to the lowest ID, so that the
/// configuration order is irrelevant.
fn interface_for_gateway(interfaces: &[ConnectedInterface], gateway: IpAddr) -> Option<Giid> {
    interfaces
        .iter()
        .flat_map(|interface| interface.subnets.iter().map(move |net| (net, interface)))
        .filter(|(net, _)| net.contains(&gateway))
        .max_by_key(|(net, interface)| (net.prefix_len(), core::cmp::Reverse(interface.interface)))
        .map(|(_, interface)| interface.interface)
}

fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local())
}
