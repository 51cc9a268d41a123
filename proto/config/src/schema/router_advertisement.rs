//! Schema of IPv6 router advertisements.

use super::{Branch, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::RouterPreference;

impl Keyword for RouterPreference {
    const WORDS: &[(&str, Self)] = &[
        ("low", Self::Low),
        ("medium", Self::Medium),
        ("high", Self::High),
    ];
}

/// Whether the active node sends IPv6 router advertisements on a network-interface.
pub static ROUTER_ADVERTISEMENT: Leaf = Leaf::new(
    "router-advertisement",
    Kind::Flag,
    "Whether the active node advertises a default route and the interface's IPv6 prefixes.",
)
.default("false");

/// The longest time between two unsolicited router advertisements.
pub static RA_MAX_INTERVAL: Leaf = Leaf::new(
    "max-interval",
    Kind::number(4, 1_800),
    "The longest time between two unsolicited advertisements.",
)
.default_with_unit("600", "s");

/// The router lifetime in router advertisements: how long hosts keep the default route.
pub static RA_ROUTER_LIFETIME: Leaf = Leaf::new(
    "router-lifetime",
    Kind::number(0, 9_000),
    "How long hosts keep the default route; 0 offers none. By default three times max-interval.",
)
.unit("s");

/// The valid lifetime of advertised IPv6 prefixes: how long hosts keep their addresses.
pub static RA_VALID_LIFETIME: Leaf = Leaf::new(
    "valid-lifetime",
    Kind::number(4, 4_294_967_295),
    "How long hosts keep their addresses.",
)
.default_with_unit("86400", "s");

/// The preferred lifetime of advertised IPv6 prefixes: how long hosts use their addresses for new connections.
pub static RA_PREFERRED_LIFETIME: Leaf = Leaf::new(
    "preferred-lifetime",
    Kind::number(0, 4_294_967_295),
    "How long hosts use their addresses for new connections.",
)
.default_with_unit("14400", "s");

/// The default router preference in router advertisements (RFC 4191).
pub static RA_PREFERENCE: Leaf = Leaf::new(
    "preference",
    Kind::Choice(keywords::<RouterPreference>),
    "The preference among default routers (RFC 4191).",
)
.default("medium");

/// The M flag of router advertisements, which indicates that DHCP assigns IPv6 addresses.
pub static RA_MANAGED: Leaf = Leaf::new(
    "managed",
    Kind::Flag,
    "The M flag: a DHCP server on the link assigns IPv6 addresses.",
)
.default("false");

/// The O flag of router advertisements, which indicates that DHCP provides other IPv6 settings.
pub static RA_OTHER_CONFIG: Leaf = Leaf::new(
    "other-config",
    Kind::Flag,
    "The O flag: a DHCP server on the link has other IPv6 settings.",
)
.default("false");

/// The DNS resolvers in router advertisements (RFC 8106).
pub static RA_DNS_SERVER: Leaf = Leaf::new(
    "dns-server",
    Kind::AddressOrHost,
    "The IPv6 address of a DNS resolver (RFC 8106); repeat the line for up to four. With a delegated-subnet and dns-forwarder, by default the router.",
)
.with_multiple_values();

/// The DNS search domains in router advertisements (RFC 8106).
pub static RA_SEARCH_DOMAIN: Leaf = Leaf::new(
    "dns-search-domain",
    Kind::DottedName,
    "A DNS search domain; repeat the line for up to four.",
)
.with_multiple_values();

/// The container for the contents and timers of IPv6 router advertisements.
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
);
