//! Computes connected routes and resolves static routes over them.

use std::net::IpAddr;

use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use types::Giid;

use crate::input::{ConnectedInterface, StaticRoute, StaticTarget};

/// The administrative distance of a connected subnet, which is the lowest possible.
const CONNECTED_DISTANCE: u8 = 0;

/// A FIB built from connected and static routes, with the static routes that could not be resolved.
#[derive(Clone, Debug, Default)]
pub struct ComputedRoutes {
    /// The resulting FIB.
    pub fib: Fib,
    /// The static routes that are not in the FIB, with the reasons.
    pub unresolved: Vec<UnresolvedRoute>,
}

/// A static route whose next hop cannot currently be resolved.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct UnresolvedRoute {
    /// The static route as it is configured.
    pub route: StaticRoute,
    /// Why the route could not be resolved.
    pub reason: UnresolvedReason,
}

/// Why a static route is not in the FIB.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum UnresolvedReason {
    /// The gateway is in no connected subnet, or the named interface has no address of its family.
    #[error("no interface is connected to gateway {0}")]
    GatewayNotConnected(IpAddr),
    /// The route and its gateway belong to different address families.
    #[error("gateway {0} is of another address family than the prefix")]
    OtherFamily(IpAddr),
    /// The gateway is link-local, and the route does not name the interface that it is on.
    #[error("link-local gateway {0} needs an interface")]
    AmbiguousLinkLocal(IpAddr),
    /// The interface is down, or not configured on this node.
    #[error("interface {0} is not available")]
    NoInterface(Giid),
    /// The recursive gateway is reachable by no route other than the default route or the route itself.
    #[error("no other route leads to gateway {0}")]
    NoRouteToGateway(IpAddr),
    /// The gateway is tracked, and does not reply.
    #[error("gateway {0} does not answer")]
    GatewayUnresponsive(IpAddr),
}

/// Computes the FIB of connected and static routes. Pass only usable interfaces: every subnet is installed.
pub fn compute(interfaces: &[ConnectedInterface], statics: &[StaticRoute]) -> ComputedRoutes {
    let mut computed = ComputedRoutes::default();
    for interface in interfaces {
        let on_link = Target::single_hop(interface.interface, None);
        let path = Path::new(Origin::Connected, CONNECTED_DISTANCE, on_link);
        for subnet in &interface.subnets {
            computed.fib.insert_if_better(*subnet, path.clone());
        }
    }
    for route in statics {
        computed.add_static_route(route, resolve_static_route(route, interfaces));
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
            Ok(mut target) => {
                // Equal routes without a gateway, as through tunnels, share the sessions.
                let known = self
                    .fib
                    .get(route.prefix)
                    .filter(|it| (it.origin(), it.distance()) == (Origin::Static, route.distance));
                if let (Some(Target::Hops(others)), Target::Hops(hops)) =
                    (known.map(|it| it.target()), &mut target)
                    && others.iter().chain(&*hops).all(|it| it.gateway.is_none())
                {
                    hops.extend(others);
                    self.fib.set(route.prefix, None);
                }
                let path = Path::new(Origin::Static, route.distance, target);
                self.fib.insert_if_better(route.prefix, path);
            }
            Err(reason) => self.unresolved.push(UnresolvedRoute {
                route: route.clone(),
                reason,
            }),
        }
    }
}

fn resolve_static_route(
    route: &StaticRoute,
    interfaces: &[ConnectedInterface],
) -> Result<Target, UnresolvedReason> {
    match route.target {
        StaticTarget::Blackhole => Ok(Target::Blackhole),
        StaticTarget::OnLink(giid) => {
            find_interface(interfaces, giid).map(|_| Target::single_hop(giid, None))
        }
        StaticTarget::Gateway { gateway, via } => {
            if gateway.is_ipv4() != matches!(route.prefix, IpNet::V4(_)) {
                return Err(UnresolvedReason::OtherFamily(gateway));
            }
            let interface = match via {
                Some(giid) => {
                    giid_if_has_gateway_family(find_interface(interfaces, giid)?, gateway)
                }
                None if is_link_local(gateway) => {
                    return Err(UnresolvedReason::AmbiguousLinkLocal(gateway));
                }
                None => interface_for_gateway(interfaces, gateway),
            };
            interface
                .map(|interface| Target::single_hop(interface, Some(gateway)))
                .ok_or(UnresolvedReason::GatewayNotConnected(gateway))
        }
    }
}

fn find_interface(
    interfaces: &[ConnectedInterface],
    giid: Giid,
) -> Result<&ConnectedInterface, UnresolvedReason> {
    let found = interfaces.iter().find(|it| it.interface == giid);
    found.ok_or(UnresolvedReason::NoInterface(giid))
}

/// The ID of `interface`, if it has an address from which to resolve `gateway`. The subnet need not contain the gateway.
fn giid_if_has_gateway_family(interface: &ConnectedInterface, gateway: IpAddr) -> Option<Giid> {
    let mut subnets = interface.subnets.iter();
    let has_family = subnets.any(|net| net.addr().is_ipv4() == gateway.is_ipv4());
    has_family.then_some(interface.interface)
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

pub(crate) fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local())
}
