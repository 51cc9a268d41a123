//! Builds the priorities, NAT targets and probes of service-routes.

use super::authority::try_map_to_vec;
use crate::candidate::Block;
use crate::invitation::CREATED_ENTRY_DESCRIPTION;
use crate::problem::Problem;
use crate::schema::DESCRIPTION;
use crate::schema::nat::{DNAT_ADDRESS, DNAT_PORT};
use crate::schema::peer_keys::SHARED_NETWORK;
use crate::schema::service_path::{self as schema, PROBING_ENABLED};
use crate::valid::{ProbeProfile, ReachabilityDetection, ServiceRouteOptions};

pub(super) fn build_route_options(
    router: &Block,
    route: &Block,
) -> Result<ServiceRouteOptions, Problem> {
    let detection = route.block(&schema::REACHABILITY_DETECTION);
    let detection = detection.filter(|it| it.is_true(&PROBING_ENABLED));
    let failback_delay = route.get_seconds(&schema::FAILBACK_DELAY)?;
    let dnat_host = route.subnet_references(&DNAT_ADDRESS).pop();
    let mut descriptions = route.value_texts(&DESCRIPTION);
    let is_invited = descriptions.any(|it| it == CREATED_ENTRY_DESCRIPTION);
    Ok(ServiceRouteOptions {
        shared_networks: Some(route.get_all(&SHARED_NETWORK)?)
            .filter(|it| is_invited || !it.is_empty()),
        dnat_address: match dnat_host {
            Some(_) => Some(std::net::Ipv6Addr::UNSPECIFIED.into()),
            None => route.find(&DNAT_ADDRESS)?,
        },
        dnat_host,
        dnat_port: route.find(&DNAT_PORT)?,
        priority: route.get(&schema::ROUTE_PRIORITY)?,
        path_label: route.find(&schema::ROUTE_PATH_LABEL)?,
        weight: route.get(&schema::ROUTE_WEIGHT)?,
        tenants: route.get_all(&schema::ROUTE_TENANT)?,
        is_direct: route.get(&schema::ROUTE_DIRECT)?,
        failback_delay: route.is_true(&schema::FAILBACK).then_some(failback_delay),
        reachability: detection
            .map(|it| build_reachability_detection(router, it))
            .transpose()?,
    })
}

fn build_reachability_detection(
    router: &Block,
    block: &Block,
) -> Result<ReachabilityDetection, Problem> {
    let profile = |probe: &Block| {
        let name: String = probe.get(&schema::PROBE_PROFILE_NAME)?;
        let profile = router
            .entry(&schema::PROBE_PROFILE, &[name.as_str().into()])
            .ok_or_else(|| probe.missing_leaf_problem(&schema::PROBE_PROFILE_NAME))?;
        Ok(ProbeProfile {
            addresses: profile.get_all(&schema::PROBE_ADDRESS)?,
            interval_s: profile.get(&schema::PROBE_INTERVAL)?,
            max_missed_probes: profile.get(&schema::PROBE_ATTEMPTS)?,
            fails_on_all_or_any: profile.get(&schema::PROBE_FAILS_ON_ALL_OR_ANY)?,
        })
    };
    let probes = block.blocks(&schema::PROBE);
    Ok(ReachabilityDetection {
        disables_failed_path: block.get(&schema::DISABLE_PATH_ON_PROBE_FAILURE)?,
        recovery_hold_down: block.get_seconds(&schema::RECOVERED_PATH_HOLD_DOWN)?,
        probes: try_map_to_vec(probes.filter(|it| it.is_true(&PROBING_ENABLED)), profile)?,
    })
}
