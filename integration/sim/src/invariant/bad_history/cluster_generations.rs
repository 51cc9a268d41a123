//! Histories in which cluster generations lose data, diverge or regress.

use raft_state::{ForcedQuorum, ForcedQuorumReason};

use super::*;

#[test]
fn commit_superseded_by_a_forced_quorum_must_be_kept_as_a_candidate_config() {
    let (mine, others) = (set_config(0, "mine"), set_config(0, "another's"));
    let commit = new_request(1, NODE_A, 0, mine.clone());
    let (lost, won) = (
        state_after_commands(&[mine]),
        state_after_commands(&[others]),
    );
    let answer = committed_outcome(1);
    let before = [
        applied_event_in_generation(0x201, NODE_A, &lost),
        applied_event_in_generation(0x202, NODE_B, &won),
        reply_event(&commit, &answer, 5),
    ];
    let ended = |control: &ControlState| FinalClusterState {
        members: vec![FinalMemberState {
            cluster_generation: cluster_generation_status(0x202),
            ..member_final_state(NODE_B, control)
        }],
        expected_sessions: Vec::new(),
    };
    let history = |last| [before.as_slice(), &[last]].concat();
    let forgotten = ended(&won);
    assert!(check_invariant("no_lost_commit", &history(Observation::Ended(&forgotten))).is_err());

    let mut waits = forgotten.clone();
    waits.members[0].configs_lost_in_forced_quorums = lost.history().iter().cloned().collect();
    assert_eq!(
        check_invariant("no_lost_commit", &history(Observation::Ended(&waits))),
        Ok(())
    );

    let mut kept = won.clone();
    for command in raft_state::commands_to_save_lost_configs(
        &lost,
        &[],
        (
            NODE_A,
            &Name::from("node-1"),
            ClusterGeneration::from_wire(0x201).unwrap(),
        ),
        &won,
    ) {
        kept.apply(&command);
    }
    let kept = ended(&kept);
    assert_eq!(
        check_invariant("no_lost_commit", &history(Observation::Ended(&kept))),
        Ok(())
    );
}

#[test]
fn commit_lost_in_a_forced_quorum_is_detected_after_many_later_commits() {
    let mine: Vec<_> = (0..65)
        .map(|base| set_config(base, &format!("mine {base}")))
        .collect();
    let won = state_after_commands(&[set_config(0, "another's")]);
    let commit = new_request(1, NODE_A, 0, mine[0].clone());
    let answer = committed_outcome(1);
    let ended = FinalClusterState {
        members: vec![FinalMemberState {
            cluster_generation: cluster_generation_status(0x202),
            ..member_final_state(NODE_B, &won)
        }],
        expected_sessions: Vec::new(),
    };
    for commits in [1, 64, 65] {
        let (first, last) = (
            state_after_commands(&mine[..1]),
            state_after_commands(&mine[..commits]),
        );
        let history = [
            applied_event_in_generation(0x201, NODE_A, &first),
            applied_event_in_generation(0x202, NODE_B, &won),
            reply_event(&commit, &answer, 5),
            applied_event_in_generation(0x201, NODE_A, &last),
            Observation::Ended(&ended),
        ];
        assert!(
            check_invariant("no_lost_commit", &history).is_err(),
            "{commits}"
        );
    }
}

#[test]
fn diverged_or_regressing_cluster_generation_is_a_violation() {
    let nothing = ControlState::default();
    let back = [
        applied_event_in_generation(0x201, NODE_A, &nothing),
        applied_event_in_generation(0x101, NODE_A, &nothing),
    ];
    assert!(check_invariant("one_lineage", &back).is_err());
    let both = FinalClusterState {
        members: [0x201, 0x202]
            .map(|wire| FinalMemberState {
                cluster_generation: cluster_generation_status(wire),
                ..member_final_state(NODE_A, &nothing)
            })
            .to_vec(),
        expected_sessions: Vec::new(),
    };
    assert!(check_invariant("one_lineage", &[Observation::Ended(&both)]).is_err());
    let left = |members: &[NodeId]| FinalClusterState {
        members: members
            .iter()
            .map(|id| member_final_state(*id, &nothing))
            .collect(),
        expected_sessions: Vec::new(),
    };
    let judge = |members: &[NodeId]| {
        let higher = applied_event_in_generation(0x202, NODE_B, &nothing);
        check_invariant("one_lineage", &[higher, Observation::Ended(&left(members))])
    };
    assert!(judge(&[NODE_A, NODE_B]).is_err());
    assert_eq!(
        judge(&[NODE_A]),
        Ok(()),
        "a removed member may have forced a quorum"
    );
}

#[test]
fn unrecorded_forced_quorum_is_a_violation() {
    let forced_quorum = |bootstrap_node| ForcedQuorum {
        cluster_generation: ClusterGeneration::first(NODE_A).next(bootstrap_node, Incarnation(9)),
        reason: ForcedQuorumReason::Unfreeze,
        requested_by: "root".to_owned(),
        at_unix_ms: 1,
        revision: Revision(0),
    };
    let lost = state_after_commands(&[ControlCommand::RecordForcedQuorum(forced_quorum(NODE_B))]);
    let won = state_after_commands(&[ControlCommand::RecordForcedQuorum(forced_quorum(NODE_A))]);
    let mut knows = won.clone();
    knows.apply(&ControlCommand::RecordSupersededForcedQuorum(
        forced_quorum(NODE_B),
    ));
    let verdict_on = |control: &ControlState| {
        let all = FinalClusterState {
            members: vec![
                member_final_state(NODE_A, control),
                member_final_state(NODE_B, control),
            ],
            expected_sessions: Vec::new(),
        };
        let seen = applied_event_in_generation(0x202, NODE_B, &lost);
        check_invariant("known_survivals", &[seen, Observation::Ended(&all)])
    };
    assert_eq!(verdict_on(&knows), Ok(()));
    assert!(verdict_on(&won).is_err());
}
