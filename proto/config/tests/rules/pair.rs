//! Tests that a shared interface is configured consistently on both nodes.

use super::support::TestConfig;

#[test]
fn shared_interface_needs_the_same_vrid_on_both_nodes() {
    let site = TestConfig::baseline().with_lines_replaced(
        "B device-interface lan vrrp vrid",
        "B device-interface lan vrrp vrid 11",
    );
    let found = site.validate().unwrap_err();
    let reasons: Vec<_> = found
        .iter()
        .filter(|problem| problem.path.ends_with("vrrp vrid"))
        .map(|problem| problem.reason.as_str())
        .collect();
    assert_eq!(
        reasons,
        [
            "node b has no device-interface with this vrid; lan there has vrid 11",
            "node a has no device-interface with this vrid; lan there has vrid 10",
        ]
    );
}

#[test]
fn shared_interface_disabled_on_only_one_node_is_rejected() {
    let site = TestConfig::baseline().with_line("B device-interface lan enabled false");
    let found = site.validate().unwrap_err();
    assert!(found.iter().any(|problem| {
        problem.path == "authority router pair node a device-interface lan vrrp vrid"
            && problem.reason == "node b has no device-interface with this vrid"
    }));
}

#[test]
fn single_node_router_may_enable_vrrp() {
    let valid = TestConfig::baseline()
        .without_lines_starting("B ")
        .without_lines_starting("R redundancy-group pair member b")
        .assert_valid();
    assert_eq!(valid.router("pair").unwrap().nodes.len(), 1);
}

#[test]
fn inter_node_bfd_is_rejected_on_a_single_node_router() {
    TestConfig::baseline()
        .without_lines_starting("B ")
        .without_lines_starting("R redundancy-group pair member b")
        .with_line("R redundancy-group pair bfd multiplier 4")
        .assert_errors(&[(" redundancy-group pair bfd", "no second node")]);
}

#[test]
fn advertisement_interval_must_match_on_both_nodes() {
    for (node, interval, reason) in [
        ("A", 10, "it is 10 in the other half"),
        ("B", 100, "it is 1000 in the other half"),
    ] {
        let site = ["lan", "wan"]
            .iter()
            .fold(TestConfig::baseline(), |site, port| {
                site.with_line(&format!(
                    "{node} device-interface {port} vrrp advertisement-interval {interval}"
                ))
            });
        site.assert_errors(&[
            (
                " node b device-interface lan vrrp advertisement-interval",
                reason,
            ),
            (
                " node b device-interface wan vrrp advertisement-interval",
                reason,
            ),
        ]);
    }
}

#[test]
fn preempt_and_virtual_mac_must_match_on_both_nodes() {
    let preempt = ["A lan", "A wan"]
        .iter()
        .fold(TestConfig::baseline(), |site, port| {
            let (node, device) = port.split_once(' ').unwrap();
            site.with_line(&format!(
                "{node} device-interface {device} vrrp preempt true"
            ))
        });
    preempt.assert_errors(&[
        (
            " node b device-interface lan vrrp preempt",
            "it is true in the other half",
        ),
        (
            " node b device-interface wan vrrp preempt",
            "it is true in the other half",
        ),
    ]);
    TestConfig::baseline()
        .with_line("A device-interface lan shared-phys-address 02:00:00:00:00:01")
        .assert_errors(&[(
            " node b device-interface lan shared-phys-address",
            "it is 02:00:00:00:00:01 in the other half",
        )]);
}

#[test]
fn shared_network_interface_settings_must_match_on_both_nodes() {
    let lan = "device-interface lan network-interface lan";
    for (line, path, reason) in [
        (
            format!("A {lan} mtu 9000"),
            format!(" node b {lan} mtu"),
            "it is 9000",
        ),
        (
            format!("B {lan} source-nat true"),
            format!(" node b {lan} source-nat"),
            "it is false",
        ),
        (
            format!("A {lan} address 2001:db8:1::1 prefix-length 64"),
            format!(" node b {lan}"),
            "it lacks what the other half has",
        ),
        (
            format!("B {lan} address 2001:db8:1::1 prefix-length 64"),
            format!(" node b {lan} address 2001:db8:1::1"),
            "the other half does not have it",
        ),
        (
            format!("A {lan} neighborhood office name office"),
            format!(" node b {lan}"),
            "it lacks what the other half has",
        ),
    ] {
        TestConfig::baseline()
            .with_line(&line)
            .assert_errors(&[(&path, reason)]);
    }
    TestConfig::baseline()
        .with_lines_replaced(
            &format!("B {lan} tenant"),
            "authority tenant other name other",
        )
        .assert_errors(&[(
            &format!(" node b {lan} tenant"),
            "it is lan in the other half",
        )]);
    TestConfig::baseline()
        .with_lines_replaced(
            &format!("B {lan} global-id"),
            &format!("B {lan} global-id 7"),
        )
        .assert_errors(&[(
            &format!(" node b {lan} global-id"),
            "it is 1 in the other half",
        )]);
}

#[test]
fn equal_values_in_different_notation_match_across_nodes() {
    let lan = "device-interface lan network-interface lan";
    TestConfig::baseline()
        .with_line(&format!("A {lan} address 2001:db8:1::1 prefix-length 64"))
        .with_line(&format!(
            "B {lan} address 2001:DB8:1:0::1 prefix-length 064"
        ))
        .with_line(&format!("A {lan} mtu 1500"))
        .assert_valid();
}
