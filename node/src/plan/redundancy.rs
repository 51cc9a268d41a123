//! Compiles this node's redundancy groups, virtual routers and HA links.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use config::bootstrap::Bootstrap;
use config::valid::{
    DeviceInterface, NetworkInterface, Node, RedundancyGroup, RevertPolicy, Router, Vrrp,
};
use forwarding::{Device, FabricLink, FabricPlan};
use ha::placement::{Hours, Policy};
use types::{Epoch, Giid, GroupId, Name, NodeId};
use vrrp::{Addresses, GroupPlan, LinkPlan, MemberPlan};
use wire::PairKey;
use wire::vrrp::ChecksumForm;

/// A process that has just started leaves the role to others for at least this long: its sockets
/// are younger than its peer's adverts.
const SHORTEST_START_HOLD: Duration = Duration::from_millis(200);

/// The devices that the data plane has in service, by network-interface.
pub(crate) type Found = BTreeMap<Giid, Device>;

/// Which redundancy group moves each interface. It is fixed when the node starts, as the virtual routers are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grouping(BTreeMap<Giid, GroupId>);

impl Grouping {
    pub(crate) fn of(router: &Router, node: &Node) -> Self {
        let mut grouping = BTreeMap::new();
        for (id, group) in groups(router) {
            let interfaces = devices(group, node).flat_map(|device| &device.network_interfaces);
            grouping.extend(interfaces.map(|interface| (interface.giid, id)));
        }
        Self(grouping)
    }

    /// An interface that has come since, or is not shared, goes with the first group.
    pub(crate) fn group(&self, interface: Giid) -> GroupId {
        self.0.get(&interface).copied().unwrap_or_default()
    }
}

/// The redundancy groups of a router.
pub(crate) fn groups(router: &Router) -> impl Iterator<Item = (GroupId, &RedundancyGroup)> {
    GroupId::ALL.into_iter().zip(&router.redundancy_groups)
}

/// What a configuration says of a group that runs; one that was renamed is known by its place.
pub(crate) fn configured<'a>(
    router: &'a Router,
    (place, name): (GroupId, &Name),
) -> Option<&'a RedundancyGroup> {
    let named = groups(router).find(|(_, group)| group.name == *name);
    let found = named.or_else(|| groups(router).find(|(id, _)| *id == place));
    found.map(|(_, group)| group)
}

/// The members of `group` on `node`.
pub(crate) fn devices<'a>(
    group: &'a RedundancyGroup,
    node: &'a Node,
) -> impl Iterator<Item = &'a DeviceInterface> {
    node.device_interfaces.iter().filter(|device| {
        let mut members = group.members.iter();
        members.any(|member| member.node == node.name && member.device_interface == device.name)
    })
}

/// A group's plan; `None` if it has no member on this node.
pub(crate) fn compile(
    bootstrap: &Bootstrap,
    (router, node): (&Router, &Node),
    (place, group): (GroupId, &RedundancyGroup),
    found: &Found,
    initial_epoch: Epoch,
    (peer, heartbeat_key): (Option<NodeId>, &PairKey),
) -> Option<GroupPlan> {
    // Validation made these equal for all members of the group on one node.
    let vrrp = devices(group, node).find_map(|device| device.vrrp)?;
    // RFC 9568 §6.4.1: an owner does not listen first.
    let is_owner = vrrp.priority == Vrrp::OWNER;
    let listens = if is_owner {
        Duration::ZERO
    } else {
        vrrp.interval * 4
    };
    Some(GroupPlan {
        node: bootstrap.local,
        group: group.name.clone(),
        place,
        priority: vrrp.priority,
        preempt: vrrp.preempt || is_owner,
        uptime_tiebreaker: vrrp.use_uptime_tiebreaker,
        interval: vrrp.interval,
        members: members(devices(group, node), found),
        neighbors: super::neighbors::of((router, node), group, found),
        peer_sources: peer_sources(router, &node.name),
        peer,
        links: links(bootstrap, place),
        heartbeat_interval: None,
        heartbeat_key: heartbeat_key.clone(),
        cluster: bootstrap.cluster.to_string(),
        initial_epoch,
        start_hold: listens.max(SHORTEST_START_HOLD),
        // keepalived and FRR refuse the other form, and a pair may have such a neighbour.
        checksum: ChecksumForm::PseudoHeader,
    })
}

pub(super) fn found_for(interface: &NetworkInterface, found: &Found) -> Option<vrrp::Device> {
    let device = found.get(&interface.giid)?;
    Some(vrrp::Device {
        index: device.ifindex,
        mac: device.mac,
    })
}

/// All virtual routers on these devices.
pub(crate) fn members<'a>(
    devices: impl Iterator<Item = &'a DeviceInterface>,
    found: &Found,
) -> Vec<MemberPlan> {
    let shared = devices.filter_map(|device| Some((device, device.vrrp?)));
    shared
        .flat_map(|(device, vrrp)| members_on(device, vrrp, found))
        .collect()
}

/// When the role goes back to the better node.
pub(crate) fn revert(group: &RedundancyGroup) -> Option<(Policy, Duration)> {
    let revert = group.revert?;
    let policy = match revert.policy {
        RevertPolicy::Never => Policy::Never,
        RevertPolicy::Manual => Policy::Manual,
        RevertPolicy::Immediate => Policy::Immediate,
        RevertPolicy::WhenReady => Policy::WhenReady,
        RevertPolicy::AtWindow => Policy::AtWindow(Hours {
            first: revert.window_start,
            count: revert.window_hours,
        }),
    };
    Some((policy, revert.hold_time))
}

/// One virtual router for each family that the device has addresses of.
fn members_on(device: &DeviceInterface, vrrp: Vrrp, found: &Found) -> Vec<MemberPlan> {
    let member = |interface: &NetworkInterface, addresses: Addresses| MemberPlan {
        giid: interface.giid,
        device: device.interface_name.clone(),
        found: found_for(interface, found),
        vrid: vrrp.vrid,
        mac: match addresses {
            Addresses::V4 { .. } => device.virtual_mac_v4(),
            Addresses::V6 { .. } => device.virtual_mac_v6(),
        },
        is_announced: true,
        max_refresh: vrrp.max_garp_interval,
        own: of_family(
            &addresses,
            interface
                .addresses
                .iter()
                .filter_map(|it| it.interface.utility),
        ),
        unicast_peers: of_family(&addresses, device.unicast_peers.iter().copied()),
        addresses,
    };
    let mut members = Vec::new();
    for interface in &device.network_interfaces {
        if let (Some(source), addresses @ [_, ..]) = (source_v4(interface), &*virtual_v4(interface))
        {
            let addresses = Addresses::V4 {
                source,
                addresses: addresses.to_vec(),
            };
            members.push(member(interface, addresses));
        }
        let addresses = virtual_v6(interface);
        if !addresses.is_empty() {
            members.push(member(interface, Addresses::V6 { addresses }));
        }
    }
    members
}

fn of_family(like: &Addresses, all: impl Iterator<Item = IpAddr>) -> Vec<IpAddr> {
    let is_v4 = matches!(like, Addresses::V4 { .. });
    all.filter(|ip| ip.is_ipv4() == is_v4).collect()
}

fn virtual_v4(interface: &NetworkInterface) -> Vec<Ipv4Addr> {
    let addresses = interface.addresses.iter();
    addresses
        .filter_map(|address| v4(address.interface.ip))
        .collect()
}

fn virtual_v6(interface: &NetworkInterface) -> Vec<Ipv6Addr> {
    let addresses = interface.addresses.iter();
    addresses
        .filter_map(|address| match address.interface.ip {
            IpAddr::V6(ip) => Some(ip),
            IpAddr::V4(_) => None,
        })
        .collect()
}

/// The first utility address: advertisements come from this node, not from the virtual router.
fn source_v4(interface: &NetworkInterface) -> Option<Ipv4Addr> {
    interface
        .addresses
        .iter()
        .find_map(|address| v4(address.interface.utility?))
}

fn v4(ip: IpAddr) -> Option<Ipv4Addr> {
    match ip {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    }
}

fn peer_sources(router: &Router, local: &Name) -> Vec<IpAddr> {
    let peers = router.nodes.iter().filter(|node| node.name != *local);
    peers
        .flat_map(|node| &node.device_interfaces)
        .filter(|device| device.is_shared())
        .flat_map(|device| &device.network_interfaces)
        .filter_map(source_v4)
        .map(IpAddr::V4)
        .collect()
}

/// How the data planes of both nodes reach each other.
pub(crate) fn fabric(
    bootstrap: &Bootstrap,
    group: &Name,
    heartbeat_key: &PairKey,
    life: u32,
) -> FabricPlan {
    let links = bootstrap.ha_links.iter();
    let links = links.map(|link| FabricLink {
        local: link.local,
        remote: link.remote,
        device: link.device.clone(),
    });
    FabricPlan {
        links: links.collect(),
        cluster: bootstrap.cluster.to_string(),
        group: group.to_string(),
        key: heartbeat_key.clone(),
        node: (bootstrap.local, life),
    }
}

/// The first group has the ports of `node.toml`, the fabric those above them, and further groups those above these.
fn links(bootstrap: &Bootstrap, group: GroupId) -> Vec<LinkPlan> {
    let above = match group.place() {
        0 => 0,
        place => u16::from(place) + 1,
    };
    let of_group = |end: SocketAddr| SocketAddr::new(end.ip(), end.port().saturating_add(above));
    let links = bootstrap.ha_links.iter();
    links
        .map(|link| LinkPlan {
            name: link.name.clone(),
            local: of_group(link.local),
            remote: of_group(link.remote),
            device: link.device.clone(),
        })
        .collect()
}
