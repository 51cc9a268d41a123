//! Validates the values `subnet:INTERFACE` and `subnet:INTERFACE::ID`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

use super::references::resolve_reference;
use super::service::matched_protocols_and_ports;
use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED};
use crate::schema::dns::{DNS, DNS_RECORD, RECORD_ADDRESS};
use crate::schema::firewall::{ADDRESS_SET, ADDRESS_SET_MEMBER, DESTINATION, FIREWALL, SOURCE};
use crate::schema::nat::NAT_RULE;
use crate::schema::router_advertisement::{RA_DNS_SERVER, RA_OPTIONS};
use crate::schema::service_route::{DNAT_ADDRESS, SERVICE_NAME, SERVICE_ROUTE, SERVICE_ROUTE_PEER};
use crate::schema::{InvalidValue, Kind, Leaf};
use crate::valid::{DelegatedSubnet, SubnetReference};
use crate::value::Value as _;

/// The `nat-target` of `route`. For a host in an interface's subnet, it is the unspecified IPv6 address.
pub(super) fn dnat_target(route: &Block) -> Option<IpAddr> {
    match route.get_if_valid::<SubnetReference>(&DNAT_ADDRESS) {
        Some(_) => Some(Ipv6Addr::UNSPECIFIED.into()),
        None => route.get_if_valid(&DNAT_ADDRESS),
    }
}

pub(super) fn check_subnet_references(
    authority: &Block,
    routers: &[Router<'_>],
    findings: &mut Findings,
) {
    for service in authority.blocks(&SERVICE) {
        check_leaf(routers, service, &SERVICE_ADDRESS, findings);
    }
    for set in authority.blocks(&ADDRESS_SET) {
        check_leaf(routers, set, &ADDRESS_SET_MEMBER, findings);
    }
    let nat_rules = routers.iter().flat_map(|it| it.block.blocks(&NAT_RULE));
    for rule in authority
        .blocks(&FIREWALL)
        .flat_map(Block::children)
        .chain(nat_rules)
    {
        check_leaf(routers, rule, &SOURCE, findings);
        check_leaf(routers, rule, &DESTINATION, findings);
    }
    for router in routers {
        let own = core::slice::from_ref(router);
        for record in router.block.child_or_self(&DNS).blocks(&DNS_RECORD) {
            check_leaf(own, record, &RECORD_ADDRESS, findings);
        }
        for options in router
            .interfaces()
            .filter_map(|it| it.block.block(&RA_OPTIONS))
        {
            check_leaf(own, options, &RA_DNS_SERVER, findings);
        }
        for route in router.block.blocks(&SERVICE_ROUTE) {
            check_leaf(own, route, &DNAT_ADDRESS, findings);
            check_target_is_another_host(router, route, findings);
            check_route_delivers_locally(authority, route, findings);
        }
    }
    check_duplicate_services(authority, routers, findings);
}

/// Checks that each reference in `leaf` can have addresses on one of `routers`.
fn check_leaf(routers: &[Router<'_>], block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
    // The firewall's own checks report its unknown names.
    let checks_name = matches!(leaf.kind, Kind::PrefixOrSubnet | Kind::AddressOrHost);
    for word in block.leaf_values(leaf) {
        let Some(reference) = SubnetReference::read(word.text.trim_start_matches('!')) else {
            continue;
        };
        let (name, nodes) = (
            reference.interface.as_str(),
            routers.iter().flat_map(|it| &it.nodes),
        );
        let mut enabled = nodes.clone().filter_map(|it| it.interface(name)).peekable();
        let is_enabled = enabled.peek().is_some();
        let mut names = nodes.flat_map(Node::configured_interface_names);
        let fault = if checks_name && !is_enabled && !names.any(|it| it == name) {
            InvalidValue::new(
                "there is no network-interface of this name",
                "correct the name",
            )
        } else if is_enabled
            && reference.interface_id.is_some()
            && enabled.all(|it| !it.has_slaac_subnet())
        {
            InvalidValue::new(
                format!("{name} has no IPv6 /64"),
                "add a delegated-subnet to it, or type an address",
            )
        } else {
            continue;
        };
        findings.error(block.invalid_value_problem(leaf, word, fault));
    }
}

fn check_target_is_another_host(router: &Router<'_>, route: &Block, findings: &mut Findings) {
    let Some(host) = route.get_if_valid::<SubnetReference>(&DNAT_ADDRESS) else {
        return;
    };
    let is_delegated = router
        .interfaces()
        .any(|it| it.name == host.interface.as_str() && it.has_delegated_address());
    if is_delegated && host.interface_id == Some(DelegatedSubnet::ROUTER_INTERFACE_ID)
        || configured_prefixes(router, &host)
            .iter()
            .any(|it| router.has_own_address(it.addr()))
    {
        let reason = "it is the router's own address";
        findings.error(route.leaf_problem(&DNAT_ADDRESS, reason, "type the server's interface ID"));
    }
}

fn check_route_delivers_locally(authority: &Block, route: &Block, findings: &mut Findings) {
    if (route.has(&DNAT_ADDRESS) || route.block(&SERVICE_ROUTE_PEER).is_some())
        && let Some(service) = resolve_reference(route, &SERVICE_NAME, (authority, &SERVICE))
        && let Some(reference) = service.subnet_references(&SERVICE_ADDRESS).first()
    {
        let reason =
            format!("its service has the address {reference}, which is on this router's own link");
        let next_step = "use prefixes for a peer, and interface-address for a port forward";
        findings.error(route.block_problem(reason, next_step));
    }
}

/// The prefixes that `reference` stands for without any lease.
fn configured_prefixes(router: &Router<'_>, reference: &SubnetReference) -> Vec<IpNet> {
    let named = router
        .nodes
        .iter()
        .filter_map(|it| it.interface(reference.interface.as_str()));
    let addresses = named.flat_map(|it| &it.addresses);
    addresses
        .filter_map(|it| reference.select_from(it.subnet?))
        .collect()
}

#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
enum Destination {
    Prefix(IpNet),
    Subnet(SubnetReference),
}

/// Reports a service that refers to addresses which another service has for the same transport.
fn check_duplicate_services(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    let services = || {
        authority
            .blocks(&SERVICE)
            .filter(|it| it.is_true(&SERVICE_ENABLED))
    };
    if services().all(|it| it.subnet_references(&SERVICE_ADDRESS).is_empty()) {
        return;
    }
    let mut taken = BTreeMap::new();
    for service in services() {
        let prefixes: Vec<IpNet> = service.get_all_if_valid(&SERVICE_ADDRESS);
        for ports in matched_protocols_and_ports(service) {
            taken.extend(
                prefixes
                    .iter()
                    .map(|it| ((Destination::Prefix(*it), ports), service.key())),
            );
        }
    }
    for service in services() {
        let transports = matched_protocols_and_ports(service);
        for reference in service.subnet_references(&SERVICE_ADDRESS) {
            let prefixes = routers
                .iter()
                .flat_map(|it| configured_prefixes(it, &reference));
            let all = prefixes
                .map(Destination::Prefix)
                .chain([Destination::Subnet(reference.clone())]);
            let keys = all.flat_map(|it| transports.iter().map(move |ports| (it.clone(), *ports)));
            let mut owners = keys.map(|key| *taken.entry(key).or_insert(service.key()));
            if let Some(other) = owners.find(|it| *it != service.key()) {
                let reason =
                    format!("service {other} offers {reference} for the same transport already");
                let next_step = "merge the two, or give one of them other addresses or ports";
                findings.error(service.block_problem(reason, next_step));
            }
        }
    }
}
