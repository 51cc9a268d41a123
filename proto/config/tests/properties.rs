//! Property tests over arbitrary text and trees.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use config::schema::{Branch, CONFIG, Item};
use config::{parse, render};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

/// Generates leaf values: plausible ones, both valid and invalid, and arbitrary strings.
fn arb_leaf_value() -> impl Strategy<Value = String> {
    prop_oneof![
        select(vec![
            "lan",
            "a",
            "b",
            "true",
            "false",
            "0",
            "10",
            "255",
            "192.0.2.1",
            "192.0.2.0/24",
            "::1",
            "tcp",
            "default-instance",
            "exit",
            "config",
            "02:00:00:00:00:01",
            "65536",
            "fe80::1",
            "2001:db8::/32",
        ])
        .prop_map(str::to_owned),
        "[a-z0-9./:-]{1,8}",
        "\\PC{0,6}",
        any::<String>(),
    ]
}

fn quoted(word: &str) -> String {
    let mut out = String::from("\"");
    for c in word.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Builds a configuration line that descends the schema, choosing each child by the next of `choices`, until it reaches
/// a leaf.
fn random_config_line(choices: &[Index], values: &[String]) -> String {
    let mut words = String::from("config");
    let mut values = values.iter().cycle().map(|value| quoted(value));
    let mut branch: &'static Branch = &CONFIG;
    for turn in choices {
        if branch.items.is_empty() {
            break;
        }
        match turn.get(branch.items) {
            Item::Leaf(leaf) => {
                return format!("{words} {} {}", leaf.name, values.next().unwrap());
            }
            Item::Branch(next) => {
                words.push(' ');
                words.push_str(next.name);
                for _ in next.keys {
                    words.push(' ');
                    words.push_str(&values.next().unwrap());
                }
                branch = next;
            }
        }
    }
    // The path reached no leaf, so close the block that it opened.
    format!("{words}\nexit")
}

/// Generates configuration text that parses, by dropping each line that conflicts with earlier ones.
fn arb_config_text() -> impl Strategy<Value = String> {
    let lines = (vec(any::<Index>(), 1..10), vec(arb_leaf_value(), 1..6));
    vec(
        lines.prop_map(|(turns, values)| random_config_line(&turns, &values)),
        0..25,
    )
    .prop_map(|lines| {
        lines.iter().fold(String::new(), |kept, line| {
            let more = format!("{kept}{line}\n");
            if parse(&more).is_ok() { more } else { kept }
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_candidate_round_trips_through_render_and_parse(text in arb_config_text()) {
        let candidate = parse(&text).unwrap();
        let shown = render(&candidate);
        prop_assert_eq!(parse(&shown).unwrap(), candidate, "{}", shown);
    }

    #[test]
    fn any_tree_is_validated_without_a_panic_and_is_valid_or_has_an_error(text in arb_config_text()) {
        match parse(&text).unwrap().validate() {
            Ok(valid) => prop_assert!(valid.warnings().iter().all(|problem| !problem.is_error())),
            Err(problems) => prop_assert!(problems.iter().any(config::Problem::is_error)),
        }
    }

    #[test]
    fn any_text_is_read_without_a_panic_and_refused_with_a_reason(text in any::<String>()) {
        if let Err(problems) = parse(&text) {
            prop_assert!(problems.iter().all(|problem| !problem.reason.is_empty()));
            prop_assert!(!problems.is_empty());
        }
    }

    #[test]
    fn keywords_in_any_order_parse_without_a_panic(
        words in vec(select(vec![
            "config", "configure", "authority", "router", "pair", "node", "a", "exit", "\n", "\n    ", "#",
            "\"", "device-interface", "vrrp", "vrid", "10", "name", "address", "tenant", "next-hop",
            "service-route", "static-route", "routing", "default-instance", "member",
        ]), 0..60)
    ) {
        let text = words.join(" ");
        if let Ok(candidate) = parse(&text) {
            prop_assert_eq!(parse(&render(&candidate)).unwrap(), candidate);
        }
    }

    #[test]
    fn any_text_is_read_as_node_toml_without_a_panic(text in any::<String>()) {
        let _ = config::bootstrap::read(&text);
    }

    #[test]
    fn node_toml_with_one_line_changed_is_parsed_without_a_panic(
        line in any::<Index>(),
        replacement in prop_oneof![Just(String::new()), "[a-z-]{1,10} = (1|true|\"\"|\"x\"|\\[\\]|\\[1\\]|\\{\\})"]
    ) {
        let sample = include_str!("../examples/node.toml");
        let mut lines: Vec<&str> = sample.lines().collect();
        let index = line.index(lines.len());
        lines.splice(index..=index, [replacement.as_str()]);
        if let Err(problems) = config::bootstrap::read(&lines.join("\n")) {
            prop_assert!(!problems.is_empty());
        }
    }
}
