//! Histories with lost, wrongly rejected or non-linearizable commits.

use super::*;

#[test]
fn lost_acknowledged_commit_is_a_violation() {
    let commit = new_request(1, NODE_A, 0, set_config(0, "mine"));
    let answer = committed_outcome(1);
    let ack = reply_event(&commit, &answer, 5);
    let other = state_after_commands(&[set_config(0, "another's")]);
    let replaced = applied_event(NODE_B, 3, &AppliedContent::RaftInternal, &other);
    assert!(check_invariant("no_lost_commit", &[ack, replaced]).is_err());
    let nothing = FinalClusterState {
        members: vec![member_final_state(NODE_B, &ControlState::default())],
        expected_sessions: Vec::new(),
    };
    assert!(check_invariant("no_lost_commit", &[ack, Observation::Ended(&nothing)]).is_err());
}

#[test]
fn refused_commit_that_is_applied_is_a_violation() {
    let commit = new_request(1, NODE_A, 0, set_config(0, "mine"));
    let runs = state_after_commands(&[set_config(0, "mine")]);
    let ran = applied_event(NODE_B, 3, &AppliedContent::RaftInternal, &runs);
    for answer in [RequestOutcome::NotProposed, stale_base_revision_outcome(7)] {
        let denied = reply_event(&commit, &answer, 5);
        assert!(check_invariant("honest_answers", &[denied, ran]).is_err());
        assert!(check_invariant("honest_answers", &[ran, denied]).is_err());
    }
    assert!(
        check_invariant(
            "honest_answers",
            &[ran, reply_event(&commit, &RequestOutcome::Unknown, 5)]
        )
        .is_ok()
    );
}

#[test]
fn non_linearizable_commit_order_is_a_violation() {
    let (first, second) = (
        new_request(1, NODE_A, 0, set_config(0, "a")),
        new_request(2, NODE_B, 9, set_config(1, "b")),
    );
    let (one, two) = (committed_outcome(1), committed_outcome(2));
    let ended = FinalClusterState::default();
    let fine = [
        reply_event(&first, &one, 5),
        reply_event(&second, &two, 12),
        Observation::Ended(&ended),
    ];
    assert_eq!(check_invariant("linearizable", &fine), Ok(()));
    // Revision 2 was acknowledged before revision 1 was requested.
    let early = new_request(2, NODE_B, 0, set_config(1, "b"));
    let late = new_request(1, NODE_A, 20, set_config(0, "a"));
    let wrong = [
        reply_event(&early, &two, 12),
        reply_event(&late, &one, 25),
        Observation::Ended(&ended),
    ];
    assert!(check_invariant("linearizable", &wrong).is_err());
    // A stale reply names a revision that was already superseded when the request was sent.
    let (reader, met) = (
        new_request(3, NODE_A, 30, set_config(0, "c")),
        stale_base_revision_outcome(1),
    );
    let wrong = [
        reply_event(&first, &one, 5),
        reply_event(&second, &two, 12),
        reply_event(&reader, &met, 31),
        Observation::Ended(&ended),
    ];
    assert!(check_invariant("linearizable", &wrong).is_err());
    let twice = new_request(4, NODE_B, 0, set_config(0, "d"));
    assert!(
        check_invariant(
            "linearizable",
            &[reply_event(&first, &one, 5), reply_event(&twice, &one, 6)]
        )
        .is_err()
    );
}

#[test]
fn different_entries_at_one_log_index_are_a_violation() {
    let nothing = ControlState::default();
    let entries = [1, 2].map(|byte| AppliedContent::Command(vec![byte]));
    let [one, other] = [(NODE_A, 0), (NODE_B, 1)]
        .map(|(node, entry)| applied_event(node, 4, &entries[entry], &nothing));
    assert!(check_invariant("log_matching", &[one, other]).is_err());
    let changed = state_after_commands(&[set_config(0, "a")]);
    let same_entry = applied_event(NODE_B, 4, &entries[0], &changed);
    assert!(check_invariant("log_matching", &[one, same_entry]).is_err());
}
