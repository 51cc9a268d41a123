//! Validates tracked neighbours: on a network of the group, not local, and with enough weight to cause a
//! switchover.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::address::{check_host_address, unusable_address_reason};
use super::gateway::{interface_of_gateway, is_link_local};
use super::group::resolve_device_reference;
use super::view::{Device, Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::interface::{PREEMPT, VRRP_PRIORITY};
use crate::schema::redundancy::{
    BFD, BFD_ENABLED, INTER_NODE_BFD, PRIORITY_PENALTY, TRACK_INTERFACE, TRACK_PROCESS,
    TRACKED_DEVICE, TRACKED_HOST, TRACKED_HOST_ADDRESS, TRACKED_HOST_GATEWAY,
    TRACKED_HOST_HTTP_PATH, TRACKED_HOST_IS_VRRP_PEER, TRACKED_HOST_PRIORITY_PENALTY,
    TRACKED_HOST_TCP_PORT, TRACKED_NODE,
};

/// The maximum number of tracked hosts per group; both nodes probe each one several times a second.
const MAX_TRACKED_HOSTS: usize = 16;

/// Checks the hosts, interfaces and processes that `group` tracks.
pub(super) fn check_tracked_objects(
    router: &Router<'_>,
    group: &Block,
    members: &[&Device<'_>],
    findings: &mut Findings,
) {
    for tracked in group.blocks(&TRACKED_HOST).skip(MAX_TRACKED_HOSTS) {
        let reason = format!("a redundancy-group tracks {MAX_TRACKED_HOSTS} neighbours at most");
        let next_step = "keep those without which the site has no connection";
        findings.error(tracked.block_problem(reason, next_step));
    }
    let mut seen = BTreeSet::new();
    for tracked in group.blocks(&TRACKED_HOST) {
        let Some(address) = tracked.get_if_valid(&TRACKED_HOST_ADDRESS) else {
            continue;
        };
        check_probe_method(tracked, findings);
        check_tracked_vrrp_peer(router, tracked, findings);
        if seen.insert(address) {
            match tracked.get_if_valid(&TRACKED_HOST_GATEWAY) {
                None => {
                    let asked = (&TRACKED_HOST_ADDRESS, address);
                    check_tracked_neighbour(router, tracked, asked, members, findings);
                    check_tcp_probe(router, tracked, address, members, findings);
                }
                Some(gateway) => {
                    let route = (address, gateway);
                    check_host_behind_gateway(router, tracked, route, members, findings);
                }
            }
        } else {
            let reason = "it is tracked already, written in another way";
            let next_step = "remove one of the two";
            findings.error(tracked.leaf_problem(&TRACKED_HOST_ADDRESS, reason, next_step));
        }
    }
    check_inter_node_bfd(router, group, members, findings);
    check_tracked_interfaces(router, group, findings);
    warn_if_tracking_without_preempt(router, group, members, findings);
    warn_if_penalties_too_small(group, members, findings);
}

/// Warns if a single-node router tracks interfaces or processes but has `preempt` off. The other VRRP router probably
/// has it off too, and then never takes over when tracking lowers this router's priority.
fn warn_if_tracking_without_preempt(
    router: &Router<'_>,
    group: &Block,
    members: &[&Device<'_>],
    findings: &mut Findings,
) {
    let preempts = |device: &&Device<'_>| {
        device.vrrp.and_then(|vrrp| vrrp.get_if_valid(&PREEMPT)) == Some(true)
    };
    let first = group
        .block(&TRACK_INTERFACE)
        .or_else(|| group.block(&TRACK_PROCESS));
    if let Some(first) = first.filter(|_| router.nodes.len() == 1 && !members.iter().any(preempts))
    {
        let reason =
            "between two routers a lower priority moves the role only to one that preempts";
        let next_step = "set preempt true, on both";
        findings.add_warning(first.block_problem(reason, next_step));
    }
}

fn check_tracked_interfaces(router: &Router<'_>, group: &Block, findings: &mut Findings) {
    for tracked in group.blocks(&TRACK_INTERFACE) {
        match resolve_device_reference(router, tracked, (&TRACKED_NODE, &TRACKED_DEVICE)) {
            Ok(device) if device.vrrp.is_some() => findings.error(tracked.leaf_problem(
                &TRACKED_DEVICE,
                "it is shared, and its link counts for its own group already",
                "remove this entry",
            )),
            Ok(device) if device.interfaces.is_empty() => findings.error(tracked.leaf_problem(
                &TRACKED_DEVICE,
                "it has no network-interface, so its link is not monitored",
                "give it one, or remove this entry",
            )),
            Ok(_) => {}
            Err(problem) => findings.error(problem),
        }
    }
}

/// The entries of `group` that carry a priority penalty, each with its weight leaf.
pub(super) fn entries_with_priority_penalty(
    group: &Block,
) -> impl Iterator<Item = (&Block, &'static Leaf)> {
    let own = group
        .blocks(&TRACK_INTERFACE)
        .chain(group.blocks(&TRACK_PROCESS));
    let neighbours = group
        .blocks(&TRACKED_HOST)
        .filter(|block| !is_vrrp_peer(block));
    let neighbours = neighbours.map(|block| (block, &TRACKED_HOST_PRIORITY_PENALTY));
    neighbours.chain(own.map(|block| (block, &PRIORITY_PENALTY)))
}

fn is_vrrp_peer(tracked: &Block) -> bool {
    tracked.is_true(&TRACKED_HOST_IS_VRRP_PEER)
}

fn check_inter_node_bfd(
    router: &Router<'_>,
    group: &Block,
    members: &[&Device<'_>],
    findings: &mut Findings,
) {
    let bfd = group.block(&INTER_NODE_BFD);
    let Some(bfd) = bfd.filter(|bfd| bfd.get_if_valid(&BFD_ENABLED) != Some(false)) else {
        return;
    };
    let has_own_address = |device: &&Device<'_>| {
        let mut addresses = device.interfaces.iter().flat_map(|it| &it.addresses);
        addresses.any(|address| address.per_node_ip.is_some())
    };
    if router.nodes.len() < 2 {
        findings.error(bfd.block_problem(
            "this router has no second node",
            "track the other router's own address instead, with other-router true and bfd",
        ));
    } else if !members.iter().all(has_own_address) {
        let reason = "a member has no address of its own to send from";
        let next_step = "give each one a utility-ip-address";
        findings.error(bfd.block_problem(reason, next_step));
    }
}

fn check_tracked_vrrp_peer(router: &Router<'_>, tracked: &Block, findings: &mut Findings) {
    let bfd = tracked.block(&BFD);
    let (reason, next_step) = if !is_vrrp_peer(tracked) {
        return;
    } else if router.nodes.len() > 1 {
        (
            "this router has two nodes, which know each other's addresses",
            "remove this track, and type bfd below the redundancy-group",
        )
    } else if tracked.has(&TRACKED_HOST_GATEWAY) {
        (
            "the other router must be directly connected",
            "remove gateway-ip",
        )
    } else if bfd.is_none_or(|bfd| bfd.get_if_valid(&BFD_ENABLED) == Some(false)) {
        (
            "only BFD is quicker than advertisements",
            "add bfd, here and on the other router",
        )
    } else {
        return;
    };
    findings.error(tracked.leaf_problem(&TRACKED_HOST_IS_VRRP_PEER, reason, next_step));
}

/// Checks that a tracked host has only one probe method, and that its settings are complete.
fn check_probe_method(tracked: &Block, findings: &mut Findings) {
    if tracked.has(&TRACKED_HOST_TCP_PORT) && tracked.block(&BFD).is_some() {
        let reason = "with BFD, only BFD determines reachability";
        let next_step = "remove one of the two";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_TCP_PORT, reason, next_step));
    }
    if tracked.has(&TRACKED_HOST_HTTP_PATH) && !tracked.has(&TRACKED_HOST_TCP_PORT) {
        let reason = "the port of the HTTP probe is missing";
        let next_step = "add tcp-port, which is usually 80";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_HTTP_PATH, reason, next_step));
    }
}

/// Checks a tracked host behind a gateway: it must be a unicast address outside the router's subnets, and able to reply
/// to each node.
fn check_host_behind_gateway(
    router: &Router<'_>,
    tracked: &Block,
    (host, gateway): (IpAddr, IpAddr),
    members: &[&Device<'_>],
    findings: &mut Findings,
) {
    let mut interfaces = members.iter().flat_map(|device| &device.interfaces);
    if let Some(reason) = unusable_address_reason(host) {
        let next_step = "type the address of a host that answers pings";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_ADDRESS, reason, next_step));
    } else if router.is_on_link(host) {
        let reason = "it is on a network of this router and needs no gateway";
        let next_step = "remove gateway-ip: neighbours are probed by ARP or Neighbor Discovery";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_ADDRESS, reason, next_step));
    } else if host.is_ipv4() != gateway.is_ipv4() {
        let reason = "it is of another address family than the host";
        let next_step = "type the gateway's address of the same family";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_GATEWAY, reason, next_step));
    } else if interfaces.any(|interface| lacks_probe_source_address(router, interface, gateway)) {
        let reason = "a node has no address of its own there, to which the host could answer";
        let next_step = "give the shared address of that subnet a utility-ip-address on both nodes";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_GATEWAY, reason, next_step));
    } else {
        let asked = (&TRACKED_HOST_GATEWAY, gateway);
        check_tracked_neighbour(router, tracked, asked, members, findings);
    }
}

/// Checks that each node has its own source address for TCP probes of a tracked neighbour.
fn check_tcp_probe(
    router: &Router<'_>,
    tracked: &Block,
    neighbour: IpAddr,
    members: &[&Device<'_>],
    findings: &mut Findings,
) {
    if !tracked.has(&TRACKED_HOST_TCP_PORT) {
        return;
    }
    let mut interfaces = members.iter().flat_map(|device| &device.interfaces);
    if interfaces.any(|interface| lacks_probe_source_address(router, interface, neighbour)) {
        let reason = "a node has no address of its own there, to which the service could answer";
        let next_step = "give the shared address of that subnet a utility-ip-address on both nodes";
        findings.error(tracked.leaf_problem(&TRACKED_HOST_TCP_PORT, reason, next_step));
    }
}

/// Whether `neighbour` is on the link of `interface`, and the node has no address of its own to probe it from.
fn lacks_probe_source_address(
    router: &Router<'_>,
    interface: &Interface<'_>,
    neighbour: IpAddr,
) -> bool {
    if router.is_on_link(neighbour) {
        return interface.lacks_per_node_ip_in_subnet_of(neighbour);
    }
    let mut own = interface.addresses.iter().filter_map(|it| it.per_node_ip);
    !own.any(|it| it.is_ipv4() == neighbour.is_ipv4())
        && interface_of_gateway(router, neighbour) == Some(interface.name)
}

/// Checks that the address in `leaf` is another host in a subnet of the group's interfaces, or a gateway of one.
fn check_tracked_neighbour(
    router: &Router<'_>,
    tracked: &Block,
    (leaf, address): (&'static Leaf, IpAddr),
    members: &[&Device<'_>],
    findings: &mut Findings,
) {
    if router.has_own_address(address) {
        let reason = "it is an address of this router itself";
        let next_step = "type that of a neighbour, such as the provider's gateway";
        findings.error(tracked.leaf_problem(leaf, reason, next_step));
        return;
    }
    let mut interfaces = members.iter().flat_map(|device| &device.interfaces);
    let subnet = interfaces.clone().find_map(|it| it.subnet_of(address));
    let is_member = |name: &str| interfaces.any(|it| it.name == name);
    match subnet {
        Some(subnet) => check_host_address(tracked, leaf, address, subnet, findings),
        None if interface_of_gateway(router, address).is_some_and(is_member) => {
        }
        None if is_link_local(address) => findings.error(tracked.leaf_problem(
            leaf,
            "a link-local address does not say on which interface it is",
            "use it as the gateway of exactly one shared interface, or type an address in the subnet of one",
        )),
        None => findings.error(tracked.leaf_problem(
            leaf,
            "no shared interface of the group has a subnet with it",
            "type the address of a neighbour there: others cannot be probed by ARP or Neighbor Discovery",
        )),
    }
}

/// Warns if all tracking weights together are too small to overcome the nodes' priority difference.
fn warn_if_penalties_too_small(group: &Block, members: &[&Device<'_>], findings: &mut Findings) {
    let weight =
        |(block, leaf): (&Block, _)| block.get_if_valid(leaf).map(|weight: u8| u32::from(weight));
    // An invalid weight has already been reported.
    let Some(sum) = entries_with_priority_penalty(group)
        .map(weight)
        .sum::<Option<u32>>()
    else {
        return;
    };
    let priority = |device: &&Device<'_>| device.vrrp?.get_if_valid::<u8>(&VRRP_PRIORITY);
    let priorities = members.iter().filter_map(priority);
    let lowest = priorities.clone().min().unwrap_or_default();
    let highest = priorities.max().unwrap_or_default();
    let difference = u32::from(highest.saturating_sub(lowest));
    if let Some((first, _)) = entries_with_priority_penalty(group).next()
        && sum <= difference
    {
        let reason = format!(
            "all weights together are {sum}, and the priorities of the nodes differ by {difference}: \
                 tracking can never cause a switchover"
        );
        let next_step = "give the neighbours more weight than that";
        findings.add_warning(first.block_problem(reason, next_step));
    }
}
