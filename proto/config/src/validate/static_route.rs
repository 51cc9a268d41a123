//! Validates that each static route has exactly one target, which the nodes can reach.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;

use super::gateway::{check_on_link_gateway, is_link_local};
use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::redundancy::{REDUNDANCY_GROUP, TRACKED_HOST, TRACKED_HOST_ADDRESS};
use crate::schema::routing::{
    BLACKHOLE, DESTINATION_PREFIX, EGRESS_INTERFACE_NODE, HOP_INTERFACE, NEXT_HOP_INTERFACE,
    NEXT_HOP_TRACKED, RECURSIVE_NEXT_HOP, ROUTING, STATIC_NEXT_HOP, STATIC_ROUTE,
};
use crate::value::canonical_keys;

pub(super) fn check_static_routes(router: &Router<'_>, findings: &mut Findings) {
    for routing in router.block.blocks(&ROUTING) {
        let mut seen: BTreeSet<Vec<String>> = BTreeSet::new();
        for route in routing.blocks(&STATIC_ROUTE) {
            if !seen.insert(canonical_keys(route)) {
                let reason = "another static-route has the same prefix and distance";
                let next_step = "keep one of the two, or give them different distances";
                findings.error(route.block_problem(reason, next_step));
            }
            check_route(router, route, findings);
        }
    }
}

fn check_route(router: &Router<'_>, route: &Block, findings: &mut Findings) {
    let gateway = route.has(&STATIC_NEXT_HOP);
    let on_link = route.block(&NEXT_HOP_INTERFACE).is_some();
    let blackhole = route.is_true(&BLACKHOLE);
    match u8::from(gateway || on_link) + u8::from(blackhole) {
        0 => findings.error(route.block_problem(
            "it has no target",
            "add next-hop, next-hop-interface or blackhole true",
        )),
        1 => {}
        _ => findings.error(route.block_problem(
            "it has more than one target",
            "remove blackhole, or next-hop and next-hop-interface",
        )),
    }
    if let Some(next_hop) = route.get_if_valid(&STATIC_NEXT_HOP) {
        check_gateway(router, route, next_hop, findings);
    }
    for leaf in [&RECURSIVE_NEXT_HOP, &NEXT_HOP_TRACKED] {
        if !gateway && route.is_true(leaf) {
            let reason = "there is no next-hop";
            let next_step = "add one, or leave this out";
            findings.error(route.leaf_problem(leaf, reason, next_step));
        }
    }
    check_next_hop_is_tracked(router, route, findings);
    check_on_link(router, route, findings);
}

fn check_next_hop_is_tracked(router: &Router<'_>, route: &Block, findings: &mut Findings) {
    let next_hop: Option<IpAddr> = route.get_if_valid(&STATIC_NEXT_HOP);
    let Some(next_hop) = next_hop.filter(|_| route.is_true(&NEXT_HOP_TRACKED)) else {
        return;
    };
    let groups = router.block.blocks(&REDUNDANCY_GROUP);
    let mut tracked = groups.flat_map(|group| group.blocks(&TRACKED_HOST));
    if !tracked.any(|track| track.get_if_valid(&TRACKED_HOST_ADDRESS) == Some(next_hop)) {
        let reason = format!("{next_hop} is not tracked");
        let next_step = format!("add track {next_hop} to the redundancy-group of its interface");
        findings.error(route.leaf_problem(&NEXT_HOP_TRACKED, reason, next_step));
    }
}

fn check_gateway(router: &Router<'_>, route: &Block, next_hop: IpAddr, findings: &mut Findings) {
    let prefix: Option<IpNet> = route.get_if_valid(&DESTINATION_PREFIX);
    if prefix.is_some_and(|prefix| prefix.addr().is_ipv4() != next_hop.is_ipv4()) {
        let reason = "prefix and next-hop are of different IP versions";
        let next_step = "type a next-hop of the prefix's version";
        findings.error(route.leaf_problem(&STATIC_NEXT_HOP, reason, next_step));
        return;
    }
    if let Some(owner) = router.interfaces().find(|it| it.has_own_address(next_hop)) {
        let reason = format!("it is an address of {} on node {}", owner.name, owner.node);
        let next_step = "type the neighbour's address";
        findings.error(route.leaf_problem(&STATIC_NEXT_HOP, reason, next_step));
        return;
    }
    if route.block(&NEXT_HOP_INTERFACE).is_some() {
        check_gateway_interfaces(router, route, next_hop, findings);
        return;
    }
    if route.is_true(&RECURSIVE_NEXT_HOP) {
        return;
    }
    if is_link_local(next_hop) {
        let reason = "a link-local address does not say on which interface it is";
        findings.error(route.leaf_problem(&STATIC_NEXT_HOP, reason, "add next-hop-interface"));
        return;
    }
    let (able, unable): (Vec<_>, Vec<_>) = router.nodes.iter().partition(|node| {
        let mut interfaces = node.interfaces();
        interfaces.any(|interface| interface.subnet_of(next_hop).is_some())
    });
    if able.is_empty() {
        findings.error(route.leaf_problem(
            &STATIC_NEXT_HOP,
            "it is in no subnet of any interface",
            "type a neighbour in a connected subnet, or add next-hop-interface or recursive true",
        ));
        return;
    }
    for node in unable {
        let reason = format!(
            "node {} has no interface in its subnet, so it lacks this route",
            node.name
        );
        let next_step = "give both nodes an interface there, if both are to have the route";
        findings.add_warning(route.leaf_problem(&STATIC_NEXT_HOP, reason, next_step));
    }
}

/// Checks a static route that names both a gateway and the egress interfaces through which to reach it.
fn check_gateway_interfaces(
    router: &Router<'_>,
    route: &Block,
    next_hop: IpAddr,
    findings: &mut Findings,
) {
    if route.is_true(&RECURSIVE_NEXT_HOP) {
        let reason = "next-hop-interface already says where the next-hop is";
        findings.error(route.leaf_problem(&RECURSIVE_NEXT_HOP, reason, "keep one of the two"));
    }
    let hops = route.blocks(&NEXT_HOP_INTERFACE);
    let named =
        hops.flat_map(|it| router.named_interface(it, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE));
    let mut checked = BTreeSet::new();
    for interface in named.filter(|it| it.subnet_of(next_hop).is_none()) {
        // The halves of a shared interface would report the same problem.
        if !(interface.is_shared_by_vrrp || interface.is_tunnel) || checked.insert(interface.name) {
            let place = (route, &STATIC_NEXT_HOP);
            check_on_link_gateway(router, interface, place, next_hop, findings);
        }
    }
}

fn check_on_link(router: &Router<'_>, route: &Block, findings: &mut Findings) {
    let mut nodes: Vec<&str> = Vec::new();
    let is_tunnel = |hop| {
        router
            .named_interface(hop, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE)
            .is_ok_and(|it| it.is_tunnel)
    };
    let shares_load =
        !route.has(&STATIC_NEXT_HOP) && route.blocks(&NEXT_HOP_INTERFACE).all(is_tunnel);
    if shares_load && route.blocks(&NEXT_HOP_INTERFACE).count() > router.nodes.len() {
        findings.require_cluster_version(types::ClusterVersion::V18, route, "several tunnels");
    }
    for hop in route.blocks(&NEXT_HOP_INTERFACE) {
        let found = router.named_interface(hop, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE);
        match found {
            Ok(interface) if !shares_load && nodes.contains(&interface.node) => findings.error(hop.block_problem(
                format!(
                    "node {} has an interface for this route already",
                    interface.node
                ),
                "keep one for each node; only tunnels can share a route, and only without a next-hop",
            )),
            Ok(interface) => nodes.push(interface.node),
            Err(problem) => findings.error(problem),
        }
    }
    if nodes.is_empty() {
        return;
    }
    let is_missing = |node: &&Node<'_>| !nodes.contains(&node.name);
    for node in router.nodes.iter().filter(is_missing) {
        let reason = format!(
            "node {} has no interface for it, so it lacks this route",
            node.name
        );
        let next_step = format!("add next-hop-interface {} with an interface", node.name);
        findings.add_warning(route.block_problem(reason, next_step));
    }
}
