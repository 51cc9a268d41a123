//! Validation of VLANs, shared interfaces without utility addresses, repeated VRIDs and `enforced-mss`.

use types::{EnforcedMss, VlanId};

use super::support::TestConfig;

const GUEST_INTERFACE_PATH: &str = "device-interface lan network-interface guest";

fn site_with_guest_interface() -> TestConfig {
    TestConfig::baseline()
        .with_line_on_both_nodes(&format!("{GUEST_INTERFACE_PATH} global-id 3"))
        .with_line_on_both_nodes(&format!(
            "{GUEST_INTERFACE_PATH} address 198.18.0.1 prefix-length 24"
        ))
}

fn trunk_site() -> TestConfig {
    site_with_guest_interface().with_line_on_both_nodes(&format!("{GUEST_INTERFACE_PATH} vlan 30"))
}

fn without_per_node_ip(site: TestConfig, name: &str, ip: &str) -> TestConfig {
    let line = format!("device-interface {name} network-interface {name} address {ip} utility");
    site.without_lines_starting(&format!("A {line}"))
        .without_lines_starting(&format!("B {line}"))
}

fn assert_error_on_both_nodes(site: &TestConfig, path: &str, reason: &str) {
    site.assert_errors(&[
        (&format!(" node a {path}"), reason),
        (&format!(" node b {path}"), reason),
    ]);
}

#[test]
fn vrrp_advertisements_use_the_configured_or_lowest_usable_vlan() {
    let advertised = |site: TestConfig| {
        site.assert_valid().routers()[0].nodes[1].device_interfaces[0]
            .vrrp_advertising_interface()
            .unwrap()
            .vlan
    };
    let tagged = || {
        trunk_site().with_line_on_both_nodes("device-interface lan network-interface lan vlan 40")
    };
    let usable = || {
        tagged()
            .with_line(&format!(
                "A {GUEST_INTERFACE_PATH} address 198.18.0.1 utility-ip-address 198.18.0.2"
            ))
            .with_line(&format!(
                "B {GUEST_INTERFACE_PATH} address 198.18.0.1 utility-ip-address 198.18.0.3"
            ))
    };
    assert_eq!(advertised(tagged()), VlanId(40));
    assert_eq!(advertised(usable()), VlanId(30));
    assert_eq!(
        advertised(usable().with_line_on_both_nodes("device-interface lan vrrp vlan 40")),
        VlanId(40)
    );
    for (vlan, reason) in [(30, "no source address"), (31, "no network-interface")] {
        let path = "device-interface lan vrrp vlan";
        assert_error_on_both_nodes(
            &trunk_site().with_line_on_both_nodes(&format!("{path} {vlan}")),
            path,
            reason,
        );
    }
}

#[test]
fn duplicate_vlan_tag_error_names_the_conflicting_line() {
    trunk_site()
        .with_line_on_both_nodes("device-interface lan network-interface lan vlan 30")
        .assert_errors(&[
            (
                &format!(" node a {GUEST_INTERFACE_PATH} vlan"),
                "lan has this tag (line 45)",
            ),
            (
                &format!(" node b {GUEST_INTERFACE_PATH} vlan"),
                "lan has this tag (line 46)",
            ),
        ]);
}

#[test]
fn vlan_tags_must_match_on_both_nodes() {
    site_with_guest_interface()
        .with_line(&format!("A {GUEST_INTERFACE_PATH} vlan 30"))
        .with_line(&format!("B {GUEST_INTERFACE_PATH} vlan 31"))
        .assert_errors(&[(
            &format!(" node b {GUEST_INTERFACE_PATH} vlan"),
            "30 in the other half",
        )]);
    trunk_site()
        .with_line("A device-interface lan vrrp vlan 0")
        .assert_errors(&[(
            " node b device-interface lan vrrp vlan",
            "0 in the other half",
        )]);
}

#[test]
fn group_needs_one_member_with_a_vrrp_source_address() {
    let site = without_per_node_ip(TestConfig::baseline(), "wan", "203.0.113.1");
    let valid = site.assert_valid();
    assert_eq!(
        valid.routers()[0].nodes[0].device_interfaces[1].vrrp_advertising_interface(),
        None
    );
    without_per_node_ip(site, "lan", "192.0.2.1")
        .assert_errors(&[(" redundancy-group pair", "no member has a source address")]);
}

#[test]
fn virtual_address_may_be_outside_the_subnet_of_the_per_node_address() {
    for length in [24, 30, 31, 32] {
        TestConfig::baseline().with_line_on_both_nodes(&format!("device-interface wan network-interface wan address 198.51.100.1 prefix-length {length}")).assert_valid();
    }
}

#[test]
fn shared_interfaces_with_a_repeated_vrid_are_paired_by_name() {
    let vrid = "device-interface wan vrrp vrid";
    let half =
        TestConfig::baseline().with_lines_replaced(&format!("A {vrid}"), &format!("A {vrid} 10"));
    assert!(
        half.validate()
            .unwrap_err()
            .iter()
            .any(|it| it.reason.contains("none with this name and vrid"))
    );
    half.with_lines_replaced(&format!("B {vrid}"), &format!("B {vrid} 10"))
        .assert_valid();
}

#[test]
fn enforced_mss_is_a_number_or_a_keyword() {
    let path = "device-interface wan network-interface wan enforced-mss";
    let site = |value| TestConfig::baseline().with_line_on_both_nodes(&format!("{path} {value}"));
    for (value, mss) in [
        ("1400", EnforcedMss::Bytes(1400)),
        ("automatic", EnforcedMss::Automatic),
    ] {
        let valid = site(value).assert_valid();
        assert_eq!(
            valid.routers()[0].nodes[0].device_interfaces[1].network_interfaces[0].enforced_mss,
            mss
        );
    }
    assert_error_on_both_nodes(&site("63"), path, "outside 64–8960");
}
