//! Tests of edits, diffs and merges: printed edits apply, and no change is lost silently.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

use config::edit::{Edit, EditError, MergeSide, MoveTarget, Path, PathEnd, diff, merge};
use config::{Candidate, parse};
use proptest::prelude::*;

#[test]
fn diff_lists_edit_commands_with_their_impact() {
    let old = parse_candidate(&[
        "name a",
        "tenant x",
        "tenant y",
        "service s address 10.0.0.0/8",
        "service s scope public",
    ]);
    let new = parse_candidate(&[
        "name b",
        "tenant z",
        "tenant y",
        "service s address 10.1.0.0/16",
        "security k key 1 secret word",
    ]);
    let lines: Vec<_> = diff(&old, &new)
        .iter()
        .map(|it| format!("{} ({})", it.edit, it.impact))
        .collect();
    let expected = [
        "config authority name b (none)",
        "delete config authority tenant x (none)",
        "config authority tenant z (none)",
        "move config authority tenant y last (none)",
        "delete config authority service s scope (flow)",
        "delete config authority service s address 10.0.0.0/8 (flow)",
        "config authority service s address 10.1.0.0/16 (flow)",
        "config authority security k key 1 secret (hidden) (none)",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn copy_duplicates_a_whole_entry_and_never_overwrites() {
    let mut both = parse_candidate(&["service s transport tcp port-range 80 end-port 90"]);
    both.copy_entry(&path_under_authority("service s"), vec!["t".into()])
        .unwrap();
    let expected =
        ["s", "t"].map(|name| format!("service {name} transport tcp port-range 80 end-port 90"));
    assert_eq!(both, parse_candidate(&expected));
    let again = both.copy_entry(&path_under_authority("service s"), vec!["t".into()]);
    assert_eq!(
        again,
        Err(EditError::Present("config authority service t".into()))
    );
}

#[test]
fn move_edit_places_an_entry_at_the_requested_list_position() {
    let key = |key: &str| vec![key.to_owned()];
    for (target, order) in [
        (MoveTarget::First, "bac"),
        (MoveTarget::Last, "acb"),
        (MoveTarget::Before(key("a")), "bac"),
        (MoveTarget::After(key("c")), "acb"),
        (MoveTarget::After(key("b")), "abc"),
    ] {
        let tenants = |order: &str| {
            parse_candidate(
                &order
                    .chars()
                    .map(|it| format!("tenant {it}"))
                    .collect::<Vec<_>>(),
            )
        };
        let mut list = tenants("abc");
        list.apply(&Edit::Move(path_under_authority("tenant b"), target))
            .unwrap();
        assert_eq!(list, tenants(order));
    }
}

#[test]
fn edit_of_a_missing_entry_fails_and_changes_nothing() {
    let mut one = parse_candidate(&["tenant a"]);
    assert!(
        one.apply(&Edit::Delete(path_under_authority(
            "service s transport tcp"
        )))
        .is_err()
    );
    assert!(
        one.apply(&Edit::Move(
            path_under_authority("tenant a"),
            MoveTarget::After(vec!["b".into()])
        ))
        .is_err()
    );
    assert_eq!(one, parse_candidate(&["tenant a"]));
}

#[test]
fn changes_to_different_paths_merge_without_conflict() {
    let base = parse_candidate(&["name a", "tenant x"]);
    let merged = merge(
        &base,
        &parse_candidate(&["name b", "tenant x"]),
        &parse_candidate(&["name a", "tenant y"]),
        MergeSide::Theirs,
    );
    assert_eq!(
        (merged.candidate, merged.conflicts),
        (parse_candidate(&["name b", "tenant y"]), Vec::new())
    );
}

#[test]
fn merge_conflict_lists_all_three_versions_and_keeps_the_preferred_block() {
    let base = parse_candidate(&["name a", "service s address 10.0.0.0/8"]);
    let ours = parse_candidate(&[
        "name b",
        "service s address 10.0.0.0/8",
        "service s scope public",
    ]);
    let theirs = parse_candidate(&["name c"]);
    let merged = merge(&base, &ours, &theirs, MergeSide::Ours);
    let rows = merged
        .conflicts
        .iter()
        .map(|it| format!("{}: {} {} {}", it.path, it.base, it.ours, it.theirs));
    let expected = [
        "config authority name: a b c",
        "config authority service s: (there) (changed) (deleted)",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    assert_eq!(merged.candidate, ours);
    assert_eq!(
        merge(&base, &ours, &theirs, MergeSide::Theirs).candidate,
        theirs
    );
}

#[test]
fn different_reorderings_of_a_list_conflict_and_the_preferred_order_is_kept() {
    let with = |names: &str| {
        parse_candidate(
            &names
                .chars()
                .map(|it| format!("tenant {it}"))
                .collect::<Vec<_>>(),
        )
    };
    let (base, ours, theirs) = (with("abc"), with("bca"), with("cba"));
    let merged = merge(&base, &ours, &theirs, MergeSide::Ours);
    let rows = merged
        .conflicts
        .iter()
        .map(|it| [&it.path, &it.base, &it.ours, &it.theirs]);
    let expected = [
        "config authority tenant (order)",
        "a, b, c",
        "b, c, a",
        "c, b, a",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), [expected]);
    assert_eq!(merged.candidate, ours);
    assert_eq!(
        merge(&base, &ours, &theirs, MergeSide::Theirs).candidate,
        theirs
    );
    for theirs in ["bca", "abcd"] {
        assert_eq!(
            merge(&base, &ours, &with(theirs), MergeSide::Ours).conflicts,
            []
        );
    }
}

#[test]
fn merge_keeps_our_value_order_in_a_block_that_the_other_side_deleted() {
    let with = |lines: [&str; 3]| parse_candidate(&lines.map(|line| format!("service s {line}")));
    let base = with(["enabled true", "address 10.1.0.0/16", "address 10.2.0.0/16"]);
    let ours = with([
        "enabled false",
        "address 10.2.0.0/16",
        "address 10.1.0.0/16",
    ]);
    let mut theirs = base.clone();
    theirs
        .apply(&Edit::Delete(path_under_authority("service s")))
        .unwrap();
    assert_eq!(
        merge(&base, &ours, &theirs, MergeSide::Ours).candidate,
        ours
    );
}

#[test]
fn copying_an_entry_omits_masked_secrets() {
    let mut users = parse_candidate(&["access-management user ann password-hash (hidden)"]);
    users
        .copy_entry(
            &path_under_authority("access-management user ann"),
            vec!["bob".into()],
        )
        .unwrap();
    assert_eq!(
        users,
        parse_candidate(&[
            "access-management user ann password-hash (hidden)",
            "access-management user bob"
        ])
    );
}

#[test]
fn edit_is_within_a_config_path_only_if_whole_segments_match() {
    let edit = Edit::Delete(path_under_authority("tenant lan"));
    assert!(edit.is_within("/authority/tenant") && edit.is_within("/authority/tenant/lan"));
    assert!(
        !edit.is_within("/authority/tenant/la") && !edit.is_within("/authority/tenant/lan/member")
    );
}

proptest! {
    #[test]
    fn applying_a_diff_to_the_old_candidate_yields_the_new_one(old in arb_candidate(), new in arb_candidate()) {
        let mut made = old.clone();
        for change in diff(&old, &new) {
            prop_assert_eq!(made.apply(&change.edit), Ok(()));
        }
        prop_assert_eq!(made, new);
    }

    #[test]
    fn merge_with_an_unchanged_side_yields_the_changed_side(base in arb_candidate(), changed in arb_candidate()) {
        for (ours, theirs) in [(&changed, &base), (&base, &changed)] {
            let merged = merge(&base, ours, theirs, MergeSide::Theirs);
            prop_assert_eq!((&merged.candidate, merged.conflicts), (&changed, Vec::new()));
        }
    }

    #[test]
    fn merge_conflicts_are_symmetric(base in arb_candidate(), one in arb_candidate(), other in arb_candidate()) {
        let places = |ours, theirs| merge(&base, ours, theirs, MergeSide::Ours).conflicts.into_iter().map(|it| it.path).collect::<Vec<_>>();
        prop_assert_eq!(places(&one, &other), places(&other, &one));
    }
}

/// Generates candidates from few names and values, so that any two overlap a lot.
fn arb_candidate() -> impl Strategy<Value = Candidate> {
    let line = (0..5, 0..3, 1..4).prop_map(|(form, name, value)| match form {
        0 => format!("tenant t{name}"),
        1 => format!("service s{name} address 10.{value}.0.0/16"),
        2 => format!("service s{name} transport tcp port-range {value}"),
        3 => format!("session-type t{name} timeout {value}000"),
        _ => format!("name n{value}"),
    });
    proptest::collection::vec(line, 0..12).prop_map(|lines| {
        let mut candidate = Candidate::default();
        for line in lines {
            let words = tokens_under_authority(&line);
            let reach = Path::default().resolve_words(&words).unwrap();
            let edit = match (reach.final_item, words.last()) {
                (PathEnd::Leaf(leaf), Some(value)) => Edit::Set(reach.path, leaf, value.clone()),
                _ => Edit::Create(reach.path),
            };
            candidate.apply(&edit).unwrap();
        }
        candidate
    })
}

fn tokens_under_authority(line: &str) -> Vec<String> {
    format!("authority {line}")
        .split(' ')
        .map(str::to_owned)
        .collect()
}

fn path_under_authority(line: &str) -> Path {
    Path::default()
        .resolve_words(&tokens_under_authority(line))
        .unwrap()
        .path
}

fn parse_candidate(lines: &[impl AsRef<str>]) -> Candidate {
    let lines = lines
        .iter()
        .map(|line| ["config authority ", line.as_ref(), "\n"].concat());
    parse(&lines.collect::<String>()).unwrap()
}
