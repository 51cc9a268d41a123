//! Histories with an invalid final state, or with payload sent to a witness.

use raft_state::{Batch, StateCommand};
use types::{SessionChange, SessionId};

use super::*;

#[test]
fn payload_sent_to_or_stored_by_the_witness_is_a_violation() {
    let carried = |to| Observation::MessageSent {
        to,
        bytes: b"..set secret 7..",
    };
    assert!(verdict("blind_witness", &[carried(MemberKind::Node)]).is_ok());
    assert!(verdict("blind_witness", &[carried(MemberKind::Witness)]).is_err());
    let holds = state(&[set(0, "a")]);
    let entry = AppliedContent::Consensus;
    assert!(verdict("blind_witness", &[applied(W, 1, &entry, &holds)]).is_err());
}

#[test]
fn differing_final_states_or_missing_leader_are_a_violation() {
    let (one, other) = (state(&[set(0, "a")]), state(&[set(0, "b")]));
    let members = |b: FinalMember| FinalCluster {
        members: vec![final_state(A, &one), b],
        expected_sessions: Vec::new(),
    };
    let same = members(final_state(B, &one));
    assert!(verdict("equal_in_the_end", &[Observation::Ended(&same)]).is_ok());
    let differ = members(final_state(B, &other));
    assert!(verdict("equal_in_the_end", &[Observation::Ended(&differ)]).is_err());
    let leaderless = FinalCluster {
        members: vec![FinalMember {
            leaders: [None, Some(A)],
            ..final_state(A, &one)
        }],
        expected_sessions: Vec::new(),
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
const fn opened(version: u32, ended: bool) -> OpenedSession {
    OpenedSession {
        id: SessionId(7),
        node: A,
        incarnation: 1,
        version,
        ended,
    }
}

/// The final state of node 2 after applying `command`.
fn final_state_after(command: &StateCommand) -> FinalMember {
    let mut state = ClusterState::default();
    state.apply(command);
    FinalMember {
        state,
        ..final_state(B, &ControlState::default())
    }
}

#[test]
fn missing_or_outdated_session_of_a_running_node_is_a_violation() {
    let with = |state: FinalMember, session| {
        let all = FinalCluster {
            members: vec![state],
            expected_sessions: vec![session],
        };
        verdict("no_lost_session", &[Observation::Ended(&all)])
    };
    let open_session = batch(opened(2, false).change());
    let nothing = || final_state(B, &ControlState::default());
    assert_eq!(
        with(final_state_after(&open_session), opened(2, false)),
        Ok(())
    );
    assert_eq!(with(nothing(), opened(2, true)), Ok(()));
    assert!(with(nothing(), opened(1, false)).is_err());
    assert!(with(final_state_after(&open_session), opened(3, false)).is_err());
    assert!(with(final_state_after(&open_session), opened(3, true)).is_err());
}

#[test]
fn session_rollback_within_one_incarnation_is_a_violation() {
    let command = |version, ended| batch(opened(version, ended).change());
    let ends = |applied: &StateCommand, incarnation, last: FinalMember| {
        let content = AppliedContent::Command(applied.encode().unwrap());
        let applied = Observation::Applied {
            member: B,
            incarnation,
            kind: MemberKind::Node,
            position: log_position(GroupName::State, 1),
            content: &content,
            state: AppliedState::State(SessionSummary::default()),
        };
        let all = FinalCluster {
            members: vec![last],
            expected_sessions: Vec::new(),
        };
        verdict("nothing_forgotten", &[applied, Observation::Ended(&all)])
    };
    let (open_session, ended) = (command(1, false), command(2, true));
    let nothing = || final_state(B, &ControlState::default());
    assert_eq!(
        ends(&open_session, 1, final_state_after(&open_session)),
        Ok(())
    );
    assert_eq!(ends(&open_session, 1, final_state_after(&ended)), Ok(()));
    assert!(ends(&open_session, 1, nothing()).is_err());
    assert_eq!(
        ends(&open_session, 0, nothing()),
        Ok(()),
        "it has died since"
    );
    assert_eq!(ends(&ended, 1, nothing()), Ok(()));
    assert!(ends(&ended, 1, final_state_after(&open_session)).is_err());
}

#[test]
fn stopped_raft_group_is_a_violation() {
    let stopped = Observation::Stopped {
        member: A,
        reason: "panicked",
    };
    assert!(verdict("keeps_running", &[stopped]).is_err());
}
