//! Tests of the HA verdict, changing one input at a time.

use core::time::Duration;

use types::{Epoch, Name, Revision};

use super::*;
use crate::readiness::NodeRole;

mod host_mismatch;

const EPOCH: Epoch = Epoch(0x101);

fn node(name: &str, role: NodeRole) -> NodeFacts {
    NodeFacts {
        traffic: super::TrafficFaults::default(),
        name: name.to_owned(),
        role,
        active: (role == NodeRole::Active).then_some(EPOCH),
        control: Quorum::Ok,
        state: Quorum::Ok,
        revision: Revision(3),
        running: Revision(3),
        interfaces_down: Vec::new(),
        interfaces_deaf: Vec::new(),
        interfaces_reached: Vec::new(),
        neighbors_lost: Vec::new(),
        conditions_failed: Vec::new(),
        contested: Vec::new(),
        kernel_addresses: Vec::new(),
        out_of_service: Vec::new(),
        needs_start: None,
        holds_everything: true,
        keeps_candidates: false,
        routing: Vec::new(),
        lag: Duration::from_millis(5),
        pending: 10,
        capacity: 1_000,
        generation: 1,
        untold: 0,
        refused_lately: 0,
        shards_different: 0,
        verified_ago: Some(Duration::from_secs(1)),
        storage: StorageFacts {
            free_percent: Some(50),
            lacks_room: None,
            damaged: Vec::new(),
        },
    }
}

/// The active node a, its ready standby b, a witness, two links.
pub(crate) fn healthy() -> PairFacts {
    let link = |name: &str| LinkFacts {
        name: Name::from(name),
        up: true,
        peer_hears_us: true,
        loses_percent: 0,
    };
    PairFacts {
        groups: Vec::new(),
        failed_drills: Vec::new(),
        lacks_fabric: false,
        hears_other_router: false,
        maintenance: Vec::new(),
        here: node("a", NodeRole::Active),
        peer: Some(PeerFacts {
            name: "b".to_owned(),
            heard: true,
            garbled: false,
            runs_other: None,
            answers: true,
            apart: Duration::ZERO,
            active: None,
            report: Some(node("b", NodeRole::StandbyReady)),
        }),
        witness: Some(WitnessFacts {
            name: "w".to_owned(),
            heard_ago: Some(Duration::from_millis(300)),
            votes: true,
            trouble: None,
            too_far: None,
        }),
        links: vec![link("ha0"), link("ha1")],
        agrees: Some(true),
        candidates: Vec::new(),
        untried: None,
    }
}

/// What one change makes of a healthy pair.
fn after(change: impl Fn(&mut PairFacts)) -> (Verdict, Vec<Check>) {
    let mut facts = healthy();
    change(&mut facts);
    let judgement = judge(&facts);
    for failed in &judgement.failed {
        assert!(!failed.found.is_empty() && !failed.next_step.is_empty());
    }
    let checks = judgement.failed.iter().map(|failed| failed.check).collect();
    (judgement.verdict, checks)
}

fn peer(facts: &mut PairFacts) -> &mut PeerFacts {
    facts.peer.as_mut().unwrap()
}

pub(crate) fn report(facts: &mut PairFacts) -> &mut NodeFacts {
    peer(facts).report.as_mut().unwrap()
}

#[test]
fn a_silent_node_whose_datagrams_arrive_has_another_key() {
    let mut facts = healthy();
    let peer = peer(&mut facts);
    (peer.heard, peer.garbled) = (false, true);
    let judgement = judge(&facts);
    assert_eq!(judgement.verdict, Verdict::Unprotected);
    let mut steps = judgement.failed.iter().map(|failed| &failed.next_step);
    assert!(steps.any(|step| step.contains("heartbeat.key")));
}

#[test]
fn another_configuration_and_a_damaged_store_there_are_told() {
    let checks = after(|facts| {
        peer(facts).runs_other = Some(Revision(6));
        report(facts).storage.damaged = vec!["/data/control.damaged".to_owned()];
    });
    let expected = vec![Check::Configuration, Check::Storage];
    assert_eq!(checks, (Verdict::Degraded, expected));
}

#[test]
fn a_group_that_has_stopped_on_one_node_is_told_alike_on_both() {
    let why = "the store has gone".to_owned();
    let stopped = || Quorum::Stopped { why: why.clone() };
    let told = (Verdict::Degraded, vec![Check::Groups]);
    assert_eq!(after(|facts| facts.here.control = stopped()), told);
    assert_eq!(after(|facts| report(facts).control = stopped()), told);
    let (verdict, _) = after(|facts| report(facts).state = stopped());
    assert_eq!(verdict, Verdict::Unprotected);
    let (verdict, _) = after(|facts| {
        facts.here.control = stopped();
        report(facts).control = Quorum::Lacking;
    });
    assert_eq!(verdict, Verdict::NoQuorum);
}

#[test]
fn clocks_may_differ_by_what_a_message_takes() {
    let told = |secs| after(|facts| peer(facts).apart = Duration::from_secs(secs));
    assert_eq!(told(3), (Verdict::Protected, Vec::new()));
    assert_eq!(told(10_000), (Verdict::Degraded, vec![Check::Clocks]));
}

#[test]
fn a_healthy_pair_is_protected_seen_from_either_node() {
    assert_eq!(after(|_| {}), (Verdict::Protected, Vec::new()));
    let from_the_standby = after(|facts| {
        facts.here = node("b", NodeRole::StandbyReady);
        let peer = peer(facts);
        peer.active = Some(EPOCH);
        peer.report = Some(node("a", NodeRole::Active));
    });
    assert_eq!(from_the_standby, (Verdict::Protected, Vec::new()));
}

#[test]
fn what_makes_a_pair_worse_than_degraded() {
    let silent = |facts: &mut PairFacts| {
        let peer = peer(facts);
        (peer.heard, peer.report) = (false, None);
        facts.links.iter_mut().for_each(|link| link.up = false);
    };
    assert_eq!(after(silent), (Verdict::Unprotected, vec![Check::Peer]));
    for role in [NodeRole::Failed, NodeRole::Joining, NodeRole::Isolated] {
        assert_eq!(
            after(|facts| report(facts).role = role),
            (Verdict::Unprotected, vec![Check::Standby])
        );
    }
    assert_eq!(
        after(|facts| facts.here.control = Quorum::Lacking),
        (Verdict::NoQuorum, vec![Check::Quorum])
    );
    assert_eq!(
        after(|facts| peer(facts).active = Some(Epoch(0x202))).0,
        Verdict::SplitBrain
    );
    assert_eq!(
        after(|facts| facts.here = node("a", NodeRole::StandbyReady)),
        (Verdict::Unprotected, vec![Check::Roles])
    );
    // Carrier and HA links are up, and one of the two is cut off all the same.
    assert_eq!(
        after(|facts| report(facts).interfaces_deaf = vec![Name::from("lan0")]),
        (Verdict::Unprotected, vec![Check::Interfaces])
    );
    assert_eq!(
        after(|facts| facts.agrees = Some(false)),
        (Verdict::Unprotected, vec![Check::Drift])
    );
    assert_eq!(
        after(|facts| (facts.peer, facts.witness, facts.links) = (None, None, Vec::new())),
        (Verdict::Unprotected, vec![Check::Peer])
    );
}

fn any() -> Vec<String> {
    vec!["any".to_owned()]
}

#[test]
fn what_only_degrades_a_pair() {
    type Change = fn(&mut PairFacts);
    let table: [(Change, Check); 20] = [
        (|facts| facts.here.contested = any(), Check::Addresses),
        (
            |facts| report(facts).neighbors_lost = vec!["203.0.113.254 on wan0".to_owned()],
            Check::Neighbors,
        ),
        (
            |facts| report(facts).role = NodeRole::Syncing,
            Check::Standby,
        ),
        (
            |facts| report(facts).role = NodeRole::StandbyNotReady,
            Check::Standby,
        ),
        (|facts| peer(facts).report = None, Check::Peer),
        (|facts| facts.links[1].up = false, Check::HaLinks),
        (|facts| facts.links[0].peer_hears_us = false, Check::HaLinks),
        (|facts| facts.links[0].loses_percent = 40, Check::HaLinks),
        (
            |facts| facts.witness.as_mut().unwrap().heard_ago = None,
            Check::Witness,
        ),
        (
            |facts| facts.witness.as_mut().unwrap().heard_ago = Some(Duration::from_secs(9)),
            Check::Witness,
        ),
        (
            |facts| facts.witness.as_mut().unwrap().votes = false,
            Check::Witness,
        ),
        (
            |facts| report(facts).keeps_candidates = true,
            Check::Candidates,
        ),
        (
            |facts| facts.here.interfaces_down = vec![Name::from("wan")],
            Check::Interfaces,
        ),
        (
            |facts| report(facts).running = Revision(2),
            Check::Configuration,
        ),
        (
            |facts| report(facts).lag = Duration::from_secs(2),
            Check::Replication,
        ),
        (|facts| facts.here.pending = 501, Check::Replication),
        (|facts| facts.here.untold = 1, Check::Replication),
        (|facts| facts.here.refused_lately = 1, Check::Refusals),
        (|facts| report(facts).shards_different = 1, Check::Drift),
        (
            |facts| facts.here.verified_ago = Some(Duration::from_mins(4)),
            Check::Drift,
        ),
    ];
    for (change, check) in table {
        assert_eq!(after(change), (Verdict::Degraded, vec![check]));
    }
}

#[test]
fn a_disk_in_trouble_or_a_long_way_degrades_a_pair() {
    type Change = fn(&mut PairFacts);
    let table: [(Change, Check); 4] = [
        (
            |facts| {
                let witness = facts.witness.as_mut().unwrap();
                (witness.too_far, witness.votes) = (Some(Duration::from_millis(100)), false);
            },
            Check::Witness,
        ),
        (
            |facts| facts.witness.as_mut().unwrap().trouble = Some("full".to_owned()),
            Check::Witness,
        ),
        (
            |facts| facts.here.storage.free_percent = Some(4),
            Check::Storage,
        ),
        (
            |facts| report(facts).storage.lacks_room = Some("no room".to_owned()),
            Check::Storage,
        ),
    ];
    for (change, check) in table {
        assert_eq!(after(change), (Verdict::Degraded, vec![check]));
    }
}

#[test]
fn what_is_not_known_yet_is_not_held_against_the_pair() {
    let unknown = after(|facts| {
        facts.here.storage.free_percent = None;
        facts.here.verified_ago = None;
        facts.witness = None;
        facts.agrees = None;
    });
    assert_eq!(unknown, (Verdict::Protected, Vec::new()));
}

#[test]
fn the_worst_comes_first_and_maintenance_hides_nothing_that_is_broken() {
    let (verdict, checks) = after(|facts| {
        facts.links[0].up = false;
        facts.here.state = Quorum::Lacking;
    });
    assert_eq!(verdict, Verdict::NoQuorum);
    assert_eq!(checks, [Check::Quorum, Check::HaLinks]);
    let (verdict, checks) = after(|facts| {
        facts.maintenance = vec![Maintenance::Router];
        facts.peer = None;
    });
    assert_eq!(verdict, Verdict::Maintenance);
    assert_eq!(checks.first(), Some(&Check::Maintenance));
    let (verdict, checks) = after(|facts| {
        facts.maintenance = vec![Maintenance::Router];
        peer(facts).active = Some(Epoch(0x202));
    });
    assert_eq!(verdict, Verdict::SplitBrain);
    assert!(checks.contains(&Check::Maintenance));
}

#[test]
fn a_configuration_that_lost_is_named_until_somebody_has_dropped_it() {
    let mut facts = healthy();
    facts.candidates = vec![Name::from("a-r2"), Name::from("a-r3")];
    let judgement = judge(&facts);
    let [failed] = judgement.failed.as_slice() else {
        panic!("{judgement:?}");
    };
    assert_eq!(
        (judgement.verdict, failed.check),
        (Verdict::Degraded, Check::Candidates)
    );
    assert!(failed.found.contains("a-r2, a-r3"), "{}", failed.found);
    assert!(failed.next_step.contains("drop-candidate a-r2"));
}

#[test]
fn a_standby_that_never_had_to_serve_is_named_with_the_way_to_try_it() {
    for (never, expected) in [(true, "has not been active"), (false, "40 days ago")] {
        let mut facts = healthy();
        facts.untried = Some(Untried {
            name: "b".to_owned(),
            days: 40,
            never,
        });
        let judgement = judge(&facts);
        let [failed] = judgement.failed.as_slice() else {
            panic!("{judgement:?}");
        };
        assert_eq!(
            (judgement.verdict, failed.check),
            (Verdict::Degraded, Check::Drill)
        );
        assert!(failed.found.contains(expected), "{}", failed.found);
        assert!(failed.next_step.contains("request ha drill"));
    }
}

#[test]
fn the_lack_of_a_quorum_says_who_is_needed_and_where_the_way_on_is_named() {
    let next_step = |with_witness: bool| {
        let mut facts = healthy();
        facts.witness = facts.witness.filter(|_| with_witness);
        facts.here.control = Quorum::Lacking;
        let judgement = judge(&facts);
        judgement.failed.into_iter().next().unwrap().next_step
    };
    assert!(next_step(false).contains("both nodes are needed"));
    assert!(next_step(true).contains("two votes of three are needed"));
    let mut facts = healthy();
    facts.here.control = Quorum::Lacking;
    facts.witness.as_mut().unwrap().votes = false;
    let judgement = judge(&facts);
    let lacking = judgement.failed.iter().find(|it| it.check == Check::Quorum);
    let found = &lacking.unwrap().next_step;
    assert!(found.contains("both nodes are needed"), "{found}");
    for with_witness in [false, true] {
        let next_step = next_step(with_witness);
        assert!(next_step.contains("show cluster"), "{next_step}");
        assert!(!next_step.contains("force-quorum"), "{next_step}");
    }
}
