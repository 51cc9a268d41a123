//! `authority router node device-interface`: ports, virtual routers, addresses.

use types::ClusterVersion;

use super::authority::NAME;
use super::dhcp::{DHCP_CLIENT, DHCP_RELAY, DNS_FORWARDER};
use super::host_service::{HOST_SERVICE, PER_ADDRESS_HOST_SERVICE};
use super::peer::{
    ADJACENCY, EXTERNAL_NAT_ADDRESS, INTERFACE_SECURITY_POLICY, MAX_SESSIONS_PER_PATH, PATH_BFD,
    PATH_LABEL, PEER_PATH_COST, PEER_PATH_PORT_RANGE, TOPOLOGY_ROLE,
};
use super::router_advertisement::{RA_OPTIONS, ROUTER_ADVERTISEMENT};
use super::{Branch, ChangeImpact, DESCRIPTION, Item, Kind, Leaf};

/// The type of a device-interface: `ethernet` or `host`.
pub static DEVICE_TYPE: Leaf = Leaf::new_affecting_interface(
    "type",
    Kind::Choice(|| vec!["ethernet", "host"]),
    "An existing Ethernet device, or a link to the node's Linux that Tandem creates.",
)
.default("ethernet");

/// The name of the port's Linux network device.
pub static LINUX_DEVICE_NAME: Leaf = Leaf::new_affecting_interface(
    "interface-name",
    Kind::Device,
    "The Linux network device behind the port; it may differ between the nodes.",
)
.required();

/// Whether a device-interface is enabled.
pub static DEVICE_ENABLED: Leaf = Leaf::new_affecting_interface(
    "enabled",
    Kind::Flag,
    "Whether the port is used. A disabled port stays closed to the node's Linux. Disable a shared port on both nodes.",
)
.default("true");

/// Whether a device-interface carries sessions; only `true` is supported.
pub static FORWARDING_ENABLED: Leaf = Leaf::new(
    "forwarding",
    Kind::Only("true"),
    "Whether the port carries sessions.",
)
.default("true")
.change_impact(ChangeImpact::Restart);

/// A virtual MAC address that replaces the standard VRRP one.
pub static CUSTOM_VIRTUAL_MAC: Leaf = Leaf::new_affecting_interface(
    "shared-phys-address",
    Kind::Mac,
    "Virtual MAC in place of VRRP's own 00:00:5e:00:01:<vrid>; same on both nodes, unique otherwise.",
);

/// Whether VRRP runs on the port.
pub static VRRP_ENABLED: Leaf = Leaf::new_causing_failover(
    "enabled",
    Kind::Flag,
    "Whether the port's addresses are virtual: owned by the active node only.",
)
.default("false");

/// The virtual router's identifier.
pub static VRID: Leaf = Leaf::new_causing_failover(
    "vrid",
    Kind::number(1, 255),
    "Virtual router identifier; required when enabled, same on both nodes. Ports on different links may use the same one.",
);

/// The VLAN that carries the VRRP advertisements of a trunk.
pub static VRRP_VLAN: Leaf = Leaf::new_causing_failover(
    "vlan",
    Kind::number(0, 4_094),
    "The VLAN that carries the advertisements of a trunk; by default the lowest one with a utility-ip-address. Same on both nodes.",
);

/// The VRRP priority; the higher one wins.
pub static VRRP_PRIORITY: Leaf = Leaf::new_causing_failover(
    "priority",
    Kind::number(1, 255),
    "Election weight, the higher one wins; same for all members of a group on one node. 255 makes a router of one node the \
     owner of its addresses, which takes them from any other as soon as it runs.",
)
.default("100");

/// The interval between two VRRP advertisements.
pub static ADVERTISEMENT_INTERVAL: Leaf = Leaf::new_causing_failover(
    "advertisement-interval",
    Kind::Number {
        min: 10,
        max: 40_950,
        step: 10,
    },
    "Time between two advertisements; a silent node is replaced after about three. Same on both nodes.",
)
.default_with_unit("1000", "ms");

/// Whether a node with a higher VRRP priority takes over from a healthy active node.
pub static PREEMPT: Leaf = Leaf::new_causing_failover(
    "preempt",
    Kind::Flag,
    "Whether a node of higher priority takes over from a healthy one. Same on both nodes.",
)
.default("false");

/// Whether VRRP uses the port's own MAC address instead of a virtual one.
pub static USE_PHYSICAL_MAC: Leaf = Leaf::new_causing_failover(
    "use-physical-address",
    Kind::Flag,
    "Answer with the port's own MAC, where a hypervisor lets no other pass; a takeover then needs every neighbour to \
     learn the new one. Same on both nodes.",
)
.default("false");

/// The longest interval between gratuitous ARP and unsolicited NA announcements.
pub static MAX_GARP_INTERVAL: Leaf = Leaf::new_causing_failover(
    "max-garp-interval",
    Kind::number(1, 86_400),
    "Longest time between two announcements of the addresses (gratuitous ARP, unsolicited NA) by the active node: they begin \
     with a burst and become rarer.",
)
.default_with_unit("300", "s");

/// Whether the longer uptime decides between two active nodes of equal priority.
pub static USE_UPTIME_TIEBREAKER: Leaf = Leaf::new_causing_failover(
    "use-uptime-tiebreaker",
    Kind::Flag,
    "When an HA link shows that both nodes are active and have the same priority, the one that has run for longer stays, and not the one \
     that took the role last. Same for all members of a group.",
)
.default("false");

/// Whether the active node accepts packets for the virtual addresses (`Accept_Mode` in RFC 9568).
pub static ACCEPT_MODE: Leaf = Leaf::new_affecting_interface(
    "accept-mode",
    Kind::Flag,
    "Whether the active node answers what is sent to the virtual addresses themselves, such as pings. ARP, Neighbor Discovery \
     and sessions are not affected. Same on both nodes.",
)
.default("true");

/// Key of a VRRP `unicast-peer` entry: the other router's IP address.
pub static VRRP_UNICAST_PEER_ADDRESS: Leaf = Leaf::new_causing_failover(
    "ip-address",
    Kind::Address,
    "The other router's own address on this link; of the other node, its utility-ip-address.",
)
.required();

/// A router that receives VRRP advertisements by unicast.
pub static UNICAST_PEER: Branch = Branch::list(
    "unicast-peer",
    &[&VRRP_UNICAST_PEER_ADDRESS],
    &[Item::Leaf(&DESCRIPTION)],
    "A router to which advertisements are sent directly, where the network carries no multicast. With one or more of an \
           address family, none of that family goes to the multicast group.",
);

/// Key of a VRRP `other-router` entry: the source address of that router's advertisements.
pub static OTHER_ROUTER_ADDRESS: Leaf = Leaf::new_causing_failover(
    "ip-address",
    Kind::Address,
    "The source address of its advertisements: its own IPv4 address, or its link-local IPv6 address.",
)
.required();

/// A third router that takes part in the election.
pub static OTHER_ROUTER: Branch = Branch::list(
    "other-router",
    &[&OTHER_ROUTER_ADDRESS],
    &[Item::Leaf(&DESCRIPTION)],
    "A third router that may take the virtual addresses, and with them the whole redundancy-group. A pair ignores all routers \
     but these and its unicast peers. A router with one node does so once its group lists one.",
)
.min_cluster_version(ClusterVersion::V18);

/// The `vrrp` container: the virtual router that owns a port's addresses.
pub static VRRP: Branch = Branch::container(
    "vrrp",
    &[
        Item::Leaf(&VRRP_ENABLED),
        Item::Leaf(&VRID),
        Item::Leaf(&VRRP_VLAN),
        Item::Leaf(&VRRP_PRIORITY),
        Item::Leaf(&ADVERTISEMENT_INTERVAL),
        Item::Leaf(&PREEMPT),
        Item::Leaf(&USE_PHYSICAL_MAC),
        Item::Leaf(&MAX_GARP_INTERVAL),
        Item::Leaf(&USE_UPTIME_TIEBREAKER),
        Item::Leaf(&ACCEPT_MODE),
        Item::Branch(&UNICAST_PEER),
        Item::Branch(&OTHER_ROUTER),
    ],
    "The virtual router (RFC 9568) that owns the port's addresses, IPv4 and IPv6 alike.",
);

/// Key of an `address` entry: the IP address.
pub static IP_ADDRESS: Leaf = Leaf::new_affecting_interface(
    "ip-address",
    Kind::Address,
    "The address that neighbours know; on a shared interface it moves with the active role.",
);

/// The prefix length of the address's subnet.
pub static PREFIX_LENGTH: Leaf = Leaf::new_affecting_interface(
    "prefix-length",
    Kind::number(1, 128),
    "Length of the subnet's prefix: 1–32 for IPv4, 1–128 for IPv6.",
)
.required()
.unit("bits");

/// The default gateway of an address.
pub static GATEWAY: Leaf = Leaf::new_affecting_sessions(
    "gateway",
    Kind::Address,
    "The neighbour for service-routes that leave here without a gateway-ip.",
);

/// Whether a gateway outside the interface's subnets is accepted.
pub static GATEWAY_ON_LINK: Leaf = Leaf::new_affecting_sessions(
    "gateway-on-link",
    Kind::Flag,
    "Accept a gateway that is on this link but outside the subnet. Not needed for a link-local gateway, or with a /32 or /128 address.",
)
.default("false");

/// The node's own, non-virtual address on a shared interface.
pub static PER_NODE_IP_ADDRESS: Leaf = Leaf::new_affecting_interface(
    "utility-ip-address",
    Kind::Address,
    "This node's own address in the subnet of a shared interface; the source of advertisements and probes. One interface of each redundancy-group needs one.",
);

/// An address of a network-interface.
pub static ADDRESS: Branch = Branch::list(
    "address",
    &[&IP_ADDRESS],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PREFIX_LENGTH),
        Item::Leaf(&GATEWAY),
        Item::Leaf(&GATEWAY_ON_LINK),
        Item::Leaf(&PER_NODE_IP_ADDRESS),
        Item::Branch(&PER_ADDRESS_HOST_SERVICE),
    ],
    "An address with its subnet; a network-interface needs at least one, unless a provider assigns it.",
);

/// The global interface ID (GIID), which is the same on both nodes for a shared interface.
pub static GLOBAL_INTERFACE_ID: Leaf = Leaf::new_affecting_interface(
    "global-id",
    Kind::number(1, 65_535),
    "Number of the interface (GIID): same on both halves of a shared one, unique otherwise. By default derived from the device-interface's name and the VLAN.",
);

/// The type of a network-interface; only `external` is supported.
pub static NETWORK_TYPE: Leaf = Leaf::new_affecting_interface(
    "type",
    Kind::Only("external"),
    "What the interface is for; links between the nodes are set in node.toml.",
)
.default("external");

/// The 802.1Q VLAN ID of a network-interface; 0 means untagged.
pub static VLAN: Leaf = Leaf::new_affecting_interface(
    "vlan",
    Kind::number(0, 4_094),
    "IEEE 802.1Q VLAN tag; 0 is untagged.",
)
.default("0");

/// The IP MTU of a network-interface.
pub static MTU: Leaf = Leaf::new_affecting_interface(
    "mtu",
    Kind::number(1_280, 9_216),
    "Largest IP packet sent without fragmentation.",
)
.default_with_unit("1500", "bytes");

/// The upper limit for the TCP MSS option of connections through a network-interface.
pub static ENFORCED_MSS: Leaf = Leaf::new_affecting_sessions(
    "enforced-mss",
    Kind::NumberOr { min: 64, max: 8_960, words: &["disabled", "automatic"] },
    "Upper bound for the MSS option of TCP connections through this interface; automatic derives it from the MTU.",
).default_with_unit("disabled", "bytes");

/// The tenant of traffic received on a network-interface.
pub static INTERFACE_TENANT: Leaf = Leaf::new_affecting_sessions(
    "tenant",
    Kind::Reference("tenant"),
    "The tenant of traffic that arrives here; by default the global tenant.",
);

/// Whether source NAT applies to sessions that leave through the interface.
pub static SOURCE_NAT: Leaf = Leaf::new_affecting_sessions(
    "source-nat",
    Kind::Flag,
    "Whether sessions that leave here get this interface's address as their source.",
)
.default("false");

/// A named network segment that the interface belongs to, used for tenant membership and adjacencies.
pub static NEIGHBORHOOD: Branch = Branch::list(
    "neighborhood",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&TOPOLOGY_ROLE),
        Item::Leaf(&EXTERNAL_NAT_ADDRESS),
        Item::Leaf(&PATH_LABEL),
        Item::Leaf(&PEER_PATH_COST),
        Item::Leaf(&MAX_SESSIONS_PER_PATH),
        Item::Leaf(&super::peer::NAT_KEEPALIVE),
        Item::Leaf(&super::peer::PEER_CONNECTIVITY),
        Item::Branch(&PEER_PATH_PORT_RANGE),
        Item::Branch(&PATH_BFD),
    ],
    "A part of the network in which the interface is. Tenants name it for their members; interfaces in it that have an \
           inter-router-security get adjacencies to each other.",
);

/// A `network-interface` entry: a logical interface on a port, with its VLAN and addresses.
pub static NETWORK_INTERFACE: Branch = Branch::list(
    "network-interface",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&GLOBAL_INTERFACE_ID),
        Item::Leaf(&NETWORK_TYPE),
        Item::Leaf(&VLAN),
        Item::Leaf(&MTU),
        Item::Leaf(&ENFORCED_MSS),
        Item::Branch(&super::shaping::SHAPING),
        Item::Leaf(&DHCP_CLIENT),
        Item::Branch(&super::dhcp_client::CLIENT_SETTINGS),
        Item::Branch(&super::uplink::PPPOE),
        Item::Branch(&super::uplink::IPV6_CLIENT),
        Item::Leaf(&DHCP_RELAY),
        Item::Leaf(&DNS_FORWARDER),
        Item::Leaf(&super::mdns::MDNS_RELAY),
        Item::Leaf(&INTERFACE_TENANT),
        Item::Leaf(&SOURCE_NAT),
        Item::Leaf(&super::nat::EGRESS_NAT_POOL),
        Item::Branch(&super::nat::BIDIRECTIONAL_NAT),
        Item::Leaf(&INTERFACE_SECURITY_POLICY),
        Item::Branch(&super::delegation::DELEGATED_SUBNET),
        Item::Leaf(&ROUTER_ADVERTISEMENT),
        Item::Branch(&RA_OPTIONS),
        Item::Branch(&HOST_SERVICE),
        Item::Branch(&NEIGHBORHOOD),
        Item::Branch(&ADJACENCY),
        Item::Branch(&ADDRESS),
    ],
    "A logical interface on the port; both halves of a shared one are configured identically.",
);

/// A network port of a node.
pub static DEVICE_INTERFACE: Branch = Branch::list(
    "device-interface",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&DEVICE_TYPE),
        Item::Leaf(&LINUX_DEVICE_NAME),
        Item::Leaf(&DEVICE_ENABLED),
        Item::Leaf(&FORWARDING_ENABLED),
        Item::Leaf(&CUSTOM_VIRTUAL_MAC),
        Item::Branch(&VRRP),
        Item::Branch(&NETWORK_INTERFACE),
    ],
    "A port of the node.",
);
