//! The configurations under test, and the networks that each one expects.

use std::net::{Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};

use super::machine::tandem;

/// The resolver and server beyond all providers.
pub(super) const FAR: Ipv4Addr = Ipv4Addr::new(198, 18, 200, 1);
pub(super) const FAR6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0x999, 0, 0, 0, 0, 1);
/// The address of the first desk that only a firewall rule opens to the Internet.
pub(super) const PUBLISHED: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0x10, 0, 0, 0, 0, 0x80);
/// The devices of a node.
pub(super) const HA: &str = "ha0";
pub(super) const LAN: &str = "lan0";
/// The preferred uplink, and the only one with IPv6.
pub(super) const WAN: &str = "wan0";

const SETUP: &str = "setup --output - --lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --wan-address dhcp --dhcp-range 192.0.2.100-192.0.2.249";

/// What a run is built from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Site {
    pub(super) layout: Layout,
    pub(super) has_witness: bool,
    /// The switch ports accept XDP redirects. Otherwise the nodes select TC.
    pub(super) allows_xdp: bool,
    /// The nodes run under libfaketime.
    pub(super) steps_clocks: bool,
}

impl Site {
    pub(super) fn new(layout: Layout) -> Self {
        Self {
            layout,
            has_witness: false,
            allows_xdp: false,
            steps_clocks: false,
        }
    }

    pub(super) fn with_witness(self) -> Self {
        Self {
            has_witness: true,
            ..self
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Layout {
    /// The unchanged output of `tandem setup`.
    Setup,
    /// That output, followed by `extended.conf`.
    Extended,
    /// The unchanged `office.conf`.
    Office,
}

/// An inside network, with the router at host number 1.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lan {
    /// The name of the network-interface and of its tenant.
    pub(super) name: &'static str,
    pub(super) vlan: Option<u16>,
    subnet: [u8; 3],
}

impl Lan {
    pub(super) fn address(self, host: u8) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, host)
    }

    pub(super) fn prefix6(self) -> String {
        format!("2001:db8:{}::/64", self.vlan.unwrap_or(10))
    }
}

/// An uplink, with the router at host number 1 and the provider at 2.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uplink {
    /// The name of the network-interface and of its device-interface.
    pub(super) name: &'static str,
    pub(super) device: &'static str,
    pub(super) uses_dhcp: bool,
    pub(super) has_port_forward: bool,
    subnet: [u8; 3],
}

impl Uplink {
    pub(super) fn address(self, host: u8) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, host)
    }
}

impl Layout {
    pub(super) fn configuration(self) -> Result<String> {
        let addition = match self {
            Self::Setup => "",
            Self::Extended => include_str!("extended.conf"),
            Self::Office => {
                return Ok(
                    include_str!("../../../../proto/config/examples/office.conf").to_owned(),
                );
            }
        };
        let output = tandem().args(SETUP.split(' ')).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)? + addition)
    }

    /// The first network may use the host service and reach the others.
    pub(super) fn lans(self) -> Vec<Lan> {
        let lan = |name, vlan, subnet| Lan { name, vlan, subnet };
        match self {
            Self::Setup | Self::Extended => vec![lan("lan", None, [192, 0, 2])],
            Self::Office => vec![
                lan("staff", Some(10), [192, 0, 2]),
                lan("servers", Some(20), [198, 19, 20]),
                lan("guest", Some(30), [198, 19, 30]),
            ],
        }
    }

    /// The device-interface of [`LAN`].
    pub(super) fn lan_interface(self) -> &'static str {
        match self {
            Self::Setup | Self::Extended => "lan",
            Self::Office => "trunk",
        }
    }

    /// The network of the port forward's target.
    pub(super) fn server_lan(self) -> &'static str {
        match self {
            Self::Setup | Self::Extended => "lan",
            Self::Office => "servers",
        }
    }

    /// The preferred uplink comes first.
    pub(super) fn uplinks(self) -> Vec<Uplink> {
        let is_office = self == Self::Office;
        let first = |name| Uplink {
            name,
            device: WAN,
            uses_dhcp: !is_office,
            has_port_forward: self != Self::Setup,
            subnet: [203, 0, 113],
        };
        let second = |name| Uplink {
            name,
            device: "wan1",
            uses_dhcp: is_office,
            has_port_forward: is_office,
            subnet: [198, 51, 100],
        };
        match self {
            Self::Setup => vec![first("wan")],
            Self::Extended => vec![first("wan"), second("wan2")],
            Self::Office => vec![first("fibre"), second("cable")],
        }
    }

    /// All devices of a node.
    pub(super) fn devices(self) -> Vec<&'static str> {
        let uplinks = self.uplinks().into_iter().map(|it| it.device);
        [HA, LAN].into_iter().chain(uplinks).collect()
    }

    pub(super) fn has_ipv6(self) -> bool {
        self != Self::Setup
    }

    pub(super) fn has_host_service(self) -> bool {
        self != Self::Setup
    }

    /// Whether it has the firewall rules of `extended.conf`.
    pub(super) fn has_rules(self) -> bool {
        self == Self::Extended
    }

    /// Whether the router probes a host beyond each provider's gateway.
    pub(super) fn has_path_probes(self) -> bool {
        self == Self::Office
    }
}
