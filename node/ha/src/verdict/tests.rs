//! Tests of the HA verdict, changing one input at a time.

use core::time::Duration;

use types::{Epoch, Name, Revision};

use super::*;
use crate::readiness::NodeRole;

mod host_mismatch;

const EPOCH: Epoch = Epoch(0x101);

fn healthy_node(name: &str, role: NodeRole) -> NodeFacts {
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
        missing_adverts_on: Vec::new(),
        filtered_adverts_on: Vec::new(),
        neighbors_lost: Vec::new(),
        conditions_failed: Vec::new(),
        address_conflicts: Vec::new(),
        kernel_addresses: Vec::new(),
        out_of_service: Vec::new(),
        needs_restart: None,
        has_all_state: true,
        has_waiting_candidates: false,
        routing: Vec::new(),
        lag: Duration::from_millis(5),
        pending: 10,
        capacity: 1_000,
        generation: 1,
        republish_backlog: 0,
        recently_refused: 0,
        shards_different: 0,
        verified_ago: Some(Duration::from_secs(1)),
        storage: StorageFacts {
            free_percent: Some(50),
            write_error: None,
            damaged: Vec::new(),
        },
    }
}

/// A healthy pair: active node a, ready standby b, a witness and two HA links.
pub(crate) fn healthy_pair() -> PairFacts {
    let link = |name: &str| HaLinkFacts {
        name: Name::from(name),
        up: true,
        peer_receives_heartbeats: true,
        loss_percent: 0,
    };
    PairFacts {
        groups: Vec::new(),
        failed_drills: Vec::new(),
        is_ha_link_forwarding_down: false,
        sees_other_vrrp_router: false,
        are_services_unchecked: false,
        maintenance: Vec::new(),
        local: healthy_node("a", NodeRole::Active),
        peer: Some(PeerFacts {
            name: "b".to_owned(),
            has_heartbeats: true,
            sends_invalid_heartbeats: false,
            mismatched_config_revision: None,
            responds_to_raft: true,
            clock_offset: Duration::ZERO,
            active_epoch: None,
            has_link_down: false,
            report: Some(healthy_node("b", NodeRole::StandbyReady)),
        }),
        witness: Some(WitnessFacts {
            name: "w".to_owned(),
            last_seen_ago: Some(Duration::from_millis(300)),
            is_voter: true,
            fault: None,
            excessive_rtt: None,
        }),
        links: vec![link("ha0"), link("ha1")],
        session_tables_match: Some(true),
        superseded_config_names: Vec::new(),
        standby_overdue_for_drill: None,
    }
}

/// The verdict and the failed checks after applying `change` to a healthy pair.
fn verdict_after_change(change: impl Fn(&mut PairFacts)) -> (Verdict, Vec<Check>) {
    let mut facts = healthy_pair();
    change(&mut facts);
    let judgement = evaluate_ha_health(&facts);
    for failed in &judgement.failed {
        assert!(!failed.found.is_empty() && !failed.next_step.is_empty());
    }
    let checks = judgement.failed.iter().map(|failed| failed.check).collect();
    (judgement.verdict, checks)
}

fn peer_mut(facts: &mut PairFacts) -> &mut PeerFacts {
    facts.peer.as_mut().unwrap()
}

fn witness_mut(facts: &mut PairFacts) -> &mut WitnessFacts {
    facts.witness.as_mut().unwrap()
}

pub(crate) fn peer_report_mut(facts: &mut PairFacts) -> &mut NodeFacts {
    peer_mut(facts).report.as_mut().unwrap()
}

#[test]
fn invalid_datagrams_instead_of_heartbeats_suggest_a_key_mismatch() {
    let mut facts = healthy_pair();
    let peer = peer_mut(&mut facts);
    (peer.has_heartbeats, peer.sends_invalid_heartbeats) = (false, true);
    let judgement = evaluate_ha_health(&facts);
    assert_eq!(judgement.verdict, Verdict::Unprotected);
    let mut steps = judgement.failed.iter().map(|failed| &failed.next_step);
    assert!(steps.any(|step| step.contains("heartbeat.key")));
}

#[test]
fn peer_with_a_different_revision_and_a_damaged_store_degrades_the_verdict() {
    let checks = verdict_after_change(|facts| {
        peer_mut(facts).mismatched_config_revision = Some(Revision(6));
        peer_report_mut(facts).storage.damaged = vec!["/data/control.damaged".to_owned()];
    });
    let expected = vec![Check::Configuration, Check::Storage];
    assert_eq!(checks, (Verdict::Degraded, expected));
}

#[test]
fn stopped_raft_group_gives_the_same_verdict_on_either_node() {
    let why = "the store has gone".to_owned();
    let stopped = || Quorum::Stopped { why: why.clone() };
    let reported = (Verdict::Degraded, vec![Check::Groups]);
    assert_eq!(
        verdict_after_change(|facts| facts.local.control = stopped()),
        reported
    );
    assert_eq!(
        verdict_after_change(|facts| peer_report_mut(facts).control = stopped()),
        reported
    );
    let (verdict, _) = verdict_after_change(|facts| peer_report_mut(facts).state = stopped());
    assert_eq!(verdict, Verdict::Unprotected);
    let (verdict, _) = verdict_after_change(|facts| {
        facts.local.control = stopped();
        peer_report_mut(facts).control = Quorum::NoLeader;
    });
    assert_eq!(verdict, Verdict::NoQuorum);
}

#[test]
fn only_a_large_clock_offset_degrades_the_verdict() {
    let reported = |secs| {
        verdict_after_change(|facts| peer_mut(facts).clock_offset = Duration::from_secs(secs))
    };
    assert_eq!(reported(3), (Verdict::Protected, Vec::new()));
    assert_eq!(reported(10_000), (Verdict::Degraded, vec![Check::Clocks]));
}

#[test]
fn a_healthy_pair_is_protected_seen_from_either_node() {
    assert_eq!(
        verdict_after_change(|_| {}),
        (Verdict::Protected, Vec::new())
    );
    let from_the_standby = verdict_after_change(|facts| {
        facts.local = healthy_node("b", NodeRole::StandbyReady);
        let peer = peer_mut(facts);
        peer.active_epoch = Some(EPOCH);
        peer.report = Some(healthy_node("a", NodeRole::Active));
    });
    assert_eq!(from_the_standby, (Verdict::Protected, Vec::new()));
}

#[test]
fn severe_faults_give_unprotected_no_quorum_or_split_brain() {
    let silent = |facts: &mut PairFacts| {
        let peer = peer_mut(facts);
        (peer.has_heartbeats, peer.report) = (false, None);
        facts.links.iter_mut().for_each(|link| link.up = false);
    };
    assert_eq!(
        verdict_after_change(silent),
        (Verdict::Unprotected, vec![Check::Peer])
    );
    for role in [NodeRole::Failed, NodeRole::Joining, NodeRole::Isolated] {
        assert_eq!(
            verdict_after_change(|facts| peer_report_mut(facts).role = role),
            (Verdict::Unprotected, vec![Check::Standby])
        );
    }
    assert_eq!(
        verdict_after_change(|facts| facts.local.control = Quorum::NoLeader),
        (Verdict::NoQuorum, vec![Check::Quorum])
    );
    assert_eq!(
        verdict_after_change(|facts| peer_mut(facts).active_epoch = Some(Epoch(0x202))).0,
        Verdict::SplitBrain
    );
    assert_eq!(
        verdict_after_change(|facts| facts.local = healthy_node("a", NodeRole::StandbyReady)),
        (Verdict::Unprotected, vec![Check::Roles])
    );
    // One node is isolated although its carrier and the HA links are up.
    assert_eq!(
        verdict_after_change(
            |facts| peer_report_mut(facts).missing_adverts_on = vec![Name::from("lan0")]
        ),
        (Verdict::Unprotected, vec![Check::Interfaces])
    );
    assert_eq!(
        verdict_after_change(|facts| facts.session_tables_match = Some(false)),
        (Verdict::Unprotected, vec![Check::Drift])
    );
    assert_eq!(
        verdict_after_change(
            |facts| (facts.peer, facts.witness, facts.links) = (None, None, Vec::new())
        ),
        (Verdict::Unprotected, vec![Check::Peer])
    );
}

fn sample_findings() -> Vec<String> {
    vec!["any".to_owned()]
}

#[test]
fn each_minor_fault_fails_its_check_and_gives_degraded() {
    type FactsEdit = fn(&mut PairFacts);
    let table: [(FactsEdit, Check); 13] = [
        (
            |facts| facts.local.address_conflicts = sample_findings(),
            Check::Addresses,
        ),
        (
            |facts| {
                peer_report_mut(facts).neighbors_lost = vec!["203.0.113.254 on wan0".to_owned()];
            },
            Check::Neighbors,
        ),
        (
            |facts| peer_report_mut(facts).role = NodeRole::Syncing,
            Check::Standby,
        ),
        (
            |facts| peer_report_mut(facts).role = NodeRole::StandbyNotReady,
            Check::Standby,
        ),
        (|facts| peer_mut(facts).report = None, Check::Peer),
        (|facts| facts.links[1].up = false, Check::HaLinks),
        (
            |facts| facts.links[0].peer_receives_heartbeats = false,
            Check::HaLinks,
        ),
        (|facts| facts.links[0].loss_percent = 40, Check::HaLinks),
        (
            |facts| witness_mut(facts).last_seen_ago = None,
            Check::Witness,
        ),
        (
            |facts| facts.witness.as_mut().unwrap().last_seen_ago = Some(Duration::from_secs(9)),
            Check::Witness,
        ),
        (|facts| witness_mut(facts).is_voter = false, Check::Witness),
        (
            |facts| peer_report_mut(facts).has_waiting_candidates = true,
            Check::Candidates,
        ),
        (
            |facts| facts.local.interfaces_down = vec![Name::from("wan")],
            Check::Interfaces,
        ),
    ];
    for (change, check) in table {
        assert_eq!(
            verdict_after_change(change),
            (Verdict::Degraded, vec![check])
        );
    }
}

#[test]
fn each_configuration_or_replication_fault_fails_its_check_and_gives_degraded() {
    type FactsEdit = fn(&mut PairFacts);
    let table: [(FactsEdit, Check); 7] = [
        (
            |facts| peer_report_mut(facts).running = Revision(2),
            Check::Configuration,
        ),
        (
            |facts| peer_report_mut(facts).lag = Duration::from_secs(2),
            Check::Replication,
        ),
        (|facts| facts.local.pending = 501, Check::Replication),
        (
            |facts| facts.local.republish_backlog = 1,
            Check::Replication,
        ),
        (|facts| facts.local.recently_refused = 1, Check::Refusals),
        (
            |facts| peer_report_mut(facts).shards_different = 1,
            Check::Drift,
        ),
        (
            |facts| facts.local.verified_ago = Some(Duration::from_mins(4)),
            Check::Drift,
        ),
    ];
    for (change, check) in table {
        assert_eq!(
            verdict_after_change(change),
            (Verdict::Degraded, vec![check])
        );
    }
}

#[test]
fn disk_fault_or_slow_witness_degrades_the_verdict() {
    type FactsEdit = fn(&mut PairFacts);
    let table: [(FactsEdit, Check); 4] = [
        (
            |facts| {
                let witness = facts.witness.as_mut().unwrap();
                (witness.excessive_rtt, witness.is_voter) =
                    (Some(Duration::from_millis(100)), false);
            },
            Check::Witness,
        ),
        (
            |facts| facts.witness.as_mut().unwrap().fault = Some("full".to_owned()),
            Check::Witness,
        ),
        (
            |facts| facts.local.storage.free_percent = Some(4),
            Check::Storage,
        ),
        (
            |facts| peer_report_mut(facts).storage.write_error = Some("no room".to_owned()),
            Check::Storage,
        ),
    ];
    for (change, check) in table {
        assert_eq!(
            verdict_after_change(change),
            (Verdict::Degraded, vec![check])
        );
    }
}

#[test]
fn unknown_values_do_not_fail_any_check() {
    let unknown = verdict_after_change(|facts| {
        facts.local.storage.free_percent = None;
        facts.local.verified_ago = None;
        facts.witness = None;
        facts.session_tables_match = None;
    });
    assert_eq!(unknown, (Verdict::Protected, Vec::new()));
}

#[test]
fn failures_sort_by_severity_and_maintenance_does_not_mask_split_brain() {
    let (verdict, checks) = verdict_after_change(|facts| {
        facts.links[0].up = false;
        facts.local.state = Quorum::NoLeader;
    });
    assert_eq!(verdict, Verdict::NoQuorum);
    assert_eq!(checks, [Check::Quorum, Check::HaLinks]);
    let (verdict, checks) = verdict_after_change(|facts| {
        facts.maintenance = vec![Maintenance::Router];
        facts.peer = None;
    });
    assert_eq!(verdict, Verdict::Maintenance);
    assert_eq!(checks.first(), Some(&Check::Maintenance));
    let (verdict, checks) = verdict_after_change(|facts| {
        facts.maintenance = vec![Maintenance::Router];
        peer_mut(facts).active_epoch = Some(Epoch(0x202));
    });
    assert_eq!(verdict, Verdict::SplitBrain);
    assert!(checks.contains(&Check::Maintenance));
}

#[test]
fn superseded_configurations_are_reported_with_the_drop_command() {
    let mut facts = healthy_pair();
    facts.superseded_config_names = vec![Name::from("a-r2"), Name::from("a-r3")];
    let judgement = evaluate_ha_health(&facts);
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
fn link_failure_in_the_peers_heartbeats_counts_before_its_status_report_shows_it() {
    let mut facts = healthy_pair();
    peer_mut(&mut facts).has_link_down = true;
    let report = evaluate_ha_health(&facts);
    assert_eq!(report.verdict, Verdict::Unprotected);
    assert_eq!(report.failed[0].found, "node b has a link down");
}

#[test]
fn overdue_standby_is_reported_with_the_drill_command() {
    for (was_never_active, expected) in [(true, "has not been active"), (false, "40 days ago")] {
        let mut facts = healthy_pair();
        facts.standby_overdue_for_drill = Some(OverdueFailoverDrill {
            name: "b".to_owned(),
            days_inactive: 40,
            was_never_active,
        });
        let judgement = evaluate_ha_health(&facts);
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
fn no_quorum_advice_names_the_required_votes_and_refers_to_show_cluster() {
    let next_step = |with_witness: bool| {
        let mut facts = healthy_pair();
        facts.witness = facts.witness.filter(|_| with_witness);
        facts.local.control = Quorum::NoLeader;
        let judgement = evaluate_ha_health(&facts);
        judgement.failed.into_iter().next().unwrap().next_step
    };
    assert!(next_step(false).contains("both nodes are needed"));
    assert!(next_step(true).contains("two votes of three are needed"));
    let mut facts = healthy_pair();
    facts.local.control = Quorum::NoLeader;
    facts.witness.as_mut().unwrap().is_voter = false;
    let judgement = evaluate_ha_health(&facts);
    let lacking = judgement.failed.iter().find(|it| it.check == Check::Quorum);
    let found = &lacking.unwrap().next_step;
    assert!(found.contains("both nodes are needed"), "{found}");
    for with_witness in [false, true] {
        let next_step = next_step(with_witness);
        assert!(next_step.contains("show cluster"), "{next_step}");
        assert!(!next_step.contains("force-quorum"), "{next_step}");
    }
}
