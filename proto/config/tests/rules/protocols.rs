//! Tests of routing protocols, and of recursive and tracked static routes.

use std::time::Duration;

use config::valid::{RoutingPlacement, StaticRouteTarget};

use crate::rules::support::TestConfig;

const ROUTING_INSTANCE_PATH: &str = " routing default-instance";
const BGP_PATH: &str = " routing default-instance routing-protocol bgp";
const OSPF_WAN_PATH: &str = "ospf ospfv2 area 0.0.0.0 interface a wan";

fn bgp_site() -> TestConfig {
    TestConfig::baseline()
        .with_line(&format!("R{ROUTING_INSTANCE_PATH} router-id 203.0.113.1"))
        .with_line(&format!("R{BGP_PATH} local-as 64500"))
        .with_line(&format!("R{BGP_PATH} graceful-restart mode enabled"))
        .with_line(&format!(
            "R{BGP_PATH} neighbor 203.0.113.10 neighbor-as 64510"
        ))
}

/// For each `(line, path, reason)` case, asserts that adding the line to the routing instance causes exactly that
/// error.
fn assert_each_line_is_rejected(site: impl Fn() -> TestConfig, cases: &[(&str, &str, &str)]) {
    for (line, path, reason) in cases {
        site()
            .with_line(&format!("R{ROUTING_INSTANCE_PATH} {line}"))
            .assert_errors(&[(&format!("{ROUTING_INSTANCE_PATH} {path}"), reason)]);
    }
}

#[test]
fn leaves_of_omitted_containers_get_their_defaults() {
    assert_eq!(
        TestConfig::baseline().assert_valid().routers()[0].protocols,
        None
    );
    let valid = bgp_site().assert_valid();
    let protocols = valid.routers()[0].protocols.as_ref().unwrap();
    assert_eq!(
        (protocols.daemon_placement, protocols.stale_fib_hold_time),
        (RoutingPlacement::Active, Duration::from_mins(2))
    );
    assert_eq!(protocols.bgp.as_ref().unwrap().hold_time_s, 90);
}

#[test]
fn bgp_without_graceful_restart_on_a_pair_causes_a_warning() {
    let site = bgp_site().without_lines_starting(&format!("R{BGP_PATH} graceful-restart"));
    site.assert_warnings(&[(BGP_PATH, "would withdraw")]);
    site.with_line("R ha routing prefer both").assert_valid();
}

#[test]
fn bgp_requires_a_nonzero_ipv4_router_id() {
    let nameless =
        || bgp_site().without_lines_starting(&format!("R{ROUTING_INSTANCE_PATH} router-id"));
    nameless().assert_errors(&[(&format!("{ROUTING_INSTANCE_PATH} router-id"), "required")]);
    let cases = [
        ("router-id 2001:db8::1", "router-id", "32 bits"),
        ("router-id 0.0.0.0", "router-id", "not a valid router ID"),
    ];
    assert_each_line_is_rejected(nameless, &cases);
}

#[test]
fn bgp_neighbour_must_be_another_reachable_host() {
    for (address, reason) in [
        ("203.0.113.2", "own address"),
        ("fe80::1", "link-local"),
        ("198.51.100.1", "in no subnet"),
    ] {
        let neighbor = format!("{BGP_PATH} neighbor {address}");
        bgp_site()
            .with_line(&format!("R{neighbor} neighbor-as 1"))
            .assert_errors(&[(&neighbor, reason)]);
    }
    let remote = format!("R{BGP_PATH} neighbor 198.51.100.1");
    bgp_site()
        .with_line(&format!("{remote} neighbor-as 1"))
        .with_line(&format!("{remote} multihop-ttl 3"))
        .assert_valid();
    let neighbor = format!("{BGP_PATH} neighbor 2001:db8:2::10");
    let address = "device-interface wan network-interface wan address 2001:db8:2::1";
    bgp_site()
        .with_line("R ha routing prefer both")
        .with_line(&format!("R{neighbor} neighbor-as 1"))
        .with_line(&format!("A {address} prefix-length 64"))
        .with_line(&format!("A {address} utility-ip-address 2001:db8:2::2"))
        .with_line(&format!("B {address} prefix-length 64"))
        .assert_errors(&[(&neighbor, "node b has no address of its own")]);
}

#[test]
fn values_that_frr_would_misinterpret_are_rejected() {
    let neighbor = "routing-protocol bgp neighbor 203.0.113.10";
    let (policy, password) = (
        format!("{neighbor} inbound-policy"),
        format!("{neighbor} auth-password"),
    );
    let matched = "policy p statement 1 match 192.0.2.0/24 up-to";
    let itself = "routing-protocol bgp redistribute bgp";
    let cases = [
        (&*format!("{policy} none"), &*policy, "no policy"),
        (
            &*format!("{password} what?"),
            &*password,
            "cannot be a password",
        ),
        (&*format!("{matched} 16"), matched, "no prefix within"),
        (&*format!("{matched} 33"), matched, "no prefix within"),
        (&*format!("{itself} protocol bgp"), itself, "itself"),
    ];
    assert_each_line_is_rejected(bgp_site, &cases);
}

#[test]
fn ospf_interface_must_be_unique_with_a_matching_address_family() {
    let site = || bgp_site().with_line(&format!("R{ROUTING_INSTANCE_PATH} {OSPF_WAN_PATH} cost 5"));
    site().assert_valid();
    let (other_half, v3) = (
        OSPF_WAN_PATH.replace(" a ", " b "),
        OSPF_WAN_PATH.replace("v2", "v3"),
    );
    let dead = format!("{OSPF_WAN_PATH} dead-interval");
    let cases = [
        (
            &*format!("{other_half} cost 5"),
            &*other_half,
            "in an area already",
        ),
        (
            &*format!("{v3} cost 5"),
            &*v3,
            "no address of the IP version",
        ),
        (&*format!("{dead} 10"), &*dead, "before the next hello"),
    ];
    assert_each_line_is_rejected(site, &cases);
    site()
        .with_line("R ha routing prefer both")
        .assert_errors(&[(
            &format!("{ROUTING_INSTANCE_PATH} {OSPF_WAN_PATH}"),
            "one router-id",
        )]);
}

#[test]
fn bgp_neighbour_outside_the_first_redundancy_group_is_rejected() {
    let mut site = bgp_site();
    for node in ["a", "b"] {
        let member = format!("member {node} wan node {node}");
        site = site.with_lines_replaced(
            &format!("R redundancy-group pair {member}"),
            &format!("R redundancy-group west {member}"),
        );
    }
    let neighbor = format!("{BGP_PATH} neighbor 203.0.113.10");
    site.assert_errors(&[
        (&neighbor, "of node a moves with"),
        (&neighbor, "of node b moves with"),
    ]);
}

#[test]
fn recursive_next_hop_may_be_off_link_and_tracked_route_needs_a_track_entry() {
    let route = "static-route 198.18.0.0/15 1";
    let far = TestConfig::baseline()
        .with_line(&format!(
            "R{ROUTING_INSTANCE_PATH} {route} next-hop 198.51.100.1"
        ))
        .with_line(&format!("R{ROUTING_INSTANCE_PATH} {route} recursive true"));
    let target = StaticRouteTarget::Recursive([198, 51, 100, 1].into());
    assert_eq!(
        far.assert_valid().routers()[0].static_routes[0].target,
        target
    );
    let near = || {
        TestConfig::baseline().with_line(&format!(
            "R{ROUTING_INSTANCE_PATH} {route} next-hop 203.0.113.10"
        ))
    };
    let tracked = format!("{route} tracked");
    assert_each_line_is_rejected(
        near,
        &[(&format!("{tracked} true"), &tracked, "is not tracked")],
    );
    near()
        .with_line(&format!("R{ROUTING_INSTANCE_PATH} {tracked} true"))
        .with_line("R redundancy-group pair track 203.0.113.10 weight 1")
        .validate()
        .unwrap();
}

#[test]
fn communities_and_as_paths_are_limited_to_what_frr_accepts() {
    for (leaf, good, bad) in [
        (
            "match-as-path",
            ["^$", "^(64510_)+[0-9]*$", "_(1|2)_.?"],
            ["\"1 | 2\"", "[_]", "a"],
        ),
        (
            "match-community",
            ["65535:0", "no-export", "0:1"],
            ["65536:1", "+1:1", "\"1:1 exit\""],
        ),
    ] {
        let path = format!("{ROUTING_INSTANCE_PATH} policy p statement 1 {leaf}");
        for (good, bad) in good.into_iter().zip(bad) {
            bgp_site()
                .with_line(&format!("R{path} {good}"))
                .assert_valid();
            bgp_site()
                .with_line(&format!("R{path} {bad}"))
                .assert_errors(&[(&path, "it is not a")]);
        }
    }
}

#[test]
fn invalid_loopbacks_route_filters_and_ospf_keys_are_rejected() {
    let site = || {
        bgp_site()
            .with_line(&format!(
                "R{ROUTING_INSTANCE_PATH} interface six ip-address 2001:db8:9::1"
            ))
            .with_line(&format!(
                "R{ROUTING_INSTANCE_PATH} policy p statement 1 match-community 1:1"
            ))
    };
    let source =
        "routing-protocol bgp neighbor 203.0.113.10 transport local-address routing-interface";
    let kind = format!("{OSPF_WAN_PATH} authentication-type");
    for (path, value, reason) in [
        (
            "interface lo ip-address",
            "203.0.113.77",
            "connected subnet",
        ),
        ("interface lo ip-address", "127.0.0.1", "not a routable"),
        (source, "six", "other IP version"),
        (source, "absent", "no routing interface"),
        (
            "ospf ospfv2 redistribute static policy",
            "p",
            "does not apply",
        ),
        ("ospf ospfv2 inbound-policy", "absent", "no policy"),
        (&kind, "md5", "no key"),
        (&kind, "simple", "no password"),
    ] {
        assert_each_line_is_rejected(site, &[(&format!("{path} {value}"), path, reason)]);
    }
    let password = format!("{OSPF_WAN_PATH} auth-password");
    assert_each_line_is_rejected(
        site,
        &[(&format!("{password} short"), &kind, "would not be used")],
    );
    assert_each_line_is_rejected(
        || site().with_line(&format!("R{ROUTING_INSTANCE_PATH} {kind} simple")),
        &[(&format!("{password} 123456789"), &password, "more than 8")],
    );
}
