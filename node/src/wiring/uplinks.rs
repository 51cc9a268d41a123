//! Starts the PPPoE and IPv6 clients.

use runtime::{Subsystem, watch};

use super::SharedHandles;
use crate::configuration::reconcile::UplinkChannels;
use crate::configuration::running::RunningConfig;
use crate::routing::RoutingSnapshot;
use crate::uplinks::{UplinksContext, UplinksHandle};

pub(super) fn start(
    parts: &SharedHandles,
    running: &watch::Receiver<RunningConfig>,
    routing: &watch::Receiver<RoutingSnapshot>,
    subsystem: &mut Subsystem,
) -> (UplinksHandle, UplinkChannels) {
    let routing = routing.clone();
    let ctx = UplinksContext {
        site: parts.identity.clone(),
        cluster_name: parts.cluster_name.clone(),
        clock: parts.clock,
        data_plane: parts.data_plane.clone(),
        running: running.clone(),
        roles: parts.roles.clone(),
        is_gateway_dead: Box::new(move |hop| {
            routing.get().routing.next_hops.dead_gateways.contains(&hop)
        }),
    };
    UplinksHandle::start(ctx, &parts.data_directory, subsystem)
}
