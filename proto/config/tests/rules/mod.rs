//! Tests each validation rule by making one invalid change to a valid configuration.
//!
//! Each case removes and adds lines, and lists exactly the expected problems, so that both false positives and false
//! negatives fail.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests may panic on failure"
)]

mod address;
mod authority;
mod delegation;
mod derived;
mod device;
mod dhcp;
mod dhcp_client;
mod dns;
mod firewall;
mod gateway;
mod group;
mod local_services;
mod mdns;
mod monitoring;
mod multicast;
mod nat;
mod node;
mod pair;
mod peer;
mod peer_addresses;
mod peer_keys;
mod peer_route;
mod protocols;
mod route;
mod schedule;
mod shaping;
mod snmp;
mod support;
mod trunk;
mod tunnel;
mod tunnel_ports;
mod tunnel_routes;
mod uplink;
mod value;
mod vrrp;

use support::{TestConfig, assert_exact_errors};

#[test]
fn baseline_configuration_is_valid_without_warnings() {
    let valid = TestConfig::baseline().validate().unwrap();
    assert_eq!(valid.warnings(), []);
}

#[test]
fn empty_configuration_is_rejected() {
    let found = config::Candidate::default().validate().unwrap_err();
    assert_exact_errors(&found, &[("", "it holds no authority")]);
}

#[test]
fn all_errors_are_reported_together_in_file_order() {
    let site = TestConfig::baseline()
        .without_lines_starting("authority name")
        .with_line("A device-interface lan network-interface lan mtu 100000")
        .with_line("B device-interface lan network-interface lan mtu 100000")
        .with_line("B device-interface wan vrrp priority 256")
        .with_line("R service-route other service-name nothing")
        .with_line("R service-route other use-learned-routes true");
    assert_exact_errors(
        &site.validate().unwrap_err(),
        &[
            ("authority name", "it is required and missing"),
            (
                "authority router pair node a device-interface lan network-interface lan mtu",
                "outside 1280–9216",
            ),
            (
                "authority router pair node b device-interface lan network-interface lan mtu",
                "outside 1280–9216",
            ),
            (
                "authority router pair node b device-interface wan vrrp priority",
                "outside 1–255",
            ),
            (
                "authority router pair service-route other service-name",
                "there is no service of this name",
            ),
        ],
    );
}

#[test]
fn error_message_has_position_path_value_reason_and_fix() {
    let site = TestConfig::baseline().with_line("A device-interface lan vrrp priority 0");
    let found = site.validate().unwrap_err();
    let text = found[0].to_string();
    let line = found[0].at.unwrap().line;
    assert_eq!(
        text,
        format!(
            "{line}:72: error: authority router pair node a device-interface lan vrrp priority '0': \
             it is outside 1–255; type a number from 1 to 255"
        )
    );
}
