//! Tests the choice of the running and the initial configuration.

use raft_state::{ClusterGeneration, ForcedQuorum, ForcedQuorumReason, Incarnation};
use types::NodeId;

use super::*;

/// The control state of `bootstrap_node` after it has forced a quorum and committed `commits` configurations.
fn state_after_forced_quorum(bootstrap_node: u8, commits: u64) -> ControlState {
    let mut state = ControlState::default();
    let cluster_generation = ClusterGeneration {
        generation: 2,
        incarnation: Incarnation(9),
        bootstrap_node: NodeId(bootstrap_node),
    };
    state.apply(&ControlCommand::RecordForcedQuorum(ForcedQuorum {
        cluster_generation,
        reason: ForcedQuorumReason::Automatic,
        requested_by: "policy".to_owned(),
        at_unix_ms: 0,
        revision: Revision::default(),
    }));
    for base in 0..commits {
        state.apply(&ControlCommand::SetConfig {
            base: Revision(base),
            text: include_str!("../../../../proto/config/examples/site.conf").to_owned(),
            author: format!("node {bootstrap_node}"),
            at_unix_ms: 0,
        });
    }
    state
}

fn running_config(state: &ControlState) -> RunningConfig {
    load_committed(state, &ConfigCache::default())
        .unwrap()
        .unwrap()
}

#[test]
fn before_catch_up_only_a_higher_revision_of_the_same_generation_is_applied() {
    let running = running_config(&state_after_forced_quorum(1, 2));
    assert!(running.is_replaced_by(&state_after_forced_quorum(1, 3), false));
    assert!(!running.is_replaced_by(&state_after_forced_quorum(1, 2), false));
    assert!(
        !running.is_replaced_by(&state_after_forced_quorum(1, 1), false),
        "an older state"
    );
    assert!(
        !running.is_replaced_by(&state_after_forced_quorum(2, 3), false),
        "another cluster generation"
    );
}

#[test]
fn after_catch_up_any_different_committed_configuration_is_applied() {
    let running = running_config(&state_after_forced_quorum(1, 4));
    let elsewhere = |commits| {
        let mut state = state_after_forced_quorum(1, 0);
        for base in 0..commits {
            state.apply(&ControlCommand::SetConfig {
                base: Revision(base),
                text: include_str!("../../../../proto/config/examples/site.conf").to_owned(),
                author: "the other node".to_owned(),
                at_unix_ms: 0,
            });
        }
        state
    };
    for commits in 1..6 {
        assert!(
            running.is_replaced_by(&elsewhere(commits), true),
            "{commits}"
        );
        assert!(!running.has_reached_revision(Revision(1), &elsewhere(commits)));
    }
    assert!(!running.is_replaced_by(&state_after_forced_quorum(1, 4), true));
    for (revision, has_come) in [(3, true), (4, true), (5, false)] {
        assert_eq!(
            running.has_reached_revision(Revision(revision), &state_after_forced_quorum(1, 5)),
            has_come
        );
    }
}

#[test]
fn configuration_from_another_forced_quorum_is_applied_regardless_of_revision() {
    let running = running_config(&state_after_forced_quorum(1, 2));
    for commits in 1..4 {
        assert!(
            running.is_replaced_by(&state_after_forced_quorum(2, commits), true),
            "{commits}"
        );
    }
    assert!(
        !running.is_replaced_by(&state_after_forced_quorum(2, 0), true),
        "it has none"
    );
    let mut joined = state_after_forced_quorum(1, 2);
    let cluster_generation = ClusterGeneration {
        generation: 3,
        incarnation: Incarnation(9),
        bootstrap_node: NodeId(2),
    };
    let forced_quorum = state_after_forced_quorum(2, 0)
        .forced_quorums()
        .iter()
        .next()
        .cloned()
        .unwrap();
    joined.apply(&ControlCommand::RecordForcedQuorum(ForcedQuorum {
        cluster_generation,
        ..forced_quorum
    }));
    assert!(!running.is_replaced_by(&joined, true), "it is the same one");
}

#[test]
fn configuration_comparison_ignores_layout_and_comments() {
    let committed = "config\n    authority\n        name  site\n    exit\nexit\n";
    assert!(configs_are_equivalent(
        "# our site\nconfig authority name site",
        committed
    ));
    assert!(!configs_are_equivalent(
        "config authority name other",
        committed
    ));
    assert!(!configs_are_equivalent(
        "config authority nmae site",
        committed
    ));
}

#[test]
fn fifo_as_initial_configuration_is_rejected_without_blocking() {
    let name = format!("tandem-first-{}", std::process::id());
    let pipe = std::env::temp_dir().join(name);
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let (sender, answer) = std::sync::mpsc::sync_channel(1);
    let asked = pipe.clone();
    std::thread::spawn(move || sender.send(read_initial_config(&asked).map(|(text, _)| text)));
    let answer = answer.recv_timeout(Duration::from_secs(10));
    std::fs::remove_file(&pipe).unwrap();
    let refused = answer.unwrap().unwrap_err();
    assert!(
        matches!(
            &refused,
            ConfigurationError::Unreadable {
                source: ReadError::NotAFile("a pipe"),
                ..
            }
        ),
        "{refused}"
    );
}
