//! Builds the priorities, NAT targets and probes of service-routes.

use super::authority::build_all;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::nat::{NAT_TARGET, PORT_TARGET};
use crate::schema::service_path::{self as schema, PROBING_ENABLED};
use crate::valid::{ProbeProfile, Reachability, RouteOptions};

pub(super) fn build_route_options(router: &Block, route: &Block) -> Result<RouteOptions, Problem> {
    let detection = route.block(&schema::REACHABILITY);
    let detection = detection.filter(|it| it.is_true(&PROBING_ENABLED));
    let failback_delay = route.get_seconds(&schema::FAILBACK_DELAY)?;
    Ok(RouteOptions {
        nat_target: route.find(&NAT_TARGET)?,
        port_target: route.find(&PORT_TARGET)?,
        priority: route.get(&schema::ROUTE_PRIORITY)?,
        vector: route.find(&schema::ROUTE_VECTOR)?,
        weight: route.get(&schema::ROUTE_WEIGHT)?,
        tenants: route.get_all(&schema::ROUTE_TENANT)?,
        failback_delay: route.is_true(&schema::FAILBACK).then_some(failback_delay),
        reachability: detection
            .map(|it| build_reachability(router, it))
            .transpose()?,
    })
}

fn build_reachability(router: &Block, block: &Block) -> Result<Reachability, Problem> {
    let profile = |probe: &Block| {
        let name: String = probe.get(&schema::PROFILE_NAME)?;
        let profile = router
            .entry(&schema::PROBE_PROFILE, &[name.as_str().into()])
            .ok_or_else(|| probe.missing_leaf_problem(&schema::PROFILE_NAME))?;
        Ok(ProbeProfile {
            addresses: profile.get_all(&schema::PROBE_ADDRESS)?,
            interval_s: profile.get(&schema::PROBE_INTERVAL)?,
            attempts: profile.get(&schema::PROBE_ATTEMPTS)?,
            trigger: profile.get(&schema::FAILURE_TRIGGER)?,
        })
    };
    let probes = block.blocks(&schema::PROBE);
    Ok(Reachability {
        is_enforced: block.get(&schema::PROBE_ENFORCEMENT)?,
        hold_down: block.get_seconds(&schema::HOLD_DOWN)?,
        probes: build_all(probes.filter(|it| it.is_true(&PROBING_ENABLED)), profile)?,
    })
}
