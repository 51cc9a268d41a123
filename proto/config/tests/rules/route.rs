//! Validation of service-routes and static routes.

use config::valid::{ForwardingMethod, StaticRouteTarget};

use super::support::TestConfig;

#[test]
fn service_route_needs_exactly_one_forwarding_method() {
    TestConfig::baseline()
        .without_lines_starting("R service-route internet use-learned-routes")
        .assert_errors(&[(" service-route internet", "it has no delivery method")]);
    TestConfig::baseline()
        .with_line("R service-route internet next-hop a wan node-name a")
        .with_line("R service-route internet next-hop b wan node-name b")
        .assert_errors(&[(" service-route internet", "it has two delivery methods")]);
}

#[test]
fn second_learned_routes_service_route_for_a_service_is_rejected() {
    TestConfig::baseline()
        .with_line("R service-route again service-name internet")
        .with_line("R service-route again use-learned-routes true")
        .assert_errors(&[(
            " service-route again service-name",
            "service-route internet delivers this service already",
        )]);
}

#[test]
fn service_without_a_service_route_causes_a_warning() {
    TestConfig::baseline()
        .without_lines_starting("R service-route internet")
        .assert_warnings(&[(
            "authority router pair",
            "no service-route delivers service internet",
        )]);
}

/// The test site with a service-route whose next-hops are the WAN interfaces of both nodes.
fn site_with_next_hops() -> TestConfig {
    TestConfig::baseline()
        .without_lines_starting("R service-route internet use-learned-routes")
        .with_line("R service-route internet next-hop a wan node-name a")
        .with_line("R service-route internet next-hop b wan node-name b")
}

/// The test site with WAN next-hops and a service inside the WAN subnet, which needs no gateway.
fn site_with_on_link_service() -> TestConfig {
    site_with_next_hops()
        .without_lines_starting("authority service internet address")
        .with_line("authority service internet address 203.0.113.128/25")
}

#[test]
fn a_next_hop_without_a_gateway_warns_of_destinations_beyond_its_link() {
    site_with_next_hops().assert_warnings(&[
        (
            " service-route internet next-hop a wan",
            "wan has no gateway for 0.0.0.0/0",
        ),
        (
            " service-route internet next-hop b wan",
            "wan has no gateway for 0.0.0.0/0",
        ),
    ]);
}

#[test]
fn next_hop_gateway_defaults_to_the_interface_gateway() {
    let gateways = |site: TestConfig| {
        let valid = site.assert_valid();
        match &valid.router("pair").unwrap().service_routes[0].forwarding_method {
            ForwardingMethod::NextHops(hops) => hops
                .iter()
                .map(|hop| (hop.via.node.to_string(), hop.via.giid.0, hop.gateway_v4))
                .collect::<Vec<_>>(),
            ForwardingMethod::LearnedRoutes | ForwardingMethod::Peers(_) => {
                panic!("it has next-hops")
            }
        }
    };
    let both = |gateway| vec![("a".to_owned(), 2, gateway), ("b".to_owned(), 2, gateway)];
    assert_eq!(gateways(site_with_on_link_service()), both(None));
    let wan =
        "device-interface wan network-interface wan address 203.0.113.1 gateway 203.0.113.254";
    let inherited = || {
        site_with_next_hops()
            .with_line(&format!("A {wan}"))
            .with_line(&format!("B {wan}"))
    };
    assert_eq!(gateways(inherited()), both("203.0.113.254".parse().ok()));
    let own = inherited()
        .with_line("R service-route internet next-hop a wan gateway-ip 203.0.113.253")
        .with_line("R service-route internet next-hop b wan gateway-ip 203.0.113.253");
    assert_eq!(gateways(own), both("203.0.113.253".parse().ok()));
}

#[test]
fn unused_interface_gateway_causes_a_warning() {
    let wan = "device-interface wan network-interface wan address 203.0.113.1 gateway";
    TestConfig::baseline()
        .with_line(&format!("A {wan} 203.0.113.254"))
        .with_line(&format!("B {wan} 203.0.113.254"))
        .assert_warnings(&[
            (&format!(" node a {wan}"), "it has no effect"),
            (&format!(" node b {wan}"), "it has no effect"),
        ]);
}

#[test]
fn next_hop_on_a_shared_interface_applies_equally_to_both_nodes() {
    assert_eq!(
        site_with_on_link_service()
            .without_lines_starting("R service-route internet next-hop b")
            .assert_valid(),
        site_with_on_link_service().assert_valid()
    );
    site_with_next_hops()
        .with_line("R service-route internet next-hop a wan gateway-ip 203.0.113.254")
        .assert_errors(&[
            (
                " service-route internet next-hop a wan gateway-ip",
                "the next-hop of node b has a different value",
            ),
            (
                " service-route internet next-hop b wan gateway-ip",
                "the next-hop of node a has a different value",
            ),
        ]);
}

#[test]
fn next_hop_needs_an_existing_interface_and_an_on_link_gateway() {
    site_with_next_hops()
        .with_line("R service-route internet next-hop c wan node-name c")
        .assert_errors(&[(
            " service-route internet next-hop c wan node-name",
            "there is no node",
        )]);
    site_with_next_hops()
        .with_line("R service-route internet next-hop a dmz node-name a")
        .assert_errors(&[(
            " service-route internet next-hop a dmz interface",
            "there is no network-interface",
        )]);
    for (gateway, reason) in [
        ("192.0.2.9", "it is in no subnet of wan"),
        ("203.0.113.2", "an address of the interface itself"),
    ] {
        let site = ["a", "b"].iter().fold(site_with_next_hops(), |site, node| {
            site.with_line(&format!(
                "R service-route internet next-hop {node} wan gateway-ip {gateway}"
            ))
        });
        let found = site.validate().unwrap_err();
        let path = "authority router pair service-route internet next-hop a wan gateway-ip";
        let hit =
            |problem: &config::Problem| problem.path == path && problem.reason.contains(reason);
        assert!(found.iter().any(hit), "{found:#?}");
    }
}

#[test]
fn next_hop_must_match_the_address_family_of_its_service() {
    let no_v6 = "service internet offers IPv6, and wan has no IPv6 address";
    site_with_next_hops()
        .with_line("authority service internet address ::/0")
        .assert_errors(&[
            (" service-route internet next-hop a wan", no_v6),
            (" service-route internet next-hop b wan", no_v6),
        ]);
    let wan = "device-interface wan network-interface wan address 2001:db8:2::1 prefix-length 64";
    let site = ["a", "b"].iter().fold(site_with_next_hops(), |site, node| {
        site.with_line(&format!("{} {wan}", node.to_uppercase()))
            .with_line(&format!(
                "R service-route internet next-hop {node} wan gateway-ip 2001:db8:2::9"
            ))
    });
    site.assert_errors(&[
        (
            " service-route internet next-hop a wan gateway-ip",
            "service internet offers no IPv6",
        ),
        (
            " service-route internet next-hop b wan gateway-ip",
            "service internet offers no IPv6",
        ),
    ]);
}

const STATIC_ROUTE_LINE_PREFIX: &str = "R routing default-instance static-route";

#[test]
fn a_static_route_has_exactly_one_target() {
    let path = " routing default-instance static-route 198.51.100.0/24 1";
    TestConfig::baseline()
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.51.100.0/24 1 blackhole false"
        ))
        .assert_errors(&[(path, "it has no target")]);
    TestConfig::baseline()
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.51.100.0/24 1 blackhole true"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.51.100.0/24 1 next-hop 203.0.113.9"
        ))
        .assert_errors(&[(path, "it has more than one target")]);
}

#[test]
fn static_routes_are_resolved_to_their_egress_interfaces() {
    let valid = TestConfig::baseline()
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 0.0.0.0/0 1 next-hop 203.0.113.9"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.51.100.0/24 5 blackhole true"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.18.0.0/24 1 next-hop-interface a lan node a"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.18.0.0/24 1 next-hop-interface b lan node b"
        ))
        .assert_valid();
    let routes = &valid.router("pair").unwrap().static_routes;
    let StaticRouteTarget::Gateway { gateway, via } = &routes[0].target else {
        panic!("{:?}", routes[0]);
    };
    assert_eq!(gateway.to_string(), "203.0.113.9");
    assert_eq!(via.iter().map(|via| via.giid.0).collect::<Vec<_>>(), [2, 2]);
    assert_eq!(
        (routes[1].distance, &routes[1].target),
        (5, &StaticRouteTarget::Blackhole)
    );
    let StaticRouteTarget::OnLink(via) = &routes[2].target else {
        panic!("{:?}", routes[2]);
    };
    assert_eq!(
        via.iter().map(|via| via.node.as_str()).collect::<Vec<_>>(),
        ["a", "b"]
    );
}

#[test]
fn static_next_hop_must_be_another_host_on_a_connected_subnet() {
    for (next_hop, reason) in [
        ("198.51.100.9", "it is in no subnet of any interface"),
        ("203.0.113.3", "it is an address of wan on node b"),
        ("2001:db8::1", "different IP versions"),
    ] {
        TestConfig::baseline()
            .with_line(&format!(
                "{STATIC_ROUTE_LINE_PREFIX} 0.0.0.0/0 1 next-hop {next_hop}"
            ))
            .assert_errors(&[(
                " routing default-instance static-route 0.0.0.0/0 1 next-hop",
                reason,
            )]);
    }
}

#[test]
fn static_routes_with_the_same_prefix_and_distance_are_rejected() {
    TestConfig::baseline()
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 2001:db8:9::/48 1 blackhole true"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 2001:DB8:9::/48 1 blackhole true"
        ))
        .assert_errors(&[(
            " routing default-instance static-route 2001:DB8:9::/48 1",
            "another static-route has the same prefix and distance",
        )]);
}

#[test]
fn static_route_usable_on_only_one_node_causes_a_warning() {
    let spare = TestConfig::baseline()
        .with_line("A device-interface spare interface-name spare0")
        .with_line("A device-interface spare network-interface spare global-id 3")
        .with_line("A device-interface spare network-interface spare address 198.51.100.1 prefix-length 24")
        .with_line(&format!("{STATIC_ROUTE_LINE_PREFIX} 198.18.0.0/24 1 next-hop 198.51.100.9"))
        .with_line(&format!("{STATIC_ROUTE_LINE_PREFIX} 198.18.1.0/24 1 next-hop-interface a spare node a"));
    spare.assert_warnings(&[
        (
            " routing default-instance static-route 198.18.0.0/24 1 next-hop",
            "node b has no interface in its subnet",
        ),
        (
            " routing default-instance static-route 198.18.1.0/24 1",
            "node b has no interface for it",
        ),
    ]);
}

#[test]
fn on_link_route_allows_one_interface_per_node() {
    TestConfig::baseline()
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.18.0.0/24 1 next-hop-interface a lan node a"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.18.0.0/24 1 next-hop-interface a wan node a"
        ))
        .with_line(&format!(
            "{STATIC_ROUTE_LINE_PREFIX} 198.18.0.0/24 1 next-hop-interface b lan node b"
        ))
        .assert_errors(&[(
            " routing default-instance static-route 198.18.0.0/24 1 next-hop-interface a wan",
            "node a has an interface for this route already",
        )]);
}
