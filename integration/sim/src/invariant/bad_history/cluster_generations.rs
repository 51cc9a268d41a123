//! Histories in which cluster generations lose data, diverge or regress.

use raft_state::{ForcedQuorum, ForcedQuorumReason};

use super::*;

#[test]
fn commit_of_a_superseded_generation_must_be_kept_as_a_candidate() {
    let (mine, others) = (set(0, "mine"), set(0, "another's"));
    let commit = request(1, A, 0, mine.clone());
    let (lost, won) = (state(&[mine]), state(&[others]));
    let answer = committed(1);
    let before = [
        applied_in(0x201, A, &lost),
        applied_in(0x202, B, &won),
        replied(&commit, &answer, 5),
    ];
    let ended = |control: &ControlState| FinalCluster {
        members: vec![FinalMember {
            cluster_generation: generation_view(0x202),
            ..final_state(B, control)
        }],
        expected_sessions: Vec::new(),
    };
    let history = |last| [before.as_slice(), &[last]].concat();
    let forgotten = ended(&won);
    assert!(verdict("no_lost_commit", &history(Observation::Ended(&forgotten))).is_err());

    let mut waits = forgotten.clone();
    waits.members[0].quarantined = lost.history().iter().cloned().collect();
    assert_eq!(
        verdict("no_lost_commit", &history(Observation::Ended(&waits))),
        Ok(())
    );

    let mut kept = won.clone();
    for command in raft_state::candidate_commands(
        &lost,
        &[],
        (
            A,
            &Name::from("node-1"),
            ClusterGeneration::from_wire(0x201).unwrap(),
        ),
        &won,
    ) {
        kept.apply(&command);
    }
    let kept = ended(&kept);
    assert_eq!(
        verdict("no_lost_commit", &history(Observation::Ended(&kept))),
        Ok(())
    );
}

#[test]
fn lost_commit_of_a_superseded_generation_is_detected_after_many_later_commits() {
    let mine: Vec<_> = (0..65)
        .map(|base| set(base, &format!("mine {base}")))
        .collect();
    let won = state(&[set(0, "another's")]);
    let commit = request(1, A, 0, mine[0].clone());
    let answer = committed(1);
    let ended = FinalCluster {
        members: vec![FinalMember {
            cluster_generation: generation_view(0x202),
            ..final_state(B, &won)
        }],
        expected_sessions: Vec::new(),
    };
    for commits in [1, 64, 65] {
        let (first, last) = (state(&mine[..1]), state(&mine[..commits]));
        let history = [
            applied_in(0x201, A, &first),
            applied_in(0x202, B, &won),
            replied(&commit, &answer, 5),
            applied_in(0x201, A, &last),
            Observation::Ended(&ended),
        ];
        assert!(verdict("no_lost_commit", &history).is_err(), "{commits}");
    }
}

#[test]
fn diverged_or_regressing_cluster_generation_is_a_violation() {
    let nothing = ControlState::default();
    let back = [
        applied_in(0x201, A, &nothing),
        applied_in(0x101, A, &nothing),
    ];
    assert!(verdict("one_lineage", &back).is_err());
    let both = FinalCluster {
        members: [0x201, 0x202]
            .map(|wire| FinalMember {
                cluster_generation: generation_view(wire),
                ..final_state(A, &nothing)
            })
            .to_vec(),
        expected_sessions: Vec::new(),
    };
    assert!(verdict("one_lineage", &[Observation::Ended(&both)]).is_err());
    let left = |members: &[NodeId]| FinalCluster {
        members: members
            .iter()
            .map(|id| final_state(*id, &nothing))
            .collect(),
        expected_sessions: Vec::new(),
    };
    let judge = |members: &[NodeId]| {
        let higher = applied_in(0x202, B, &nothing);
        verdict("one_lineage", &[higher, Observation::Ended(&left(members))])
    };
    assert!(judge(&[A, B]).is_err());
    assert_eq!(
        judge(&[A]),
        Ok(()),
        "a removed member may have forced a quorum"
    );
}

#[test]
fn unrecorded_forced_quorum_is_a_violation() {
    let forced_quorum = |bootstrap_node| ForcedQuorum {
        cluster_generation: ClusterGeneration::first(A).next(bootstrap_node, Incarnation(9)),
        reason: ForcedQuorumReason::Unfreeze,
        by: "root".to_owned(),
        at_unix_ms: 1,
        revision: Revision(0),
    };
    let lost = state(&[ControlCommand::RecordForcedQuorum(forced_quorum(B))]);
    let won = state(&[ControlCommand::RecordForcedQuorum(forced_quorum(A))]);
    let mut knows = won.clone();
    knows.apply(&ControlCommand::RecordSupersededForcedQuorum(
        forced_quorum(B),
    ));
    let verdict_on = |control: &ControlState| {
        let all = FinalCluster {
            members: vec![final_state(A, control), final_state(B, control)],
            expected_sessions: Vec::new(),
        };
        let seen = applied_in(0x202, B, &lost);
        verdict("known_survivals", &[seen, Observation::Ended(&all)])
    };
    assert_eq!(verdict_on(&knows), Ok(()));
    assert!(verdict_on(&won).is_err());
}
