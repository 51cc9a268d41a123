//! The routing snapshot that the data plane, the health monitor and operators read.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fib::{Fib, Origin};
use forwarding::Routing;
use ha::verdict::RoutingFault;
use plan::routes::ConfiguredRouting;
use routing::{
    ComputedRoutes, Convergence, StaleRouteSweep, TrackedOrRecursiveRoute, UnresolvedRoute,
};
use types::Instant;

use super::RoutingActor;
use super::local::LocalRoutingStack;
use super::updates::RouteUpdateStats;

/// A crashed daemon counts as healthy again once its replacement has run for this long.
const DAEMON_UPTIME_UNTIL_HEALTHY: Duration = Duration::from_secs(5);

/// An FRR daemon that answers no status poll for this long is reported as a fault, well before it is restarted.
const DAEMON_UNRESPONSIVE_AFTER: Duration = Duration::from_secs(10);

/// A snapshot of this node's routing state. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct RoutingSnapshot {
    pub intent: Arc<ConfiguredRouting>,
    pub tracked_and_recursive_routes: Vec<TrackedOrRecursiveRoute>,
    /// The recursive or tracked static routes whose gateway cannot be resolved.
    pub(crate) unresolved_routes: Vec<UnresolvedRoute>,
    /// The routes learned by routing protocols, on this node or on its peer.
    pub learned_routes: Fib,
    /// The routing state published to the data plane.
    pub routing: Routing,
    /// The state of FRR and its RIB; `None` while routing is not placed on this node.
    pub frr_stack: Option<FrrStackSnapshot>,
    pub(crate) stale_route_sweeps: Vec<StaleRouteSweepRecord>,
    pub faults: Vec<RoutingFault>,
    /// Services and routes without a live next hop.
    pub unreachable_services_and_routes: BTreeSet<String>,
    pub service_paths: Arc<Vec<super::service_paths::PathStatus>>,
    pub failed_gateway_and_path_ids: Vec<u64>,
    /// Whether this node runs routing sessions that no peer would continue, so that it must notify its neighbours at
    /// shutdown.
    pub(crate) must_tell_neighbors_on_stop: bool,
    /// Whether this node expects to have routes if it becomes active.
    pub has_routes_for_takeover: bool,
    pub update_stats: RouteUpdateStats,
}

#[derive(Clone, Debug)]
pub struct FrrStackSnapshot {
    pub(crate) socket_directory: std::path::PathBuf,
    pub(crate) is_zebra_connected: bool,
    pub stale_routes: Fib,
    /// The number of routes that zebra has selected, by protocol.
    pub(crate) selected_route_counts: BTreeMap<Origin, usize>,
    pub protocols: BTreeMap<Origin, Convergence>,
    pub status: frr::Status,
}

#[derive(Clone, Debug)]
pub struct StaleRouteSweepRecord {
    pub unix_ms: u64,
    pub(crate) sweep: StaleRouteSweep,
    /// The BGP neighbours that did not retain this node's routes during the restart, each with the milliseconds until
    /// it received them again.
    pub(crate) neighbor_outage_ms: Vec<(IpAddr, u64)>,
}

impl RoutingSnapshot {
    pub(super) fn of(router: &RoutingActor, learned_routes: Fib) -> Self {
        let (intent, here) = (&router.intent, router.local_stack.as_ref());
        let before = router.ctx.snapshot.get();
        let is_as_before = Arc::ptr_eq(&before.intent, intent)
            && before.learned_routes.checksum() == learned_routes.checksum()
            && before.tracked_and_recursive_routes == router.dependent_routes;
        let computed = if is_as_before {
            ComputedRoutes {
                fib: before.routing.fib.clone(),
                unresolved: before.unresolved_routes.clone(),
            }
        } else {
            let configured = &intent.connected_and_static_fib.fib;
            let dependent = &router.dependent_routes;
            routing::add_tracked_and_recursive_routes(configured, &learned_routes, dependent)
        };
        let frr_stack = here.map(|here| FrrStackSnapshot {
            socket_directory: router.socket_directory().to_owned(),
            is_zebra_connected: here.rib.is_zebra_connected(),
            stale_routes: here.rib.stale().clone(),
            selected_route_counts: Origin::ALL
                .map(|origin| (origin, here.rib.selected_route_count(origin)))
                .into(),
            protocols: here.rib.protocols().clone(),
            status: here.status(),
        });
        let needed = intent.protocols.as_ref().map(frr::Daemon::needed_for);
        let now = router.ctx.clock.now();
        let installation = &router.frr_installation;
        let missing = needed.and_then(|it| installation.check_version_and_daemons(it, now).err());
        let has_routes = frr_stack
            .as_ref()
            .is_some_and(|frr_stack| frr_stack.is_bgp_converged_or_unused(intent));
        let has_routes_for_takeover =
            missing.is_none() && (has_routes || router.runs_on_active_only());
        let faults = match (missing, here, &frr_stack) {
            (Some(program), ..) => vec![RoutingFault::MissingProgram(program.to_string())],
            (None, Some(here), Some(frr_stack)) => frr_stack.faults(here, now),
            (None, ..) => Vec::new(),
        };
        Self {
            intent: Arc::clone(intent),
            tracked_and_recursive_routes: router.dependent_routes.clone(),
            unresolved_routes: computed.unresolved,
            learned_routes,
            routing: Routing {
                fib: computed.fib,
                learned_tunnel_networks: Fib::default(),
                frr_packet_filter: here.and_then(LocalRoutingStack::punt_filter),
                next_hops: Arc::clone(&router.next_hops.state),
            },
            unreachable_services_and_routes: BTreeSet::new(),
            service_paths: Arc::clone(&router.next_hops.service_paths.statuses),
            failed_gateway_and_path_ids: router.next_hops.failed_gateway_and_path_ids(),
            frr_stack,
            stale_route_sweeps: router.sweeps.iter().cloned().collect(),
            faults,
            must_tell_neighbors_on_stop: here.is_some() && !router.would_peer_continue_routing(),
            has_routes_for_takeover,
            update_stats: router.updates,
        }
    }

    /// Whether this routing snapshot must be published because it may differ from `before`. FRR's status contains ages,
    /// so it always counts as changed.
    pub(super) fn may_differ_from(&self, before: &Self) -> bool {
        self.frr_stack.is_some()
            || before.frr_stack.is_some()
            || !Arc::ptr_eq(&self.intent, &before.intent)
            || self.tracked_and_recursive_routes != before.tracked_and_recursive_routes
            || self.learned_routes.checksum() != before.learned_routes.checksum()
            || !Arc::ptr_eq(&self.routing.next_hops, &before.routing.next_hops)
            || !self.routing.has_same_routes(&before.routing)
            || self.faults != before.faults
            || self.service_paths != before.service_paths
            || self.failed_gateway_and_path_ids != before.failed_gateway_and_path_ids
    }
}

impl FrrStackSnapshot {
    /// Whether any BGP neighbour has sent its full table, or none is enabled.
    fn is_bgp_converged_or_unused(&self, intent: &ConfiguredRouting) -> bool {
        let bgp = intent.protocols.iter().flat_map(|it| &it.bgp);
        let mut sessions = self.status.protocol_snapshot.sessions.iter();
        sessions.any(frr::BgpSession::is_converged)
            || bgp.flat_map(|bgp| &bgp.neighbors).all(|it| it.is_shut_down)
    }

    fn faults(&self, here: &LocalRoutingStack, now: Instant) -> Vec<RoutingFault> {
        if let Some((why, _)) = &here.start_error_and_retry_at {
            return vec![RoutingFault::Namespace(why.clone())];
        }
        let daemons = self.status.daemons.iter().filter_map(|(daemon, state)| {
            let (_, why) = state.last_failure.as_ref()?;
            let uptime = state.running.map(|(_, since)| now.saturating_since(since));
            let is_well = uptime > Some(DAEMON_UPTIME_UNTIL_HEALTHY);
            (!is_well).then(|| RoutingFault::Daemon(format!("{daemon} {why}")))
        });
        // The daemons are polled in turn, so a hung one delays the answers of all.
        let is_hung = self.status.daemons.values().any(|it| {
            it.running.is_some()
                && now.saturating_since(it.last_health_response_at) > DAEMON_UNRESPONSIVE_AFTER
        });
        let hung = is_hung.then(|| {
            RoutingFault::Daemon(format!(
                "a routing daemon has not answered for {DAEMON_UNRESPONSIVE_AFTER:?}"
            ))
        });
        let protocols = self.protocols.iter();
        let holding = protocols.filter(|(_, it)| it.stale_routes_held_since().is_some());
        let protocols = holding.map(|(origin, protocol)| RoutingFault::Convergence {
            protocol: origin.as_str().to_owned(),
            awaited: protocol.unmet_conditions().join(" and "),
        });
        let absent = self
            .status
            .protocol_snapshot
            .missing_neighbor_descriptions
            .iter();
        let is_converged = |origin| {
            let protocol = self.protocols.get(origin);
            protocol.is_some_and(|it| it.stale_routes_held_since().is_none())
        };
        let absent = absent.filter(|(origin, _)| is_converged(origin));
        let neighbors = absent.map(|(_, text)| RoutingFault::Neighbor(text.clone()));
        let is_behind = here.route_replica.is_replication_lagging(now);
        let lag = is_behind.then_some(RoutingFault::ReplicaLag);
        let faults = daemons.chain(hung).chain(protocols).chain(neighbors);
        faults.chain(lag).collect()
    }
}
