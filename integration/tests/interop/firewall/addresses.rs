//! The networks, hosts and ports that rules and probes use. Many are adjacent, so that a boundary has a probe on each side.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;
use lab::topology::pair_witness::ip_prefix;

const HOST_ADDRESS_SUFFIXES: [u8; 8] = [15, 16, 17, 31, 32, 127, 128, 129];
/// The source ports of probes. None is also a destination port, so no probe is the reply to another.
pub(super) const SOURCE_PORTS: [u16; 8] = [
    32_767, 32_768, 32_769, 40_000, 40_001, 40_002, 49_151, 49_152,
];
pub(super) const DESTINATION_PORTS: [u16; 16] = [
    1,
    21,
    SSH_PORT,
    23,
    79,
    80,
    81,
    442,
    FORWARDED_PORT,
    444,
    879,
    PORT_FORWARD_TARGET.1,
    881,
    1_023,
    1_024,
    65_535,
];
/// The port of the router's SSH host service.
pub(super) const SSH_PORT: u16 = 22;
/// The public port of the port forward.
pub(super) const FORWARDED_PORT: u16 = 443;
/// The target of the port forward: a host number in the DMZ, and a port.
pub(super) const PORT_FORWARD_TARGET: (u8, u16) = (16, 880);

/// A test network with an IPv4 /24 and an IPv6 /64. The router has host number 1.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Network {
    Lan,
    Dmz,
    Wan,
    /// A remote network behind the WAN gateway.
    Internet,
}

impl Network {
    pub(super) const DIRECTLY_CONNECTED: [Self; 3] = [Self::Lan, Self::Dmz, Self::Wan];
    pub(super) const ALL: [Self; 4] = [Self::Lan, Self::Dmz, Self::Wan, Self::Internet];

    /// The connected network through which the router reaches `ip`.
    pub(super) fn egress_network_for(ip: IpAddr) -> Self {
        let mut all = Self::DIRECTLY_CONNECTED.into_iter();
        all.find(|it| it.subnet(ip.is_ipv6()).contains(&ip))
            .unwrap_or(Self::Wan)
    }

    /// The name of the router's network-interface towards this network. Its device has the same name with a 0 appended.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Dmz => "dmz",
            Self::Wan | Self::Internet => "wan",
        }
    }

    pub(super) fn address(self, is_v6: bool, host: u8) -> IpAddr {
        let ([a, b, c], group) = match self {
            Self::Lan => ([192, 0, 2], 1),
            Self::Dmz => ([198, 19, 20], 0x20),
            Self::Wan => ([203, 0, 113], 2),
            Self::Internet => ([198, 51, 100], 0x999),
        };
        if is_v6 {
            Ipv6Addr::new(0x2001, 0xdb8, group, 0, 0, 0, 0, host.into()).into()
        } else {
            [a, b, c, host].into()
        }
    }

    pub(super) fn subnet(self, is_v6: bool) -> IpNet {
        ip_prefix(self.address(is_v6, 0), if is_v6 { 64 } else { 24 })
    }

    pub(super) fn host_addresses(self, is_v6: bool) -> [IpAddr; HOST_ADDRESS_SUFFIXES.len()] {
        HOST_ADDRESS_SUFFIXES.map(|it| self.address(is_v6, it))
    }
}

pub(super) fn router_addresses(is_v6: bool) -> [IpAddr; 3] {
    Network::DIRECTLY_CONNECTED.map(|it| it.address(is_v6, 1))
}

/// The hosts of all networks in ascending order.
pub(super) fn all_hosts(is_v6: bool) -> Vec<IpAddr> {
    let mut all = Network::ALL.map(|it| it.host_addresses(is_v6)).concat();
    all.sort();
    all
}
