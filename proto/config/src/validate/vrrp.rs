//! Validates the VRRP VLAN, address owners, unicast peers and other routers.

use std::net::IpAddr;

use super::address::check_host_address;
use super::view::{Device, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::interface::{
    ACCEPT_MODE, OTHER_ROUTER, OTHER_ROUTER_ADDRESS, UNICAST_PEER, VRRP, VRRP_PRIORITY,
    VRRP_UNICAST_PEER_ADDRESS, VRRP_VLAN,
};
use crate::schema::redundancy::REDUNDANCY_GROUP;
use crate::valid::Vrrp;

/// The maximum number of VRRP unicast peers; each gets every advertisement and is resolved once a second.
const MAX_UNICAST_PEERS: usize = 8;

pub(super) fn check_vrrp(router: &Router<'_>, findings: &mut Findings) {
    for device in router.devices() {
        let Some(vrrp) = device.vrrp else { continue };
        if vrrp.get_if_valid(&VRRP_PRIORITY) == Some(Vrrp::OWNER_PRIORITY) {
            check_owner_priority_settings(router, vrrp, findings);
        }
        check_vlan(device, vrrp, findings);
        for peer in vrrp.blocks(&UNICAST_PEER) {
            check_unicast_peer(device, peer, findings);
        }
        if let Some(peer) = vrrp.blocks(&UNICAST_PEER).nth(MAX_UNICAST_PEERS) {
            let reason = format!("a virtual router has {MAX_UNICAST_PEERS} unicast peers at most");
            let next_step = "keep those that can take its addresses over";
            findings.error(peer.block_problem(reason, next_step));
        }
        let half = router.counterpart_device(device);
        for other in vrrp.blocks(&OTHER_ROUTER) {
            check_other_router(device, half, other, findings);
        }
        if let Some(half) = half {
            check_unicast_peers_include_other_node(vrrp, half, findings);
            check_vrrp_matches_peer_node(router, device, half, findings);
        }
    }
}

fn check_vlan(device: &Device<'_>, vrrp: &Block, findings: &mut Findings) {
    let Some(vlan) = vrrp.get_if_valid::<u16>(&VRRP_VLAN) else {
        return;
    };
    match device.interfaces.iter().find(|it| it.vlan == Some(vlan)) {
        None => findings.error(vrrp.leaf_problem(
            &VRRP_VLAN,
            "no network-interface of the port has this vlan",
            "name one of the port's VLANs",
        )),
        Some(interface) if device.vrrp_advertising_interface().is_none() => {
            let reason = format!(
                "network-interface {} has no source address for advertisements",
                interface.name
            );
            let next_step = "give it a utility-ip-address on each node, or remove this setting";
            findings.error(vrrp.leaf_problem(&VRRP_VLAN, reason, next_step));
        }
        Some(_) => {}
    }
}

/// Checks that both nodes send VRRP advertisements in the same VLAN. A node that copies the other's settings with
/// `mirror` must also have unicast peers if the other node has any.
fn check_vrrp_matches_peer_node(
    router: &Router<'_>,
    device: &Device<'_>,
    half: &Device<'_>,
    findings: &mut Findings,
) {
    let (vrrp, other) = (
        device.block.child_or_self(&VRRP),
        half.block.child_or_self(&VRRP),
    );
    if let Some(ours) = device.vrrp_advertising_interface()
        && let Some(theirs) = half.vrrp_advertising_interface()
        && ours.name > theirs.name
        && device.interfaces.len() > 1
        && !vrrp.has(&VRRP_VLAN)
        && !other.has(&VRRP_VLAN)
    {
        let reason = format!(
            "it would advertise on {}, and node {} on {}",
            ours.name, half.node, theirs.name
        );
        let next_step = "set vrrp vlan";
        findings.error(vrrp.block_problem(reason, next_step));
    }
    let is_mirror = router.node_copies_peer_settings(device.node);
    if is_mirror && other.block(&UNICAST_PEER).is_some() && vrrp.block(&UNICAST_PEER).is_none() {
        findings.error(vrrp.block_problem(
            "mirror does not copy unicast peers",
            format!(
                "add unicast-peer with the utility-ip-address of node {}",
                half.node
            ),
        ));
    }
}

/// Checks the settings of a VRRP address owner, which always has priority 255, always preempts and always accepts
/// packets for its addresses (RFC 9568 §6.1).
fn check_owner_priority_settings(router: &Router<'_>, vrrp: &Block, findings: &mut Findings) {
    let mut groups = router.block.blocks(&REDUNDANCY_GROUP);
    if router.nodes.len() > 1 {
        let reason =
            "an owner takes the role as soon as it runs, before it has the other node's sessions";
        let next_step = "type 254 or less, and give the group a revert policy";
        findings.error(vrrp.leaf_problem(&VRRP_PRIORITY, reason, next_step));
    } else if groups.any(|group| {
        super::tracking::entries_with_priority_penalty(group)
            .next()
            .is_some()
    }) {
        let reason = "nothing that is tracked may lower an owner's priority";
        let next_step = "type 254 or less with preempt true, or track nothing";
        findings.error(vrrp.leaf_problem(&VRRP_PRIORITY, reason, next_step));
    } else if vrrp.get_if_valid(&ACCEPT_MODE) == Some(false) {
        let reason = "an owner always answers for its addresses";
        let next_step = "remove it, or type a priority of 254 or less";
        findings.error(vrrp.leaf_problem(&ACCEPT_MODE, reason, next_step));
    }
}

/// Checks that an `other-router` can be the source of advertisements on `device`, and that the peer's `half` lists it too.
fn check_other_router(
    device: &Device<'_>,
    half: Option<&Device<'_>>,
    other: &Block,
    findings: &mut Findings,
) {
    let Some(address) = other.get_if_valid::<IpAddr>(&OTHER_ROUTER_ADDRESS) else {
        return;
    };
    let is_link_local = matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let interface = device.vrrp_advertising_interface();
    let halves = [device].into_iter().chain(half);
    let mut interfaces = halves.flat_map(|it| &it.interfaces);
    let is_listed = |vrrp: &Block| {
        let mut listed = vrrp.blocks(&OTHER_ROUTER);
        listed.any(|it| it.get_if_valid(&OTHER_ROUTER_ADDRESS) == Some(address))
    };
    let (reason, next_step) = if interface.is_none() {
        (
            "this port neither sends nor receives advertisements",
            "give its address a utility-ip-address on each node",
        )
    } else if interfaces.any(|it| it.has_own_address(address)) {
        (
            "it is an address of this router itself",
            "type the other router's own address",
        )
    } else if !is_link_local && interface.is_some_and(|it| it.subnet_of(address).is_none()) {
        (
            "it is in no subnet of the VLAN that carries the advertisements",
            "type the other router's address on this link",
        )
    } else if half.is_some_and(|it| !it.vrrp.is_some_and(is_listed)) {
        (
            "the other node does not list it, and would take the role from it",
            "add it on both nodes",
        )
    } else {
        return;
    };
    findings.error(other.leaf_problem(&OTHER_ROUTER_ADDRESS, reason, next_step));
}

fn check_unicast_peer(device: &Device<'_>, peer: &Block, findings: &mut Findings) {
    let (Some(address), Some(interface)) = (
        peer.get_if_valid(&VRRP_UNICAST_PEER_ADDRESS),
        device
            .vrrp_advertising_interface()
            .or(device.interfaces.first()),
    ) else {
        return;
    };
    let mut interfaces = device.interfaces.iter();
    let (reason, next_step) = match interface.subnet_of(address) {
        None if interfaces.any(|it| it.subnet_of(address).is_some()) => (
            "it is not in the VLAN that carries the advertisements",
            "set vrrp vlan to the peer's VLAN",
        ),
        None => (
            "it is in no subnet of this port, and advertisements are not routed",
            "type the other router's address on this link",
        ),
        Some(_) if interface.has_own_address(address) => (
            "it is an address of this port itself",
            "type the other router's own address",
        ),
        Some(_) if interface.lacks_per_node_ip_in_subnet_of(address) => (
            "this node has no address of its own there, to which the peer could send",
            "give the shared address of that subnet a utility-ip-address",
        ),
        Some(subnet) => {
            return check_host_address(peer, &VRRP_UNICAST_PEER_ADDRESS, address, subnet, findings);
        }
    };
    findings.error(peer.leaf_problem(&VRRP_UNICAST_PEER_ADDRESS, reason, next_step));
}

/// Checks that the other node is a unicast peer in each address family that has any, since multicast is then not used.
fn check_unicast_peers_include_other_node(
    vrrp: &Block,
    half: &Device<'_>,
    findings: &mut Findings,
) {
    let peers = vrrp
        .blocks(&UNICAST_PEER)
        .filter_map(|peer| peer.get_if_valid(&VRRP_UNICAST_PEER_ADDRESS));
    let (v4, v6): (Vec<IpAddr>, Vec<IpAddr>) = peers.partition(IpAddr::is_ipv4);
    for (family, peers) in [("IPv4", v4), ("IPv6", v6)] {
        let addresses = half.interfaces.iter().flat_map(|it| &it.addresses);
        let mut own = addresses.filter_map(|address| address.per_node_ip);
        if !peers.is_empty() && !own.any(|own| peers.contains(&own)) {
            findings.error(vrrp.block_problem(
                format!(
                    "node {} is none of its {family} unicast peers, and would not hear it",
                    half.node
                ),
                format!(
                    "add unicast-peer with the utility-ip-address of {} there",
                    half.name
                ),
            ));
        }
    }
}
