//! Metrics of routing protocols and peer paths.

use context::format::count_to_f64;
use features::routing::answer_routing;
use forwarding::{PathCounter, PathSnapshot};
use proto::ops::{BgpNeighbor, OspfNeighbor};
use telemetry::{Measurement, kinds};

use super::INTERFACE_KEY;
use crate::status::NodeView;

/// The BGP states of RFC 4271 §8.2.2.
#[rustfmt::skip]
const BGP_STATES: &[&str] = &["idle", "connect", "active", "opensent", "openconfirm", "established"];
/// The OSPF neighbour states of RFC 2328 §10.1.
#[rustfmt::skip]
const OSPF_STATES: &[&str] = &["down", "attempt", "init", "2_way", "exstart", "exchange", "loading", "full"];

pub(super) fn routing_measures(ctx: &NodeView) -> Vec<Measurement> {
    let (updates, restarts) = {
        let view = ctx.features.routing.get();
        let restarts = view.frr_stack.iter().flat_map(|stack| {
            stack.protocols.iter().filter(|(origin, protocol)| {
                let has_stale = stack.stale_routes.count_by_origin(**origin) > 0;
                protocol.stale_routes_held_since().is_some()
                    && (has_stale || view.update_stats.is_in_graceful_restart(**origin))
            })
        });
        (view.update_stats, restarts.count())
    };
    let mut all = vec![
        kinds::FIB_PROGRAMMING_TIME.measurement(&[], updates.fib_publish_latencies),
        kinds::RIB_CONVERGENCE_TIME.measurement(&[], updates.stale_route_hold_durations),
        kinds::GRACEFUL_RESTART_TIME.measurement(&[], updates.graceful_restart_durations),
        kinds::GRACEFUL_RESTARTS.measurement(&[], restarts),
    ];
    let routing = answer_routing(&ctx.features.routing);
    all.extend(routing.bgp_neighbors.iter().flat_map(bgp_measures));
    all.extend(routing.ospf_neighbors.iter().flat_map(ospf_measures));
    let peers = ctx.data_plane.status().svr_peers();
    all.extend(peers.paths.iter().flat_map(peer_path_measures));
    all
}

/// BFD and latency metrics of one peer path, with the same labels as in the metric registry.
fn peer_path_measures(snapshot: &PathSnapshot) -> Vec<Measurement> {
    let (plan, counters) = (&snapshot.plan, &snapshot.counters);
    let name = features::peering::path_name(snapshot);
    let path = &[("peer", plan.peer.as_str()), ("path", &name)];
    let hellos = [PathCounter::ReceivedHello, PathCounter::SentHello].map(|it| counters.get(it));
    let mut all = kinds::BFD_PACKETS.rx_tx_measurements(path, hellos);
    all.extend([
        kinds::BFD_MISSED.measurement(path, counters.get(PathCounter::MissedHello)),
        kinds::PATH_FLAPS.measurement(path, counters.get(PathCounter::Flap)),
        kinds::PATH_LATENCY.measurement(path, counters.one_way_latency_histogram.get()),
    ]);
    all
}

fn bgp_measures(neighbor: &BgpNeighbor) -> Vec<Measurement> {
    let peer = &[("network.peer.address", neighbor.address.as_str())];
    let state = normalize_frr_neighbor_state(&neighbor.state);
    let mut all = kinds::BGP_STATE.one_hot_measurements(peer, ("state", BGP_STATES), state);
    let prefixes = [neighbor.prefixes_accepted, neighbor.prefixes_sent];
    all.extend(kinds::BGP_PREFIXES.rx_tx_measurements(peer, prefixes));
    let uptime_s = neighbor.uptime_ms.map(|ms| count_to_f64(ms) / 1e3);
    all.extend(uptime_s.map(|it| kinds::BGP_UPTIME.measurement(peer, it)));
    all
}

fn ospf_measures(neighbor: &OspfNeighbor) -> Vec<Measurement> {
    let attributes = [
        (INTERFACE_KEY, neighbor.interface.as_str()),
        ("tandem.ospf.router_id", &neighbor.router_id),
        ("tandem.ospf.version", &neighbor.version.to_string()),
    ];
    let state = normalize_frr_neighbor_state(&neighbor.state);
    kinds::OSPF_STATE.one_hot_measurements(&attributes, ("state", OSPF_STATES), state)
}

/// Strips FRR's suffix from a state such as `Full/DR` or `Idle (Admin)`, and unifies the two OSPF daemons' spellings of
/// 2-Way.
fn normalize_frr_neighbor_state(state: &str) -> &str {
    match state.split(['/', ' ']).next().unwrap_or(state) {
        "Twoway" => "2-Way",
        word => word,
    }
}
