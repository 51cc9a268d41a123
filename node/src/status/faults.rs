//! `show faults`: the failed services, and the mistakes in addresses and tags that only the network can reveal.

pub(super) mod vlans;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use ops::ApiError;
use plan::network_interfaces;
use proto::ops::{FaultsReply, NetworkFault, ShowFaultsRequest};
use types::{Hop, Name};

use super::{NodeView, Query};

/// How long the server of a port forward has to answer ARP or Neighbor Discovery.
const SERVER_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_TESTED_SERVERS: usize = 256;

impl Query for ShowFaultsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<FaultsReply, ApiError> {
        let valid = ctx.valid_config();
        let (router, node) = ctx
            .identity
            .find_router_and_node(&valid)
            .map_err(ApiError::refused)?;
        let mut reply = FaultsReply::default();
        if network_interfaces(node).any(|it| !ctx.data_plane.punt().is_active(it.giid)) {
            let peer = router.nodes.iter().find(|it| it.name != node.name);
            reply.active_peer = peer.map(|it| it.name.to_string());
        }
        for missing in features::routing::missing_gateways(&ctx.features.routing) {
            let fault = new_fault("no-gateway", missing.message(), &missing.next_step());
            reply.faults.push(fault);
        }
        reply.faults.extend(vlans::wrong_vlan_faults(ctx, node));
        add_nat_target_faults(ctx, &mut reply).await;
        for it in &ctx.service_fault_report.get().faults {
            if reply.faults.iter().all(|known| known.found != it.message) {
                reply
                    .faults
                    .push(new_fault(&it.kind, it.message.clone(), &it.next_step));
            }
        }
        // These two also follow from a failed gateway or uplink, which should be read first.
        let may_be_consequence = |it: &NetworkFault| {
            ["service-path-down", "dns-no-resolver"].contains(&it.kind.as_str())
        };
        reply.faults.sort_by_key(may_be_consequence);
        Ok(reply)
    }
}

fn new_fault(kind: &str, found: String, next_step: &str) -> NetworkFault {
    NetworkFault {
        kind: kind.to_owned(),
        found,
        next_step: next_step.to_owned(),
    }
}

fn nat_target_fault(found: String) -> NetworkFault {
    let next_step = "start the server, or correct the nat-target; 'tandem show neighbors' lists the hosts that answer";
    new_fault("nat-target-down", found, next_step)
}

/// Reports each port forward whose server has no route, or is in a connected subnet and does not answer.
async fn add_nat_target_faults(ctx: &NodeView, reply: &mut FaultsReply) {
    let (routing, punt) = (ctx.features.routing.get(), ctx.data_plane.punt());
    let (topology, valid) = (punt.topology(), ctx.valid_config());
    let mut servers = BTreeMap::<Hop, &Name>::new();
    for status in routing.service_paths.iter() {
        let route = &status.path.route.name;
        let Some(target) = status.path.route.target.filter(|it| !it.is_unspecified()) else {
            continue;
        };
        let Some(hop) = status.hop else {
            reply.faults.push(nat_target_fault(format!(
                "no route leads to nat-target {target} of service-route {route}"
            )));
            continue;
        };
        let egress = topology
            .by_giid(hop.interface)
            .filter(|_| punt.is_active(hop.interface));
        let Some(egress) = egress else { continue };
        let mut services = valid.authority().services.iter();
        let name = &egress.plan.name;
        if hop.is_awaiting_route() {
            servers
                .entry(Hop {
                    neighbor: target,
                    ..hop
                })
                .or_insert(route);
        } else if services
            .any(|it| it.name == status.path.service && it.destination_interfaces.contains(name))
        {
            reply.faults.push(nat_target_fault(format!(
                "nat-target {target} of service-route {route} is in no inner network, so requests leave by {name} again"
            )));
        }
    }
    add_silent_server_faults(ctx, servers, reply).await;
}

/// Resolves all `servers` at once. Each has the name of one of its service-routes.
async fn add_silent_server_faults(
    ctx: &NodeView,
    servers: BTreeMap<Hop, &Name>,
    reply: &mut FaultsReply,
) {
    if servers.len() > MAX_TESTED_SERVERS {
        let note = format!(
            "Only {MAX_TESTED_SERVERS} of {} servers of port forwards were tested.",
            servers.len()
        );
        reply.notes.push(note);
    }
    let mut tests = Vec::new();
    for &hop in servers.keys().take(MAX_TESTED_SERVERS) {
        tests.push(tokio::time::timeout(
            SERVER_TIMEOUT,
            ctx.data_plane.ping().resolve_mac(hop),
        ));
    }
    for (result, (hop, route)) in join_all(tests).await.into_iter().zip(servers) {
        if result.is_err() {
            let (target, interface) = (hop.neighbor, ctx.interface_name(hop.interface));
            reply.faults.push(nat_target_fault(format!(
                "nat-target {target} of service-route {route} does not answer on {interface}"
            )));
        }
    }
}
