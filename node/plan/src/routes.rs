//! Compiles a node's connected and static routes, and its routing protocol settings.

use std::collections::BTreeMap;
use std::net::IpAddr;

use config::valid::{
    NetworkInterface, Node, NodeInterface, Router, RoutingPlacement, RoutingProtocols, StaticRoute,
    StaticRouteTarget,
};
use forwarding::InterfacePlan;
use ipnet::IpNet;
use routing::{ComputedRoutes, ConnectedInterface, TrackedOrRecursiveRoute};
use types::{Giid, Name};

use super::redundancy::GroupAssignment;
use super::service_routes::is_on_link;

#[derive(Clone, Debug, Default)]
pub struct ConfiguredRouting {
    pub protocols: Option<RoutingProtocols>,
    /// The punt interfaces that represent the data-plane interfaces in FRR.
    pub punt_interfaces: Vec<frr::PuntInterface>,
    /// The configured interface names. They are kept apart from `punt_interfaces`, because changing that restarts FRR.
    pub interface_names: BTreeMap<Giid, Name>,
    pub connected_interfaces: Vec<ConnectedInterface>,
    pub peer_only_interfaces: Vec<Giid>,
    pub tunnel_names: BTreeMap<Giid, Name>,
    /// Static routes that depend on neither gateway tracking nor recursive resolution.
    pub plain_static_routes: Vec<routing::StaticRoute>,
    /// Recursive and tracked static routes, each with whether its gateway is tracked.
    pub recursive_and_tracked_routes: Vec<(TrackedOrRecursiveRoute, bool)>,
    /// The FIB computed from the connected routes and `plain_static_routes`.
    pub connected_and_static_fib: ComputedRoutes,
}

impl ConfiguredRouting {
    pub fn of(router: &Router, node: &Node) -> Self {
        let grouping = GroupAssignment::default();
        let interfaces = super::forwarding::interfaces_with_link_local(router, node, &grouping);
        let placement = router.protocols.as_ref().map(|it| it.daemon_placement);
        let statics = router.static_routes.iter();
        let statics = statics.filter(|route| !is_only_on_peer(route, router, node));
        let fixed = statics
            .clone()
            .filter(|it| recursive_or_tracked_route(it, node).is_none());
        let plain_static_routes: Vec<_> = fixed
            .flat_map(|it| static_routes(it, &node.name))
            .chain(super::tunnel_routes::remote_network_routes(router))
            .collect();
        let dependent = statics
            .filter_map(|it| Some((recursive_or_tracked_route(it, node)?, it.is_gateway_tracked)));
        let peer = super::other_node(router, node);
        let others = peer.into_iter().flat_map(connected_interfaces);
        let connected = connected_interfaces(node);
        let is_foreign = |giid: &Giid| connected.iter().all(|ours| ours.interface != *giid);
        let peer_only_interfaces = others.map(|it| it.interface).filter(is_foreign).collect();
        let punt_of = |(it, network)| Some(frr_punt_interface(it, network, placement?));
        let names = interfaces.iter().map(|it| (it.giid, it.name.clone()));
        Self {
            protocols: router.protocols.clone(),
            punt_interfaces: interfaces
                .iter()
                .zip(super::network_interfaces(node))
                .filter_map(punt_of)
                .collect(),
            interface_names: names.collect(),
            connected_and_static_fib: routing::compute(&connected, &plain_static_routes),
            connected_interfaces: connected,
            peer_only_interfaces,
            tunnel_names: router
                .tunnels
                .iter()
                .map(|it| (it.giid, it.name.clone()))
                .collect(),
            plain_static_routes,
            recursive_and_tracked_routes: dependent.collect(),
        }
    }
}

fn connected_interfaces(node: &Node) -> Vec<ConnectedInterface> {
    let connected = |network: &NetworkInterface| {
        let addresses = network.addresses.iter();
        ConnectedInterface {
            interface: network.giid,
            subnets: addresses.filter_map(|it| it.interface.subnet()).collect(),
        }
    };
    super::network_interfaces(node).map(connected).collect()
}

fn frr_punt_interface(
    interface: &InterfacePlan,
    network: &NetworkInterface,
    placement: RoutingPlacement,
) -> frr::PuntInterface {
    let mut punt_interface = frr::PuntInterface {
        giid: interface.giid,
        mtu: interface.mtu,
        addresses: Vec::new(),
        advertised_next_hops: Vec::new(),
    };
    // A change of addresses restarts FRR, so a new IPv6 lease would interrupt IPv4 routing too.
    let is_leased = |ip: IpAddr| {
        network.is_delegated_address(ip) || network.ipv6_client.is_some() && ip.is_ipv6()
    };
    for address in interface.addresses.iter().filter(|it| !is_leased(it.ip)) {
        let (ip, utility) = (address.ip, address.utility);
        let net = |ip| IpNet::new(ip, address.prefix_len).ok();
        // If routing runs on both nodes, FRR uses the utility address, and the shared address is only a BGP next hop.
        if placement == RoutingPlacement::Active
            || !interface.shared
            || interface.is_tunnel
            || super::is_link_local(ip)
        {
            punt_interface.addresses.extend(net(ip));
        } else {
            punt_interface.addresses.extend(utility.and_then(net));
            punt_interface.advertised_next_hops.extend(net(ip));
        }
    }
    punt_interface
}

/// Whether the gateway of `route` is in no subnet, and the route names an interface for it only on the other node.
fn is_only_on_peer(route: &StaticRoute, router: &Router, node: &Node) -> bool {
    let StaticRouteTarget::Gateway { gateway, via } = &route.target else {
        return false;
    };
    interface_on_node(via, &node.name).is_none()
        && !router
            .all_interfaces()
            .any(|it| is_on_link(it, (*gateway).into()))
}

fn recursive_or_tracked_route(route: &StaticRoute, node: &Node) -> Option<TrackedOrRecursiveRoute> {
    let (gateway, via) = match &route.target {
        StaticRouteTarget::Recursive(gateway) => (*gateway, None),
        StaticRouteTarget::Gateway { gateway, via } if route.is_gateway_tracked => {
            (*gateway, interface_on_node(via, &node.name))
        }
        StaticRouteTarget::Gateway { .. }
        | StaticRouteTarget::OnLink(_)
        | StaticRouteTarget::Blackhole => {
            return None;
        }
    };
    let is_in_subnet = super::network_interfaces(node)
        .any(|it| Some(it.giid) == via && is_on_link(it, gateway.into()));
    Some(TrackedOrRecursiveRoute {
        prefix: route.prefix,
        distance: route.distance,
        gateway,
        via: via.filter(|_| !is_in_subnet),
        is_gateway_down: false,
    })
}

/// Compiles a static route into one for each of its targets on `node`. A recursive one has none.
fn static_routes(
    from: &StaticRoute,
    node: &Name,
) -> impl Iterator<Item = routing::StaticRoute> + use<> {
    let targets = match &from.target {
        StaticRouteTarget::Gateway { gateway, via } => {
            vec![routing::StaticTarget::Gateway {
                gateway: *gateway,
                via: interface_on_node(via, node),
            }]
        }
        StaticRouteTarget::Recursive(_) => Vec::new(),
        StaticRouteTarget::OnLink(via) => via
            .iter()
            .filter(|it| it.node == *node)
            .map(|it| routing::StaticTarget::OnLink(it.giid))
            .collect(),
        StaticRouteTarget::Blackhole => vec![routing::StaticTarget::Blackhole],
    };
    let (prefix, distance) = (from.prefix, from.distance);
    targets.into_iter().map(move |target| routing::StaticRoute {
        prefix,
        distance,
        target,
    })
}

fn interface_on_node(via: &[NodeInterface], node: &Name) -> Option<Giid> {
    via.iter().find(|it| it.node == *node).map(|it| it.giid)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example configuration, plus an interface that only node a has. Its address `2001:db8:9::1` and its default
    /// gateway `fe80::1` have the same interface identifier.
    fn site_with_link_local_gateway() -> config::Valid {
        let more = "
config authority router pair node a device-interface own interface-name own0
config authority router pair node a device-interface own network-interface own global-id 9
config authority router pair node a device-interface own network-interface own address 2001:db8:9::1 prefix-length 64
config authority router pair routing default-instance static-route ::/0 1 next-hop fe80::1
config authority router pair routing default-instance static-route ::/0 1 next-hop-interface a own node a
";
        let example = include_str!("../../../proto/config/examples/site.conf");
        config::check(&[example, more].concat()).unwrap()
    }

    #[test]
    fn derived_link_local_address_differs_from_the_gateway() {
        let valid = site_with_link_local_gateway();
        let router = &valid.routers()[0];
        let interfaces = crate::forwarding::interfaces_with_link_local(
            router,
            &router.nodes[0],
            &GroupAssignment::default(),
        );
        let own = interfaces.iter().find(|it| it.giid == Giid(9)).unwrap();
        let addresses: Vec<_> = own.addresses.iter().map(|it| it.ip.to_string()).collect();
        assert_eq!(addresses, ["2001:db8:9::1", "fe80::200:0:0:1"]);
    }

    #[test]
    fn link_local_route_exists_only_on_the_node_that_it_names() {
        let valid = site_with_link_local_gateway();
        let router = &valid.routers()[0];
        for (node, expected) in router.nodes.iter().zip([1, 0]) {
            let intent = ConfiguredRouting::of(router, node);
            assert_eq!(intent.plain_static_routes.len(), expected);
            assert_eq!(intent.connected_and_static_fib.unresolved, []);
        }
    }
}
