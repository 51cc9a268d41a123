//! The routing snapshot that the data plane, the health monitor and operators read.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fib::{Fib, Origin};
use forwarding::Routing;
use ha::verdict::RoutingFault;
use routing::{ComputedRoutes, Convergence, DependentRoute, StaleRouteSweep, UnresolvedRoute};
use types::Instant;

use super::RoutingActor;
use super::local::LocalStack;
use super::updates::RouteUpdateStats;
use crate::plan::routes::RoutingIntent;

/// A crashed daemon counts as healthy again once its replacement has run for this long.
const DAEMON_RECOVERED_AFTER: Duration = Duration::from_secs(5);

/// An FRR daemon that answers no status poll for this long is reported as a fault, well before it is restarted.
const DAEMON_UNRESPONSIVE_AFTER: Duration = Duration::from_secs(10);

/// A snapshot of this node's routing state. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoutingSnapshot {
    pub(crate) intent: Arc<RoutingIntent>,
    pub(crate) dependent_routes: Vec<DependentRoute>,
    /// The recursive or tracked static routes whose gateway cannot be resolved.
    pub(crate) unresolved_routes: Vec<UnresolvedRoute>,
    /// The routes learned by routing protocols, on this node or on its peer.
    pub(crate) learned_routes: Fib,
    /// The routing state published to the data plane.
    pub(crate) routing: Routing,
    /// The state of FRR and its RIB; `None` while routing is not placed on this node.
    pub(crate) stack: Option<StackView>,
    pub(crate) sweeps: Vec<SweepRecord>,
    pub(crate) faults: Vec<RoutingFault>,
    /// Services and routes without a live next hop.
    pub(crate) unreachable_names: BTreeSet<String>,
    pub(crate) service_paths: Arc<Vec<super::service_paths::PathStatus>>,
    /// The IDs of dead gateways and failed service paths, for the status message to the peer.
    pub(crate) failed_paths: Vec<u64>,
    /// Whether this node runs routing sessions that no peer would continue, so that it must notify its neighbours at
    /// shutdown.
    pub(crate) must_notify_neighbors: bool,
    /// Whether this node expects to have routes if it becomes active.
    pub(crate) is_ready: bool,
    pub(crate) updates: RouteUpdateStats,
}

/// A snapshot of the local FRR stack and its RIB.
#[derive(Clone, Debug)]
pub(crate) struct StackView {
    /// The directory of the FRR daemons' sockets.
    pub(crate) socket_directory: std::path::PathBuf,
    pub(crate) is_connected: bool,
    pub(crate) stale_routes: Fib,
    /// The number of routes that zebra has selected, by protocol.
    pub(crate) selected_route_counts: BTreeMap<Origin, usize>,
    pub(crate) protocols: BTreeMap<Origin, Convergence>,
    pub(crate) status: frr::Status,
}

#[derive(Clone, Debug)]
pub(crate) struct SweepRecord {
    pub(crate) unix_ms: u64,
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
            && before.dependent_routes == router.dependent_routes;
        let computed = if is_as_before {
            ComputedRoutes {
                fib: before.routing.fib.clone(),
                unresolved: before.unresolved_routes.clone(),
            }
        } else {
            let configured = &intent.configured_routes.fib;
            routing::add_dependent_routes(configured, &learned_routes, &router.dependent_routes)
        };
        let stack = here.map(|here| StackView {
            socket_directory: router.socket_directory().to_owned(),
            is_connected: here.rib.is_zebra_connected(),
            stale_routes: here.rib.stale().clone(),
            selected_route_counts: Origin::ALL
                .map(|origin| (origin, here.rib.selected_route_count(origin)))
                .into(),
            protocols: here.rib.protocols().clone(),
            status: here.status(),
        });
        let needed = intent.protocols.as_ref().map(frr::Daemon::needed_for);
        let now = router.ctx.clock.now();
        let missing = needed.and_then(|it| router.frr_installation.check(it, now).err());
        let has_routes = stack.as_ref().is_some_and(|stack| stack.has_routes(intent));
        let is_ready = missing.is_none() && (has_routes || router.runs_on_active_only());
        let faults = match (missing, here, &stack) {
            (Some(program), ..) => vec![RoutingFault::MissingProgram(program.to_string())],
            (None, Some(here), Some(stack)) => stack.faults(here, now),
            (None, ..) => Vec::new(),
        };
        Self {
            intent: Arc::clone(intent),
            dependent_routes: router.dependent_routes.clone(),
            unresolved_routes: computed.unresolved,
            learned_routes,
            routing: Routing {
                fib: computed.fib,
                punt_filter: here.and_then(LocalStack::punt_filter),
                next_hops: Arc::clone(&router.next_hops.state),
            },
            unreachable_names: BTreeSet::new(),
            service_paths: Arc::clone(&router.next_hops.service_paths.statuses),
            failed_paths: router.next_hops.failed_gateway_and_path_ids(),
            stack,
            sweeps: router.sweeps.iter().cloned().collect(),
            faults,
            must_notify_neighbors: here.is_some() && !router.has_failover_target(),
            is_ready,
            updates: router.updates,
        }
    }

    /// Whether this routing snapshot must be published because it may differ from `before`. FRR's status contains ages,
    /// so it always counts as changed.
    pub(super) fn may_differ_from(&self, before: &Self) -> bool {
        self.stack.is_some()
            || before.stack.is_some()
            || !Arc::ptr_eq(&self.intent, &before.intent)
            || self.dependent_routes != before.dependent_routes
            || self.learned_routes.checksum() != before.learned_routes.checksum()
            || !Arc::ptr_eq(&self.routing.next_hops, &before.routing.next_hops)
            || self.faults != before.faults
            || self.service_paths != before.service_paths
            || self.failed_paths != before.failed_paths
    }
}

impl StackView {
    /// Whether any BGP neighbour has sent its full table, or none is enabled.
    fn has_routes(&self, intent: &RoutingIntent) -> bool {
        let bgp = intent.protocols.iter().flat_map(|it| &it.bgp);
        let mut sessions = self.status.observation.sessions.iter();
        sessions.any(frr::BgpSession::is_converged)
            || bgp.flat_map(|bgp| &bgp.neighbors).all(|it| it.is_shut_down)
    }

    fn faults(&self, here: &LocalStack, now: Instant) -> Vec<RoutingFault> {
        if let Some((why, _)) = &here.start_failure {
            return vec![RoutingFault::Namespace(why.clone())];
        }
        let daemons = self.status.daemons.iter().filter_map(|(daemon, state)| {
            let (_, why) = state.last_failure.as_ref()?;
            let uptime = state.running.map(|(_, since)| now.saturating_since(since));
            let is_well = uptime > Some(DAEMON_RECOVERED_AFTER);
            (!is_well).then(|| RoutingFault::Daemon(format!("{daemon} {why}")))
        });
        // The daemons are polled in turn, so a hung one delays the answers of all.
        let is_hung = self.status.daemons.values().any(|it| {
            it.running.is_some()
                && now.saturating_since(it.last_response_at) > DAEMON_UNRESPONSIVE_AFTER
        });
        let hung = is_hung.then(|| {
            RoutingFault::Daemon(format!(
                "a routing daemon has not answered for {DAEMON_UNRESPONSIVE_AFTER:?}"
            ))
        });
        let protocols = self.protocols.iter();
        let holding = protocols.filter(|(_, it)| it.hold_started_at().is_some());
        let protocols = holding.map(|(origin, protocol)| RoutingFault::Convergence {
            protocol: origin.as_str().to_owned(),
            awaited: protocol.unmet_conditions().join(" and "),
        });
        let absent = self.status.observation.missing_neighbors.iter();
        let is_converged = |origin| {
            let protocol = self.protocols.get(origin);
            protocol.is_some_and(|it| it.hold_started_at().is_none())
        };
        let absent = absent.filter(|(origin, _)| is_converged(origin));
        let neighbors = absent.map(|(_, text)| RoutingFault::Neighbor(text.clone()));
        let is_behind = here.replica.is_behind(now);
        let lag = is_behind.then_some(RoutingFault::ReplicaLag);
        let faults = daemons.chain(hung).chain(protocols).chain(neighbors);
        faults.chain(lag).collect()
    }
}
