//! Validation of host services, host interfaces and router advertisements.

use super::support::TestConfig;

const LAN_PATH: &str = "device-interface lan network-interface lan";
const HOST_VETH_ADDRESS_PATH: &str =
    "device-interface linux network-interface linux address 198.18.9.1";

fn site_with_lan(lines: &[&str]) -> TestConfig {
    lines.iter().fold(TestConfig::baseline(), |site, line| {
        site.with_line_on_both_nodes(&format!("{LAN_PATH} {line}"))
    })
}

fn assert_rejected(site: &TestConfig, reason: &str) {
    let problems = site.validate().unwrap_err();
    assert!(
        problems
            .iter()
            .any(|it| it.is_error() && it.at.is_some() && it.reason.contains(reason)),
        "{reason}: {problems:#?}"
    );
}

#[test]
fn host_service_of_an_address_is_listed_before_that_of_its_interface() {
    let site = site_with_lan(&[
        "host-service ssh access-policy lan permission allow",
        "address 192.0.2.1 host-service ssh enabled false",
    ]);
    let valid = site.assert_valid();
    let services =
        &valid.routers()[0].nodes[0].device_interfaces[0].network_interfaces[0].host_services;
    let shape: Vec<_> = services
        .iter()
        .map(|it| (it.address.is_some(), it.access_policies.len()))
        .collect();
    assert_eq!(shape, [(true, 0), (false, 1)]);
}

#[test]
fn unusable_host_services_are_refused() {
    for (line, reason) in [
        ("host-service custom enabled true", "no transport"),
        (
            "host-service custom transport icmp protocol icmp",
            "answers ICMP",
        ),
        (
            "host-service ssh transport tcp port-range 2222 end-port 2222",
            "are fixed",
        ),
        (
            "host-service ssh access-policy nobody permission allow",
            "no tenant",
        ),
        ("host-service web enabled true", "no api-address"),
        ("address 198.19.0.1 prefix-length 16", "use internally"),
    ] {
        assert_rejected(
            &site_with_lan(&["host-service ntp access-policy lan permission allow", line]),
            reason,
        );
    }
}

#[test]
fn unusable_router_advertisements_are_refused() {
    assert_rejected(
        &site_with_lan(&["router-advertisement true"]),
        "no IPv6 address",
    );
    let enabled = || {
        site_with_lan(&[
            "router-advertisement true",
            "address 2001:db8::1 prefix-length 64",
        ])
    };
    enabled().assert_valid();
    for (option, reason) in [
        ("router-lifetime 30", "expire between"),
        ("valid-lifetime 3600", "exceeds valid-lifetime"),
        ("dns-server 192.0.2.1", "not an IPv6 unicast"),
        ("dns-search-domain a..b", "between dots"),
    ] {
        assert_rejected(
            &enabled().with_line_on_both_nodes(&format!(
                "{LAN_PATH} router-advertisement-options {option}"
            )),
            reason,
        );
    }
}

#[test]
fn host_interfaces_with_the_same_name_must_match_on_both_nodes() {
    let bare = || {
        TestConfig::baseline()
            .with_line_on_both_nodes("device-interface linux type host")
            .with_line_on_both_nodes("device-interface linux interface-name host0")
            .with_line_on_both_nodes(&format!("{HOST_VETH_ADDRESS_PATH} prefix-length 30"))
    };
    assert_rejected(&bare(), "Linux needs an address");
    let site =
        || bare().with_line_on_both_nodes(&format!("{HOST_VETH_ADDRESS_PATH} gateway 198.18.9.2"));
    let valid = site().assert_valid();
    let [a, b] = [0, 1].map(|node| &valid.routers()[0].nodes[node].device_interfaces[2]);
    assert_eq!((a, a.host_veth_name.as_deref()), (b, Some("host0")));
    assert_rejected(
        &site().with_line_on_both_nodes("device-interface linux vrrp enabled true"),
        "no link to the other node",
    );
    assert_rejected(
        &site().with_line_on_both_nodes("device-interface linux network-interface linux vlan 2"),
        "untagged",
    );
    assert_rejected(
        &site().with_line("A device-interface linux network-interface linux tenant lan"),
        "other half",
    );
}
