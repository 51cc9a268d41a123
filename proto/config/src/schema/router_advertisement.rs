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

/// The leaf `router-advertisement`.
pub static ROUTER_ADVERTISEMENT: Leaf = Leaf::new(
    "router-advertisement",
    Kind::Flag,
    "Whether the active node advertises a default route and the interface's IPv6 prefixes.",
)
.default("false")
.since(ClusterVersion::V16);

/// The leaf `max-interval`.
pub static RA_MAX_INTERVAL: Leaf = Leaf::new(
    "max-interval",
    Kind::number(4, 1_800),
    "The longest time between two unsolicited advertisements.",
)
.default("600")
.unit("s")
.since(ClusterVersion::V16);

/// The leaf `router-lifetime`.
pub static RA_ROUTER_LIFETIME: Leaf = Leaf::new(
    "router-lifetime",
    Kind::number(0, 9_000),
    "How long hosts keep the default route; 0 offers none. By default three times max-interval.",
)
.unit("s")
.since(ClusterVersion::V16);

/// The leaf `valid-lifetime`.
pub static RA_VALID_LIFETIME: Leaf = Leaf::new(
    "valid-lifetime",
    Kind::number(4, 4_294_967_295),
    "How long hosts keep their addresses.",
)
.default("86400")
.unit("s")
.since(ClusterVersion::V16);

/// The leaf `preferred-lifetime`.
pub static RA_PREFERRED_LIFETIME: Leaf = Leaf::new(
    "preferred-lifetime",
    Kind::number(0, 4_294_967_295),
    "How long hosts use their addresses for new connections.",
)
.default("14400")
.unit("s")
.since(ClusterVersion::V16);

/// The leaf `preference`.
pub static RA_PREFERENCE: Leaf = Leaf::new(
    "preference",
    Kind::Choice(words::<RouterPreference>),
    "The preference among default routers (RFC 4191).",
)
.default("medium")
.since(ClusterVersion::V16);

/// The leaf `managed`.
pub static RA_MANAGED: Leaf = Leaf::new(
    "managed",
    Kind::Flag,
    "The M flag: a DHCP server on the link assigns IPv6 addresses.",
)
.default("false")
.since(ClusterVersion::V16);

/// The leaf `other-config`.
pub static RA_OTHER_CONFIG: Leaf = Leaf::new(
    "other-config",
    Kind::Flag,
    "The O flag: a DHCP server on the link has other IPv6 settings.",
)
.default("false")
.since(ClusterVersion::V16);

/// The leaf `dns-server`.
pub static RA_DNS_SERVER: Leaf = Leaf::new(
    "dns-server",
    Kind::Address,
    "The IPv6 address of a DNS resolver (RFC 8106); repeat the line for up to four.",
)
.list()
.since(ClusterVersion::V16);

/// The leaf `dns-search-domain`.
pub static RA_SEARCH_DOMAIN: Leaf = Leaf::new(
    "dns-search-domain",
    Kind::DottedName,
    "A DNS search domain; repeat the line for up to four.",
)
.list()
.since(ClusterVersion::V16);

/// The contents and timers of advertisements.
pub static RA_OPTIONS: Branch = Branch {
    name: "router-advertisement-options",
    keys: &[],
    items: &[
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
    since: ClusterVersion::V16,
    help: "The contents and timers of router advertisements.",
};
