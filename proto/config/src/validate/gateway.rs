//! Validates gateways that are on an interface's link but in none of its subnets, including link-local ones.

use std::net::IpAddr;

use ipnet::IpNet;

use super::address::unusable_address_reason;
use super::service_route::has_address_family;
use super::view::{Interface, Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::routing::HOP_INTERFACE;
use crate::schema::routing::{
    EGRESS_INTERFACE_NODE, NEXT_HOP_INTERFACE, ROUTING, STATIC_NEXT_HOP, STATIC_ROUTE,
};
use crate::schema::service_route::{GATEWAY_IP, HOP_NODE, NEXT_HOP, SERVICE_ROUTE};

pub(super) const fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Whether `subnet` is a /32 or /128, which has no room for a gateway.
pub(super) fn is_host_prefix(subnet: IpNet) -> bool {
    subnet.prefix_len() == subnet.max_prefix_len()
}

/// Checks that `gateway`, the value of `leaf`, can be a neighbour on `interface` without being in a subnet of it.
pub(super) fn check_on_link_gateway(
    router: &Router<'_>,
    interface: &Interface<'_>,
    (block, leaf): (&Block, &'static Leaf),
    gateway: IpAddr,
    findings: &mut Findings,
) {
    let node = router.node(interface.node);
    let mut others = node.into_iter().flat_map(Node::interfaces);
    let holder = others.find(|it| it.name != interface.name && it.subnet_of(gateway).is_some());
    let reason = if let Some(reason) =
        unusable_address_reason(gateway).filter(|_| !is_link_local(gateway))
    {
        reason.to_owned()
    } else if router.has_own_address(gateway) {
        "it is an address of this router itself".to_owned()
    } else if let Some(holder) = holder {
        format!("it is in a subnet of {}", holder.name)
    } else if interface.is_host_veth {
        format!("it is in no subnet of host interface {}", interface.name)
    } else if !has_address_family(interface, gateway.is_ipv4()) {
        format!("{} has no address of its IP version", interface.name)
    } else {
        return;
    };
    let next_step = format!("type the address of a neighbour on {}", interface.name);
    findings.error(block.leaf_problem(leaf, reason, next_step));
}

/// The name of the interface on which the configuration uses `gateway`; `None` unless there is exactly one.
pub(super) fn interface_of_gateway<'a>(router: &Router<'a>, gateway: IpAddr) -> Option<&'a str> {
    let has_it = |it: &&Interface<'_>| it.addresses.iter().any(|it| it.gateway == Some(gateway));
    let service_routes = router.block.blocks(&SERVICE_ROUTE);
    let of_services = service_routes
        .flat_map(|route| route.blocks(&NEXT_HOP))
        .filter(|hop| hop.get_if_valid(&GATEWAY_IP) == Some(gateway))
        .flat_map(|hop| router.named_interface(hop, &HOP_NODE, &HOP_INTERFACE));
    let instances = router.block.blocks(&ROUTING);
    let of_routes = instances
        .flat_map(|routing| routing.blocks(&STATIC_ROUTE))
        .filter(|route| route.get_if_valid(&STATIC_NEXT_HOP) == Some(gateway))
        .flat_map(|route| route.blocks(&NEXT_HOP_INTERFACE))
        .flat_map(|hop| router.named_interface(hop, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE));
    let of_addresses = router.interfaces().filter(has_it);
    let all = of_addresses.chain(of_services).chain(of_routes);
    let mut names = all.map(|it| it.name);
    let first = names.next()?;
    names.all(|name| name == first).then_some(first)
}
