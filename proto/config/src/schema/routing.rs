//! Schema of `authority router routing`: static routes, common protocol settings and where the protocols run.

use types::ClusterVersion;

use super::bgp::BGP;
use super::ospf::OSPF;
use super::policy::POLICY;
use super::router::HOP_INTERFACE;
use super::{Branch, ChangeImpact, Item, Kind, Leaf};
use crate::keyword::words;
use crate::valid::{Placement, RouteSource};

/// Key of a static route: the destination.
pub static DESTINATION_PREFIX: Leaf = Leaf::new(
    "destination-prefix",
    Kind::Prefix,
    "The destination prefix.",
)
.disturbs(ChangeImpact::Flow);

/// Key of a static route: the distance.
pub static DISTANCE: Leaf = Leaf::new(
    "distance",
    Kind::number(1, 255),
    "Administrative distance; of several routes to one prefix the lowest wins.",
)
.disturbs(ChangeImpact::Flow);

/// The gateway address of a static route.
pub static STATIC_NEXT_HOP: Leaf = Leaf::new(
    "next-hop",
    Kind::Address,
    "The neighbour that gets the packets; it must be in the subnet of an interface, unless the route is recursive.",
)
.disturbs(ChangeImpact::Flow);

/// Whether a static route's next hop is resolved through other routes.
pub static RECURSIVE: Leaf = Leaf::new(
    "recursive",
    Kind::Flag,
    "Resolve the next-hop through other static or learnt routes, except the default route; if it \
 does not resolve, the route is not installed.",
)
.default("false")
.disturbs(ChangeImpact::Flow);

/// Whether a static route is withdrawn while its tracked next hop is unreachable.
pub static TRACKED: Leaf = Leaf::new("tracked", Kind::Flag, "The route holds only while the next-hop answers, as a redundancy-group tracks it: by ARP, ping or BFD.").default("false").disturbs(ChangeImpact::Flow);

/// Whether a static route drops its packets.
pub static BLACKHOLE: Leaf = Leaf::new("blackhole", Kind::Flag, "Drop the packets and count them.")
    .default("false")
    .disturbs(ChangeImpact::Flow);

/// Key of a next-hop-interface: the node.
pub static HOP_INTERFACE_NODE: Leaf = Leaf::new(
    "node",
    Kind::Reference("node"),
    "The node that has the network-interface.",
)
.disturbs(ChangeImpact::Flow);

/// The egress interface of a static route whose destinations are on-link.
pub static NEXT_HOP_INTERFACE: Branch = Branch {
    name: "next-hop-interface",
    keys: &[&HOP_INTERFACE_NODE, &HOP_INTERFACE],
    items: &[Item::Leaf(&super::DESCRIPTION)],
    since: ClusterVersion::V13,
    help: "The destinations are neighbours on this interface's link; one entry for each node.",
};

/// A static route.
pub static STATIC_ROUTE: Branch = Branch {
    name: "static-route",
    keys: &[&DESTINATION_PREFIX, &DISTANCE],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&STATIC_NEXT_HOP),
        Item::Leaf(&RECURSIVE),
        Item::Leaf(&TRACKED),
        Item::Branch(&NEXT_HOP_INTERFACE),
        Item::Leaf(&BLACKHOLE),
    ],
    since: ClusterVersion::V13,
    help: "A static route: next-hop, next-hop-interface or blackhole, exactly one of them.",
};

/// Key of the routing instance.
pub static ROUTING_TYPE: Leaf = Leaf::new(
    "type",
    Kind::Only("default-instance"),
    "The routing instance; there is one.",
)
.disturbs(ChangeImpact::Flow);

/// The BGP and OSPF router ID.
pub static ROUTER_ID: Leaf = Leaf::new(
    "router-id",
    Kind::Address,
    "The BGP and OSPF router ID: an IPv4 address, the same on both nodes. Required with either.",
)
.disturbs(ChangeImpact::Flow);

/// Key of a `redistribute` entry: the source of the routes.
pub static SOURCE: Leaf = Leaf::new(
    "protocol",
    Kind::Choice(words::<RouteSource>),
    "The source of the routes to announce.",
)
.disturbs(ChangeImpact::Flow);

/// The address of a loopback interface.
pub static LOOPBACK_ADDRESS: Leaf = Leaf::new(
    "ip-address",
    Kind::Address,
    "A host address outside all connected subnets.",
)
.required()
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// A loopback interface for BGP sessions.
pub static LOOPBACK: Branch = Branch {
    name: "interface",
    keys: &[&super::authority::NAME],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&LOOPBACK_ADDRESS),
    ],
    since: ClusterVersion::V16,
    help: "A loopback address for BGP sessions, which moves with the routing stack.",
};

/// A filter for redistribution.
pub static REDISTRIBUTE_POLICY: Leaf = Leaf::new(
    "policy",
    Kind::Reference("policy"),
    "Selects the routes to announce; by default all.",
)
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// Redistributes the routes of another source into a protocol.
pub static REDISTRIBUTE: Branch = Branch {
    name: "redistribute",
    keys: &[&SOURCE],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&REDISTRIBUTE_POLICY),
    ],
    since: ClusterVersion::V13,
    help: "Announce the routes of another source.",
};

/// The routing instance.
pub static ROUTING: Branch = Branch {
    name: "routing",
    keys: &[&ROUTING_TYPE],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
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
    since: ClusterVersion::V13,
    help: "Routes beside those of the connected subnets. BGP and OSPF need FRR on both nodes, which they start themselves.",
};

/// Which nodes run the routing stack: the active one or both.
pub static PREFER: Leaf = Leaf::new("prefer", Kind::Choice(words::<Placement>), "Which node runs the routing stack: the node that is active for the first redundancy-group, from \
 the virtual addresses, while the other one holds a copy of its FIB (active); or each node its \
 own, from its utility addresses (both).").default("active").disturbs(ChangeImpact::Flow);

/// How long stale learned routes stay in the FIB while their protocol converges.
pub static HOLD_FIB_TIME: Leaf = Leaf::new("hold-fib-time", Kind::number(5, 3_600), "Maximum time that learnt routes are held after a takeover or daemon exit, while their protocol converges.").default("120").unit("s");

/// How routing protocols behave when a node fails.
pub static HA_ROUTING: Branch = Branch {
    name: "routing",
    keys: &[],
    items: &[Item::Leaf(&PREFER), Item::Leaf(&HOLD_FIB_TIME)],
    since: ClusterVersion::V13,
    help: "Behaviour of routing protocols when a node fails.",
};

/// The `ha` container: high availability settings outside the redundancy groups.
pub static HA: Branch = Branch {
    name: "ha",
    keys: &[],
    items: &[Item::Branch(&HA_ROUTING)],
    since: ClusterVersion::V13,
    help: "High availability beyond the redundancy-groups.",
};
