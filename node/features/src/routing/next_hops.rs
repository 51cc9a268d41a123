//! Decides which configured next hops are live, and finds the services and routes that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Authority, Node, Router};
use forwarding::{InterfaceRole, InterfaceStatus, NextHopLiveness, Routing};
use plan::routes::ConfiguredRouting;
use types::{Endpoint, FlowKey, Giid, Hop, Instant, Protocol};
use vrrp::{NeighborReachability, NeighborStatus};

use super::RoutingContext;
use super::peer_failures::{PeerReportedPathFailures, gateway_id};
use super::service_paths::{PathObservations, ServicePaths};
use super::unanswered_uplinks::UnansweredUplinks;

/// The interval for reading next-hop probe results while a next hop is failing or has missed a probe.
pub(super) const POLL_INTERVAL_WHILE_FAILING: Duration = Duration::from_millis(250);
/// The interval for reading next-hop probe results while all next hops are healthy.
pub(super) const POLL_INTERVAL_WHILE_HEALTHY: Duration = Duration::from_secs(1);
/// The delay before a link loss is reported to FRR. By then any failover has happened, and the peer holds the routes
/// that FRR would withdraw.
const LINK_DOWN_REPORT_DELAY_TO_FRR: Duration = Duration::from_millis(250);
/// How long a gateway or link must be failing before it counts as dead. If the failure affects only this node, the peer
/// becomes active within this time, so no session has to end.
const FAILURE_CONFIRMATION_DELAY: Duration = Duration::from_millis(900);
/// The maximum number of dead gateways and failed paths in one status message to the peer.
const MAX_FAILURES_PER_STATUS_MESSAGE: usize = 1_024;

#[derive(Default)]
pub(super) struct NextHopMonitor {
    intent: Arc<ConfiguredRouting>,
    pub(super) service_paths: ServicePaths,
    peer_failures: PeerReportedPathFailures,
    uplinks: UnansweredUplinks,
    /// The interfaces on which this node was standby at the last poll.
    standby_interfaces: BTreeSet<Giid>,
    /// The next hop of each static route in [`ConfiguredRouting::plain_static_routes`], in the same order.
    static_route_hops: Vec<Option<Hop>>,
    /// Since when each gateway has been failing.
    failing_gateways: BTreeMap<Hop, Instant>,
    /// Since when each link has been down.
    failing_links: BTreeMap<Giid, Instant>,
    is_reconfigured: bool,
    /// When the next hops are next checked; `None` while there are none to watch.
    pub(super) poll_at: Option<Instant>,
    pub(super) state: Arc<NextHopLiveness>,
}

impl NextHopMonitor {
    pub(super) fn configure(
        &mut self,
        intent: &Arc<ConfiguredRouting>,
        authority: &Authority,
        router: &Router,
        node: &Node,
    ) {
        let hop_of = |it| static_route_next_hop(intent, it);
        self.static_route_hops = intent.plain_static_routes.iter().map(hop_of).collect();
        self.service_paths.configure(authority, router, node);
        let is_default = intent
            .plain_static_routes
            .iter()
            .map(|it| it.prefix.prefix_len() == 0);
        let static_hops = self.static_route_hops.iter().zip(is_default);
        let static_hops = static_hops.filter_map(|(hop, is_default)| Some(((*hop)?, is_default)));
        let hops = self.service_paths.outbound_hops().chain(static_hops);
        self.uplinks
            .configure(node, hops, self.service_paths.hops_with_probes());
        self.intent = Arc::clone(intent);
        (self.is_reconfigured, self.poll_at) = (true, Some(Instant::START));
    }

    pub(super) fn has_nothing_to_monitor(&self) -> bool {
        self.service_paths.is_empty()
            && self.static_route_hops.is_empty()
            && self.intent.recursive_and_tracked_routes.is_empty()
            && self.intent.protocols.is_none()
    }

    /// Whether this node is standby on any interface. The peer probes the next hops on such an interface.
    pub(super) fn has_standby_interface(&self) -> bool {
        !self.standby_interfaces.is_empty()
    }

    pub(super) fn links_down_for_frr(&self, now: Instant) -> BTreeSet<Giid> {
        failing_for_at_least(&self.failing_links, LINK_DOWN_REPORT_DELAY_TO_FRR, now)
    }

    /// Schedules the next check of the next hops for no later than `at`.
    pub(super) fn poll_no_later_than(&mut self, at: Instant) {
        self.poll_at = self.poll_at.min(Some(at));
    }

    /// Re-evaluates the liveness of all next hops, if a poll is due.
    pub(super) fn poll(&mut self, ctx: &RoutingContext) {
        let now = ctx.clock.now();
        if self.poll_at.is_none_or(|at| now < at) {
            return;
        }
        let interfaces = if self.has_nothing_to_monitor() {
            Vec::new()
        } else {
            ctx.data_plane.interfaces().list()
        };
        let down = interfaces
            .iter()
            .filter(|it| !it.link.oper_up && it.role != InterfaceRole::ViaPeer);
        let down = down.map(|it| it.giid).chain(ctx.down_tunnels.cloned());
        let links_down = track_and_confirm_failures(&mut self.failing_links, down, now);
        let static_hops = self.static_route_hops.iter().flatten();
        let configured = self.service_paths.hops().chain(static_hops);
        let mut probed_gateways: BTreeSet<_> = configured
            .filter(|hop| !hop.is_awaiting_route() && !links_down.contains(&hop.interface))
            .copied()
            .collect();
        let mut probed_servers = self.service_paths.servers_to_probe();
        probed_servers
            .retain(|hop| !probed_gateways.contains(hop) && !links_down.contains(&hop.interface));
        probed_gateways.extend(&probed_servers);
        let statuses = ctx.roles.statuses();
        let mut dead_gateways =
            lost_gateways(statuses.iter().flat_map(|it| &it.neighbors), &interfaces);
        let unresponsive = ctx.data_plane.routes().unresponsive_gateways();
        dead_gateways.extend(unresponsive.intersection(&probed_gateways));
        let dead_gateways =
            track_and_confirm_failures(&mut self.failing_gateways, dead_gateways.into_iter(), now);
        let mut next = NextHopLiveness {
            probed_gateways,
            probed_servers,
            dead_gateways,
            links_down,
            live_routes: self.state.live_routes.clone(),
            ..NextHopLiveness::default()
        };
        self.update_paths(ctx, &interfaces, &mut next);
        if std::mem::take(&mut self.is_reconfigured) || next != *self.state {
            self.replace_state(next);
        }
        self.uplinks.publish_trials(
            ctx,
            (&self.intent, &self.state),
            &self.standby_interfaces,
            now,
        );
        let period = if self.are_links_and_probes_healthy(ctx) {
            POLL_INTERVAL_WHILE_HEALTHY
        } else {
            POLL_INTERVAL_WHILE_FAILING
        };
        self.poll_at = (!self.has_nothing_to_monitor()).then(|| ctx.clock.next_tick(period));
    }

    /// Whether every link is up, and every probe that this node sends has been answered.
    fn are_links_and_probes_healthy(&self, ctx: &RoutingContext) -> bool {
        let responsive = ctx.data_plane.routes().responsive_gateways();
        let mut silent = self.state.probed_gateways.difference(&responsive);
        // A tunnel reports its own recovery.
        let is_down_tunnel =
            |it| self.intent.tunnel_names.contains_key(it) && self.state.links_down.contains(it);
        self.failing_links.keys().all(is_down_tunnel)
            && self.failing_gateways.is_empty()
            && !self.uplinks.is_undecided(ctx.clock.now())
            && silent.all(|hop| self.standby_interfaces.contains(&hop.interface))
            && self
                .service_paths
                .are_probe_results_stable(&self.standby_interfaces)
    }

    /// Adds the failures that the peer reports and the results of the service paths' reachability probes to the
    /// next-hop state `next`.
    fn update_paths(
        &mut self,
        ctx: &RoutingContext,
        interfaces: &[InterfaceStatus],
        next: &mut NextHopLiveness,
    ) {
        let current = interfaces
            .iter()
            .filter(|it| matches!(it.role, InterfaceRole::Standby | InterfaceRole::ServingPeer));
        // The first poll after a takeover still adopts the peer's last report.
        let mut standby = std::mem::take(&mut self.standby_interfaces);
        self.standby_interfaces = current.map(|it| it.giid).collect();
        standby.extend(&self.standby_interfaces);
        self.peer_failures
            .update(ctx, &next.probed_gateways, &standby);
        next.dead_gateways.extend(&self.peer_failures.dead_gateways);
        let reported = &self.peer_failures.failed_gateway_and_path_ids;
        self.uplinks.update(ctx, (&standby, reported), next);
        let routing = ctx.snapshot.get().routing.clone();
        let route = |target| lookup_next_hop(&routing, &self.intent, target);
        let seen = PathObservations {
            now: ctx.clock.now(),
            probe_results: ctx.data_plane.routes().probe_results(),
            standby_interfaces: &standby,
            peer_reported_failure_ids: &self.peer_failures.failed_gateway_and_path_ids,
            lookup_route: &route,
        };
        self.service_paths.update(next, &seen);
    }

    /// The IDs of dead gateways and failed service paths, for the status message to the peer.
    pub(super) fn failed_gateway_and_path_ids(&self) -> Vec<u64> {
        let state = &self.state;
        let dead = state.dead_gateways.intersection(&state.probed_gateways);
        let gateways = dead.copied().map(gateway_id);
        let ids = gateways
            .chain(self.uplinks.failure_ids())
            .chain(self.service_paths.failed_path_ids());
        ids.take(MAX_FAILURES_PER_STATUS_MESSAGE).collect()
    }

    fn replace_state(&mut self, mut next: NextHopLiveness) {
        let dead = &next.dead_gateways;
        for hop in dead.symmetric_difference(&self.state.dead_gateways) {
            let state = if dead.contains(hop) { "dead" } else { "live" };
            tracing::warn!(event = "next-hop", gateway = %hop.neighbor, state, "next hop changed state");
        }
        let avoided = &next.avoided_uplinks;
        for hop in avoided.symmetric_difference(&self.state.avoided_uplinks) {
            let state = if avoided.contains(hop) {
                "unanswered"
            } else {
                "live"
            };
            tracing::warn!(event = "next-hop", gateway = %hop.neighbor, state, "next hop changed state");
        }
        let routes = self
            .intent
            .plain_static_routes
            .iter()
            .zip(&self.static_route_hops);
        let live: Vec<_> = routes
            .filter(|(_, hop)| hop.is_none_or(|it| next.is_live(it)))
            .map(|(route, _)| route.clone())
            .collect();
        next.live_routes = routing::compute(&self.intent.connected_interfaces, &live).fib;
        self.state = Arc::new(next);
    }

    pub(super) fn unreachable_service_and_route_names(
        &self,
        routing: &Routing,
        dependent: &[routing::TrackedOrRecursiveRoute],
    ) -> BTreeSet<String> {
        let is_live = |hop: &Hop| self.state.is_live(*hop);

        let fixed = self
            .intent
            .plain_static_routes
            .iter()
            .zip(&self.static_route_hops);
        // A tunnel that is down has its own alarm.
        let is_tunnel = |hop: &Hop| self.intent.tunnel_names.contains_key(&hop.interface);
        let fixed = fixed.filter(|(_, hop)| hop.is_some_and(|it| !is_live(&it) && !is_tunnel(&it)));
        let lost = dependent.iter().filter(|it| it.is_gateway_down);
        let lost = lost.map(|it| it.prefix);
        let prefixes = fixed.map(|(route, _)| route.prefix).chain(lost);
        let prefixes = prefixes.filter(|prefix| {
            let address = prefix.network();
            // The host route to a tracked address carries only probes.
            let is_probe = prefix.prefix_len() == prefix.max_prefix_len()
                && dependent.iter().any(|it| it.gateway == address);
            let hop = || lookup_next_hop(routing, &self.intent, address);
            !is_probe && !hop().iter().any(is_live)
        });
        let services = self.service_paths.unreachable_services.iter();
        let services = services.map(|name| format!("service {name}"));
        let routes = prefixes.map(|prefix| format!("route {prefix}"));
        services.chain(routes).collect()
    }
}

/// Returns the next-hop `state` with its live static routes recomputed for the configuration `intent`.
pub fn with_recomputed_static_routes(
    intent: &ConfiguredRouting,
    state: &NextHopLiveness,
) -> NextHopLiveness {
    let mut live = intent.plain_static_routes.clone();
    live.retain(|route| static_route_next_hop(intent, route).is_none_or(|it| state.is_live(it)));
    NextHopLiveness {
        live_routes: routing::compute(&intent.connected_interfaces, &live).fib,
        ..state.clone()
    }
}

fn static_route_next_hop(intent: &ConfiguredRouting, route: &routing::StaticRoute) -> Option<Hop> {
    let fib = routing::compute(&intent.connected_interfaces, std::slice::from_ref(route)).fib;
    let found = fib.iter().find(|it| it.prefix == route.prefix.trunc())?;
    let hop = *found.path.target().hops().first()?;
    Some(Hop {
        interface: hop.interface,
        neighbor: hop.gateway.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
    })
}

/// The next hop that the data plane uses for `address`.
fn lookup_next_hop(routing: &Routing, intent: &ConfiguredRouting, address: IpAddr) -> Option<Hop> {
    let dst = Endpoint::new(address, 0);
    let key = FlowKey {
        src: dst,
        dst,
        protocol: Protocol::UDP,
    };
    routing.next_hop(&intent.connected_and_static_fib.fib, address, &key, |_| {
        true
    })
}

/// Records in `since` when each item in `failing` began to fail, and returns those that have been failing for
/// [`FAILURE_CONFIRMATION_DELAY`].
fn track_and_confirm_failures<T: Copy + Ord>(
    since: &mut BTreeMap<T, Instant>,
    failing: impl Iterator<Item = T>,
    now: Instant,
) -> BTreeSet<T> {
    *since = failing
        .map(|it| (it, since.get(&it).copied().unwrap_or(now)))
        .collect();
    failing_for_at_least(since, FAILURE_CONFIRMATION_DELAY, now)
}

fn failing_for_at_least<T: Copy + Ord>(
    since: &BTreeMap<T, Instant>,
    hold: Duration,
    now: Instant,
) -> BTreeSet<T> {
    let expired = since.iter().filter(|(_, since)| now - **since >= hold);
    expired.map(|(it, _)| *it).collect()
}

/// Gateways that are tracked and lost, or behind which every tracked host is lost.
fn lost_gateways<'a>(
    tracked: impl Iterator<Item = &'a NeighborStatus>,
    interfaces: &[InterfaceStatus],
) -> BTreeSet<Hop> {
    let mut all_lost = BTreeMap::new();
    for target in tracked.filter(|it| !it.is_other_router) {
        // Probes do not cross the fabric, so they fail on an interface that uses the peer's link.
        let own = interfaces
            .iter()
            .find(|it| it.device == target.device && it.role != InterfaceRole::ViaPeer);
        if let Some(interface) = own {
            let hop = Hop {
                interface: interface.giid,
                neighbor: target.gateway.unwrap_or(target.address),
            };
            let is_lost = all_lost.entry((hop, target.gateway.is_some()));
            *is_lost.or_insert(true) &= target.reachability != NeighborReachability::Reached;
        }
    }
    all_lost.retain(|_, is_lost| *is_lost);
    all_lost.into_keys().map(|(hop, _)| hop).collect()
}
