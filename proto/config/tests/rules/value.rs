//! Tests of individual values: type, range and presence.

use super::support::{TestConfig, expand_router_relative_path};

/// Lines with an invalid value, each with the path of the error and part of its reason.
const INVALID_VALUE_CASES: &[(&str, &str, &str)] = &[
    (
        "A role conductor",
        " node a role",
        "not supported in this release",
    ),
    (
        "A session-setup-scaling maybe",
        " node a session-setup-scaling",
        "neither true nor false",
    ),
    (
        "A device-interface lan type bond",
        " node a device-interface lan type",
        "not a valid choice",
    ),
    (
        "A device-interface lan forwarding false",
        " node a device-interface lan forwarding",
        "not supported in this release",
    ),
    (
        "A device-interface lan vrrp priority 0",
        " node a device-interface lan vrrp priority",
        "outside 1–255",
    ),
    (
        "A device-interface lan vrrp priority 256",
        " node a device-interface lan vrrp priority",
        "outside 1–255",
    ),
    (
        "A device-interface lan vrrp priority ten",
        " node a device-interface lan vrrp priority",
        "not a whole number",
    ),
    (
        "A device-interface lan vrrp priority -1",
        " node a device-interface lan vrrp priority",
        "not a whole number",
    ),
    (
        "A device-interface lan network-interface lan vlan 4095",
        " node a device-interface lan network-interface lan vlan",
        "outside 0–4094",
    ),
    (
        "A device-interface lan network-interface lan type fabric",
        " node a device-interface lan network-interface lan type",
        "not supported",
    ),
    (
        "authority service internet address 10.0.0.1/8",
        "authority service internet address",
        "host bits",
    ),
    (
        "authority service internet address example.net",
        "authority service internet address",
        "not an IP prefix",
    ),
    (
        "authority session-type dns transport sctp protocol sctp",
        "authority session-type dns transport sctp protocol",
        "not a valid choice",
    ),
    (
        "authority service internet scope privat",
        "authority service internet scope",
        "not a valid choice",
    ),
    (
        "authority tenant a..b name a..b",
        "authority tenant a..b name",
        "each level between dots",
    ),
    (
        "authority router x/y name x/y",
        "authority router x/y name",
        "not allowed in a name",
    ),
    (
        "R routing vrf-7 type vrf-7",
        " routing vrf-7 type",
        "not supported in this release",
    ),
];

#[test]
fn invalid_values_are_rejected_with_their_path() {
    for (line, path, reason) in INVALID_VALUE_CASES {
        let found = TestConfig::baseline()
            .with_line(line)
            .validate()
            .unwrap_err();
        let hit = found.iter().any(|problem| {
            let right_path = problem.path == expand_router_relative_path(path);
            right_path && problem.reason.contains(reason) && !problem.suggested_fix.is_empty()
        });
        assert!(hit, "{line}: {found:#?}");
    }
}

#[test]
fn vrrp_interval_must_be_whole_centiseconds_from_10_to_40950_ms() {
    for (interval, good) in [
        ("10", true),
        ("40950", true),
        ("0", false),
        ("5", false),
        ("15", false),
        ("40960", false),
        ("99999999999999999999999", false),
    ] {
        let ports = ["A lan", "A wan", "B lan", "B wan"];
        let site = ports.iter().fold(TestConfig::baseline(), |site, port| {
            let (node, device) = port.split_once(' ').unwrap();
            site.with_line(&format!(
                "{node} device-interface {device} vrrp advertisement-interval {interval}"
            ))
        });
        assert_eq!(site.validate().is_ok(), good, "{interval}");
    }
}

#[test]
fn missing_required_leaves_are_rejected() {
    for (line, path) in [
        ("authority name", "authority name"),
        (
            "authority service internet address",
            "authority service internet address",
        ),
        (
            "R service-route internet service-name",
            " service-route internet service-name",
        ),
        (
            "A device-interface lan interface-name",
            " node a device-interface lan interface-name",
        ),
    ] {
        TestConfig::baseline()
            .without_lines_starting(line)
            .assert_errors(&[(path, "it is required and missing")]);
    }
}

#[test]
fn an_address_needs_its_prefix_length() {
    let path = "device-interface lan network-interface lan address 192.0.2.1 prefix-length";
    TestConfig::baseline()
        .without_lines_starting(&format!("A {path}"))
        .without_lines_starting(&format!("B {path}"))
        .assert_errors(&[
            (&format!(" node a {path}"), "it is required and missing"),
            (&format!(" node b {path}"), "it is required and missing"),
        ]);
}
