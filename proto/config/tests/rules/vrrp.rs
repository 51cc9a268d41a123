//! Tests of VRRP address owners, unicast peers, and settings that must match on both nodes.

use crate::rules::support::TestConfig;

const LAN_VRRP_PATH: &str = " node a device-interface lan vrrp";

#[test]
fn vrrp_owner_priority_is_allowed_only_on_a_single_node_router() {
    let owner = || {
        TestConfig::baseline()
            .with_line("A device-interface lan vrrp priority 255")
            .with_line("A device-interface wan vrrp priority 255")
    };
    let both = |reason| {
        [
            (" node a device-interface lan vrrp priority", reason),
            (" node a device-interface wan vrrp priority", reason),
        ]
    };
    owner().assert_errors(&both("before it has the other node's sessions"));
    let alone = || {
        owner()
            .without_lines_starting("B ")
            .without_lines_starting("R redundancy-group pair member b")
    };
    alone().assert_valid();
    alone()
        .with_line("R redundancy-group pair track 203.0.113.254 weight 50")
        .assert_errors(&both("nothing that is tracked"));
    alone()
        .with_line("A device-interface lan vrrp accept-mode false")
        .assert_errors(&[(&format!("{LAN_VRRP_PATH} accept-mode"), "always answers")]);
}

#[test]
fn unicast_peers_must_be_on_link_and_include_the_other_node() {
    let line = |peer| format!("A device-interface lan vrrp unicast-peer {peer} ip-address {peer}");
    let pair = || TestConfig::baseline().with_line(&line("192.0.2.3"));
    let valid = pair().with_line(&line("192.0.2.9")).assert_valid();
    assert_eq!(
        valid.routers()[0].nodes[0].device_interfaces[0]
            .unicast_peers
            .len(),
        2
    );
    for (peer, reason) in [
        ("203.0.113.3", "in no subnet of this port"),
        ("192.0.2.2", "of this port itself"),
        ("192.0.2.1", "of this port itself"),
    ] {
        let path = format!("{LAN_VRRP_PATH} unicast-peer {peer} ip-address");
        pair()
            .with_line(&line(peer))
            .assert_errors(&[(&path, reason)]);
    }
    TestConfig::baseline()
        .with_line(&line("192.0.2.9"))
        .assert_errors(&[(LAN_VRRP_PATH, "node b is none of its IPv4 unicast peers")]);
}

#[test]
fn other_router_must_be_a_third_router_on_the_link_and_listed_on_both_nodes() {
    let line = |node, address| {
        format!("{node} device-interface lan vrrp other-router {address} ip-address {address}")
    };
    for address in ["192.0.2.9", "fe80::9"] {
        let valid = TestConfig::baseline()
            .with_line(&line("A", address))
            .with_line(&line("B", address))
            .assert_valid();
        let listed = &valid.routers()[0].nodes[1].device_interfaces[0].other_routers;
        assert_eq!(listed, &[address.parse::<std::net::IpAddr>().unwrap()]);
    }
    for (address, reason) in [
        ("203.0.113.9", "in no subnet"),
        ("192.0.2.3", "of this router itself"),
        ("192.0.2.9", "does not list it"),
    ] {
        let path = format!("{LAN_VRRP_PATH} other-router {address} ip-address");
        TestConfig::baseline()
            .with_line(&line("A", address))
            .assert_errors(&[(&path, reason)]);
    }
}

#[test]
fn accept_mode_must_match_on_both_nodes() {
    TestConfig::baseline()
        .with_line("A device-interface lan vrrp accept-mode false")
        .assert_errors(&[(
            " node b device-interface lan vrrp accept-mode",
            "in the other half",
        )]);
}
