//! `authority router routing routing-protocol bgp` (RFC 4271, RFC 4724).

use super::policy::{AS_PATH_PREPEND_COUNT, LOCAL_PREFERENCE, MED, PREFIX};
use super::routing::REDISTRIBUTE;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::GracefulRestartMode;

/// Key of a `routing-protocol` entry; always `bgp`.
pub static ROUTING_PROTOCOL_TYPE: Leaf =
    Leaf::new_affecting_sessions("type", Kind::Only("bgp"), "The protocol.");

/// The local autonomous system number.
pub static LOCAL_AS: Leaf = Leaf::new_affecting_sessions(
    "local-as",
    Kind::number(1, 4_294_967_294),
    "The number of this autonomous system.",
)
.required();

/// The maximum number of equal-cost BGP paths.
pub static MAXIMUM_PATHS: Leaf = Leaf::new_affecting_sessions(
    "maximum-paths",
    Kind::number(1, 64),
    "Maximum number of equal-cost paths, weighted by link bandwidth if all advertise one.",
)
.default("1");

/// The BGP hold time (RFC 4271 §10).
pub static HOLD_TIME: Leaf = Leaf::new_affecting_sessions(
    "hold-time",
    Kind::number(3, 65_535),
    "A neighbor is declared down after this much silence; keepalives are sent at a third of it.",
)
.default_with_unit("90", "s");

/// The interval between BGP connection attempts (RFC 4271 §10).
pub static CONNECT_RETRY: Leaf = Leaf::new_affecting_sessions(
    "connect-retry",
    Kind::number(1, 65_535),
    "Time between two attempts to connect. After a takeover most neighbors refuse the first one.",
)
.default_with_unit("2", "s");

/// The interval between BGP keepalives (RFC 4271 §10).
pub static KEEPALIVE_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "keepalive-interval",
    Kind::number(1, 21_845),
    "Time between keepalives. A third of the hold-time is the default and the maximum.",
)
.unit("s");

/// Overrides [`HOLD_TIME`] for one neighbour.
pub static NEIGHBOR_HOLD_TIME: Leaf = Leaf::new_affecting_sessions(
    "hold-time",
    Kind::number(3, 65_535),
    "The hold time offered to this neighbor.",
)
.unit("s");

/// Overrides [`CONNECT_RETRY`] for one neighbour.
pub static NEIGHBOR_CONNECT_RETRY: Leaf = Leaf::new_affecting_sessions(
    "connect-retry",
    Kind::number(1, 65_535),
    "Time between attempts to connect to this neighbor.",
)
.unit("s");

/// The `timers` container of one BGP neighbour, which overrides the default timers.
pub static NEIGHBOR_TIMERS: Branch = Branch::container(
    "timers",
    &[
        Item::Leaf(&NEIGHBOR_HOLD_TIME),
        Item::Leaf(&KEEPALIVE_INTERVAL),
        Item::Leaf(&NEIGHBOR_CONNECT_RETRY),
    ],
    "Overrides the protocol's timers, from the next session on.",
);

/// The default BGP timers of all neighbours.
pub static TIMERS: Branch = Branch::container(
    "timers",
    &[
        Item::Leaf(&HOLD_TIME),
        Item::Leaf(&KEEPALIVE_INTERVAL),
        Item::Leaf(&CONNECT_RETRY),
    ],
    "Timers of all neighbors.",
);

/// The BGP graceful restart mode (RFC 4724 §4).
pub static GRACEFUL_RESTART_MODE: Leaf = Leaf::new_affecting_sessions("mode", Kind::Choice(keywords::<GracefulRestartMode>), "Whether the routes of a neighbor that restarts are kept (helper), and neighbors are asked to keep ours as well \
     (enabled), which a takeover without loss needs.").default("helper");

/// The restart time advertised to BGP neighbours (RFC 4724 §3).
pub static RESTART_TIME: Leaf = Leaf::new_affecting_sessions(
    "restart-time",
    Kind::number(1, 4_095),
    "How long neighbors are asked to wait for this router.",
)
.default_with_unit("120", "s");

/// How long stale routes of a restarted neighbour are kept without an End-of-RIB (RFC 4724 §4.2).
pub static STALE_ROUTES_TIME: Leaf = Leaf::new_affecting_sessions(
    "stale-routes-time",
    Kind::number(1, 4_095),
    "How long the routes of a neighbor that is back are kept without its End-of-RIB.",
)
.default_with_unit("360", "s");

/// The `graceful-restart` container of BGP (RFC 4724).
pub static GRACEFUL_RESTART: Branch = Branch::container(
    "graceful-restart",
    &[
        Item::Leaf(&GRACEFUL_RESTART_MODE),
        Item::Leaf(&RESTART_TIME),
        Item::Leaf(&STALE_ROUTES_TIME),
    ],
    "Keeps forwarding while BGP restarts (RFC 4724).",
);

/// A prefix that this router originates in BGP.
pub static NETWORK: Branch = Branch::list(
    "network",
    &[&PREFIX],
    &[Item::Leaf(&DESCRIPTION)],
    "Announce this prefix, whether a route leads there or not.",
);

/// BGP path attributes that a node announces while it is not active.
pub static STANDBY_PATH_ATTRIBUTES: Branch = Branch::container(
    "standby",
    &[
        Item::Leaf(&LOCAL_PREFERENCE),
        Item::Leaf(&MED),
        Item::Leaf(&AS_PATH_PREPEND_COUNT),
    ],
    "Attributes of all routes that a node announces while it is not active: with ha routing prefer both, and on each of two routers.",
);

/// Key of a BGP `neighbor` entry: the neighbour's IP address.
pub static NEIGHBOR_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "neighbor-address",
    Kind::Address,
    "The neighbor; routes of its IP version are exchanged with it. No other host can speak BGP with this router.",
);

/// The neighbour's autonomous system number.
pub static NEIGHBOR_AS: Leaf = Leaf::new_affecting_sessions(
    "neighbor-as",
    Kind::number(1, 4_294_967_294),
    "The number of its autonomous system.",
)
.required();

/// Administratively disables the session with a neighbour.
pub static NEIGHBOR_ADMIN_SHUTDOWN: Leaf = Leaf::new_affecting_sessions(
    "shutdown",
    Kind::Flag,
    "Administratively disables the session.",
)
.default("false");

/// The TCP MD5 password of a BGP session (RFC 2385).
pub static PASSWORD: Leaf = Leaf::new_affecting_sessions(
    "auth-password",
    Kind::Password,
    "Signs the connection (TCP MD5, RFC 2385). It is never shown again.",
);

/// The TTL for a BGP neighbour that is not directly connected.
pub static MULTIHOP_TTL: Leaf = Leaf::new_affecting_sessions(
    "multihop-ttl",
    Kind::number(2, 255),
    "Maximum hop count to a neighbor that is not on a connected subnet.",
);

/// The maximum number of prefixes accepted from a neighbour (RFC 4486 §4).
pub static MAXIMUM_PREFIXES: Leaf = Leaf::new_affecting_sessions(
    "maximum-prefixes",
    Kind::number(1, 4_294_967_295),
    "The session ends when it announces more.",
);

/// The percentage of a BGP neighbour's prefix limit at which a warning is logged.
pub static MAX_PREFIXES_WARNING_PERCENT: Leaf = Leaf::new_affecting_sessions(
    "maximum-prefixes-warning",
    Kind::number(1, 100),
    "Logs a warning at this share of maximum-prefixes.",
)
.default_with_unit("75", "%");

/// The delay before reconnecting after the prefix limit ended the session.
pub static MAX_PREFIXES_RESTART_DELAY: Leaf = Leaf::new_affecting_sessions("maximum-prefixes-restart", Kind::number(1, 65_535), "Reconnects this long after maximum-prefixes ended the session. Without it, the session stays down until 'clear bgp'.").unit("min");

/// Whether this router advertises itself as the next hop (RFC 4271 §5.1.3).
pub static NEXT_HOP_SELF: Leaf = Leaf::new_affecting_sessions(
    "next-hop-self",
    Kind::Flag,
    "Advertises this router as the next hop of all routes. The default is true for internal neighbors and false for external ones.",
);

/// Whether to wait for the neighbour to open the connection (RFC 4271 §8.1.1).
pub static PASSIVE_MODE: Leaf = Leaf::new_affecting_sessions(
    "passive-mode",
    Kind::Flag,
    "Waits for the neighbor to connect.",
)
.default("false");

/// The loopback interface that provides the source address of a BGP session.
pub static SOURCE_LOOPBACK_INTERFACE: Leaf = Leaf::new_affecting_sessions(
    "routing-interface",
    Kind::Name,
    "The interface of the routing instance whose address is used.",
);

/// The source address of a BGP session.
pub static LOCAL_ADDRESS: Branch = Branch::container(
    "local-address",
    &[Item::Leaf(&SOURCE_LOOPBACK_INTERFACE)],
    "The local end of the session; by default the address of the interface towards the neighbor.",
);

/// The TCP settings of a BGP session.
pub static NEIGHBOR_TCP_SETTINGS: Branch = Branch::container(
    "transport",
    &[Item::Leaf(&PASSIVE_MODE), Item::Branch(&LOCAL_ADDRESS)],
    "The TCP connection of the session.",
);

/// The policy that filters routes received from a neighbour.
pub static INBOUND_POLICY: Leaf = Leaf::new_affecting_sessions(
    "inbound-policy",
    Kind::Reference("policy"),
    "Filters received routes; by default all are accepted.",
);

/// The policy that filters routes advertised to a neighbour.
pub static OUTBOUND_POLICY: Leaf = Leaf::new_affecting_sessions(
    "outbound-policy",
    Kind::Reference("policy"),
    "Filters advertised routes; by default only those of this autonomous system are sent, so the site carries no transit traffic.",
);

/// The BFD transmit and receive interval (RFC 5880 §6.8.2).
pub static BFD_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "interval",
    Kind::number(50, 60_000),
    "Time between two packets, in both directions.",
)
.default_with_unit("1000", "ms");

/// The BFD detection time multiplier (RFC 5880 §6.8.4).
pub static BFD_MULTIPLIER: Leaf = Leaf::new_affecting_sessions("multiplier", Kind::number(2, 255), "Packets that may be missed in a row. On a pair, all but one of them together must outlast the detection of a failed node.").default("8");

/// BFD for a BGP session.
pub static BFD: Branch = Branch::container(
    "bfd",
    &[Item::Leaf(&BFD_INTERVAL), Item::Leaf(&BFD_MULTIPLIER)],
    "The session ends as soon as Bidirectional Forwarding Detection (RFC 5880) declares the neighbor down.",
);

/// A BGP `neighbor` entry, with the settings of its session.
pub static NEIGHBOR: Branch = Branch::list(
    "neighbor",
    &[&NEIGHBOR_ADDRESS],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&NEIGHBOR_AS),
        Item::Leaf(&NEIGHBOR_ADMIN_SHUTDOWN),
        Item::Leaf(&PASSWORD),
        Item::Leaf(&MULTIHOP_TTL),
        Item::Leaf(&MAXIMUM_PREFIXES),
        Item::Leaf(&MAX_PREFIXES_WARNING_PERCENT),
        Item::Leaf(&MAX_PREFIXES_RESTART_DELAY),
        Item::Leaf(&NEXT_HOP_SELF),
        Item::Leaf(&INBOUND_POLICY),
        Item::Leaf(&OUTBOUND_POLICY),
        Item::Branch(&NEIGHBOR_TIMERS),
        Item::Branch(&NEIGHBOR_TCP_SETTINGS),
        Item::Branch(&BFD),
    ],
    "A BGP peer.",
);

/// The `routing-protocol bgp` block.
pub static BGP: Branch = Branch::list(
    "routing-protocol",
    &[&ROUTING_PROTOCOL_TYPE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&LOCAL_AS),
        Item::Leaf(&MAXIMUM_PATHS),
        Item::Branch(&TIMERS),
        Item::Branch(&GRACEFUL_RESTART),
        Item::Branch(&NETWORK),
        Item::Branch(&REDISTRIBUTE),
        Item::Branch(&STANDBY_PATH_ATTRIBUTES),
        Item::Branch(&NEIGHBOR),
    ],
    "The Border Gateway Protocol (RFC 4271), for IPv4 and IPv6.",
);
