//! Validation of link-local gateways, gateways outside the subnet, and failback.

use std::time::Duration;

use config::Valid;
use config::valid::{ForwardingMethod, StaticRouteTarget};

use super::support::TestConfig;

const WAN_INTERFACE_PATH: &str = "device-interface wan network-interface wan";
const NEXT_HOP_LINE_PREFIX: &str = "R service-route internet next-hop a wan";
const NEXT_HOP_GATEWAY_PATH: &str = " service-route internet next-hop a wan gateway-ip";
const STATIC_ROUTE_PATH: &str = "routing default-instance static-route";

/// The test site with an IPv6 WAN address, and a service-route through the WAN for each IP version.
fn dual_stack_site() -> TestConfig {
    TestConfig::baseline()
        .with_line_on_both_nodes(&format!(
            "{WAN_INTERFACE_PATH} address 2001:db8:2::1 prefix-length 64"
        ))
        .with_line("authority service six address ::/0")
        .with_line("authority service six source-nat disabled")
        .with_line("authority service six access-policy lan permission allow")
        .with_line("R service-route six service-name six")
        .with_line("R service-route six next-hop a wan node-name a")
        .with_lines_replaced(
            "R service-route internet use-learned-routes",
            &format!("{NEXT_HOP_LINE_PREFIX} node-name a"),
        )
}

/// Adds a static route to `prefix` through `gateway` on the WAN of both nodes.
fn with_static_route(site: TestConfig, prefix: &str, gateway: &str) -> TestConfig {
    let route = format!("R {STATIC_ROUTE_PATH} {prefix} 1");
    site.with_line(&format!("{route} next-hop {gateway}"))
        .with_line(&format!("{route} next-hop-interface a wan node a"))
        .with_line(&format!("{route} next-hop-interface b wan node b"))
}

/// Whether a next hop of a service-route has `gateway`.
fn uses_gateway(valid: &Valid, gateway: &str) -> bool {
    let mut routes = valid.router("pair").unwrap().service_routes.iter();
    routes.any(|route| match &route.forwarding_method {
        ForwardingMethod::NextHops(hops) => hops.iter().all(|hop| {
            hop.gateway_v4.is_some_and(|it| it.to_string() == gateway)
                || hop.gateway_v6.is_some_and(|it| it.to_string() == gateway)
        }),
        ForwardingMethod::LearnedRoutes | ForwardingMethod::Peers(_) => false,
    })
}

#[test]
fn gateway_of_an_address_may_be_link_local_or_outside_the_subnet() {
    for (address, setting, gateway) in [
        ("2001:db8:2::1", "description static", "fe80::1"),
        ("2001:db8:2::1", "gateway-on-link true", "2001:db8:ff::1"),
        ("203.0.113.1", "gateway-on-link true", "198.51.100.1"),
        ("198.18.0.7", "prefix-length 32", "198.51.100.1"),
        ("2001:db8:7::7", "prefix-length 128", "2001:db8:ff::1"),
    ] {
        let site = dual_stack_site()
            .with_line_on_both_nodes(&format!("{WAN_INTERFACE_PATH} address {address} {setting}"))
            .with_line_on_both_nodes(&format!(
                "{WAN_INTERFACE_PATH} address {address} gateway {gateway}"
            ));
        let valid = site.validate().unwrap();
        assert!(uses_gateway(&valid, gateway), "{address} via {gateway}");
    }
}

#[test]
fn gateway_outside_the_subnet_needs_gateway_on_link_unless_it_is_link_local() {
    let site = dual_stack_site().with_line("R service-route six next-hop a wan gateway-ip fe80::1");
    assert!(uses_gateway(&site.validate().unwrap(), "fe80::1"));
    let site =
        dual_stack_site().with_line(&format!("{NEXT_HOP_LINE_PREFIX} gateway-ip 198.51.100.1"));
    site.assert_errors(&[(NEXT_HOP_GATEWAY_PATH, "it is in no subnet of wan")]);
    let site = site.with_line(&format!("{NEXT_HOP_LINE_PREFIX} gateway-on-link true"));
    assert!(uses_gateway(&site.validate().unwrap(), "198.51.100.1"));
}

#[test]
fn dhcp_uplink_may_have_a_fixed_gateway() {
    let site = dual_stack_site()
        .without_lines_starting(&format!("A {WAN_INTERFACE_PATH} address 203.0.113.1"))
        .without_lines_starting(&format!("B {WAN_INTERFACE_PATH} address 203.0.113.1"))
        .with_line_on_both_nodes(&format!("{WAN_INTERFACE_PATH} dhcp v4"))
        .with_line(&format!("{NEXT_HOP_LINE_PREFIX} gateway-ip 198.51.100.1"))
        .with_line(&format!("{NEXT_HOP_LINE_PREFIX} gateway-on-link true"));
    assert!(uses_gateway(&site.validate().unwrap(), "198.51.100.1"));
}

#[test]
fn on_link_gateway_must_be_a_unicast_host_outside_the_routers_other_subnets() {
    for (gateway, reason) in [
        ("192.0.2.9", "it is in a subnet of lan"),
        ("192.0.2.3", "it is an address of this router itself"),
        ("224.0.0.2", "multicast"),
        ("127.0.0.1", "loopback"),
        ("0.0.0.0", "unspecified"),
    ] {
        dual_stack_site()
            .with_line(&format!("{NEXT_HOP_LINE_PREFIX} gateway-ip {gateway}"))
            .with_line(&format!("{NEXT_HOP_LINE_PREFIX} gateway-on-link true"))
            .assert_errors(&[(NEXT_HOP_GATEWAY_PATH, reason)]);
    }
}

#[test]
fn static_route_with_an_interface_takes_any_gateway_on_its_link() {
    for (prefix, next_hop) in [
        ("::/0", "fe80::1"),
        ("0.0.0.0/0", "198.51.100.1"),
        ("0.0.0.0/0", "203.0.113.9"),
    ] {
        let valid = with_static_route(dual_stack_site(), prefix, next_hop)
            .validate()
            .unwrap();
        let routes = &valid.router("pair").unwrap().static_routes;
        let StaticRouteTarget::Gateway { gateway, via } = &routes.first().unwrap().target else {
            panic!("{routes:?}");
        };
        assert_eq!(gateway.to_string(), next_hop);
        assert_eq!(via.iter().map(|it| it.giid.0).collect::<Vec<_>>(), [2, 2]);
    }
}

#[test]
fn link_local_static_next_hop_needs_an_ipv6_interface_and_no_recursion() {
    let path = |leaf| format!(" {STATIC_ROUTE_PATH} ::/0 1 {leaf}");
    dual_stack_site()
        .with_line(&format!("R {STATIC_ROUTE_PATH} ::/0 1 next-hop fe80::1"))
        .assert_errors(&[(&path("next-hop"), "does not say on which interface it is")]);
    with_static_route(TestConfig::baseline(), "::/0", "fe80::1")
        .assert_errors(&[(&path("next-hop"), "wan has no address of its IP version")]);
    with_static_route(dual_stack_site(), "::/0", "fe80::1")
        .with_line(&format!("R {STATIC_ROUTE_PATH} ::/0 1 recursive true"))
        .assert_errors(&[(&path("recursive"), "already says where the next-hop is")]);
}

#[test]
fn gateway_outside_the_subnet_can_be_tracked_if_one_interface_uses_it() {
    let track = "redundancy-group pair track";
    let site = || with_static_route(dual_stack_site(), "::/0", "fe80::1");
    let tracked = || site().with_line(&format!("R {track} fe80::1 weight 50"));
    tracked().validate().unwrap();
    let lan = "device-interface lan network-interface lan address 2001:db8:1::1";
    tracked()
        .with_line_on_both_nodes(&format!("{lan} prefix-length 64"))
        .with_line_on_both_nodes(&format!("{lan} gateway fe80::1"))
        .assert_errors(&[(
            &format!(" {track} fe80::1 ip-address"),
            "does not say on which interface it is",
        )]);
    site()
        .with_line(&format!("R {track} 2001:db8:9::1 gateway-ip fe80::1"))
        .assert_errors(&[(
            &format!(" {track} 2001:db8:9::1 gateway-ip"),
            "a node has no address of its own there",
        )]);
}

#[test]
fn failback_needs_a_next_hop_and_has_a_default_delay() {
    let line = "R service-route internet failback true";
    TestConfig::baseline().with_line(line).assert_errors(&[(
        " service-route internet failback",
        "it needs a route with a next-hop",
    )]);
    let valid = dual_stack_site().with_line(line).validate().unwrap();
    let routes = valid.router("pair").unwrap().service_routes.iter();
    let delays: Vec<_> = routes.map(|it| it.options.failback_delay).collect();
    assert_eq!(delays, [Some(Duration::from_secs(10)), None]);
}
