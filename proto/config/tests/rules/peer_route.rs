//! Tests of services that have peers beside other routes.

use config::Valid;
use config::valid::ForwardingMethod;

use crate::rules::support::TestConfig;

const WAN: &str = "device-interface wan network-interface wan";

/// The baseline, whose service-route `internet` uses the FIB, with paths to the peers `east` and `west`.
fn site_with_two_peers() -> TestConfig {
    TestConfig::baseline()
        .with_line("authority security lab key 1 secret 0123456789abcdefghijklmn")
        .with_line_on_both_nodes(&format!("{WAN} inter-router-security lab"))
        .with_line_on_both_nodes(&format!("{WAN} adjacency 203.0.113.8 east cost 1"))
        .with_line_on_both_nodes(&format!("{WAN} adjacency 203.0.113.9 west cost 1"))
}

fn with_peer_route(site: TestConfig, peer: &str) -> TestConfig {
    site.with_line(&format!("R service-route {peer} service-name internet"))
        .with_line(&format!("R service-route {peer} peer {peer} peer {peer}"))
}

fn with_next_hops(site: TestConfig) -> TestConfig {
    site.without_lines_starting("R service-route internet use-learned-routes")
        .with_line("R service-route internet next-hop a wan gateway-ip 203.0.113.10")
        .with_line("R service-route internet next-hop b wan gateway-ip 203.0.113.10")
}

fn describe_routes(valid: &Valid) -> Vec<String> {
    let routes = valid.router("pair").unwrap().service_routes.iter();
    let described = routes.map(|route| {
        let method = match &route.forwarding_method {
            ForwardingMethod::LearnedRoutes => "fib".to_owned(),
            ForwardingMethod::NextHops(_) => "next-hop".to_owned(),
            ForwardingMethod::Peers(peers) => format!("peer {}", peers.first().unwrap()),
        };
        format!("{}: {method} at {}", route.name, route.options.priority)
    });
    let mut all: Vec<_> = described.collect();
    all.sort();
    all
}

#[test]
fn one_route_may_have_peers_and_a_local_method() {
    let site = site_with_two_peers().with_line("R service-route internet peer east peer east");
    assert_eq!(
        describe_routes(&site.assert_valid()),
        ["internet: fib at 100", "internet: peer east at 100"]
    );
    assert_eq!(
        describe_routes(&with_next_hops(site).assert_valid()),
        ["internet: next-hop at 100", "internet: peer east at 100"]
    );
}

#[test]
fn priorities_order_peers_and_local_routes() {
    let site = with_peer_route(site_with_two_peers(), "east")
        .with_line("R service-route east priority 20")
        .with_line("R service-route internet priority 10");
    assert_eq!(
        describe_routes(&site.assert_valid()),
        ["east: peer east at 20", "internet: fib at 10"]
    );
}

#[test]
fn priority_is_rejected_where_it_orders_nothing() {
    with_peer_route(site_with_two_peers(), "east")
        .without_lines_starting("R service-route internet")
        .with_line("R service-route east priority 20")
        .assert_errors(&[(" service-route east priority", "needs a route with")]);
}

#[test]
fn routes_with_peers_need_one_priority() {
    let site = with_peer_route(with_peer_route(site_with_two_peers(), "east"), "west");
    site.assert_valid();
    site.with_line("R service-route west priority 20")
        .assert_errors(&[(" service-route west", "with another priority")]);
}

#[test]
fn service_with_peers_cannot_have_a_nat_target() {
    let site = with_next_hops(with_peer_route(site_with_two_peers(), "east"));
    let site = site.with_line("R service-route internet nat-target 203.0.113.77");
    let problems = site.validate().unwrap_err();
    let is_expected = |it: &config::Problem| {
        it.path.ends_with("internet nat-target") && it.reason.contains("a service with peers")
    };
    assert!(problems.iter().any(is_expected), "{problems:#?}");
}

#[test]
fn tenant_is_rejected_on_a_route_with_peers() {
    with_next_hops(site_with_two_peers())
        .with_line("R service-route internet peer east peer east")
        .with_line("R service-route internet tenant lan")
        .assert_errors(&[(" service-route internet tenant", "does not apply to peers")]);
}
