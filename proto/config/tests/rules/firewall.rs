//! Validation of firewall rules, assertions, and address and port sets.

use config::valid::RuleAction;

use super::support::TestConfig;

fn site_with(lines: &[&str]) -> TestConfig {
    let add = |site: TestConfig, line: &&str| site.with_line(&format!("authority {line}"));
    lines.iter().fold(TestConfig::baseline(), add)
}

#[test]
fn firewall_rules_are_sorted_by_number() {
    let site = site_with(&[
        "firewall rule 100 action drop",
        "firewall rule 9 action allow",
        "firewall rule 20 action reject",
        "firewall rule 15 action drop",
        "firewall rule 15 enabled false",
    ]);
    let valid = site.assert_valid();
    let rules = valid.authority().firewall.rules.iter();
    assert_eq!(
        rules.map(|it| (it.number, it.action)).collect::<Vec<_>>(),
        [
            (9, RuleAction::Allow),
            (20, RuleAction::Reject),
            (100, RuleAction::Drop)
        ]
    );
    let text = config::render(&site.candidate());
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        ["rule 9", "rule 15", "rule 20", "rule 100"]
            .map(|it| words.find(it).unwrap())
            .is_sorted()
    );
    assert_eq!(config::parse(&text).unwrap(), site.candidate());
}

#[test]
fn rule_number_with_a_leading_zero_is_rejected() {
    site_with(&[
        "firewall rule 10 action drop",
        "firewall rule 010 action allow",
    ])
    .assert_errors(&[("authority firewall rule 010", "leading zero")]);
}

#[test]
fn rule_with_an_unknown_tenant_interface_or_set_is_rejected() {
    for (leaf, value, what) in [
        ("tenant", "!guest", "tenant"),
        ("ingress-interface", "dmz", "network-interface"),
        ("egress-interface", "!dmz", "network-interface"),
        ("source", "any", "address-set"),
        ("destination", "subnet:dmz", "network-interface"),
        ("destination-port", "web", "port-set"),
    ] {
        let line = format!("firewall rule 1 {leaf} {value}");
        site_with(&["firewall rule 1 action drop", &line])
            .assert_errors(&[(&format!("authority firewall rule 1 {leaf}"), what)]);
    }
}

#[test]
fn address_and_port_sets_may_nest_but_not_in_a_cycle() {
    let nested = [
        "address-set one address two",
        "address-set two address 192.0.2.5-192.0.2.9",
        "address-set two address subnet:lan",
        "port-set web port 8000-8080",
    ];
    site_with(&nested).assert_valid();
    site_with(&nested)
        .with_line("authority address-set two address one")
        .assert_errors(&[
            ("authority address-set one", "contain each other"),
            ("authority address-set two", "contain each other"),
        ]);
    site_with(&["port-set web port web"])
        .assert_errors(&[("authority port-set web", "contain each other")]);
    site_with(&["port-set 80 port 443"])
        .assert_errors(&[("authority port-set 80", "start with a letter")]);
    site_with(&["address-set one address !192.0.2.1"])
        .assert_errors(&[("authority address-set one address", "not an address")]);
}

#[test]
fn contradictory_firewall_rule_settings_are_rejected() {
    let rule = |lines: &[&str]| {
        let add = |site: TestConfig, line: &&str| {
            site.with_line(&format!("authority firewall rule 1 {line}"))
        };
        lines
            .iter()
            .fold(site_with(&["firewall rule 1 action drop"]), add)
    };
    let path = "authority firewall rule 1";
    rule(&["protocol tcp", "protocol icmp", "destination-port 22"])
        .assert_errors(&[(&format!("{path} protocol"), "by port")]);
    rule(&["protocol udp", "icmp-type echo-request"])
        .assert_errors(&[(&format!("{path} protocol"), "icmp-type")]);
    rule(&["source-port 53", "icmp-type 8"]).assert_errors(&[(path, "no protocol has both")]);
    for (line, leaf) in [
        ("rate-limit-per source", "rate-limit-per"),
        ("icmp-type time-exceeded", "icmp-type"),
    ] {
        rule(&[line]).assert_errors(&[(&format!("{path} {leaf}"), "it has no effect")]);
    }
    rule(&["rate-limit 5"]).assert_errors(&[(&format!("{path} rate-limit"), "only an allow rule")]);
    rule(&["source router"]).assert_valid();
    rule(&["protocol !udp", "destination-port !22"]).assert_valid();
}
