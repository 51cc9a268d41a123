//! Builds the typed tree from a candidate that passed validation.
//!
//! An unexpectedly missing value is still reported as a problem.

mod access;
mod api;
mod authority;
mod firewall;
mod host_service;
mod interface;
mod monitoring;
mod multicast;
mod nat;
mod peer;
mod router;
mod router_advertisement;
mod routing;
mod service_path;
mod session_records;
mod sessions;
mod shaping;
mod telemetry;
mod tunnel;

use super::view;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::Valid;

/// Builds the typed configuration, and stores `warnings` in it.
pub(super) fn build_valid(
    authority: &Block,
    routers: &[view::Router<'_>],
    warnings: Vec<Problem>,
) -> Result<Valid, Problem> {
    let build_router = |view| {
        let mut router = router::build_router(authority, routers, view)?;
        router.resolve_subnet_hosts();
        Ok(router)
    };
    Ok(Valid {
        authority: authority::build_authority(authority)?,
        routers: authority::try_map_to_vec(routers.iter(), build_router)?,
        warnings,
    })
}
