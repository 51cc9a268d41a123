//! Histories with an invalid final state, or with payload sent to a witness.

use raft_state::{Batch, StateCommand};
use types::{SessionChange, SessionId};

use super::*;

#[test]
fn content_on_its_way_to_the_witness_or_held_by_it_is_rejected() {
    let carried = |to| Observation::Carried {
        to,
        bytes: b"..set secret 7..",
    };
    assert!(verdict("blind_witness", &[carried(MemberKind::Node)]).is_ok());
    assert!(verdict("blind_witness", &[carried(MemberKind::Witness)]).is_err());
    let holds = state(&[set(0, "a")]);
    let entry = Content::Consensus;
    assert!(verdict("blind_witness", &[applied(W, 1, &entry, &holds)]).is_err());
}

#[test]
fn nodes_that_differ_in_the_end_are_rejected() {
    let (one, other) = (state(&[set(0, "a")]), state(&[set(0, "b")]));
    let members = |b: Final| End {
        members: vec![end(A, &one), b],
        living: Vec::new(),
    };
    let same = members(end(B, &one));
    assert!(verdict("equal_in_the_end", &[Observation::Ended(&same)]).is_ok());
    let differ = members(end(B, &other));
    assert!(verdict("equal_in_the_end", &[Observation::Ended(&differ)]).is_err());
    let leaderless = End {
        members: vec![Final {
            leaders: [None, Some(A)],
            ..end(A, &one)
        }],
        living: Vec::new(),
    };
    assert!(verdict("equal_in_the_end", &[Observation::Ended(&leaderless)]).is_err());
}

fn batch(change: SessionChange) -> StateCommand {
    StateCommand::from(Batch {
        proposer: A,
        incarnation: Incarnation(1),
        sequence: 1,
        sessions: [change].into_iter().collect(),
        neighbors: Vec::new(),
    })
}

/// A session of node 1, open or ended.
const fn opened(version: u32, ended: bool) -> Opened {
    Opened {
        id: SessionId(7),
        node: A,
        life: 1,
        version,
        ended,
    }
}

/// Node 2 in the end, after `command`.
fn after(command: &StateCommand) -> Final {
    let mut state = ClusterState::default();
    state.apply(command);
    Final {
        state,
        ..end(B, &ControlState::default())
    }
}

#[test]
fn a_session_of_a_living_node_that_is_not_known_as_it_is_is_rejected() {
    let with = |state: Final, session| {
        let all = End {
            members: vec![state],
            living: vec![session],
        };
        verdict("no_lost_session", &[Observation::Ended(&all)])
    };
    let lives = batch(opened(2, false).change());
    let nothing = || end(B, &ControlState::default());
    assert_eq!(with(after(&lives), opened(2, false)), Ok(()));
    assert_eq!(with(nothing(), opened(2, true)), Ok(()));
    assert!(with(nothing(), opened(1, false)).is_err());
    assert!(with(after(&lives), opened(3, false)).is_err());
    assert!(with(after(&lives), opened(3, true)).is_err());
}

#[test]
fn what_a_node_has_applied_and_forgotten_is_rejected_in_the_same_life() {
    let command = |version, ended| batch(opened(version, ended).change());
    let ends = |applied: &StateCommand, life, last: Final| {
        let content = Content::Command(applied.encode().unwrap());
        let applied = Observation::Applied {
            member: B,
            life,
            kind: MemberKind::Node,
            place: place(GroupName::State, 1),
            content: &content,
            state: Applied::State(Sessions::default()),
        };
        let all = End {
            members: vec![last],
            living: Vec::new(),
        };
        verdict("nothing_forgotten", &[applied, Observation::Ended(&all)])
    };
    let (lives, ended) = (command(1, false), command(2, true));
    let nothing = || end(B, &ControlState::default());
    assert_eq!(ends(&lives, 1, after(&lives)), Ok(()));
    assert_eq!(ends(&lives, 1, after(&ended)), Ok(()));
    assert!(ends(&lives, 1, nothing()).is_err());
    assert_eq!(ends(&lives, 0, nothing()), Ok(()), "it has died since");
    assert_eq!(ends(&ended, 1, nothing()), Ok(()));
    assert!(ends(&ended, 1, after(&lives)).is_err());
}

#[test]
fn a_group_that_ends_without_a_reason_of_its_disk_is_rejected() {
    let stopped = Observation::Stopped {
        member: A,
        reason: "panicked",
    };
    assert!(verdict("keeps_running", &[stopped]).is_err());
}
