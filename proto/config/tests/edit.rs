//! Tests of edits, diffs and merges: printed edits apply, and no change is lost silently.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

use config::edit::{Edit, EditError, End, MoveTarget, Path, Side, diff, merge};
use config::{Candidate, parse};
use proptest::prelude::*;

#[test]
fn a_difference_is_told_in_the_lines_that_make_it() {
    let old = candidate(&[
        "name a",
        "tenant x",
        "tenant y",
        "service s address 10.0.0.0/8",
        "service s scope public",
    ]);
    let new = candidate(&[
        "name b",
        "tenant z",
        "tenant y",
        "service s address 10.1.0.0/16",
        "security k key 1 secret word",
    ]);
    let lines: Vec<_> = diff(&old, &new)
        .iter()
        .map(|it| format!("{} ({})", it.edit, it.disturbs))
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
fn an_entry_is_copied_with_all_in_it_and_over_no_other() {
    let mut both = candidate(&["service s transport tcp port-range 80 end-port 90"]);
    both.copy(&path("service s"), vec!["t".into()]).unwrap();
    let expected =
        ["s", "t"].map(|name| format!("service {name} transport tcp port-range 80 end-port 90"));
    assert_eq!(both, candidate(&expected));
    let again = both.copy(&path("service s"), vec!["t".into()]);
    assert_eq!(
        again,
        Err(EditError::Present("config authority service t".into()))
    );
}

#[test]
fn an_entry_moves_within_its_list() {
    let key = |key: &str| vec![key.to_owned()];
    for (whither, order) in [
        (MoveTarget::First, "bac"),
        (MoveTarget::Last, "acb"),
        (MoveTarget::Before(key("a")), "bac"),
        (MoveTarget::After(key("c")), "acb"),
        (MoveTarget::After(key("b")), "abc"),
    ] {
        let tenants = |order: &str| {
            candidate(
                &order
                    .chars()
                    .map(|it| format!("tenant {it}"))
                    .collect::<Vec<_>>(),
            )
        };
        let mut list = tenants("abc");
        list.apply(&Edit::Move(path("tenant b"), whither)).unwrap();
        assert_eq!(list, tenants(order));
    }
}

#[test]
fn what_is_not_there_is_not_deleted_and_not_made_by_trying() {
    let mut one = candidate(&["tenant a"]);
    assert!(
        one.apply(&Edit::Delete(path("service s transport tcp")))
            .is_err()
    );
    assert!(
        one.apply(&Edit::Move(
            path("tenant a"),
            MoveTarget::After(vec!["b".into()])
        ))
        .is_err()
    );
    assert_eq!(one, candidate(&["tenant a"]));
}

#[test]
fn changes_of_different_places_go_together() {
    let base = candidate(&["name a", "tenant x"]);
    let merged = merge(
        &base,
        &candidate(&["name b", "tenant x"]),
        &candidate(&["name a", "tenant y"]),
        Side::Theirs,
    );
    assert_eq!(
        (merged.candidate, merged.conflicts),
        (candidate(&["name b", "tenant y"]), Vec::new())
    );
}

#[test]
fn conflicts_are_shown_three_ways_and_the_winner_keeps_a_whole_block() {
    let base = candidate(&["name a", "service s address 10.0.0.0/8"]);
    let ours = candidate(&[
        "name b",
        "service s address 10.0.0.0/8",
        "service s scope public",
    ]);
    let theirs = candidate(&["name c"]);
    let merged = merge(&base, &ours, &theirs, Side::Ours);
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
    assert_eq!(merge(&base, &ours, &theirs, Side::Theirs).candidate, theirs);
}

#[test]
fn two_orders_of_one_list_conflict_and_the_winner_has_all_of_its_own() {
    let with = |names: &str| {
        candidate(
            &names
                .chars()
                .map(|it| format!("tenant {it}"))
                .collect::<Vec<_>>(),
        )
    };
    let (base, ours, theirs) = (with("abc"), with("bca"), with("cba"));
    let merged = merge(&base, &ours, &theirs, Side::Ours);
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
    assert_eq!(merge(&base, &ours, &theirs, Side::Theirs).candidate, theirs);
    for theirs in ["bca", "abcd"] {
        assert_eq!(merge(&base, &ours, &with(theirs), Side::Ours).conflicts, []);
    }
}

#[test]
fn a_block_that_comes_back_has_its_values_in_our_order() {
    let with = |lines: [&str; 3]| candidate(&lines.map(|line| format!("service s {line}")));
    let base = with(["enabled true", "address 10.1.0.0/16", "address 10.2.0.0/16"]);
    let ours = with([
        "enabled false",
        "address 10.2.0.0/16",
        "address 10.1.0.0/16",
    ]);
    let mut theirs = base.clone();
    theirs.apply(&Edit::Delete(path("service s"))).unwrap();
    assert_eq!(merge(&base, &ours, &theirs, Side::Ours).candidate, ours);
}

#[test]
fn a_copy_does_not_get_the_mark_of_a_secret() {
    let mut users = candidate(&["access-management user ann password-hash (hidden)"]);
    users
        .copy(&path("access-management user ann"), vec!["bob".into()])
        .unwrap();
    assert_eq!(
        users,
        candidate(&[
            "access-management user ann password-hash (hidden)",
            "access-management user bob"
        ])
    );
}

#[test]
fn a_resource_covers_whole_words_at_and_below_it() {
    let edit = Edit::Delete(path("tenant lan"));
    assert!(edit.is_within("/authority/tenant") && edit.is_within("/authority/tenant/lan"));
    assert!(
        !edit.is_within("/authority/tenant/la") && !edit.is_within("/authority/tenant/lan/member")
    );
}

proptest! {
    #[test]
    fn the_difference_makes_the_new_candidate_of_the_old_one(old in candidates(), new in candidates()) {
        let mut made = old.clone();
        for change in diff(&old, &new) {
            prop_assert_eq!(made.apply(&change.edit), Ok(()));
        }
        prop_assert_eq!(made, new);
    }

    #[test]
    fn a_merge_with_somebody_who_changed_nothing_is_the_other_one(base in candidates(), changed in candidates()) {
        for (ours, theirs) in [(&changed, &base), (&base, &changed)] {
            let merged = merge(&base, ours, theirs, Side::Theirs);
            prop_assert_eq!((&merged.candidate, merged.conflicts), (&changed, Vec::new()));
        }
    }

    #[test]
    fn both_sides_see_the_same_conflicts(base in candidates(), one in candidates(), other in candidates()) {
        let places = |ours, theirs| merge(&base, ours, theirs, Side::Ours).conflicts.into_iter().map(|it| it.path).collect::<Vec<_>>();
        prop_assert_eq!(places(&one, &other), places(&other, &one));
    }
}

/// Few names and values, so that two of them have much in common.
fn candidates() -> impl Strategy<Value = Candidate> {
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
            let words = words(&line);
            let reach = Path::default().follow(&words).unwrap();
            let edit = match (reach.end, words.last()) {
                (End::Leaf(leaf), Some(value)) => Edit::Set(reach.path, leaf, value.clone()),
                _ => Edit::Create(reach.path),
            };
            candidate.apply(&edit).unwrap();
        }
        candidate
    })
}

fn words(line: &str) -> Vec<String> {
    format!("authority {line}")
        .split(' ')
        .map(str::to_owned)
        .collect()
}

fn path(line: &str) -> Path {
    Path::default().follow(&words(line)).unwrap().path
}

fn candidate(lines: &[impl AsRef<str>]) -> Candidate {
    let lines = lines
        .iter()
        .map(|line| ["config authority ", line.as_ref(), "\n"].concat());
    parse(&lines.collect::<String>()).unwrap()
}
