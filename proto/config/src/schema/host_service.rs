//! `host-service`: services of the node's Linux on the router's addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::ChangeImpact::Flow;
use super::authority::{ACCESS_POLICY, PROTOCOL_AND_PORTS, read_transports};
use super::declare::{choice, flag, leaf};
use super::dhcp::{DHCP_SERVER, DHCP_SERVER_SETTINGS};
use super::interface::{ADDRESS, IP_ADDRESS, SERVES_NTP};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::keyword::{keywords, parse_keyword};
use crate::problem::Problem;
use crate::valid::{AccessPolicy, AccessSource, Permission, ProtocolPortMatch};

section! {
    /// A service, such as SSH, that runs in the node's Linux and is offered on a network-interface of the router.
    #[non_exhaustive]
    pub struct HostService(block, service: HostServiceType, only_on: Option<IpAddr>);

    /// A service of the node's Linux on the interface's addresses; only an access-policy opens it.
    HOST_SERVICE = list("host-service") {
        /// The service. web is the API and the web page; custom takes its ports from transport entries.
        SERVICE_TYPE = choice::<HostServiceType>("service-type");
        DESCRIPTION;
        /// Whether the service is offered.
        HOST_SERVICE_ENABLED = flag("enabled").default("true").disturbs(Flow) => is_enabled: bool;
        PROTOCOL_AND_PORTS;
        ACCESS_POLICY;
    }

    derived {
        /// The type of the service, which determines its ports.
        kind: HostServiceType = service;
        /// If set, the service is offered only on this address and its utility address (the node's own, non-virtual
        /// one).
        address: Option<IpAddr> = only_on;
        /// The TCP and UDP ports of a custom service.
        transports: Vec<ProtocolPortMatch> = read_transports(block)?;
        /// The access rules. The most specific source decides, and a sender that matches none is denied.
        access_policies: Vec<AccessPolicy> = if is_enabled { block.field(&ACCESS_POLICY)? } else { Vec::new() };
    }
}

keywords! {
    /// The type of a host-service. If the ports of two types overlap, the type that is declared first here applies.
    #[derive(Ord, PartialOrd)]
    pub enum HostServiceType {
        /// SSH, on TCP port 22.
        Ssh = "ssh",
        /// The HTTPS API and the web page.
        Web = "web",
        /// DNS, on UDP and TCP port 53.
        Dns = "dns",
        /// NTP, on UDP port 123.
        Ntp = "ntp",
        /// The node's SNMP agent, on UDP port 161.
        Snmp = "snmp",
        /// A service on the ports that its `transport` entries list.
        Custom = "custom",
    }
}

impl HostService {
    /// The IPv4 and IPv6 prefixes from which the node's Linux gets one internal address per router address. Neither
    /// prefix is routed on the Internet.
    pub const INTERNAL_PREFIXES: [IpNet; 2] = [
        IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(198, 19, 240, 0), 20)),
        IpNet::V6(Ipv6Net::new_assert(
            Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 0),
            64,
        )),
    ];
}

branches! {
    /// A service on this address and its utility-ip-address; it takes precedence over those of the network-interface.
    PER_ADDRESS_HOST_SERVICE = list("host-service") {
        /// A service as for the network-interface, or the DHCP server of this subnet.
        PER_ADDRESS_SERVICE_TYPE = leaf("service-type", Kind::Choice(||
            [keywords::<HostServiceType>(), vec![DHCP_SERVER]].concat()));
        DESCRIPTION;
        HOST_SERVICE_ENABLED;
        PROTOCOL_AND_PORTS;
        ACCESS_POLICY;
        DHCP_SERVER_SETTINGS;
    }
}

/// The `host-service` entries of a network-interface, each with the address that it is limited to, if any.
pub(crate) fn host_service_entries(
    interface: &Block,
) -> impl Iterator<Item = (Option<IpAddr>, &Block)> {
    let of_addresses = interface.blocks(&ADDRESS).flat_map(|address| {
        address
            .blocks(&PER_ADDRESS_HOST_SERVICE)
            .map(|entry| (address.get_if_valid(&IP_ADDRESS), entry))
    });
    of_addresses.chain(interface.blocks(&HOST_SERVICE).map(|entry| (None, entry)))
}

pub(super) fn read_host_services(interface: &Block) -> Result<Vec<HostService>, Problem> {
    let mut services = Vec::new();
    for (address, block) in host_service_entries(interface) {
        // A disabled entry on an address overrides an enabled entry on the interface, so it is kept.
        if let Some(kind) = parse_keyword(block.key())
            && (block.get(&HOST_SERVICE_ENABLED)? || address.is_some())
        {
            services.push(HostService::from_block(block, kind, address)?);
        }
    }
    // An entry of the operator restricts the service, so the flag adds none beside it.
    let is_general_ntp = |it: &HostService| it.kind == HostServiceType::Ntp && it.address.is_none();
    if interface.is_true(&SERVES_NTP) && !services.iter().any(is_general_ntp) {
        let everybody = ["0.0.0.0/0", "::/0"].map(|all| AccessPolicy {
            source: AccessSource {
                tenant: None,
                prefix: all.parse().ok(),
            },
            permission: Permission::Allow,
        });
        services.push(HostService {
            is_enabled: true,
            kind: HostServiceType::Ntp,
            address: None,
            transports: Vec::new(),
            access_policies: everybody.into(),
        });
    }
    services.sort_by_key(|it| (it.address.is_none(), it.kind));
    Ok(services)
}
