//! Static routes that depend on a gateway's answers, or on a route to it.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use fib::{Fib, Origin, Path, Target};
use routing::{Computed, DependentRoute, UnresolvedReason, overlay};
use types::Giid;

#[test]
fn a_recursive_route_leaves_where_the_route_to_its_gateway_does_in_whatever_order() {
    let routes = [
        via("198.18.2.0/24", "198.18.1.1"),
        via("198.18.1.0/24", "198.51.100.1"),
    ];
    let computed = over(&[("198.51.100.0/24", "203.0.113.9")], &routes);
    assert_eq!(gateway(&computed, "198.18.2.7"), Some("203.0.113.9".into()));
    assert_eq!(over(&[], &routes).unresolved.len(), 2);
}

#[test]
fn neither_the_default_route_nor_the_route_itself_leads_to_a_gateway() {
    let learnt = [
        ("0.0.0.0/0", "203.0.113.9"),
        ("198.18.0.0/15", "203.0.113.9"),
    ];
    for route in [
        via("192.0.2.0/24", "198.51.100.1"),
        via("198.18.1.0/24", "198.18.1.1"),
    ] {
        let reason = UnresolvedReason::NoRouteToGateway(route.gateway);
        assert_eq!(over(&learnt, &[route]).unresolved[0].reason, reason);
    }
    let circle = [
        via("198.18.1.0/24", "198.18.2.1"),
        via("198.18.2.0/24", "198.18.1.1"),
    ];
    assert_eq!(over(&[], &circle).unresolved.len(), 2);
}

#[test]
fn a_tracked_route_gives_way_while_its_gateway_is_lost() {
    let learnt = [("0.0.0.0/0", "203.0.113.9")];
    let mut route = via("0.0.0.0/0", "203.0.113.7");
    assert_eq!(
        gateway(&over(&learnt, &[route]), "192.0.2.1"),
        Some("203.0.113.7".into())
    );
    route.is_lost = true;
    assert_eq!(
        gateway(&over(&learnt, &[route]), "192.0.2.1"),
        Some("203.0.113.9".into())
    );
}

fn over(learnt: &[(&str, &str)], routes: &[DependentRoute]) -> Computed {
    let (mut configured, mut fib) = (Fib::default(), Fib::default());
    let on_link = Path::new(Origin::Connected, 0, Target::hop(Giid(2), None));
    configured.offer("203.0.113.0/24".parse().unwrap(), on_link);
    for (prefix, gateway) in learnt {
        let target = Target::hop(Giid(2), gateway.parse().ok());
        fib.offer(prefix.parse().unwrap(), Path::new(Origin::Bgp, 20, target));
    }
    overlay(&configured, &fib, routes)
}

fn via(prefix: &str, gateway: &str) -> DependentRoute {
    DependentRoute {
        prefix: prefix.parse().unwrap(),
        distance: 1,
        gateway: gateway.parse().unwrap(),
        is_lost: false,
    }
}

fn gateway(computed: &Computed, destination: &str) -> Option<String> {
    let route = computed.fib.lookup(destination.parse().unwrap())?;
    Some(route.path.target().hops().first()?.gateway?.to_string())
}
