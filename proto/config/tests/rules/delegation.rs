//! Validation of delegated subnets, and of references to the subnets of an interface.

use super::support::TestConfig;

const DUAL_STACK: &str = include_str!("../../examples/dual-stack.conf");

/// The problems of the dual-stack example with further `lines`, which are separated by semicolons.
fn problems_with(lines: &str) -> Vec<config::Problem> {
    let lines = lines
        .split_terminator(';')
        .flat_map(|it| ["config authority ", it, "\n"]);
    let lines = lines
        .collect::<String>()
        .replace("LAB", "DEVICE trunk network-interface lab")
        .replace("WAN", "DEVICE wan network-interface wan")
        .replace("DEVICE", "router pair node a device-interface")
        .replace("ROUTE", "router pair service-route x");
    config::check(&[DUAL_STACK, &lines].concat()).map_or_else(|it| it, |it| it.warnings().to_vec())
}

#[test]
fn lan_with_only_a_delegated_subnet_is_valid_even_if_its_uplink_is_disabled() {
    assert_eq!(problems_with(""), []);
    let disabled = "DEVICE two interface-name wan1; DEVICE two enabled false;\
        DEVICE two vrrp enabled true; DEVICE two vrrp vrid 30;\
        DEVICE two network-interface two ipv6-client enabled true;\
        LAB delegated-subnet two subnet-id 1; LAB router-advertisement true";
    assert_eq!(problems_with(disabled), []);
}

#[test]
fn unusable_subnets_and_references_are_errors() {
    for (lines, reason) in [
        (
            "LAB delegated-subnet wam subnet-id 2",
            "no network-interface",
        ),
        (
            "LAB delegated-subnet staff subnet-id 2",
            "requests no prefix",
        ),
        (
            "WAN ipv6-client prefix-delegation false",
            "requests no prefix",
        ),
        (
            "LAB delegated-subnet wan subnet-id 1",
            "has this subnet already",
        ),
        ("WAN delegated-subnet wan subnet-id 2", "is an uplink"),
        (
            "LAB delegated-subnet wan translate-only true",
            "no IPv6 /64",
        ),
        (
            "DEVICE two network-interface two ipv6-client enabled true; LAB delegated-subnet two subnet-id 1",
            "is not shared",
        ),
        ("service x address subnet:stuff", "no network-interface"),
        ("service x address subnet:guest", "same transport"),
        (
            "service x address subnet:staff; service y address 192.0.2.0/24",
            "same transport",
        ),
        ("firewall rule 10 source !subnet:wan::9", "no IPv6 /64"),
        ("ROUTE nat-target subnet:staff", "whole subnet"),
        ("ROUTE nat-target subnet:staff::1", "own address"),
        (
            "ROUTE service-name guests; ROUTE nat-target 192.0.2.9",
            "own link",
        ),
        (
            "service x address 203.0.113.9; ROUTE service-name x; ROUTE nat-target subnet:staff::9",
            "no address of this family",
        ),
    ] {
        let problems = problems_with(lines);
        let mut errors = problems.iter().filter(|it| it.is_error());
        assert!(
            errors.any(|it| it.reason.contains(reason)),
            "{lines}: {problems:#?}"
        );
    }
}

#[test]
fn subnet_that_hosts_may_never_get_has_a_warning() {
    for (lines, reason) in [
        (
            "WAN ipv6-client prefix-length-hint 64",
            "does not fit the /64",
        ),
        (
            "LAB delegated-subnet wan subnet-id 2",
            "without router advertisements",
        ),
    ] {
        let problems = problems_with(lines);
        let is_expected = |it: &config::Problem| !it.is_error() && it.reason.contains(reason);
        assert!(
            !problems.is_empty() && problems.iter().all(is_expected),
            "{problems:#?}"
        );
    }
}

#[test]
fn service_address_may_be_the_subnet_of_an_interface() {
    let site = TestConfig::baseline().with_line("authority service internet address subnet:lan");
    site.assert_valid();
}
