//! Validates the priorities and probes of service-routes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;

use super::nat::is_unicast;
use super::references::{self, resolve_reference};
use super::service_route::{has_next_hop_or_nat_target, has_peers_and_local_route};
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::InvalidValue;
use crate::schema::authority::{SERVICE, SERVICE_ADDRESS, TENANT};
use crate::schema::service_route::{
    DNAT_ADDRESS, FAILBACK, NEXT_HOP, PROBE, PROBE_ADDRESS, PROBE_PROFILE, PROBE_PROFILE_NAME,
    REACHABILITY_DETECTION, ROUTE_PATH_LABEL, ROUTE_PRIORITY, ROUTE_TENANT, ROUTE_WEIGHT,
    SERVICE_NAME, SERVICE_ROUTE,
};

const MAX_PROBE_ADDRESSES: usize = 8;
/// The maximum number of service-routes with reachability probes, which bounds the probe rate and the size of the peer
/// status message.
const MAX_PROBED_ROUTES: usize = 256;

pub(super) fn check_service_paths(authority: &Block, router: &Router<'_>, findings: &mut Findings) {
    let (mut used, mut count) = (BTreeSet::new(), 0);
    for route in router.block.blocks(&SERVICE_ROUTE) {
        references::check_reference(route, &ROUTE_TENANT, (authority, &TENANT), findings);
        check_route_options(router, route, findings);
        let Some(detection) = route.block(&REACHABILITY_DETECTION) else {
            continue;
        };
        count += 1;
        if count == MAX_PROBED_ROUTES + 1 {
            let reason = format!("a router probes at most {MAX_PROBED_ROUTES} service-routes");
            let next_step = "merge services that use the same uplinks";
            findings.error(detection.block_problem(reason, next_step));
        }
        if detection.block(&PROBE).is_none() {
            findings.error(
                detection
                    .block_problem("it has no probe", "add a probe with an icmp-probe-profile"),
            );
        }
        for probe in detection.blocks(&PROBE) {
            let profiles = (router.block, &PROBE_PROFILE);
            references::check_reference(probe, &PROBE_PROFILE_NAME, profiles, findings);
            let Some(profile) = resolve_reference(probe, &PROBE_PROFILE_NAME, profiles) else {
                continue;
            };
            used.insert(profile.key());
            if probes_match_route_family(authority, route, profile) == Some(false) {
                let reason = "it has no probe-address of the route's address family";
                let next_step = "add one to the profile";
                findings.error(probe.leaf_problem(&PROBE_PROFILE_NAME, reason, next_step));
            }
        }
    }
    for profile in router.block.blocks(&PROBE_PROFILE) {
        check_probe_addresses(router, profile, findings);
        if !used.contains(profile.key()) {
            let reason = "it has no effect: no service-route names it";
            let next_step = "name it in reachability-detection, or remove it";
            findings.add_warning(profile.block_problem(reason, next_step));
        }
    }
}

fn check_route_options(router: &Router<'_>, route: &Block, findings: &mut Findings) {
    if route.has(&ROUTE_PRIORITY) && route.has(&ROUTE_PATH_LABEL) {
        let reason = "the route has a priority already";
        let next_step = "keep one of the two";
        findings.error(route.leaf_problem(&ROUTE_PATH_LABEL, reason, next_step));
    }
    if route.is_true(&FAILBACK) && (route.has(&DNAT_ADDRESS) || route.block(&NEXT_HOP).is_none()) {
        let reason = "it needs a route with a next-hop and without a nat-target";
        let next_step = "set it on the route of the backup uplink";
        findings.error(route.leaf_problem(&FAILBACK, reason, next_step));
    }
    if has_next_hop_or_nat_target(route) {
        return;
    }
    let (reason, fix) = (
        "it needs a route with a next-hop or a nat-target",
        "remove it, or deliver the service by next-hop",
    );
    if route.has(&ROUTE_PRIORITY) && !has_peers_and_local_route(router, route) {
        findings.error(route.leaf_problem(&ROUTE_PRIORITY, reason, fix));
    }
    for leaf in [&ROUTE_PATH_LABEL, &ROUTE_WEIGHT, &ROUTE_TENANT] {
        if route.has(leaf) {
            findings.error(route.leaf_problem(leaf, reason, fix));
        }
    }
    if let Some(detection) = route.block(&REACHABILITY_DETECTION) {
        findings.error(detection.block_problem(reason, fix));
    }
}

/// Whether the probe `profile` has an address in the family of the route's destinations; `None` if a value is invalid,
/// which is reported elsewhere, or if an interface determines the family.
fn probes_match_route_family(authority: &Block, route: &Block, profile: &Block) -> Option<bool> {
    let destinations: Vec<IpNet> = match super::subnet_reference::dnat_target(route) {
        Some(target) => vec![target.into()],
        None => resolve_reference(route, &SERVICE_NAME, (authority, &SERVICE))
            .filter(|it| it.subnet_references(&SERVICE_ADDRESS).is_empty())?
            .get_all(&SERVICE_ADDRESS)
            .ok()?,
    };
    let probed: Vec<IpAddr> = profile.get_all(&PROBE_ADDRESS).ok()?;
    Some(probed.iter().any(|ip| {
        destinations
            .iter()
            .any(|it| it.addr().is_ipv4() == ip.is_ipv4())
    }))
}

fn check_probe_addresses(router: &Router<'_>, profile: &Block, findings: &mut Findings) {
    if profile.leaf_values(&PROBE_ADDRESS).count() > MAX_PROBE_ADDRESSES {
        let reason = format!("it has more than {MAX_PROBE_ADDRESSES} addresses");
        findings.error(profile.block_problem(reason, "remove some"));
        return;
    }
    for word in profile.leaf_values(&PROBE_ADDRESS) {
        let is_unusable = |ip: IpAddr| !is_unicast(ip.into()) || router.has_own_address(ip);
        if word.text.parse().is_ok_and(is_unusable) {
            let fault = InvalidValue::new(
                "it is not the address of another host",
                "type a host that answers pings",
            );
            findings.error(profile.invalid_value_problem(&PROBE_ADDRESS, word, fault));
        }
    }
}
