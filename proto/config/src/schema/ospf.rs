//! `authority router routing ospf` (RFC 2328, RFC 5340).

use super::bgp::{BFD_INTERVAL, BFD_MULTIPLIER};
use super::router::HOP_INTERFACE;
use super::routing::{EGRESS_INTERFACE_NODE, REDISTRIBUTE};
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{OspfAuthenticationType, keywords};
use crate::valid::{GracefulRestartMode, OspfNetworkType, OspfVersion};

/// Key of an `ospf` instance: the OSPF version.
pub static VERSION: Leaf = Leaf::new_affecting_sessions(
    "version",
    Kind::Choice(keywords::<OspfVersion>),
    "For IPv4 (ospfv2) or for IPv6 (ospfv3).",
);

/// Whether OSPF always originates a default route.
pub static ADVERTISE_DEFAULT: Leaf = Leaf::new_affecting_sessions(
    "advertise-default",
    Kind::Flag,
    "Announce a default route, whether this router has one or not.",
)
.default("false");

/// Key of an `area` entry: the area ID.
pub static AREA_ID: Leaf = Leaf::new_affecting_sessions(
    "id",
    Kind::Address,
    "The area, written as an IPv4 address; the backbone is 0.0.0.0.",
);

/// The OSPF output cost of an interface (RFC 2328 §9).
pub static COST: Leaf = Leaf::new_affecting_sessions(
    "cost",
    Kind::number(1, 65_535),
    "The interface's output cost.",
)
.default("10");

/// The interval between OSPF hellos (RFC 2328 §9).
pub static HELLO_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "hello-interval",
    Kind::number(1, 65_535),
    "Time between two hellos; the same for all routers on the link.",
)
.default_with_unit("10", "s");

/// The time without a hello after which an OSPF neighbour is down (RFC 2328 §9).
pub static DEAD_INTERVAL: Leaf = Leaf::new_affecting_sessions(
    "dead-interval",
    Kind::number(2, 65_535),
    "A neighbor is declared down after this time without a hello; the same for all routers on the link.",
)
.default_with_unit("40", "s");

/// The priority in the OSPF designated router election (RFC 2328 §9).
pub static PRIORITY: Leaf = Leaf::new_affecting_sessions(
    "priority",
    Kind::number(0, 255),
    "Priority in the designated router election; 0 makes this router ineligible.",
)
.default("1");

/// The OSPF network type: broadcast or point-to-point (RFC 2328 §1.2).
pub static NETWORK_TYPE: Leaf = Leaf::new_affecting_sessions(
    "network-type",
    Kind::Choice(keywords::<OspfNetworkType>),
    "Whether there may be several other routers on the link, or one. A tunnel is point-to-point unless this is set.",
)
.default("broadcast");

/// Whether OSPF announces the interface's subnets without forming adjacencies.
pub static PASSIVE: Leaf = Leaf::new_affecting_sessions(
    "passive",
    Kind::Flag,
    "Announce its subnets without forming adjacencies.",
)
.default("false");

/// The OSPFv2 authentication type (RFC 2328 appendix D).
pub static AUTHENTICATION_TYPE: Leaf = Leaf::new_affecting_sessions("authentication-type", Kind::Choice(keywords::<OspfAuthenticationType>), "Authenticates OSPFv2 packets with a clear-text password (simple) or a message-digest-key (md5).").default("none");

/// The password for OSPF simple authentication (RFC 2328 §D.2).
pub static PASSWORD: Leaf = Leaf::new_affecting_sessions(
    "auth-password",
    Kind::Password,
    "The password of simple authentication, up to 8 characters.",
);

/// The ID of an OSPF MD5 key (RFC 2328 §D.3).
pub static KEY_ID: Leaf = Leaf::new_affecting_sessions(
    "id",
    Kind::number(1, 255),
    "The key ID; the same on all routers on the link.",
);

/// The secret of an OSPF MD5 key (RFC 2328 §D.3).
pub static KEY_VALUE: Leaf =
    Leaf::new_affecting_sessions("secret", Kind::Password, "The secret, up to 16 characters.")
        .required();

/// An MD5 key for OSPF authentication on an interface.
pub static MESSAGE_DIGEST_KEY: Branch = Branch::list(
    "message-digest-key",
    &[&KEY_ID],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&KEY_VALUE)],
    "An MD5 key. All keys are accepted, and the one with the highest ID signs.",
);

/// The OSPF graceful restart mode (RFC 3623 §B).
pub static RESTART_MODE: Leaf = Leaf::new_affecting_sessions("mode", Kind::Choice(keywords::<GracefulRestartMode>), "Whether this router helps restarting neighbors (helper), and also asks them to keep its routes during a takeover (enabled).").default("helper");

/// The grace period requested from OSPF neighbours (RFC 3623 §B.1).
pub static RESTART_TIME: Leaf = Leaf::new_affecting_sessions(
    "restart-time",
    Kind::number(10, 1_800),
    "The grace period that neighbors are asked for.",
)
.default_with_unit("100", "s");

/// The `graceful-restart` container of OSPF (RFC 3623, RFC 5187).
pub static GRACEFUL_RESTART: Branch = Branch::container(
    "graceful-restart",
    &[Item::Leaf(&RESTART_MODE), Item::Leaf(&RESTART_TIME)],
    "Keeps forwarding while OSPF restarts (RFC 3623, RFC 5187). Restarting OSPFv3 needs FRR 9 or later.",
);

/// The policy that selects which OSPF routes are installed in the FIB.
pub static INBOUND_POLICY: Leaf = Leaf::new_affecting_sessions(
    "inbound-policy",
    Kind::Reference("policy"),
    "Selects the OSPF routes that this router installs. All LSAs are still flooded.",
);

/// BFD for the OSPF neighbours on an interface.
pub static BFD: Branch = Branch::container(
    "bfd",
    &[Item::Leaf(&BFD_INTERVAL), Item::Leaf(&BFD_MULTIPLIER)],
    "An adjacency ends as soon as Bidirectional Forwarding Detection (RFC 5880) declares the neighbor down.",
);

/// An interface in an OSPF area.
pub static INTERFACE: Branch = Branch::list(
    "interface",
    &[&EGRESS_INTERFACE_NODE, &HOP_INTERFACE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&COST),
        Item::Leaf(&HELLO_INTERVAL),
        Item::Leaf(&DEAD_INTERVAL),
        Item::Leaf(&PRIORITY),
        Item::Leaf(&NETWORK_TYPE),
        Item::Leaf(&PASSIVE),
        Item::Leaf(&AUTHENTICATION_TYPE),
        Item::Leaf(&PASSWORD),
        Item::Branch(&MESSAGE_DIGEST_KEY),
        Item::Branch(&BFD),
    ],
    "A network-interface in the area; of a shared one, name either half.",
);

/// An OSPF area.
pub static AREA: Branch = Branch::list(
    "area",
    &[&AREA_ID],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&INTERFACE)],
    "An OSPF area.",
);

/// An OSPFv2 or OSPFv3 instance.
pub static OSPF: Branch = Branch::list(
    "ospf",
    &[&VERSION],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&ADVERTISE_DEFAULT),
        Item::Leaf(&INBOUND_POLICY),
        Item::Branch(&GRACEFUL_RESTART),
        Item::Branch(&REDISTRIBUTE),
        Item::Branch(&AREA),
    ],
    "Open Shortest Path First (RFC 2328, RFC 5340).",
);
