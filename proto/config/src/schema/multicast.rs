//! Schema of multicast: the sender policy of a service, and `routing igmp`, `mld` and `pim`.

use super::authority::{ACCESS_SOURCE, ALLOW_OR_DENY};
use super::router::HOP_INTERFACE;
use super::routing::EGRESS_INTERFACE_NODE;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// An access rule for senders to a service's multicast groups.
pub static SENDER_ACCESS_POLICY: Branch = Branch::list(
    "multicast-sender-policy",
    &[&ACCESS_SOURCE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&ALLOW_OR_DENY)],
    "Who may send to the service's groups; the most specific source decides, and otherwise the scope.",
);

/// The IGMP version: 2 (RFC 2236) or 3 (RFC 3376).
pub static IGMP_VERSION: Leaf = Leaf::new_affecting_sessions(
    "version",
    Kind::number(2, 3),
    "The IGMP version to send. Source-specific joins need 3.",
)
.default("3");

/// The MLD version: 1 (RFC 2710) or 2 (RFC 3810).
pub static MLD_VERSION: Leaf = Leaf::new_affecting_sessions(
    "version",
    Kind::number(1, 2),
    "The MLD version to send. Source-specific joins need 2.",
)
.default("2");

/// Whether this is the upstream interface of the IGMP or MLD proxy (RFC 4605).
pub static PROXY_UPSTREAM: Leaf = Leaf::new_affecting_sessions(
    "upstream",
    Kind::Flag,
    "Join the other interfaces' groups here as a proxy, instead of querying.",
)
.default("false");

/// The interval between general queries (RFC 3376 §8.2).
pub static QUERY_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "query-interval",
    Kind::number(2, 3_600),
    "Time between general queries.",
)
.default_with_unit("125", "s");

/// An `interface` entry of `igmp`: a network-interface on which IGMP runs.
pub static IGMP_INTERFACE: Branch = Branch::list(
    "interface",
    &[&EGRESS_INTERFACE_NODE, &HOP_INTERFACE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&IGMP_VERSION),
        Item::Leaf(&PROXY_UPSTREAM),
        Item::Leaf(&QUERY_INTERVAL),
    ],
    "A network-interface with IPv4 senders or receivers; of a shared one, name either half.",
);

/// The `igmp` container: the IPv4 multicast querier and proxy.
pub static IGMP: Branch = Branch::container(
    "igmp",
    &[Item::Branch(&IGMP_INTERFACE)],
    "The querier and proxy for IPv4 multicast.",
);

/// An `interface` entry of `mld`: a network-interface on which MLD runs.
pub static MLD_INTERFACE: Branch = Branch::list(
    "interface",
    &[&EGRESS_INTERFACE_NODE, &HOP_INTERFACE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&MLD_VERSION),
        Item::Leaf(&PROXY_UPSTREAM),
        Item::Leaf(&QUERY_INTERVAL),
    ],
    "A network-interface with IPv6 senders or receivers; of a shared one, name either half.",
);

/// The `mld` container: the IPv6 multicast querier and proxy.
pub static MLD: Branch = Branch::container(
    "mld",
    &[Item::Branch(&MLD_INTERFACE)],
    "The querier and proxy for IPv6 multicast.",
);

/// Whether the interface routes multicast without exchanging PIM messages.
pub static PIM_PASSIVE: Leaf = Leaf::new_affecting_sessions(
    "passive",
    Kind::Flag,
    "Route multicast here without sending or accepting PIM messages.",
)
.default("false");

/// The interval between PIM hellos (RFC 7761 §4.11).
pub static HELLO_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "hello-interval",
    Kind::number(1, 180),
    "Time between hellos. Neighbors wait 3.5 times as long.",
)
.default_with_unit("30", "s");

/// The priority in the PIM designated router election (RFC 7761 §4.3.2).
pub static DR_PRIORITY: Leaf = Leaf::new_affecting_sessions(
    "dr-priority",
    Kind::number(1, 4_294_967_295),
    "Priority in the designated router election; the highest wins.",
)
.default("1");

/// An `interface` entry of `pim`: a network-interface on which PIM runs.
pub static PIM_INTERFACE: Branch = Branch::list(
    "interface",
    &[&EGRESS_INTERFACE_NODE, &HOP_INTERFACE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PIM_PASSIVE),
        Item::Leaf(&HELLO_INTERVAL),
        Item::Leaf(&DR_PRIORITY),
    ],
    "A network-interface that PIM routes on; of a shared one, name either half.",
);

/// Key of an `rp` or `ssm-range` entry: a prefix of multicast groups.
pub static GROUP_RANGE: Leaf =
    Leaf::new_affecting_sessions("group-range", Kind::Prefix, "A prefix within 224.0.0.0/4.");

/// The address of a rendezvous point.
pub static RP_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "address",
    Kind::Address,
    "The IPv4 address of the rendezvous point.",
)
.required();

/// A static rendezvous point.
pub static RENDEZVOUS_POINT: Branch = Branch::list(
    "rp",
    &[&GROUP_RANGE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&RP_ADDRESS)],
    "The rendezvous point of a range of groups; the longest prefix decides.",
);

/// An additional range of source-specific multicast groups.
pub static SSM_RANGE: Branch = Branch::list(
    "ssm-range",
    &[&GROUP_RANGE],
    &[Item::Leaf(&DESCRIPTION)],
    "Groups that are source-specific, besides 232.0.0.0/8.",
);

/// How long stale multicast routes are kept after a takeover or a restart of pimd.
pub static STALE_ROUTE_HOLD_TIME: Leaf = Leaf::new_affecting_sessions(
    "restart-time",
    Kind::number(0, 1_800),
    "Maximum time that multicast routes are held after a takeover or a restart of pimd.",
)
.default_with_unit("120", "s");

/// The `pim` container: PIM-SM and SSM for IPv4.
pub static PIM: Branch = Branch::container(
    "pim",
    &[
        Item::Leaf(&STALE_ROUTE_HOLD_TIME),
        Item::Branch(&PIM_INTERFACE),
        Item::Branch(&RENDEZVOUS_POINT),
        Item::Branch(&SSM_RANGE),
    ],
    "Sparse-mode and source-specific PIM for IPv4 (RFC 7761). Needs FRR.",
);
