//! Schema of port forwards, 1:1 NAT and source NAT pools.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, words};
use crate::valid::PoolType;

impl Keyword for PoolType {
    const WORDS: &'static [(&'static str, Self)] =
        &[("static", Self::Static), ("dynamic", Self::Dynamic)];
}

const fn leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::flow(name, kind, help).since(ClusterVersion::V16)
}

/// The interface whose addresses a port forward uses.
pub static INTERFACE_ADDRESS: Leaf = leaf("interface-address", Kind::Reference("network-interface"), "For a port forward: the current addresses of this network-interface, including a DHCP lease; repeat the line for several.").list();

/// The server of a port forward.
pub static NAT_TARGET: Leaf = leaf(
    "nat-target",
    Kind::Address,
    "Translate the destination to this address. Without a next-hop, the FIB provides the route to it.",
);

/// The server's port.
pub static PORT_TARGET: Leaf = leaf(
    "port-target",
    Kind::number(1, 65_535),
    "Translate every destination port of the service to this one; needs nat-target.",
);

/// Key of a pool entry.
pub static POOL_PREFIX: Leaf = leaf("address", Kind::Prefix, "The source addresses.");

/// How a pool entry assigns ports.
pub static POOL_TYPE: Leaf = leaf("pool-type", Kind::Choice(words::<PoolType>), "Keep the source port unless it is taken (static), or allocate ports as source-nat does (dynamic).").default("static");

/// The users of a pool entry.
pub static POOL_TENANT: Leaf = leaf(
    "tenant-name",
    Kind::DottedName,
    "A tenant that uses this entry, with its children; if omitted, all that no entry names.",
)
.list();

/// One prefix of a pool.
pub static ADDRESS_POOL: Branch = Branch::list(
    "address-pool",
    &[&POOL_PREFIX],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&POOL_TYPE),
        Item::Leaf(&POOL_TENANT),
    ],
    "A prefix of the pool. A host always gets the same address from it.",
)
.since(ClusterVersion::V16);

/// A source NAT pool.
pub static NAT_POOL: Branch = Branch::list(
    "nat-pool",
    &[&NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&ADDRESS_POOL)],
    "Source NAT addresses for a network-interface or a next-hop.",
)
.since(ClusterVersion::V16);

/// The pool of an interface.
pub static EGRESS_POOL: Leaf = leaf(
    "egress-source-nat-pool",
    Kind::Reference("nat-pool"),
    "Sessions that leave here get an address of this pool; an alternative to source-nat.",
);

/// The pool of a next-hop.
pub static HOP_POOL: Leaf = leaf(
    "source-nat-pool",
    Kind::Reference("nat-pool"),
    "Sessions get an address of this pool, in place of the interface's source NAT.",
);

/// Key of a 1:1 mapping.
pub static LOCAL_IP: Leaf = leaf("local-ip", Kind::Prefix, "The hosts behind this interface.");

/// The public side of a 1:1 mapping.
pub static REMOTE_IP: Leaf = leaf(
    "remote-ip",
    Kind::Prefix,
    "Their public addresses: a prefix of the same length.",
)
.required();

/// Where a 1:1 mapping translates sources.
pub static MAPPING_EGRESS: Leaf = leaf(
    "egress-interface",
    Kind::Reference("network-interface"),
    "Translate only sessions that leave by this interface; if omitted, the one whose subnet holds remote-ip, or else any.",
);

/// A 1:1 mapping.
pub static BIDIRECTIONAL_NAT: Branch = Branch::list(
    "bidirectional-nat",
    &[&LOCAL_IP],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&REMOTE_IP),
        Item::Leaf(&MAPPING_EGRESS),
    ],
    "1:1 NAT for hosts behind this interface. Inbound sessions need a service for the local address.",
)
.since(ClusterVersion::V16);
