//! Compiles a redundancy group's probe targets: tracked neighbours and the peer node.

use std::net::IpAddr;

use config::valid::{Bfd, DeviceInterface, Node, RedundancyGroup, Router};
use vrrp::{BfdPlan, NeighborPlan};

use super::other_node;
use super::redundancy::{Found, devices, found_for};
use crate::probe::{OnLink, on_link};

/// All that `node` asks for `group`, with the way to each.
pub(crate) fn of(
    (router, node): (&Router, &Node),
    group: &RedundancyGroup,
    found: &Found,
) -> Vec<NeighborPlan> {
    let tracked = group.tracked.iter().filter_map(|tracked| {
        let next = tracked.gateway.unwrap_or(tracked.address);
        Some(NeighborPlan {
            address: tracked.address,
            gateway: tracked.gateway,
            tcp_port: tracked.tcp_port,
            http_path: tracked.http_path.clone(),
            weight: if tracked.is_other_router {
                0
            } else {
                tracked.weight
            },
            is_other_router: tracked.is_other_router,
            bfd: tracked.bfd.map(timers),
            ..asked(next, node, found)?
        })
    });
    let there = other_node(router, node).filter(|_| group.bfd.is_some());
    let there = there.into_iter().flat_map(|there| devices(group, there));
    let there = there.filter_map(|device| {
        Some(NeighborPlan {
            is_other_router: true,
            bfd: group.bfd.map(timers),
            ..asked(own_address(device)?, node, found)?
        })
    });
    tracked.chain(there).collect()
}

/// A neighbour that is asked for its MAC address and no more, and weighs nothing.
fn asked(address: IpAddr, node: &Node, found: &Found) -> Option<NeighborPlan> {
    let OnLink {
        device,
        vlan,
        source,
    } = on_link(address, node)?;
    Some(NeighborPlan {
        address,
        gateway: None,
        tcp_port: None,
        http_path: None,
        found: found_as(&device, node, found).map(|it| vrrp::Device { vlan, ..it }),
        device,
        source,
        weight: 0,
        is_other_router: false,
        bfd: None,
    })
}

/// The lowest utility address on the election VLAN: in whatever order they are written, both nodes choose one family.
fn own_address(device: &DeviceInterface) -> Option<IpAddr> {
    let addresses = device.advertising_interface()?.addresses.iter();
    addresses.filter_map(|it| it.interface.utility).min()
}

const fn timers(bfd: Bfd) -> BfdPlan {
    BfdPlan {
        desired_min_tx: bfd.desired_tx_interval,
        required_min_rx: bfd.required_min_rx_interval,
        detect_mult: bfd.multiplier,
    }
}

/// The device that the data plane has in service by this name.
fn found_as(name: &str, node: &Node, found: &Found) -> Option<vrrp::Device> {
    let mut named = node
        .device_interfaces
        .iter()
        .filter(|device| device.interface_name == name);
    named.find_map(|device| {
        device
            .network_interfaces
            .iter()
            .find_map(|interface| found_for(interface, found))
    })
}
