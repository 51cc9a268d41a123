//! Validated host services.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::{AccessPolicy, ProtocolPortMatch};

/// A service, such as SSH, that runs in the node's Linux and is offered on a network-interface of the router.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct HostService {
    /// The type of the service, which determines its ports.
    pub kind: HostServiceType,
    /// If set, the service is offered only on this address and its utility address (the node's own, non-virtual one).
    pub address: Option<IpAddr>,
    /// Whether the service is offered. A disabled entry has no `access`, and overrides an enabled entry of the whole
    /// interface.
    pub is_enabled: bool,
    /// The TCP and UDP ports of a custom service.
    pub transports: Vec<ProtocolPortMatch>,
    /// The access rules. The most specific source decides, and a sender that matches none is denied.
    pub access_policies: Vec<AccessPolicy>,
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

/// The type of a host-service. If the ports of two types overlap, the type that is declared first here applies.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum HostServiceType {
    /// SSH, on TCP port 22.
    Ssh,
    /// The HTTPS API and the web page.
    Web,
    /// DNS, on UDP and TCP port 53.
    Dns,
    /// NTP, on UDP port 123.
    Ntp,
    /// The node's SNMP agent, on UDP port 161.
    Snmp,
    /// A service on the ports that its `transport` entries list.
    Custom,
}
