//! Validation of multicast services, IGMP, MLD and PIM.

use super::support::TestConfig;

fn multicast_site(lines: &str) -> TestConfig {
    let site = TestConfig::baseline()
        .with_line("authority service tv address 233.252.0.0/24")
        .with_line("authority service tv scope public")
        .with_line("R routing default-instance router-id 192.0.2.1")
        .with_line("R routing default-instance igmp interface a lan");
    lines.split("; ").fold(site, |site, line| {
        let parent = if line.starts_with("service") {
            "authority"
        } else {
            "R routing default-instance"
        };
        site.with_line(&format!("{parent} {line}"))
    })
}

#[test]
fn igmp_proxy_needs_neither_a_service_route_nor_frr() {
    let valid = multicast_site("igmp interface b wan upstream true").assert_valid();
    assert!(valid.routers()[0].protocols.is_none());
}

#[test]
fn contradictory_multicast_settings_are_rejected() {
    for (lines, reason) in [
        ("igmp interface b lan", "listed already"),
        (
            "mld interface a lan upstream true; mld interface b wan upstream true",
            "only one upstream",
        ),
        ("pim interface a wan", "not a PIM interface"),
        (
            "pim interface a lan; igmp interface a wan upstream true",
            "cannot be combined",
        ),
        ("pim ssm-range 192.0.2.0/24", "not a range"),
        (
            "pim rp 233.252.0.0/24 address 233.252.0.1",
            "not an IPv4 unicast",
        ),
        (
            "service internet multicast-sender-policy lan",
            "no multicast address",
        ),
        ("service tv multicast-sender-policy absent", "tenant"),
        (
            "service radio address 233.252.0.0/24; service radio transport udp",
            "names no port",
        ),
    ] {
        let problems = multicast_site(lines).validate().unwrap_err();
        assert!(
            problems
                .iter()
                .any(|it| it.is_error() && it.reason.contains(reason)),
            "{lines}: {problems:#?}"
        );
    }
}
