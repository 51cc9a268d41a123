//! Tests of connected and static route computation.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic on unexpected errors"
)]

use std::net::IpAddr;

use fib::{Origin, Target};
use routing::{
    ComputedRoutes, ConnectedInterface, StaticRoute, StaticTarget, UnresolvedReason, compute,
};
use types::Giid;

const LAN: Giid = Giid(1);
const WAN: Giid = Giid(2);

#[test]
fn connected_subnets_are_on_link() {
    let computed = compute(&lan_and_wan_interfaces(), &[]);
    assert_eq!(
        lookup_next_hop(&computed, "192.0.2.77"),
        Some((LAN, "192.0.2.77".into()))
    );
    assert_eq!(
        lookup_next_hop(&computed, "2001:db8:2::77"),
        Some((WAN, "2001:db8:2::77".into()))
    );
    assert_eq!(lookup_next_hop(&computed, "203.0.113.1"), None);
    assert!(
        computed
            .fib
            .iter()
            .all(|route| route.path.origin() == Origin::Connected)
    );
}

#[test]
fn static_route_uses_the_interface_connected_to_its_gateway() {
    let computed = compute(
        &lan_and_wan_interfaces(),
        &[
            route_via_gateway("0.0.0.0/0", 1, "198.51.100.1"),
            route_via_gateway("::/0", 1, "2001:db8:2::1"),
        ],
    );
    assert_eq!(computed.unresolved, []);
    assert_eq!(
        lookup_next_hop(&computed, "203.0.113.1"),
        Some((WAN, "198.51.100.1".into()))
    );
    assert_eq!(
        lookup_next_hop(&computed, "2001:db8:ffff::1"),
        Some((WAN, "2001:db8:2::1".into()))
    );
    assert_eq!(
        lookup_next_hop(&computed, "192.0.2.1"),
        Some((LAN, "192.0.2.1".into())),
        "more specific"
    );
}

#[test]
fn the_lower_distance_wins_and_a_connected_subnet_beats_every_static_route() {
    let computed = compute(
        &lan_and_wan_interfaces(),
        &[
            route_via_gateway("203.0.113.0/24", 20, "192.0.2.1"),
            route_via_gateway("203.0.113.0/24", 10, "198.51.100.1"),
            route_via_gateway("192.0.2.0/24", 1, "198.51.100.1"),
        ],
    );
    assert_eq!(
        lookup_next_hop(&computed, "203.0.113.1"),
        Some((WAN, "198.51.100.1".into()))
    );
    assert_eq!(
        lookup_next_hop(&computed, "192.0.2.9"),
        Some((LAN, "192.0.2.9".into()))
    );
}

/// The backup route is used as soon as the preferred route's interface is gone.
#[test]
fn backup_route_is_used_when_the_preferred_interface_is_down() {
    let statics = [
        route_via_gateway("203.0.113.0/24", 10, "198.51.100.1"),
        route_via_gateway("203.0.113.0/24", 20, "192.0.2.1"),
    ];
    let lan_only = compute(&lan_and_wan_interfaces()[..1], &statics);
    assert_eq!(
        lookup_next_hop(&lan_only, "203.0.113.1"),
        Some((LAN, "192.0.2.1".into()))
    );
    let reason = UnresolvedReason::GatewayNotConnected("198.51.100.1".parse().unwrap());
    assert_eq!(unresolved_reasons(&lan_only), [reason]);
}

#[test]
fn blackhole_route_matches_and_has_no_next_hop() {
    let computed = compute(
        &lan_and_wan_interfaces(),
        &[
            route_via_gateway("203.0.113.0/24", 1, "198.51.100.1"),
            static_route("203.0.113.8/29", StaticTarget::Blackhole),
        ],
    );
    let route = computed.fib.lookup("203.0.113.9".parse().unwrap()).unwrap();
    assert_eq!(route.path.target(), &Target::Blackhole);
    assert!(lookup_next_hop(&computed, "203.0.113.16").is_some());
}

#[test]
fn an_on_link_route_needs_its_interface() {
    let statics = [static_route("203.0.113.0/24", StaticTarget::OnLink(WAN))];
    let computed = compute(&lan_and_wan_interfaces(), &statics);
    assert_eq!(
        lookup_next_hop(&computed, "203.0.113.5"),
        Some((WAN, "203.0.113.5".into()))
    );
    let without = compute(&lan_and_wan_interfaces()[..1], &statics);
    assert_eq!(
        unresolved_reasons(&without),
        [UnresolvedReason::NoInterface(WAN)]
    );
}

#[test]
fn unresolvable_static_routes_are_reported_with_their_reason() {
    let link_local: IpAddr = "fe80::1".parse().unwrap();
    let off_link: IpAddr = "203.0.113.1".parse().unwrap();
    let lan_gateway: IpAddr = "192.0.2.1".parse().unwrap();
    let named = |gateway, via| StaticTarget::Gateway {
        gateway,
        via: Some(via),
    };
    for (route, reason) in [
        (
            route_via_gateway("0.0.0.0/0", 1, "203.0.113.1"),
            UnresolvedReason::GatewayNotConnected(off_link),
        ),
        (
            route_via_gateway("::/0", 1, "192.0.2.1"),
            UnresolvedReason::OtherFamily(lan_gateway),
        ),
        (
            route_via_gateway("::/0", 1, "fe80::1"),
            UnresolvedReason::AmbiguousLinkLocal(link_local),
        ),
        (
            static_route("0.0.0.0/0", named(lan_gateway, Giid(9))),
            UnresolvedReason::NoInterface(Giid(9)),
        ),
    ] {
        let computed = compute(&lan_and_wan_interfaces(), std::slice::from_ref(&route));
        assert_eq!(unresolved_reasons(&computed), [reason]);
        assert_eq!(computed.unresolved[0].route, route);
        assert_eq!(
            computed.fib.len(),
            compute(&lan_and_wan_interfaces(), &[]).fib.len()
        );
    }
    let target = named(link_local, WAN);
    let computed = compute(&lan_and_wan_interfaces(), &[static_route("::/0", target)]);
    assert_eq!(
        lookup_next_hop(&computed, "2001:db8:ffff::1"),
        Some((WAN, "fe80::1".into()))
    );
}

#[test]
fn named_interface_takes_a_gateway_outside_its_subnets_while_it_has_an_address() {
    let (gateway, via) = ("198.18.0.1".parse().unwrap(), Some(WAN));
    let routes = [static_route(
        "0.0.0.0/0",
        StaticTarget::Gateway { gateway, via },
    )];
    let mut interfaces = lan_and_wan_interfaces();
    assert_eq!(
        lookup_next_hop(&compute(&interfaces, &routes), "203.0.113.1"),
        Some((WAN, "198.18.0.1".into()))
    );
    interfaces[1].subnets.retain(|it| it.addr().is_ipv6());
    assert_eq!(
        unresolved_reasons(&compute(&interfaces, &routes)),
        [UnresolvedReason::GatewayNotConnected(gateway)]
    );
}

#[test]
fn gateway_in_nested_subnets_resolves_to_the_most_specific_one() {
    let mut interfaces = lan_and_wan_interfaces();
    interfaces.push(ConnectedInterface {
        interface: Giid(3),
        subnets: vec!["198.51.100.0/28".parse().unwrap()],
    });
    for interfaces in [interfaces.clone(), interfaces.into_iter().rev().collect()] {
        let computed = compute(
            &interfaces,
            &[route_via_gateway("0.0.0.0/0", 1, "198.51.100.1")],
        );
        assert_eq!(
            lookup_next_hop(&computed, "203.0.113.1"),
            Some((Giid(3), "198.51.100.1".into()))
        );
    }
}

fn lan_and_wan_interfaces() -> Vec<ConnectedInterface> {
    let interface = |interface, subnets: [&str; 2]| ConnectedInterface {
        interface,
        subnets: subnets.map(|subnet| subnet.parse().unwrap()).to_vec(),
    };
    vec![
        interface(LAN, ["192.0.2.1/24", "2001:db8:1::1/64"]),
        interface(WAN, ["198.51.100.2/24", "2001:db8:2::2/64"]),
    ]
}

fn route_via_gateway(prefix: &str, distance: u8, gateway: &str) -> StaticRoute {
    let target = StaticTarget::Gateway {
        gateway: gateway.parse().unwrap(),
        via: None,
    };
    StaticRoute {
        distance,
        ..static_route(prefix, target)
    }
}

fn static_route(prefix: &str, target: StaticTarget) -> StaticRoute {
    StaticRoute {
        prefix: prefix.parse().unwrap(),
        distance: 1,
        target,
    }
}

fn lookup_next_hop(computed: &ComputedRoutes, destination: &str) -> Option<(Giid, String)> {
    let destination = destination.parse().unwrap();
    let route = computed.fib.lookup(destination)?;
    let hop = route.path.target().hops().first()?;
    Some((
        hop.interface,
        hop.gateway.unwrap_or(destination).to_string(),
    ))
}

fn unresolved_reasons(computed: &ComputedRoutes) -> Vec<UnresolvedReason> {
    computed
        .unresolved
        .iter()
        .map(|unresolved| unresolved.reason)
        .collect()
}
