//! Ports: names, numbers, MAC addresses.

use super::support::TestConfig;

const NON_VRRP_PORT_ADDRESS_LINE: &str =
    "device-interface spare network-interface spare address 198.51.100.1 prefix-length 24";

/// The baseline site plus an unshared port `spare` on node a, with the extra setting `line`.
fn site_with_non_vrrp_port(line: &str) -> TestConfig {
    TestConfig::baseline()
        .with_line(&format!("A {NON_VRRP_PORT_ADDRESS_LINE}"))
        .with_line("A device-interface spare network-interface spare global-id 3")
        .with_line(&format!("A device-interface spare {line}"))
}

#[test]
fn port_without_vrrp_is_valid_and_has_no_virtual_mac() {
    let valid = site_with_non_vrrp_port("interface-name spare0").assert_valid();
    let spare = &valid.router("pair").unwrap().nodes[0].device_interfaces[2];
    assert!(!spare.is_shared());
    assert_eq!(spare.virtual_mac_v4(), None);
}

#[test]
fn two_ports_on_one_linux_device_are_rejected() {
    site_with_non_vrrp_port("interface-name lan0").assert_errors(&[(
        " node a device-interface spare interface-name",
        "device-interface lan has this Linux device",
    )]);
}

#[test]
fn vrrp_needs_a_vrid() {
    TestConfig::baseline()
        .without_lines_starting("A device-interface lan vrrp vrid")
        .without_lines_starting("B device-interface lan vrrp vrid")
        .validate()
        .unwrap_err()
        .iter()
        .find(|problem| {
            problem.path == "authority router pair node a device-interface lan vrrp vrid"
                && problem.reason == "it is required and missing"
        })
        .unwrap();
}

#[test]
fn second_untagged_interface_on_a_port_is_rejected() {
    site_with_non_vrrp_port("interface-name spare0")
        .with_line("A device-interface spare network-interface more global-id 4")
        .with_line(
            "A device-interface spare network-interface more address 198.18.0.1 prefix-length 24",
        )
        .assert_errors(&[(
            " node a device-interface spare network-interface more vlan",
            "network-interface spare has the port's untagged traffic",
        )]);
}

#[test]
fn port_without_a_network_interface_causes_a_warning() {
    TestConfig::baseline()
        .with_line("A device-interface spare interface-name spare0")
        .assert_warnings(&[(" node a device-interface spare", "it carries nothing")]);
}

#[test]
fn disabled_port_is_omitted_from_the_validated_configuration() {
    let valid = site_with_non_vrrp_port("interface-name spare0")
        .with_line("A device-interface spare enabled false")
        .assert_valid();
    assert_eq!(
        valid.router("pair").unwrap().nodes[0]
            .device_interfaces
            .len(),
        2
    );
}

#[test]
fn vrrp_without_an_address_is_rejected() {
    TestConfig::baseline()
        .without_lines_starting("A device-interface wan network-interface")
        .without_lines_starting("B device-interface wan network-interface")
        .assert_errors(&[
            (" node a device-interface wan vrrp", "no address to own"),
            (" node b device-interface wan vrrp", "no address to own"),
        ]);
}

#[test]
fn virtual_mac_requires_vrrp_and_must_be_unique() {
    site_with_non_vrrp_port("interface-name spare0")
        .with_line("A device-interface spare shared-phys-address 02:00:00:00:00:01")
        .assert_errors(&[(
            " node a device-interface spare shared-phys-address",
            "nothing decides which node has the virtual MAC",
        )]);
    let both = |site: TestConfig, device: &str| {
        ["A", "B"].iter().fold(site, |site, node| {
            let port = format!("{node} device-interface {device}");
            site.with_line(&format!("{port} shared-phys-address 02:00:00:00:00:01"))
        })
    };
    let lan = || both(TestConfig::baseline(), "lan");
    let valid = lan().assert_valid();
    let device = &valid.router("pair").unwrap().nodes[1].device_interfaces[0];
    assert_eq!(
        device.virtual_mac_v6().unwrap().to_string(),
        "02:00:00:00:00:01"
    );
    let physical = |site: TestConfig| {
        ["A", "B"].iter().fold(site, |site, node| {
            site.with_line(&format!(
                "{node} device-interface lan vrrp use-physical-address true"
            ))
        })
    };
    let valid = physical(TestConfig::baseline()).assert_valid();
    let device = &valid.router("pair").unwrap().nodes[1].device_interfaces[0];
    assert_eq!(
        (device.virtual_mac_v4(), device.virtual_mac_v6()),
        (None, None)
    );
    let unused = "the port has a shared-phys-address, which would not be used";
    physical(lan()).assert_errors(&[
        (
            " node a device-interface lan vrrp use-physical-address",
            unused,
        ),
        (
            " node b device-interface lan vrrp use-physical-address",
            unused,
        ),
    ]);
    let taken = "node a device-interface lan has this MAC address";
    both(lan(), "wan").assert_errors(&[
        (" node a device-interface wan shared-phys-address", taken),
        (" node b device-interface wan shared-phys-address", taken),
    ]);
}

#[test]
fn duplicate_global_interface_id_is_rejected() {
    TestConfig::baseline()
        .with_line(&format!("A {NON_VRRP_PORT_ADDRESS_LINE}"))
        .with_line("A device-interface spare interface-name spare0")
        .with_line("A device-interface spare network-interface spare global-id 1")
        .assert_errors(&[(
            " node a device-interface spare network-interface spare global-id",
            "lan of node a has this id",
        )]);
}

#[test]
fn network_interface_names_must_be_unique_per_node() {
    TestConfig::baseline()
        .with_line("A device-interface spare interface-name spare0")
        .with_line("A device-interface spare network-interface lan global-id 3")
        .with_line(
            "A device-interface spare network-interface lan address 198.51.100.1 prefix-length 24",
        )
        .assert_errors(&[(
            " node a device-interface spare network-interface lan name",
            "device-interface lan has a network-interface of this name",
        )]);
}
