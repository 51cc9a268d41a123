//! `authority router node device-interface`: ports, virtual routers and addresses.

use core::time::Duration;
use std::collections::BTreeSet;
use std::net::IpAddr;

use types::{ClusterVersion, EnforcedMss, Giid, InterfaceAddress, MacAddr, Name, VlanId, Vrid};

use super::ChangeImpact::{Failover, Flow, Interface, Restart};
use super::authority::NAME;
use super::declare::{flag, leaf, number};
use super::delegation::DELEGATED_SUBNET;
use super::dhcp::read_dhcp_role;
use super::dhcp_client::CLIENT_SETTINGS;
use super::host_service::{HOST_SERVICE, PER_ADDRESS_HOST_SERVICE, read_host_services};
use super::nat::BIDIRECTIONAL_NAT;
use super::peer::{ADJACENCY, NEIGHBORHOOD};
use super::router_advertisement::RA_OPTIONS;
use super::shaping::{DOWNLOAD_RATE, SHAPING, UPLOAD_RATE};
use super::uplink::{IPV6_CLIENT, IPV6_CLIENT_ENABLED, PPPOE};
use super::{DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{
    BidirectionalNat, DelegatedSubnet, DhcpClient, DhcpRole, HostService, Ipv6Client, Ipv6Lease,
    Origin, Pppoe, PppoeSession, RouterAdvertisement, Shaping,
};
use crate::validate::view;
use crate::value::Value;

section! {
    /// A device-interface: one network port of a node, with its VRRP settings and logical interfaces.
    #[non_exhaustive]
    pub struct DeviceInterface(block, device: &view::Device<'_>);

    /// A port of the node.
    DEVICE_INTERFACE = list("device-interface") {
        NAME => name: Name;
        DESCRIPTION;
        /// An existing Ethernet device, or a link to the node's Linux that Tandem creates.
        DEVICE_TYPE = leaf("type", Kind::Choice(|| vec!["ethernet", "host"])).default("ethernet").disturbs(Interface);
        /// The Linux network device behind the port; it may differ between the nodes.
        LINUX_DEVICE_NAME = leaf("interface-name", Kind::Device).required().disturbs(Interface);
        /// Whether the port is used. A disabled port stays closed to the node's Linux. Disable a shared port on both
        /// nodes.
        DEVICE_ENABLED = flag("enabled").default("true").disturbs(Interface);
        /// Whether the port carries sessions.
        FORWARDING_ENABLED = leaf("forwarding", Kind::Only("true")).default("true").disturbs(Restart);
        /// Virtual MAC in place of VRRP's own 00:00:5e:00:01:<vrid>; same on both nodes, unique otherwise.
        CUSTOM_VIRTUAL_MAC = leaf("shared-phys-address", Kind::Mac).disturbs(Interface)
            => custom_virtual_mac: Option<MacAddr>;
        VRRP;
        NETWORK_INTERFACE => network_interfaces: Vec<NetworkInterface>;
    }

    derived {
        /// The name of the port's Linux network device.
        linux_device_name: String = match host_veth_giid(device) {
            Some(giid) => format!("{}{giid}", Self::DATA_PLANE_VETH_PREFIX),
            None => block.get(&LINUX_DEVICE_NAME)?,
        };
        /// For `type host`, Linux's end of the veth pair. `linux_device_name` is then the data plane's end.
        host_veth_name: Option<String> = host_veth_giid(device).map(|_| block.get(&LINUX_DEVICE_NAME)).transpose()?;
        /// Whether the device is derived from the [`crate::valid::Tunnel`] of the same name.
        is_tunnel: bool = view::is_tunnel(block);
        /// The VRRP virtual router that owns the port's addresses; `None` if the port is not shared.
        vrrp: Option<Vrrp> = device.vrrp.map(Vrrp::from_block).transpose()?;
        /// Routers that receive VRRP advertisements by unicast, instead of by their address family's multicast group.
        unicast_peers: Vec<IpAddr> = device.vrrp.unwrap_or(block).field(&UNICAST_PEER)?;
        /// The source addresses of the third routers that take part in the VRRP election.
        other_routers: Vec<IpAddr> = device.vrrp.unwrap_or(block).field(&OTHER_ROUTER)?;
    }
}

fn host_veth_giid(device: &view::Device<'_>) -> Option<u16> {
    device.interfaces.first().filter(|it| it.is_host_veth)?.giid
}

section! {
    /// A virtual router (RFC 9568) on a device-interface, for IPv4 and IPv6 alike.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct Vrrp(block);

    /// The virtual router (RFC 9568) that owns the port's addresses, IPv4 and IPv6 alike.
    VRRP = container("vrrp") {
        /// Whether the port's addresses are virtual: owned by the active node only.
        VRRP_ENABLED = flag("enabled").default("false").disturbs(Failover);
        /// Virtual router identifier; required when enabled, same on both nodes. Ports on different links may use the
        /// same one.
        VRID = number("vrid", 1, 255).disturbs(Failover) => vrid: Vrid;
        /// The VLAN that carries the advertisements of a trunk; by default the lowest one with a utility-ip-address.
        /// Same on both nodes.
        VRRP_VLAN = number("vlan", 0, 4_094).disturbs(Failover) => vlan: Option<VlanId>;
        /// Election weight, the higher one wins; same for all members of a group on one node. 255 makes a router of one
        /// node the owner of its addresses, which takes them from any other as soon as it runs.
        VRRP_PRIORITY = number("priority", 1, 255).default("100").disturbs(Failover) => priority: u8;
        /// Time between two advertisements; a silent node is replaced after about three. Same on both nodes.
        ADVERTISEMENT_INTERVAL = leaf("advertisement-interval", Kind::Number { min: 10, max: 40_950, step: 10 })
            .default("1000").unit("ms").disturbs(Failover) => interval: Duration;
        /// Whether a node of higher priority takes over from a healthy one. Same on both nodes.
        PREEMPT = flag("preempt").default("false").disturbs(Failover) => preempt: bool;
        /// Answer with the port's own MAC, where a hypervisor lets no other pass; a takeover then needs every neighbour
        /// to learn the new one. Same on both nodes.
        USE_PHYSICAL_MAC = flag("use-physical-address").default("false").disturbs(Failover) => use_physical_mac: bool;
        /// Longest time between two announcements of the addresses (gratuitous ARP, unsolicited NA) by the active node:
        /// they begin with a burst and become rarer.
        MAX_GARP_INTERVAL = number("max-garp-interval", 1, 86_400).default("300").unit("s").disturbs(Failover)
            => max_garp_interval: Duration;
        /// When an HA link shows that both nodes are active and have the same priority, the one that has run for longer
        /// stays, and not the one that took the role last. Same for all members of a group.
        USE_UPTIME_TIEBREAKER = flag("use-uptime-tiebreaker").default("false").disturbs(Failover)
            => use_uptime_tiebreaker: bool;
        /// Whether the active node answers what is sent to the virtual addresses themselves, such as pings. ARP,
        /// Neighbor Discovery and sessions are not affected. Same on both nodes.
        ACCEPT_MODE = flag("accept-mode").default("true").disturbs(Interface) => accept_mode: bool;
        UNICAST_PEER;
        OTHER_ROUTER;
    }
}

branches! {
    /// A router to which advertisements are sent directly, where the network carries no multicast. With one or more of
    /// an address family, none of that family goes to the multicast group.
    UNICAST_PEER = list("unicast-peer") {
        /// The other router's own address on this link; of the other node, its utility-ip-address.
        VRRP_UNICAST_PEER_ADDRESS = leaf("ip-address", Kind::Address).required().disturbs(Failover);
        DESCRIPTION;
    }

    /// A third router that may take the virtual addresses, and with them the whole redundancy-group. A pair ignores all
    /// routers but these and its unicast peers. A router with one node does so once its group lists one.
    OTHER_ROUTER = list("other-router").since(ClusterVersion::V18) {
        /// The source address of its advertisements: its own IPv4 address, or its link-local IPv6 address.
        OTHER_ROUTER_ADDRESS = leaf("ip-address", Kind::Address).required().disturbs(Failover);
        DESCRIPTION;
    }
}

section! {
    /// A logical interface on a port: one VLAN, with its addresses and services.
    #[non_exhaustive]
    pub struct NetworkInterface(block);

    /// A logical interface on the port; both halves of a shared one are configured identically.
    NETWORK_INTERFACE = list("network-interface") {
        NAME => name: Name;
        DESCRIPTION;
        /// Number of the interface (GIID): same on both halves of a shared one, unique otherwise. By default derived
        /// from the device-interface's name and the VLAN.
        GLOBAL_INTERFACE_ID = number("global-id", 1, 65_535).disturbs(Interface) => giid: Giid;
        /// What the interface is for; links between the nodes are set in node.toml.
        NETWORK_TYPE = leaf("type", Kind::Only("external")).default("external").disturbs(Interface);
        /// IEEE 802.1Q VLAN tag; 0 is untagged.
        VLAN = number("vlan", 0, 4_094).default("0").disturbs(Interface) => vlan: VlanId;
        /// Largest IP packet sent without fragmentation.
        MTU = number("mtu", 1_280, 9_216).default("1500").unit("bytes").disturbs(Interface);
        /// Upper bound for the MSS option of TCP connections through this interface; automatic derives it from the MTU.
        ENFORCED_MSS = leaf("enforced-mss", Kind::NumberOr { min: 64, max: 8_960, words: &["disabled", "automatic"] })
            .default("disabled").unit("bytes").disturbs(Flow);
        SHAPING;
        /// Whether the interface gets its IPv4 address, gateway and resolvers by DHCP.
        DHCP_CLIENT = leaf("dhcp", Kind::Choice(|| vec!["disabled", "v4"])).default("disabled").disturbs(Interface);
        CLIENT_SETTINGS => dhcp_client: DhcpClient;
        PPPOE;
        IPV6_CLIENT;
        /// A DHCP server to which requests from this interface are relayed.
        DHCP_RELAY = leaf("dhcp-relay", Kind::Address).repeatable();
        /// Whether the router answers DNS queries that arrive on this interface.
        DNS_FORWARDER = flag("dns-forwarder").default("false") => dns_forwarder: bool;
        /// Whether the router serves the time to all hosts on this interface, and announces that by DHCP.
        SERVES_NTP = flag("ntp-server").default("false").since(types::ClusterVersion::V18) => serves_ntp: bool;
        /// A name of your choice; mDNS is relayed between the interfaces that have the same one.
        MDNS_RELAY = leaf("mdns-relay", Kind::Name).repeatable().disturbs(Flow) => mdns_relay_groups: Vec<Name>;
        /// The tenant of traffic that arrives here; by default the global tenant.
        INTERFACE_TENANT = leaf("tenant", Kind::Reference("tenant")).disturbs(Flow) => tenant: Option<Name>;
        /// Whether sessions that leave here get this interface's address as their source.
        SOURCE_NAT = flag("source-nat").default("false").disturbs(Flow) => source_nat: bool;
        /// Whether source-nat also applies to global IPv6 addresses outside the interface's delegated prefix.
        TRANSLATE_GLOBAL_IPV6 = flag("translate-global-ipv6").default("true").disturbs(Flow).since(ClusterVersion::V18)
            => translates_global_ipv6: bool;
        /// Sessions that leave here get an address of this pool; an alternative to source-nat.
        EGRESS_NAT_POOL = leaf("egress-source-nat-pool", Kind::Reference("nat-pool")).disturbs(Flow)
            => egress_nat_pool: Option<Name>;
        BIDIRECTIONAL_NAT => bidirectional_nat: Vec<BidirectionalNat>;
        /// The security of its peer paths; without one it has none.
        INTERFACE_SECURITY_POLICY = leaf("inter-router-security", Kind::Reference("security")).disturbs(Flow);
        /// The IPv6 address in fe80::/64 that hosts use as their gateway, such as fe80::1; by default a derived one.
        LINK_LOCAL_ADDRESS = leaf("link-local-address", Kind::Address).disturbs(Interface).since(ClusterVersion::V18)
            => link_local_address: Option<std::net::Ipv6Addr>;
        DELEGATED_SUBNET;
        /// Whether the active node advertises a default route and the interface's IPv6 prefixes.
        ROUTER_ADVERTISEMENT = flag("router-advertisement").default("false");
        RA_OPTIONS;
        HOST_SERVICE;
        NEIGHBORHOOD => neighborhoods: Vec<Name>;
        ADJACENCY;
        ADDRESS => addresses: Vec<Address>;
    }

    derived {
        /// The largest IP packet that is sent without fragmentation.
        mtu: u16 = get_with_pppoe_default(block, &MTU, DEFAULT_PPPOE_MTU)?;
        /// The limit for the MSS option of TCP connections.
        enforced_mss: EnforcedMss = get_with_pppoe_default(block, &ENFORCED_MSS, EnforcedMss::Automatic)?;
        /// The rate limits, if the interface is a shaped uplink.
        shaping: Option<Shaping> = block.block(&SHAPING)
            .filter(|it| it.has(&UPLOAD_RATE) || it.has(&DOWNLOAD_RATE))
            .map(Shaping::from_block).transpose()?;
        /// Whether the interface is a DHCP client, relay or server.
        dhcp: DhcpRole = read_dhcp_role(block)?;
        /// The settings of the PPPoE client, if the interface is one.
        pppoe: Option<Pppoe> = block.block(&PPPOE).map(|it| Pppoe::from_block(it, mtu)).transpose()?;
        /// The settings of the IPv6 client, if the interface is one.
        ipv6_client: Option<Ipv6Client> =
            block.enabled_block(&IPV6_CLIENT, &IPV6_CLIENT_ENABLED).map(Ipv6Client::from_block).transpose()?;
        /// The subnets that the interface takes from the delegated prefixes of uplinks.
        delegated_subnets: Vec<DelegatedSubnet> = read_delegated_subnets(block)?;
        /// Services of the node's Linux. The first one that matches a packet's address and port decides.
        host_services: Vec<HostService> = read_host_services(block)?;
        /// The settings of the interface's IPv6 router advertisements, if it sends any.
        router_advertisement: Option<RouterAdvertisement> =
            block.get::<bool>(&ROUTER_ADVERTISEMENT)?.then(|| block.field(&RA_OPTIONS)).transpose()?;
        /// The PPPoE client's established session.
        pppoe_session: Option<PppoeSession> = None;
        /// What the IPv6 client has learned from the provider.
        ipv6_lease: Option<Ipv6Lease> = None;
        /// The router's DNS resolvers that come from this interface's provider.
        dns_servers_from_dhcp: Vec<IpAddr> = Vec::new();
        /// The addresses of the gateways and the server in this interface's DHCP lease.
        dhcp_provider_addresses: BTreeSet<IpAddr> = BTreeSet::new();
    }
}

/// The MTU of Ethernet, less the PPPoE header and the PPP protocol field (RFC 2516 §7).
const DEFAULT_PPPOE_MTU: u16 = 1_492;

/// The value of a `leaf` whose default differs on a PPPoE interface.
fn get_with_pppoe_default<T: Value>(
    interface: &Block,
    leaf: &'static Leaf,
    default: T,
) -> Result<T, Problem> {
    if interface.block(&PPPOE).is_some() && !interface.has(leaf) {
        return Ok(default);
    }
    interface.get(leaf)
}

fn read_delegated_subnets(interface: &Block) -> Result<Vec<DelegatedSubnet>, Problem> {
    let mut all: Vec<DelegatedSubnet> = interface.field(&DELEGATED_SUBNET)?;
    // Both nodes must agree on the first subnet, even if their entries are in different orders.
    all.sort_by(|a, b| a.uplink.cmp(&b.uplink));
    Ok(all)
}

section! {
    /// An address of a network-interface.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct Address(block);

    /// An address with its subnet; a network-interface needs at least one, unless a provider assigns it.
    ADDRESS = list("address") {
        /// The address that neighbours know; on a shared interface it moves with the active role.
        IP_ADDRESS = leaf("ip-address", Kind::Address).disturbs(Interface);
        DESCRIPTION;
        /// Length of the subnet's prefix: 1–32 for IPv4, 1–128 for IPv6.
        PREFIX_LENGTH = number("prefix-length", 1, 128).required().unit("bits").disturbs(Interface);
        /// The neighbour for service-routes that leave here without a gateway-ip.
        GATEWAY = leaf("gateway", Kind::Address).disturbs(Flow) => gateway: Option<IpAddr>;
        /// Accept a gateway that is on this link but outside the subnet. Not needed for a link-local gateway, or with a
        /// /32 or /128 address.
        GATEWAY_ON_LINK = flag("gateway-on-link").default("false").disturbs(Flow);
        /// This node's own address in the subnet of a shared interface; the source of advertisements and probes. One
        /// interface of each redundancy-group needs one.
        PER_NODE_IP_ADDRESS = leaf("utility-ip-address", Kind::Address).disturbs(Interface);
        PER_ADDRESS_HOST_SERVICE;
    }

    derived {
        /// Address, subnet and, on a shared interface, this node's own address.
        interface: InterfaceAddress = InterfaceAddress {
            ip: block.get(&IP_ADDRESS)?,
            prefix_len: block.get(&PREFIX_LENGTH)?,
            utility: block.find(&PER_NODE_IP_ADDRESS)?,
        };
        /// Whether the address is configured or learned.
        origin: Origin = Origin::Configured;
    }
}
