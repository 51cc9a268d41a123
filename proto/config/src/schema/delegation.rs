//! Schema of the subnets that LANs take from a delegated IPv6 prefix.

use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// Key of a `delegated-subnet` entry: the uplink that has the prefix.
pub static DELEGATING_UPLINK: Leaf = Leaf::new_affecting_sessions(
    "uplink",
    Kind::Reference("network-interface"),
    "The interface whose ipv6-client requests the prefix.",
);

/// The number of a /64 within the delegated prefix.
pub static SUBNET_ID: Leaf = Leaf::new_affecting_sessions(
    "subnet-id",
    Kind::number(0, 65_535),
    "The decimal number of the /64 within the prefix; a /56 has 0 to 255.",
)
.required();

/// Whether a delegated subnet is used only for prefix translation.
pub static TRANSLATE_ONLY: Leaf = Leaf::new_affecting_sessions(
    "translate-only",
    Kind::Flag,
    "Whether hosts get no address in the subnet, so that it only replaces their prefix on this uplink.",
)
.default("false");

/// A /64 that a network-interface takes from the delegated prefix of an uplink.
pub static DELEGATED_SUBNET: Branch = Branch::list(
    "delegated-subnet",
    &[&DELEGATING_UPLINK],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&SUBNET_ID),
        Item::Leaf(&TRANSLATE_ONLY),
    ],
    "A /64 from the delegated prefix of an uplink, in which the router takes ::1. On that uplink, it replaces the interface's other /64 prefixes.",
);
