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
    assert!(check_invariant("blind_witness", &[carried(MemberKind::Node)]).is_ok());
    assert!(check_invariant("blind_witness", &[carried(MemberKind::Witness)]).is_err());
    let holds = state_after_commands(&[set_config(0, "a")]);
    let entry = AppliedContent::RaftInternal;
    assert!(
        check_invariant(
            "blind_witness",
            &[applied_event(WITNESS, 1, &entry, &holds)]
        )
        .is_err()
    );
}

#[test]
fn differing_final_states_or_missing_leader_are_a_violation() {
    let (one, other) = (
        state_after_commands(&[set_config(0, "a")]),
        state_after_commands(&[set_config(0, "b")]),
    );
    let members = |b: FinalMemberState| FinalClusterState {
        members: vec![member_final_state(NODE_A, &one), b],
        expected_sessions: Vec::new(),
    };
    let same = members(member_final_state(NODE_B, &one));
    assert!(check_invariant("equal_in_the_end", &[Observation::Ended(&same)]).is_ok());
    let differ = members(member_final_state(NODE_B, &other));
    assert!(check_invariant("equal_in_the_end", &[Observation::Ended(&differ)]).is_err());
    let leaderless = FinalClusterState {
        members: vec![FinalMemberState {
            control_and_state_leaders: [None, Some(NODE_A)],
            ..member_final_state(NODE_A, &one)
        }],
        expected_sessions: Vec::new(),
    };
    assert!(check_invariant("equal_in_the_end", &[Observation::Ended(&leaderless)]).is_err());
}

fn batch_with_change(change: SessionChange) -> StateCommand {
    StateCommand::from(Batch {
        proposer: NODE_A,
        incarnation: Incarnation(1),
        sequence: 1,
        sessions: [change].into_iter().collect(),
        neighbors: Vec::new(),
    })
}

/// A session of node 1, open or ended.
const fn test_session(version: u32, ended: bool) -> OpenedSession {
    OpenedSession {
        id: SessionId(7),
        node: NODE_A,
        incarnation: 1,
        version,
        ended,
    }
}

/// The final state of node 2 after applying `command`.
fn final_state_after(command: &StateCommand) -> FinalMemberState {
    let mut state_group_replica = ClusterState::default();
    state_group_replica.apply(command);
    FinalMemberState {
        state_group_replica,
        ..member_final_state(NODE_B, &ControlState::default())
    }
}

#[test]
fn missing_or_outdated_session_of_a_running_node_is_a_violation() {
    let with = |state: FinalMemberState, session| {
        let all = FinalClusterState {
            members: vec![state],
            expected_sessions: vec![session],
        };
        check_invariant("no_lost_session", &[Observation::Ended(&all)])
    };
    let open_session = batch_with_change(test_session(2, false).to_session_change());
    let nothing = || member_final_state(NODE_B, &ControlState::default());
    assert_eq!(
        with(final_state_after(&open_session), test_session(2, false)),
        Ok(())
    );
    assert_eq!(with(nothing(), test_session(2, true)), Ok(()));
    assert!(with(nothing(), test_session(1, false)).is_err());
    assert!(with(final_state_after(&open_session), test_session(3, false)).is_err());
    assert!(with(final_state_after(&open_session), test_session(3, true)).is_err());
}

#[test]
fn session_rollback_within_one_incarnation_is_a_violation() {
    let command =
        |version, ended| batch_with_change(test_session(version, ended).to_session_change());
    let ends = |applied: &StateCommand, incarnation, last: FinalMemberState| {
        let content = AppliedContent::Command(applied.encode().unwrap());
        let applied = Observation::Applied {
            member: NODE_B,
            incarnation,
            kind: MemberKind::Node,
            position: log_position(GroupName::State, 1),
            content: &content,
            state: AppliedState::State(SessionSummary::default()),
        };
        let all = FinalClusterState {
            members: vec![last],
            expected_sessions: Vec::new(),
        };
        check_invariant("nothing_forgotten", &[applied, Observation::Ended(&all)])
    };
    let (open_session, ended) = (command(1, false), command(2, true));
    let nothing = || member_final_state(NODE_B, &ControlState::default());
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
        member: NODE_A,
        reason: "panicked",
    };
    assert!(check_invariant("keeps_running", &[stopped]).is_err());
}
