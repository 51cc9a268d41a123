//! Histories in which lineages lose data, diverge or regress.

use raft_state::{Survival, SurvivalReason};

use super::*;

#[test]
fn a_commit_of_a_lineage_that_lost_must_be_a_candidate() {
    let (mine, others) = (set(0, "mine"), set(0, "another's"));
    let commit = request(1, A, 0, mine.clone());
    let (lost, won) = (state(&[mine]), state(&[others]));
    let answer = made(1);
    let before = [
        applied_in(0x201, A, &lost),
        applied_in(0x202, B, &won),
        told(&commit, &answer, 5),
    ];
    let ended = |control: &ControlState| End {
        members: vec![Final {
            lineage: lineage(0x202),
            ..end(B, control)
        }],
        living: Vec::new(),
    };
    let history = |last| [before.as_slice(), &[last]].concat();
    let forgotten = ended(&won);
    assert!(verdict("no_lost_commit", &history(Observation::Ended(&forgotten))).is_err());

    let mut waits = forgotten.clone();
    waits.members[0].aside = lost.history().iter().cloned().collect();
    assert_eq!(
        verdict("no_lost_commit", &history(Observation::Ended(&waits))),
        Ok(())
    );

    let mut kept = won.clone();
    for command in raft_state::candidates_of(
        &lost,
        &[],
        (
            A,
            &Name::from("node-1"),
            ControlLineage::from_wire(0x201).unwrap(),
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
fn a_commit_of_a_lineage_that_lost_is_not_forgotten_however_many_came_after_it() {
    let mine: Vec<_> = (0..65)
        .map(|base| set(base, &format!("mine {base}")))
        .collect();
    let won = state(&[set(0, "another's")]);
    let commit = request(1, A, 0, mine[0].clone());
    let answer = made(1);
    let ended = End {
        members: vec![Final {
            lineage: lineage(0x202),
            ..end(B, &won)
        }],
        living: Vec::new(),
    };
    for commits in [1, 64, 65] {
        let (first, last) = (state(&mine[..1]), state(&mine[..commits]));
        let history = [
            applied_in(0x201, A, &first),
            applied_in(0x202, B, &won),
            told(&commit, &answer, 5),
            applied_in(0x201, A, &last),
            Observation::Ended(&ended),
        ];
        assert!(verdict("no_lost_commit", &history).is_err(), "{commits}");
    }
}

#[test]
fn two_lineages_in_the_end_and_a_way_back_are_rejected() {
    let nothing = ControlState::default();
    let back = [
        applied_in(0x201, A, &nothing),
        applied_in(0x101, A, &nothing),
    ];
    assert!(verdict("one_lineage", &back).is_err());
    let both = End {
        members: [0x201, 0x202]
            .map(|wire| Final {
                lineage: lineage(wire),
                ..end(A, &nothing)
            })
            .to_vec(),
        living: Vec::new(),
    };
    assert!(verdict("one_lineage", &[Observation::Ended(&both)]).is_err());
    let left = |members: &[NodeId]| End {
        members: members.iter().map(|id| end(*id, &nothing)).collect(),
        living: Vec::new(),
    };
    let judge = |members: &[NodeId]| {
        let higher = applied_in(0x202, B, &nothing);
        verdict("one_lineage", &[higher, Observation::Ended(&left(members))])
    };
    assert!(judge(&[A, B]).is_err());
    assert_eq!(judge(&[A]), Ok(()), "who was dismissed went on alone");
}

#[test]
fn somebody_who_went_on_alone_and_is_forgotten_is_rejected() {
    let went_on = |founder| Survival {
        lineage: ControlLineage::first(A).next(founder, Incarnation(9)),
        reason: SurvivalReason::Thaw,
        by: "root".to_owned(),
        at_unix_ms: 1,
        revision: Revision(0),
    };
    let lost = state(&[ControlCommand::Survived(went_on(B))]);
    let won = state(&[ControlCommand::Survived(went_on(A))]);
    let mut knows = won.clone();
    knows.apply(&ControlCommand::KeepSurvival(went_on(B)));
    let verdict_on = |control: &ControlState| {
        let all = End {
            members: vec![end(A, control), end(B, control)],
            living: Vec::new(),
        };
        let seen = applied_in(0x202, B, &lost);
        verdict("known_survivals", &[seen, Observation::Ended(&all)])
    };
    assert_eq!(verdict_on(&knows), Ok(()));
    assert!(verdict_on(&won).is_err());
}
