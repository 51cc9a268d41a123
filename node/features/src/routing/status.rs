//! The status of routing protocols, daemons and neighbours.

pub(super) mod routes;
pub(super) mod service_paths;

use std::net::IpAddr;

use alarms::Topic;
use config::valid::{OspfVersion, RoutingPlacement};
use context::ObjectState;
use context::format::{bfd_session_row, millis};
use ha::verdict::RoutingFault;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{
    Absence, BgpNeighbor, OspfNeighbor, RouteSweep, RoutingBfdSession, RoutingDaemon,
    RoutingProtocol, RoutingReply, ShowRoutingRequest, WithdrawnTunnelRoute,
};
use routing::{Convergence, SweepCause};

use super::Routing;
use crate::routing::{FrrStackSnapshot, RoutingSnapshot, StaleRouteSweepRecord};

const SWEEP_CAUSE_CONVERGED: &str = "converged";
const SWEEP_CAUSE_HOLD_TIME_EXPIRED: &str = "hold time";

impl Handler<ShowRoutingRequest> for Routing {
    async fn handle(
        &self,
        _: ShowRoutingRequest,
        _: &CallContext,
    ) -> Result<RoutingReply, ApiError> {
        Ok(answer_routing(self))
    }
}

pub fn answer_routing(feature: &Routing) -> RoutingReply {
    let view = feature.snapshot.cloned();
    let placement = view
        .intent
        .protocols
        .as_ref()
        .map(|it| match it.daemon_placement {
            RoutingPlacement::Active => "active".to_owned(),
            RoutingPlacement::Both => "both".to_owned(),
        });
    let faults = view.faults.iter();
    let faults = faults.filter(|it| !matches!(it, RoutingFault::Convergence { .. }));
    let troubles = faults.map(|fault| format!("{fault}; {}", fault.operator_advice()));
    let (networks, tunnels) = (feature.tunnel_networks.get(), &view.intent.tunnel_names);
    let elsewhere = RoutingReply {
        placement,
        troubles: troubles.chain(networks.limit_warnings(tunnels)).collect(),
        withdrawn_tunnel_routes: withdrawn_route_rows(
            &networks.withdrawn(&view.routing.fib, tunnels),
        ),
        sweeps: view
            .stale_route_sweeps
            .iter()
            .map(route_sweep_row)
            .collect(),
        ..RoutingReply::default()
    };
    let Some(stack) = &view.frr_stack else {
        return elsewhere;
    };
    let seen = &stack.status.protocol_snapshot;
    let adjacencies = seen.adjacencies.iter();
    RoutingReply {
        is_here: true,
        is_connected: stack.is_zebra_connected,
        protocols: protocol_rows(feature, &view, stack),
        daemons: daemon_rows(feature, stack),
        bgp_neighbors: seen.sessions.iter().map(bgp_neighbor_row).collect(),
        ospf_neighbors: adjacencies
            .map(|it| ospf_neighbor_row(feature, it))
            .collect(),
        bfd_sessions: bfd_session_rows(feature),
        ..elsewhere
    }
}

pub(crate) fn withdrawn_route_rows(
    routes: &[(types::Name, ipnet::IpNet)],
) -> Vec<WithdrawnTunnelRoute> {
    let rows = routes.iter().map(|(tunnel, prefix)| WithdrawnTunnelRoute {
        prefix: prefix.to_string(),
        tunnel: tunnel.to_string(),
    });
    rows.collect()
}

fn bfd_session_rows(feature: &Routing) -> Vec<RoutingBfdSession> {
    let sessions = feature.bfd.session_statuses();
    let rows = sessions.iter().map(|session| {
        let protocols = session.protocols.iter();
        RoutingBfdSession {
            neighbor: session.key.neighbor.to_string(),
            local_address: session.local_address.to_string(),
            interface: session
                .key
                .interface
                .map(|it| feature.node.interface_name(it)),
            protocols: protocols.map(|it| it.as_str().to_owned()).collect(),
            session: Some(bfd_session_row(session.status)),
        }
    });
    rows.collect()
}

fn protocol_rows(
    feature: &Routing,
    view: &RoutingSnapshot,
    stack: &FrrStackSnapshot,
) -> Vec<RoutingProtocol> {
    let hold = view
        .intent
        .protocols
        .as_ref()
        .map(|it| it.stale_fib_hold_time);
    let protocols = stack.protocols.iter().map(|(&origin, protocol)| {
        let (state, since) = match *protocol {
            Convergence::Waiting { since, .. } => ("waiting", since),
            Convergence::Settling { since, .. } => ("settling", since),
            Convergence::Converged { since } => ("converged", since),
        };
        let started_at = protocol.stale_routes_held_since();
        let until = started_at.zip(hold).map(|(at, hold)| at + hold);
        RoutingProtocol {
            name: origin.as_str().to_owned(),
            state: state.to_owned(),
            since_unix_ms: feature.node.unix_ms(since),
            routes: view.learned_routes.count_by_origin(origin) as u64,
            stale: stack.stale_routes.count_by_origin(origin) as u64,
            hold_left_ms: until.map(|until| millis(feature.node.clock.time_until(until))),
            awaits: protocol.unmet_conditions(),
        }
    });
    protocols.collect()
}

fn daemon_rows(feature: &Routing, stack: &FrrStackSnapshot) -> Vec<RoutingDaemon> {
    let now = feature.node.clock.now();
    let daemons = stack.status.daemons.iter();
    let daemons = daemons.map(|(daemon, state)| RoutingDaemon {
        name: daemon.to_string(),
        process_id: state.running.map(|(id, _)| id),
        uptime_ms: state.running.map(|it| millis(now.saturating_since(it.1))),
        failures: state.failure_count,
        last_failure: state.last_failure.clone().map(|(_, why)| why),
    });
    daemons.collect()
}

fn ospf_neighbor_row(feature: &Routing, adjacency: &frr::OspfAdjacency) -> OspfNeighbor {
    OspfNeighbor {
        version: match adjacency.version {
            OspfVersion::V2 => 2,
            OspfVersion::V3 => 3,
        },
        router_id: adjacency.router_id.clone(),
        interface: feature.node.interface_name(adjacency.interface),
        state: adjacency.state.clone(),
    }
}

fn bgp_neighbor_row(session: &frr::BgpSession) -> BgpNeighbor {
    BgpNeighbor {
        address: session.neighbor.to_string(),
        remote_as: session.remote_as,
        state: session.state.clone(),
        uptime_ms: session.up_for.map(millis),
        prefixes_accepted: session.prefixes_accepted,
        prefixes_sent: session.prefixes_sent,
        graceful_restart: session.has_graceful_restart,
        end_of_rib: session.is_end_of_rib_received,
        last_reset: session.last_reset_reason.clone(),
    }
}

fn route_sweep_row(record: &StaleRouteSweepRecord) -> RouteSweep {
    let sweep = &record.sweep;
    let (cause, awaited) = match &sweep.cause {
        SweepCause::Converged => (SWEEP_CAUSE_CONVERGED, Vec::new()),
        SweepCause::HoldTimeExpired(awaited) => (SWEEP_CAUSE_HOLD_TIME_EXPIRED, awaited.clone()),
        SweepCause::NotConfigured => ("not configured", Vec::new()),
    };
    RouteSweep {
        unix_ms: record.unix_ms,
        protocol: sweep.origin.as_str().to_owned(),
        cause: cause.to_owned(),
        awaited,
        held_ms: millis(sweep.retention_time),
        swept: sweep.routes_removed as u64,
        kept: sweep.routes_kept as u64,
        without_graceful_restart: neighbor_outage_rows(&record.neighbor_outage_ms),
    }
}

/// Builds the row of a stale-route sweep from the control group's convergence record of the takeover at
/// `taken_unix_ms`.
pub fn post_takeover_route_sweep_row(
    record: &raft_state::RoutingConvergence,
    taken_unix_ms: u64,
) -> RouteSweep {
    let cause = if record.unmet_conditions.is_empty() {
        SWEEP_CAUSE_CONVERGED
    } else {
        SWEEP_CAUSE_HOLD_TIME_EXPIRED
    };
    RouteSweep {
        unix_ms: taken_unix_ms.saturating_add(record.stale_hold_ms),
        protocol: record.protocol.clone(),
        cause: cause.to_owned(),
        awaited: record.unmet_conditions.clone(),
        held_ms: record.stale_hold_ms,
        swept: record.routes_removed,
        kept: record.routes_kept,
        without_graceful_restart: neighbor_outage_rows(&record.neighbor_outage_ms),
    }
}

fn neighbor_outage_rows(away_ms: &[(IpAddr, u64)]) -> Vec<Absence> {
    let absence = |&(neighbor, away_ms): &(IpAddr, u64)| Absence {
        neighbor: neighbor.to_string(),
        away_ms,
    };
    away_ms.iter().map(absence).collect()
}

pub(super) fn is_established(neighbor: &BgpNeighbor) -> bool {
    neighbor.state.eq_ignore_ascii_case("established")
}

pub(super) fn states(feature: &Routing) -> Vec<ObjectState> {
    let (routing, mut all) = (answer_routing(feature), Vec::new());
    let mut add = |object, state: &str| {
        all.push(ObjectState::new(
            Topic::Routing,
            object,
            format!("is {state}"),
        ));
    };
    for it in routing.protocols {
        add(it.name, &it.state);
    }
    for it in routing.bgp_neighbors {
        // Report only up or down: a neighbour that is not established keeps cycling between Idle and Active.
        let state = if is_established(&it) {
            "established"
        } else {
            "down"
        };
        add(format!("BGP neighbour {}", it.address), state);
    }
    for it in routing.ospf_neighbors {
        add(
            format!(
                "OSPFv{} neighbour {} on {}",
                it.version, it.router_id, it.interface
            ),
            &it.state,
        );
    }
    all
}
