//! Addresses and subnets.

use super::support::TestConfig;

/// The baseline site plus an unshared port `spare` on node a, with one address.
fn site_with_non_vrrp_port(address: &str, length: &str) -> TestConfig {
    TestConfig::baseline()
        .with_line("A device-interface spare interface-name spare0")
        .with_line("A device-interface spare network-interface spare global-id 3")
        .with_line(&format!(
            "A device-interface spare network-interface spare address {address} prefix-length {length}"
        ))
}

fn non_vrrp_interface_path(rest: &str) -> String {
    format!(" node a device-interface spare network-interface spare {rest}")
}

#[test]
fn interface_without_an_address_is_rejected() {
    TestConfig::baseline()
        .with_line("A device-interface spare interface-name spare0")
        .with_line("A device-interface spare network-interface spare global-id 3")
        .assert_errors(&[(
            &non_vrrp_interface_path("").trim_end().replace("  ", " "),
            "it has no address",
        )]);
}

#[test]
fn interface_address_must_be_a_unicast_host_address() {
    for (address, length, reason) in [
        ("198.51.100.0", "24", "network address"),
        ("198.51.100.255", "24", "broadcast address"),
        ("2001:db8:3::", "64", "anycast address of all routers"),
        ("0.0.0.0", "24", "unspecified"),
        ("0.1.2.3", "24", "0.0.0.0/8"),
        ("127.0.0.1", "8", "loopback"),
        ("::1", "128", "loopback"),
        ("224.0.0.18", "24", "multicast"),
        ("ff02::12", "64", "multicast"),
        ("255.255.255.255", "24", "broadcast"),
        ("fe80::1", "64", "link-local"),
        ("::ffff:192.0.2.9", "128", "IPv4-mapped"),
    ] {
        let expected = non_vrrp_interface_path(&format!("address {address} ip-address"));
        site_with_non_vrrp_port(address, length).assert_errors(&[(&expected, reason)]);
    }
    for (address, length) in [
        ("198.51.100.0", "31"),
        ("198.51.100.7", "32"),
        ("2001:db8:3::", "127"),
        ("2001:db8:3::ff", "64"),
    ] {
        site_with_non_vrrp_port(address, length).assert_valid();
    }
}

#[test]
fn an_ipv4_prefix_has_32_bits_at_most() {
    let expected = non_vrrp_interface_path("address 198.51.100.1 prefix-length");
    site_with_non_vrrp_port("198.51.100.1", "33").assert_errors(&[(&expected, "32 bits at most")]);
    site_with_non_vrrp_port("2001:db8:3::1", "128").assert_valid();
}

#[test]
fn gateway_must_be_another_host_in_the_subnet() {
    for (gateway, reason) in [
        ("192.0.2.9", "it is not in 198.51.100.0/24"),
        ("2001:db8::9", "it is not in 198.51.100.0/24"),
        ("198.51.100.0", "network address"),
        ("198.51.100.1", "address of this interface itself"),
    ] {
        let line = format!(
            "A device-interface spare network-interface spare address 198.51.100.1 gateway {gateway}"
        );
        let expected = non_vrrp_interface_path("address 198.51.100.1 gateway");
        site_with_non_vrrp_port("198.51.100.1", "24")
            .with_line(&line)
            .assert_errors(&[(&expected, reason)]);
    }
}

#[test]
fn per_node_utility_address_requires_vrrp_and_must_be_in_the_interface_subnet() {
    site_with_non_vrrp_port("198.51.100.1", "24")
        .with_line("A device-interface spare network-interface spare address 198.51.100.1 utility-ip-address 198.51.100.2")
        .assert_errors(&[(&non_vrrp_interface_path("address 198.51.100.1 utility-ip-address"), "the interface is not shared")]);
    let lan = "device-interface lan network-interface lan address 192.0.2.1 utility-ip-address";
    TestConfig::baseline()
        .with_lines_replaced(&format!("A {lan}"), &format!("A {lan} 198.51.100.2"))
        .assert_errors(&[(&format!(" node a {lan}"), "it is not in 192.0.2.0/24")]);
}

#[test]
fn per_node_ipv4_address_set_on_only_one_node_is_rejected() {
    let lan = "device-interface lan network-interface lan address";
    TestConfig::baseline()
        .without_lines_starting(&format!("B {lan} 192.0.2.1 utility-ip-address"))
        .assert_errors(&[(
            &format!(" node b {lan} 192.0.2.1 utility-ip-address"),
            "vrrp needs an address of this node in 192.0.2.0/24",
        )]);
    // IPv6 advertises from link-local addresses, and a second IPv4 address shares its subnet's utility address.
    ["A", "B"]
        .iter()
        .fold(TestConfig::baseline(), |site, node| {
            site.with_line(&format!("{node} {lan} 2001:db8:1::1 prefix-length 64"))
                .with_line(&format!("{node} {lan} 192.0.2.9 prefix-length 24"))
        })
        .assert_valid();
}

#[test]
fn overlapping_subnets_on_one_node_are_rejected() {
    site_with_non_vrrp_port("192.0.2.129", "25").assert_errors(&[(
        &non_vrrp_interface_path("address 192.0.2.129"),
        "192.0.2.128/25 overlaps 192.0.2.0/24 of network-interface lan",
    )]);
}

#[test]
fn duplicate_address_is_rejected_unless_shared_by_vrrp() {
    let spare_b = site_with_non_vrrp_port("198.51.100.1", "24")
        .with_line("B device-interface spare interface-name spare0")
        .with_line("B device-interface spare network-interface spare global-id 4")
        .with_line("B device-interface spare network-interface spare address 198.51.100.1 prefix-length 24");
    spare_b.assert_errors(&[(
        " node b device-interface spare network-interface spare address 198.51.100.1 ip-address",
        "network-interface spare of node a has it as ip-address",
    )]);
    let lan = "device-interface lan network-interface lan address 192.0.2.1 utility-ip-address";
    TestConfig::baseline()
        .with_lines_replaced(&format!("B {lan}"), &format!("B {lan} 192.0.2.2"))
        .assert_errors(&[(&format!(" node b {lan}"), "has it as utility-ip-address")]);
    TestConfig::baseline()
        .with_lines_replaced(&format!("A {lan}"), &format!("A {lan} 192.0.2.1"))
        .assert_errors(&[(&format!(" node a {lan}"), "has it as ip-address")]);
}
