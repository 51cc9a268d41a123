//! Metrics of routing protocols and peer paths.

use forwarding::{Count, KnownPath};
use proto::ops::{BgpNeighbor, OspfNeighbor};
use telemetry::{Measure, kinds};

use super::INTERFACE;
use crate::process::format::exact;
use crate::status::NodeView;
use crate::status::routing::answer_routing;

/// RFC 4271 §8.2.2.
#[rustfmt::skip]
const BGP: &[&str] = &["idle", "connect", "active", "opensent", "openconfirm", "established"];
/// RFC 2328 §10.1.
#[rustfmt::skip]
const OSPF: &[&str] = &["down", "attempt", "init", "2_way", "exstart", "exchange", "loading", "full"];

pub(super) fn of_routing(ctx: &NodeView) -> Vec<Measure> {
    let (updates, restarts) = {
        let view = ctx.routing.borrow();
        let restarts = view.stack.iter().flat_map(|stack| {
            stack.protocols.iter().filter(|(origin, protocol)| {
                let has_stale = stack.stale.len_of(**origin) > 0;
                protocol.holds_since().is_some()
                    && (has_stale || view.updates.is_restarting(**origin))
            })
        });
        (view.updates, restarts.count())
    };
    let mut all = vec![
        kinds::PROGRAMMING.of(&[], updates.latencies),
        kinds::CONVERGENCE.of(&[], updates.holds),
        kinds::RESTART.of(&[], updates.restarts),
        kinds::RESTARTS.of(&[], restarts),
    ];
    let routing = answer_routing(ctx);
    all.extend(routing.bgp_neighbors.iter().flat_map(of_bgp));
    all.extend(routing.ospf_neighbors.iter().flat_map(of_ospf));
    all.extend(
        ctx.data_plane
            .status()
            .peers()
            .paths
            .iter()
            .flat_map(of_path),
    );
    all
}

/// Named as the registry names it.
fn of_path(
    KnownPath {
        plan, state, tally, ..
    }: &KnownPath,
) -> Vec<Measure> {
    let way = format!("{}/{}", plan.interface_name, state.remote);
    let path = &[("peer", plan.peer.as_str()), ("path", &way)];
    let hellos = [Count::HeardHello, Count::SentHello].map(|it| tally.get(it));
    let mut all = kinds::BFD_PACKETS.both_ways(path, hellos);
    all.extend([
        kinds::BFD_MISSED.of(path, tally.get(Count::MissedHello)),
        kinds::PATH_FLAPS.of(path, tally.get(Count::Flap)),
        kinds::PATH_LATENCY.of(path, tally.latencies.get()),
    ]);
    all
}

fn of_bgp(neighbor: &BgpNeighbor) -> Vec<Measure> {
    let peer = &[("network.peer.address", neighbor.address.as_str())];
    let mut all = kinds::BGP_STATE.one_hot(peer, ("state", BGP), first_word(&neighbor.state));
    all.extend(
        kinds::BGP_PREFIXES.both_ways(peer, [neighbor.prefixes_accepted, neighbor.prefixes_sent]),
    );
    all.extend(
        neighbor
            .uptime_ms
            .map(|ms| kinds::BGP_UPTIME.of(peer, exact(ms) / 1e3)),
    );
    all
}

fn of_ospf(neighbor: &OspfNeighbor) -> Vec<Measure> {
    let attributes = [
        (INTERFACE, neighbor.interface.as_str()),
        ("tandem.ospf.router_id", &neighbor.router_id),
        ("tandem.ospf.version", &neighbor.version.to_string()),
    ];
    kinds::OSPF_STATE.one_hot(&attributes, ("state", OSPF), first_word(&neighbor.state))
}

/// FRR says more than the state: `Full/DR`, `Idle (Admin)`; and its two OSPF daemons spell one differently.
fn first_word(state: &str) -> &str {
    match state.split(['/', ' ']).next().unwrap_or(state) {
        "Twoway" => "2-Way",
        word => word,
    }
}
