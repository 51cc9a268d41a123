//! Compiles this node's multicast plan.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use config::valid::{self, Authority, IgmpMldInterface, Pim, Router};
use forwarding::model::plan::{Interface, Topology};
use ipnet::IpNet;
use multicast::{Family, GroupRangePolicy, Link, LinkPlan, PimPlan, Plan};
use types::Giid;
use wire::membership::MessageBuilder;

use super::policy;

pub fn compile(authority: &Authority, router: &Router, topology: &Topology) -> Plan {
    let memberships = router.igmp_mld_interfaces.iter();
    let links =
        memberships.filter_map(|it| Some(igmp_or_mld_link_plan(it, topology.by_giid(it.giid)?)));
    let interfaces = topology.interfaces.iter();
    let tenants = interfaces.filter_map(|it| Some((it.plan.giid, it.plan.tenant.clone()?)));
    let mut plan = Plan {
        links: links.collect(),
        pim: pim_settings(router).map(|pim| PimPlan {
            interfaces: pim.interfaces.iter().map(|it| it.giid).collect(),
            ssm_ranges: pim.ssm_ranges.clone(),
            stale_route_hold_time: pim.stale_route_hold_time,
        }),
        interface_tenants: tenants.collect(),
        unicast_policy: Arc::clone(&topology.plan.policy),
        ..Plan::default()
    };
    for from in &authority.services {
        for prefix in from
            .addresses
            .iter()
            .copied()
            .filter(valid::is_multicast_prefix)
        {
            plan.group_range_policies
                .insert(prefix, multicast_service(from));
        }
    }
    plan
}

/// Whether `interface` has IGMP, MLD or PIM.
pub(super) fn is_enabled(router: &Router, interface: Giid) -> bool {
    let mut memberships = router.igmp_mld_interfaces.iter();
    memberships.any(|it| it.giid == interface)
        || pim_settings(router)
            .is_some_and(|pim| pim.interfaces.iter().any(|it| it.giid == interface))
}

pub fn pim_settings(router: &Router) -> Option<&Pim> {
    router.protocols.as_ref()?.pim.as_ref()
}

fn multicast_service(from: &valid::Service) -> GroupRangePolicy {
    GroupRangePolicy {
        name: from.name.clone(),
        allowed_protocols_and_ports: policy::compile_transports(&from.transports),
        sender_access: policy::access_list(from, &from.multicast_senders),
        receiver_access: policy::access_list(from, &from.access_policies),
    }
}

fn igmp_or_mld_link_plan(from: &IgmpMldInterface, interface: &Interface) -> (Link, LinkPlan) {
    let addresses = interface.plan.addresses.iter().filter(|it| match it.ip {
        IpAddr::V4(_) => !from.is_ipv6,
        IpAddr::V6(ip) => from.is_ipv6 && ip.is_unicast_link_local(),
    });
    let (fallback, subnets): (IpAddr, Vec<IpNet>) = if from.is_ipv6 {
        let ip = interface.mac.link_local().into();
        (ip, IpNet::new(ip, 10).into_iter().collect())
    } else {
        let all = addresses.clone();
        let subnets = all.flat_map(|it| IpNet::new(it.ip, it.prefix_len));
        (Ipv4Addr::UNSPECIFIED.into(), subnets.collect())
    };
    let first = addresses.copied().next();
    let ip = first.map_or(fallback, |it| it.ip);
    let own = if interface.plan.shared {
        first.and_then(|it| it.utility).unwrap_or(fallback)
    } else {
        ip
    };
    let plan = LinkPlan {
        is_proxy_upstream: from.is_proxy_upstream,
        uses_igmpv2_or_mldv1: from.uses_igmpv2_or_mldv1,
        query_interval: from.query_interval,
        active_node_message_builder: MessageBuilder {
            mac: interface.source_mac_for_forwarding(ip),
            ip,
        },
        standby_node_message_builder: MessageBuilder {
            mac: interface.mac,
            ip: own,
        },
        subnets,
    };
    ((from.giid, Family::of(ip)), plan)
}
