//! `authority router routing`: static routes, common protocol settings and where the protocols run.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::bgp::BGP;
use super::declare::{choice, flag, leaf, number};
use super::multicast::{IGMP, MLD, PIM};
use super::ospf::OSPF;
use super::policy::{POLICY, referenced_policy};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{Bgp, NodeInterface, Origin, Ospf, Pim, PolicyStatement};
use crate::validate::view;

section! {
    /// The dynamic routing protocols of a router, and which nodes run them.
    #[non_exhaustive]
    pub struct RoutingProtocols(block, ha: &Block, router: &view::Router<'_>);

    /// Routes beside those of the connected subnets. BGP and OSPF need FRR on both nodes, which they start themselves.
    ROUTING = list("routing") {
        /// The routing instance; there is one.
        ROUTING_INSTANCE_TYPE = leaf("type", Kind::Only("default-instance")).disturbs(Flow);
        DESCRIPTION;
        /// The BGP and OSPF router ID: an IPv4 address, the same on both nodes. Required with either.
        ROUTER_ID = leaf("router-id", Kind::Address).disturbs(Flow) => router_id: Ipv4Addr;
        LOOPBACK;
        STATIC_ROUTE;
        POLICY;
        BGP;
        OSPF;
        IGMP;
        MLD;
        PIM;
    }

    derived {
        /// The addresses of the loopback interfaces.
        loopbacks: Vec<IpAddr> = block.map_blocks(&LOOPBACK, |it| it.get(&LOOPBACK_ADDRESS))?;
        /// Which nodes run the protocols.
        daemon_placement: RoutingPlacement = ha.get(&ROUTING_DAEMON_PLACEMENT)?;
        /// The maximum time for which stale routes stay in the FIB while their protocol converges.
        stale_fib_hold_time: Duration = ha.get(&STALE_FIB_HOLD_TIME)?;
        /// The PIM settings, if it is configured.
        pim: Option<Pim> = block.block(&PIM).map(|it| Pim::from_block(it, router)).transpose()?;
        /// The BGP settings, if it is configured.
        bgp: Option<Bgp> = block.block(&BGP).map(|it| Bgp::from_block(it, block)).transpose()?;
        /// The OSPF instances; at most one per version.
        ospf: Vec<Ospf> = block.map_blocks(&OSPF, |it| Ospf::from_block(it, block, router))?;
    }
}

branches! {
    /// A loopback address for BGP sessions, which moves with the routing stack.
    LOOPBACK = list("interface") {
        NAME;
        DESCRIPTION;
        /// A host address outside all connected subnets.
        LOOPBACK_ADDRESS = leaf("ip-address", Kind::Address).required().disturbs(Flow);
    }

    /// High availability beyond the redundancy-groups.
    HA = container("ha") {
        HA_ROUTING;
    }

    /// Behaviour of routing protocols when a node fails.
    HA_ROUTING = container("routing") {
        /// Which node runs the routing stack: the node that is active for the first redundancy-group, from the virtual
        /// addresses, while the other one holds a copy of its FIB (active); or each node its own, from its utility
        /// addresses (both).
        ROUTING_DAEMON_PLACEMENT = choice::<RoutingPlacement>("prefer").default("active").disturbs(Flow);
        /// Maximum time that learnt routes are held after a takeover or daemon exit, while their protocol converges. It
        /// is extended while the routes of a large table keep arriving.
        STALE_FIB_HOLD_TIME = number("hold-fib-time", 5, 3_600).default("120").unit("s");
    }
}

keywords! {
    /// Which nodes run the routing stack.
    pub enum RoutingPlacement {
        /// The routing stack runs from the virtual addresses, on the node that is active for the first redundancy group; on
        /// any node if there is no group.
        Active = "active",
        /// Each node runs its own stack, from its own addresses.
        Both = "both",
    }
}

pub(super) fn read_protocols(
    router: &view::Router<'_>,
) -> Result<Option<RoutingProtocols>, Problem> {
    let has_protocol = |routing: &&Block| {
        [&BGP, &OSPF, &PIM]
            .iter()
            .any(|it| routing.block(it).is_some())
    };
    let routing = router.block.block(&ROUTING).filter(has_protocol);
    let ha = router.block.child_or_self(&HA).child_or_self(&HA_ROUTING);
    routing
        .map(|it| RoutingProtocols::from_block(it, ha, router))
        .transpose()
}

section! {
    /// Routes of another source that a protocol announces.
    #[non_exhaustive]
    pub struct Redistribution(block, routing: &Block);

    /// Announce the routes of another source.
    REDISTRIBUTE = list("redistribute") {
        /// The source of the routes to announce.
        REDISTRIBUTE_SOURCE = choice::<RouteSource>("protocol").disturbs(Flow) => source: RouteSource;
        DESCRIPTION;
        /// Selects the routes to announce; by default all.
        REDISTRIBUTE_POLICY = leaf("policy", Kind::Reference("policy")).disturbs(Flow);
    }

    derived {
        /// The route policy that selects which routes are redistributed; `None` for all.
        policy: Option<Vec<PolicyStatement>> = referenced_policy(block, &REDISTRIBUTE_POLICY, routing)?;
    }
}

keywords! {
    /// A source of routes for redistribution.
    pub enum RouteSource {
        /// The subnets of the interfaces.
        Connected = "connected",
        /// Static routes.
        Static = "static",
        /// Routes learned by BGP.
        Bgp = "bgp",
        /// Routes learned by OSPF.
        Ospf = "ospf",
    }
}

pub(super) fn read_redistributions(
    protocol: &Block,
    routing: &Block,
) -> Result<Vec<Redistribution>, Problem> {
    protocol.map_blocks(&REDISTRIBUTE, |it| Redistribution::from_block(it, routing))
}

section! {
    /// A static route.
    #[non_exhaustive]
    pub struct StaticRoute(block, router: &view::Router<'_>);

    /// A static route: next-hop, next-hop-interface or both, or else blackhole.
    STATIC_ROUTE = list("static-route").keys(2) {
        /// The destination prefix.
        DESTINATION_PREFIX = leaf("destination-prefix", Kind::Prefix).disturbs(Flow) => prefix: IpNet;
        /// Administrative distance; of several routes to one prefix the lowest wins.
        DISTANCE = number("distance", 1, 255).disturbs(Flow) => distance: u8;
        DESCRIPTION;
        /// The neighbour that gets the packets; it must be in the subnet of an interface, unless the route is recursive
        /// or has a next-hop-interface.
        STATIC_NEXT_HOP = leaf("next-hop", Kind::Address).disturbs(Flow);
        /// Resolve the next-hop through other static or learnt routes, except the default route; if it does not
        /// resolve, the route is not installed.
        RECURSIVE_NEXT_HOP = flag("recursive").default("false").disturbs(Flow);
        /// The route holds only while the next-hop answers, as a redundancy-group tracks it: by ARP, ping or BFD.
        NEXT_HOP_TRACKED = flag("tracked").default("false").disturbs(Flow) => is_gateway_tracked: bool;
        NEXT_HOP_INTERFACE;
        /// Drop the packets and count them.
        BLACKHOLE = flag("blackhole").default("false").disturbs(Flow);
    }

    derived {
        /// Where the static route sends its packets.
        target: StaticRouteTarget = read_route_target(block, router)?;
        /// Whether the route is configured or learned.
        origin: Origin = Origin::Configured;
    }
}

branches! {
    /// The next-hop is on this interface's link, or without one the destinations are; one entry for each node. Several
    /// tunnels share the sessions.
    NEXT_HOP_INTERFACE = list("next-hop-interface").keys(2) {
        /// The node that has the network-interface.
        EGRESS_INTERFACE_NODE = leaf("node", Kind::Reference("node")).disturbs(Flow);
        /// The network-interface to leave by.
        HOP_INTERFACE = leaf("interface", Kind::Reference("network-interface")).disturbs(Flow);
        DESCRIPTION;
    }
}

/// Where a static route's packets go.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StaticRouteTarget {
    /// Packets go to an on-link gateway.
    Gateway {
        /// The gateway's IP address.
        gateway: IpAddr,
        /// For each node, the interface on whose link the gateway is, if the node has one. The gateway may be outside
        /// that interface's subnets.
        via: Vec<NodeInterface>,
    },
    /// Packets go to this next hop, which is resolved through another route.
    Recursive(IpAddr),
    /// Packets go directly to their destination, on these interfaces; one per node, or several tunnels.
    OnLink(Vec<NodeInterface>),
    /// The packets are dropped.
    Blackhole,
}

pub(super) fn read_static_routes(router: &view::Router<'_>) -> Result<Vec<StaticRoute>, Problem> {
    let blocks = router
        .block
        .blocks(&ROUTING)
        .flat_map(|it| it.blocks(&STATIC_ROUTE));
    blocks
        .map(|it| StaticRoute::from_block(it, router))
        .collect()
}

fn read_route_target(
    route: &Block,
    router: &view::Router<'_>,
) -> Result<StaticRouteTarget, Problem> {
    let mut via = route.map_blocks(&NEXT_HOP_INTERFACE, |it| {
        named_interface(it, router)?.to_node_interface()
    })?;
    Ok(if route.get(&BLACKHOLE)? {
        StaticRouteTarget::Blackhole
    } else if route.get(&RECURSIVE_NEXT_HOP)? {
        StaticRouteTarget::Recursive(route.get(&STATIC_NEXT_HOP)?)
    } else if let Some(gateway) = route.find(&STATIC_NEXT_HOP)? {
        if via.is_empty() {
            for node in &router.nodes {
                let on_link = node.interfaces().find(|it| it.subnet_of(gateway).is_some());
                via.extend(
                    on_link
                        .map(view::Interface::to_node_interface)
                        .transpose()?,
                );
            }
        }
        StaticRouteTarget::Gateway { gateway, via }
    } else {
        StaticRouteTarget::OnLink(via)
    })
}

/// The network-interface that the keys of `entry` name.
pub(super) fn named_interface<'r, 'a>(
    entry: &Block,
    router: &'r view::Router<'a>,
) -> Result<&'r view::Interface<'a>, Problem> {
    router.named_interface(entry, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE)
}
