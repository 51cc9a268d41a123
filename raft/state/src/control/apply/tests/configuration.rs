//! Tests commits, the configuration history and candidates.

use super::*;

#[test]
fn commit_on_an_outdated_base_revision_is_refused_without_effect() {
    let mut state = ControlState::default();
    assert_eq!(
        state.apply(&set_config_command(0, "a")),
        ControlOutcome::ConfigSet {
            revision: Revision(1)
        }
    );
    assert_eq!(
        state.apply(&set_config_command(0, "b")),
        ControlOutcome::ConfigStale {
            current: Revision(1),
            oldest: Revision(1),
        }
    );
    assert_eq!(state.config().unwrap().text, "a");
}

#[test]
fn retried_commit_is_idempotent() {
    let mut state = ControlState::default();
    let first = state.apply(&set_config_command(0, "a"));
    assert_eq!(state.apply(&set_config_command(0, "a")), first);
    assert_eq!(state.revision(), Revision(1));

    // A retry after a lost reply gets the same outcome, even after later commits.
    state.apply(&set_config_command(1, "b"));
    assert_eq!(state.apply(&set_config_command(0, "a")), first);
    assert_eq!(state.config().unwrap().text, "b");
}

#[test]
fn oversized_configuration_is_refused() {
    let mut state = ControlState::default();
    let long = "x".repeat(ControlState::MAX_CONFIG_BYTES + 1);
    assert_eq!(
        state.apply(&set_config_command(0, &long)),
        ControlOutcome::ConfigTooLarge { bytes: 4_194_305 }
    );
    assert_eq!(state, ControlState::default());
}

#[test]
fn config_history_keeps_at_most_64_revisions_and_16_mib() {
    let mut state = ControlState::default();
    (0..70).for_each(|base| drop(state.apply(&set_config_command(base, "small"))));
    assert_eq!(state.history().iter().len(), ConfigHistory::MAX_RECORDS);
    assert_eq!(state.history().get(Revision(6)), None);

    let large = "x".repeat(ControlState::MAX_CONFIG_BYTES);
    (70..76).for_each(|base| drop(state.apply(&set_config_command(base, &large))));
    let kept: Vec<_> = state
        .history()
        .iter()
        .map(|record| record.revision.0)
        .collect();
    assert_eq!(kept, [73, 74, 75, 76]);
    let refused = ControlOutcome::ConfigStale {
        current: Revision(76),
        oldest: Revision(73),
    };
    assert_eq!(state.apply(&set_config_command(1, "late")), refused);
    assert_eq!(state.config().unwrap().revision, Revision(76));
}

/// Builds the `SetConfigAlone` command, which earlier versions propose for a commit without the peer.
fn set_config_without_peer_command(base: u64, text: &str) -> ControlCommand {
    ControlCommand::SetConfigAlone {
        base: Revision(base),
        text: text.to_owned(),
        author: "root".to_owned(),
        at_unix_ms: 1,
    }
}

#[test]
fn commit_without_the_peer_never_evicts_unreplicated_revisions() {
    let mut state = ControlState::default();
    (0..3).for_each(|base| drop(state.apply(&set_config_command(base, "common"))));
    state.apply(&ControlCommand::RecordForcedQuorum(ForcedQuorum {
        cluster_generation: ClusterGeneration::first(NODE_A).next(NODE_B, Incarnation(9)),
        reason: ForcedQuorumReason::Automatic,
        requested_by: "policy".to_owned(),
        at_unix_ms: 7,
        revision: Revision(3),
    }));
    for base in 3..67 {
        let outcome = state.apply(&set_config_without_peer_command(base, "alone"));
        assert!(
            matches!(outcome, ControlOutcome::ConfigSet { .. }),
            "{base}"
        );
    }
    let full = ControlOutcome::HistoryFull { count: 64 };
    assert_eq!(
        state.apply(&set_config_without_peer_command(67, "one more")),
        full
    );
    assert_eq!(state.history().get(Revision(4)).unwrap().text, "alone");
    // After the peer has rejoined it has all revisions, so an ordinary commit succeeds.
    assert!(matches!(
        state.apply(&set_config_command(67, "one more")),
        ControlOutcome::ConfigSet { .. }
    ));
}

#[test]
fn config_candidate_is_stored_once_under_an_unused_name() {
    let mut state = ControlState::default();
    let kept = |name: &str| ControlOutcome::CandidateStored {
        name: Name::from(name),
    };
    assert_eq!(
        state.apply(&store_candidate_command("b-r4", candidate_config(4, "x"))),
        kept("b-r4")
    );
    assert_eq!(
        state.apply(&store_candidate_command("b-r4", candidate_config(4, "x"))),
        kept("b-r4")
    );
    assert_eq!(
        state.apply(&store_candidate_command("b-r4", candidate_config(4, "y"))),
        kept("b-r4-2")
    );
    assert_eq!(state.candidates().len(), 2);
    assert_eq!(state.candidates().get("b-r4-2").unwrap().record.text, "y");
}

#[test]
fn config_already_in_the_history_is_not_stored_as_a_candidate() {
    let mut state = ControlState::default();
    state.apply(&set_config_command(0, "x"));
    assert_eq!(
        state.apply(&store_candidate_command("b-r1", candidate_config(1, "x"))),
        ControlOutcome::CandidateInHistory {
            revision: Revision(1)
        }
    );
    assert!(state.candidates().is_empty());
}

#[test]
fn config_candidates_beyond_the_limit_are_refused_without_eviction() {
    let mut state = ControlState::default();
    for revision in 0..64 {
        state.apply(&store_candidate_command(
            "b",
            candidate_config(revision, "x"),
        ));
    }
    let full = ControlOutcome::CandidatesFull {
        count: 64,
        bytes: 64,
    };
    let one_more = store_candidate_command("b", candidate_config(64, "x"));
    assert_eq!(state.apply(&one_more), full);
    assert_eq!(state.candidates().len(), 64);
    // A candidate that is already stored is accepted despite the limit.
    assert!(matches!(
        state.apply(&store_candidate_command("b", candidate_config(63, "x"))),
        ControlOutcome::CandidateStored { .. }
    ));

    let drop = ControlCommand::DropCandidate {
        name: Name::from("b-7"),
    };
    assert_eq!(state.apply(&drop), ControlOutcome::CandidateDropped);
    assert_eq!(
        state.apply(&drop),
        ControlOutcome::CandidateUnknown {
            name: Name::from("b-7")
        }
    );
    assert_eq!(
        state.apply(&one_more),
        ControlOutcome::CandidateStored {
            name: Name::from("b-7")
        }
    );

    let large = "x".repeat(CandidateConfigs::MAX_BYTES);
    let mut state = ControlState::default();
    state.apply(&store_candidate_command("b", candidate_config(1, &large)));
    assert!(matches!(
        state.apply(&store_candidate_command("b", candidate_config(2, "x"))),
        ControlOutcome::CandidatesFull { count: 1, .. }
    ));
}
