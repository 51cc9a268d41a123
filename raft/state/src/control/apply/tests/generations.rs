//! Tests the generations of both groups, also on a witness and in snapshots.

use super::*;

#[test]
fn only_the_next_state_generation_can_be_formed_and_by_one_node() {
    let mut state = ControlState::default();
    let form = |generation, bootstrap_node| ControlCommand::FormState {
        generation,
        bootstrap_node,
        incarnation: Incarnation(3),
    };
    assert_eq!(
        state.apply(&form(2, A)),
        ControlOutcome::StateFormRefused { current: None }
    );
    assert_eq!(state.apply(&form(1, A)), ControlOutcome::StateFormed);
    assert_eq!(state.apply(&form(1, A)), ControlOutcome::StateFormed);
    let current = state.state_generation();
    for refused in [form(1, B), form(3, B)] {
        assert_eq!(
            state.apply(&refused),
            ControlOutcome::StateFormRefused { current }
        );
    }
    assert_eq!(state.apply(&form(2, B)), ControlOutcome::StateFormed);
    assert_eq!(state.state_generation().unwrap().bootstrap_node, B);
}

#[test]
fn state_generation_wire_id_differs_between_cluster_generations() {
    let mut common = ControlState::default();
    let formed = |mut state: ControlState, generation| {
        let form = ControlCommand::FormState {
            generation,
            bootstrap_node: A,
            incarnation: Incarnation(3),
        };
        assert_eq!(state.apply(&form), ControlOutcome::StateFormed);
        state
    };
    common = formed(common, 1);
    let survived = |bootstrap_node| {
        let mut state = common.clone();
        state.apply(&ControlCommand::RecordForcedQuorum(ForcedQuorum {
            cluster_generation: ClusterGeneration::first(A).next(bootstrap_node, Incarnation(9)),
            reason: ForcedQuorumReason::Evidence,
            by: "policy".to_owned(),
            at_unix_ms: 1,
            revision: Revision(0),
        }));
        formed(state, 2)
    };
    let [one, other] =
        [A, B].map(|bootstrap_node| survived(bootstrap_node).state_generation().unwrap());
    assert_ne!(one.to_wire(), other.to_wire());
    assert_eq!(StateGeneration::generation_of(one.to_wire()), 2);
    // A witness joins with a stripped snapshot, and then receives only `FormState` commands.
    let (node, mut witness) = (survived(B), survived(B).stripped());
    assert_eq!(witness.state_generation(), node.state_generation());
    let form = ControlCommand::FormState {
        generation: 3,
        bootstrap_node: B,
        incarnation: Incarnation(3),
    };
    witness.apply(&form);
    let mut node = node;
    node.apply(&form);
    assert_eq!(witness.state_generation(), node.state_generation());
}

#[test]
fn witness_stores_the_state_generation_but_no_configuration_or_port_blocks() {
    let form = ControlCommand::FormState {
        generation: 1,
        bootstrap_node: A,
        incarnation: Incarnation(3),
    };
    let commands = [set_config(0, "secret"), claim_port_blocks(A, 0, 1), form];
    let (mut node, mut witness) = (ControlState::default(), ControlState::default());
    for mut command in commands {
        node.apply(&command);
        command.strip();
        witness.apply(&command);
    }
    assert_eq!(witness, node.stripped());
    assert_eq!(witness.state_generation(), node.state_generation());
    assert_eq!(witness.config(), None);
}

#[test]
fn snapshot_with_an_unknown_format_version_is_refused() {
    let mut state = ControlState::default();
    state.apply(&set_config(0, "a"));
    state.apply(&claim_port_blocks(B, 0, 3));
    let mut bytes = state.encode().unwrap();
    assert_eq!(ControlState::decode(&bytes), Ok(state));
    for found in [8, 99] {
        *bytes.first_mut().unwrap() = found;
        let known = ControlState::VERSION;
        let refused = SnapshotError::Version { found, known };
        assert_eq!(ControlState::decode(&bytes), Err(refused));
    }
    assert_eq!(ControlState::decode(&[]), Err(SnapshotError::Empty));
}

#[test]
fn forced_quorum_is_recorded_only_once() {
    let mut state = ControlState::default();
    let survived = ControlCommand::RecordForcedQuorum(ForcedQuorum {
        cluster_generation: ClusterGeneration::first(A).next(B, Incarnation(9)),
        reason: ForcedQuorumReason::Unfreeze,
        by: "root".to_owned(),
        at_unix_ms: 7,
        revision: Revision(0),
    });
    for _ in 0..2 {
        assert_eq!(state.apply(&survived), ControlOutcome::ForcedQuorumRecorded);
    }
    assert_eq!(state.forced_quorums().iter().len(), 1);
}
