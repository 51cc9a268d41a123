//! Adds tracked and recursive static routes to the learnt routes.

use fib::{Fib, NextHop, Target};

use crate::compute::{Computed, UnresolvedReason};
use crate::input::DependentRoute;

/// `learnt` with those of `routes` that lead somewhere now.
///
/// A gateway is looked up among all other routes but the default route, which leads everywhere and so proves nothing. A route
/// is resolved after those that may lead to its gateway; of routes that lead to each other, the first one goes by the rest.
pub fn overlay(configured: &Fib, learnt: &Fib, routes: &[DependentRoute]) -> Computed {
    let mut computed = Computed {
        fib: learnt.clone(),
        unresolved: Vec::new(),
    };
    let mut left = routes.to_vec();
    while !left.is_empty() {
        let needs = |route: &DependentRoute, other: &DependentRoute| {
            other.prefix != route.prefix
                && other.prefix.prefix_len() > 0
                && other.prefix.contains(&route.gateway)
        };
        let is_next = |route| !left.iter().any(|other| needs(route, other));
        let route = left.remove(left.iter().position(is_next).unwrap_or_default());
        let target = resolve(&route, configured, &computed.fib);
        computed.take(&route.into(), target);
    }
    computed
}

fn resolve(route: &DependentRoute, one: &Fib, other: &Fib) -> Result<Target, UnresolvedReason> {
    if route.is_lost {
        return Err(UnresolvedReason::GatewayLost(route.gateway));
    }
    let way = one.lookup_with(other, route.gateway).filter(|way| {
        // In the table, this route would be the one to its own gateway.
        let is_circle = route.prefix.contains(&route.gateway)
            && route.prefix.prefix_len() >= way.prefix.prefix_len();
        way.prefix.prefix_len() > 0 && !is_circle
    });
    let way = way.ok_or(UnresolvedReason::NoRouteToGateway(route.gateway))?;
    let further = |hop: &NextHop| NextHop {
        gateway: hop.gateway.or(Some(route.gateway)),
        ..*hop
    };
    Ok(match way.path.target() {
        Target::Hops(hops) => Target::Hops(hops.iter().map(further).collect()),
        Target::Blackhole => Target::Blackhole,
    })
}
