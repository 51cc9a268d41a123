//! Tests of the configuration grammar: block and one-line forms, error positions, and round trips through `render`.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use config::{Candidate, Problem, parse, render};

const EXAMPLE_SITE_CONF: &str = include_str!("../examples/site.conf");

fn parse_candidate(text: &str) -> Candidate {
    parse(text).unwrap()
}

/// Parses invalid `text`, and formats each problem as `line:column path [value] reason -> fix`.
fn parse_errors(text: &str) -> Vec<String> {
    let show = |problem: Problem| {
        let at = problem.at.map_or("?".to_owned(), |at| at.to_string());
        let value = problem.value.unwrap_or_default();
        format!(
            "{at} {} [{value}] {} -> {}",
            problem.path, problem.reason, problem.suggested_fix
        )
    };
    parse(text).unwrap_err().into_iter().map(show).collect()
}

#[test]
fn block_form_and_one_line_form_mean_the_same() {
    let block = parse_candidate(
        "config\n  authority\n    name example\n    router pair\n      node a\n        \
         session-setup-scaling true\n      exit\n    exit\n  exit\nexit\n",
    );
    let lines = parse_candidate(
        "config authority router pair node a session-setup-scaling true\n\
         configure authority name example\n",
    );
    assert_eq!(block, lines);
}

#[test]
fn empty_entry_in_one_line_form_needs_no_exit() {
    let lines = parse_candidate(
        "config authority tenant lan\nconfig authority name example\nconfig authority tenant guest\n",
    );
    let blocks = parse_candidate(
        "config\n  authority\n    tenant lan\n    exit\n    name example\n    tenant guest\n    exit\n  exit\nexit\n",
    );
    assert_eq!(lines, blocks);
}

#[test]
fn one_line_can_open_a_block_several_levels_down() {
    let short = parse_candidate(
        "config authority router pair node a\n  device-interface lan vrrp\n    vrid 10\n  exit\nexit\n",
    );
    let long =
        parse_candidate("config authority router pair node a device-interface lan vrrp vrid 10");
    assert_eq!(short, long);
}

#[test]
fn sample_round_trips_through_render_and_parse() {
    let site = parse_candidate(EXAMPLE_SITE_CONF);
    let shown = render(&site);
    assert_eq!(parse_candidate(&shown), site);
    assert_eq!(render(&parse_candidate(&shown)), shown);
}

#[test]
fn render_repeats_list_keys_inside_their_block() {
    let shown = render(&parse_candidate(
        "config authority router pair redundancy-group g member a lan node a",
    ));
    assert_eq!(
        shown,
        "config\n\n    authority\n\n        router  pair\n            name  pair\n\n            \
         redundancy-group  g\n                name  g\n\n                member  a lan\n\
         \x20                   node  a\n                    device-id  lan\n                exit\n\
         \x20           exit\n        exit\n    exit\nexit\n"
    );
}

#[test]
fn comments_and_quoted_values_are_parsed() {
    let plain = parse_candidate("config authority name example");
    assert_eq!(
        parse_candidate("# a site\n\nconfig authority name \"example\" # its name\r\n"),
        plain
    );
    let odd = parse_candidate(r#"config authority name "a \"b\" \\ # c""#);
    assert_eq!(parse_candidate(&render(&odd)), odd);
    assert!(render(&odd).contains(r#"name  "a \"b\" \\ # c""#));
}

#[test]
fn unknown_keyword_is_reported_with_position_and_suggestion() {
    let found = parse_errors(
        "config\n    authority\n        router pair\n            node a\n                \
         device-interface lan\n                    vrrp\n                        vird 10\n\
         \x20                   exit\n                exit\n            exit\n        exit\n    \
         exit\nexit\n",
    );
    assert_eq!(
        found,
        [
            "7:25 authority router pair node a device-interface lan vrrp [vird] \
          unknown keyword -> did you mean vrid?"
        ]
    );
}

#[test]
fn misplaced_keyword_error_names_the_right_block() {
    assert_eq!(
        parse_errors("config authority router pair vrid 10"),
        [
            "1:30 authority router pair [vrid] unknown keyword -> it belongs in authority \
          router <name> node <name> device-interface <name> vrrp; is an exit missing or too many?"
        ]
    );
    assert_eq!(
        parse_errors("config authority router pair node a device-interface lan vrrp banana 10"),
        [
            "1:63 authority router pair node a device-interface lan vrrp [banana] unknown keyword -> known here: enabled, vrid, vlan, priority, advertisement-interval, preempt, \
          use-physical-address, max-garp-interval, use-uptime-tiebreaker, accept-mode, unicast-peer, other-router"
        ]
    );
}

#[test]
fn invalid_block_causes_one_error_and_parsing_continues() {
    let found = parse_errors(
        "config\n  authority\n    tenannt lan\n      security x\n      member y\n        address 1\n\
         \x20     exit\n    exit\n    naem example\n  exit\nexit\n",
    );
    assert_eq!(found.len(), 2, "{found:#?}");
    assert!(
        found[0].starts_with("3:5 authority [tenannt]"),
        "{found:#?}"
    );
    assert!(found[1].starts_with("9:5 authority [naem]"), "{found:#?}");
}

#[test]
fn truncated_file_is_rejected() {
    let whole = EXAMPLE_SITE_CONF.trim_end();
    let cut = whole.strip_suffix("exit").unwrap();
    assert_eq!(
        parse_errors(cut),
        [
            "3:1 config [] the file ends before its exit -> add the missing exit; is the file complete?"
        ]
    );
}

#[test]
fn conflicting_values_for_one_leaf_or_key_are_rejected() {
    assert_eq!(
        parse_errors("config authority name one\nconfig authority name two\n"),
        [
            "2:23 authority name [two] it is already one at 1:23, and takes one value -> keep one of \
          the two lines"
        ]
    );
    assert_eq!(
        parse_errors("config authority tenant lan name wan"),
        [
            "1:34 authority tenant lan name [wan] it is not lan, the name of this block -> type lan, \
          or leave the line out"
        ]
    );
    parse_candidate("config authority name one\nconfig authority name one\n");
}

#[test]
fn malformed_lines_are_rejected_with_one_error_each() {
    for (text, expected) in [
        (
            "config authority name",
            "1:18 authority name [] no value follows it",
        ),
        (
            "config authority name a b",
            "1:25 authority name [b] it takes one value on a line",
        ),
        (
            "config authority tenant",
            "1:18 authority tenant [] its name is missing",
        ),
        (
            "config authority router p redundancy-group g member a",
            "1:46 authority router p redundancy-group g member [] its device-id is missing",
        ),
        ("exit", "1:1 config [exit] there is no open block"),
        (
            "authority name x",
            "1:1 config [authority] a configuration starts with config",
        ),
        (
            "config\nexit now",
            "2:6 config [now] nothing can follow exit",
        ),
        (
            "config authority name \"x",
            "1:23 quoted word [] the quoted word has no closing quote",
        ),
        (
            "config authority name \"x\"y",
            "1:23 quoted word [] text directly follows the closing quote",
        ),
        (
            r#"config authority name "\q""#,
            "1:23 quoted word [] 'q' cannot follow a backslash",
        ),
    ] {
        let found = parse_errors(text);
        assert!(
            found.len() == 1 && found[0].starts_with(expected),
            "{text}: {found:#?}"
        );
    }
}

#[test]
fn error_columns_count_characters_not_bytes() {
    assert_eq!(
        parse_errors("config authority name \"äöü\" x")[0]
            .split(' ')
            .next(),
        Some("1:29")
    );
}

#[test]
fn a_misspelt_word_does_not_hide_a_value_that_is_out_of_range() {
    let text = include_str!("../examples/site.conf")
        .replacen("tenant  lan", "tennant  lan", 1)
        .replacen("priority  110", "priority  900", 1);
    let problems = config::check(&text).unwrap_err();
    let values: Vec<_> = problems
        .iter()
        .filter_map(|problem| problem.value.as_deref())
        .collect();
    assert!(values.contains(&"tennant"), "{problems:#?}");
    assert!(values.contains(&"900"), "{problems:#?}");
}
