//! Validates multicast services, IGMP, MLD and PIM.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{
    ACCESS_POLICY, ACCESS_SOURCE, ALLOW_OR_DENY, SERVICE, SERVICE_ADDRESS, SERVICE_DEFAULT_ACCESS,
    SERVICE_ENABLED, TENANT,
};
use crate::schema::multicast::{
    GROUP_RANGE, IGMP, IGMP_INTERFACE, MLD, MLD_INTERFACE, PIM, PIM_INTERFACE, PROXY_UPSTREAM,
    RENDEZVOUS_POINT, RP_ADDRESS, SENDER_ACCESS_POLICY, SSM_RANGE, is_multicast_prefix,
};
use crate::schema::redundancy::{MEMBER, MEMBER_DEVICE, MEMBER_NODE, REDUNDANCY_GROUP};
use crate::schema::routing::{EGRESS_INTERFACE_NODE, HOP_INTERFACE, ROUTER_ID, ROUTING};
use crate::text::parse_prefix;
use crate::valid::{AccessSource, DefaultAccess, Permission, RoutingPlacement};

/// The maximum number of PIM interfaces: Linux has 32 multicast interfaces, and pimd uses one for Register messages.
const MAX_PIM_INTERFACES: usize = 31;

/// An IGMP, MLD or PIM `interface` entry, with the network-interface that it names.
type InterfaceEntry<'a> = (&'a Block, &'a Interface<'a>);

/// Whether `service` has only group addresses and `router` routes multicast, so that it needs no service-route.
pub(super) fn is_multicast_service(router: &Router<'_>, service: &Block) -> bool {
    has_multicast_routing(router)
        && service.has(&SERVICE_ADDRESS)
        && multicast_prefixes(service).count() == service.leaf_values(&SERVICE_ADDRESS).count()
}

fn has_multicast_routing(router: &Router<'_>) -> bool {
    [&IGMP, &MLD, &PIM]
        .into_iter()
        .any(|it| router.block.child_or_self(&ROUTING).block(it).is_some())
}

fn multicast_prefixes(service: &Block) -> impl Iterator<Item = IpNet> {
    let prefixes = service
        .value_texts(&SERVICE_ADDRESS)
        .filter_map(parse_prefix);
    prefixes.filter(is_multicast_prefix)
}

pub(super) fn check_multicast(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    let tenants: BTreeSet<&str> = authority.blocks(&TENANT).map(Block::key).collect();
    for service in authority.blocks(&SERVICE) {
        for rule in service.blocks(&SENDER_ACCESS_POLICY) {
            let tenant = rule
                .get_if_valid::<AccessSource>(&ACCESS_SOURCE)
                .and_then(|it| it.tenant);
            if tenant.is_some_and(|it| !tenants.contains(it.as_str())) {
                findings.add_error_with(|| {
                    rule.unknown_reference(&ACCESS_SOURCE, "tenant", tenants.iter().copied())
                });
            }
            if multicast_prefixes(service).next().is_none() {
                let reason = "the service has no multicast address";
                let next_step = "add a prefix within 224.0.0.0/4 or ff00::/8, or use access-policy";
                findings.error(rule.block_problem(reason, next_step));
            }
        }
    }
    if routers.iter().any(has_multicast_routing) {
        check_services(authority, findings);
    }
    for router in routers {
        check_router(router, findings);
    }
}

fn check_services(authority: &Block, findings: &mut Findings) {
    let mut taken = BTreeMap::new();
    let services = authority.blocks(&SERVICE);
    let enabled = services.filter(|it| it.is_true(&SERVICE_ENABLED));
    for service in enabled.filter(|it| multicast_prefixes(it).next().is_some()) {
        for range in multicast_prefixes(service) {
            let other = taken.insert(range, service.key());
            if let Some(other) = other.filter(|it| *it != service.key()) {
                let reason = format!(
                    "service {other} also has the groups {range}, and a join names no port"
                );
                let next_step = "merge the two, or give one of them other groups";
                findings.error(service.block_problem(reason, next_step));
            }
        }
        if service.get_if_valid(&SERVICE_DEFAULT_ACCESS) != Some(DefaultAccess::Public)
            && !service
                .blocks(&SENDER_ACCESS_POLICY)
                .any(|it| it.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Allow))
        {
            let reason = "it is private and allows no multicast sender";
            let next_step = "add a multicast-sender-policy";
            findings.add_warning(service.block_problem(reason, next_step));
        }
        for rule in service.blocks(&ACCESS_POLICY) {
            if let Some(IpNet::V6(prefix)) = rule
                .get_if_valid::<AccessSource>(&ACCESS_SOURCE)
                .and_then(|it| it.prefix)
                && prefix.prefix_len() > 0
                && !prefix.addr().is_unicast_link_local()
            {
                let reason =
                    "it matches no receiver, because MLD reports come from link-local addresses";
                let next_step = "name the tenant of the receivers' interface";
                if rule.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Deny) {
                    findings.error(rule.block_problem(reason, next_step));
                } else {
                    findings.add_warning(rule.block_problem(reason, next_step));
                }
            }
        }
    }
}

fn check_router(router: &Router<'_>, findings: &mut Findings) {
    let routing = router.block.child_or_self(&ROUTING);
    let [igmp, mld, pim] = [
        (&IGMP, &IGMP_INTERFACE),
        (&MLD, &MLD_INTERFACE),
        (&PIM, &PIM_INTERFACE),
    ]
    .map(|(protocol, list)| {
        resolve_interfaces(
            router,
            routing.child_or_self(protocol).blocks(list),
            findings,
        )
    });
    check_upstreams(router, &igmp, findings);
    check_upstreams(router, &mld, findings);
    for (entry, interface) in igmp
        .iter()
        .filter(|(it, _)| !is_proxy_upstream(it))
        .chain(&pim)
    {
        if !interface.has_static_address_of_family(true) {
            let reason = "the interface has no static IPv4 address";
            let next_step = "add an address to the network-interface";
            findings.error(entry.block_problem(reason, next_step));
        }
    }
    let Some(block) = routing.block(&PIM) else {
        return;
    };
    if !routing.has(&ROUTER_ID) {
        let reason = "FRR needs a router ID";
        let next_step = "set router-id in the routing instance";
        findings.error(block.block_problem(reason, next_step));
    }
    for (entry, interface) in &igmp {
        if is_proxy_upstream(entry) {
            let reason = "the IGMP proxy cannot be combined with PIM";
            let next_step = "remove this entry, or pim";
            findings.error(entry.leaf_problem(&PROXY_UPSTREAM, reason, next_step));
        } else if !pim.iter().any(|(_, it)| it.giid == interface.giid) {
            let reason = "it is not a PIM interface, so it would get no routes";
            let next_step = "add it under pim, with passive true if it has no other router";
            findings.error(entry.block_problem(reason, next_step));
        }
    }
    check_pim_interfaces(router, block, &pim, findings);
    check_rp_and_ssm_ranges(block, findings);
}

fn resolve_interfaces<'a>(
    router: &'a Router<'a>,
    blocks: impl Iterator<Item = &'a Block>,
    findings: &mut Findings,
) -> Vec<InterfaceEntry<'a>> {
    let (mut entries, mut seen) = (Vec::new(), BTreeSet::new());
    for entry in blocks {
        match router.named_interface(entry, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE) {
            Ok(interface) if seen.insert(interface.giid) => entries.push((entry, interface)),
            Ok(_) => findings.error(entry.block_problem(
                "the other node's half of this interface is listed already",
                "keep one entry",
            )),
            Err(problem) => findings.error(problem),
        }
    }
    entries
}

fn is_proxy_upstream(entry: &Block) -> bool {
    entry.is_true(&PROXY_UPSTREAM)
}

fn check_upstreams(router: &Router<'_>, entries: &[InterfaceEntry<'_>], findings: &mut Findings) {
    let second = router.nodes.iter().find_map(|node| {
        entries
            .iter()
            .filter(|(entry, interface)| {
                is_proxy_upstream(entry) && node.interfaces().any(|it| it.giid == interface.giid)
            })
            .nth(1)
    });
    if let Some((entry, _)) = second {
        let reason = "a node can have only one upstream interface";
        let next_step = "keep one, or use PIM";
        findings.error(entry.leaf_problem(&PROXY_UPSTREAM, reason, next_step));
    }
}

fn check_pim_interfaces(
    router: &Router<'_>,
    pim: &Block,
    entries: &[InterfaceEntry<'_>],
    findings: &mut Findings,
) {
    if router.routing_daemon_placement() == Some(RoutingPlacement::Both) {
        let reason = "PIM runs only on the active node";
        findings.error(pim.block_problem(reason, "set ha routing prefer active"));
    }
    if entries.len() > MAX_PIM_INTERFACES {
        let reason = format!("Linux supports at most {MAX_PIM_INTERFACES} PIM interfaces");
        let next_step = "remove some, or use the IGMP proxy";
        findings.error(pim.block_problem(reason, next_step));
    }
    let groups = router.block.blocks(&REDUNDANCY_GROUP);
    let members = groups.skip(1).flat_map(|it| it.blocks(&MEMBER));
    let devices = members.filter_map(|it| {
        router
            .node(&it.get_if_valid::<String>(&MEMBER_NODE)?)?
            .device(&it.get_if_valid::<String>(&MEMBER_DEVICE)?)
    });
    let interfaces = devices.flat_map(|it| &it.interfaces);
    let elsewhere: BTreeSet<_> = interfaces.map(|it| it.giid).collect();
    let is_elsewhere = |(_, it): &&InterfaceEntry<'_>| elsewhere.contains(&it.giid);
    for (entry, _) in entries.iter().filter(is_elsewhere) {
        let reason = "PIM moves with the first redundancy-group, and this interface with another";
        let next_step = "move its device to the first group";
        findings.error(entry.block_problem(reason, next_step));
    }
}

fn check_rp_and_ssm_ranges(pim: &Block, findings: &mut Findings) {
    for entry in pim.blocks(&RENDEZVOUS_POINT).chain(pim.blocks(&SSM_RANGE)) {
        let range = entry.get_if_valid::<IpNet>(&GROUP_RANGE);
        if range.is_some_and(|it| it.addr().is_ipv6() || !is_multicast_prefix(&it)) {
            let reason = "it is not a range of IPv4 groups";
            let next_step = "type a prefix within 224.0.0.0/4";
            findings.error(entry.block_problem(reason, next_step));
        }
    }
    let is_unicast =
        |ip| matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [1..=126 | 128..=223, ..]));
    let entries = pim.blocks(&RENDEZVOUS_POINT);
    for entry in entries.filter(|it| !it.get_if_valid(&RP_ADDRESS).is_none_or(is_unicast)) {
        let reason = "it is not an IPv4 unicast address";
        let next_step = "type the address of the rendezvous point";
        findings.error(entry.leaf_problem(&RP_ADDRESS, reason, next_step));
    }
}
