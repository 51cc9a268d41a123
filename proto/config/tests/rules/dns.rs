//! Rules for the DNS forwarder's domains and static records.

use config::valid::{DnsDomain, DnsRecord};

use super::support::TestConfig;

/// The baseline site with a DNS forwarder, and `lines` below the router's `dns`.
fn dns_site(lines: &str) -> TestConfig {
    let mut site = TestConfig::baseline().with_line("R dns server 203.0.113.53");
    for node in ["A", "B"] {
        let lan = "device-interface lan network-interface lan";
        site = site.with_line(&format!("{node} {lan} dns-forwarder true"));
    }
    let lines = lines.split("; ");
    lines.fold(site, |site, line| site.with_line(&format!("R dns {line}")))
}

#[test]
fn conflicting_dns_names_are_rejected() {
    let long_text = format!("record a.example text {}", "é".repeat(128));
    for (lines, reason) in [
        ("domain a.example server 192.0.2.1", "another host"),
        (
            "domain a.example server 192.0.2.9; domain a.example local true",
            "also has a server",
        ),
        (
            "domain a.example local true; domain A.example. local true",
            "same name",
        ),
        ("domain a/b local true", "not a DNS name"),
        ("record a.example description x", "is empty"),
        ("record 60 address 192.0.2.9", "is a number"),
        ("record a.example alias-of 60", "is a number"),
        ("record a.example alias-of a.example", "an alias too"),
        (
            "record a.example alias-of b.example; record a.example text x",
            "no other record",
        ),
        (&long_text, "255 bytes"),
    ] {
        let problems = dns_site(lines).validate().unwrap_err();
        let mut errors = problems.iter().filter(|it| it.is_error());
        assert!(
            errors.all(|it| it.reason.contains(reason)),
            "{lines}: {problems:?}"
        );
    }
}

#[test]
fn dns_records_and_domains_without_an_effect_cause_a_warning() {
    dns_site("record a.example alias-of b.example")
        .assert_warnings(&[(" dns record a.example alias-of", "does not look up")]);
    TestConfig::baseline()
        .with_line("R dns domain a.example local true")
        .assert_warnings(&[(" dns domain a.example", "no interface has a DNS forwarder")]);
}

#[test]
fn names_are_canonical_and_the_longest_domain_applies() {
    let lines = "domain A.example. local true; domain b.a.example local false; \
                 record NAS.a.example address 192.0.2.9; record w.a.example alias-of Nas.A.example.";
    let valid = dns_site(lines).assert_valid();
    let names = &valid.routers()[0].dns;
    assert_eq!(
        names.records["w.a.example"],
        [DnsRecord::AliasOf("nas.a.example".into())]
    );
    assert_eq!(
        names.longest_matching_domain("x.a.example"),
        Some(&DnsDomain::Local)
    );
    assert_eq!(
        names.longest_matching_domain("x.b.a.example"),
        Some(&DnsDomain::Upstream)
    );
    assert_eq!(names.longest_matching_domain("xa.example"), None);
}
