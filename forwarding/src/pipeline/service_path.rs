//! Resolves the service-routes of a flow to next hops, and receives the replies to their probes.

use session::policy::{Egress, NatPool, NextHop, Selection, ServiceRoute};
use session::{Route, Verdict};
use types::{Endpoint, FlowKey, Hop};
use wire::Payload;

use super::Packet;
use super::decision::{CurrentPath, Decider};
use crate::neighbors::path_probes::ECHO_ID;
use crate::state::env::BatchEnv;

impl<'a> Decider<'a> {
    /// The best live path of a flow. If all are dead it is the best dead one, in case a probe is wrong.
    pub(super) fn egress(
        self,
        selection: Selection<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Option<Egress<'a>> {
        match &selection.service?.service.route {
            Route::Hops(routes) => {
                let is_current = |path: &Egress<'_>| {
                    current.is_some_and(|it| {
                        it.destination == path.destination
                            && (path.destination != key.dst || it.hop == path.hop)
                    })
                };
                routes.choose(
                    (selection.tenant, key),
                    |route| self.resolve(route, key),
                    is_current,
                )
            }
            Route::Learned => self.fib_egress(key),
            Route::Peers(_) => None,
        }
    }

    /// Every path that [`Decider::egress`] can choose, depending on load sharing and on failures.
    pub(crate) fn egresses(self, selection: Selection<'a>, key: &FlowKey) -> Vec<Egress<'a>> {
        match selection.service.map(|it| &it.service.route) {
            Some(Route::Hops(routes)) => {
                let mut all = Vec::new();
                for route in routes.for_tenant(selection.tenant) {
                    let Some(dst) = route.destination(key.dst) else {
                        continue;
                    };
                    match &route.next_hops {
                        Some(hops) => all.extend(
                            hops.iter()
                                .filter_map(|it| self.by_next_hop(route, it, dst)),
                        ),
                        None => all.extend(self.fib_egresses(dst)),
                    }
                }
                all
            }
            Some(Route::Learned) => self.fib_egresses(key.dst).collect(),
            Some(Route::Peers(_)) | None => Vec::new(),
        }
    }

    /// The FIB's path of a flow.
    pub(super) fn fib_egress(self, key: &FlowKey) -> Option<Egress<'a>> {
        self.fib_hop(key).map(|hop| self.by_fib(hop, key.dst))
    }

    /// All of the FIB's paths to `destination`, with those of floating static routes.
    pub(crate) fn fib_egresses(self, destination: Endpoint) -> impl Iterator<Item = Egress<'a>> {
        let route = self.lookup(destination.ip);
        let backup = self.routing.next_hops.live_routes.lookup(destination.ip);
        let backup =
            backup.filter(|it| route.as_ref().is_some_and(|best| best.prefix == it.prefix));
        let hops = route
            .into_iter()
            .chain(backup)
            .flat_map(|it| it.path.target().hops());
        hops.filter(move |it| self.topology.by_giid(it.interface).is_some())
            .map(move |it| {
                let hop = Hop {
                    interface: it.interface,
                    neighbor: it.gateway.unwrap_or(destination.ip),
                };
                self.by_fib(hop, destination)
            })
    }

    fn by_fib(self, hop: Hop, destination: Endpoint) -> Egress<'a> {
        Egress {
            route: None,
            hop,
            destination,
            pool: None,
            is_live: self.routing.next_hops.is_live(hop),
        }
    }

    /// The uplink for the router's own traffic: that of the matching service, unless the FIB has more than a default route.
    pub(super) fn uplink_hop(self, key: &FlowKey) -> Option<Hop> {
        let best = self.lookup(key.dst.ip);
        let is_routed = best.is_some_and(|it| it.prefix.prefix_len() > 0);
        let routes = self.policy().routes_to(key);
        let routes = routes.filter(|it| !is_routed && !it.has_target())?;
        // Later fragments have no port, and must take the same uplink.
        let portless = FlowKey {
            src: Endpoint::new(key.src.ip, 0),
            ..*key
        };
        let chosen = routes.choose((None, &portless), |it| self.resolve(it, key), |_| false);
        Some(chosen?.hop)
    }

    /// Whether `hop` is dead, or fails the probes of one of the flow's service-routes.
    pub(super) fn has_failed(self, verdict: &Verdict<'_>, hop: Hop) -> bool {
        let state = &self.routing.next_hops;
        let fails = |route| !state.is_path_live(route, hop);
        !state.is_live(hop)
            || matches!(verdict.route, Route::Hops(routes) if routes.for_tenant(verdict.tenant).any(fails))
    }

    /// The first live next hop of `route`, or its first one.
    fn resolve(self, route: &'a ServiceRoute, key: &FlowKey) -> Option<Egress<'a>> {
        let dst = route.destination(key.dst)?;
        let Some(next_hops) = &route.next_hops else {
            let hop = self.fib_hop(&FlowKey { dst, ..*key })?;
            return Some(self.by_route(route, (hop, None), dst));
        };
        next_hops
            .iter()
            .filter_map(|it| self.by_next_hop(route, it, dst))
            .min_by_key(|it| !it.is_live)
    }

    /// `None` if the interface has no address of the destination's family.
    fn by_next_hop(
        self,
        route: &'a ServiceRoute,
        next: &'a NextHop,
        destination: Endpoint,
    ) -> Option<Egress<'a>> {
        let interface = self.topology.by_giid(next.interface)?;
        interface.source_for(destination.ip)?;
        let hop = Hop {
            interface: next.interface,
            neighbor: next.neighbor(destination.ip),
        };
        Some(self.by_route(route, (hop, next.pool.as_deref()), destination))
    }

    fn by_route(
        self,
        route: &'a ServiceRoute,
        (hop, pool): (Hop, Option<&'a NatPool>),
        destination: Endpoint,
    ) -> Egress<'a> {
        Egress {
            route: Some(&route.name),
            hop,
            destination,
            pool,
            is_live: self.routing.next_hops.is_path_live(route, hop),
        }
    }

    fn fib_hop(self, key: &FlowKey) -> Option<Hop> {
        self.route(key.dst.ip, key, |giid| {
            self.topology.by_giid(giid).is_some()
        })
    }
}

impl BatchEnv {
    /// Records `packet` if it answers a reachability probe.
    pub(super) fn take_probe_reply(&self, packet: &Packet<'_>) -> bool {
        let ip = &packet.ip;
        if !matches!(
            ip.payload,
            Payload::Echo {
                request: false,
                id: ECHO_ID
            }
        ) || !self.topology.is_own(ip.dst)
        {
            return false;
        }
        let Some(&[.., high, low]) = ip.l4(packet.frame).first_chunk::<8>() else {
            return false;
        };
        let mut probes = self.shared.path_probes.lock();
        probes.answered(ip.src, u16::from_be_bytes([high, low]), self.now)
    }
}
