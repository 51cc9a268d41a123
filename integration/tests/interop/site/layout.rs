//! The configurations under test, and the networks that each one expects.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::Path;

use anyhow::Result;
use integration::release::Release;
use integration::router_running;
use lab::site::RouterSpec;

use super::broadband;
use crate::program;

/// The IPv4 address of the DNS resolver and server on the Internet, behind all providers.
pub(super) const INTERNET_HOST: Ipv4Addr = Ipv4Addr::new(198, 18, 200, 1);
/// Further addresses of that host. One silent server does not show that an uplink is dead.
pub(super) const OTHER_INTERNET_HOSTS: [Ipv4Addr; 2] = [
    Ipv4Addr::new(198, 18, 200, 81),
    Ipv4Addr::new(198, 18, 200, 82),
];
pub(super) const INTERNET_HOST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0x999, 0, 0, 0, 0, 1);
/// An IPv6 address of the first LAN's static host, which only a firewall rule makes reachable from the Internet.
pub(super) const LAN_SERVER_PUBLIC_IPV6: Ipv6Addr =
    Ipv6Addr::new(0x2001, 0xdb8, 0x10, 0, 0, 0, 0, 0x80);
/// The IPv4 gateway of the second uplink in `extended.conf`, which is on the link but outside the subnet.
pub(super) const OUT_OF_SUBNET_GATEWAY: Ipv4Addr = Ipv4Addr::new(198, 18, 8, 1);
/// A server of the second uplink's provider, which `extended.conf` exempts from source NAT.
pub(super) const NO_NAT_RULE_SERVER: Ipv4Addr = Ipv4Addr::new(198, 18, 201, 1);
/// A server of the second uplink's provider, which sees LAN hosts at [`SOURCE_NAT_RULE_PUBLIC_ADDRESS`].
pub(super) const SOURCE_NAT_RULE_SERVER: Ipv4Addr = Ipv4Addr::new(198, 18, 201, 2);
/// The `to-address` of the `source-nat` rule in `extended.conf`.
pub(super) const SOURCE_NAT_RULE_PUBLIC_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 26);
/// The name of a node's HA link device.
pub(super) const HA_DEVICE: &str = "ha0";
pub(super) const LAN_DEVICE: &str = "lan0";
/// The device name of the preferred uplink, which is the only one with static IPv6 addresses.
pub(super) const WAN_DEVICE: &str = "wan0";
pub(super) const BACKUP_WAN_DEVICE: &str = "wan1";

pub(super) const SETUP_OPTIONS: &str =
    "--lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --dhcp-range 192.0.2.100-192.0.2.249";

/// The options from which a whole-site test builds its network and cluster.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(super) struct SiteSpec {
    pub(super) layout: SiteLayout,
    pub(super) has_witness: bool,
    /// Whether the switch ports accept XDP redirects. Otherwise the nodes select the TC fast path.
    pub(super) allows_xdp: bool,
    /// Whether the nodes run under libfaketime, so that their wall clocks can be stepped.
    pub(super) uses_faketime: bool,
    /// Whether the nodes run with the library that makes their disks hang.
    pub(super) has_hanging_disks: bool,
    /// Whether the nodes' shared devices pad short frames and can be full. They never lose their carrier.
    pub(super) has_real_cards: bool,
    /// Whether `node.toml` names a chrony of the test's own.
    pub(super) has_chrony: bool,
    /// The release that runs until a member is upgraded to the binary under test.
    pub(super) release: Option<Release>,
}

impl SiteSpec {
    pub(super) const fn new(layout: SiteLayout) -> Self {
        Self {
            layout,
            has_witness: false,
            allows_xdp: false,
            uses_faketime: false,
            has_hanging_disks: false,
            has_real_cards: false,
            has_chrony: false,
            release: None,
        }
    }

    /// The site's router, whose files are in `directory`.
    pub(super) fn router(self, directory: &Path) -> Result<RouterSpec> {
        let binary = self
            .release
            .map_or_else(|| Ok(program()), Release::binary_path)?;
        let mut router = router_running(&binary)
            .named("site", "pair")
            .unbound_ha_link()
            .setup(&format!("{SETUP_OPTIONS} --wan-address dhcp"));
        if self.has_chrony {
            router = router.node_keys(crate::appliance::time::NODE_KEYS);
        }
        Ok(match self.layout {
            SiteLayout::Setup => router,
            SiteLayout::Extended if self.release.is_some() => {
                router.more_config(include_str!("../../released/extended-5876670c.conf"))
            }
            SiteLayout::Extended => router.more_config(include_str!("extended.conf")),
            SiteLayout::Broadband => router
                .config(&broadband::configuration(directory)?)
                .node_sections(&broadband::dynamic_dns::hook_section()),
            SiteLayout::Office => router.config(include_str!(
                "../../../../proto/config/examples/office.conf"
            )),
        })
    }

    pub(super) fn with_hanging_disks(self) -> Self {
        Self {
            has_hanging_disks: true,
            ..self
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
pub(super) enum SiteLayout {
    /// The unchanged output of `tandem setup`.
    Setup,
    /// The output of `tandem setup`, followed by `extended.conf`.
    Extended,
    /// The unchanged example configuration `office.conf`.
    Office,
    /// The output of `tandem setup` for a shaped PPPoE line with IPv6, followed by `broadband.conf`.
    Broadband,
}

/// A LAN of the test site. The router has host number 1 in its subnet.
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

    /// The IPv6 address with interface identifier `host`. Its third group reads like the decimal VLAN ID.
    pub(super) fn ipv6_address(self, host: u32) -> Ipv6Addr {
        let vlan = self.vlan.unwrap_or(10);
        let network = Ipv6Addr::new(0x2001, 0xdb8, vlan / 10 * 16 + vlan % 10, 0, 0, 0, 0, 0);
        Ipv6Addr::from_bits(network.to_bits() | u128::from(host))
    }
}

/// An uplink of the test site. In its subnet, the router has host number 1 and the provider 2.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uplink {
    /// The name of the network-interface and of its device-interface.
    pub(super) name: &'static str,
    pub(super) device: &'static str,
    pub(super) uses_dhcp: bool,
    pub(super) uses_pppoe: bool,
    pub(super) has_port_forward: bool,
    subnet: [u8; 3],
}

impl Uplink {
    pub(super) fn address(self, host: u8) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, host)
    }

    /// This uplink after its provider has changed the subnet.
    pub(super) fn with_renumbered_subnet(self) -> Self {
        let [_, _, c] = self.subnet;
        let subnet = [198, 19, c];
        Self { subnet, ..self }
    }
}

impl SiteLayout {
    /// The LANs of this layout. The first may use the router's host service and reach the other LANs.
    pub(super) fn lans(self) -> Vec<Lan> {
        let lan = |name, vlan, subnet| Lan { name, vlan, subnet };
        match self {
            Self::Setup | Self::Extended => vec![lan("lan", None, [192, 0, 2])],
            Self::Broadband => vec![
                lan("lan", Some(10), [192, 0, 2]),
                lan("guest", Some(30), [198, 19, 30]),
            ],
            Self::Office => vec![
                lan("staff", Some(10), [192, 0, 2]),
                lan("servers", Some(20), [198, 19, 20]),
                lan("guest", Some(30), [198, 19, 30]),
            ],
        }
    }

    /// The name of the device-interface that is configured on the device [`LAN_DEVICE`].
    pub(super) fn lan_interface(self) -> &'static str {
        match self {
            Self::Setup | Self::Extended | Self::Broadband => "lan",
            Self::Office => "trunk",
        }
    }

    /// The name of the LAN that contains the target of the port forward.
    pub(super) fn port_forward_target_lan(self) -> &'static str {
        match self {
            Self::Setup | Self::Extended | Self::Broadband => "lan",
            Self::Office => "servers",
        }
    }

    /// The uplinks of this layout, with the preferred one first.
    pub(super) fn uplinks(self) -> Vec<Uplink> {
        let has_cable_backup = matches!(self, Self::Office | Self::Broadband);
        let first = |name| Uplink {
            name,
            device: WAN_DEVICE,
            uses_dhcp: !has_cable_backup,
            uses_pppoe: self == Self::Broadband,
            has_port_forward: self != Self::Setup,
            subnet: [203, 0, 113],
        };
        let second = |name| Uplink {
            name,
            device: BACKUP_WAN_DEVICE,
            uses_dhcp: has_cable_backup,
            uses_pppoe: false,
            has_port_forward: has_cable_backup,
            subnet: [198, 51, 100],
        };
        match self {
            Self::Setup => vec![first("wan")],
            Self::Extended | Self::Broadband => vec![first("wan"), second("wan2")],
            Self::Office => vec![first("fibre"), second("cable")],
        }
    }

    /// The names of all network devices of a node.
    pub(super) fn devices(self) -> Vec<&'static str> {
        let uplinks = self.uplinks().into_iter().map(|it| it.device);
        [HA_DEVICE, LAN_DEVICE].into_iter().chain(uplinks).collect()
    }

    pub(super) fn has_static_ipv6(self) -> bool {
        matches!(self, Self::Extended | Self::Office)
    }

    pub(super) fn has_peer(self) -> bool {
        matches!(self, Self::Extended | Self::Broadband)
    }

    /// Whether this layout has delegated prefixes, shaping and the address hook.
    pub(super) fn is_broadband(self) -> bool {
        self == Self::Broadband
    }

    pub(super) fn exposes_linux_host_service(self) -> bool {
        self != Self::Setup
    }

    /// Whether this layout has the firewall rules of `extended.conf`.
    pub(super) fn has_firewall_rules(self) -> bool {
        self == Self::Extended
    }

    /// Whether this layout has the wide UDP port forward, NAT rules, local DNS record and boot files of `extended.conf`.
    pub(super) fn uses_extended_config_file(self) -> bool {
        self == Self::Extended
    }

    /// Whether the router probes a host beyond each provider's gateway.
    pub(super) fn probes_hosts_beyond_gateways(self) -> bool {
        self == Self::Office
    }
}
