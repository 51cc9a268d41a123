//! Seeded property tests, and the fuzz bodies on mutated seeds.

#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../fuzz/src/lib.rs"]
mod bodies;
#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::keepalived::GATEWAY_CONF;
use crate::{fill_placeholders, note_subjects, pf, ssr, vyos};

#[test]
fn mutated_sample_configs_import_or_fail_cleanly() {
    mutation::run_on_mutated_seeds("ssr", 2_000, bodies::ssr);
    mutation::run_on_mutated_seeds("keepalived", 2_000, bodies::keepalived);
    mutation::run_on_mutated_seeds("opnsense", 300, bodies::opnsense);
    mutation::run_on_mutated_seeds("pfsense", 300, bodies::pfsense);
    mutation::run_on_mutated_seeds("vyos", 300, bodies::vyos);
}

#[test]
fn line_ends_and_a_byte_order_mark_do_not_change_the_result() {
    let check = |convert: fn(&str) -> Result<import::ImportResult, import::ImportError>,
                 text: &str| {
        for end in ["\r", "\r\n"] {
            assert_eq!(
                convert(&format!("\u{feff}{}", text.replace('\n', end))),
                Ok(convert(text).unwrap())
            );
        }
    };
    check(import::convert_keepalived, GATEWAY_CONF);
    check(import::convert_ssr, include_str!("../fuzz/seeds/ssr/pair"));
    check(import::convert_opnsense, pf::BROADBAND);
    check(import::convert_pfsense, pf::OFFICE);
    check(import::convert_vyos, vyos::ZONES);
    check(import::convert_vyos, vyos::INTERFACE_CHAINS);
}

fn without_descriptions(import: &import::ImportResult) -> Vec<&str> {
    import
        .configuration
        .lines()
        .filter(|it| !it.trim_start().starts_with("description "))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn an_unknown_keepalived_statement_is_reported(line in 8..38_u32, word in "x[a-z_]{1,12}") {
        let mut lines: Vec<_> = GATEWAY_CONF.lines().collect();
        lines.insert(usize::try_from(line).unwrap() - 1, &word);
        let import = import::convert_keepalived(&lines.join("\n")).unwrap();
        // The authentication block at line 15 is reported as a whole.
        let expected = if (16..=17).contains(&line) { 15 } else { line };
        prop_assert!(import.notes.iter().any(|it| it.source_line == Some(expected)));
    }

    #[test]
    fn unknown_statement_in_a_service_makes_it_invalid_until_reviewed(
        place in "(access-policy staff |transport tcp )?",
        statement in "x[a-z-]{1,12}( [a-z0-9]{1,5}){0,3}",
    ) {
        let import = ssr::import_with(&[&format!("service out {place}{statement}")]);
        prop_assert!(note_subjects(&import, import::NoteKind::NeedsValue).contains(&"authority service out enabled"));
    }

    #[test]
    fn description_with_special_characters_is_imported_unchanged(text in "[ -~]{1,40}") {
        let line = format!("description {}", config::quote(&text));
        let import = ssr::import_with(&[&format!("tenant staff {line}")]);
        prop_assert!(import.configuration.contains(&line));
        prop_assert!(config::parse(&import.configuration).is_ok());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(48) })]

    #[test]
    fn unknown_field_of_a_pf_rule_needs_a_decision(
        rule in 0..4_usize,
        place in "<rule>|<source>|<destination>",
        name in "z[a-z-]{1,12}",
        value in "[a-z0-9]{0,3}",
    ) {
        let old = pf::OFFICE.lines().filter(|it| it.contains("<type>pass") && !it.contains("disabled")).nth(rule).unwrap();
        let import = pf::office_with(old, &old.replace(&place, &format!("{place}<{name}>{value}</{name}>")));
        prop_assert!(import.notes.iter().any(|it| it.kind == import::NoteKind::NeedsValue && it.message.contains(&name)));
    }

    #[test]
    fn unknown_field_of_a_vyos_rule_needs_a_decision(
        rule in "firewall ipv4 (name SERVERS rule [123]|name PUBLIC rule [12]|forward filter rule 100)|nat (source|destination) rule 1",
        place in "(source |destination group |state )?",
        field in "z[a-z-]{1,12}( [a-z0-9]{1,5}){0,2}",
    ) {
        let import = vyos::zones_with(&[&format!("{rule} {place}{field}")]);
        prop_assert!(!import.is_valid());
    }

    #[test]
    fn description_of_a_pf_rule_stays_text(text in "([ -~\t\n\r\u{85}\u{202e}é]|\nexit\n|\"|SUPPLY: ){1,30}") {
        let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let import = pf::office_with(pf::LAN_RULE, &format!("<descr>a{escaped}</descr>").replace("SUPPLY", " SUPPLY"));
        let plain = pf::office_with(pf::LAN_RULE, "");
        prop_assert_eq!(without_descriptions(&import), without_descriptions(&plain));
        fill_placeholders(&import, &pf::OFFICE_DEVICES);
    }

    #[test]
    fn vyos_descriptions_and_unknown_words_stay_text(text in "([\\x00-\\x7f\u{9b}\u{202e}]|\nexit\n|\"|SUPPLY: ){1,30}") {
        let quoted = format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let source = format!("{}interfaces ethernet eth1 {{\ndescription {quoted}\n{quoted}\n}}", vyos::ZONES);
        let [import, plain] = [&source, vyos::ZONES].map(|it| import::convert_vyos(it).unwrap());
        prop_assert_eq!(without_descriptions(&import), without_descriptions(&plain));
        prop_assert!(import.is_valid());
        bodies::vyos(source.as_bytes());
    }
}
