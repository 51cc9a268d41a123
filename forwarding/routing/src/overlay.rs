//! Adds tracked and recursive static routes to the learnt routes.

use fib::{Fib, NextHop, Target};

use crate::compute::{ComputedRoutes, UnresolvedReason};
use crate::input::TrackedOrRecursiveRoute;

/// Returns a copy of the FIB `learnt` with each of the tracked and recursive `routes` that can currently be resolved.
///
/// A gateway is looked up among all other routes except the default route, which would match any address. A route is
/// resolved after those that may cover its gateway. In a dependency cycle, the first route is resolved without the
/// others.
pub fn add_tracked_and_recursive_routes(
    configured: &Fib,
    learnt: &Fib,
    routes: &[TrackedOrRecursiveRoute],
) -> ComputedRoutes {
    let mut computed = ComputedRoutes {
        fib: learnt.clone(),
        unresolved: Vec::new(),
    };
    let mut left = routes.to_vec();
    while !left.is_empty() {
        let needs = |route: &TrackedOrRecursiveRoute, other: &TrackedOrRecursiveRoute| {
            route.via.is_none()
                && other.prefix != route.prefix
                && other.prefix.prefix_len() > 0
                && other.prefix.contains(&route.gateway)
        };
        let is_next = |route| !left.iter().any(|other| needs(route, other));
        let route = left.remove(left.iter().position(is_next).unwrap_or_default());
        let target = resolve_route_gateway(&route, configured, &computed.fib);
        computed.add_static_route(&route.into(), target);
    }
    computed
}

fn resolve_route_gateway(
    route: &TrackedOrRecursiveRoute,
    configured: &Fib,
    learnt: &Fib,
) -> Result<Target, UnresolvedReason> {
    if route.is_gateway_down {
        return Err(UnresolvedReason::GatewayUnresponsive(route.gateway));
    }
    if let Some(interface) = route.via {
        return Ok(Target::single_hop(interface, Some(route.gateway)));
    }
    let covering = configured.lookup_in_union(learnt, route.gateway);
    let covering = covering.filter(|covering| {
        // Once installed, this route would be the best match for its own gateway.
        let is_self_referential = route.prefix.contains(&route.gateway)
            && route.prefix.prefix_len() >= covering.prefix.prefix_len();
        covering.prefix.prefix_len() > 0 && !is_self_referential
    });
    let covering = covering.ok_or(UnresolvedReason::NoRouteToGateway(route.gateway))?;
    let further = |hop: &NextHop| NextHop {
        gateway: hop.gateway.or(Some(route.gateway)),
        ..*hop
    };
    Ok(match covering.path.target() {
        Target::Hops(hops) => Target::Hops(hops.iter().map(further).collect()),
        Target::Blackhole => Target::Blackhole,
    })
}
