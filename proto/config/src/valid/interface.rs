//! Validated device-interfaces, VRRP settings and addresses.

use core::time::Duration;
use std::net::IpAddr;

use types::{EnforcedMss, Giid, InterfaceAddress, MacAddr, Name, VlanId, Vrid};

/// A device-interface: one network port of a node, with its VRRP settings and logical interfaces.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct DeviceInterface {
    /// The device-interface's name.
    pub name: Name,
    /// The name of the port's Linux network device.
    pub linux_device_name: String,
    /// For `type host`, Linux's end of the veth pair. `linux_device_name` is then the data plane's end.
    pub host_veth_name: Option<String>,
    /// Whether the device is derived from the [`super::Tunnel`] of the same name.
    pub is_tunnel: bool,
    /// The virtual MAC that replaces VRRP's own; the same on both nodes.
    pub custom_virtual_mac: Option<MacAddr>,
    /// The VRRP virtual router that owns the port's addresses; `None` if the port is not shared.
    pub vrrp: Option<Vrrp>,
    /// Routers that receive VRRP advertisements by unicast, instead of by their address family's multicast group.
    pub unicast_peers: Vec<IpAddr>,
    /// The source addresses of the third routers that take part in the VRRP election.
    pub other_routers: Vec<IpAddr>,
    /// The logical interfaces on the port, one per VLAN.
    pub network_interfaces: Vec<NetworkInterface>,
}

impl DeviceInterface {
    /// The name prefix of the data plane's end of the veth pair of a `type host` interface. The global interface ID
    /// completes the name.
    pub const DATA_PLANE_VETH_PREFIX: &str = "tandem-h";

    /// Whether the port's addresses are virtual and fail over between the nodes.
    pub const fn is_shared(&self) -> bool {
        self.vrrp.is_some()
    }

    /// Whether the node creates the Linux device itself, as it does for host interfaces and tunnels.
    pub const fn is_created_by_node(&self) -> bool {
        self.host_veth_name.is_some() || self.is_tunnel
    }

    /// The network-interface that carries VRRP advertisements. `None` if the device is not shared, or has no
    /// source address for them and so only follows its redundancy-group.
    pub fn vrrp_advertising_interface(&self) -> Option<&NetworkInterface> {
        let named = self.vrrp?.vlan;
        let lowest = |can_send: fn(&Address) -> bool| {
            let interfaces = self.network_interfaces.iter();
            let allowed = interfaces.filter(|it| named.is_none_or(|vlan| vlan == it.vlan));
            let usable = allowed.filter(|interface| {
                let mut addresses = interface.addresses.iter();
                let is_from_provider = |ip: IpAddr| {
                    ip.is_ipv6() && interface.ipv6_client.is_some()
                        || interface.is_delegated_address(ip)
                };
                addresses.any(|it| can_send(it) && !is_from_provider(it.interface.ip))
            });
            usable.min_by_key(|it| it.vlan)
        };
        lowest(|it| it.interface.utility.is_some())
            .or_else(|| lowest(|it| it.interface.ip.is_ipv6()))
    }

    /// The MAC address that IPv4 neighbours learn; `None` means the device's own.
    pub fn virtual_mac_v4(&self) -> Option<MacAddr> {
        self.virtual_mac(MacAddr::vrrp_v4)
    }

    /// The MAC address that IPv6 neighbours learn; `None` means the device's own.
    pub fn virtual_mac_v6(&self) -> Option<MacAddr> {
        self.virtual_mac(MacAddr::vrrp_v6)
    }

    fn virtual_mac(&self, usual: impl FnOnce(Vrid) -> MacAddr) -> Option<MacAddr> {
        let vrrp = self.vrrp.filter(|vrrp| !vrrp.use_physical_mac)?;
        Some(self.custom_virtual_mac.unwrap_or_else(|| usual(vrrp.vrid)))
    }
}

/// A virtual router (RFC 9568) on a device-interface, for IPv4 and IPv6 alike.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each is a leaf of its own")]
pub struct Vrrp {
    /// The virtual router identifier.
    pub vrid: Vrid,
    /// The VLAN that carries advertisements, if the configuration names one.
    pub vlan: Option<VlanId>,
    /// The VRRP priority, 1 to 255; the higher one wins. Only a single-node router may have [`Vrrp::OWNER_PRIORITY`].
    pub priority: u8,
    /// Time between two advertisements, 10 ms to 40.95 s in steps of 10 ms.
    pub interval: Duration,
    /// Whether a node with a higher priority takes over from a healthy active node.
    pub preempt: bool,
    /// Whether neighbours learn the active node's own MAC address instead of a virtual one.
    pub use_physical_mac: bool,
    /// The longest interval between gratuitous ARP and unsolicited NA announcements.
    pub max_garp_interval: Duration,
    /// Whether the longer uptime decides between two active nodes of equal priority.
    pub use_uptime_tiebreaker: bool,
    /// Whether the active node accepts packets that are addressed to the virtual addresses (`Accept_Mode`).
    pub accept_mode: bool,
}

impl Vrrp {
    /// The priority of the VRRP address owner (RFC 9568 §5.2.4).
    pub const OWNER_PRIORITY: u8 = 255;
}

/// A logical interface on a port: one VLAN, with its addresses and services.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NetworkInterface {
    /// The network-interface's name, unique on its node.
    pub name: Name,
    /// The global interface ID: the same on both nodes for a shared interface, unique otherwise.
    pub giid: Giid,
    /// The interface's VLAN, which is unique on its device.
    pub vlan: VlanId,
    /// The limit for the MSS option of TCP connections.
    pub enforced_mss: EnforcedMss,
    /// The rate limits, if the interface is a shaped uplink.
    pub shaping: Option<super::Shaping>,
    /// The largest IP packet that is sent without fragmentation.
    pub mtu: u16,
    /// Whether the interface is a DHCP client, relay or server.
    pub dhcp: super::DhcpRole,
    /// The settings of the DHCP client; the defaults if the interface has none.
    pub dhcp_client: super::DhcpClient,
    /// The settings of the PPPoE client, if the interface is one.
    pub pppoe: Option<super::Pppoe>,
    /// The PPPoE client's established session.
    pub pppoe_session: Option<super::PppoeSession>,
    /// The settings of the IPv6 client, if the interface is one.
    pub ipv6_client: Option<super::Ipv6Client>,
    /// What the IPv6 client has learned from the provider.
    pub ipv6_lease: Option<super::Ipv6Lease>,
    /// The subnets that the interface takes from the delegated prefixes of uplinks.
    pub delegated_subnets: Vec<super::DelegatedSubnet>,
    /// Whether the DNS forwarder answers queries on this interface.
    pub dns_forwarder: bool,
    /// The interface's mDNS relay groups. Messages pass between interfaces that have one in common.
    pub mdns_relay_groups: Vec<Name>,
    /// The router's DNS resolvers that come from this interface's provider.
    pub dns_servers_from_dhcp: Vec<std::net::IpAddr>,
    /// The addresses of the gateways and the server in this interface's DHCP lease.
    pub dhcp_provider_addresses: std::collections::BTreeSet<IpAddr>,
    /// The tenant of traffic received on this interface; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The neighborhoods (named network segments) that the interface belongs to. Within them, a packet's source address
    /// identifies its tenant.
    pub neighborhoods: Vec<Name>,
    /// Services of the node's Linux. The first one that matches a packet's address and port decides.
    pub host_services: Vec<super::HostService>,
    /// The settings of the interface's IPv6 router advertisements, if it sends any.
    pub router_advertisement: Option<super::RouterAdvertisement>,
    /// Whether source NAT gives this interface's address to sessions that leave by it.
    pub source_nat: bool,
    /// The NAT pool that provides source addresses instead of the interface's address.
    pub egress_nat_pool: Option<Name>,
    /// 1:1 NAT mappings of hosts behind the interface.
    pub bidirectional_nat: Vec<super::BidirectionalNat>,
    /// The interface's IP addresses. It may have none until a provider assigns one.
    pub addresses: Vec<Address>,
}

/// An address of a network-interface.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Address {
    /// Address, subnet and, on a shared interface, this node's own address.
    pub interface: InterfaceAddress,
    /// The gateway for sessions that leave by this interface without a next hop of their own. It is on the link, but
    /// may be link-local or outside the subnet.
    pub gateway: Option<IpAddr>,
}
