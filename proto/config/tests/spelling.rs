//! Tests that alternative spellings of a setting mean the same in files and edits, and are stored in a form that every
//! member can read.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::fmt::Write as _;

use config::edit::Edit;
use config::schema::{Item, walk};
use config::secrets::{mask_secrets, unmask_secrets};
use config::{Candidate, parse, render, shrink_to_fit};
use proptest::prelude::*;
use types::MAX_CONFIGURATION_BYTES;

const SITE_CONF: &str = include_str!("../examples/site.conf");

fn expand_config_line_shorthand(line: &str) -> String {
    let interface = "router r node a device-interface d network-interface n";
    format!("config authority {}\n", line.replace('$', interface))
}

fn candidate_from_edit(line: &str) -> Candidate {
    let mut candidate = Candidate::default();
    candidate.apply(&Edit::read(line).unwrap()).unwrap();
    candidate
}

#[test]
fn alternative_spellings_parse_like_the_standard_ones() {
    for (typed, standard) in [
        ("SERVICE Web Enabled true", "service Web enabled true"),
        ("service s enabled True", "service s enabled true"),
        ("service s enabled no", "service s enabled false"),
        ("service s transport ICMPv6", "service s transport icmp"),
        (
            "service s access-policy Lan permission ALLOW",
            "service s access-policy Lan permission allow",
        ),
        (
            "service s transport TCP port-range 80-90",
            "service s transport tcp port-range 80 end-port 90",
        ),
        (
            "$ address 2001:db8::1/64",
            "$ address 2001:db8::1 prefix-length 64",
        ),
        (
            "session-type t timeout 1.5 s",
            "session-type t timeout 1500",
        ),
        (
            "session-type t timeout 5min",
            "session-type t timeout 300000",
        ),
    ] {
        let (typed, standard) = (
            expand_config_line_shorthand(typed),
            expand_config_line_shorthand(standard),
        );
        let expected = parse(&standard).unwrap();
        assert_eq!(parse(&typed).unwrap(), expected, "{typed}");
        assert_eq!(candidate_from_edit(&typed), expected, "{typed}");
        assert_eq!(shrink_to_fit(typed.clone()), typed);
    }
}

#[test]
fn numeric_leaves_accept_a_unit_suffix_and_name_it_in_errors() {
    for place in walk() {
        if let Item::Leaf(leaf) = place.item
            && !leaf.unit.is_empty()
        {
            assert_eq!(
                leaf.standard_spelling(&format!("85{}", leaf.unit)),
                "85",
                "{}",
                place.path
            );
            let fault = leaf.check("many").unwrap_err();
            assert!(fault.next_step.ends_with(&format!("(in {})", leaf.unit)));
        }
    }
}

#[test]
fn inexact_durations_and_contradictory_port_ranges_are_rejected() {
    for value in ["1500.5ms", "2000 KiB", "99999999999999999d"] {
        assert!(
            Edit::read(&expand_config_line_shorthand(&format!(
                "session-type t timeout {value}"
            )))
            .is_err()
        );
    }
    let range = |ports: &str| {
        expand_config_line_shorthand(&format!("service s transport tcp port-range {ports}"))
    };
    assert!(parse(&[range("80-90"), range("80-95")].concat()).is_err());
    let delete = |ports: &str| Edit::read(&format!("delete {}", range(ports))).unwrap();
    let mut candidate = candidate_from_edit(&range("80-90"));
    assert!(candidate.apply(&delete("80-95")).is_err());
    candidate.apply(&delete("80-90")).unwrap();
}

#[test]
fn secret_is_redacted_regardless_of_keyword_case() {
    let text = expand_config_line_shorthand("security s key 1 SECRET hunter2");
    assert!(!mask_secrets(&text).contains("hunter2"));
    assert_eq!(unmask_secrets(&mask_secrets(&text), &text), text);
}

#[test]
fn cr_only_line_endings_are_reported_as_such() {
    let problems = config::check(&SITE_CONF.replace('\n', "\r")).unwrap_err();
    assert!(matches!(problems.as_slice(), [only] if only.reason.contains("CR")));
}

#[test]
fn node_toml_errors_identify_invisible_characters() {
    for (text, cause) in [("a = 1\rb = 2\r", "CR"), ("a\u{a0}= 1\n", "no-break space")] {
        let problems = config::bootstrap::read(text).unwrap_err();
        assert!(
            problems.iter().any(|it| it.suggested_fix.contains(cause)),
            "{problems:?}"
        );
    }
}

#[test]
fn configuration_within_the_size_limit_stays_within_it_when_rendered() {
    let mut text = format!("{SITE_CONF}config authority service large\n");
    for host in 0..0xffff {
        writeln!(
            text,
            "address 2001:0db8:0000:0000:0000:0000:0000:{host:04x}/128"
        )
        .unwrap();
    }
    text.push_str("exit\n");
    let candidate = parse(&text).unwrap();
    assert!(
        candidate
            .render_at(&config::edit::Path::default())
            .unwrap()
            .len()
            > MAX_CONFIGURATION_BYTES
    );
    let rendered = render(&candidate);
    assert!(rendered.len() <= text.len());
    assert!(parse(&rendered).is_ok_and(|it| it == candidate));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn normalization_is_idempotent_and_keeps_valid_values(text in "[0-9.]{0,4} ?(s|ms|M|h|%|KiB|True|no|tcp|é)?") {
        for place in walk() {
            let Item::Leaf(leaf) = place.item else { continue };
            let standard = leaf.standard_spelling(&text).into_owned();
            prop_assert!(standard == text || leaf.check(&text).is_err(), "{}", place.path);
            prop_assert!(leaf.standard_spelling(&standard) == standard, "{}", place.path);
        }
    }
}

#[test]
fn address_range_in_an_access_policy_is_not_taken_for_a_tenant() {
    for range in ["192.0.2.10-192.0.2.20", "lan@2001:db8::1-2001:db8::9"] {
        let text = format!("{SITE_CONF}config authority service internet access-policy {range}\n");
        let problems = format!("{:?}", config::check(&text).unwrap_err());
        assert!(
            problems.contains("address range") && !problems.contains("no tenant"),
            "{problems}"
        );
    }
}
