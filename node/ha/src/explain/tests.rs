//! Tests of failure predictions, changing one input at a time.

use super::failover_target::{FABRIC, LINK_EVENT};
use super::*;
use crate::verdict::tests::{healthy, report};

const TIMERS: Timers = Timers {
    detection: None,
    held: Duration::ZERO,
    heartbeat: Duration::from_millis(5),
    advertisement: Duration::from_millis(10),
    skew: Duration::from_millis(6),
};

fn told(change: impl Fn(&mut PairFacts)) -> Vec<Consequence> {
    told_where(None, change)
}

fn told_where(answers_on: Option<&Name>, change: impl Fn(&mut PairFacts)) -> Vec<Consequence> {
    let mut facts = healthy();
    change(&mut facts);
    explain(&Site {
        answers_on,
        facts: &facts,
        sessions: Some(1_000),
        interfaces: &[Name::from("lan"), Name::from("wan")],
        timers: TIMERS,
    })
}

fn of(told: &[Consequence], part: &Part) -> (Option<Duration>, u64, String) {
    let found = told.iter().find(|told| told.part == *part).unwrap();
    (
        found.gap,
        found.sessions_lost.unwrap(),
        found.effect.clone(),
    )
}

#[test]
fn a_healthy_pair_loses_what_has_not_been_told_yet() {
    let told = told(|_| {});
    let parts: Vec<_> = told.iter().map(|told| told.part.clone()).collect();
    assert_eq!(
        parts,
        [
            Part::Active("a".to_owned()),
            Part::Standby("b".to_owned()),
            Part::Interface("lan".into()),
            Part::Interface("wan".into()),
            Part::HaLink("ha0".into()),
            Part::HaLink("ha1".into()),
            Part::Witness("w".to_owned()),
        ]
    );
    let (gap, lost, effect) = of(&told, &parts[0]);
    assert_eq!((gap, lost), (Some(Duration::from_millis(21)), 10));
    assert_eq!(effect, "node b takes over");
    assert_eq!(of(&told, &parts[2]).0, Some(LINK_EVENT));
    assert_eq!(
        of(&told, &parts[4]).2,
        "no effect: ha1 carries the heartbeats"
    );
}

#[test]
fn a_standby_that_is_cut_off_from_the_provider_takes_over_in_vain() {
    let provider = || vec!["203.0.113.254 on wan0".to_owned()];
    let cut_off = told(|facts| report(facts).neighbors_lost = provider());
    let (gap, _, effect) = of(&cut_off, &Part::Active("a".to_owned()));
    assert_eq!(
        (gap, &*effect),
        (
            None,
            "node b takes over, and may not reach 203.0.113.254 on wan0"
        )
    );
    let both = told(|facts| {
        report(facts).neighbors_lost = provider();
        facts.here.neighbors_lost = vec!["203.0.113.254 on eth1".to_owned()];
    });
    assert!(of(&both, &Part::Active("a".to_owned())).0.is_some());
}

#[test]
fn without_a_standby_everything_ends_with_the_active_node() {
    {
        let role = NodeRole::Joining;
        let told = told(|facts| report(facts).role = role);
        assert_eq!(of(&told, &Part::Active("a".to_owned())).0, None);
        let (gap, lost, effect) = of(&told, &Part::Interface("lan".into()));
        assert_eq!((gap, lost), (None, 1_000));
        assert!(
            effect.starts_with("node a keeps forwarding on the other interfaces"),
            "{effect}"
        );
    }
    let syncing = told(|facts| report(facts).role = NodeRole::Syncing);
    let (gap, lost, effect) = of(&syncing, &Part::Active("a".to_owned()));
    assert!(gap.is_some() && lost == 1_000);
    assert_eq!(effect, "node b takes over, though it is syncing");
}

#[test]
fn a_standby_without_a_link_takes_over_what_is_left() {
    let told = told(|facts| {
        let standby = report(facts);
        standby.role = NodeRole::Failed;
        standby.interfaces_down = vec!["wan".into()];
    });
    let (gap, lost, effect) = of(&told, &Part::Active("a".to_owned()));
    assert!(gap.is_some() && lost == 10, "it has the sessions");
    assert_eq!(
        effect,
        "node b takes over, but traffic on wan stops until it is repaired"
    );
    // It would have no more than the active one, but that: so it lends it.
    let (gap, lost, effect) = of(&told, &Part::Interface("lan".into()));
    assert_eq!((gap, lost), (Some(FABRIC), 0));
    assert_eq!(effect, "node a keeps forwarding through node b's link");
    let (gap, _, effect) = of(&told, &Part::Interface("wan".into()));
    assert_eq!(gap, None);
    assert!(
        effect.starts_with("node a keeps forwarding on the other interfaces"),
        "{effect}"
    );
}

#[test]
fn a_standby_that_is_not_heard_takes_over_if_it_answers_elsewhere() {
    let silence = |facts: &mut PairFacts| {
        facts.links.iter_mut().for_each(|link| link.up = false);
        let peer = facts.peer.as_mut().unwrap();
        (peer.heard, peer.report) = (false, None);
    };
    let lan = Name::from("lan");
    let answers = told_where(Some(&lan), silence);
    for part in [Part::Active("a".to_owned()), Part::Interface("lan".into())] {
        let (gap, lost, effect) = of(&answers, &part);
        assert!(gap.is_some() && lost == 1_000);
        assert!(effect.ends_with("but answers on lan"), "{effect}");
    }
    let (gap, ..) = of(&told(silence), &Part::Active("a".to_owned()));
    assert_eq!(gap, None);
}

#[test]
fn where_nobody_forwards_nothing_can_be_lost() {
    let told = told(|facts| facts.here.active = None);
    let parts: Vec<_> = told.iter().map(|told| told.part.clone()).collect();
    let standby = |name: &str| Part::Standby(name.to_owned());
    assert_eq!(parts, [standby("a"), standby("b")]);
    assert!(told.iter().all(|told| told.gap.is_none()));
}

#[test]
fn what_guards_against_the_next_failure_is_named_when_it_is_missing() {
    let alone = told(|facts| facts.witness = None);
    let (_, _, effect) = of(&alone, &Part::Standby("b".to_owned()));
    assert!(effect.contains("read-only"), "{effect}");
    let one_link = told(|facts| facts.links.truncate(1));
    let (_, _, effect) = of(&one_link, &Part::HaLink("ha0".into()));
    assert!(effect.contains("only VRRP connects"), "{effect}");
    let silent = told(|facts| facts.links.clear());
    let (gap, ..) = of(&silent, &Part::Active("a".to_owned()));
    assert_eq!(gap, Some(Duration::from_millis(36)));
}

#[test]
fn what_is_lost_already_cannot_fail() {
    let told = told(|facts| {
        facts.here.interfaces_down = vec!["lan".into()];
        facts.links[0].up = false;
        facts.witness.as_mut().unwrap().heard_ago = None;
    });
    for part in [
        Part::Interface("lan".into()),
        Part::HaLink("ha0".into()),
        Part::Witness("w".to_owned()),
    ] {
        let (_, lost, effect) = of(&told, &part);
        assert!(effect.starts_with("no change"), "{effect}");
        assert_eq!(lost, 0);
    }
}

#[test]
fn where_a_link_is_lent_both_nodes_are_needed() {
    let told = told(|facts| {
        facts.here.interfaces_down = vec!["wan".into()];
        let standby = report(facts);
        standby.role = NodeRole::Failed;
        standby.interfaces_down = vec!["lan".into()];
    });
    let (gap, lost, effect) = of(&told, &Part::Standby("b".to_owned()));
    assert_eq!((gap, lost), (None, 1_000));
    assert!(
        effect.starts_with("node a uses its link on wan"),
        "{effect}"
    );
}

#[test]
fn a_standby_that_probes_hold_back_is_late_and_one_that_hosts_answer_does_come() {
    let mut facts = healthy();
    report(&mut facts).interfaces_deaf = vec![Name::from("lan0")];
    report(&mut facts).interfaces_reached = vec![Name::from("lan0")];
    let held = Duration::from_millis(3_500);
    let told = explain(&Site {
        answers_on: None,
        facts: &facts,
        sessions: Some(1_000),
        interfaces: &[Name::from("lan"), Name::from("wan")],
        timers: Timers { held, ..TIMERS },
    });
    for part in [Part::Active("a".to_owned()), Part::Interface("lan".into())] {
        assert_eq!(of(&told, &part).0, Some(held));
    }
}

#[test]
fn a_node_whose_last_report_is_from_before_it_gave_the_role_away_would_take_over() {
    let told = told(|facts| report(facts).role = NodeRole::Active);
    assert_eq!(
        of(&told, &Part::Active("a".to_owned())).2,
        "node b takes over"
    );
}
