//! Schema of port forwards, 1:1 NAT and source NAT pools.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, ChangeImpact, Item, Kind, Leaf};
use crate::keyword::{Keyword, words};
use crate::valid::PoolType;

impl Keyword for PoolType {
    const WORDS: &'static [(&'static str, Self)] =
        &[("static", Self::Static), ("dynamic", Self::Dynamic)];
}

/// The interface whose addresses a port forward uses.
pub static INTERFACE_ADDRESS: Leaf = Leaf::new("interface-address", Kind::Reference("network-interface"), "For a port forward: the current addresses of this network-interface, including a DHCP lease; repeat the line for several.").list().since(ClusterVersion::V16).disturbs(ChangeImpact::Flow);

/// The server of a port forward.
pub static NAT_TARGET: Leaf = Leaf::new("nat-target", Kind::Address, "Translate the destination to this address. Without a next-hop, the FIB provides the route to it.").since(ClusterVersion::V16).disturbs(ChangeImpact::Flow);

/// The server's port.
pub static PORT_TARGET: Leaf = Leaf::new(
    "port-target",
    Kind::number(1, 65_535),
    "Translate every destination port of the service to this one; needs nat-target.",
)
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// Key of a pool entry.
pub static POOL_PREFIX: Leaf = Leaf::new("address", Kind::Prefix, "The source addresses.")
    .since(ClusterVersion::V16)
    .disturbs(ChangeImpact::Flow);

/// How a pool entry assigns ports.
pub static POOL_TYPE: Leaf = Leaf::new("pool-type", Kind::Choice(words::<PoolType>), "Keep the source port unless it is taken (static), or allocate ports as source-nat does (dynamic).").default("static").since(ClusterVersion::V16).disturbs(ChangeImpact::Flow);

/// The users of a pool entry.
pub static POOL_TENANT: Leaf = Leaf::new(
    "tenant-name",
    Kind::DottedName,
    "A tenant that uses this entry, with its children; if omitted, all that no entry names.",
)
.list()
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// One prefix of a pool.
pub static ADDRESS_POOL: Branch = Branch {
    name: "address-pool",
    keys: &[&POOL_PREFIX],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&POOL_TYPE),
        Item::Leaf(&POOL_TENANT),
    ],
    since: ClusterVersion::V16,
    help: "A prefix of the pool. A host always gets the same address from it.",
};

/// A source NAT pool.
pub static NAT_POOL: Branch = Branch {
    name: "nat-pool",
    keys: &[&NAME],
    items: &[Item::Leaf(&super::DESCRIPTION), Item::Branch(&ADDRESS_POOL)],
    since: ClusterVersion::V16,
    help: "Source NAT addresses for a network-interface or a next-hop.",
};

/// The pool of an interface.
pub static EGRESS_POOL: Leaf = Leaf::new(
    "egress-source-nat-pool",
    Kind::Reference("nat-pool"),
    "Sessions that leave here get an address of this pool; an alternative to source-nat.",
)
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// The pool of a next-hop.
pub static HOP_POOL: Leaf = Leaf::new(
    "source-nat-pool",
    Kind::Reference("nat-pool"),
    "Sessions get an address of this pool, in place of the interface's source NAT.",
)
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// Key of a 1:1 mapping.
pub static LOCAL_IP: Leaf = Leaf::new("local-ip", Kind::Prefix, "The hosts behind this interface.")
    .since(ClusterVersion::V16)
    .disturbs(ChangeImpact::Flow);

/// The public side of a 1:1 mapping.
pub static REMOTE_IP: Leaf = Leaf::new(
    "remote-ip",
    Kind::Prefix,
    "Their public addresses: a prefix of the same length.",
)
.required()
.since(ClusterVersion::V16)
.disturbs(ChangeImpact::Flow);

/// Where a 1:1 mapping translates sources.
pub static MAPPING_EGRESS: Leaf = Leaf::new("egress-interface", Kind::Reference("network-interface"), "Translate only sessions that leave by this interface; if omitted, the one whose subnet holds remote-ip, or else any.").since(ClusterVersion::V16).disturbs(ChangeImpact::Flow);

/// A 1:1 mapping.
pub static BIDIRECTIONAL_NAT: Branch = Branch {
    name: "bidirectional-nat",
    keys: &[&LOCAL_IP],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&REMOTE_IP),
        Item::Leaf(&MAPPING_EGRESS),
    ],
    since: ClusterVersion::V16,
    help: "1:1 NAT for hosts behind this interface. Inbound sessions need a service for the local address.",
};
