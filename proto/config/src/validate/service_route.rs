//! Validates that each service-route has a delivery method that works on both nodes, and that those of a service fit
//! together.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::gateway::{check_on_link_gateway, is_host_prefix, is_link_local};
use super::subnet_reference::dnat_target;
use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED};
use crate::schema::host_service::{HOST_SERVICE, PER_ADDRESS_HOST_SERVICE};
use crate::schema::interface::{GATEWAY, GATEWAY_ON_LINK, INTERFACE_SECURITY_POLICY};
use crate::schema::nat::BIDIRECTIONAL_NAT;
use crate::schema::routing::HOP_INTERFACE;
use crate::schema::service_route::{
    DNAT_ADDRESS, GATEWAY_IP, HOP_NODE, NEXT_HOP, NEXT_HOP_NAT_POOL, ROUTE_PATH_LABEL,
    ROUTE_PRIORITY, ROUTE_TENANT, SERVICE_NAME, SERVICE_ROUTE, SERVICE_ROUTE_PEER,
    USE_LEARNED_ROUTES,
};
use crate::schema::tunnel::TUNNEL;

pub(super) fn check_service_routes(
    authority: &Block,
    router: &Router<'_>,
    findings: &mut Findings,
) {
    let services: BTreeMap<&str, &Block> = authority
        .blocks(&SERVICE)
        .map(|service| (service.key(), service))
        .collect();
    let mut delivered: BTreeMap<&str, Vec<&Block>> = BTreeMap::new();
    let mut egress_interfaces: Vec<&Block> = Vec::new();
    for route in router.block.blocks(&SERVICE_ROUTE) {
        check_single_forwarding_method(route, findings);
        let mut service = None;
        if let Some(word) = route.first_value(&SERVICE_NAME) {
            service = services.get(word.text.as_str()).copied();
            if service.is_none() {
                findings.add_error_with(|| {
                    let known = services.keys().copied();
                    route.unknown_reference(&SERVICE_NAME, "service", known)
                });
            }
            delivered.entry(&word.text).or_default().push(route);
        }
        egress_interfaces.extend(check_next_hops(router, route, service, findings));
    }
    for (name, service) in services {
        if let Some(routes) = delivered.get(name) {
            check_peers_beside_other_routes(routes, findings);
            check_routes_sharing_a_service(routes, findings);
            check_address_families(router, routes, service, findings);
        }
        let enabled = service.is_true(&SERVICE_ENABLED);
        if enabled
            && !delivered.contains_key(name)
            && !super::service::is_deny_only_service(service)
            && !super::multicast::is_multicast_service(router, service)
        {
            let reason = format!(
                "no service-route delivers service {name}, so its packets are dropped here"
            );
            let next_step = "add a service-route with this service-name";
            findings.add_warning(router.block.block_problem(reason, next_step));
        }
    }
    warn_of_unused_gateways(router, &egress_interfaces, findings);
}

/// Checks a service that has a route with peers and another way of delivery.
fn check_peers_beside_other_routes(routes: &[&Block], findings: &mut Findings) {
    let mut with_peers = routes.iter().filter(|it| has_peers(it));
    let first = with_peers.next();
    let Some(first) = first.filter(|it| routes.len() > 1 || delivers_locally(it)) else {
        return;
    };
    let priority = |route: &Block| route.get_if_valid::<u32>(&ROUTE_PRIORITY);
    for route in with_peers.filter(|it| priority(it) != priority(first)) {
        let reason = format!(
            "service-route {} delivers this service by peers, with another priority",
            first.key()
        );
        let next_step = "list the peers in one route, the preferred one first";
        findings.error(route.block_problem(reason, next_step));
    }
    for route in routes.iter().filter(|it| delivers_locally(it)) {
        if route.has(&DNAT_ADDRESS) {
            let reason = "a service with peers cannot translate its destination";
            let next_step = "use a separate service for the nat-target";
            findings.error(route.leaf_problem(&DNAT_ADDRESS, reason, next_step));
        }
        for leaf in [&ROUTE_TENANT, &ROUTE_PATH_LABEL] {
            if route.has(leaf) && has_peers(route) && has_next_hop_or_nat_target(route) {
                let next_step = "move the peers to a service-route of their own";
                findings.error(route.leaf_problem(leaf, "it does not apply to peers", next_step));
            }
        }
    }
}

/// Whether the service of `route` has both peers and a local route on this router, which priorities then order.
pub(super) fn has_peers_and_local_route(router: &Router<'_>, route: &Block) -> bool {
    let service = route.first_value(&SERVICE_NAME).map(|it| &it.text);
    let of_service = || {
        let all = router.block.blocks(&SERVICE_ROUTE);
        all.filter(|it| it.first_value(&SERVICE_NAME).map(|it| &it.text) == service)
    };
    of_service().any(has_peers) && of_service().any(delivers_locally)
}

fn has_peers(route: &Block) -> bool {
    route.block(&SERVICE_ROUTE_PEER).is_some()
}

/// Whether a service-route delivers by other means than peers, which it may have as well.
fn delivers_locally(route: &Block) -> bool {
    !has_peers(route) || route.is_true(&USE_LEARNED_ROUTES) || route.block(&NEXT_HOP).is_some()
}

/// Checks that, if a service has several local routes, each has next-hops or a NAT target.
fn check_routes_sharing_a_service(routes: &[&Block], findings: &mut Findings) {
    let mut local = routes.iter().filter(|it| delivers_locally(it));
    let Some(first) = local.next() else { return };
    for route in local {
        if !(has_next_hop_or_nat_target(first) && has_next_hop_or_nat_target(route)) {
            let reason = format!(
                "service-route {} delivers this service already",
                first.key()
            );
            let next_step = "give each route a next-hop or a nat-target, or keep one route";
            findings.error(route.leaf_problem(&SERVICE_NAME, reason, next_step));
        }
    }
}

/// Whether a service-route has next-hops or a NAT target, instead of forwarding by the FIB or to peers.
pub(super) fn has_next_hop_or_nat_target(route: &Block) -> bool {
    route.has(&DNAT_ADDRESS) || route.block(&NEXT_HOP).is_some()
}

fn check_single_forwarding_method(route: &Block, findings: &mut Findings) {
    let learned = route.is_true(&USE_LEARNED_ROUTES);
    let hops = route.block(&NEXT_HOP).is_some();
    let methods = [
        (learned, "use-learned-routes"),
        (hops, "next-hop"),
        (!delivers_locally(route), "peer"),
        (route.has(&DNAT_ADDRESS) && !learned && !hops, "nat-target"),
    ];
    let mut methods = methods
        .into_iter()
        .filter_map(|(is, method)| is.then_some(method));
    match (methods.next(), methods.next()) {
        (Some(one), Some(other)) => findings.error(route.block_problem(
            format!("it has two delivery methods: {one} and {other}"),
            "keep one of the two",
        )),
        (None, _) => findings.error(route.block_problem(
            "it has no delivery method",
            "add next-hop with a node and an interface, a nat-target or a peer, or set use-learned-routes true",
        )),
        (Some(_), None) => {}
    }
}

/// Checks each next-hop of `route`, and returns the blocks of their egress interfaces.
fn check_next_hops<'a>(
    router: &Router<'a>,
    route: &Block,
    service: Option<&Block>,
    findings: &mut Findings,
) -> Vec<&'a Block> {
    let mut egress_interfaces = Vec::new();
    let hops: Vec<&Block> = route.blocks(&NEXT_HOP).collect();
    for hop in &hops {
        let interface = match router.named_interface(hop, &HOP_NODE, &HOP_INTERFACE) {
            Ok(interface) => interface,
            Err(problem) => {
                findings.error(problem);
                continue;
            }
        };
        check_gateway(router, hop, interface, findings);
        if let Some(service) = service {
            check_gateway_family(hop, service, findings);
            warn_of_missing_gateway(route, hop, interface, service, findings);
        }
        if let Some(half) = router.counterpart_interface(interface) {
            check_peer_node_has_next_hop(hop, half, &hops, findings);
        }
        egress_interfaces.push(interface.block);
    }
    egress_interfaces
}

fn check_gateway(
    router: &Router<'_>,
    hop: &Block,
    interface: &Interface<'_>,
    findings: &mut Findings,
) {
    let Some(gateway) = hop.get_if_valid(&GATEWAY_IP) else {
        return;
    };
    if interface.has_own_address(gateway) {
        let reason = "it is an address of the interface itself";
        let next_step = "type the neighbour's address";
        findings.error(hop.leaf_problem(&GATEWAY_IP, reason, next_step));
    } else if interface.subnet_of(gateway).is_none() {
        if hop.is_true(&GATEWAY_ON_LINK) || needs_no_gateway_on_link_flag(interface, gateway) {
            check_on_link_gateway(router, interface, (hop, &GATEWAY_IP), gateway, findings);
        } else {
            let reason = format!("it is in no subnet of {}", interface.name);
            let next_step = "type the address of a neighbour in one, or set gateway-on-link true";
            findings.error(hop.leaf_problem(&GATEWAY_IP, reason, next_step));
        }
    }
}

/// Whether a `gateway` outside the subnets of `interface` needs no `gateway-on-link`: it is link-local, it is the
/// interface's own gateway, or the interface has a /32 or /128 address.
fn needs_no_gateway_on_link_flag(interface: &Interface<'_>, gateway: IpAddr) -> bool {
    let lacks_room = |it: IpNet| it.addr().is_ipv4() == gateway.is_ipv4() && is_host_prefix(it);
    let mut addresses = interface.addresses.iter();
    is_link_local(gateway)
        || addresses.any(|it| it.gateway == Some(gateway) || it.subnet.is_some_and(lacks_room))
}

/// Warns if a next-hop has no gateway although the service has destinations beyond its link.
fn warn_of_missing_gateway(
    route: &Block,
    hop: &Block,
    interface: &Interface<'_>,
    service: &Block,
    findings: &mut Findings,
) {
    if interface.is_host_veth
        || interface.is_tunnel
        || service.get_if_valid(&SERVICE_ENABLED) == Some(false)
    {
        return;
    }
    let destinations: Vec<IpNet> = match dnat_target(route) {
        Some(target) if target.is_unspecified() => return,
        Some(target) => vec![target.into()],
        None => service.get_all_if_valid(&SERVICE_ADDRESS),
    };
    let is_unreachable = |prefix: &&IpNet| {
        let v4 = prefix.addr().is_ipv4();
        let gateways = interface.addresses.iter().filter_map(|it| it.gateway);
        let mut gateways = gateways.chain(hop.get_if_valid(&GATEWAY_IP));
        let mut subnets = interface.addresses.iter().filter_map(|it| it.subnet);
        let has_gateway = gateways.any(|it| it.is_ipv4() == v4)
            || super::uplink::leases_address(interface.block, v4);
        has_address_family(interface, v4)
            && !has_gateway
            && !prefix.addr().is_multicast()
            && !subnets.any(|it| it.contains(*prefix))
    };
    if let Some(prefix) = destinations.iter().find(is_unreachable) {
        findings.add_warning(hop.block_problem(
            format!(
                "{} has no gateway for {prefix}, so service {} reaches only hosts on that link",
                interface.name,
                service.key()
            ),
            "add a gateway to the interface's address, or a gateway-ip to this next-hop",
        ));
    }
}

/// Checks that each route of `service` can carry one of its address families, and that each family has a route.
fn check_address_families(
    router: &Router<'_>,
    service_routes: &[&Block],
    service: &Block,
    findings: &mut Findings,
) {
    let prefixes: Vec<IpNet> = service.get_all_if_valid(&SERVICE_ADDRESS);
    let offers = |route: &Block, v4| match dnat_target(route) {
        Some(target) => target.is_ipv4() == v4,
        None => prefixes.iter().any(|prefix| prefix.addr().is_ipv4() == v4),
    };
    let hops: Vec<_> = service_routes
        .iter()
        .flat_map(|route| route.blocks(&NEXT_HOP).map(move |hop| (*route, hop)))
        .filter_map(|(route, hop)| {
            let interface = router.named_interface(hop, &HOP_NODE, &HOP_INTERFACE);
            Some((route, hop, interface.ok()?))
        })
        .collect();
    for (v4, family) in [(true, "IPv4"), (false, "IPv6")] {
        let has_route = service_routes.len() > 1
            && hops
                .iter()
                .any(|(_, _, it)| it.is_tunnel || has_address_family(it, v4));
        for (route, hop, interface) in &hops {
            let is_single_stack =
                has_route && offers(route, !v4) && has_address_family(interface, !v4);
            if offers(route, v4)
                && !interface.is_tunnel
                && !has_address_family(interface, v4)
                && !is_single_stack
            {
                findings.error(hop.block_problem(
                    format!(
                        "service {} offers {family}, and {} has no {family} address",
                        service.key(),
                        interface.name
                    ),
                    format!("add an {family} address to the interface, or take another interface"),
                ));
            }
        }
    }
}

/// Whether the interface has an address of this family, or gets one from a provider.
pub(super) fn has_address_family(interface: &Interface<'_>, v4: bool) -> bool {
    super::uplink::leases_address(interface.block, v4)
        || interface.has_static_address_of_family(v4)
        || !v4 && interface.has_delegated_address()
}

fn check_gateway_family(hop: &Block, service: &Block, findings: &mut Findings) {
    let prefixes: Vec<IpNet> = service.get_all_if_valid(&SERVICE_ADDRESS);
    if let Some(gateway) = hop.get_if_valid::<IpAddr>(&GATEWAY_IP)
        && !prefixes.is_empty()
        && prefixes
            .iter()
            .all(|it| it.addr().is_ipv4() != gateway.is_ipv4())
    {
        let family = if gateway.is_ipv4() { "IPv4" } else { "IPv6" };
        let reason = format!("service {} offers no {family}", service.key());
        let next_step = "type a gateway of the service's family, or leave it out";
        findings.error(hop.leaf_problem(&GATEWAY_IP, reason, next_step));
    }
}

/// Checks that the other node has an equivalent next-hop, which it needs after a failover.
fn check_peer_node_has_next_hop(
    hop: &Block,
    half: &Interface<'_>,
    hops: &[&Block],
    findings: &mut Findings,
) {
    let names_half = |other: &&&Block| {
        let is = |leaf, name: &str| other.leaf_values(leaf).any(|word| word.text == name);
        is(&HOP_NODE, half.node) && is(&HOP_INTERFACE, half.name)
    };
    match hops.iter().find(names_half) {
        None => findings.error(hop.block_problem(
            format!("after a failover node {} would have no next-hop", half.node),
            format!("add next-hop {} {}", half.node, half.name),
        )),
        Some(other) => {
            for leaf in [&GATEWAY_IP, &NEXT_HOP_NAT_POOL] {
                if !crate::value::has_same_value(hop, other, leaf) {
                    let reason =
                        format!("the next-hop of node {} has a different value", half.node);
                    let next_step = "type the same for both halves of a shared interface";
                    findings.error(hop.leaf_problem(leaf, reason, next_step));
                }
            }
        }
    }
}

fn warn_of_unused_gateways(
    router: &Router<'_>,
    egress_interfaces: &[&Block],
    findings: &mut Findings,
) {
    let egress_paths: BTreeSet<&str> = egress_interfaces.iter().map(|it| &*it.path).collect();
    // Replies of inbound sessions use the gateway.
    let mut service_routes = router.block.blocks(&SERVICE_ROUTE);
    let has_inbound_nat = service_routes.any(|it| it.has(&DNAT_ADDRESS))
        || router
            .interfaces()
            .any(|it| it.block.block(&BIDIRECTIONAL_NAT).is_some());
    for interface in router.interfaces() {
        let has_peers = interface.block.has(&INTERFACE_SECURITY_POLICY);
        let used = has_peers
            || has_inbound_nat
            || interface.is_host_veth
            || router.block.block(&TUNNEL).is_some()
            || interface.block.block(&HOST_SERVICE).is_some()
            || interface
                .addresses
                .iter()
                .any(|it| it.block.block(&PER_ADDRESS_HOST_SERVICE).is_some())
            || egress_paths.contains(interface.block.path.as_str());
        for address in &interface.addresses {
            if !used && address.gateway.is_some() {
                let reason =
                    "it has no effect: no service-route has a next-hop through this interface";
                let next_step = "add a next-hop or a static-route, or remove the gateway";
                findings.add_warning(address.block.leaf_problem(&GATEWAY, reason, next_step));
            }
        }
    }
}
