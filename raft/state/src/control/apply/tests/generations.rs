//! Tests the generations of both groups, also on a witness and in snapshots.

use super::*;

#[test]
fn only_one_node_may_bootstrap_the_next_state_raft_group() {
    let mut state = ControlState::default();
    let form = |generation, bootstrap_node| ControlCommand::StartStateGeneration {
        generation,
        bootstrap_node,
        incarnation: Incarnation(3),
    };
    assert_eq!(
        state.apply(&form(2, NODE_A)),
        ControlOutcome::StateGenerationRefused { current: None }
    );
    assert_eq!(
        state.apply(&form(1, NODE_A)),
        ControlOutcome::StateGenerationStarted
    );
    assert_eq!(
        state.apply(&form(1, NODE_A)),
        ControlOutcome::StateGenerationStarted
    );
    let current = state.state_generation();
    for refused in [form(1, NODE_B), form(3, NODE_B)] {
        assert_eq!(
            state.apply(&refused),
            ControlOutcome::StateGenerationRefused { current }
        );
    }
    assert_eq!(
        state.apply(&form(2, NODE_B)),
        ControlOutcome::StateGenerationStarted
    );
    assert_eq!(state.state_generation().unwrap().bootstrap_node, NODE_B);
}

#[test]
fn state_generation_wire_id_differs_between_cluster_generations() {
    let mut common = ControlState::default();
    let formed = |mut state: ControlState, generation| {
        let form = ControlCommand::StartStateGeneration {
            generation,
            bootstrap_node: NODE_A,
            incarnation: Incarnation(3),
        };
        assert_eq!(state.apply(&form), ControlOutcome::StateGenerationStarted);
        state
    };
    common = formed(common, 1);
    let survived = |bootstrap_node| {
        let mut state = common.clone();
        state.apply(&ControlCommand::RecordForcedQuorum(ForcedQuorum {
            cluster_generation: ClusterGeneration::first(NODE_A)
                .next(bootstrap_node, Incarnation(9)),
            reason: ForcedQuorumReason::Automatic,
            requested_by: "policy".to_owned(),
            at_unix_ms: 1,
            revision: Revision(0),
        }));
        formed(state, 2)
    };
    let [one, other] =
        [NODE_A, NODE_B].map(|bootstrap_node| survived(bootstrap_node).state_generation().unwrap());
    assert_ne!(one.to_wire(), other.to_wire());
    assert_eq!(StateGeneration::number_from_wire(one.to_wire()), 2);
    // A witness joins with a stripped snapshot, and then receives only `StartStateGeneration` commands.
    let (node, mut witness) = (survived(NODE_B), survived(NODE_B).redacted_for_witness());
    assert_eq!(witness.state_generation(), node.state_generation());
    let form = ControlCommand::StartStateGeneration {
        generation: 3,
        bootstrap_node: NODE_B,
        incarnation: Incarnation(3),
    };
    witness.apply(&form);
    let mut node = node;
    node.apply(&form);
    assert_eq!(witness.state_generation(), node.state_generation());
}

#[test]
fn witness_stores_the_state_generation_but_no_configuration_or_port_blocks() {
    let form = ControlCommand::StartStateGeneration {
        generation: 1,
        bootstrap_node: NODE_A,
        incarnation: Incarnation(3),
    };
    let commands = [
        set_config_command(0, "secret"),
        claim_port_blocks_command(NODE_A, 0, 1),
        form,
    ];
    let (mut node, mut witness) = (ControlState::default(), ControlState::default());
    for mut command in commands {
        node.apply(&command);
        command.redact_for_witness();
        witness.apply(&command);
    }
    assert_eq!(witness, node.redacted_for_witness());
    assert_eq!(witness.state_generation(), node.state_generation());
    assert_eq!(witness.config(), None);
}

#[test]
fn snapshot_with_an_unknown_format_version_is_refused() {
    let mut state = ControlState::default();
    state.apply(&set_config_command(0, "a"));
    state.apply(&claim_port_blocks_command(NODE_B, 0, 3));
    let mut bytes = state.encode().unwrap();
    assert_eq!(ControlState::decode(&bytes), Ok(state));
    for found in [8, 99] {
        *bytes.first_mut().unwrap() = found;
        let supported = ControlState::VERSION;
        let refused = SnapshotError::UnsupportedVersion { found, supported };
        assert_eq!(ControlState::decode(&bytes), Err(refused));
    }
    assert_eq!(ControlState::decode(&[]), Err(SnapshotError::Empty));
}

#[test]
fn forced_quorum_is_recorded_only_once() {
    let mut state = ControlState::default();
    let survived = ControlCommand::RecordForcedQuorum(ForcedQuorum {
        cluster_generation: ClusterGeneration::first(NODE_A).next(NODE_B, Incarnation(9)),
        reason: ForcedQuorumReason::Unfreeze,
        requested_by: "root".to_owned(),
        at_unix_ms: 7,
        revision: Revision(0),
    });
    for _ in 0..2 {
        assert_eq!(state.apply(&survived), ControlOutcome::ForcedQuorumRecorded);
    }
    assert_eq!(state.forced_quorums().iter().len(), 1);
}
