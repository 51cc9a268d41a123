//! A partly parsed view of each router for the validation rules.
//!
//! Invalid values are omitted; they have already been reported.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::Leaf;
use crate::schema::authority::NAME;
use crate::schema::interface::{
    ADDRESS, DEVICE_ENABLED, DEVICE_INTERFACE, DEVICE_TYPE, GATEWAY, GLOBAL_INTERFACE_ID,
    IP_ADDRESS, LINUX_DEVICE_NAME, NETWORK_INTERFACE, PER_NODE_IP_ADDRESS, PREFIX_LENGTH,
    SOURCE_NAT, VLAN, VRID, VRRP, VRRP_ENABLED, VRRP_VLAN,
};
use crate::schema::node::{MIRROR, NODE};
use crate::schema::router::ROUTER;
use crate::schema::routing::{HA, HA_ROUTING, ROUTING_DAEMON_PLACEMENT};
use crate::valid::{NodeInterface, RoutingPlacement};

pub(crate) struct Router<'a> {
    pub(crate) block: &'a Block,
    pub(crate) nodes: Vec<Node<'a>>,
}

pub(crate) struct Node<'a> {
    pub(crate) block: &'a Block,
    pub(crate) name: &'a str,
    /// The enabled device-interfaces.
    pub(crate) devices: Vec<Device<'a>>,
    index: NodeLookupTables<'a>,
}

/// Maps a node's device names, interface names and VRIDs to indices in [`Node::devices`] and [`Device::interfaces`].
#[derive(Default)]
struct NodeLookupTables<'a> {
    devices: BTreeMap<&'a str, usize>,
    vrids: BTreeMap<u8, Vec<usize>>,
    interfaces: BTreeMap<&'a str, (usize, usize)>,
}

/// The partly parsed view of an enabled device-interface.
pub(crate) struct Device<'a> {
    pub(crate) block: &'a Block,
    pub(crate) node: &'a str,
    pub(crate) name: &'a str,
    /// The `vrrp` block if VRRP is enabled, which makes the device shared.
    pub(crate) vrrp: Option<&'a Block>,
    pub(crate) interfaces: Vec<Interface<'a>>,
}

pub(crate) struct Interface<'a> {
    pub(crate) block: &'a Block,
    pub(crate) node: &'a str,
    pub(crate) name: &'a str,
    /// The global interface ID (`global-id`).
    pub(crate) giid: Option<u16>,
    pub(crate) vlan: Option<u16>,
    pub(crate) is_shared_by_vrrp: bool,
    /// Whether the interface's device has `type host`.
    pub(crate) is_host_veth: bool,
    /// Whether the interface is derived from a `tunnel` entry.
    pub(crate) is_tunnel: bool,
    pub(crate) addresses: Vec<Address<'a>>,
}

pub(crate) struct Address<'a> {
    pub(crate) block: &'a Block,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) subnet: Option<IpNet>,
    pub(crate) gateway: Option<IpAddr>,
    pub(crate) per_node_ip: Option<IpAddr>,
}

pub(crate) fn router_views(authority: &Block) -> Vec<Router<'_>> {
    authority.blocks(&ROUTER).map(router_view).collect()
}

pub(crate) fn router_view(block: &Block) -> Router<'_> {
    Router {
        block,
        nodes: block.blocks(&NODE).map(node_view).collect(),
    }
}

fn node_view(block: &Block) -> Node<'_> {
    let enabled = block
        .blocks(&DEVICE_INTERFACE)
        .filter(|it| it.get_if_valid(&DEVICE_ENABLED) != Some(false));
    let devices: Vec<_> = enabled.map(|it| device_view(it, block.key())).collect();
    let mut index = NodeLookupTables::default();
    for (outer, device) in devices.iter().enumerate() {
        index.devices.insert(device.name, outer);
        if let Some(vrid) = device.vrid() {
            index.vrids.entry(vrid).or_default().push(outer);
        }
        for (inner, interface) in device.interfaces.iter().enumerate() {
            let entry = index.interfaces.entry(interface.name);
            entry.or_insert((outer, inner));
        }
    }
    Node {
        block,
        name: block.key(),
        devices,
        index,
    }
}

fn device_view<'a>(block: &'a Block, node: &'a str) -> Device<'a> {
    let enabled = |vrrp: &&Block| vrrp.is_true(&VRRP_ENABLED);
    let vrrp = block.block(&VRRP).filter(enabled);
    let (is_host_veth, is_tunnel) = (is_host(block), is_tunnel(block));
    let interface = |block: &'a Block| Interface {
        block,
        node,
        name: block.key(),
        giid: block.get_if_valid(&GLOBAL_INTERFACE_ID),
        vlan: block.get_if_valid(&VLAN),
        is_shared_by_vrrp: vrrp.is_some(),
        is_host_veth,
        is_tunnel,
        addresses: block.blocks(&ADDRESS).map(address_view).collect(),
    };
    Device {
        block,
        node,
        name: block.key(),
        vrrp,
        interfaces: block.blocks(&NETWORK_INTERFACE).map(interface).collect(),
    }
}

/// Whether a device-interface has `type host`.
pub(crate) fn is_host(device: &Block) -> bool {
    device.value_texts(&DEVICE_TYPE).any(|it| it == "host")
}

/// Whether a device-interface is derived from a `tunnel` entry.
pub(crate) fn is_tunnel(device: &Block) -> bool {
    device.has(&crate::schema::tunnel::DERIVED_FROM_TUNNEL)
}

fn address_view(block: &Block) -> Address<'_> {
    let ip: Option<IpAddr> = block.get_if_valid(&IP_ADDRESS);
    let length: Option<u8> = block.get_if_valid(&PREFIX_LENGTH);
    Address {
        block,
        ip,
        subnet: ip
            .zip(length)
            .and_then(|(ip, length)| IpNet::new(ip, length).ok())
            .map(|net| net.trunc()),
        gateway: block.get_if_valid(&GATEWAY),
        per_node_ip: block.get_if_valid(&PER_NODE_IP_ADDRESS),
    }
}

impl<'a> Router<'a> {
    pub(crate) fn devices(&self) -> impl Iterator<Item = &Device<'a>> {
        self.nodes.iter().flat_map(|node| &node.devices)
    }

    pub(crate) fn interfaces(&self) -> impl Iterator<Item = &Interface<'a>> {
        self.devices().flat_map(|device| &device.interfaces)
    }

    pub(crate) fn node(&self, name: &str) -> Option<&Node<'a>> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// The counterpart of a shared `device` on the other node, which has the same VRID. If a node repeats the VRID, the
    /// name must match too.
    pub(crate) fn counterpart_device(&self, device: &Device<'_>) -> Option<&Device<'a>> {
        let other = self.other_node(device.node)?;
        // Host interfaces pair by name, so that their sessions survive a failover.
        if is_host(device.block) {
            return other.device(device.name).filter(|it| is_host(it.block));
        }
        if is_tunnel(device.block) {
            return other.device(device.name);
        }
        let vrid = device.vrid()?;
        match other.index.vrids.get(&vrid)?.as_slice() {
            [only] if !self.node(device.node)?.has_duplicate_vrid(vrid) => other.devices.get(*only),
            _ => other
                .device(device.name)
                .filter(|it| it.vrid() == Some(vrid)),
        }
    }

    pub(crate) fn device_of(&self, interface: &Interface<'_>) -> Option<&Device<'a>> {
        let is_it = |it: &Interface<'_>| core::ptr::eq(it.block, interface.block);
        self.devices().find(|it| it.interfaces.iter().any(is_it))
    }

    /// Whether the node `name` copies its settings from the other node with the `mirror` leaf.
    pub(crate) fn node_copies_peer_settings(&self, name: &str) -> bool {
        self.node(name).is_some_and(|node| node.block.has(&MIRROR))
    }

    /// Which nodes run the routing protocols; `None` if the setting is invalid.
    pub(crate) fn routing_daemon_placement(&self) -> Option<RoutingPlacement> {
        let ha = self.block.child_or_self(&HA).child_or_self(&HA_ROUTING);
        ha.get_if_valid(&ROUTING_DAEMON_PLACEMENT)
    }

    pub(crate) fn has_own_address(&self, ip: IpAddr) -> bool {
        self.interfaces().any(|it| it.has_own_address(ip))
    }

    /// Whether `ip` is in a connected subnet.
    pub(crate) fn is_on_link(&self, ip: IpAddr) -> bool {
        self.interfaces().any(|it| it.subnet_of(ip).is_some())
    }

    fn other_node(&self, name: &str) -> Option<&Node<'a>> {
        self.nodes.iter().find(|node| node.name != name)
    }
}

impl<'a> Node<'a> {
    /// The Linux devices that only disabled device-interfaces name, sorted. A disabled host interface has none.
    pub(crate) fn disabled_linux_devices(&self) -> Vec<String> {
        let name = |block: &Block| block.get_if_valid::<String>(&LINUX_DEVICE_NAME);
        let ports = self.block.blocks(&DEVICE_INTERFACE);
        let mut names: BTreeSet<_> = ports.filter(|it| !is_host(it)).filter_map(name).collect();
        for enabled in self.devices.iter().filter_map(|it| name(it.block)) {
            names.remove(&enabled);
        }
        names.into_iter().collect()
    }

    /// The subnets of the disabled device-interfaces, except those of interfaces with source NAT or a gateway.
    pub(crate) fn disabled_inner_subnets(&self) -> Vec<(types::Name, IpNet)> {
        let ports = self.block.blocks(&DEVICE_INTERFACE);
        let disabled = ports.filter(|it| self.device(it.key()).is_none());
        let mut all = Vec::new();
        for interface in disabled.flat_map(|it| device_view(it, self.name).interfaces) {
            let has_gateway = interface.addresses.iter().any(|it| it.gateway.is_some());
            if !has_gateway && !interface.block.is_true(&SOURCE_NAT) {
                let subnets = interface.addresses.iter().filter_map(|it| it.subnet);
                all.extend(subnets.map(|it| (interface.name.into(), it)));
            }
        }
        all
    }

    pub(crate) fn interfaces(&self) -> impl Iterator<Item = &Interface<'a>> {
        self.devices.iter().flat_map(|device| &device.interfaces)
    }

    /// The names of all network-interfaces, including those on disabled devices.
    pub(crate) fn configured_interface_names(&self) -> impl Iterator<Item = &'a str> {
        let devices = self.block.blocks(&DEVICE_INTERFACE);
        devices
            .flat_map(|it| it.blocks(&NETWORK_INTERFACE))
            .map(Block::key)
    }

    pub(crate) fn interface(&self, name: &str) -> Option<&Interface<'a>> {
        let (device, interface) = *self.index.interfaces.get(name)?;
        self.devices.get(device)?.interfaces.get(interface)
    }

    pub(crate) fn device(&self, name: &str) -> Option<&Device<'a>> {
        self.devices.get(*self.index.devices.get(name)?)
    }

    pub(crate) fn has_duplicate_vrid(&self, vrid: u8) -> bool {
        self.index.vrids.get(&vrid).is_some_and(|it| it.len() > 1)
    }
}

impl<'a> Device<'a> {
    /// The network-interface that carries the device's VRRP advertisements, chosen as in
    /// [`DeviceInterface::vrrp_advertising_interface`](crate::valid::DeviceInterface::vrrp_advertising_interface).
    pub(crate) fn vrrp_advertising_interface(&self) -> Option<&Interface<'a>> {
        let named: Option<u16> = self.vrrp?.get_if_valid(&VRRP_VLAN);
        let lowest = |can_send: fn(&Address<'_>) -> bool| {
            let interfaces = self.interfaces.iter();
            let allowed = interfaces.filter(|it| named.is_none() || named == it.vlan);
            let usable = allowed.filter(|it| it.addresses.iter().any(can_send));
            usable.min_by_key(|it| it.vlan)
        };
        lowest(|it| it.block.has(&PER_NODE_IP_ADDRESS))
            .or_else(|| lowest(|it| it.ip.is_some_and(|ip| ip.is_ipv6())))
    }

    pub(crate) fn is_same_device(&self, other: &Device<'_>) -> bool {
        core::ptr::eq(self.block, other.block)
    }

    pub(crate) fn vrid(&self) -> Option<u8> {
        self.vrrp?.get_if_valid(&VRID)
    }
}

impl Interface<'_> {
    /// Whether this interface and `other` can be counterparts on the two nodes: both are shared, host
    /// interfaces or tunnels.
    pub(crate) const fn can_be_counterpart_of(&self, other: &Interface<'_>) -> bool {
        self.is_shared_by_vrrp && other.is_shared_by_vrrp
            || self.is_host_veth && other.is_host_veth
            || self.is_tunnel && other.is_tunnel
    }

    /// Whether the interface has a static IPv4 address if `v4` is set, or else a static IPv6 address.
    pub(crate) fn has_static_address_of_family(&self, v4: bool) -> bool {
        let mut addresses = self.addresses.iter().filter_map(|it| it.ip);
        addresses.any(|ip| ip.is_ipv4() == v4)
    }

    /// The first subnet of this interface that contains `ip`.
    pub(crate) fn subnet_of(&self, ip: IpAddr) -> Option<IpNet> {
        let mut subnets = self.addresses.iter().filter_map(|address| address.subnet);
        subnets.find(|subnet| subnet.contains(&ip))
    }

    /// Whether this interface has a virtual address in the subnet of `neighbour` without a per-node (utility) address
    /// beside it.
    pub(crate) fn lacks_per_node_ip_in_subnet_of(&self, neighbour: IpAddr) -> bool {
        let mut virtual_only = self.addresses.iter().filter(|it| it.per_node_ip.is_none());
        virtual_only.any(|it| it.subnet.is_some_and(|subnet| subnet.contains(&neighbour)))
    }

    /// Whether `ip` is an address or utility address of this interface.
    pub(crate) fn has_own_address(&self, ip: IpAddr) -> bool {
        self.addresses
            .iter()
            .any(|address| address.ip == Some(ip) || address.per_node_ip == Some(ip))
    }

    /// The interface's node, name and global ID, by which the validated configuration refers to it.
    pub(crate) fn to_node_interface(&self) -> Result<NodeInterface, Problem> {
        let missing = || self.block.missing_leaf_problem(&GLOBAL_INTERFACE_ID);
        Ok(NodeInterface {
            node: self.node.into(),
            interface: self.block.get_if_valid(&NAME).ok_or_else(missing)?,
            giid: types::Giid(self.giid.ok_or_else(missing)?),
        })
    }
}

impl<'a> Router<'a> {
    pub(crate) fn resolve_node_reference(
        &self,
        block: &Block,
        leaf: &'static Leaf,
    ) -> Result<&Node<'a>, Problem> {
        let name = block.first_value(leaf);
        name.and_then(|name| self.node(&name.text)).ok_or_else(|| {
            block.unknown_reference(leaf, "node", self.nodes.iter().map(|node| node.name))
        })
    }

    /// Resolves the network-interface that `block` refers to by its `node` and `interface` leaves.
    pub(crate) fn named_interface(
        &self,
        block: &Block,
        node: &'static Leaf,
        interface: &'static Leaf,
    ) -> Result<&Interface<'a>, Problem> {
        let node = self.resolve_node_reference(block, node)?;
        let name = block.first_value(interface);
        name.and_then(|name| node.interface(&name.text))
            .ok_or_else(|| {
                let known = node.interfaces().map(|interface| interface.name);
                block.unknown_reference(interface, "network-interface on an enabled port", known)
            })
    }

    pub(crate) fn counterpart_interface(
        &self,
        interface: &Interface<'_>,
    ) -> Option<&Interface<'a>> {
        let other = self.other_node(interface.node)?.interface(interface.name)?;
        (interface.can_be_counterpart_of(other) && other.giid == interface.giid).then_some(other)
    }
}
