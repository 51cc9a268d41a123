//! Compiles this node's redundancy groups, virtual routers and HA links.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use config::bootstrap::{Bootstrap, HaLink};
use config::valid::{
    DeviceInterface, NetworkInterface, Node, RedundancyGroup, RevertPolicy, Router,
    StandbyFloodForwarding, Vrrp,
};
use forwarding::{Device, FabricLink, FabricPlan};
use ha::placement::{FailbackPolicy, HourWindow};
use types::{ClusterVersion, Epoch, Giid, GroupId, Name, NodeId};
use vrrp::{GroupPlan, GroupSettings, HaLinkPlan};
use wire::SharedHmacKey;
use wire::vrrp::ChecksumForm;

use super::virtual_routers;

/// Minimum time after startup during which a node does not become active, so that it can first receive its peer's
/// advertisements.
const MIN_VRRP_STARTUP_DELAY: Duration = Duration::from_millis(200);

/// The devices that the data plane has in service, by network-interface.
pub type DevicesByInterface = BTreeMap<Giid, Device>;

/// The redundancy groups that this node runs, and the group to which each interface belongs.
#[derive(Clone, Debug, Default)]
pub struct GroupAssignment {
    groups: Vec<RedundancyGroup>,
    interfaces: BTreeMap<Giid, GroupId>,
}

impl GroupAssignment {
    pub fn of(router: &Router, node: &Node) -> Self {
        Self::new(router.redundancy_groups.clone(), router, node)
    }

    fn new(groups: Vec<RedundancyGroup>, router: &Router, node: &Node) -> Self {
        let mut interfaces = BTreeMap::new();
        for (id, group) in GroupId::ALL.into_iter().zip(&groups) {
            let members = member_devices(group, node).flat_map(|device| &device.network_interfaces);
            interfaces.extend(members.map(|interface| (interface.giid, id)));
        }
        for tunnel in &router.tunnels {
            let uplink =
                super::network_interfaces(node).find(|it| tunnel.uplinks.first() == Some(&it.name));
            if let Some(&group) = uplink.and_then(|it| interfaces.get(&it.giid)) {
                interfaces.extend([(tunnel.giid, group), (tunnel.outer_giid, group)]);
            }
        }
        Self { groups, interfaces }
    }

    /// Returns the running redundancy groups with the settings and members that `router` now configures.
    ///
    /// Until a restart, a removed group keeps its members, and the first group serves those of an added one.
    #[must_use]
    pub fn with_updated_config(&self, router: &Router, node: &Node) -> Self {
        let position =
            |groups: &[RedundancyGroup], name: &Name| groups.iter().position(|it| it.name == *name);
        let wanted = &router.redundancy_groups;
        let mut groups = self.groups.clone();
        for (id, group) in GroupId::ALL.into_iter().zip(&mut groups) {
            if let Some(next) = find_group_config(router, (id, &group.name)) {
                group.clone_from(next);
            }
            group.members.clear();
        }
        for group in wanted {
            for member in &group.members {
                let removed = self.groups.iter().position(|it| {
                    position(wanted, &it.name).is_none() && it.members.contains(member)
                });
                let index = removed.or_else(|| position(&self.groups, &group.name));
                if let Some(running) = groups.get_mut(index.unwrap_or(0)) {
                    running.members.push(member.clone());
                }
            }
        }
        Self::new(groups, router, node)
    }

    /// The redundancy groups, in the order of their IDs.
    pub fn groups(&self) -> &[RedundancyGroup] {
        &self.groups
    }

    /// The redundancy group of `interface`. An interface that is not shared belongs to the first group, and a tunnel
    /// to the group of its first `uplink`.
    pub(crate) fn group_of(&self, interface: Giid) -> GroupId {
        self.interfaces.get(&interface).copied().unwrap_or_default()
    }
}

pub fn groups_with_ids(router: &Router) -> impl Iterator<Item = (GroupId, &RedundancyGroup)> {
    GroupId::ALL.into_iter().zip(&router.redundancy_groups)
}

/// Finds the configuration of a running group by name or, if it was renamed, by position.
pub fn find_group_config<'a>(
    router: &'a Router,
    (position, name): (GroupId, &Name),
) -> Option<&'a RedundancyGroup> {
    let named = groups_with_ids(router).find(|(_, group)| group.name == *name);
    let found = named.or_else(|| groups_with_ids(router).find(|(id, _)| *id == position));
    found.map(|(_, group)| group)
}

pub fn member_devices<'a>(
    group: &'a RedundancyGroup,
    node: &'a Node,
) -> impl Iterator<Item = &'a DeviceInterface> {
    node.device_interfaces.iter().filter(|device| {
        let mut members = group.members.iter();
        members.any(|member| member.node == node.name && member.device_interface == device.name)
    })
}

/// Compiles the VRRP plan of one redundancy group; `None` if it has no member on this node.
pub fn compile(
    bootstrap: &Bootstrap,
    (router, node): (&Router, &Node),
    (group_id, group): (GroupId, &RedundancyGroup),
    found: &DevicesByInterface,
    (initial_epoch, cluster_version): (Epoch, ClusterVersion),
    (peer, heartbeat_key): (Option<NodeId>, &SharedHmacKey),
) -> Option<GroupPlan> {
    let settings = group_settings((router, node), group, found)?;
    // RFC 9568 §6.4.1: the address owner becomes Active without waiting for advertisements.
    let is_owner = settings.priority == Vrrp::OWNER_PRIORITY;
    let listens = if is_owner {
        Duration::ZERO
    } else {
        settings.advert_interval * 4
    };
    Some(GroupPlan {
        node: bootstrap.local_id,
        group: group.name.clone(),
        group_id,
        settings,
        neighbors: super::neighbors::compile((router, node), group, found),

        peer,
        cluster_version,
        links: heartbeat_links(&bootstrap.ha_links, group_id),
        heartbeat_interval: None,
        heartbeat_key: heartbeat_key.clone(),
        cluster_name: bootstrap.cluster_name.to_string(),
        initial_epoch,
        startup_takeover_delay: listens.max(MIN_VRRP_STARTUP_DELAY),
        // keepalived and FRR reject checksums without the pseudo-header, and may share a network with this pair.
        advert_checksum_form: ChecksumForm::PseudoHeader,
    })
}

/// The settings of `group` on `node`; `None` if it has no member there.
pub fn group_settings(
    (router, node): (&Router, &Node),
    group: &RedundancyGroup,
    found: &DevicesByInterface,
) -> Option<GroupSettings> {
    // Validation made these equal for all members of the group on one node.
    let vrrp = member_devices(group, node).find_map(|device| device.vrrp)?;
    let has_two_nodes = router.nodes.len() > 1;
    // A single node uses VRRP only to share its addresses with other routers.
    let admits_any_router =
        !has_two_nodes && member_devices(group, node).all(|it| it.other_routers.is_empty());
    let other_routers = |device| (!admits_any_router).then(|| other_vrrp_routers(router, device));
    Some(GroupSettings {
        priority: vrrp.priority,
        preempt: vrrp.preempt || vrrp.priority == Vrrp::OWNER_PRIORITY,
        uptime_tiebreaker: vrrp.use_uptime_tiebreaker,
        advert_interval: vrrp.interval,
        members: member_devices(group, node)
            .flat_map(|device| {
                virtual_routers::compile_for_device(device, other_routers(device).as_deref(), found)
            })
            .collect(),
        has_two_nodes,
        peer_advert_sources: peer_vrrp_source_addresses(router, &node.name),
        flooded_frame_forwarding: match group.standby_flood_forwarding {
            StandbyFloodForwarding::Never => vrrp::FloodedFrameForwarding::Never,
            StandbyFloodForwarding::Suspect => vrrp::FloodedFrameForwarding::Suspect,
            StandbyFloodForwarding::Always => vrrp::FloodedFrameForwarding::Always,
        },
    })
}

pub(super) fn vrrp_device_of(
    interface: &NetworkInterface,
    found: &DevicesByInterface,
) -> Option<vrrp::Device> {
    let device = found.get(&interface.giid)?;
    Some(vrrp::Device {
        index: device.ifindex,
        mac: device.mac,
        vlan: interface.vlan,
    })
}

pub fn failback_policy(group: &RedundancyGroup) -> Option<(FailbackPolicy, Duration)> {
    let revert = group.revert?;
    let policy = match revert.policy {
        RevertPolicy::Never => FailbackPolicy::Never,
        RevertPolicy::Manual => FailbackPolicy::Manual,
        RevertPolicy::Immediate => FailbackPolicy::Immediate,
        RevertPolicy::WhenReady => FailbackPolicy::WhenReady,
        RevertPolicy::AtWindow => FailbackPolicy::AtWindow(HourWindow {
            start_hour: revert.window_start_utc_hour,
            length_hours: revert.window_hours,
        }),
    };
    Some((policy, revert.revert_delay))
}

/// The addresses of the third routers that take part in the election on `device`.
fn other_vrrp_routers(router: &Router, device: &DeviceInterface) -> Vec<IpAddr> {
    let is_of_node = |address: IpAddr| {
        let interfaces = router.nodes.iter().flat_map(super::network_interfaces);
        let mut addresses = interfaces.flat_map(|it| &it.addresses);
        addresses.any(|it| it.interface.utility == Some(address))
    };
    let listed = device.other_routers.iter().chain(&device.unicast_peers);
    listed.copied().filter(|it| !is_of_node(*it)).collect()
}

fn peer_vrrp_source_addresses(router: &Router, local: &Name) -> Vec<IpAddr> {
    let peers = router.nodes.iter().filter(|node| node.name != *local);
    peers
        .flat_map(|node| &node.device_interfaces)
        .filter_map(DeviceInterface::vrrp_advertising_interface)
        .filter_map(virtual_routers::advertisement_source_v4)
        .map(IpAddr::V4)
        .collect()
}

/// Compiles the plan of the fabric, which carries packets between the two data planes over the HA links.
pub fn ha_link_forwarding_plan(
    bootstrap: &Bootstrap,
    group: &Name,
    heartbeat_key: &SharedHmacKey,
    incarnation: u32,
) -> FabricPlan {
    FabricPlan {
        links: fabric_links(&bootstrap.ha_links),
        cluster_name: bootstrap.cluster_name.to_string(),
        redundancy_group_name: group.to_string(),
        key: heartbeat_key.clone(),
        node_id_and_incarnation: (bootstrap.local_id, incarnation),
    }
}

pub fn fabric_links(links: &[HaLink]) -> Vec<FabricLink> {
    let link = |link: &HaLink| FabricLink {
        local: link.local,
        remote: link.remote,
        device: link.device.clone(),
    };
    links.iter().map(link).collect()
}

/// The heartbeat endpoints of `group`. The first group uses the ports in `node.toml`, the fabric those ports plus one,
/// and further groups the following ones.
pub fn heartbeat_links(links: &[HaLink], group: GroupId) -> Vec<HaLinkPlan> {
    let above = match group.ordinal() {
        0 => 0,
        index => u16::from(index) + 1,
    };
    let of_group = |end: SocketAddr| SocketAddr::new(end.ip(), end.port().saturating_add(above));
    let plans = links.iter().map(|link| HaLinkPlan {
        name: link.name.clone(),
        local: of_group(link.local),
        remote: of_group(link.remote),
        device: link.device.clone(),
    });
    plans.collect()
}
