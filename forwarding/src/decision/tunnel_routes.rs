//! Routes the networks behind a tunnel through that tunnel, whatever a lease or a routing neighbour on an uplink says.
//!
//! A network is behind a tunnel if a configured route says so, or if a dynamic route does or did. Every route lookup of
//! the forwarding decision starts here, so the result also holds for replies, for the reverse path check and for the
//! router's own packets.

use std::net::IpAddr;

use fib::{Origin, Route};
use session::ServiceRouting;
use types::{DropReason, Endpoint, FlowKey, Giid, Hop};

use super::{ForwardingDecider, ServiceAndEgress};
use crate::model::plan::Interface;
use crate::model::site_networks::is_internet_wide;

pub(super) fn has_hop_on(route: Route<'_>, is_wanted: impl Fn(Giid) -> bool) -> bool {
    let mut hops = route.path.target().hops().iter();
    hops.any(|it| is_wanted(it.interface))
}

impl<'a> ForwardingDecider<'a> {
    pub(crate) fn is_tunnel(self, interface: Giid) -> bool {
        self.topology.has_tunnels
            && self
                .topology
                .by_giid(interface)
                .is_some_and(|it| it.plan.is_tunnel)
    }

    /// Whether one of two interfaces is a tunnel and the other an uplink, so that no session may use both for one host.
    pub(super) fn are_tunnel_and_uplink(self, one: Giid, other: Giid) -> bool {
        self.is_tunnel(one) && self.is_internet_uplink(other)
            || self.is_tunnel(other) && self.is_internet_uplink(one)
    }

    /// The route to `address`, if that is behind a tunnel. It is a blackhole if the dynamic route was withdrawn, and no
    /// other leads through a tunnel.
    #[inline]
    pub(super) fn tunnel_route(self, address: IpAddr) -> Option<Route<'a>> {
        if !self.topology.has_tunnels {
            return None;
        }
        let (configured, routing) = (&self.topology.plan.fib, self.routing);
        let best = configured.lookup_in_union(&routing.fib, address);
        let known = &self.site_networks().tunnel_routes;
        let known = known.lookup_in_union(&routing.learned_tunnel_networks, address);
        if let Some(best) = best.filter(|it| has_hop_on(*it, |giid| self.is_tunnel(giid))) {
            let narrower = known.filter(|it| best.prefix.contains(&it.prefix));
            let prefix = narrower.unwrap_or(best).prefix;
            return Some(Route { prefix, ..best });
        }
        known.filter(|known| best.is_none_or(|it| !self.overrides_tunnel_route(it, *known)))
    }

    /// Whether the route `best`, which uses no tunnel, applies to addresses that also match `tunnel_route`. Neither a
    /// DHCP server nor a routing neighbour on an uplink can take a network away from its tunnel.
    fn overrides_tunnel_route(self, best: Route<'_>, tunnel_route: Route<'_>) -> bool {
        let is_exception = self.site_networks().uplink_prefixes.contains(&best.prefix)
            && (best.prefix != tunnel_route.prefix || best.path.origin() == Origin::Connected);
        tunnel_route.prefix.contains(&best.prefix)
            && (is_exception || !has_hop_on(best, |it| self.is_internet_uplink(it)))
    }

    /// The next hop of the flow `key` to `destination`, whose [`Self::tunnel_route`] is `route`. Only another tunnel can
    /// replace a tunnel that is down.
    pub(super) fn next_hop_behind_tunnel(
        self,
        route: Route<'_>,
        (destination, key): (IpAddr, &FlowKey),
        is_allowed: impl Fn(Giid) -> bool,
    ) -> Option<Hop> {
        let is_private_line =
            |giid| has_hop_on(route, |it| it == giid) && !self.is_internet_uplink(giid);
        let is_usable = |giid| is_allowed(giid) && (self.is_tunnel(giid) || is_private_line(giid));
        let is_live = |hop: Hop| is_usable(hop.interface) && self.routing.next_hops.is_live(hop);
        self.routing
            .next_hop(&self.topology.plan.fib, destination, key, is_usable)
            .or_else(|| {
                route
                    .path
                    .select_hop_among_allowed(destination, key, is_live)
            })
            .or_else(|| {
                route
                    .path
                    .select_hop_on_allowed_interface(destination, key, is_usable)
            })
    }

    /// Whether the next hops or peers of the service of `delivery` would take `destination` away from its tunnel. The
    /// FIB then routes the flow, and only a firewall rule can allow it.
    pub(super) fn bypasses_tunnel(
        self,
        delivery: &ServiceAndEgress<'_>,
        destination: Endpoint,
    ) -> bool {
        let route = self.tunnel_route(destination.ip);
        let Some((route, matched)) = route.zip(delivery.classification.service) else {
            return false;
        };
        let is_wider = matched.prefix_len < route.prefix.prefix_len();
        if matches!(matched.route, ServiceRouting::Fib)
            || delivery.egress.map_or_else(
                || matched.service.is_port_forward(),
                |it| it.destination.ip != destination.ip,
            )
        {
            return false;
        }
        match delivery.egress.map(|it| it.hop.interface) {
            Some(exit) if self.is_tunnel(exit) => {
                is_wider && matched.prefix_len == 0 && !has_hop_on(route, |it| it == exit)
            }
            Some(exit) => {
                is_wider || self.is_internet_uplink(exit) && !is_internet_wide(route.prefix)
            }
            None => is_wider,
        }
    }

    /// Refuses a `source` that is behind a tunnel, if `interface` is an uplink.
    pub(crate) fn check_source_uses_its_tunnel(
        self,
        interface: &Interface,
        source: IpAddr,
    ) -> Result<(), DropReason> {
        let route = self.tunnel_route(source);
        if route.is_some_and(|it| it.prefix.prefix_len() > 0)
            && self.is_internet_uplink(interface.plan.giid)
        {
            return Err(DropReason::MartianSource);
        }
        Ok(())
    }

    /// The next hop back to the source of `key`, if `ingress` is a tunnel with a backup route to it. The far end may
    /// prefer another tunnel than this router does.
    pub(super) fn return_hop_on_backup_tunnel(
        self,
        ingress: &Interface,
        key: &FlowKey,
    ) -> Option<Hop> {
        let source = ingress.plan.is_tunnel.then_some(key.src.ip)?;
        let backup = self.site_networks().tunnel_routes.lookup(source)?;
        self.lookup_route(source)
            .filter(|it| it.prefix == backup.prefix)?;
        backup
            .path
            .select_hop_on_allowed_interface(source, key, |it| it == ingress.plan.giid)
    }

    /// The next hop back to the source of `key` through another tunnel, if the tunnel `ingress` is down.
    pub(super) fn return_hop_after_tunnel_failure(
        self,
        ingress: &Interface,
        key: &FlowKey,
    ) -> Option<Hop> {
        let down = &self.routing.next_hops.links_down;
        let has_failed = ingress.plan.is_tunnel && down.contains(&ingress.plan.giid);
        let source = has_failed.then_some(key.src.ip)?;
        self.route(source, key, |it| self.is_tunnel(it) && !down.contains(&it))
    }
}
