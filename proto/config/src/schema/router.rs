//! Schema of `authority router`: redundancy groups and service routes.

use super::alarm::OVERLOAD_ALARM_THRESHOLDS;
use super::authority::NAME;
use super::condition::{
    ROUTING_DOWN_PENALTY, TRACK_INTERFACE, TRACK_PROCESS, UNSYNCED_SESSIONS_PENALTY,
};
use super::dhcp::DNS;
use super::metrics::SYSTEM;
use super::node::NODE;
use super::peer::{NAME_KNOWN_TO_PEERS, SERVICE_ROUTE_PEER};
use super::routing::{HA, ROUTING};
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::RevertPolicy;

/// First key of a redundancy-group's `member` entry: the node.
pub static MEMBER_NODE: Leaf = Leaf::new_causing_failover(
    "node",
    Kind::Reference("node"),
    "The node that has the device-interface.",
);

/// Second key of a redundancy-group's `member` entry: the device-interface.
pub static MEMBER_DEVICE: Leaf = Leaf::new_causing_failover(
    "device-id",
    Kind::Reference("device-interface"),
    "The device-interface on that node; vrrp must be enabled on it.",
);

/// A `member` entry, which adds a device-interface to a redundancy-group.
pub static MEMBER: Branch = Branch::list(
    "member",
    &[&MEMBER_NODE, &MEMBER_DEVICE],
    &[Item::Leaf(&DESCRIPTION)],
    "A device-interface in the group; its half on the other node must be a member as well.",
);

/// Key of a `track` entry: the address to probe.
pub static TRACKED_HOST_ADDRESS: Leaf = Leaf::new_causing_failover(
    "ip-address",
    Kind::Address,
    "The neighbour, in a subnet of a shared interface of the group or a gateway of one; both nodes probe it by ARP or \
     Neighbor Discovery. With gateway-ip any host.",
);

/// The gateway to a tracked host that is not directly connected.
pub static TRACKED_HOST_GATEWAY: Leaf = Leaf::new_causing_failover(
    "gateway-ip",
    Kind::Address,
    "The neighbour behind which the host is. Both nodes ping the host through it once a second, each from its own address.",
);

/// The TCP port on which a tracked host must accept connections.
pub static TRACKED_HOST_TCP_PORT: Leaf = Leaf::new_causing_failover(
    "tcp-port",
    Kind::number(1, 65_535),
    "A service of the tracked address: both nodes open a connection to it once a second, each from \
     its own address, and close it at once. It counts as reached while connections are accepted.",
);

/// The HTTP path that a tracked host must serve.
pub static TRACKED_HOST_HTTP_PATH: Leaf = Leaf::new_causing_failover(
    "http-path",
    Kind::Path,
    "A page that is asked for on that connection, by GET and without TLS. The service counts as reached while the status is 200 \
     to 399.",
);

/// The priority penalty while a tracked host is unreachable.
pub static TRACKED_HOST_PRIORITY_PENALTY: Leaf = Leaf::new_causing_failover(
    "weight",
    Kind::number(1, 253),
    "Subtracted from a node's priority while the neighbour is unreachable. The other node becomes \
     active, regardless of preempt, if it then has better reachability and the higher priority.",
)
.default("100");

/// Whether the tracked neighbour is the other VRRP router for the same virtual addresses.
pub static TRACKED_HOST_IS_VRRP_PEER: Leaf = Leaf::new_causing_failover(
    "other-router",
    Kind::Flag,
    "It is the one other router that has the virtual addresses on that interface, and has no weight: when its BFD falls silent, \
     this one takes over without waiting for advertisements.",
)
.default("false");

/// Whether BFD runs with a tracked neighbour, or between the two nodes.
pub static BFD_ENABLED: Leaf = Leaf::new_causing_failover(
    "enabled",
    Kind::Flag,
    "Whether both nodes speak BFD. A tracked neighbour has to know both.",
)
.default("true");

/// The desired BFD transmit interval.
pub static DESIRED_TX_INTERVAL: Leaf = Leaf::new_causing_failover(
    "desired-tx-interval",
    Kind::number(10, 5_000),
    "Desired interval between BFD packets sent to the neighbour.",
)
.default_with_unit("100", "ms");

/// The minimum BFD receive interval.
pub static REQUIRED_MIN_RX_INTERVAL: Leaf = Leaf::new_causing_failover(
    "required-min-rx-interval",
    Kind::number(10, 5_000),
    "Minimum interval between BFD packets received from the neighbour.",
)
.default_with_unit("100", "ms");

/// The BFD detection time multiplier.
pub static BFD_MULTIPLIER: Leaf = Leaf::new_causing_failover(
    "multiplier",
    Kind::number(2, 20),
    "Consecutive packets that the neighbour may miss; the neighbour sets the multiplier for the other direction.",
)
.default("3");

/// BFD with a tracked neighbour.
pub static BFD: Branch = Branch::container(
    "bfd",
    &[
        Item::Leaf(&BFD_ENABLED),
        Item::Leaf(&DESIRED_TX_INTERVAL),
        Item::Leaf(&REQUIRED_MIN_RX_INTERVAL),
        Item::Leaf(&BFD_MULTIPLIER),
    ],
    "Bidirectional Forwarding Detection (RFC 5880), with a host behind a gateway-ip over several hops (RFC 5883): detects failures sooner, and in both directions.",
);

/// BFD between the nodes of a pair.
pub static INTER_NODE_BFD: Branch = Branch {
    help: "Both nodes speak BFD with each other on the group's interfaces, between their utility addresses, and their heartbeats use the same timers: a dead node is replaced after the detection time, however slow advertisements are, and also without HA links.",
    ..BFD
};

/// A tracked host; a node's priority is reduced while it is unreachable.
pub static TRACKED_HOST: Branch = Branch::list(
    "track",
    &[&TRACKED_HOST_ADDRESS],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&TRACKED_HOST_PRIORITY_PENALTY),
        Item::Leaf(&TRACKED_HOST_GATEWAY),
        Item::Leaf(&TRACKED_HOST_TCP_PORT),
        Item::Leaf(&TRACKED_HOST_HTTP_PATH),
        Item::Leaf(&TRACKED_HOST_IS_VRRP_PEER),
        Item::Branch(&BFD),
    ],
    "A neighbour that the active node should reach, such as the provider's gateway, or a host behind one.",
);

/// When the active role reverts to the node with the higher priority.
pub static REVERT_POLICY: Leaf = Leaf::new_causing_failover(
    "policy",
    Kind::Choice(keywords::<RevertPolicy>),
    "When the node with the higher priority becomes active again: not automatically (never, manual), \
     as soon as it can, even without all sessions (immediate), after being ready for the hold time \
     (when-ready), or the same within a daily window (at-window).",
)
.default("never");

/// How long the higher-priority node must have been ready before the active role reverts to it.
pub static REVERT_DELAY: Leaf = Leaf::new_causing_failover(
    "hold-time",
    Kind::number(0, 86_400),
    "How long it must have been ready: sessions, configuration, interfaces, tracked neighbours.",
)
.default_with_unit("60", "s");

/// The hour (UTC) at which the daily revert window opens.
pub static REVERT_WINDOW_START_HOUR: Leaf = Leaf::new_causing_failover(
    "window-start",
    Kind::number(0, 23),
    "The first hour of the day, in UTC, for at-window.",
)
.default("2");

/// The length of the daily revert window, in hours.
pub static REVERT_WINDOW_HOURS: Leaf = Leaf::new_causing_failover(
    "window-hours",
    Kind::number(1, 24),
    "How many hours the window is open, for at-window.",
)
.default_with_unit("2", "h");

/// Settings for returning the active role to the higher-priority node after a takeover.
pub static REVERT_SETTINGS: Branch = Branch::container(
    "revert",
    &[
        Item::Leaf(&REVERT_POLICY),
        Item::Leaf(&REVERT_DELAY),
        Item::Leaf(&REVERT_WINDOW_START_HOUR),
        Item::Leaf(&REVERT_WINDOW_HOURS),
    ],
    "Whether and when the node with the higher priority gets the role back after a takeover.",
);

/// The number of days without a takeover after which a drill (a test failover) is recommended.
pub static FAILOVER_DRILL_INTERVAL: Leaf = Leaf::new(
    "drill-interval",
    Kind::number(1, 365),
    "If the standby has not taken over for this long, 'show ha' is degraded and recommends 'tandem \
     request ha drill'; off by default.",
)
.unit("d");

/// When the standby forwards frames that a switch floods to it.
pub static STANDBY_FORWARDS_FLOODED_FRAMES: Leaf = Leaf::new_causing_failover(
    "forward-flooded",
    Kind::Choice(keywords::<crate::valid::StandbyFloodForwarding>),
    "When the standby forwards frames of established sessions that a switch floods to it: never, while the active node's \
     heartbeat is overdue (suspect), or always. This shortens an outage, but can duplicate packets.",
)
.default("never");

/// A group of shared interfaces that fail over together.
pub static REDUNDANCY_GROUP: Branch = Branch::list(
    "redundancy-group",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&FAILOVER_DRILL_INTERVAL),
        Item::Leaf(&STANDBY_FORWARDS_FLOODED_FRAMES),
        Item::Leaf(&ROUTING_DOWN_PENALTY),
        Item::Leaf(&UNSYNCED_SESSIONS_PENALTY),
        Item::Branch(&MEMBER),
        Item::Branch(&INTER_NODE_BFD),
        Item::Branch(&TRACKED_HOST),
        Item::Branch(&TRACK_INTERFACE),
        Item::Branch(&TRACK_PROCESS),
        Item::Branch(&REVERT_SETTINGS),
    ],
    "Shared device-interfaces that move together: one node is active for all of them. A router has up to four groups, which may be active on different nodes. A single group without members contains all shared device-interfaces, and is the default.",
);

/// The name of the service that a service-route forwards.
pub static SERVICE_NAME: Leaf = Leaf::new_affecting_sessions(
    "service-name",
    Kind::Reference("service"),
    "The service that the route delivers.",
)
.required();

/// Whether the service-route forwards according to the FIB.
pub static USE_LEARNED_ROUTES: Leaf = Leaf::new_affecting_sessions(
    "use-learned-routes",
    Kind::Flag,
    "Deliver as the FIB says: connected, static and learnt routes.",
)
.default("false");

/// First key of a `next-hop` entry: the node that has the egress interface.
pub static HOP_NODE: Leaf = Leaf::new_affecting_sessions(
    "node-name",
    Kind::Reference("node"),
    "The node that has the network-interface.",
);

/// Second key of a `next-hop` entry: the egress network-interface.
pub static HOP_INTERFACE: Leaf = Leaf::new_affecting_sessions(
    "interface",
    Kind::Reference("network-interface"),
    "The network-interface to leave by.",
);

/// The gateway address of a next-hop.
pub static GATEWAY_IP: Leaf = Leaf::new_affecting_sessions(
    "gateway-ip",
    Kind::Address,
    "The neighbour that gets the packets; if omitted, the interface's gateway or the destination itself.",
);

/// An egress interface and gateway of a service-route.
pub static NEXT_HOP: Branch = Branch::list(
    "next-hop",
    &[&HOP_NODE, &HOP_INTERFACE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&GATEWAY_IP),
        Item::Leaf(&super::interface::GATEWAY_ON_LINK),
        Item::Leaf(&super::nat::NEXT_HOP_NAT_POOL),
    ],
    "Deliver through a network-interface; one half of a shared one implies the other. New sessions use the first live next-hop.",
);

/// Specifies where the router forwards a service's sessions.
pub static SERVICE_ROUTE: Branch = Branch::list(
    "service-route",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&SERVICE_NAME),
        Item::Leaf(&USE_LEARNED_ROUTES),
        Item::Leaf(&super::peer_keys::SHARED_NETWORK),
        Item::Leaf(&super::nat::DNAT_ADDRESS),
        Item::Leaf(&super::nat::DNAT_PORT),
        Item::Leaf(&super::service_path::ROUTE_PRIORITY),
        Item::Leaf(&super::service_path::ROUTE_PATH_LABEL),
        Item::Leaf(&super::service_path::ROUTE_WEIGHT),
        Item::Leaf(&super::service_path::ROUTE_TENANT),
        Item::Leaf(&super::service_path::ROUTE_DIRECT),
        Item::Leaf(&super::service_path::FAILBACK),
        Item::Leaf(&super::service_path::FAILBACK_DELAY),
        Item::Branch(&NEXT_HOP),
        Item::Branch(&SERVICE_ROUTE_PEER),
        Item::Branch(&super::service_path::REACHABILITY_DETECTION),
    ],
    "How this router delivers a service: by next-hops, by the FIB or by peers. A service may have several routes with next-hops or a nat-target, or peers beside next-hops or the FIB.",
);

/// Whether the router is under maintenance, which shelves its alarms.
pub static MAINTENANCE_MODE: Leaf = Leaf::new(
    "maintenance-mode",
    Kind::Flag,
    "Marks the router as under maintenance: its verdict is maintenance regardless of faults, and its alarms are shelved. Moves no traffic.",
)
.default("false");

/// A `router` entry: one logical router, which consists of one node or a pair.
pub static ROUTER: Branch = Branch::list(
    "router",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&MAINTENANCE_MODE),
        Item::Leaf(&NAME_KNOWN_TO_PEERS),
        Item::Leaf(&super::peer_keys::PRIVATE_KEY),
        Item::Branch(&super::peer_keys::PEER),
        Item::Branch(&REDUNDANCY_GROUP),
        Item::Branch(&SERVICE_ROUTE),
        Item::Branch(&super::service_path::PROBE_PROFILE),
        Item::Branch(&super::nat::NAT_POOL),
        Item::Branch(&super::nat::NAT_RULE),
        Item::Branch(&super::sessions::SESSIONS),
        Item::Branch(&ROUTING),
        Item::Branch(&HA),
        Item::Branch(&OVERLOAD_ALARM_THRESHOLDS),
        Item::Branch(&SYSTEM),
        Item::Branch(&DNS),
        Item::Branch(&super::tunnel::TUNNEL),
        Item::Branch(&NODE),
    ],
    "One logical router: one node, or two that act as one.",
);
