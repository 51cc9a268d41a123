//! Schema of IPv6 router advertisements.

use types::ClusterVersion;

use super::{Branch, Item, Kind, Leaf};
use crate::keyword::{Keyword, words};
use crate::valid::RouterPreference;

impl Keyword for RouterPreference {
    const WORDS: &'static [(&'static str, Self)] = &[
        ("low", Self::Low),
        ("medium", Self::Medium),
        ("high", Self::High),
    ];
}

const fn leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::new(name, kind, help).since(ClusterVersion::V16)
}

/// The leaf `router-advertisement`.
pub static ROUTER_ADVERTISEMENT: Leaf = leaf(
    "router-advertisement",
    Kind::Flag,
    "Whether the active node advertises a default route and the interface's IPv6 prefixes.",
)
.default("false");

/// The leaf `max-interval`.
pub static RA_MAX_INTERVAL: Leaf = leaf(
    "max-interval",
    Kind::number(4, 1_800),
    "The longest time between two unsolicited advertisements.",
)
.default("600")
.unit("s");

/// The leaf `router-lifetime`.
pub static RA_ROUTER_LIFETIME: Leaf = leaf(
    "router-lifetime",
    Kind::number(0, 9_000),
    "How long hosts keep the default route; 0 offers none. By default three times max-interval.",
)
.unit("s");

/// The leaf `valid-lifetime`.
pub static RA_VALID_LIFETIME: Leaf = leaf(
    "valid-lifetime",
    Kind::number(4, 4_294_967_295),
    "How long hosts keep their addresses.",
)
.default("86400")
.unit("s");

/// The leaf `preferred-lifetime`.
pub static RA_PREFERRED_LIFETIME: Leaf = leaf(
    "preferred-lifetime",
    Kind::number(0, 4_294_967_295),
    "How long hosts use their addresses for new connections.",
)
.default("14400")
.unit("s");

/// The leaf `preference`.
pub static RA_PREFERENCE: Leaf = leaf(
    "preference",
    Kind::Choice(words::<RouterPreference>),
    "The preference among default routers (RFC 4191).",
)
.default("medium");

/// The leaf `managed`.
pub static RA_MANAGED: Leaf = leaf(
    "managed",
    Kind::Flag,
    "The M flag: a DHCP server on the link assigns IPv6 addresses.",
)
.default("false");

/// The leaf `other-config`.
pub static RA_OTHER_CONFIG: Leaf = leaf(
    "other-config",
    Kind::Flag,
    "The O flag: a DHCP server on the link has other IPv6 settings.",
)
.default("false");

/// The leaf `dns-server`.
pub static RA_DNS_SERVER: Leaf = leaf(
    "dns-server",
    Kind::Address,
    "The IPv6 address of a DNS resolver (RFC 8106); repeat the line for up to four.",
)
.list();

/// The leaf `dns-search-domain`.
pub static RA_SEARCH_DOMAIN: Leaf = leaf(
    "dns-search-domain",
    Kind::DottedName,
    "A DNS search domain; repeat the line for up to four.",
)
.list();

/// The contents and timers of advertisements.
pub static RA_OPTIONS: Branch = Branch::container(
    "router-advertisement-options",
    &[
        Item::Leaf(&RA_MAX_INTERVAL),
        Item::Leaf(&RA_ROUTER_LIFETIME),
        Item::Leaf(&RA_VALID_LIFETIME),
        Item::Leaf(&RA_PREFERRED_LIFETIME),
        Item::Leaf(&RA_PREFERENCE),
        Item::Leaf(&RA_MANAGED),
        Item::Leaf(&RA_OTHER_CONFIG),
        Item::Leaf(&RA_DNS_SERVER),
        Item::Leaf(&RA_SEARCH_DOMAIN),
    ],
    "The contents and timers of router advertisements.",
)
.since(ClusterVersion::V16);
