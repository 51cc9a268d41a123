//! Tests the ownership of roles and port blocks.

use super::*;

fn granted_blocks(outcome: ControlOutcome) -> Vec<u16> {
    let ControlOutcome::PortBlocks { blocks, .. } = outcome else {
        panic!("{outcome}");
    };
    blocks
}

/// Checks that NAT port blocks are freed only after a recorded removal, because a member, or a node not yet listed, may
/// be using them.
#[test]
fn port_blocks_are_released_only_for_a_removed_node() {
    let mut state = ControlState::default();
    let release = ControlCommand::ReleasePortBlocks { node: NODE_B };
    let member = |id: NodeId| {
        ControlCommand::Members(MembersCommand::SetMember {
            record: MemberRecord {
                id,
                name: Name::from(if id == NODE_A { "a" } else { "b" }),
                kind: types::MemberKind::Node,
                addresses: Vec::new(),
                certificates: Vec::new(),
                software: String::new(),
                joined_unix_s: 1,
                membership_state: MembershipState::Member,
            },
            certificate_update: CertificateUpdate::Add,
            now_unix_s: 1,
        })
    };
    let dismiss = MembersCommand::StartRemoval {
        id: NODE_B,
        requested_by: "uid 0".to_owned(),
        now_unix_s: 2,
    };
    state.apply(&claim_port_blocks_command(NODE_A, 0, 1));
    state.apply(&claim_port_blocks_command(NODE_B, 0, 110));
    let held = |state: &ControlState, node| {
        let address = "198.51.100.1".parse().unwrap();
        state.granted_port_blocks(node, address).len()
    };
    // The member list is empty, has A, has both, and then has B as leaving.
    let steps = [
        ControlCommand::Stripped,
        member(NODE_A),
        member(NODE_B),
        ControlCommand::Members(dismiss),
    ];
    for step in steps {
        state.apply(&step);
        assert_eq!(state.removed_nodes_owning_port_blocks(), []);
        assert_eq!(state.apply(&release), ControlOutcome::Nothing);
        assert_eq!(held(&state, NODE_B), 109, "{step}");
    }
    state.apply(&ControlCommand::Members(MembersCommand::RemoveMember {
        id: NODE_B,
    }));
    assert_eq!(state.removed_nodes_owning_port_blocks(), [NODE_B]);
    for _ in 0..2 {
        assert_eq!(state.apply(&release), ControlOutcome::PortBlocksReleased);
        assert_eq!((held(&state, NODE_A), held(&state, NODE_B)), (1, 0));
    }
    assert_eq!(state.removed_nodes_owning_port_blocks(), []);
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_A, 1, 109))).len(),
        110
    );
}

#[test]
fn active_role_claim_with_a_lower_epoch_is_refused() {
    let mut state = ControlState::default();
    let older = Epoch::NONE.next_claimable_by(NODE_A);
    let newer = older.next_claimable_by(NODE_B);
    assert_eq!(
        state.apply(&take_role_command(NODE_B, newer)),
        ControlOutcome::RoleTaken
    );
    let current = ActiveRole {
        node: NODE_B,
        epoch: newer,
    };
    assert_eq!(
        state.apply(&take_role_command(NODE_A, older)),
        ControlOutcome::RoleRefused { current }
    );
    assert_eq!(
        state.apply(&take_role_command(NODE_B, newer)),
        ControlOutcome::RoleTaken
    );
    assert_eq!(state.active_role(&Name::from("lan-wan")), Some(current));
    assert_eq!(state.highest_epoch(), newer);
}

#[test]
fn port_blocks_are_granted_by_node_parity_lowest_first_and_never_twice() {
    let mut state = ControlState::default();
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_A, 0, 2))),
        [17, 19]
    );
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_B, 0, 2))),
        [16, 18]
    );
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_A, 2, 1))),
        [17, 19, 21]
    );
    // A retried claim, after a lost reply, is granted no further blocks.
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_A, 2, 1))),
        [17, 19, 21]
    );
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_A, 3, u16::MAX))).len(),
        110 - 2
    );
    assert_eq!(
        granted_blocks(state.apply(&claim_port_blocks_command(NODE_B, 2, 1))),
        [16, 18]
    );
}
