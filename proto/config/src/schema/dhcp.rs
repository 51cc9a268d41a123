//! Schema of the DHCP server, relay agent and client, and of the DNS forwarder.

use types::ClusterVersion;

use super::{Branch, ChangeImpact, DESCRIPTION, Item, Kind, Leaf};

const fn leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::new(name, kind, help).since(ClusterVersion::V16)
}

/// The DHCP client.
pub static DHCP: Leaf = leaf(
    "dhcp",
    Kind::Choice(|| vec!["disabled", "v4"]),
    "Whether the interface gets its IPv4 address, gateway and resolvers by DHCP.",
)
.default("disabled")
.disturbs(ChangeImpact::Interface);

/// The relay agent.
pub static DHCP_RELAY: Leaf = leaf(
    "dhcp-relay",
    Kind::Address,
    "A DHCP server to which requests from this interface are relayed.",
)
.list();

/// The DNS forwarder.
pub static DNS_FORWARDER: Leaf = leaf(
    "dns-forwarder",
    Kind::Flag,
    "Whether the router answers DNS queries that arrive on this interface.",
)
.default("false");

/// An upstream resolver.
pub static DNS_SERVER: Leaf = leaf(
    "server",
    Kind::Address,
    "An upstream resolver; by default those of the interfaces with dhcp v4.",
)
.list();

/// The upstream resolvers.
pub static DNS: Branch = Branch::container(
    "dns",
    &[Item::Leaf(&DNS_SERVER)],
    "The resolvers for the DNS forwarder and for DHCP clients.",
)
.since(ClusterVersion::V16);

/// The `sname` field.
pub static SERVER_NAME: Leaf = leaf(
    "server-name",
    Kind::DottedName,
    "The server name in DHCP replies.",
);

/// The lease time.
pub static MAX_LEASE_TIME: Leaf = leaf(
    "max-lease-time",
    Kind::number(10, 31_536_000),
    "The duration of a DHCP lease.",
)
.default("86400")
.unit("s");

/// Option 3.
pub static ROUTERS: Leaf = leaf(
    "router",
    Kind::Address,
    "A default router for DHCP clients; by default this address.",
)
.list();

/// Option 6.
pub static DOMAIN_SERVER: Leaf = leaf(
    "domain-server",
    Kind::Address,
    "A resolver for DHCP clients; by default the DNS forwarder, or else the upstream ones.",
)
.list();

/// Option 42.
pub static NTP_SERVER: Leaf = leaf(
    "ntp-server",
    Kind::Address,
    "An NTP server for DHCP clients.",
)
.list();

/// Option 69.
pub static SMTP_SERVER: Leaf = leaf(
    "smtp-server",
    Kind::Address,
    "An SMTP server for DHCP clients.",
)
.list();

/// Option 70.
pub static POP_SERVER: Leaf = leaf(
    "pop-server",
    Kind::Address,
    "A POP3 server for DHCP clients.",
)
.list();

/// The options that are lists of addresses, by code.
pub static ADDRESS_OPTIONS: [(u8, &Leaf); 5] = [
    (3, &ROUTERS),
    (6, &DOMAIN_SERVER),
    (42, &NTP_SERVER),
    (69, &SMTP_SERVER),
    (70, &POP_SERVER),
];

/// Option 15.
pub static DOMAIN_NAME: Leaf = leaf(
    "domain-name",
    Kind::DottedName,
    "The domain of DHCP clients; the DNS forwarder resolves their names in it.",
);

/// Option 26.
pub static INTERFACE_MTU: Leaf = leaf(
    "interface-mtu",
    Kind::number(68, 9_198),
    "The MTU for DHCP clients.",
)
.unit("bytes");

/// Key of a route.
pub static ROUTE_DESTINATION: Leaf = leaf(
    "destination-address",
    Kind::Prefix,
    "The destination prefix.",
);

/// The gateway of a route.
pub static ROUTE_GATEWAY: Leaf =
    leaf("gateway", Kind::Address, "A router on the clients' subnet.").required();

/// Option 121.
pub static CLIENT_ROUTE: Branch = Branch::list(
    "static-route",
    &[&ROUTE_DESTINATION],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&ROUTE_GATEWAY)],
    "A classless static route (RFC 3442) for DHCP clients.",
)
.since(ClusterVersion::V16);

/// Key of a custom option.
pub static CODE: Leaf = leaf("code", Kind::number(1, 254), "The option code.");

/// The value of a custom option.
pub static VALUE: Leaf =
    leaf("value", Kind::Text, "The value; several form an array.").at_least_one();

/// The type of a custom option.
pub static ENCODED_TYPE: Leaf = leaf(
    "encoded-type",
    Kind::Choice(|| {
        vec![
            "string",
            "uint8",
            "uint16",
            "uint32",
            "int32",
            "boolean",
            "ipv4-address",
            "binary",
        ]
    }),
    "The encoding of the value; binary takes hexadecimal bytes such as 01:04:c0.",
)
.default("string");

/// A custom option.
pub static CUSTOM: Branch = Branch::list(
    "custom",
    &[&CODE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&VALUE),
        Item::Leaf(&ENCODED_TYPE),
    ],
    "Another DHCP option, sent whether or not the client requests it.",
)
.since(ClusterVersion::V16);

/// The given items, followed by the DHCP options.
macro_rules! with_options {
    ($($item:expr),* $(,)?) => {
        &[
            $($item,)*
            Item::Leaf(&$crate::schema::dhcp::ROUTERS),
            Item::Leaf(&$crate::schema::dhcp::DOMAIN_SERVER),
            Item::Leaf(&$crate::schema::dhcp::NTP_SERVER),
            Item::Leaf(&$crate::schema::dhcp::SMTP_SERVER),
            Item::Leaf(&$crate::schema::dhcp::POP_SERVER),
            Item::Leaf(&$crate::schema::dhcp::DOMAIN_NAME),
            Item::Leaf(&$crate::schema::dhcp::INTERFACE_MTU),
            Item::Branch(&$crate::schema::dhcp::CLIENT_ROUTE),
            Item::Branch(&$crate::schema::dhcp::CUSTOM),
        ]
    };
}
pub(crate) use with_options;

/// Key of a static assignment.
pub static ASSIGNED_ADDRESS: Leaf = leaf("address", Kind::Address, "The host's address.");

/// Selects a host by `chaddr`.
pub static LINK_LAYER_ADDRESS: Leaf =
    leaf("link-layer-address", Kind::Mac, "The host's MAC address.");

/// Selects a host by option 61.
pub static CLIENT_IDENTIFIER: Leaf = leaf(
    "client-identifier",
    Kind::Text,
    "The host's client identifier, as text or as hexadecimal bytes with colons.",
);

/// A static assignment.
pub static STATIC_ASSIGNMENT: Branch = Branch::list(
    "static-assignment",
    &[&ASSIGNED_ADDRESS],
    with_options![
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&LINK_LAYER_ADDRESS),
        Item::Leaf(&CLIENT_IDENTIFIER)
    ],
    "An address that the DHCP server reserves for one host.",
)
.since(ClusterVersion::V16);

/// Key of a pool.
pub static START_ADDRESS: Leaf = leaf("start-address", Kind::Address, "The first address.");

/// The end of a pool.
pub static END_ADDRESS: Leaf = leaf("end-address", Kind::Address, "The last address.").required();

/// A pool.
pub static ADDRESS_POOL: Branch = Branch::list(
    "address-pool",
    &[&START_ADDRESS],
    with_options![
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&END_ADDRESS),
        Item::Branch(&STATIC_ASSIGNMENT)
    ],
    "A range of addresses that the DHCP server leases.",
)
.since(ClusterVersion::V16);

/// The `service-type` of the DHCP server.
pub const DHCP_SERVER: &str = "dhcp-server";

/// The items of a host-service that only the DHCP server has.
pub static SERVER_ITEMS: &[Item] = with_options![
    Item::Leaf(&SERVER_NAME),
    Item::Leaf(&MAX_LEASE_TIME),
    Item::Branch(&ADDRESS_POOL),
    Item::Branch(&STATIC_ASSIGNMENT)
];
