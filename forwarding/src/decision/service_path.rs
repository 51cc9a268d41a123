//! Resolves the service-routes of a flow to next hops.

use session::policy::{Classification, Egress, NatPool, NextHop, ServiceRoute};
use session::{AllowVerdict, ServiceRouting};
use types::{Endpoint, FlowKey, Hop};

use super::{CurrentPath, ForwardingDecider};
use crate::model::scope::is_link_local_v6;

impl<'a> ForwardingDecider<'a> {
    /// Chooses the best live egress path of the flow `key`. If all are dead, chooses the best dead one, in case a probe
    /// is wrong.
    pub(super) fn choose_egress(
        self,
        selection: Classification<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Option<Egress<'a>> {
        match selection.service?.route {
            ServiceRouting::ServiceRoutes(routes) => {
                let is_current = |path: &Egress<'_>| {
                    current.is_some_and(|it| {
                        it.destination == path.destination
                            && (path.destination != key.dst || it.hop == path.hop)
                    })
                };
                let resolve = |route| self.resolve_service_route(route, key);
                routes.choose_egress((selection.tenant, key), resolve, is_current)
            }
            ServiceRouting::Fib => self.best_fib_egress(key),
            ServiceRouting::SvrPeers(_) => None,
        }
    }

    /// Every path that `choose_egress` can choose, depending on load sharing and on failures.
    pub fn all_possible_egresses(
        self,
        selection: Classification<'a>,
        key: &FlowKey,
    ) -> Vec<Egress<'a>> {
        match selection.service.map(|it| it.route) {
            Some(ServiceRouting::ServiceRoutes(routes)) => {
                let mut all = Vec::new();
                for route in routes.for_tenant(selection.tenant) {
                    let Some(dst) = route.translate_destination(key.dst) else {
                        continue;
                    };
                    let via = |next| self.egress_via_next_hop(route, next, dst);
                    match &route.next_hops {
                        Some(hops) => all.extend(hops.iter().filter_map(via)),
                        None => all.extend(self.all_fib_egresses(dst)),
                    }
                }
                all
            }
            Some(ServiceRouting::Fib) => self.all_fib_egresses(key.dst).collect(),
            Some(ServiceRouting::SvrPeers(_)) | None => Vec::new(),
        }
    }

    pub(super) fn best_fib_egress(self, key: &FlowKey) -> Option<Egress<'a>> {
        self.next_hop_from_fib(key)
            .map(|hop| self.egress_from_fib_hop(hop, key.dst))
    }

    /// All of the FIB's paths to `destination`, with those of floating static routes.
    pub fn all_fib_egresses(self, destination: Endpoint) -> impl Iterator<Item = Egress<'a>> {
        let route = self.lookup_route(destination.ip);
        let backup = self.routing.next_hops.live_routes.lookup(destination.ip);
        let backup =
            backup.filter(|it| route.as_ref().is_some_and(|best| best.prefix == it.prefix));
        let routes = route.into_iter().chain(backup);
        let hops = routes.flat_map(|it| it.path.target().hops());
        hops.filter(move |it| self.topology.by_giid(it.interface).is_some())
            .map(move |it| {
                let hop = Hop {
                    interface: it.interface,
                    neighbor: it.gateway.unwrap_or(destination.ip),
                };
                self.egress_from_fib_hop(hop, destination)
            })
    }

    fn egress_from_fib_hop(self, hop: Hop, destination: Endpoint) -> Egress<'a> {
        Egress {
            service_route_name: None,
            hop,
            destination,
            pool: None,
            has_no_known_failure: self.routing.next_hops.is_live(hop),
        }
    }

    /// The uplink next hop for the router's own flow `key`, from the service-routes of its matching service; `None` if
    /// the FIB has a route more specific than the default.
    pub(super) fn uplink_hop_for_router_flow(self, key: &FlowKey) -> Option<Hop> {
        let best = self.lookup_route(key.dst.ip);
        let is_routed = best.is_some_and(|it| it.prefix.prefix_len() > 0);
        let routes = self.routes_for_router_flow(key).filter(|_| !is_routed)?;
        // Later fragments have no port, and must take the same uplink.
        let portless = FlowKey {
            src: Endpoint::new(key.src.ip, 0),
            ..*key
        };
        let resolve = |route| self.resolve_service_route(route, key);
        let chosen = routes.choose_egress((None, &portless), resolve, |_| false);
        Some(chosen?.hop)
    }

    /// Whether `hop` is dead, or fails the probes of one of the flow's service-routes.
    pub(crate) fn has_hop_failed(self, verdict: &AllowVerdict<'_>, hop: Hop) -> bool {
        let state = &self.routing.next_hops;
        let fails = |route| !state.is_path_live(route, hop);
        // After a fallback to a peer, the verdict no longer has the local routes.
        let service = self.policy().service(verdict.service);
        let routing = service.map(|it| &it.route);
        !state.is_live(hop)
            || matches!(routing, Some(ServiceRouting::ServiceRoutes(routes)) if routes.for_tenant(verdict.tenant).any(fails))
    }

    /// Whether `current` is on a service-route of the flow that its sessions must now leave for a preferred path.
    pub(crate) fn must_fail_back(self, verdict: &AllowVerdict<'_>, current: CurrentPath) -> bool {
        let (hop, destination) = (current.hop, current.destination.ip);
        let paths = &self.routing.next_hops.paths_to_leave_for_failback;
        let is_left = |route: &ServiceRoute| {
            let mut next_hops = route.next_hops.iter().flatten();
            paths.contains(&route.path_id(hop))
                && next_hops.any(|it| it.gateway_or_destination(destination) == hop.neighbor)
        };
        !paths.is_empty()
            && matches!(verdict.service_routing, ServiceRouting::ServiceRoutes(routes) if routes.for_tenant(verdict.tenant).any(is_left))
    }

    /// The egress path through the first live next hop of the service-route `route`, or through its first one if all
    /// are dead.
    pub(super) fn resolve_service_route(
        self,
        route: &'a ServiceRoute,
        key: &FlowKey,
    ) -> Option<Egress<'a>> {
        let dst = route.translate_destination(key.dst)?;
        let Some(next_hops) = &route.next_hops else {
            let hop = self.next_hop_from_fib(&FlowKey { dst, ..*key })?;
            return Some(self.egress_via_route(route, (hop, None), dst));
        };
        let via = |next| self.egress_via_next_hop(route, next, dst);
        next_hops
            .iter()
            .filter_map(via)
            .min_by_key(|it| !it.has_no_known_failure)
    }

    /// The egress path through the next hop `next` of `route`; `None` if its interface has no address of the
    /// destination's family, or has learned no IPv6 router that leads there. A tunnel needs no address.
    fn egress_via_next_hop(
        self,
        route: &'a ServiceRoute,
        next: &'a NextHop,
        destination: Endpoint,
    ) -> Option<Egress<'a>> {
        let interface = self.topology.by_giid(next.interface)?;
        let source = interface.source_for(destination.ip);
        if source.is_none() && !interface.plan.is_tunnel {
            return None;
        }
        if let Some(source) = source
            && interface.plan.is_ipv6_client
            && destination.ip.is_ipv6()
        {
            let is_on_link = source
                .subnet()
                .is_some_and(|it| it.contains(&destination.ip));
            if is_link_local_v6(source.ip) || next.gateway_v6.is_none() && !is_on_link {
                return None;
            }
        }
        let hop = Hop {
            interface: next.interface,
            neighbor: next.gateway_or_destination(destination.ip),
        };
        Some(self.egress_via_route(route, (hop, next.pool.as_deref()), destination))
    }

    fn egress_via_route(
        self,
        route: &'a ServiceRoute,
        (hop, pool): (Hop, Option<&'a NatPool>),
        destination: Endpoint,
    ) -> Egress<'a> {
        Egress {
            service_route_name: Some(&route.name),
            hop,
            destination,
            pool,
            has_no_known_failure: self.routing.next_hops.is_path_live(route, hop),
        }
    }

    pub(super) fn next_hop_from_fib(self, key: &FlowKey) -> Option<Hop> {
        self.route(key.dst.ip, key, |it| self.topology.by_giid(it).is_some())
    }
}
