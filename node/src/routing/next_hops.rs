//! Decides which configured next hops are live, and finds the services and routes that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Authority, Delivery, Router};
use forwarding::{InterfaceRole, InterfaceStatus, NextHops, Routing};
use types::{Endpoint, FlowKey, Giid, Hop, Instant, Name, Protocol};
use vrrp::{NeighborStatus, Standing};

use super::RoutingContext;
use crate::plan::routes::Intent;

/// Between two polls of links and probes.
pub(super) const POLL: Duration = Duration::from_millis(250);
/// A failure counts after this time. If only this node has it, the active role moves first and no session has to end.
const HOLD: Duration = Duration::from_millis(900);

/// The next hops of one configuration, and their state.
#[derive(Default)]
pub(super) struct Monitor {
    intent: Arc<Intent>,
    /// The next hops of each service, once per address family. One without a gateway has the unspecified address.
    services: Vec<(Name, Vec<Hop>)>,
    /// The next hop of each route of [`Intent::fixed`].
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
        intent: &Arc<Intent>,
        authority: &Authority,
        router: &Router,
        node: &Name,
    ) {
        let next_hop = |route: &routing::StaticRoute| {
            let fib = routing::compute(&intent.connected, std::slice::from_ref(route)).fib;
            let hop = *fib
                .iter()
                .find(|it| it.prefix == route.prefix.trunc())?
                .path
                .target()
                .hops()
                .first()?;
            Some(to_hop(hop.interface, hop.gateway))
        };
        self.routes = intent.fixed.iter().map(next_hop).collect();
        self.services.clear();
        let services: BTreeMap<_, _> = authority.services.iter().map(|it| (&it.name, it)).collect();
        for route in &router.service_routes {
            let (Delivery::NextHops(hops), Some(service)) =
                (&route.delivery, services.get(&route.service))
            else {
                continue;
            };
            let families: BTreeSet<_> = service
                .addresses
                .iter()
                .map(|it| it.addr().is_ipv4())
                .collect();
            for is_v4 in families {
                let hops = hops.iter().filter(|it| it.via.node == *node).map(|it| {
                    to_hop(
                        it.via.giid,
                        if is_v4 {
                            it.gateway_v4.map(IpAddr::V4)
                        } else {
                            it.gateway_v6.map(IpAddr::V6)
                        },
                    )
                });
                self.services.push((route.service.clone(), hops.collect()));
            }
        }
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
            .filter(|it| !it.link.oper_up && it.role != InterfaceRole::Borrowed);
        let links_down = held(&mut self.failing.1, down.map(|it| it.giid), now);
        let configured = self
            .services
            .iter()
            .flat_map(|(_, hops)| hops)
            .chain(self.routes.iter().flatten());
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
                .silent_gateways()
                .intersection(&probed),
        );
        let dead = held(&mut self.failing.0, dead.into_iter(), now);
        let mut next = NextHops {
            probed,
            dead,
            links_down,
            live_routes: self.state.live_routes.clone(),
        };
        if !is_committed && next == *self.state {
            return;
        }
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
        let services = self
            .services
            .iter()
            .filter(|(_, hops)| !hops.iter().any(is_live));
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
        let services = services.map(|(name, _)| format!("service {name}"));
        services
            .chain(prefixes.map(|prefix| format!("route {prefix}")))
            .collect()
    }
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
            .find(|it| it.device == target.device && it.role != InterfaceRole::Borrowed);
        if let Some(interface) = own {
            let hop = Hop {
                interface: interface.giid,
                neighbor: target.gateway.unwrap_or(target.address),
            };
            *all_lost
                .entry((hop, target.gateway.is_some()))
                .or_insert(true) &= target.standing != Standing::Reached;
        }
    }
    all_lost
        .into_iter()
        .filter_map(|((hop, _), is_lost)| is_lost.then_some(hop))
        .collect()
}
