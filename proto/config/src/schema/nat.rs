//! Schema of port forwards, 1:1 NAT, source NAT pools and NAT rules.

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf, firewall};
use crate::keyword::{Keyword, keywords};
use crate::valid::{NatAction, PoolPortAllocation, SourcePortMode};

/// The maximum number of enabled NAT rules of a router.
pub const MAX_NAT_RULES: usize = 1_000;

impl Keyword for NatAction {
    const WORDS: &[(&str, Self)] = &[
        ("no-nat", Self::NoNat),
        ("source-nat", Self::SourceNat),
        ("destination-nat", Self::DestinationNat),
        ("redirect", Self::Redirect),
    ];
}

impl Keyword for SourcePortMode {
    const WORDS: &[(&str, Self)] = &[
        ("keep", Self::Keep),
        ("static", Self::Static),
        ("random", Self::Random),
    ];
}

impl Keyword for PoolPortAllocation {
    const WORDS: &[(&str, Self)] = &[("static", Self::Static), ("dynamic", Self::Dynamic)];
}

/// The interface whose addresses a port forward uses.
pub static PORT_FORWARD_INTERFACE: Leaf = Leaf::new_affecting_sessions("interface-address", Kind::Reference("network-interface"), "For a port forward: the current addresses of this network-interface, including a DHCP lease; repeat the line for several.").with_multiple_values();

/// The address to which a port forward translates the destination.
pub static DNAT_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "nat-target",
    Kind::AddressOrHost,
    "Translate the destination to this address. Without a next-hop, the FIB provides the route to it.",
);

/// The port to which a port forward translates the destination port.
pub static DNAT_PORT: Leaf = Leaf::new_affecting_sessions(
    "port-target",
    Kind::number(1, 65_535),
    "Translate every destination port of the service to this one; needs nat-target.",
);

/// Key of a NAT pool's `address-pool` entry: a prefix of source addresses.
pub static POOL_PREFIX: Leaf =
    Leaf::new_affecting_sessions("address", Kind::Prefix, "The source addresses.");

/// Whether a NAT pool entry keeps source ports (`static`) or allocates them (`dynamic`).
pub static POOL_PORT_ALLOCATION: Leaf = Leaf::new_affecting_sessions("pool-type", Kind::Choice(keywords::<PoolPortAllocation>), "Keep the source port unless it is taken (static), or allocate ports as source-nat does (dynamic).").default("static");

/// The tenants whose sessions use a NAT pool entry.
pub static POOL_TENANT: Leaf = Leaf::new_affecting_sessions(
    "tenant-name",
    Kind::DottedName,
    "A tenant that uses this entry, with its children; if omitted, all that no entry names.",
)
.with_multiple_values();

/// An entry of a source NAT pool, with one prefix of addresses.
pub static ADDRESS_POOL: Branch = Branch::list(
    "address-pool",
    &[&POOL_PREFIX],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&POOL_PORT_ALLOCATION),
        Item::Leaf(&POOL_TENANT),
    ],
    "A prefix of the pool. A host always gets the same address from it.",
);

/// A source NAT pool.
pub static NAT_POOL: Branch = Branch::list(
    "nat-pool",
    &[&NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&ADDRESS_POOL)],
    "Source NAT addresses for a network-interface or a next-hop.",
);

/// The source NAT pool for sessions that leave by a network-interface.
pub static EGRESS_NAT_POOL: Leaf = Leaf::new_affecting_sessions(
    "egress-source-nat-pool",
    Kind::Reference("nat-pool"),
    "Sessions that leave here get an address of this pool; an alternative to source-nat.",
);

/// The source NAT pool for sessions that leave by a next-hop.
pub static NEXT_HOP_NAT_POOL: Leaf = Leaf::new_affecting_sessions(
    "source-nat-pool",
    Kind::Reference("nat-pool"),
    "Sessions get an address of this pool, in place of the interface's source NAT.",
);

/// Key of a 1:1 NAT mapping: the prefix of the internal hosts.
pub static INTERNAL_PREFIX: Leaf =
    Leaf::new_affecting_sessions("local-ip", Kind::Prefix, "The hosts behind this interface.");

/// The public prefix of a 1:1 NAT mapping.
pub static PUBLIC_PREFIX: Leaf = Leaf::new_affecting_sessions(
    "remote-ip",
    Kind::Prefix,
    "Their public addresses: a prefix of the same length.",
)
.required();

/// The egress interface on which a 1:1 NAT mapping translates source addresses.
pub static BIDIRECTIONAL_NAT_EGRESS: Leaf = Leaf::new_affecting_sessions(
    "egress-interface",
    Kind::Reference("network-interface"),
    "Translate only sessions that leave by this interface; if omitted, the one whose subnet holds remote-ip, or else any.",
);

/// A 1:1 NAT mapping between an internal and a public prefix.
pub static BIDIRECTIONAL_NAT: Branch = Branch::list(
    "bidirectional-nat",
    &[&INTERNAL_PREFIX],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PUBLIC_PREFIX),
        Item::Leaf(&BIDIRECTIONAL_NAT_EGRESS),
    ],
    "1:1 NAT for hosts behind this interface. Inbound sessions need a service for the local address.",
);

/// What a NAT rule does with a matching flow.
pub static NAT_ACTION: Leaf = Leaf::new_affecting_sessions(
    "action",
    Kind::Choice(keywords::<NatAction>),
    "Leave the source as it is (no-nat), translate it (source-nat), send the flow to another host (destination-nat), or deliver it to the router's own service (redirect).",
)
.required();

/// The address that a `source-nat` or `destination-nat` rule gives its flows.
pub static NAT_TO_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "to-address",
    Kind::Address,
    "For destination-nat: the host. For source-nat: the source address; if omitted, the one that applies without the rule, or else the egress interface's.",
);

/// How a `source-nat` rule chooses source ports.
pub static SOURCE_PORT_MODE: Leaf = Leaf::new_affecting_sessions(
    "port-mode",
    Kind::Choice(keywords::<SourcePortMode>),
    "For source-nat: keep the source port if no other host uses it (keep), also if one uses it for another destination (static), or never (random).",
)
.default("keep");

/// The port to which a `redirect` or `destination-nat` rule delivers its flows.
pub static NAT_TO_PORT: Leaf = Leaf::new_affecting_sessions(
    "to-port",
    Kind::number(1, 65_535),
    "For destination-nat and redirect: the new destination port. If omitted, the port is unchanged.",
);

/// A numbered NAT rule, with its conditions and action.
pub static NAT_RULE: Branch = Branch::list(
    "nat-rule",
    &[&firewall::RULE_NUMBER],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&firewall::RULE_ENABLED),
        Item::Leaf(&firewall::TENANT),
        Item::Leaf(&firewall::INGRESS_INTERFACE),
        Item::Leaf(&firewall::EGRESS_INTERFACE),
        Item::Leaf(&firewall::SOURCE),
        Item::Leaf(&firewall::DESTINATION),
        Item::Leaf(&firewall::PROTOCOL),
        Item::Leaf(&firewall::SOURCE_PORT),
        Item::Leaf(&firewall::DESTINATION_PORT),
        Item::Leaf(&firewall::ICMP_TYPE),
        Item::Leaf(&NAT_ACTION),
        Item::Leaf(&NAT_TO_ADDRESS),
        Item::Leaf(&SOURCE_PORT_MODE),
        Item::Leaf(&NAT_TO_PORT),
    ],
    "A translation for the flows that meet all its conditions. Redirects come first, then destination-nat; both see the original destination. The first other match decides the source.",
);
