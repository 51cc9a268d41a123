//! Tests of tracked and recursive static routes.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use fib::{Fib, Origin, Path, Target};
use routing::{
    ComputedRoutes, TrackedOrRecursiveRoute, UnresolvedReason, add_tracked_and_recursive_routes,
};
use types::Giid;

#[test]
fn recursive_route_takes_the_next_hop_of_its_gateway_in_any_order() {
    let routes = [
        tracked_or_recursive_route("198.18.2.0/24", "198.18.1.1"),
        tracked_or_recursive_route("198.18.1.0/24", "198.51.100.1"),
    ];
    let computed = resolve_using_learnt_routes(&[("198.51.100.0/24", "203.0.113.9")], &routes);
    assert_eq!(
        lookup_gateway(&computed, "198.18.2.7"),
        Some("203.0.113.9".into())
    );
    assert_eq!(
        resolve_using_learnt_routes(&[], &routes).unresolved.len(),
        2
    );
}

#[test]
fn gateway_is_not_resolved_by_the_default_route_or_the_route_itself() {
    let learnt = [
        ("0.0.0.0/0", "203.0.113.9"),
        ("198.18.0.0/15", "203.0.113.9"),
    ];
    for route in [
        tracked_or_recursive_route("192.0.2.0/24", "198.51.100.1"),
        tracked_or_recursive_route("198.18.1.0/24", "198.18.1.1"),
    ] {
        let reason = UnresolvedReason::NoRouteToGateway(route.gateway);
        assert_eq!(
            resolve_using_learnt_routes(&learnt, &[route]).unresolved[0].reason,
            reason
        );
    }
    let circle = [
        tracked_or_recursive_route("198.18.1.0/24", "198.18.2.1"),
        tracked_or_recursive_route("198.18.2.0/24", "198.18.1.1"),
    ];
    assert_eq!(
        resolve_using_learnt_routes(&[], &circle).unresolved.len(),
        2
    );
}

#[test]
fn tracked_route_is_withdrawn_while_its_gateway_is_down() {
    let learnt = [("0.0.0.0/0", "203.0.113.9")];
    let mut route = tracked_or_recursive_route("0.0.0.0/0", "203.0.113.7");
    assert_eq!(
        lookup_gateway(&resolve_using_learnt_routes(&learnt, &[route]), "192.0.2.1"),
        Some("203.0.113.7".into())
    );
    route.is_gateway_down = true;
    assert_eq!(
        lookup_gateway(&resolve_using_learnt_routes(&learnt, &[route]), "192.0.2.1"),
        Some("203.0.113.9".into())
    );
}

#[test]
fn tracked_route_with_an_interface_needs_no_route_to_its_gateway() {
    let mut route = tracked_or_recursive_route("::/0", "fe80::1");
    route.via = Some(Giid(2));
    let gateway =
        |route| lookup_gateway(&resolve_using_learnt_routes(&[], &[route]), "2001:db8:9::1");
    assert_eq!(gateway(route), Some("fe80::1".into()));
    route.is_gateway_down = true;
    assert_eq!(gateway(route), None);
}

fn resolve_using_learnt_routes(
    learnt: &[(&str, &str)],
    routes: &[TrackedOrRecursiveRoute],
) -> ComputedRoutes {
    let (mut configured, mut fib) = (Fib::default(), Fib::default());
    let on_link = Path::new(Origin::Connected, 0, Target::single_hop(Giid(2), None));
    configured.insert_if_better("203.0.113.0/24".parse().unwrap(), on_link);
    for (prefix, gateway) in learnt {
        let target = Target::single_hop(Giid(2), gateway.parse().ok());
        fib.insert_if_better(prefix.parse().unwrap(), Path::new(Origin::Bgp, 20, target));
    }
    add_tracked_and_recursive_routes(&configured, &fib, routes)
}

fn tracked_or_recursive_route(prefix: &str, gateway: &str) -> TrackedOrRecursiveRoute {
    TrackedOrRecursiveRoute {
        prefix: prefix.parse().unwrap(),
        distance: 1,
        gateway: gateway.parse().unwrap(),
        via: None,
        is_gateway_down: false,
    }
}

fn lookup_gateway(computed: &ComputedRoutes, destination: &str) -> Option<String> {
    let route = computed.fib.lookup(destination.parse().unwrap())?;
    Some(route.path.target().hops().first()?.gateway?.to_string())
}
