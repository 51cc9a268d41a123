//! Compiles a node's connected and static routes, and its routing protocol settings.

use std::collections::BTreeMap;

use config::valid::{
    NetworkInterface, Node, NodeInterface, Protocols, Router, RoutingPlacement, StaticRoute,
    StaticTarget,
};
use forwarding::InterfacePlan;
use ipnet::IpNet;
use routing::{ComputedRoutes, ConnectedInterface, DependentRoute};
use types::{Giid, Name};

use super::redundancy::GroupAssignment;

/// A node's configured routing: interfaces, static routes and protocol settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoutingIntent {
    pub(crate) protocols: Option<Protocols>,
    /// The punt interfaces that represent the data-plane interfaces in FRR.
    pub(crate) punt_interfaces: Vec<frr::PuntInterface>,
    /// The configured interface names. They are kept apart from `punt_interfaces`, because changing that restarts FRR.
    pub(crate) interface_names: BTreeMap<Giid, Name>,
    pub(crate) connected: Vec<ConnectedInterface>,
    /// Interfaces that only the other node has.
    pub(crate) peer_only_interfaces: Vec<Giid>,
    /// Static routes that depend on neither gateway tracking nor recursive resolution.
    pub(crate) unconditional_routes: Vec<routing::StaticRoute>,
    /// Recursive and tracked static routes, each with whether its gateway is tracked.
    pub(crate) recursive_and_tracked_routes: Vec<(DependentRoute, bool)>,
    /// The FIB computed from the connected routes and `unconditional_routes`.
    pub(crate) configured_routes: ComputedRoutes,
}

impl RoutingIntent {
    pub(crate) fn of(router: &Router, node: &Node) -> Self {
        let grouping = GroupAssignment::default();
        let interfaces = super::forwarding::interfaces_with_link_local(router, node, &grouping);
        let placement = router.protocols.as_ref().map(|it| it.placement);
        let statics = router.static_routes.iter();
        let fixed = statics.clone().filter(|it| dependent_route(it).is_none());
        let unconditional_routes: Vec<_> = fixed
            .filter_map(|it| static_route(it, &node.name))
            .collect();
        let dependent = statics.filter_map(|it| Some((dependent_route(it)?, it.is_tracked)));
        let peer = super::other_node(router, node);
        let others = peer.into_iter().flat_map(connected_interfaces);
        let connected = connected_interfaces(node);
        let is_foreign = |giid: &Giid| connected.iter().all(|ours| ours.interface != *giid);
        let peer_only_interfaces = others.map(|it| it.interface).filter(is_foreign).collect();
        let punt_of = |it: &InterfacePlan| Some(punt_interface(it, placement?));
        let names = interfaces.iter().map(|it| (it.giid, it.name.clone()));
        Self {
            protocols: router.protocols.clone(),
            punt_interfaces: interfaces.iter().filter_map(punt_of).collect(),
            interface_names: names.collect(),
            configured_routes: routing::compute(&connected, &unconditional_routes),
            connected,
            peer_only_interfaces,
            unconditional_routes,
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

fn punt_interface(interface: &InterfacePlan, placement: RoutingPlacement) -> frr::PuntInterface {
    let mut punt_interface = frr::PuntInterface {
        giid: interface.giid,
        mtu: interface.mtu,
        addresses: Vec::new(),
        next_hops: Vec::new(),
    };
    for address in &interface.addresses {
        let (ip, utility) = (address.ip, address.utility);
        let net = |ip| IpNet::new(ip, address.prefix_len).ok();
        // If routing runs on both nodes, FRR uses the utility address, and the shared address is only a BGP next hop.
        if placement == RoutingPlacement::Active || !interface.shared || super::is_link_local(ip) {
            punt_interface.addresses.extend(net(ip));
        } else {
            punt_interface.addresses.extend(utility.and_then(net));
            punt_interface.next_hops.extend(net(ip));
        }
    }
    punt_interface
}

fn dependent_route(route: &StaticRoute) -> Option<DependentRoute> {
    let gateway = match route.target {
        StaticTarget::Recursive(gateway) => Some(gateway),
        StaticTarget::Gateway { gateway, .. } => route.is_tracked.then_some(gateway),
        StaticTarget::OnLink(_) | StaticTarget::Blackhole => None,
    };
    Some(DependentRoute {
        prefix: route.prefix,
        distance: route.distance,
        gateway: gateway?,
        is_gateway_down: false,
    })
}

/// Compiles a static route for `node`. `None` if it is recursive, or on-link only through interfaces of the other node.
fn static_route(from: &StaticRoute, node: &Name) -> Option<routing::StaticRoute> {
    let target = match &from.target {
        StaticTarget::Gateway { gateway, via } => routing::StaticTarget::Gateway {
            gateway: *gateway,
            via: interface_on_node(via, node),
        },
        StaticTarget::Recursive(_) => return None,
        StaticTarget::OnLink(via) => routing::StaticTarget::OnLink(interface_on_node(via, node)?),
        StaticTarget::Blackhole => routing::StaticTarget::Blackhole,
    };
    Some(routing::StaticRoute {
        prefix: from.prefix,
        distance: from.distance,
        target,
    })
}

fn interface_on_node(via: &[NodeInterface], node: &Name) -> Option<Giid> {
    via.iter().find(|it| it.node == *node).map(|it| it.giid)
}
