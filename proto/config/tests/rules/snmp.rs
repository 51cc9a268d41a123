//! Validation of the SNMP agent.

use super::support::TestConfig;

const COMMUNITY_LINE: &str = "R system snmp v2c-community lab-community";

fn with_host_service() -> TestConfig {
    TestConfig::baseline().with_line_on_both_nodes("device-interface lan network-interface lan host-service snmp access-policy 192.0.2.0/24 permission allow")
}

#[test]
fn snmp_needs_credentials_and_a_host_service() {
    let path = " node a device-interface lan network-interface lan host-service snmp";
    with_host_service().assert_errors(&[(path, "neither a community nor a user")]);
    TestConfig::baseline()
        .with_line(COMMUNITY_LINE)
        .assert_warnings(&[(" system snmp", "no interface offers SNMP")]);
    let site = with_host_service().with_line(COMMUNITY_LINE);
    assert!(!format!("{:?}", site.assert_valid().routers()).contains("lab-community"));
}

#[test]
fn values_that_snmpd_would_misread_are_refused_without_showing_them() {
    let community = config::schema::snmp::COMMUNITY.kind;
    assert!(
        ["a\nb", "a\rb", "a\0b", ""]
            .iter()
            .all(|it| community.check(it).is_err())
    );
    let site = with_host_service()
        .with_line(&format!(
            "R system snmp v2c-community {}",
            "hush".repeat(32)
        ))
        .with_line("R system snmp user poller authentication-password hush")
        .with_line("R system snmp user poller privacy-password long-enough");
    site.assert_errors(&[
        (" system snmp v2c-community", "length"),
        (" system snmp user poller authentication-password", "length"),
    ]);
    assert!(!format!("{:?}", site.validate().unwrap_err()).contains("hush"));
}
