//! Decides which configured next hops are live, and finds the services and routes that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Authority, Node, Router};
use forwarding::{InterfaceRole, InterfaceStatus, NextHops, Routing};
use types::{Endpoint, FlowKey, Giid, Hop, Instant, Protocol};
use vrrp::{NeighborReachability, NeighborStatus};

use super::RoutingContext;
use super::peer_failures::{PeerFailures, gateway_id};
use super::service_paths::{Observations, ServicePaths};
use crate::plan::routes::RoutingIntent;

/// How often probe results are read while a next hop is failing or has missed a probe.
pub(super) const POLL: Duration = Duration::from_millis(250);
/// How often they are read otherwise.
pub(super) const IDLE_POLL: Duration = Duration::from_secs(1);
/// FRR sees a link as down after this time. By then any failover has happened, and the peer holds the routes that FRR
/// would withdraw.
const FRR_LINK_HOLD: Duration = Duration::from_millis(250);
/// A failure counts after this time. If only this node has it, the active role moves first and no session has to end.
const HOLD: Duration = Duration::from_millis(900);
/// Failures in one status message to the peer.
const MAX_REPORTED: usize = 1_024;

/// The next hops of one configuration, and their state.
#[derive(Default)]
pub(super) struct Monitor {
    intent: Arc<RoutingIntent>,
    pub(super) services: ServicePaths,
    peer: PeerFailures,
    /// The interfaces on which this node was standby at the last poll.
    standby: BTreeSet<Giid>,
    /// The next hop of each route of [`RoutingIntent::fixed`].
    routes: Vec<Option<Hop>>,
    /// Since when each gateway has been failing.
    failing_gateways: BTreeMap<Hop, Instant>,
    /// Since when each link has been down.
    failing_links: BTreeMap<Giid, Instant>,
    /// Whether the configuration has changed since the last poll.
    is_reconfigured: bool,
    /// `None` while there is no next hop to watch.
    pub(super) poll_at: Option<Instant>,
    pub(super) state: Arc<NextHops>,
}

impl Monitor {
    pub(super) fn configure(
        &mut self,
        intent: &Arc<RoutingIntent>,
        authority: &Authority,
        router: &Router,
        node: &Node,
    ) {
        self.routes = intent.fixed.iter().map(|it| next_hop(intent, it)).collect();
        self.services.configure(authority, router, node);
        self.intent = Arc::clone(intent);
        (self.is_reconfigured, self.poll_at) = (true, Some(Instant::START));
    }

    /// Whether the configuration has no next hop to watch.
    pub(super) fn is_idle(&self) -> bool {
        self.services.is_empty()
            && self.routes.is_empty()
            && self.intent.dependent.is_empty()
            && self.intent.protocols.is_none()
    }

    /// Whether the peer probes some of the next hops for this node.
    pub(super) fn is_standby(&self) -> bool {
        !self.standby.is_empty()
    }

    pub(super) fn links_down_for_frr(&self, now: Instant) -> BTreeSet<Giid> {
        held_for(&self.failing_links, FRR_LINK_HOLD, now)
    }

    /// Brings the next poll forward to `at`.
    pub(super) fn poll_by(&mut self, at: Instant) {
        self.poll_at = self.poll_at.min(Some(at));
    }

    /// Updates [`Monitor::state`] if a poll is due.
    pub(super) fn poll(&mut self, ctx: &RoutingContext) {
        let now = ctx.clock.now();
        if self.poll_at.is_none_or(|at| now < at) {
            return;
        }
        let interfaces = if self.is_idle() {
            Vec::new()
        } else {
            ctx.data_plane.interfaces().list()
        };
        let down = interfaces
            .iter()
            .filter(|it| !it.link.oper_up && it.role != InterfaceRole::ViaPeer);
        let links_down = held(&mut self.failing_links, down.map(|it| it.giid), now);
        let configured = self.services.hops().chain(self.routes.iter().flatten());
        let probed: BTreeSet<_> = configured
            .filter(|hop| !hop.is_closed() && !links_down.contains(&hop.interface))
            .copied()
            .collect();
        let statuses = ctx.roles.statuses();
        let mut dead = lost_gateways(statuses.iter().flat_map(|it| &it.neighbors), &interfaces);
        let unresponsive = ctx.data_plane.routes().unresponsive_gateways();
        dead.extend(unresponsive.intersection(&probed));
        let dead = held(&mut self.failing_gateways, dead.into_iter(), now);
        let mut next = NextHops {
            probed,
            dead,
            links_down,
            live_routes: self.state.live_routes.clone(),
            ..NextHops::default()
        };
        self.update_paths(ctx, &interfaces, &mut next);
        if std::mem::take(&mut self.is_reconfigured) || next != *self.state {
            self.replace_state(next);
        }
        let period = if self.is_steady(ctx) { IDLE_POLL } else { POLL };
        self.poll_at = (!self.is_idle()).then(|| ctx.clock.next_tick(period));
    }

    /// Whether every link is up, and every probe that this node sends has been answered.
    fn is_steady(&self, ctx: &RoutingContext) -> bool {
        let responsive = ctx.data_plane.routes().responsive_gateways();
        let mut silent = self.state.probed.difference(&responsive);
        self.failing_links.is_empty()
            && self.failing_gateways.is_empty()
            && silent.all(|hop| self.standby.contains(&hop.interface))
            && self.services.is_steady(&self.standby)
    }

    /// Adds the peer's failures and the results of reachability probes to `next`.
    fn update_paths(
        &mut self,
        ctx: &RoutingContext,
        interfaces: &[InterfaceStatus],
        next: &mut NextHops,
    ) {
        let current = interfaces
            .iter()
            .filter(|it| matches!(it.role, InterfaceRole::Standby | InterfaceRole::ServingPeer));
        // The first poll after a takeover still adopts the peer's last report.
        let mut standby = std::mem::replace(&mut self.standby, current.map(|it| it.giid).collect());
        standby.extend(&self.standby);
        self.peer.update(ctx, &next.probed, &standby);
        next.dead.extend(&self.peer.dead_gateways);
        let routing = ctx.view.get().routing.clone();
        let route = |target| lookup(&routing, &self.intent, target);
        let seen = Observations {
            now: ctx.clock.now(),
            results: ctx.data_plane.routes().probe_results(),
            standby: &standby,
            peer_failures: &self.peer.reported,
            route: &route,
        };
        self.services.update(next, &seen);
    }

    /// The IDs of dead gateways and failed paths, for the peer.
    pub(super) fn failures(&self) -> Vec<u64> {
        let dead = self.state.dead.intersection(&self.state.probed);
        let gateways = dead.copied().map(gateway_id);
        let ids = gateways.chain(self.services.failures());
        ids.take(MAX_REPORTED).collect()
    }

    fn replace_state(&mut self, mut next: NextHops) {
        for hop in next.dead.symmetric_difference(&self.state.dead) {
            let state = if next.dead.contains(hop) {
                "dead"
            } else {
                "live"
            };
            tracing::warn!(event = "next-hop", gateway = %hop.neighbor, state, "next hop changed state");
        }
        let routes = self.intent.fixed.iter().zip(&self.routes);
        let live: Vec<_> = routes
            .filter(|(_, hop)| hop.is_none_or(|it| next.is_live(it)))
            .map(|(route, _)| route.clone())
            .collect();
        next.live_routes = routing::compute(&self.intent.connected, &live).fib;
        self.state = Arc::new(next);
    }

    /// The services and static routes without a live next hop, as operators read them.
    pub(super) fn unreachable(
        &self,
        routing: &Routing,
        dependent: &[routing::DependentRoute],
    ) -> BTreeSet<String> {
        let is_live = |hop: &Hop| self.state.is_live(*hop);

        let fixed = self.intent.fixed.iter().zip(&self.routes);
        let fixed = fixed.filter(|(_, hop)| !hop.iter().all(is_live));
        let lost = dependent.iter().filter(|it| it.is_lost).map(|it| it.prefix);
        let prefixes = fixed.map(|(route, _)| route.prefix).chain(lost);
        let prefixes = prefixes.filter(|prefix| {
            let address = prefix.network();
            // The host route to a tracked address carries only probes.
            let is_probe = prefix.prefix_len() == prefix.max_prefix_len()
                && dependent.iter().any(|it| it.gateway == address);
            !is_probe && !lookup(routing, &self.intent, address).iter().any(is_live)
        });
        let services = self.services.unreachable.iter();
        let services = services.map(|name| format!("service {name}"));
        let routes = prefixes.map(|prefix| format!("route {prefix}"));
        services.chain(routes).collect()
    }
}

/// `state` with the static routes of another configuration.
pub(crate) fn with_routes_of(intent: &RoutingIntent, state: &NextHops) -> NextHops {
    let mut live = intent.fixed.clone();
    live.retain(|route| next_hop(intent, route).is_none_or(|it| state.is_live(it)));
    NextHops {
        live_routes: routing::compute(&intent.connected, &live).fib,
        ..state.clone()
    }
}

fn next_hop(intent: &RoutingIntent, route: &routing::StaticRoute) -> Option<Hop> {
    let fib = routing::compute(&intent.connected, std::slice::from_ref(route)).fib;
    let found = fib.iter().find(|it| it.prefix == route.prefix.trunc())?;
    let hop = *found.path.target().hops().first()?;
    Some(Hop {
        interface: hop.interface,
        neighbor: hop.gateway.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
    })
}

/// The next hop that the data plane uses for `address`.
fn lookup(routing: &Routing, intent: &RoutingIntent, address: IpAddr) -> Option<Hop> {
    let dst = Endpoint::new(address, 0);
    let key = FlowKey {
        src: dst,
        dst,
        protocol: Protocol::UDP,
    };
    routing.hop(&intent.configured.fib, address, &key, |_| true)
}

/// Records what is `failing` now, and returns what has been for [`HOLD`].
fn held<T: Copy + Ord>(
    since: &mut BTreeMap<T, Instant>,
    failing: impl Iterator<Item = T>,
    now: Instant,
) -> BTreeSet<T> {
    *since = failing
        .map(|it| (it, since.get(&it).copied().unwrap_or(now)))
        .collect();
    held_for(since, HOLD, now)
}

fn held_for<T: Copy + Ord>(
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
            *all_lost
                .entry((hop, target.gateway.is_some()))
                .or_insert(true) &= target.reachability != NeighborReachability::Reached;
        }
    }
    all_lost.retain(|_, is_lost| *is_lost);
    all_lost.into_keys().map(|(hop, _)| hop).collect()
}
