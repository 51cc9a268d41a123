//! Schema of `authority router routing`: static routes, common protocol settings and where the protocols run.

use super::bgp::BGP;
use super::ospf::OSPF;
use super::policy::POLICY;
use super::router::HOP_INTERFACE;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::{RouteSource, RoutingPlacement};

/// First key of a `static-route` entry: the destination prefix.
pub static DESTINATION_PREFIX: Leaf = Leaf::new_affecting_sessions(
    "destination-prefix",
    Kind::Prefix,
    "The destination prefix.",
);

/// Second key of a `static-route` entry: the administrative distance.
pub static DISTANCE: Leaf = Leaf::new_affecting_sessions(
    "distance",
    Kind::number(1, 255),
    "Administrative distance; of several routes to one prefix the lowest wins.",
);

/// The gateway address of a static route.
pub static STATIC_NEXT_HOP: Leaf = Leaf::new_affecting_sessions(
    "next-hop",
    Kind::Address,
    "The neighbour that gets the packets; it must be in the subnet of an interface, unless the route is recursive or has a next-hop-interface.",
);

/// Whether a static route's next hop is resolved through other routes.
pub static RECURSIVE_NEXT_HOP: Leaf = Leaf::new_affecting_sessions(
    "recursive",
    Kind::Flag,
    "Resolve the next-hop through other static or learnt routes, except the default route; if it \
 does not resolve, the route is not installed.",
)
.default("false");

/// Whether a static route is withdrawn while its tracked next hop is unreachable.
pub static NEXT_HOP_TRACKED: Leaf = Leaf::new_affecting_sessions("tracked", Kind::Flag, "The route holds only while the next-hop answers, as a redundancy-group tracks it: by ARP, ping or BFD.").default("false");

/// Whether a static route drops its packets.
pub static BLACKHOLE: Leaf =
    Leaf::new_affecting_sessions("blackhole", Kind::Flag, "Drop the packets and count them.")
        .default("false");

/// First key of a `next-hop-interface` or protocol `interface` entry: the node.
pub static EGRESS_INTERFACE_NODE: Leaf = Leaf::new_affecting_sessions(
    "node",
    Kind::Reference("node"),
    "The node that has the network-interface.",
);

/// The egress interface of a static route whose gateway or destinations are on-link.
pub static NEXT_HOP_INTERFACE: Branch = Branch::list(
    "next-hop-interface",
    &[&EGRESS_INTERFACE_NODE, &HOP_INTERFACE],
    &[Item::Leaf(&DESCRIPTION)],
    "The next-hop is on this interface's link, or without one the destinations are; one entry for each node.",
);

/// A static route.
pub static STATIC_ROUTE: Branch = Branch::list(
    "static-route",
    &[&DESTINATION_PREFIX, &DISTANCE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&STATIC_NEXT_HOP),
        Item::Leaf(&RECURSIVE_NEXT_HOP),
        Item::Leaf(&NEXT_HOP_TRACKED),
        Item::Branch(&NEXT_HOP_INTERFACE),
        Item::Leaf(&BLACKHOLE),
    ],
    "A static route: next-hop, next-hop-interface or both, or else blackhole.",
);

/// Key of the `routing` entry; always `default-instance`.
pub static ROUTING_INSTANCE_TYPE: Leaf = Leaf::new_affecting_sessions(
    "type",
    Kind::Only("default-instance"),
    "The routing instance; there is one.",
);

/// The BGP and OSPF router ID.
pub static ROUTER_ID: Leaf = Leaf::new_affecting_sessions(
    "router-id",
    Kind::Address,
    "The BGP and OSPF router ID: an IPv4 address, the same on both nodes. Required with either.",
);

/// Key of a `redistribute` entry: the source of the routes.
pub static REDISTRIBUTE_SOURCE: Leaf = Leaf::new_affecting_sessions(
    "protocol",
    Kind::Choice(keywords::<RouteSource>),
    "The source of the routes to announce.",
);

/// The address of a loopback interface.
pub static LOOPBACK_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "ip-address",
    Kind::Address,
    "A host address outside all connected subnets.",
)
.required();

/// A loopback interface for BGP sessions.
pub static LOOPBACK: Branch = Branch::list(
    "interface",
    &[&super::authority::NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&LOOPBACK_ADDRESS)],
    "A loopback address for BGP sessions, which moves with the routing stack.",
);

/// The route policy that selects which routes are redistributed.
pub static REDISTRIBUTE_POLICY: Leaf = Leaf::new_affecting_sessions(
    "policy",
    Kind::Reference("policy"),
    "Selects the routes to announce; by default all.",
);

/// Redistributes the routes of another source into a protocol.
pub static REDISTRIBUTE: Branch = Branch::list(
    "redistribute",
    &[&REDISTRIBUTE_SOURCE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&REDISTRIBUTE_POLICY)],
    "Announce the routes of another source.",
);

/// The `routing` entry: a router's static routes, route policies and routing protocols.
pub static ROUTING: Branch = Branch::list(
    "routing",
    &[&ROUTING_INSTANCE_TYPE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&ROUTER_ID),
        Item::Branch(&LOOPBACK),
        Item::Branch(&STATIC_ROUTE),
        Item::Branch(&POLICY),
        Item::Branch(&BGP),
        Item::Branch(&OSPF),
        Item::Branch(&super::multicast::IGMP),
        Item::Branch(&super::multicast::MLD),
        Item::Branch(&super::multicast::PIM),
    ],
    "Routes beside those of the connected subnets. BGP and OSPF need FRR on both nodes, which they start themselves.",
);

/// Which nodes run the routing stack: the active one or both.
pub static ROUTING_DAEMON_PLACEMENT: Leaf = Leaf::new_affecting_sessions("prefer", Kind::Choice(keywords::<RoutingPlacement>), "Which node runs the routing stack: the node that is active for the first redundancy-group, from \
 the virtual addresses, while the other one holds a copy of its FIB (active); or each node its \
 own, from its utility addresses (both).").default("active");

/// How long stale learned routes stay in the FIB while their protocol converges.
pub static STALE_FIB_HOLD_TIME: Leaf = Leaf::new("hold-fib-time", Kind::number(5, 3_600), "Maximum time that learnt routes are held after a takeover or daemon exit, while their protocol converges. It is extended while the routes of a large table keep arriving.").default_with_unit("120", "s");

/// How routing protocols behave when a node fails.
pub static HA_ROUTING: Branch = Branch::container(
    "routing",
    &[
        Item::Leaf(&ROUTING_DAEMON_PLACEMENT),
        Item::Leaf(&STALE_FIB_HOLD_TIME),
    ],
    "Behaviour of routing protocols when a node fails.",
);

/// The `ha` container: high availability settings outside the redundancy groups.
pub static HA: Branch = Branch::container(
    "ha",
    &[Item::Branch(&HA_ROUTING)],
    "High availability beyond the redundancy-groups.",
);
