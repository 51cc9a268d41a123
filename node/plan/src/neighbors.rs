//! Compiles a redundancy group's probe targets: tracked neighbours and the peer node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::valid::{Bfd, DeviceInterface, Node, RedundancyGroup, Router};
use types::VlanId;
use vrrp::{BfdPlan, TrackedNeighborPlan};

use super::other_node;
use super::redundancy::{DevicesByInterface, member_devices, vrrp_device_of};

/// The probe plans of `node` for `group`: its tracked neighbours and, with BFD, the peer node.
pub fn compile(
    (router, node): (&Router, &Node),
    group: &RedundancyGroup,
    found: &DevicesByInterface,
) -> Vec<TrackedNeighborPlan> {
    let tracked = group.tracked_hosts.iter().filter_map(|tracked| {
        let next = tracked.gateway.unwrap_or(tracked.address);
        let link = find_on_link_source(next, node)
            .or_else(|| link_of_off_subnet_gateway(next, router, node))?;
        Some(TrackedNeighborPlan {
            address: tracked.address,
            gateway: tracked.gateway,
            tcp_port: tracked.tcp_port,
            http_path: tracked.http_path.clone(),
            weight: if tracked.is_vrrp_peer {
                0
            } else {
                tracked.priority_penalty
            },
            is_other_router: tracked.is_vrrp_peer,
            bfd: tracked.bfd.map(bfd_plan),
            ..arp_or_nd_probe_plan(next, link, node, found)
        })
    });
    let peer = other_node(router, node).filter(|_| group.bfd.is_some());
    let devices = peer.into_iter().flat_map(|it| member_devices(group, it));
    let there = devices.filter_map(|device| {
        let address = lowest_unshared_address(device)?;
        Some(TrackedNeighborPlan {
            is_other_router: true,
            bfd: group.bfd.map(bfd_plan),
            ..arp_or_nd_probe_plan(address, find_on_link_source(address, node)?, node, found)
        })
    });
    tracked.chain(there).collect()
}

/// Finds the shared interface of `node` on which `gateway`, which is in no subnet, is configured.
fn link_of_off_subnet_gateway(
    gateway: IpAddr,
    router: &Router,
    node: &Node,
) -> Option<OnLinkSource> {
    let gateways = router.gateways_by_interface();
    let mut shared = node.device_interfaces.iter().filter(|it| it.is_shared());
    let (device, interface) = shared.find_map(|device| {
        let mut interfaces = device
            .network_interfaces
            .iter()
            .filter(|it| it.pppoe.is_none());
        Some((
            device,
            interfaces.find(|it| gateways.contains(&(it.giid, gateway)))?,
        ))
    })?;
    let mut addresses: Vec<_> = interface.addresses.iter().collect();
    addresses.sort_by_key(|it| it.gateway != Some(gateway));
    let mut own = addresses.iter().filter_map(|it| it.interface.utility);
    let source = own.find(|it| it.is_ipv4() == gateway.is_ipv4());
    Some(OnLinkSource {
        device: device.linux_device_name.clone(),
        vlan: interface.vlan,
        source: source.unwrap_or(match gateway {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        }),
    })
}

/// A plan that probes `address` on `link` only by ARP or Neighbor Discovery, with weight 0.
fn arp_or_nd_probe_plan(
    address: IpAddr,
    link: OnLinkSource,
    node: &Node,
    found: &DevicesByInterface,
) -> TrackedNeighborPlan {
    let (resolved, vlan) = (device_by_name(&link.device, node, found), link.vlan);
    TrackedNeighborPlan {
        address,
        gateway: None,
        tcp_port: None,
        http_path: None,
        resolved_device: resolved.map(|it| vrrp::Device { vlan, ..it }),
        device: link.device,
        source: link.source,
        weight: 0,
        is_other_router: false,
        bfd: None,
    }
}

/// The lowest utility address (a node's own, unshared address) on the VLAN that carries VRRP, so that both nodes choose
/// the same address family regardless of configuration order.
fn lowest_unshared_address(device: &DeviceInterface) -> Option<IpAddr> {
    let addresses = device.vrrp_advertising_interface()?.addresses.iter();
    addresses.filter_map(|it| it.interface.utility).min()
}

const fn bfd_plan(bfd: Bfd) -> BfdPlan {
    BfdPlan {
        desired_min_tx: bfd.desired_tx_interval,
        required_min_rx: bfd.required_min_rx_interval,
        detect_mult: bfd.multiplier,
    }
}

/// Looks up an in-service device of the data plane by its Linux name.
fn device_by_name(name: &str, node: &Node, found: &DevicesByInterface) -> Option<vrrp::Device> {
    let devices = node.device_interfaces.iter();
    devices
        .filter(|device| device.linux_device_name == name)
        .flat_map(|device| &device.network_interfaces)
        .find_map(|interface| vrrp_device_of(interface, found))
}

/// The data-plane interface and source address from which an on-link target is probed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OnLinkSource {
    /// The name of the Linux device from which the probe is sent.
    pub device: String,
    pub vlan: VlanId,
    /// This node's own address on the interface, or the unspecified address if it has none.
    pub source: IpAddr,
}

/// Finds the data-plane interface of `node` whose subnet contains `address`.
pub fn find_on_link_source(address: IpAddr, node: &Node) -> Option<OnLinkSource> {
    for device in node.device_interfaces.iter().filter(|it| !it.is_tunnel) {
        // Like a tunnel, a PPPoE line has neither ARP nor Neighbor Discovery.
        for interface in device
            .network_interfaces
            .iter()
            .filter(|it| it.pppoe.is_none())
        {
            let mut addresses = interface.addresses.iter().map(|it| it.interface);
            if let Some(own) =
                addresses.find(|it| it.subnet().is_some_and(|net| net.contains(&address)))
            {
                let source = own.utility.or((!device.is_shared()).then_some(own.ip));
                return Some(OnLinkSource {
                    device: device.linux_device_name.clone(),
                    vlan: interface.vlan,
                    source: source.unwrap_or_else(|| unspecified_address_for(address)),
                });
            }
        }
    }
    None
}

/// The unspecified address of the target's family, the probe source for a node without an address (RFC 5227, RFC 4862).
const fn unspecified_address_for(target: IpAddr) -> IpAddr {
    match target {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    }
}
