//! Tests the choice of the running and the initial configuration.

use raft_state::{Incarnation, Survival, SurvivalReason};
use types::NodeId;

use super::*;

/// What `founder` has agreed on with itself: so many configurations, each of them its own.
fn alone(founder: u8, commits: u64) -> ControlState {
    let mut state = ControlState::default();
    let lineage = ControlLineage {
        generation: 2,
        life: Incarnation(9),
        founder: NodeId(founder),
    };
    state.apply(&ControlCommand::Survived(Survival {
        lineage,
        reason: SurvivalReason::Evidence,
        by: "policy".to_owned(),
        at_unix_ms: 0,
        revision: Revision::default(),
    }));
    for base in 0..commits {
        state.apply(&ControlCommand::SetConfig {
            base: Revision(base),
            text: include_str!("../../../../proto/config/examples/site.conf").to_owned(),
            author: format!("node {founder}"),
            at_unix_ms: 0,
        });
    }
    state
}

fn runs(state: &ControlState) -> Running {
    check_cached(state, &ConfigCache::default())
        .unwrap()
        .unwrap()
}

#[test]
fn until_a_node_has_caught_up_only_a_higher_number_of_its_foundation_counts() {
    let running = runs(&alone(1, 2));
    assert!(running.is_replaced_by(&alone(1, 3), false));
    assert!(!running.is_replaced_by(&alone(1, 2), false));
    assert!(
        !running.is_replaced_by(&alone(1, 1), false),
        "an older state"
    );
    assert!(
        !running.is_replaced_by(&alone(2, 3), false),
        "another survivor's"
    );
}

#[test]
fn then_whatever_the_others_agree_on_does() {
    let running = runs(&alone(1, 4));
    let elsewhere = |commits| {
        let mut state = alone(1, 0);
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
        assert!(!running.has_come_to(Revision(1), &elsewhere(commits)));
    }
    assert!(!running.is_replaced_by(&alone(1, 4), true));
    for (revision, has_come) in [(3, true), (4, true), (5, false)] {
        assert_eq!(
            running.has_come_to(Revision(revision), &alone(1, 5)),
            has_come
        );
    }
}

#[test]
fn another_survivors_configuration_replaces_this_ones_whatever_its_number() {
    let running = runs(&alone(1, 2));
    for commits in 1..4 {
        assert!(
            running.is_replaced_by(&alone(2, commits), true),
            "{commits}"
        );
    }
    assert!(!running.is_replaced_by(&alone(2, 0), true), "it has none");
    let mut joined = alone(1, 2);
    let lineage = ControlLineage {
        generation: 3,
        life: Incarnation(9),
        founder: NodeId(2),
    };
    let survival = alone(2, 0).survivals().iter().next().cloned().unwrap();
    joined.apply(&ControlCommand::Survived(Survival {
        lineage,
        ..survival
    }));
    assert!(!running.is_replaced_by(&joined, true), "it is the same one");
}

#[test]
fn a_file_is_another_configuration_when_it_means_something_else() {
    let committed = "config\n    authority\n        name  site\n    exit\nexit\n";
    assert!(means_the_same(
        "# our site\nconfig authority name site",
        committed
    ));
    assert!(!means_the_same("config authority name other", committed));
    assert!(!means_the_same("config authority nmae site", committed));
}

#[test]
fn a_first_configuration_that_is_no_file_is_not_waited_for() {
    let name = format!("tandem-first-{}", std::process::id());
    let pipe = std::env::temp_dir().join(name);
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let (told, answer) = std::sync::mpsc::sync_channel(1);
    let asked = pipe.clone();
    std::thread::spawn(move || told.send(read_first(&asked).map(|(text, _)| text)));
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
