//! Validates multicast services, IGMP, MLD and PIM.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{
    ACCESS_POLICY, ACCESS_SOURCE, PERMISSION, SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED,
    SERVICE_SCOPE, TENANT,
};
use crate::schema::multicast::{
    GROUP_RANGE, IGMP, IGMP_INTERFACE, MLD, MLD_INTERFACE, PIM, PIM_INTERFACE, RENDEZVOUS_POINT,
    RP_ADDRESS, SENDER_POLICY, SSM_RANGE, UPSTREAM,
};
use crate::schema::router::{HOP_INTERFACE, MEMBER, MEMBER_DEVICE, MEMBER_NODE, REDUNDANCY_GROUP};
use crate::schema::routing::{
    HA, HA_ROUTING, HOP_INTERFACE_NODE, ROUTER_ID, ROUTING, ROUTING_PLACEMENT,
};
use crate::valid::{Permission, RoutingPlacement, Scope, Source, is_group_range};

/// The maximum number of PIM interfaces: Linux has 32 multicast interfaces, and pimd uses one for Register messages.
const MAX_PIM_INTERFACES: usize = 31;

/// An IGMP, MLD or PIM `interface` entry, with the network-interface that it names.
type InterfaceEntry<'a> = (&'a Block, &'a Interface<'a>);

/// Whether `service` has only group addresses and `router` routes multicast, so that it needs no service-route.
pub(super) fn is_routed_by_multicast(router: &Router<'_>, service: &Block) -> bool {
    routes_multicast(router)
        && service.has(&SERVICE_ADDRESS)
        && group_ranges(service).count() == service.leaf_values(&SERVICE_ADDRESS).count()
}

fn routes_multicast(router: &Router<'_>) -> bool {
    [&IGMP, &MLD, &PIM]
        .into_iter()
        .any(|it| router.block.within(&ROUTING).block(it).is_some())
}

fn group_ranges(service: &Block) -> impl Iterator<Item = IpNet> {
    service
        .leaf_values(&SERVICE_ADDRESS)
        .filter_map(|it| crate::text::parse_prefix(&it.text))
        .filter(is_group_range)
}

pub(super) fn check_multicast(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    let tenants: BTreeSet<&str> = authority.blocks(&TENANT).map(Block::key).collect();
    for service in authority.blocks(&SERVICE) {
        for rule in service.blocks(&SENDER_POLICY) {
            if rule
                .peek::<Source>(&ACCESS_SOURCE)
                .and_then(|it| it.tenant)
                .is_some_and(|it| !tenants.contains(it.as_str()))
            {
                findings.error_with(|| {
                    rule.unknown_reference(&ACCESS_SOURCE, "tenant", tenants.iter().copied())
                });
            }
            if group_ranges(service).next().is_none() {
                findings.error(rule.block_problem(
                    "the service has no multicast address",
                    "add a prefix within 224.0.0.0/4 or ff00::/8, or use access-policy",
                ));
            }
        }
    }
    if routers.iter().any(routes_multicast) {
        check_services(authority, findings);
    }
    for router in routers {
        check_router(router, findings);
    }
}

fn check_services(authority: &Block, findings: &mut Findings) {
    let mut taken = BTreeMap::new();
    for service in authority
        .blocks(&SERVICE)
        .filter(|it| it.is_true(&SERVICE_ENABLED) && group_ranges(it).next().is_some())
    {
        for range in group_ranges(service) {
            if let Some(other) = taken
                .insert(range, service.key())
                .filter(|it| *it != service.key())
            {
                findings.error(service.block_problem(
                    format!(
                        "service {other} also has the groups {range}, and a join names no port"
                    ),
                    "merge the two, or give one of them other groups",
                ));
            }
        }
        if service.peek(&SERVICE_SCOPE) == Some(Scope::Private)
            && !service
                .blocks(&SENDER_POLICY)
                .any(|it| it.peek(&PERMISSION) == Some(Permission::Allow))
        {
            findings.warning(service.block_problem(
                "it is private and allows no multicast sender",
                "add a multicast-sender-policy",
            ));
        }
        for rule in service.blocks(&ACCESS_POLICY) {
            if let Some(IpNet::V6(prefix)) =
                rule.peek::<Source>(&ACCESS_SOURCE).and_then(|it| it.prefix)
                && prefix.prefix_len() > 0
                && !prefix.addr().is_unicast_link_local()
            {
                findings.warning(rule.block_problem(
                    "it matches no receiver, because MLD reports come from link-local addresses",
                    "name the tenant of the receivers' interface",
                ));
            }
        }
    }
}

fn check_router(router: &Router<'_>, findings: &mut Findings) {
    let routing = router.block.within(&ROUTING);
    let [igmp, mld, pim] = [
        (&IGMP, &IGMP_INTERFACE),
        (&MLD, &MLD_INTERFACE),
        (&PIM, &PIM_INTERFACE),
    ]
    .map(|(protocol, list)| {
        resolve_interfaces(router, routing.within(protocol).blocks(list), findings)
    });
    check_upstreams(router, &igmp, findings);
    check_upstreams(router, &mld, findings);
    for (entry, interface) in igmp.iter().filter(|(it, _)| !is_upstream(it)).chain(&pim) {
        if !interface.has_address(true) {
            findings.error(entry.block_problem(
                "the interface has no static IPv4 address",
                "add an address to the network-interface",
            ));
        }
    }
    let Some(block) = routing.block(&PIM) else {
        return;
    };
    if !routing.has(&ROUTER_ID) {
        findings.error(block.block_problem(
            "FRR needs a router ID",
            "set router-id in the routing instance",
        ));
    }
    for (entry, interface) in &igmp {
        if is_upstream(entry) {
            let reason = "the IGMP proxy cannot be combined with PIM";
            let next_step = "remove this entry, or pim";
            findings.error(entry.leaf_problem(&UPSTREAM, reason, next_step));
        } else if !pim.iter().any(|(_, it)| it.giid == interface.giid) {
            findings.error(entry.block_problem(
                "it is not a PIM interface, so it would get no routes",
                "add it under pim, with passive true if it has no other router",
            ));
        }
    }
    check_pim_interfaces(router, block, &pim, findings);
    check_pim_ranges(block, findings);
}

fn resolve_interfaces<'a>(
    router: &'a Router<'a>,
    blocks: impl Iterator<Item = &'a Block>,
    findings: &mut Findings,
) -> Vec<InterfaceEntry<'a>> {
    let (mut entries, mut seen) = (Vec::new(), BTreeSet::new());
    for entry in blocks {
        match router.named_interface(entry, &HOP_INTERFACE_NODE, &HOP_INTERFACE) {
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

fn is_upstream(entry: &Block) -> bool {
    entry.is_true(&UPSTREAM)
}

fn check_upstreams(router: &Router<'_>, entries: &[InterfaceEntry<'_>], findings: &mut Findings) {
    let second = router.nodes.iter().find_map(|node| {
        entries
            .iter()
            .filter(|(entry, interface)| {
                is_upstream(entry) && node.interfaces().any(|it| it.giid == interface.giid)
            })
            .nth(1)
    });
    if let Some((entry, _)) = second {
        let reason = "a node can have only one upstream interface";
        let next_step = "keep one, or use PIM";
        findings.error(entry.leaf_problem(&UPSTREAM, reason, next_step));
    }
}

fn check_pim_interfaces(
    router: &Router<'_>,
    pim: &Block,
    entries: &[InterfaceEntry<'_>],
    findings: &mut Findings,
) {
    if router
        .block
        .within(&HA)
        .within(&HA_ROUTING)
        .peek(&ROUTING_PLACEMENT)
        == Some(RoutingPlacement::Both)
    {
        let reason = "PIM runs only on the active node";
        findings.error(pim.block_problem(reason, "set ha routing prefer active"));
    }
    if entries.len() > MAX_PIM_INTERFACES {
        findings.error(pim.block_problem(
            format!("Linux supports at most {MAX_PIM_INTERFACES} PIM interfaces"),
            "remove some, or use the IGMP proxy",
        ));
    }
    let members = router
        .block
        .blocks(&REDUNDANCY_GROUP)
        .skip(1)
        .flat_map(|it| it.blocks(&MEMBER));
    let devices = members.filter_map(|it| {
        router
            .node(&it.peek::<String>(&MEMBER_NODE)?)?
            .device(&it.peek::<String>(&MEMBER_DEVICE)?)
    });
    let elsewhere: BTreeSet<_> = devices
        .flat_map(|it| &it.interfaces)
        .map(|it| it.giid)
        .collect();
    let is_elsewhere = |(_, it): &&InterfaceEntry<'_>| elsewhere.contains(&it.giid);
    for (entry, _) in entries.iter().filter(is_elsewhere) {
        findings.error(entry.block_problem(
            "PIM moves with the first redundancy-group, and this interface with another",
            "move its device to the first group",
        ));
    }
}

fn check_pim_ranges(pim: &Block, findings: &mut Findings) {
    for entry in pim.blocks(&RENDEZVOUS_POINT).chain(pim.blocks(&SSM_RANGE)) {
        if entry
            .peek(&GROUP_RANGE)
            .is_some_and(|it: IpNet| it.addr().is_ipv6() || !is_group_range(&it))
        {
            findings.error(entry.block_problem(
                "it is not a range of IPv4 groups",
                "type a prefix within 224.0.0.0/4",
            ));
        }
    }
    let is_unicast =
        |ip| matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [1..=126 | 128..=223, ..]));
    for entry in pim
        .blocks(&RENDEZVOUS_POINT)
        .filter(|it| !it.peek(&RP_ADDRESS).is_none_or(is_unicast))
    {
        let reason = "it is not an IPv4 unicast address";
        let next_step = "type the address of the rendezvous point";
        findings.error(entry.leaf_problem(&RP_ADDRESS, reason, next_step));
    }
}
