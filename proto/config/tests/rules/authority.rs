//! Tenants, services, session-types.

use super::support::TestConfig;

#[test]
fn undefined_tenant_or_service_policy_is_rejected() {
    TestConfig::baseline()
        .with_line("authority service internet access-policy lam permission deny")
        .assert_errors(&[(
            "authority service internet access-policy lam source",
            "there is no tenant",
        )]);
    TestConfig::baseline()
        .with_line("authority service internet access-policy guest@192.0.2.0/24 permission deny")
        .assert_errors(&[(
            "authority service internet access-policy guest@192.0.2.0/24 source",
            "there is no tenant",
        )]);
    TestConfig::baseline()
        .with_line("authority service internet service-policy strict")
        .assert_errors(&[(
            "authority service internet service-policy",
            "there is no service-policy",
        )]);
}

#[test]
fn misspelt_tenant_reference_suggests_the_closest_name() {
    let site = TestConfig::baseline()
        .with_line("authority service internet access-policy lam permission deny");
    let found = site.validate().unwrap_err();
    assert_eq!(found[0].suggested_fix, "did you mean lan?");
}

#[test]
fn service_inherits_transport_state_enforcement_from_its_policy() {
    use config::valid::TransportStateEnforcement::{Block, Reset};
    let enforcement = |site: TestConfig| {
        let valid = site.assert_valid();
        valid.authority().services[0].transport_state_enforcement
    };
    assert_eq!(enforcement(TestConfig::baseline()), Reset);
    let strict = TestConfig::baseline()
        .with_line("authority service internet service-policy strict")
        .with_line("authority service-policy strict transport-state-enforcement block");
    assert_eq!(enforcement(strict), Block);
}

#[test]
fn duplicate_access_policy_source_is_rejected() {
    TestConfig::baseline()
        .with_line("authority service internet access-policy 2001:db8::/32 permission allow")
        .with_line("authority service internet access-policy 2001:0db8::/32 permission deny")
        .assert_errors(&[(
            "authority service internet access-policy 2001:0db8::/32 source",
            "has the same source",
        )]);
}

#[test]
fn private_service_without_an_allowed_source_causes_a_warning() {
    let nobody = "it is private and no access-policy allows any source";
    let site = || {
        TestConfig::baseline().without_lines_starting("authority service internet access-policy")
    };
    site().assert_warnings(&[("authority service internet", nobody)]);
    site()
        .with_line("authority service internet scope public")
        .assert_valid();
}

#[test]
fn allowed_sources_of_a_public_internet_service_are_refused_unless_they_are_exceptions() {
    let site = || TestConfig::baseline().with_line("authority service internet scope public");
    site().assert_errors(&[("authority service internet scope", "have no effect")]);
    site()
        .with_line("authority service internet access-policy 192.0.2.0/25 permission deny")
        .assert_valid();
}

#[test]
fn scope_rules_needs_cluster_version_18() {
    let site = TestConfig::baseline()
        .without_lines_starting("authority service internet access-policy")
        .with_line("authority service internet scope rules");
    site.assert_valid();
    let newer = site
        .candidate()
        .first_setting_newer_than(types::ClusterVersion::V17);
    assert!(newer.unwrap().0.ends_with("service internet (scope rules)"));
}

#[test]
fn deny_only_service_needs_no_route_and_causes_no_warning() {
    let valid = TestConfig::baseline()
        .with_line("authority service blocked address 198.51.100.0/24")
        .with_line("authority service blocked access-policy lan permission deny")
        .assert_valid();
    assert_eq!(valid.warnings(), []);
}

#[test]
fn services_on_one_prefix_must_differ_in_protocol_or_ports() {
    let with_web_service = || {
        TestConfig::baseline()
            .with_line("authority service web address 0.0.0.0/0")
            .with_line("authority service web access-policy lan permission allow")
            .with_line("R service-route web service-name web")
            .with_line("R service-route web use-learned-routes true")
    };
    with_web_service()
        .assert_errors(&[("authority service web", "service internet offers 0.0.0.0/0")]);
    with_web_service()
        .with_line("authority service web transport tcp port-range 443 start-port 443")
        .assert_valid();
    with_web_service()
        .with_line("authority service web enabled false")
        .assert_valid();
    with_web_service()
        .with_line("authority service internet transport tcp port-range 443 end-port 443")
        .with_line("authority service web transport tcp port-range 443 start-port 443")
        .assert_errors(&[("authority service web", "service internet offers 0.0.0.0/0")]);
}

#[test]
fn disabled_service_and_its_routes_are_omitted() {
    let valid = TestConfig::baseline()
        .with_line("authority service internet enabled false")
        .assert_valid();
    assert!(valid.authority().services.is_empty());
    assert!(valid.router("pair").unwrap().service_routes.is_empty());
}

#[test]
fn descending_or_icmp_port_range_is_rejected() {
    TestConfig::baseline()
        .with_line("authority service internet transport tcp port-range 443 end-port 80")
        .assert_errors(&[(
            "authority service internet transport tcp port-range 443 end-port",
            "ends before it starts",
        )]);
    TestConfig::baseline()
        .with_line("authority service internet transport icmp port-range 8 start-port 8")
        .assert_errors(&[(
            "authority service internet transport icmp port-range 8",
            "ICMP has no ports",
        )]);
}

#[test]
fn empty_or_duplicate_session_type_is_rejected() {
    TestConfig::baseline()
        .with_line("authority session-type dns timeout 5000")
        .assert_errors(&[("authority session-type dns", "it has no transport")]);
    TestConfig::baseline()
        .with_line("authority session-type dns transport udp port-range 53 start-port 53")
        .with_line("authority session-type names transport udp port-range 53 end-port 53")
        .assert_errors(&[(
            "authority session-type names",
            "session-type dns covers the same ports",
        )]);
}

#[test]
fn session_types_have_the_defaults_of_the_schema() {
    let valid = TestConfig::baseline()
        .with_line("authority session-type dns timeout 5000")
        .with_line("authority session-type dns transport udp port-range 53 start-port 53")
        .assert_valid();
    let dns = &valid.authority().session_types.configured_types[0];
    assert_eq!(
        (
            dns.timeouts.idle.as_secs(),
            dns.timeouts.unestablished_idle.as_secs()
        ),
        (5, 10)
    );
    assert_eq!(
        (
            dns.transports[0].ports[0].first,
            dns.transports[0].ports[0].last
        ),
        (53, 53)
    );
}

#[test]
fn tenant_member_needs_an_existing_neighborhood_and_a_unique_prefix() {
    let staff = || {
        TestConfig::baseline()
            .with_line("authority tenant staff member office address 192.0.2.0/25")
    };
    staff().assert_errors(&[(
        "authority tenant staff member office neighborhood",
        "no network-interface is in this neighborhood",
    )]);
    let halves = |site: TestConfig| {
        ["A", "B"].iter().fold(site, |site, node| {
            let interface = format!("{node} device-interface lan network-interface lan");
            site.with_line(&format!("{interface} neighborhood office name office"))
        })
    };
    let ignored = "the network-interface names its tenant itself";
    halves(staff()).assert_errors(&[
        (
            " node a device-interface lan network-interface lan neighborhood office",
            ignored,
        ),
        (
            " node b device-interface lan network-interface lan neighborhood office",
            ignored,
        ),
    ]);
    let by_address = || {
        halves(staff())
            .without_lines_starting("A device-interface lan network-interface lan tenant")
            .without_lines_starting("B device-interface lan network-interface lan tenant")
    };
    let valid = by_address().assert_valid();
    assert_eq!(
        valid.authority().tenants[1].members[0].prefixes[0].to_string(),
        "192.0.2.0/25"
    );
    by_address()
        .with_line("authority tenant lan member office address 192.0.2.0/25")
        .assert_errors(&[(
            "authority tenant staff member office",
            "is a member of tenant lan already",
        )]);
}

#[test]
fn neighborhood_without_tenant_members_causes_a_warning() {
    let unused = "no tenant has a member in this neighborhood";
    TestConfig::baseline()
        .with_lines_replaced(
            "A device-interface lan network-interface lan tenant",
            "A device-interface lan network-interface lan neighborhood office name office",
        )
        .with_lines_replaced(
            "B device-interface lan network-interface lan tenant",
            "B device-interface lan network-interface lan neighborhood office name office",
        )
        .assert_warnings(&[
            (
                " node a device-interface lan network-interface lan neighborhood office",
                unused,
            ),
            (
                " node b device-interface lan network-interface lan neighborhood office",
                unused,
            ),
        ]);
}

#[test]
fn interface_with_an_undefined_tenant_is_rejected() {
    TestConfig::baseline()
        .without_lines_starting("authority tenant lan")
        .with_line("authority tenant lab name lab")
        .assert_errors(&[
            (
                "authority service internet access-policy lan source",
                "there is no tenant",
            ),
            (
                " node a device-interface lan network-interface lan tenant",
                "there is no tenant",
            ),
            (
                " node b device-interface lan network-interface lan tenant",
                "there is no tenant",
            ),
        ]);
}

#[test]
fn unused_service_policy_causes_a_warning() {
    TestConfig::baseline()
        .with_line("authority service-policy strict transport-state-enforcement block")
        .assert_warnings(&[("authority service-policy strict", "no service names it")]);
}
