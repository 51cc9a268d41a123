//! The DHCP server and relay agent.

use core::ops::RangeInclusive;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net};
use types::Name;

use super::declare::{choice, leaf, number};
use super::host_service::{HOST_SERVICE_ENABLED, PER_ADDRESS_HOST_SERVICE};
use super::interface::{ADDRESS, DHCP_CLIENT, DHCP_RELAY, IP_ADDRESS, PREFIX_LENGTH};
use super::{Branch, DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{DhcpClientIdentity, DhcpRelay, DhcpRole};

/// The `service-type` of the DHCP server.
pub const DHCP_SERVER: &str = "dhcp-server";

section! {
    /// The settings of the DHCP server for one subnet.
    pub struct DhcpServer(block, parent: &Block);

    /// The items of a host-service that only the DHCP server has.
    DHCP_SERVER_SETTINGS = group() {
        /// The server name in DHCP replies.
        SERVER_NAME = leaf("server-name", Kind::DottedName) => name: Option<Name>;
        /// The duration of a DHCP lease.
        MAX_LEASE_TIME = number("max-lease-time", 10, 31_536_000).default("86400").unit("s") => lease_seconds: u32;
        /// The dynamic leases for one Ethernet source address; by default, no more than remain free.
        MAX_LEASES_PER_HOST = number("max-leases-per-host", 1, 65_536) => max_leases_per_host: Option<u32>;
        ADDRESS_POOL => pools: Vec<DhcpPool>;
        STATIC_ASSIGNMENT;
        DHCP_OPTIONS => options: DhcpOptions;
    }

    derived {
        /// The server's address, which is its DHCP server identifier, with the subnet's prefix length.
        address: Ipv4Net = server_subnet(parent, block)?;
        /// Static assignments, inside or outside the pools.
        static_assignments: BTreeMap<Ipv4Addr, DhcpAssignment> = read_assignments(block, &pools)?;
    }
}

section! {
    /// A range of addresses that the DHCP server leases dynamically.
    pub struct DhcpPool(block);

    /// A range of addresses that the DHCP server leases.
    ADDRESS_POOL = list("address-pool") {
        /// The first address.
        START_ADDRESS = leaf("start-address", Kind::Address);
        DESCRIPTION;
        /// The last address.
        END_ADDRESS = leaf("end-address", Kind::Address).required();
        STATIC_ASSIGNMENT;
        DHCP_OPTIONS => options: DhcpOptions;
    }

    derived {
        /// The pool's first and last address.
        range: RangeInclusive<Ipv4Addr> = block.get(&START_ADDRESS)?..=block.get(&END_ADDRESS)?;
    }
}

section! {
    /// A static DHCP assignment: an address that is reserved for one host.
    pub struct DhcpAssignment(block, inherited: &DhcpOptions);

    /// An address that the DHCP server reserves for one host.
    STATIC_ASSIGNMENT = list("static-assignment") {
        /// The host's address.
        ASSIGNED_ADDRESS = leaf("address", Kind::Address);
        DESCRIPTION;
        /// The host's MAC address.
        LINK_LAYER_ADDRESS = leaf("link-layer-address", Kind::Mac);
        /// The host's client identifier, as text or as hexadecimal bytes with colons.
        CLIENT_IDENTIFIER = leaf("client-identifier", Kind::Text);
        /// The host's name in DHCP replies and in the domain-name; no client can take it.
        ASSIGNED_HOST_NAME = leaf("host-name", Kind::Name) => host_name: Option<Name>;
        DHCP_OPTIONS;
    }

    derived {
        /// The MAC address or client identifier of the host that gets the address.
        host: DhcpClientIdentity = client_identity_of(block)?;
        /// Options that override the server's, including those of an enclosing pool.
        options: DhcpOptions = inherited.overridden_by(&block.field(&DHCP_OPTIONS)?);
    }
}

section! {
    /// The DHCP options that the server sends to clients.
    #[derive(Default)]
    pub struct DhcpOptions(block);

    /// The options of a DHCP server, pool or assignment.
    DHCP_OPTIONS = group() {
        /// A default router for DHCP clients; by default this address.
        DEFAULT_ROUTERS = leaf("router", Kind::Address).repeatable();
        /// A resolver for DHCP clients; by default the DNS forwarder, or else the upstream ones.
        DOMAIN_SERVER = leaf("domain-server", Kind::Address).repeatable();
        /// An NTP server for DHCP clients.
        NTP_SERVER = leaf("ntp-server", Kind::Address).repeatable();
        /// An SMTP server for DHCP clients.
        SMTP_SERVER = leaf("smtp-server", Kind::Address).repeatable();
        /// A POP3 server for DHCP clients.
        POP_SERVER = leaf("pop-server", Kind::Address).repeatable();
        /// The domain of DHCP clients; the DNS forwarder resolves their names in it.
        DOMAIN_NAME = leaf("domain-name", Kind::DottedName) => domain_name: Option<Name>;
        /// The MTU for DHCP clients.
        INTERFACE_MTU = number("interface-mtu", 68, 9_198).unit("bytes") => mtu: Option<u16>;
        /// The TFTP server from which clients load their boot file.
        NEXT_SERVER = leaf("next-server", Kind::Address) => next_server: Option<Ipv4Addr>;
        /// The file name or URL for network boot, unless a boot-client matches.
        BOOT_FILE = leaf("boot-file", Kind::Text) => boot_file: Option<String>;
        BOOT_FILE_BY_CLIENT_TYPE;
        CLIENT_ROUTE;
        CUSTOM_OPTION;
    }

    derived {
        /// The options that list addresses, such as routers and DNS servers, by option code.
        address_list_options: BTreeMap<u8, Vec<Ipv4Addr>> = read_address_lists(block)?;
        /// The boot file for each type of client.
        boot_file_by_client_type: BTreeMap<BootClientType, String> =
            block.pairs(&BOOT_FILE_BY_CLIENT_TYPE, &CLIENT_BOOT_FILE)?;
        /// The classless static routes (option 121): the gateway for each prefix.
        routes: BTreeMap<Ipv4Net, Ipv4Addr> = read_client_routes(block)?;
        /// The encoded values of custom DHCP options, by option code.
        custom_by_code: BTreeMap<u8, Vec<u8>> = read_custom_options(block, &CUSTOM_OPTION)?;
    }
}

branches! {
    /// The network boot file for one type of client.
    BOOT_FILE_BY_CLIENT_TYPE = list("boot-client") {
        /// The client's firmware or boot loader.
        BOOT_CLIENT_TYPE = choice::<BootClientType>("type");
        DESCRIPTION;
        /// The file name or URL for these clients.
        CLIENT_BOOT_FILE = leaf("boot-file", Kind::Text).required();
    }

    /// A classless static route (RFC 3442) for DHCP clients.
    CLIENT_ROUTE = list("static-route") {
        /// The destination prefix.
        ROUTE_DESTINATION = leaf("destination-address", Kind::Prefix);
        DESCRIPTION;
        /// A router on the clients' subnet.
        ROUTE_GATEWAY = leaf("gateway", Kind::Address).required();
    }

    /// Another DHCP option, sent whether or not the client requests it.
    CUSTOM_OPTION = list("custom") {
        /// The option code.
        CUSTOM_OPTION_CODE = number("code", 1, 254);
        DESCRIPTION;
        /// The value; several form an array.
        CUSTOM_OPTION_VALUE = leaf("value", Kind::Text).at_least_one();
        /// The encoding of the value; binary takes hexadecimal bytes such as 01:04:c0.
        CUSTOM_OPTION_ENCODING = leaf("encoded-type", Kind::Choice(|| vec!["string", "uint8",
            "uint16", "uint32", "int32", "boolean", "ipv4-address", "binary"])).default("string");
    }
}

keywords! {
    /// The firmware or boot loader of a client that boots from the network.
    #[derive(Ord, PartialOrd)]
    pub enum BootClientType {
        /// PXE on a PC BIOS.
        Bios = "bios",
        /// PXE on 32-bit x86 UEFI.
        UefiX86 = "uefi-x86",
        /// PXE on x86-64 UEFI.
        UefiX64 = "uefi-x64",
        /// PXE on 64-bit ARM UEFI.
        UefiArm64 = "uefi-arm64",
        /// HTTP boot on x86-64 UEFI.
        UefiX64Http = "uefi-x64-http",
        /// HTTP boot on 64-bit ARM UEFI.
        UefiArm64Http = "uefi-arm64-http",
        /// The boot loader with the user class `iPXE`, on any firmware.
        Ipxe = "ipxe",
    }
}

/// The DHCP options whose value is a list of addresses, each with its option code.
pub static ADDRESS_LIST_OPTIONS: [(u8, &Leaf); 5] = [
    (3, &DEFAULT_ROUTERS),
    (6, &DOMAIN_SERVER),
    (42, &NTP_SERVER),
    (69, &SMTP_SERVER),
    (70, &POP_SERVER),
];

pub(crate) fn is_client(interface: &Block) -> bool {
    interface.value_texts(&DHCP_CLIENT).any(|it| it == "v4")
}

/// The enabled DHCP servers of a network-interface, each as its `address` block and its `host-service` block.
pub(crate) fn dhcp_server_entries(interface: &Block) -> impl Iterator<Item = (&Block, &Block)> {
    let entries = interface.blocks(&ADDRESS).flat_map(|address| {
        address
            .blocks(&PER_ADDRESS_HOST_SERVICE)
            .map(move |entry| (address, entry))
    });
    entries.filter(|(_, entry)| entry.key() == DHCP_SERVER && entry.is_true(&HOST_SERVICE_ENABLED))
}

pub(super) fn read_dhcp_role(interface: &Block) -> Result<DhcpRole, Problem> {
    if is_client(interface) {
        return Ok(DhcpRole::Client);
    }
    if let Some((address, entry)) = dhcp_server_entries(interface).next() {
        let server = DhcpServer::from_block(entry, address)?;
        return Ok(DhcpRole::Server(Box::new(server)));
    }
    let servers = interface.get_all(&DHCP_RELAY)?;
    let address = interface
        .blocks(&ADDRESS)
        .find_map(|it| it.get_if_valid(&IP_ADDRESS))
        .filter(|_| !servers.is_empty());
    Ok(address.map_or(DhcpRole::Disabled, |address| {
        DhcpRole::Relay(DhcpRelay { address, servers })
    }))
}

pub(crate) fn server_subnet(address: &Block, entry: &Block) -> Result<Ipv4Net, Problem> {
    let net = address
        .get_if_valid(&IP_ADDRESS)
        .zip(address.get_if_valid(&PREFIX_LENGTH))
        .and_then(|(ip, length)| Ipv4Net::new(ip, length).ok());
    net.ok_or_else(|| {
        entry.block_problem(
            "a DHCP server needs an IPv4 subnet",
            "put it below an IPv4 address with a prefix-length",
        )
    })
}

/// The assignments of the DHCP server `entry`. Those within a pool inherit its options.
fn read_assignments(
    entry: &Block,
    pools: &[DhcpPool],
) -> Result<BTreeMap<Ipv4Addr, DhcpAssignment>, Problem> {
    let (mut all, no_options) = (BTreeMap::new(), DhcpOptions::default());
    let pools = entry
        .blocks(&ADDRESS_POOL)
        .zip(pools.iter().map(|it| &it.options));
    for (parent, inherited) in [(entry, &no_options)].into_iter().chain(pools) {
        for block in parent.blocks(&STATIC_ASSIGNMENT) {
            all.insert(
                block.get(&ASSIGNED_ADDRESS)?,
                DhcpAssignment::from_block(block, inherited)?,
            );
        }
    }
    Ok(all)
}

pub(crate) fn client_identity_of(assignment: &Block) -> Result<DhcpClientIdentity, Problem> {
    let identifier = assignment.get_if_valid::<String>(&CLIENT_IDENTIFIER);
    match (assignment.get_if_valid(&LINK_LAYER_ADDRESS), identifier) {
        (Some(mac), None) => Ok(DhcpClientIdentity::Mac(mac)),
        (None, Some(id)) => Ok(DhcpClientIdentity::Identifier(encode_client_identifier(
            &id,
        ))),
        _ => Err(assignment.block_problem(
            "it must identify one host",
            "set either link-layer-address or client-identifier",
        )),
    }
}

/// Encodes a client identifier that is written as text, or as two or more hexadecimal bytes.
pub(crate) fn encode_client_identifier(text: &str) -> Vec<u8> {
    let bytes = parse_hex_bytes(text).filter(|it| it.len() > 1);
    bytes.unwrap_or_else(|| text.into())
}

fn read_address_lists(block: &Block) -> Result<BTreeMap<u8, Vec<Ipv4Addr>>, Problem> {
    let lists = ADDRESS_LIST_OPTIONS
        .iter()
        .filter(|(_, leaf)| block.has(leaf));
    lists
        .map(|(code, leaf)| Ok((*code, block.get_all(leaf)?)))
        .collect()
}

fn read_client_routes(block: &Block) -> Result<BTreeMap<Ipv4Net, Ipv4Addr>, Problem> {
    let mut routes = BTreeMap::new();
    for route in block.blocks(&CLIENT_ROUTE) {
        if let IpNet::V4(prefix) = route.get(&ROUTE_DESTINATION)? {
            routes.insert(prefix, route.get(&ROUTE_GATEWAY)?);
        }
    }
    Ok(routes)
}

pub(super) fn read_custom_options(
    block: &Block,
    list: &'static Branch,
) -> Result<BTreeMap<u8, Vec<u8>>, Problem> {
    let option = |it: &Block| Ok((it.get(&CUSTOM_OPTION_CODE)?, encode_custom_option(it)?));
    block.blocks(list).map(option).collect()
}

pub(crate) fn encode_custom_option(custom: &Block) -> Result<Vec<u8>, Problem> {
    let kind: String = custom
        .get_if_valid(&CUSTOM_OPTION_ENCODING)
        .unwrap_or_default();
    let encode_one = |text: &str| {
        Some(match kind.as_str() {
            "uint8" => vec![text.parse().ok()?],
            "uint16" => text.parse::<u16>().ok()?.to_be_bytes().into(),
            "uint32" => text.parse::<u32>().ok()?.to_be_bytes().into(),
            "int32" => text.parse::<i32>().ok()?.to_be_bytes().into(),
            "boolean" => vec![text.parse::<bool>().ok()?.into()],
            "ipv4-address" => text.parse::<Ipv4Addr>().ok()?.octets().into(),
            "binary" => parse_hex_bytes(text)?,
            _ => text.into(),
        })
    };
    let problem = |reason: &str, fix| custom.leaf_problem(&CUSTOM_OPTION_VALUE, reason, fix);
    let values: Option<Vec<Vec<u8>>> = custom
        .value_texts(&CUSTOM_OPTION_VALUE)
        .map(encode_one)
        .collect();
    let Some(values) = values else {
        let reason = format!("a value is not of type {kind}");
        return Err(problem(&reason, "correct it, or the encoded-type"));
    };
    if kind == "string" && values.len() > 1 {
        let reason = "an option cannot be an array of strings";
        return Err(problem(reason, "keep one value"));
    }
    Ok(values.concat())
}

/// Parses colon-separated hexadecimal bytes, such as `01:c0`.
pub(crate) fn parse_hex_bytes(text: &str) -> Option<Vec<u8>> {
    let is_pair = |it: &str| it.len() == 2 && !it.starts_with('+');
    let parse = |it: &str| u8::from_str_radix(it, 16).ok().filter(|_| is_pair(it));
    text.split(':').map(parse).collect()
}
