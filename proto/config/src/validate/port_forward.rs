//! Validates port forwards: each has a usable target, and no two match the same packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::nat::{AddressPurpose, NatPrefixes, TakenAddresses, is_unicast, taken_addresses};
use super::references::{describe_entry, resolve_reference};
use super::service::{ProtocolPorts, matched_ports};
use super::service_route::has_family;
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::InvalidValue;
use crate::schema::authority::{SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED};
use crate::schema::nat::{INTERFACE_ADDRESS, NAT_TARGET, PORT_TARGET};
use crate::schema::router::{SERVICE_NAME, SERVICE_ROUTE};
use crate::valid::TransportProtocol;

/// The public address on which a port forward receives packets.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum PublicAddress<'a> {
    Prefix(IpNet),
    /// The address that the interface with this name leases by DHCP.
    Lease(&'a str),
}

/// Checks a router's port forwards. `mapped` has the public prefixes of its 1:1 NAT mappings.
pub(super) fn check_port_forwards(
    authority: &Block,
    router: &Router<'_>,
    mapped: &NatPrefixes<'_>,
    findings: &mut Findings,
) {
    let taken = taken_addresses(router);
    let mut services: BTreeMap<&str, (&Block, Vec<&Block>)> = BTreeMap::new();
    for route in router.block.blocks(&SERVICE_ROUTE) {
        if let Some(service) = resolve_reference(route, &SERVICE_NAME, (authority, &SERVICE)) {
            check_nat_target(route, service, &taken, findings);
            services
                .entry(service.key())
                .or_insert((service, Vec::new()))
                .1
                .push(route);
        }
    }
    let mut forwarded = Vec::new();
    for (service, routes) in services
        .values()
        .filter(|(it, _)| it.is_true(&SERVICE_ENABLED))
    {
        let is_forward = routes.iter().any(|it| it.has(&NAT_TARGET));
        check_not_in_mapping(service, is_forward, mapped, findings);
        if is_forward {
            let transports = matched_ports(service);
            for public in public_addresses(router, service, routes, findings) {
                forwarded.extend(transports.iter().map(|claim| (public, *claim, *service)));
                if let PublicAddress::Prefix(prefix) = public
                    && prefix.network() == prefix.broadcast()
                    && let Some((usage @ (AddressPurpose::Utility | AddressPurpose::Broadcast), _)) =
                        taken.get(&prefix.addr())
                {
                    findings.error(service.block_problem(
                        format!("{} is {}", prefix.addr(), usage.as_str()),
                        "forward ports of an address that moves with the active role",
                    ));
                }
            }
        }
    }
    check_overlaps(forwarded, findings);
}

fn check_nat_target(
    route: &Block,
    service: &Block,
    taken: &TakenAddresses<'_>,
    findings: &mut Findings,
) {
    if !route.has(&NAT_TARGET) && (route.has(&PORT_TARGET) || service.has(&INTERFACE_ADDRESS)) {
        findings.error(route.block_problem(
            "port-target and interface-address need a nat-target",
            "add nat-target with the server's address",
        ));
    }
    if let Some(target) = route.peek::<IpAddr>(&NAT_TARGET)
        && (!is_unicast(target.into())
            || taken
                .get(&target)
                .is_some_and(|(usage, _)| *usage != AddressPurpose::Gateway))
    {
        let reason = "it is not the address of another host";
        let next_step = "type the server's address";
        findings.error(route.leaf_problem(&NAT_TARGET, reason, next_step));
    }
    let has_ports = |claim: &Option<ProtocolPorts>| {
        matches!(
            claim,
            Some((TransportProtocol::Tcp | TransportProtocol::Udp, ..))
        )
    };
    if route.has(&PORT_TARGET) && !matched_ports(service).iter().all(has_ports) {
        let reason = format!(
            "{} includes protocols without ports",
            describe_entry(service)
        );
        let next_step = "limit the service to transport tcp or udp";
        findings.error(route.leaf_problem(&PORT_TARGET, reason, next_step));
    }
}

/// Reports service addresses inside the public prefix of a 1:1 NAT mapping, which translates packets before any service
/// can match them.
fn check_not_in_mapping(
    service: &Block,
    is_forward: bool,
    mapped: &NatPrefixes<'_>,
    findings: &mut Findings,
) {
    for prefix in service.peek_all::<IpNet>(&SERVICE_ADDRESS) {
        if let Some((_, other)) = mapped
            .overlapping(prefix)
            .filter(|(remote, _)| remote.contains(&prefix))
        {
            let problem = service.block_problem(
                format!(
                    "{} translates {prefix} before any service matches",
                    describe_entry(other)
                ),
                "name the local address in the service",
            );
            if is_forward {
                findings.error(problem);
            } else {
                findings.warning(problem);
            }
        }
    }
}

/// Returns the public addresses of a port-forwarded service. Checks that each has a NAT target of its address family,
/// and each target an address.
fn public_addresses<'a>(
    router: &Router<'a>,
    service: &Block,
    deliveries: &[&Block],
    findings: &mut Findings,
) -> BTreeSet<PublicAddress<'a>> {
    let target = |route: &Block| route.peek::<IpAddr>(&NAT_TARGET);
    let is_served = |v4| {
        deliveries
            .iter()
            .any(|it| target(it).is_none_or(|ip| ip.is_ipv4() == v4))
    };
    let is_ipv4 =
        |public: &PublicAddress<'_>| !matches!(public, PublicAddress::Prefix(IpNet::V6(_)));
    let mut all = BTreeSet::new();
    for prefix in service.peek_all::<IpNet>(&SERVICE_ADDRESS) {
        all.insert(PublicAddress::Prefix(prefix));
        if !is_served(prefix.addr().is_ipv4()) {
            findings.error(service.block_problem(
                format!("no nat-target has the address family of {prefix}"),
                "add a service-route for it, or remove the address",
            ));
        }
    }
    for word in service.leaf_values(&INTERFACE_ADDRESS) {
        let halves: Vec<_> = router
            .nodes
            .iter()
            .filter_map(|node| node.interface(&word.text))
            .collect();
        if halves.is_empty() {
            let fault = InvalidValue::new(
                format!(
                    "router {} has no network-interface of this name",
                    router.block.key()
                ),
                "type the name of the uplink",
            );
            findings.error(service.invalid_value(&INTERFACE_ADDRESS, word, fault));
            return all;
        }
        for interface in halves {
            let addresses = interface.addresses.iter().filter_map(|it| it.ip);
            let is_leased = has_family(interface, true) && addresses.clone().all(|ip| ip.is_ipv6());
            all.extend(addresses.map(|ip| PublicAddress::Prefix(ip.into())));
            all.extend(is_leased.then_some(PublicAddress::Lease(interface.name)));
        }
    }
    all.retain(|it| is_served(is_ipv4(it)));
    for route in deliveries {
        if target(route).is_some_and(|ip| all.iter().all(|it| is_ipv4(it) != ip.is_ipv4())) {
            let reason = format!("{} has no address of this family", describe_entry(service));
            let next_step = "NAT does not translate between IPv4 and IPv6";
            findings.error(route.leaf_problem(&NAT_TARGET, reason, next_step));
        }
    }
    all
}

/// Checks that the forwarded port ranges on each public address are disjoint. A forward of all ports may coexist with
/// them, and gets the remaining ports.
fn check_overlaps(
    mut all: Vec<(PublicAddress<'_>, Option<ProtocolPorts>, &Block)>,
    findings: &mut Findings,
) {
    all.sort_by_key(|(public, claim, service)| (*public, *claim, service.at));
    let mut highest: BTreeMap<_, (u16, &Block)> = BTreeMap::new();
    for (public, claim, service) in all {
        let (first, last) = claim.map_or((0, u16::MAX), |(_, first, last)| (first, last));
        let class = (public, claim.map(|(protocol, ..)| protocol), first == 0);
        let (end, other) = highest.entry(class).or_insert((last, service));
        if first <= *end && other.key() != service.key() {
            let ports = if first == 0 {
                "all ports".to_owned()
            } else {
                format!("port {first}")
            };
            let address = match public {
                PublicAddress::Prefix(prefix) => prefix.to_string(),
                PublicAddress::Lease(name) => name.to_owned(),
            };
            findings.error(service.block_problem(
                format!(
                    "{} forwards {ports} of {address} already",
                    describe_entry(other)
                ),
                "give the two forwards different ports or addresses",
            ));
        }
        if last > *end {
            (*end, *other) = (last, service);
        }
    }
}
