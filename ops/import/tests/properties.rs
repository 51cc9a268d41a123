//! Seeded property tests, and the fuzz bodies on mutated seeds.

#![expect(unreachable_pub, reason = "the bodies are public for the targets")]

#[path = "../fuzz/src/lib.rs"]
mod bodies;
#[path = "../../../proto/wire/fuzz/src/mutation.rs"]
mod mutation;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::keepalived::GATEWAY_CONF;
use crate::{note_subjects, ssr};

#[test]
fn mutated_sample_configs_import_or_fail_cleanly() {
    mutation::run_on_mutated_seeds("ssr", 2_000, bodies::ssr);
    mutation::run_on_mutated_seeds("keepalived", 2_000, bodies::keepalived);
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
