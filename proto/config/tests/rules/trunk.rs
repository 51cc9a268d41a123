//! VLANs, shared interfaces without utility addresses, repeated VRIDs and `enforced-mss`.

use types::{EnforcedMss, VlanId};

use super::support::Site;

const GUEST: &str = "device-interface lan network-interface guest";

fn guest() -> Site {
    Site::baseline()
        .on_both(&format!("{GUEST} global-id 3"))
        .on_both(&format!("{GUEST} address 198.18.0.1 prefix-length 24"))
}

fn trunk() -> Site {
    guest().on_both(&format!("{GUEST} vlan 30"))
}

fn without_utility(site: Site, name: &str, ip: &str) -> Site {
    let line = format!("device-interface {name} network-interface {name} address {ip} utility");
    site.without(&format!("A {line}"))
        .without(&format!("B {line}"))
}

fn fails_on_both(site: &Site, path: &str, reason: &str) {
    site.assert_errors(&[
        (&format!(" node a {path}"), reason),
        (&format!(" node b {path}"), reason),
    ]);
}

#[test]
fn advertisements_use_the_named_or_lowest_usable_vlan() {
    let advertised = |site: Site, feature| {
        site.needs_v16(feature).routers()[0].nodes[1].device_interfaces[0]
            .advertising_interface()
            .unwrap()
            .vlan
    };
    let tagged = || trunk().on_both("device-interface lan network-interface lan vlan 40");
    let usable = || {
        tagged()
            .with(&format!(
                "A {GUEST} address 198.18.0.1 utility-ip-address 198.18.0.2"
            ))
            .with(&format!(
                "B {GUEST} address 198.18.0.1 utility-ip-address 198.18.0.3"
            ))
    };
    assert_eq!(advertised(tagged(), "VLAN tag"), VlanId(40));
    assert_eq!(advertised(usable(), "VLAN tag"), VlanId(30));
    assert_eq!(
        advertised(
            usable().on_both("device-interface lan vrrp vlan 40"),
            "vrrp vlan"
        ),
        VlanId(40)
    );
    for (vlan, reason) in [(30, "no source address"), (31, "no network-interface")] {
        let path = "device-interface lan vrrp vlan";
        fails_on_both(&trunk().on_both(&format!("{path} {vlan}")), path, reason);
    }
}

#[test]
fn a_tag_conflict_names_both_lines() {
    trunk()
        .on_both("device-interface lan network-interface lan vlan 30")
        .assert_errors(&[
            (
                &format!(" node a {GUEST} vlan"),
                "lan has this tag (line 45)",
            ),
            (
                &format!(" node b {GUEST} vlan"),
                "lan has this tag (line 46)",
            ),
        ]);
}

#[test]
fn halves_have_the_same_tags() {
    guest()
        .with(&format!("A {GUEST} vlan 30"))
        .with(&format!("B {GUEST} vlan 31"))
        .assert_errors(&[(&format!(" node b {GUEST} vlan"), "30 in the other half")]);
    trunk()
        .with("A device-interface lan vrrp vlan 0")
        .assert_errors(&[(
            " node b device-interface lan vrrp vlan",
            "0 in the other half",
        )]);
}

#[test]
fn one_advertising_member_is_enough() {
    let site = without_utility(Site::baseline(), "wan", "203.0.113.1");
    let valid = site.needs_v16("no utility-ip-address");
    assert_eq!(
        valid.routers()[0].nodes[0].device_interfaces[1].advertising_interface(),
        None
    );
    without_utility(site, "lan", "192.0.2.1")
        .assert_errors(&[(" redundancy-group pair", "no member has a source address")]);
}

#[test]
fn a_virtual_address_may_be_outside_the_subnet() {
    for length in [24, 30, 31, 32] {
        Site::baseline().on_both(&format!("device-interface wan network-interface wan address 198.51.100.1 prefix-length {length}")).needs_v16("no utility-ip-address");
    }
}

#[test]
fn halves_with_a_repeated_vrid_pair_by_name() {
    let vrid = "device-interface wan vrrp vrid";
    let half = Site::baseline().replacing(&format!("A {vrid}"), &format!("A {vrid} 10"));
    assert!(
        half.validate()
            .unwrap_err()
            .iter()
            .any(|it| it.reason.contains("none with this name and vrid"))
    );
    half.replacing(&format!("B {vrid}"), &format!("B {vrid} 10"))
        .needs_v16("one vrid on several ports");
}

#[test]
fn enforced_mss_is_a_number_or_a_keyword() {
    let path = "device-interface wan network-interface wan enforced-mss";
    let site = |value| Site::baseline().on_both(&format!("{path} {value}"));
    for (value, mss) in [
        ("1400", EnforcedMss::Bytes(1400)),
        ("automatic", EnforcedMss::Automatic),
    ] {
        let valid = site(value).needs_v16("enforced-mss");
        assert_eq!(
            valid.routers()[0].nodes[0].device_interfaces[1].network_interfaces[0].enforced_mss,
            mss
        );
    }
    fails_on_both(&site("63"), path, "outside 64–8960");
}
