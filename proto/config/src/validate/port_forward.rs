//! Validates port forwards: each has a usable target, and no two match the same packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::nat::{AddressPurpose, AddressesInUse, NatPrefixes, addresses_in_use, is_unicast};
use super::references::{describe_entry, resolve_reference};
use super::service::{ProtocolPorts, matched_protocols_and_ports};
use super::service_route::has_address_family;
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::InvalidValue;
use crate::schema::authority::{
    ACCESS_POLICY, PORT_FORWARD_INTERFACE, SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED,
};
use crate::schema::service_route::{DNAT_ADDRESS, DNAT_PORT, SERVICE_NAME, SERVICE_ROUTE};
use crate::valid::TransportProtocol;

/// The public address on which a port forward receives packets.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum PublicAddress<'a> {
    Prefix(IpNet),
    /// The address that the interface with this name gets from a provider.
    Lease {
        interface: &'a str,
        is_ipv4: bool,
    },
}

/// Checks a router's port forwards. `mapped` has the public prefixes of its 1:1 NAT mappings.
pub(super) fn check_port_forwards(
    authority: &Block,
    router: &Router<'_>,
    mapped: &NatPrefixes<'_>,
    findings: &mut Findings,
) {
    let taken = addresses_in_use(router);
    let mut services: BTreeMap<&str, (&Block, Vec<&Block>)> = BTreeMap::new();
    for route in router.block.blocks(&SERVICE_ROUTE) {
        if let Some(service) = resolve_reference(route, &SERVICE_NAME, (authority, &SERVICE)) {
            check_dnat_target(route, service, &taken, findings);
            let entry = services.entry(service.key());
            entry.or_insert((service, Vec::new())).1.push(route);
        }
    }
    let mut forwarded = Vec::new();
    let services = services.values();
    for (service, routes) in services.filter(|(it, _)| it.is_true(&SERVICE_ENABLED)) {
        let is_forward = routes.iter().any(|it| it.has(&DNAT_ADDRESS));
        reject_bidirectional_nat_overlap(service, is_forward, mapped, findings);
        if is_forward {
            let transports = matched_protocols_and_ports(service);
            for public in public_addresses(router, service, routes, findings) {
                forwarded.extend(transports.iter().map(|range| (public, *range, *service)));
                if let PublicAddress::Prefix(prefix) = public
                    && prefix.network() == prefix.broadcast()
                    && let Some((usage @ (AddressPurpose::Utility | AddressPurpose::Broadcast), _)) =
                        taken.get(&prefix.addr())
                {
                    let reason = format!("{} is {}", prefix.addr(), usage.as_str());
                    let next_step = "forward ports of an address that moves with the active role";
                    findings.error(service.block_problem(reason, next_step));
                }
            }
        }
    }
    super::tunnel_ports::check_tunnel_ports(router, &forwarded, findings);
    check_port_range_overlaps(forwarded, findings);
}

fn check_dnat_target(
    route: &Block,
    service: &Block,
    taken: &AddressesInUse<'_>,
    findings: &mut Findings,
) {
    if !route.has(&DNAT_ADDRESS) && (route.has(&DNAT_PORT) || service.has(&PORT_FORWARD_INTERFACE))
    {
        let reason = "port-target and interface-address need a nat-target";
        let next_step = "add nat-target with the server's address";
        findings.error(route.block_problem(reason, next_step));
    }
    if let Some(target) = route.get_if_valid::<IpAddr>(&DNAT_ADDRESS)
        && (!is_unicast(target.into())
            || taken
                .get(&target)
                .is_some_and(|(usage, _)| *usage != AddressPurpose::Gateway))
    {
        let reason = "it is not the address of another host";
        let next_step = "type the server's address";
        findings.error(route.leaf_problem(&DNAT_ADDRESS, reason, next_step));
    }
    let has_ports = |range: &Option<ProtocolPorts>| {
        matches!(
            range,
            Some((TransportProtocol::Tcp | TransportProtocol::Udp, ..))
        )
    };
    if route.has(&DNAT_PORT) && !matched_protocols_and_ports(service).iter().all(has_ports) {
        let reason = format!(
            "{} includes protocols without ports",
            describe_entry(service)
        );
        let next_step = "limit the service to transport tcp or udp";
        findings.error(route.leaf_problem(&DNAT_PORT, reason, next_step));
    }
}

/// Reports service addresses inside the public prefix of a 1:1 NAT mapping, which translates packets before any service
/// can match them.
fn reject_bidirectional_nat_overlap(
    service: &Block,
    is_forward: bool,
    mapped: &NatPrefixes<'_>,
    findings: &mut Findings,
) {
    for prefix in service.get_all_if_valid::<IpNet>(&SERVICE_ADDRESS) {
        if let Some((remote, other)) = mapped.overlapping(prefix)
            && remote.contains(&prefix)
        {
            let problem = service.block_problem(
                format!(
                    "{} translates {prefix} before any service matches",
                    describe_entry(other)
                ),
                "name the local address in the service",
            );
            if is_forward || service.block(&ACCESS_POLICY).is_some() {
                findings.error(problem);
            } else {
                findings.add_warning(problem);
            }
        }
    }
}

/// Returns the public addresses of a port-forwarded service. Checks that each public address has a NAT target of the
/// same IP version, and that each NAT target has such a public address.
fn public_addresses<'a>(
    router: &Router<'a>,
    service: &Block,
    service_routes: &[&Block],
    findings: &mut Findings,
) -> BTreeSet<PublicAddress<'a>> {
    let target = super::subnet_reference::dnat_target;
    let is_served = |v4| {
        service_routes
            .iter()
            .any(|it| target(it).is_none_or(|ip| ip.is_ipv4() == v4))
    };
    let is_ipv4 = |public: &PublicAddress<'_>| {
        !matches!(
            public,
            PublicAddress::Prefix(IpNet::V6(_)) | PublicAddress::Lease { is_ipv4: false, .. }
        )
    };
    let mut all = BTreeSet::new();
    for prefix in service.get_all_if_valid::<IpNet>(&SERVICE_ADDRESS) {
        all.insert(PublicAddress::Prefix(prefix));
        if !is_served(prefix.addr().is_ipv4()) {
            let reason = format!("no nat-target has the address family of {prefix}");
            let next_step = "add a service-route for it, or remove the address";
            findings.error(service.block_problem(reason, next_step));
        }
    }
    for word in service.leaf_values(&PORT_FORWARD_INTERFACE) {
        let nodes = router.nodes.iter();
        let halves: Vec<_> = nodes.filter_map(|it| it.interface(&word.text)).collect();
        if halves.is_empty() {
            let fault = InvalidValue::new(
                format!(
                    "router {} has no network-interface of this name",
                    router.block.key()
                ),
                "type the name of the uplink",
            );
            findings.error(service.invalid_value_problem(&PORT_FORWARD_INTERFACE, word, fault));
            return all;
        }
        for interface in halves {
            let addresses = interface.addresses.iter().filter_map(|it| it.ip);
            all.extend(addresses.map(|ip| PublicAddress::Prefix(ip.into())));
            for is_ipv4 in [true, false] {
                if has_address_family(interface, is_ipv4)
                    && !interface.has_static_address_of_family(is_ipv4)
                {
                    all.insert(PublicAddress::Lease {
                        interface: interface.name,
                        is_ipv4,
                    });
                }
            }
        }
    }
    all.retain(|it| is_served(is_ipv4(it)));
    for route in service_routes {
        if target(route).is_some_and(|ip| all.iter().all(|it| is_ipv4(it) != ip.is_ipv4())) {
            let reason = format!("{} has no address of this family", describe_entry(service));
            let next_step = "NAT does not translate between IPv4 and IPv6";
            findings.error(route.leaf_problem(&DNAT_ADDRESS, reason, next_step));
        }
    }
    all
}

/// Checks that the forwarded port ranges on each public address are disjoint. A forward of all ports may coexist with
/// them, and gets the remaining ports.
fn check_port_range_overlaps(
    mut all: Vec<(PublicAddress<'_>, Option<ProtocolPorts>, &Block)>,
    findings: &mut Findings,
) {
    all.sort_by_key(|(public, range, service)| (*public, *range, service.at));
    let mut highest: BTreeMap<_, (u16, &Block)> = BTreeMap::new();
    for (public, range, service) in all {
        let (first, last) = range.map_or((0, u16::MAX), |(_, first, last)| (first, last));
        let class = (public, range.map(|(protocol, ..)| protocol), first == 0);
        let (end, other) = highest.entry(class).or_insert((last, service));
        if first <= *end && other.key() != service.key() {
            let ports = if first == 0 {
                "all ports".to_owned()
            } else {
                format!("port {first}")
            };
            let address = match public {
                PublicAddress::Prefix(prefix) => prefix.to_string(),
                PublicAddress::Lease { interface, .. } => interface.to_owned(),
            };
            let reason = format!(
                "{} forwards {ports} of {address} too",
                describe_entry(other)
            );
            let next_step = "give the two forwards different ports or addresses";
            findings.error(service.block_problem(reason, next_step));
        }
        if last > *end {
            (*end, *other) = (last, service);
        }
    }
}
