//! The data plane configuration of this node, and the indexed form that workers read.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ahash::{HashMap, HashMapExt, HashSet, HashSetExt};
use types::{EnforcedMss, Giid, GroupId, InterfaceAddress, MacAddr, Name, NodeId, VlanId};

pub use forwarding_io::port::PortKind;

/// The complete data plane configuration of a node. It is immutable; each commit produces a new plan.
#[derive(Clone, Debug)]
pub struct Plan {
    /// This node's ID, which becomes the owner of the sessions that it opens.
    pub node: NodeId,
    /// The seed for hashes and session IDs. It differs between starts.
    pub seed: u64,
    /// The number of session processors. It can change at run time.
    pub workers: usize,
    /// The frame I/O implementation.
    pub port_kind: PortKind,
    /// How XDP or TC is chosen for each device; `None` disables the fast path.
    pub fast_path_preference: Option<FastPathPreference>,
    /// The network-interfaces, in any order.
    pub interfaces: Vec<InterfacePlan>,
    /// The Linux devices of disabled ports. They carry no traffic, and the host's IP stack stays disabled on them.
    pub disabled_devices: Vec<String>,
    /// The policy: tenants, services, access policies and service-routes.
    pub policy: Arc<session::Policy>,
    /// The FIB of configured routes.
    pub fib: Arc<fib::Fib>,
    /// The SVR peers and the paths to them.
    pub svr_peers: Arc<svr::Plan>,
    /// The uplinks, and the private destinations that they never carry.
    pub site_networks: Arc<super::site_networks::SiteNetworks>,
    /// The hosts whose traffic is counted for `show clients`.
    pub client_scope: Arc<session::table::ClientScope>,
    /// Limits of the session table, over all processors.
    pub limits: types::SessionLimits,
}

/// How XDP or TC is chosen for a device. TC is the fallback of every choice.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum FastPathPreference {
    /// Native XDP on devices where it does not disable offloads.
    #[default]
    Auto,
    /// Native XDP wherever the driver has it.
    Xdp,
    /// Use only TC, and never XDP.
    Tc,
    /// Native or generic XDP, also on devices that hide VLAN tags.
    Untagged,
}

/// How an interface carries IP packets.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Encapsulation {
    /// Directly in Ethernet frames.
    #[default]
    Ethernet,
    /// In a PPPoE session; `None` while none is established.
    Pppoe(Option<wire::pppoe::Session>),
    /// In Ethernet frames on a veth to a tunnel's namespace. Every neighbour has [`MacAddr::PUNT_INTERFACE`], and
    /// received frames may have any destination MAC address.
    PointToPoint,
}

impl Encapsulation {
    /// Whether the interface uses PPPoE, with or without a session.
    pub const fn is_pppoe(self) -> bool {
        matches!(self, Self::Pppoe(_))
    }

    /// Whether the link has ARP and Neighbor Discovery.
    pub const fn is_ethernet(self) -> bool {
        matches!(self, Self::Ethernet)
    }

    /// Whether the link is a veth to a tunnel's namespace.
    pub const fn is_point_to_point(self) -> bool {
        matches!(self, Self::PointToPoint)
    }

    /// The MAC address of all next hops, on a link that has only one other end.
    pub fn remote_mac(self) -> Option<MacAddr> {
        match self {
            Self::Ethernet => None,
            Self::Pppoe(session) => session.map(|it| it.concentrator),
            Self::PointToPoint => Some(MacAddr::PUNT_INTERFACE),
        }
    }

    /// The established PPPoE session.
    pub const fn pppoe_session(self) -> Option<wire::pppoe::Session> {
        match self {
            Self::Ethernet | Self::PointToPoint => None,
            Self::Pppoe(session) => session,
        }
    }

    /// The bytes of the device's MTU that are not available to IP.
    pub const fn overhead_bytes(self) -> u16 {
        match self {
            Self::Ethernet | Self::PointToPoint => 0,
            Self::Pppoe(_) => wire::pppoe::OVERHEAD,
        }
    }
}

/// The data plane configuration of one network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is an independent setting"
)]
pub struct InterfacePlan {
    /// The global interface ID. A shared interface has the same ID on both nodes.
    pub giid: Giid,
    /// The configured interface name.
    pub name: Name,
    /// The Linux device.
    pub device: String,
    /// The VLAN ID, unique on the device.
    pub vlan: VlanId,
    /// How the link carries IP packets.
    pub encapsulation: Encapsulation,
    /// Whether the interface carries the decrypted packets of a VPN tunnel.
    pub is_tunnel: bool,
    /// The tunnel whose encrypted packets the interface carries. Such an outer link is hidden from operators, policy and
    /// routing. It has its tunnel's name, and must follow the inner interface in the plan.
    pub outer_link_of: Option<Arc<super::tunnel::TunnelPlan>>,
    /// The limit for the MSS option of TCP connections that enter or leave here.
    pub enforced_mss: EnforcedMss,
    /// The rate limits, if the interface is a shaped uplink.
    pub shaping: Option<super::shaping::ShapingPlan>,
    /// Whether the interface's addresses are virtual, and move with the active role.
    pub shared: bool,
    /// The redundancy group with which the interface fails over.
    pub group: GroupId,
    /// Whether packets addressed to the virtual addresses are accepted (`Accept_Mode` of RFC 9568).
    pub vrrp_accept_mode: bool,
    /// The virtual MAC address for IPv4; `None` uses the device's own.
    pub virtual_mac_v4: Option<MacAddr>,
    /// The virtual MAC address for IPv6; `None` uses the device's own.
    pub virtual_mac_v6: Option<MacAddr>,
    /// Whether the interface is an Ethernet uplink whose provider must see no source address but `virtual_mac_v4`.
    pub has_one_mac: bool,
    /// The interface's addresses and prefix lengths.
    pub addresses: Vec<InterfaceAddress>,
    /// Pairs of a gateway and the interface address for which it is configured. Only gateways that are link-local or
    /// outside that address's subnet are listed.
    pub gateway_sources: Vec<(IpAddr, IpAddr)>,
    /// The egress IP MTU.
    pub mtu: u16,
    /// The IP MTU that the PPPoE client requests, which the device must be able to carry.
    pub requested_pppoe_mtu: Option<u16>,
    /// The tenant of incoming traffic; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// Whether outgoing sessions are source-translated to an address of this interface.
    pub is_source_nat_enabled: bool,
    /// Whether `is_source_nat_enabled` applies to global IPv6 addresses.
    pub translates_global_ipv6: bool,
    /// The NAT addresses on the interface's link that are not in `addresses`. They are announced, and their
    /// solicited-node groups joined.
    pub extra_nat_addresses: Vec<IpAddr>,
    /// Additional multicast MAC addresses to receive, besides those of the router's own protocols.
    pub extra_multicast_macs: Vec<MacAddr>,
    /// The DNS resolvers from the interface's DHCP lease, which the router asks through this interface.
    pub dhcp_dns_resolvers: Vec<IpAddr>,
    /// Whether the interface is an uplink that learns its IPv6 router and addresses from the provider.
    pub is_ipv6_client: bool,
    /// The prefix that the provider routes to this interface. `is_source_nat_enabled` does not apply to its addresses.
    pub delegated_prefix: Option<ipnet::IpNet>,
}

impl Default for InterfacePlan {
    fn default() -> Self {
        Self {
            giid: Giid(0),
            name: Name::from("unnamed"),
            device: String::new(),
            vlan: VlanId::UNTAGGED,
            encapsulation: Encapsulation::Ethernet,
            is_tunnel: false,
            outer_link_of: None,
            enforced_mss: EnforcedMss::Disabled,
            shaping: None,
            shared: false,
            group: GroupId::First,
            vrrp_accept_mode: true,
            virtual_mac_v4: None,
            virtual_mac_v6: None,
            has_one_mac: false,
            addresses: Vec::new(),
            gateway_sources: Vec::new(),
            mtu: 1500,
            requested_pppoe_mtu: None,
            tenant: None,
            is_source_nat_enabled: false,
            translates_global_ipv6: true,
            extra_nat_addresses: Vec::new(),
            extra_multicast_macs: Vec::new(),
            dhcp_dns_resolvers: Vec::new(),
            is_ipv6_client: false,
            delegated_prefix: None,
        }
    }
}

impl InterfacePlan {
    /// Whether the interface's PPPoE frames may exceed the standard Ethernet MTU (RFC 4638).
    pub(crate) fn needs_raised_device_mtu(&self) -> bool {
        const STANDARD_PPPOE_MTU: u16 = 1_492;
        self.requested_pppoe_mtu > Some(STANDARD_PPPOE_MTU)
    }

    pub(crate) const fn address_kind(&self) -> AddressKind {
        if self.shared {
            AddressKind::Virtual
        } else {
            AddressKind::Local
        }
    }

    /// Whether source NAT gives the interface's address to a session from `source`.
    pub(crate) fn masquerades(&self, source: IpAddr) -> bool {
        self.is_source_nat_enabled
            && self
                .untranslated_prefix()
                .is_none_or(|it| !it.contains(&source))
    }

    /// The sources to which `is_source_nat_enabled` does not apply.
    pub fn untranslated_prefix(&self) -> Option<ipnet::IpNet> {
        const GLOBAL_IPV6: ipnet::IpNet = ipnet::IpNet::new_assert(
            IpAddr::V6(std::net::Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 0)),
            3,
        );
        if self.translates_global_ipv6 {
            self.delegated_prefix
        } else {
            Some(GLOBAL_IPV6)
        }
    }

    /// The interface's addresses, with the utility (per-node, never failing over) and NAT addresses.
    pub(crate) fn all_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.addresses.iter();
        let own = addresses.flat_map(|it| [Some(it.ip), it.utility]);
        own.flatten()
            .chain(self.extra_nat_addresses.iter().copied())
    }

    /// The virtual MAC address for the IP version of the address `family`, if the interface has one.
    pub const fn virtual_mac(&self, family: IpAddr) -> Option<MacAddr> {
        match family {
            IpAddr::V4(_) => self.virtual_mac_v4,
            IpAddr::V6(_) => self.virtual_mac_v6,
        }
    }
}

/// The index of an interface in [`Topology::interfaces`], and of its port in each worker.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct PortIndex(pub usize);

/// A configured interface, with the properties of its device.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Interface {
    /// The interface's configuration, with its MTUs lowered to the device's if that is smaller.
    pub plan: InterfacePlan,
    /// The device's own MAC address.
    pub mac: MacAddr,
    /// The interface's index in [`Topology::interfaces`].
    pub port: PortIndex,
}

/// Whether a router address is virtual or belongs to this node alone.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AddressKind {
    /// A virtual address, which only the active node serves.
    Virtual,
    /// An address that this node has in any role: a utility (per-node) address, or one of an unshared interface.
    Local,
}

/// The properties of one of the router's own IP addresses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OwnAddress {
    /// The interface that has the address.
    pub port: PortIndex,
    /// Whether the address moves with the active role.
    pub kind: AddressKind,
    /// Whether this is a source NAT address, whose ports are allocated to sessions.
    pub is_nat_address: bool,
}

/// The data plane configuration, with the lookup tables of interfaces and addresses that packet processing needs.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each lets the packet path skip another feature"
)]
pub struct Topology {
    /// The data plane configuration from which the lookup tables were built.
    pub plan: Plan,
    /// All interfaces; [`PortIndex`] is the position.
    pub interfaces: Vec<Interface>,
    by_giid: HashMap<Giid, PortIndex>,
    addresses: HashMap<IpAddr, OwnAddress>,
    broadcasts: HashSet<Ipv4Addr>,
    pub(super) outer_links: Vec<PortIndex>,
    /// Whether any uplink is shaped, or any firewall rule sets a priority or DSCP.
    pub(crate) has_shaping_or_marking: bool,
    pub(crate) has_tunnels: bool,
    has_several_groups: bool,
    /// Whether any interface but a tunnel has source NAT, is an IPv6 client or is one of several uplinks.
    pub(crate) has_uplink: bool,
}

impl Topology {
    /// Indexes `plan`; `macs` are its devices' addresses in the order of its interfaces.
    pub fn new(plan: Plan, macs: &[MacAddr]) -> Self {
        let mut by_giid = HashMap::new();
        let mut addresses = HashMap::new();
        let mut broadcasts = HashSet::new();
        let mut interfaces = Vec::with_capacity(plan.interfaces.len());
        for (index, (interface, mac)) in plan.interfaces.iter().zip(macs).enumerate() {
            let port = PortIndex(index);
            by_giid.insert(interface.giid, port);
            for address in &interface.addresses {
                // A PPPoE uplink that shares its address with an inner interface keeps it, because NAT uses its ports.
                let owner = addresses
                    .get(&address.ip)
                    .and_then(|it: &OwnAddress| plan.interfaces.get(it.port.0));
                if address.ip.is_ipv6() || !owner.is_some_and(|it| it.encapsulation.is_pppoe()) {
                    insert_interface_address(&mut addresses, interface, port, address);
                }
                broadcasts.extend(broadcast_of(address));
            }
            insert_pool_addresses(&mut addresses, &plan, interface, port);
            interfaces.push(Interface {
                plan: interface.clone(),
                mac: *mac,
                port,
            });
        }
        let has_shaping = plan.interfaces.iter().any(|it| it.shaping.is_some());
        let outer_links = interfaces
            .iter()
            .filter(|it| it.plan.outer_link_of.is_some());
        let nat = plan.policy.nat();
        let has_uplink = plan.interfaces.iter().any(|it| {
            let is_multi_wan = nat.interface(it.giid).is_some_and(|it| it.is_multi_wan);
            let translates = it.is_source_nat_enabled || nat.has_pool(it.giid);
            !it.is_tunnel && (translates || it.is_ipv6_client || is_multi_wan)
        });
        Self {
            has_uplink,
            outer_links: outer_links.map(|it| it.port).collect(),
            has_shaping_or_marking: has_shaping || plan.policy.firewall().has_markings(),
            has_tunnels: plan.interfaces.iter().any(|it| it.is_tunnel),
            has_several_groups: plan.interfaces.iter().any(|it| it.group != GroupId::First),
            plan,
            interfaces,
            by_giid,
            addresses,
            broadcasts,
        }
    }

    /// Lowers each interface's MTU to that of its device, less the encapsulation.
    pub(crate) fn clamp_mtus(mut self, mtus: impl Iterator<Item = u16>) -> Self {
        for (interface, mtu) in self.interfaces.iter_mut().zip(mtus) {
            let available = mtu.saturating_sub(interface.plan.encapsulation.overhead_bytes());
            interface.plan.mtu = interface.plan.mtu.min(available);
            let requested = &mut interface.plan.requested_pppoe_mtu;
            *requested = requested.map(|it| it.min(available));
        }
        self
    }

    /// Whether a node that is not active on `plan` must leave its frames to the other node. With several redundancy groups it
    /// sends them itself, because all uploads would otherwise cross the HA links.
    pub(crate) fn forwards_from_one_mac(&self, plan: &InterfacePlan) -> bool {
        plan.has_one_mac && !self.has_several_groups
    }

    /// The interfaces that have ARP, Neighbor Discovery and multicast reports.
    pub(crate) fn ethernet_interfaces(&self) -> impl Iterator<Item = &Interface> {
        self.interfaces
            .iter()
            .filter(|it| it.plan.encapsulation.is_ethernet())
    }

    /// The interface at `port`.
    pub fn interface(&self, port: PortIndex) -> Option<&Interface> {
        self.interfaces.get(port.0)
    }

    /// Maps `port` of the `old` topology to this one. Returns an out-of-range index if the interface is gone.
    pub fn port_index_after_reconfig(&self, old: &Self, port: PortIndex) -> PortIndex {
        let then = old.interface(port);
        let now = then.and_then(|interface| self.by_giid(interface.plan.giid));
        now.map_or(PortIndex(usize::MAX), |interface| interface.port)
    }

    /// The interface with the global interface ID `giid`.
    pub fn by_giid(&self, giid: Giid) -> Option<&Interface> {
        self.interface(*self.by_giid.get(&giid)?)
    }

    /// Looks up `address` among the router's own addresses.
    pub fn own_address(&self, address: IpAddr) -> Option<OwnAddress> {
        self.addresses.get(&address).copied()
    }

    pub(crate) fn interface_with_address(&self, address: IpAddr) -> Option<&Interface> {
        self.interface(self.own_address(address)?.port)
    }

    pub(crate) fn is_router_address(&self, address: IpAddr) -> bool {
        self.addresses.contains_key(&address)
    }

    /// Whether `address` is the directed broadcast address of a connected subnet, which is not forwarded (RFC 2644).
    pub fn is_broadcast(&self, address: IpAddr) -> bool {
        matches!(address, IpAddr::V4(ip) if self.broadcasts.contains(&ip))
    }

    /// Whether sessions that leave through `interface` are source-translated, to its address or to a pool.
    pub fn has_source_nat(&self, interface: &Interface) -> bool {
        interface.plan.is_source_nat_enabled || self.plan.policy.nat().has_pool(interface.plan.giid)
    }

    /// The addresses of the interfaces and of the dynamic NAT pools.
    pub fn own_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.keys().copied()
    }

    /// The directed broadcast addresses of the connected subnets.
    pub fn broadcast_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.broadcasts.iter().copied().map(IpAddr::V4)
    }

    /// All source NAT addresses.
    pub fn source_nat_addresses(&self) -> impl Iterator<Item = IpAddr> + '_ {
        let found = self.addresses.iter().filter(|(_, own)| own.is_nat_address);
        found.map(|(address, _)| *address)
    }
}

/// The subnet's broadcast address. Point-to-point (RFC 3021) and IPv6 subnets have none.
fn broadcast_of(address: &InterfaceAddress) -> Option<Ipv4Addr> {
    match address.subnet()?.broadcast() {
        IpAddr::V4(broadcast) if address.prefix_len < 31 => Some(broadcast),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    }
}

/// Adds the addresses of the dynamic NAT pools of `interface` to the router's own addresses `own`, as source NAT
/// addresses.
fn insert_pool_addresses(
    own: &mut HashMap<IpAddr, OwnAddress>,
    plan: &Plan,
    interface: &InterfacePlan,
    port: PortIndex,
) {
    let entries = plan.policy.nat().pool_entries(interface.giid);
    let dynamic = entries.filter(|it| it.is_endpoint_independent);
    for address in dynamic.flat_map(|it| session::policy::addresses_of(it.prefix)) {
        let virtual_address = OwnAddress {
            port,
            kind: AddressKind::Virtual,
            is_nat_address: true,
        };
        own.entry(address).or_insert(virtual_address).is_nat_address = true;
    }
}

fn insert_interface_address(
    own: &mut HashMap<IpAddr, OwnAddress>,
    interface: &InterfacePlan,
    port: PortIndex,
    address: &InterfaceAddress,
) {
    let entry = |kind, is_nat_address| OwnAddress {
        port,
        kind,
        is_nat_address,
    };
    let is_nat_address = interface.is_source_nat_enabled && !is_link_local(address.ip);
    own.insert(address.ip, entry(interface.address_kind(), is_nat_address));
    if let Some(utility) = address.utility {
        own.insert(utility, entry(AddressKind::Local, false));
    }
}

/// Whether `ip` is link-local. Such an address is not routable, so it is never used for source NAT.
const fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

impl Interface {
    /// The only MAC address that the router uses on a PPPoE line.
    pub fn pppoe_mac(&self) -> MacAddr {
        self.plan.virtual_mac_v4.unwrap_or(self.mac)
    }

    /// The source MAC address for packets from a virtual or local address in the IP version of `family`.
    pub fn mac_for(&self, kind: AddressKind, family: IpAddr) -> MacAddr {
        match kind {
            AddressKind::Virtual => self.plan.virtual_mac(family).unwrap_or(self.mac),
            AddressKind::Local => self.mac,
        }
    }

    /// The source MAC address of packets forwarded out of this interface.
    pub fn source_mac_for_forwarding(&self, family: IpAddr) -> MacAddr {
        self.mac_for(self.plan.address_kind(), family)
    }

    /// The destination MAC address of the frames that arrive here for forwarding.
    pub(crate) fn ingress_mac(&self, family: IpAddr) -> MacAddr {
        if self.plan.encapsulation.is_point_to_point() {
            MacAddr::PUNT_INTERFACE
        } else {
            self.source_mac_for_forwarding(family)
        }
    }

    /// The source address for packets to `destination` through the next hop `neighbor`. A link-local gateway does not
    /// cause a link-local source address to be chosen.
    pub fn source_via(&self, neighbor: IpAddr, destination: IpAddr) -> Option<InterfaceAddress> {
        if super::scope::is_link_local_v6(neighbor) && neighbor != destination {
            self.address_with_gateway(neighbor)
                .or_else(|| self.source_for(destination))
        } else {
            self.source_for(neighbor)
        }
    }

    fn address_with_gateway(&self, gateway: IpAddr) -> Option<InterfaceAddress> {
        let (_, ip) = self
            .plan
            .gateway_sources
            .iter()
            .find(|it| it.0 == gateway)?;
        self.plan.addresses.iter().find(|it| it.ip == *ip).copied()
    }

    /// The source address for locally originated packets to `peer`. In order of preference: an address whose subnet
    /// contains `peer`, the address whose gateway is `peer`, an address with another link-local or off-subnet gateway,
    /// or any address of the same IP version.
    pub fn source_for(&self, peer: IpAddr) -> Option<InterfaceAddress> {
        let addresses = self.plan.addresses.iter();
        let mut of_family = addresses.filter(|it| it.ip.is_ipv4() == peer.is_ipv4());
        let is_on_link =
            |it: &&InterfaceAddress| it.subnet().is_some_and(|net| net.contains(&peer));
        let on_link = of_family.clone().find(is_on_link);
        let gateways = self.plan.gateway_sources.iter().map(|it| it.0);
        let mut gateways = gateways.filter(|it| it.is_ipv4() == peer.is_ipv4());
        on_link
            .copied()
            .or_else(|| self.address_with_gateway(peer))
            .or_else(|| self.address_with_gateway(gateways.next()?))
            .or_else(|| of_family.next().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_interface() -> Interface {
        let address = |ip: &str, utility: Option<&str>, prefix_len| InterfaceAddress {
            ip: ip.parse().unwrap(),
            prefix_len,
            utility: utility.map(|text| text.parse().unwrap()),
        };
        Interface {
            plan: InterfacePlan {
                shared: true,
                virtual_mac_v4: Some(MacAddr([0, 0, 0x5e, 0, 1, 10])),
                addresses: vec![
                    address("192.0.2.1", Some("192.0.2.2"), 24),
                    address("198.51.100.1", None, 24),
                    address("2001:db8::1", None, 64),
                ],
                ..InterfacePlan::default()
            },
            mac: MacAddr([2, 0, 0, 0, 0, 1]),
            port: PortIndex(0),
        }
    }

    #[test]
    fn source_address_matches_the_destination_subnet_and_family() {
        let interface = sample_interface();
        let source = |peer: &str| interface.source_for(peer.parse().unwrap()).unwrap().ip;
        assert_eq!(source("198.51.100.9").to_string(), "198.51.100.1");
        assert_eq!(source("203.0.113.9").to_string(), "192.0.2.1");
        assert_eq!(source("2001:db8:1::9").to_string(), "2001:db8::1");
    }

    #[test]
    fn virtual_mac_is_used_only_for_virtual_addresses_of_its_family() {
        let interface = sample_interface();
        let v4 = "192.0.2.1".parse().unwrap();
        let v6 = "2001:db8::1".parse().unwrap();
        assert_eq!(
            interface.mac_for(AddressKind::Virtual, v4).to_string(),
            "00:00:5e:00:01:0a"
        );
        assert_eq!(interface.mac_for(AddressKind::Local, v4), interface.mac);
        assert_eq!(interface.mac_for(AddressKind::Virtual, v6), interface.mac);
    }
}
