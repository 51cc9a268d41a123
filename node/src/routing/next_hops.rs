//! Decides which configured next hops are live, and finds the services and routes that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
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

/// Between two polls of links and probes.
pub(super) const POLL: Duration = Duration::from_millis(250);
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
    /// Since when each gateway, and each link, has been failing.
    failing: (BTreeMap<Hop, Instant>, BTreeMap<Giid, Instant>),
    /// `None` after a commit.
    poll_at: Option<Instant>,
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
        (self.intent, self.poll_at) = (Arc::clone(intent), None);
    }

    /// Whether the configuration has no next hop to watch.
    pub(super) fn is_idle(&self) -> bool {
        self.services.is_empty()
            && self.routes.is_empty()
            && self.intent.dependent.is_empty()
            && self.intent.protocols.is_none()
    }

    /// Updates [`Monitor::state`] if a poll is due.
    pub(super) fn poll(&mut self, around: &RoutingContext) {
        let now = around.clock.now();
        if self.poll_at.is_some_and(|at| now < at || self.is_idle()) {
            return;
        }
        let is_committed = self.poll_at.replace(now + POLL).is_none();
        let interfaces = if self.is_idle() {
            Vec::new()
        } else {
            around.data_plane.interfaces().list()
        };
        let down = interfaces
            .iter()
            .filter(|it| !it.link.oper_up && it.role != InterfaceRole::ViaPeer);
        let links_down = held(&mut self.failing.1, down.map(|it| it.giid), now);
        let configured = self.services.hops().chain(self.routes.iter().flatten());
        let probed: BTreeSet<_> = configured
            .filter(|hop| !hop.is_closed() && !links_down.contains(&hop.interface))
            .copied()
            .collect();
        let statuses = around.roles.statuses();
        let mut dead = lost_gateways(statuses.iter().flat_map(|it| &it.neighbors), &interfaces);
        dead.extend(
            around
                .data_plane
                .routes()
                .unresponsive_gateways()
                .intersection(&probed),
        );
        let dead = held(&mut self.failing.0, dead.into_iter(), now);
        let mut next = NextHops {
            probed,
            dead,
            links_down,
            live_routes: self.state.live_routes.clone(),
            ..NextHops::default()
        };
        self.update_paths(around, &interfaces, &mut next);
        if is_committed || next != *self.state {
            self.replace_state(next);
        }
    }

    /// Adds the peer's failures and the results of reachability probes to `next`.
    fn update_paths(
        &mut self,
        around: &RoutingContext,
        interfaces: &[InterfaceStatus],
        next: &mut NextHops,
    ) {
        let current = interfaces
            .iter()
            .filter(|it| matches!(it.role, InterfaceRole::Standby | InterfaceRole::ServingPeer));
        // The first poll after a takeover still adopts the peer's last report.
        let mut standby = std::mem::replace(&mut self.standby, current.map(|it| it.giid).collect());
        standby.extend(&self.standby);
        self.peer.update(around, &next.probed, &standby);
        next.dead.extend(&self.peer.dead_gateways);
        let routing = around.view.get().routing.clone();
        let route = |target| {
            let dst = Endpoint::new(target, 0);
            let key = FlowKey {
                src: dst,
                dst,
                protocol: Protocol::UDP,
            };
            routing.hop(&self.intent.configured.fib, target, &key, |_| true)
        };
        let seen = Observations {
            now: around.clock.now(),
            results: around.data_plane.routes().probe_results(),
            standby: &standby,
            peer_failures: &self.peer.reported,
            route: &route,
        };
        self.services.update(next, &seen);
    }

    /// The IDs of dead gateways and failed paths, for the peer.
    pub(super) fn failures(&self) -> Vec<u64> {
        let gateways = self
            .state
            .dead
            .intersection(&self.state.probed)
            .copied()
            .map(gateway_id);
        gateways
            .chain(self.services.failures())
            .take(MAX_REPORTED)
            .collect()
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

        let fixed = self
            .intent
            .fixed
            .iter()
            .zip(&self.routes)
            .filter(|(_, hop)| !hop.iter().all(is_live));
        let lost = dependent.iter().filter(|it| it.is_lost).map(|it| it.prefix);
        let prefixes = fixed
            .map(|(route, _)| route.prefix)
            .chain(lost)
            .filter(|prefix| {
                let dst = Endpoint::new(prefix.network(), 0);
                let key = FlowKey {
                    src: dst,
                    dst,
                    protocol: Protocol::UDP,
                };
                // The host route to a tracked address carries only probes.
                let is_probe = prefix.prefix_len() == prefix.max_prefix_len()
                    && dependent.iter().any(|it| it.gateway == dst.ip);
                !is_probe
                    && !routing
                        .hop(&self.intent.configured.fib, dst.ip, &key, |_| true)
                        .iter()
                        .any(is_live)
            });
        let services = self
            .services
            .unreachable
            .iter()
            .map(|name| format!("service {name}"));
        services
            .chain(prefixes.map(|prefix| format!("route {prefix}")))
            .collect()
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
    let hop = *fib
        .iter()
        .find(|it| it.prefix == route.prefix.trunc())?
        .path
        .target()
        .hops()
        .first()?;
    Some(to_hop(hop.interface, hop.gateway))
}

fn to_hop(interface: Giid, gateway: Option<IpAddr>) -> Hop {
    Hop {
        interface,
        neighbor: gateway.unwrap_or(std::net::Ipv4Addr::UNSPECIFIED.into()),
    }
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
    since
        .iter()
        .filter(|(_, since)| now - **since >= HOLD)
        .map(|(it, _)| *it)
        .collect()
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
    all_lost
        .into_iter()
        .filter_map(|((hop, _), is_lost)| is_lost.then_some(hop))
        .collect()
}
