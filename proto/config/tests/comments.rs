//! Comments stay with their entry through edits and merges.

use config::edit::{MergeSide, merge};
use config::secrets::{mask_secrets, unmask_secrets};
use config::{Candidate, parse, render};
use proptest::prelude::*;

use crate::merge_policy::edited;

const COMMENTED: &str = "# header\nconfig authority name a # the name\n\
    # Ticket 4711\nconfig authority firewall rule 10 destination 198.51.100.8\n\
    config authority firewall rule 10 action drop\n\
    config authority address-set x\n# two hosts\naddress 192.0.2.1 # first\naddress 192.0.2.2 # second\n# last\nexit # x\n# end\n";

/// The lines of the rendered `config`, without layout, joined by `|`.
fn lines(config: &Candidate) -> String {
    let text = render(config);
    let lines = text
        .lines()
        .map(|it| it.split_whitespace().collect::<Vec<_>>().join(" "));
    lines
        .filter(|it| !it.is_empty())
        .collect::<Vec<_>>()
        .join("|")
}

#[track_caller]
fn assert_has(config: &Candidate, parts: &[&str]) {
    let text = lines(config);
    assert!(parts.iter().all(|it| text.contains(it)), "{text}");
}

#[test]
fn comments_are_rendered_at_their_lines() {
    assert_eq!(
        lines(&parse(COMMENTED).unwrap()),
        "# header|config|authority|name a # the name|address-set x|name x|# two hosts|address 192.0.2.1 # first|\
         address 192.0.2.2 # second|# last|exit # x|firewall|# Ticket 4711|rule 10|number 10|\
         destination 198.51.100.8|action drop|exit|exit|exit|exit|# end"
    );
}

#[test]
fn comments_follow_their_entry_and_go_with_it() {
    let base = parse(COMMENTED).unwrap();
    for (edits, expected) in [
        ("name b", "name b # the name"),
        ("delete name;name b", "name b # the name"),
        (
            "delete firewall rule 10 destination",
            "# Ticket 4711|rule 10",
        ),
        ("firewall rule 5 action allow", "exit|# Ticket 4711|rule 10"),
        ("move firewall rule 10 to 20", "# Ticket 4711|rule 20"),
        (
            "move address-set x to y;delete address-set y;address-set y address 192.0.2.2",
            "name y|address 192.0.2.2 # second",
        ),
    ] {
        assert_has(&edited(&base, edits), &[expected, "# header", "# end"]);
    }
    assert!(
        !lines(&edited(
            &base,
            "delete firewall rule 10;firewall rule 20 action drop"
        ))
        .contains("Ticket")
    );
    assert!(!lines(&edited(&base, "delete address-set x address 192.0.2.2")).contains("second"));
}

#[test]
fn merge_keeps_the_comments_of_both_sides() {
    let base = parse(COMMENTED).unwrap();
    let ours = parse(
        &COMMENTED
            .replace("4711", "4712")
            .replace("# end", "# ours")
            .replace(" # first", ""),
    )
    .unwrap();
    let theirs = parse(&COMMENTED.replace("# end", "# theirs")).unwrap();
    let merged = merge(
        &base,
        &ours,
        &edited(&theirs, "move firewall rule 10 to 5"),
        MergeSide::Theirs,
    );
    assert_eq!(merged.conflicts, []);
    assert_has(
        &merged.candidate,
        &[
            "firewall|# Ticket 4712|rule 5",
            "# theirs|# ours",
            "192.0.2.1|",
        ],
    );

    let with_rule = |host: u8| {
        let rule = "config authority firewall rule 20";
        parse(&format!("{COMMENTED}\nconfig authority name a\n# host {host}\n{rule} source 192.0.2.{host}\n{rule} action drop\n")).unwrap()
    };
    let merged = merge(&base, &with_rule(1), &with_rule(2), MergeSide::Ours);
    assert_has(
        &merged.candidate,
        &["exit|# host 2|rule 20", "exit|# host 1|rule 21"],
    );
}

#[test]
fn masked_comments_are_restored_and_stay_masked() {
    let stored = "config authority name a # url https://example.net/ticket-one\n# the secret was old-one\nconfig authority security s key 1 secret new-one # of May\n";
    let shown = render(&edited(&parse(&mask_secrets(stored)).unwrap(), "name b"));
    let mut next = parse(&unmask_secrets(&shown, stored)).unwrap();
    assert!(next.restore_masked_comments(&parse(stored).unwrap()));
    assert_has(
        &next,
        &[
            "/ticket-one",
            "# the secret was old-one",
            "secret new-one # of May",
        ],
    );
    assert!(!mask_secrets(&render(&next)).contains("-one"));
}

#[test]
fn only_comments_and_settings_make_configurations_differ() {
    let base = parse(COMMENTED).unwrap();
    assert!(base.is_identical_to(&parse(&COMMENTED.replace('\n', "\n\n  ")).unwrap()));
    assert!(!base.is_identical_to(&parse(&COMMENTED.replace("second", "other")).unwrap()));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_comment_at_any_line_round_trips(comments in proptest::collection::vec((0..200_usize, any::<bool>(), "[^\n]{0,8}"), 1..20)) {
        let mut lines: Vec<_> = include_str!("../examples/office.conf").lines().map(str::to_owned).collect();
        let count = lines.len();
        for (index, (line, is_inline, text)) in comments.iter().enumerate() {
            let line = lines.get_mut(line % count).unwrap();
            *line = if *is_inline { format!("{line} #<{index}>{text}") } else { format!("#<{index}>{text}\n{line}") };
        }
        let config = parse(&lines.join("\n")).unwrap();
        let shown = render(&config);
        for index in 0..comments.len() {
            prop_assert_eq!(shown.matches(&format!("#<{index}>")).count(), 1);
        }
        prop_assert!(parse(&shown).unwrap().is_identical_to(&config));
    }
}
