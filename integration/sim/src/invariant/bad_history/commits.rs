//! Histories with lost, wrongly rejected or non-linearizable commits.

use super::*;

#[test]
fn lost_acknowledged_commit_is_a_violation() {
    let commit = request(1, A, 0, set(0, "mine"));
    let answer = committed(1);
    let ack = replied(&commit, &answer, 5);
    let other = state(&[set(0, "another's")]);
    let replaced = applied(B, 3, &AppliedContent::Consensus, &other);
    assert!(verdict("no_lost_commit", &[ack, replaced]).is_err());
    let nothing = FinalCluster {
        members: vec![final_state(B, &ControlState::default())],
        expected_sessions: Vec::new(),
    };
    assert!(verdict("no_lost_commit", &[ack, Observation::Ended(&nothing)]).is_err());
}

#[test]
fn refused_commit_that_is_applied_is_a_violation() {
    let commit = request(1, A, 0, set(0, "mine"));
    let runs = state(&[set(0, "mine")]);
    let ran = applied(B, 3, &AppliedContent::Consensus, &runs);
    for answer in [RequestOutcome::NotProposed, stale(7)] {
        let denied = replied(&commit, &answer, 5);
        assert!(verdict("honest_answers", &[denied, ran]).is_err());
        assert!(verdict("honest_answers", &[ran, denied]).is_err());
    }
    assert!(
        verdict(
            "honest_answers",
            &[ran, replied(&commit, &RequestOutcome::Unknown, 5)]
        )
        .is_ok()
    );
}

#[test]
fn non_linearizable_commit_order_is_a_violation() {
    let (first, second) = (request(1, A, 0, set(0, "a")), request(2, B, 9, set(1, "b")));
    let (one, two) = (committed(1), committed(2));
    let ended = FinalCluster::default();
    let fine = [
        replied(&first, &one, 5),
        replied(&second, &two, 12),
        Observation::Ended(&ended),
    ];
    assert_eq!(verdict("linearizable", &fine), Ok(()));
    // Revision 2 was acknowledged before revision 1 was requested.
    let early = request(2, B, 0, set(1, "b"));
    let late = request(1, A, 20, set(0, "a"));
    let wrong = [
        replied(&early, &two, 12),
        replied(&late, &one, 25),
        Observation::Ended(&ended),
    ];
    assert!(verdict("linearizable", &wrong).is_err());
    // A stale reply names a revision that was already superseded when the request was sent.
    let (reader, met) = (request(3, A, 30, set(0, "c")), stale(1));
    let wrong = [
        replied(&first, &one, 5),
        replied(&second, &two, 12),
        replied(&reader, &met, 31),
        Observation::Ended(&ended),
    ];
    assert!(verdict("linearizable", &wrong).is_err());
    let twice = request(4, B, 0, set(0, "d"));
    assert!(
        verdict(
            "linearizable",
            &[replied(&first, &one, 5), replied(&twice, &one, 6)]
        )
        .is_err()
    );
}

#[test]
fn different_entries_at_one_log_index_are_a_violation() {
    let nothing = ControlState::default();
    let entries = [1, 2].map(|byte| AppliedContent::Command(vec![byte]));
    let [one, other] =
        [(A, 0), (B, 1)].map(|(node, entry)| applied(node, 4, &entries[entry], &nothing));
    assert!(verdict("log_matching", &[one, other]).is_err());
    let changed = state(&[set(0, "a")]);
    let same_entry = applied(B, 4, &entries[0], &changed);
    assert!(verdict("log_matching", &[one, same_entry]).is_err());
}
