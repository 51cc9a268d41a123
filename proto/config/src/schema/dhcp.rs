//! Schema of the DHCP server, relay agent and client, and of the DNS forwarder.

use super::{Branch, ChangeImpact, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::BootClientType;

/// Whether a network-interface runs a DHCP client to get its IPv4 address.
pub static DHCP_CLIENT: Leaf = Leaf::new(
    "dhcp",
    Kind::Choice(|| vec!["disabled", "v4"]),
    "Whether the interface gets its IPv4 address, gateway and resolvers by DHCP.",
)
.default("disabled")
.change_impact(ChangeImpact::Interface);

/// The DHCP servers to which requests from a network-interface are relayed.
pub static DHCP_RELAY: Leaf = Leaf::new(
    "dhcp-relay",
    Kind::Address,
    "A DHCP server to which requests from this interface are relayed.",
)
.with_multiple_values();

/// Whether the router answers DNS queries on a network-interface.
pub static DNS_FORWARDER: Leaf = Leaf::new(
    "dns-forwarder",
    Kind::Flag,
    "Whether the router answers DNS queries that arrive on this interface.",
)
.default("false");

/// The addresses of the upstream DNS resolvers.
pub static DNS_SERVER: Leaf = Leaf::new(
    "server",
    Kind::Address,
    "An upstream resolver; by default those of the interfaces with dhcp v4.",
)
.with_multiple_values();

/// The `dns` container, which lists the upstream DNS resolvers.
pub static DNS: Branch = Branch::container(
    "dns",
    &[
        Item::Leaf(&DNS_SERVER),
        Item::Branch(&super::dns::DNS_DOMAIN),
        Item::Branch(&super::dns::DNS_RECORD),
    ],
    "The resolvers for the DNS forwarder and for DHCP clients, and the forwarder's own names.",
);

/// The server name in the `sname` field of DHCP replies.
pub static SERVER_NAME: Leaf = Leaf::new(
    "server-name",
    Kind::DottedName,
    "The server name in DHCP replies.",
);

/// The duration of a lease from the DHCP server.
pub static MAX_LEASE_TIME: Leaf = Leaf::new(
    "max-lease-time",
    Kind::number(10, 31_536_000),
    "The duration of a DHCP lease.",
)
.default_with_unit("86400", "s");

/// The number of dynamic leases that one Ethernet source address may hold.
pub static MAX_LEASES_PER_HOST: Leaf = Leaf::new(
    "max-leases-per-host",
    Kind::number(1, 65_536),
    "The dynamic leases for one Ethernet source address; by default, no more than remain free.",
);

/// The default routers that the DHCP server offers (option 3).
pub static DEFAULT_ROUTERS: Leaf = Leaf::new(
    "router",
    Kind::Address,
    "A default router for DHCP clients; by default this address.",
)
.with_multiple_values();

/// The DNS resolvers that the DHCP server offers (option 6).
pub static DOMAIN_SERVER: Leaf = Leaf::new(
    "domain-server",
    Kind::Address,
    "A resolver for DHCP clients; by default the DNS forwarder, or else the upstream ones.",
)
.with_multiple_values();

/// The NTP servers that the DHCP server offers (option 42).
pub static NTP_SERVER: Leaf = Leaf::new(
    "ntp-server",
    Kind::Address,
    "An NTP server for DHCP clients.",
)
.with_multiple_values();

/// The SMTP servers that the DHCP server offers (option 69).
pub static SMTP_SERVER: Leaf = Leaf::new(
    "smtp-server",
    Kind::Address,
    "An SMTP server for DHCP clients.",
)
.with_multiple_values();

/// The POP3 servers that the DHCP server offers (option 70).
pub static POP_SERVER: Leaf = Leaf::new(
    "pop-server",
    Kind::Address,
    "A POP3 server for DHCP clients.",
)
.with_multiple_values();

/// The DHCP options whose value is a list of addresses, each with its option code.
pub static ADDRESS_LIST_OPTIONS: [(u8, &Leaf); 5] = [
    (3, &DEFAULT_ROUTERS),
    (6, &DOMAIN_SERVER),
    (42, &NTP_SERVER),
    (69, &SMTP_SERVER),
    (70, &POP_SERVER),
];

/// The domain name that the DHCP server offers (option 15).
pub static DOMAIN_NAME: Leaf = Leaf::new(
    "domain-name",
    Kind::DottedName,
    "The domain of DHCP clients; the DNS forwarder resolves their names in it.",
);

/// The interface MTU that the DHCP server offers (option 26).
pub static INTERFACE_MTU: Leaf = Leaf::new(
    "interface-mtu",
    Kind::number(68, 9_198),
    "The MTU for DHCP clients.",
)
.unit("bytes");

/// Key of a `static-route` entry for DHCP clients: the destination prefix.
pub static ROUTE_DESTINATION: Leaf = Leaf::new(
    "destination-address",
    Kind::Prefix,
    "The destination prefix.",
);

/// The gateway of a static route for DHCP clients.
pub static ROUTE_GATEWAY: Leaf =
    Leaf::new("gateway", Kind::Address, "A router on the clients' subnet.").required();

/// A classless static route that the DHCP server offers (option 121).
pub static CLIENT_ROUTE: Branch = Branch::list(
    "static-route",
    &[&ROUTE_DESTINATION],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&ROUTE_GATEWAY)],
    "A classless static route (RFC 3442) for DHCP clients.",
);

/// Key of a `custom` DHCP option: the option code.
pub static CUSTOM_OPTION_CODE: Leaf = Leaf::new("code", Kind::number(1, 254), "The option code.");

/// The value of a custom DHCP option.
pub static CUSTOM_OPTION_VALUE: Leaf =
    Leaf::new("value", Kind::Text, "The value; several form an array.").with_at_least_one_value();

/// The encoding of a custom DHCP option's value.
pub static CUSTOM_OPTION_ENCODING: Leaf = Leaf::new(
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

/// A custom DHCP option that the server sends, identified by its code.
pub static CUSTOM_OPTION: Branch = Branch::list(
    "custom",
    &[&CUSTOM_OPTION_CODE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&CUSTOM_OPTION_VALUE),
        Item::Leaf(&CUSTOM_OPTION_ENCODING),
    ],
    "Another DHCP option, sent whether or not the client requests it.",
);

/// The server from which clients load their boot file (`siaddr`).
pub static NEXT_SERVER: Leaf = Leaf::new(
    "next-server",
    Kind::Address,
    "The TFTP server from which clients load their boot file.",
);

/// The boot file of the clients that match no `boot-client`.
pub static BOOT_FILE: Leaf = Leaf::new(
    "boot-file",
    Kind::Text,
    "The file name or URL for network boot, unless a boot-client matches.",
);

impl Keyword for BootClientType {
    const WORDS: &[(&str, Self)] = &[
        ("bios", Self::Bios),
        ("uefi-x86", Self::UefiX86),
        ("uefi-x64", Self::UefiX64),
        ("uefi-arm64", Self::UefiArm64),
        ("uefi-x64-http", Self::UefiX64Http),
        ("uefi-arm64-http", Self::UefiArm64Http),
        ("ipxe", Self::Ipxe),
    ];
}

/// Key of a `boot-client` entry: the firmware or boot loader.
pub static BOOT_CLIENT_TYPE: Leaf = Leaf::new(
    "type",
    Kind::Choice(keywords::<BootClientType>),
    "The client's firmware or boot loader.",
);

/// The boot file of a `boot-client` entry.
pub static CLIENT_BOOT_FILE: Leaf = Leaf::new(
    "boot-file",
    Kind::Text,
    "The file name or URL for these clients.",
)
.required();

/// The boot file for one type of firmware or boot loader.
pub static BOOT_FILE_BY_CLIENT_TYPE: Branch = Branch::list(
    "boot-client",
    &[&BOOT_CLIENT_TYPE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&CLIENT_BOOT_FILE)],
    "The network boot file for one type of client.",
);

/// Builds a list of schema items: the given ones, followed by those of the DHCP options.
macro_rules! with_options {
    ($($item:expr),* $(,)?) => {
        &[
            $($item,)*
            Item::Leaf(&$crate::schema::dhcp::DEFAULT_ROUTERS),
            Item::Leaf(&$crate::schema::dhcp::DOMAIN_SERVER),
            Item::Leaf(&$crate::schema::dhcp::NTP_SERVER),
            Item::Leaf(&$crate::schema::dhcp::SMTP_SERVER),
            Item::Leaf(&$crate::schema::dhcp::POP_SERVER),
            Item::Leaf(&$crate::schema::dhcp::DOMAIN_NAME),
            Item::Leaf(&$crate::schema::dhcp::INTERFACE_MTU),
            Item::Leaf(&$crate::schema::dhcp::NEXT_SERVER),
            Item::Leaf(&$crate::schema::dhcp::BOOT_FILE),
            Item::Branch(&$crate::schema::dhcp::BOOT_FILE_BY_CLIENT_TYPE),
            Item::Branch(&$crate::schema::dhcp::CLIENT_ROUTE),
            Item::Branch(&$crate::schema::dhcp::CUSTOM_OPTION),
        ]
    };
}
pub(crate) use with_options;

/// Key of a DHCP `static-assignment` entry: the reserved address.
pub static ASSIGNED_ADDRESS: Leaf = Leaf::new("address", Kind::Address, "The host's address.");

/// The MAC address (`chaddr`) that identifies the host of a static DHCP assignment.
pub static LINK_LAYER_ADDRESS: Leaf =
    Leaf::new("link-layer-address", Kind::Mac, "The host's MAC address.");

/// The client identifier (option 61) that identifies the host of a static DHCP assignment.
pub static CLIENT_IDENTIFIER: Leaf = Leaf::new(
    "client-identifier",
    Kind::Text,
    "The host's client identifier, as text or as hexadecimal bytes with colons.",
);

/// The name of the host of a static DHCP assignment.
pub static ASSIGNED_HOST_NAME: Leaf = Leaf::new(
    "host-name",
    Kind::Name,
    "The host's name in DHCP replies and in the domain-name; no client can take it.",
);

/// An address that the DHCP server reserves for one host.
pub static STATIC_ASSIGNMENT: Branch = Branch::list(
    "static-assignment",
    &[&ASSIGNED_ADDRESS],
    with_options![
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&LINK_LAYER_ADDRESS),
        Item::Leaf(&CLIENT_IDENTIFIER),
        Item::Leaf(&ASSIGNED_HOST_NAME)
    ],
    "An address that the DHCP server reserves for one host.",
);

/// Key of a DHCP `address-pool` entry: its first address.
pub static START_ADDRESS: Leaf = Leaf::new("start-address", Kind::Address, "The first address.");

/// The last address of a DHCP address pool.
pub static END_ADDRESS: Leaf =
    Leaf::new("end-address", Kind::Address, "The last address.").required();

/// A range of addresses that the DHCP server leases.
pub static ADDRESS_POOL: Branch = Branch::list(
    "address-pool",
    &[&START_ADDRESS],
    with_options![
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&END_ADDRESS),
        Item::Branch(&STATIC_ASSIGNMENT)
    ],
    "A range of addresses that the DHCP server leases.",
);

/// The `service-type` of the DHCP server.
pub const DHCP_SERVER: &str = "dhcp-server";

/// The items of a host-service that only the DHCP server has.
pub static DHCP_SERVER_SCHEMA_ITEMS: &[Item] = with_options![
    Item::Leaf(&SERVER_NAME),
    Item::Leaf(&MAX_LEASE_TIME),
    Item::Leaf(&MAX_LEASES_PER_HOST),
    Item::Branch(&ADDRESS_POOL),
    Item::Branch(&STATIC_ASSIGNMENT)
];
