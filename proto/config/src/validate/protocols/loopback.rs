//! Validates loopback interfaces and the BGP sessions that use them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::bgp;
use crate::schema::routing::{LOOPBACK, LOOPBACK_ADDRESS};
use crate::valid::RoutingPlacement;
use crate::validate::view::Router;

pub(super) fn check_loopbacks(
    router: &Router<'_>,
    routing: &Block,
    placement: RoutingPlacement,
    findings: &mut Findings,
) {
    let neighbors = || routing.child_or_self(&bgp::BGP).blocks(&bgp::NEIGHBOR);
    let mut used: BTreeSet<IpAddr> = neighbors()
        .filter_map(|it| it.get_if_valid::<IpAddr>(&bgp::NEIGHBOR_ADDRESS))
        .collect();
    for block in routing.blocks(&LOOPBACK) {
        let Some(address) = block.get_if_valid::<IpAddr>(&LOOPBACK_ADDRESS) else {
            continue;
        };
        let (reason, next_step) = if !is_routable(address) {
            (
                "it is not a routable host address",
                "type a unicast address",
            )
        } else if !used.insert(address) || router.is_on_link(address) {
            (
                "it belongs to a connected subnet, a neighbor or another loopback",
                "type an unused address",
            )
        } else if placement == RoutingPlacement::Both && router.nodes.len() > 1 {
            (
                "both nodes would use it at once",
                "set ha routing prefer active",
            )
        } else {
            continue;
        };
        findings.error(block.leaf_problem(&LOOPBACK_ADDRESS, reason, next_step));
    }
    for neighbor in neighbors() {
        check_bgp_local_address(routing, neighbor, findings);
    }
}

fn check_bgp_local_address(routing: &Block, neighbor: &Block, findings: &mut Findings) {
    let local = neighbor
        .child_or_self(&bgp::NEIGHBOR_TCP_SETTINGS)
        .child_or_self(&bgp::LOCAL_ADDRESS);
    let Some(name) = local.get_if_valid::<String>(&bgp::SOURCE_LOOPBACK_INTERFACE) else {
        return;
    };
    let Some(loopback) = routing.blocks(&LOOPBACK).find(|it| it.key() == name) else {
        return findings.add_error_with(|| {
            let known = routing.blocks(&LOOPBACK).map(Block::key);
            local.unknown_reference(&bgp::SOURCE_LOOPBACK_INTERFACE, "routing interface", known)
        });
    };
    let ends = loopback
        .get_if_valid::<IpAddr>(&LOOPBACK_ADDRESS)
        .zip(neighbor.get_if_valid::<IpAddr>(&bgp::NEIGHBOR_ADDRESS));
    if ends.is_some_and(|(ours, theirs)| ours.is_ipv4() != theirs.is_ipv4()) {
        findings.error(local.leaf_problem(
            &bgp::SOURCE_LOOPBACK_INTERFACE,
            "its address is of the other IP version",
            "name an interface of the neighbor's IP version",
        ));
    }
}

fn is_routable(address: IpAddr) -> bool {
    let is_link_scope = match address {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !(is_link_scope || address.is_multicast() || address.is_loopback() || address.is_unspecified())
}
