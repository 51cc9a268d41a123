//! The status of routing protocols, daemons and neighbours.

use std::net::IpAddr;

use config::valid::{OspfVersion, RoutingPlacement};
use ha::verdict::RoutingFault;
use ops::ApiError;
use proto::ops::{
    Absence, BgpNeighbor, OspfNeighbor, RouteSweep, RoutingBfdSession, RoutingDaemon,
    RoutingProtocol, RoutingReply, ShowRoutingRequest, WithdrawnTunnelRoute,
};
use routing::{Convergence, SweepCause};

use super::{NodeView, Query};
use crate::process::format::millis;
use crate::routing::{FrrStackSnapshot, RoutingSnapshot, StaleRouteSweepRecord};

const SWEEP_CAUSE_CONVERGED: &str = "converged";
const SWEEP_CAUSE_HOLD_TIME_EXPIRED: &str = "hold time";

impl Query for ShowRoutingRequest {
    async fn answer(self, ctx: &NodeView) -> Result<RoutingReply, ApiError> {
        Ok(answer_routing(ctx))
    }
}

pub(crate) fn answer_routing(ctx: &NodeView) -> RoutingReply {
    let view = ctx.routing.cloned();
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
    let (networks, tunnels) = (ctx.tunnel_networks.get(), &view.intent.tunnel_names);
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
        protocols: protocol_rows(ctx, &view, stack),
        daemons: daemon_rows(ctx, stack),
        bgp_neighbors: seen.sessions.iter().map(bgp_neighbor_row).collect(),
        ospf_neighbors: adjacencies.map(|it| ospf_neighbor_row(ctx, it)).collect(),
        bfd_sessions: bfd_session_rows(ctx),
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

fn bfd_session_rows(ctx: &NodeView) -> Vec<RoutingBfdSession> {
    let sessions = ctx.routing_bfd.session_statuses();
    let rows = sessions.iter().map(|session| {
        let protocols = session.protocols.iter();
        RoutingBfdSession {
            neighbor: session.key.neighbor.to_string(),
            local_address: session.local_address.to_string(),
            interface: session.key.interface.map(|it| ctx.interface_name(it)),
            protocols: protocols.map(|it| it.as_str().to_owned()).collect(),
            session: Some(super::redundancy::bfd_session_row(session.status)),
        }
    });
    rows.collect()
}

fn protocol_rows(
    ctx: &NodeView,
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
            since_unix_ms: ctx.unix_ms(since),
            routes: view.learned_routes.count_by_origin(origin) as u64,
            stale: stack.stale_routes.count_by_origin(origin) as u64,
            hold_left_ms: until.map(|until| millis(ctx.clock.time_until(until))),
            awaits: protocol.unmet_conditions(),
        }
    });
    protocols.collect()
}

fn daemon_rows(ctx: &NodeView, stack: &FrrStackSnapshot) -> Vec<RoutingDaemon> {
    let now = ctx.clock.now();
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

fn ospf_neighbor_row(ctx: &NodeView, adjacency: &frr::OspfAdjacency) -> OspfNeighbor {
    OspfNeighbor {
        version: match adjacency.version {
            OspfVersion::V2 => 2,
            OspfVersion::V3 => 3,
        },
        router_id: adjacency.router_id.clone(),
        interface: ctx.interface_name(adjacency.interface),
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
pub(crate) fn post_takeover_route_sweep_row(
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
