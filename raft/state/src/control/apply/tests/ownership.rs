//! Tests the ownership of roles and port blocks.

use super::*;

fn blocks(outcome: ControlOutcome) -> Vec<u16> {
    let ControlOutcome::PortBlocks { blocks, .. } = outcome else {
        panic!("{outcome}");
    };
    blocks
}

/// Only a recorded removal frees port blocks: a member, or a node not yet listed, may be using its blocks.
#[test]
fn port_blocks_are_released_only_for_a_removed_node() {
    let mut state = ControlState::default();
    let release = ControlCommand::ReleasePortBlocks { node: B };
    let member = |id: NodeId| {
        ControlCommand::Members(MembersCommand::SetMember {
            record: MemberRecord {
                id,
                name: Name::from(if id == A { "a" } else { "b" }),
                kind: types::MemberKind::Node,
                addresses: Vec::new(),
                certificates: Vec::new(),
                software: String::new(),
                since_unix_s: 1,
                membership_state: MembershipState::Member,
            },
            certificates: CertificateUpdate::Add,
            now_unix_s: 1,
        })
    };
    let dismiss = MembersCommand::StartRemoval {
        id: B,
        by: "uid 0".to_owned(),
        now_unix_s: 2,
    };
    state.apply(&claim_port_blocks(A, 0, 1));
    state.apply(&claim_port_blocks(B, 0, 110));
    let held = |state: &ControlState, node| {
        let address = "198.51.100.1".parse().unwrap();
        state.granted(node, address).len()
    };
    // The member list is empty, has A, has both, and then has B as leaving.
    let steps = [
        ControlCommand::Stripped,
        member(A),
        member(B),
        ControlCommand::Members(dismiss),
    ];
    for step in steps {
        state.apply(&step);
        assert_eq!(state.removed_with_port_blocks(), []);
        assert_eq!(state.apply(&release), ControlOutcome::Nothing);
        assert_eq!(held(&state, B), 109, "{step}");
    }
    state.apply(&ControlCommand::Members(MembersCommand::RemoveMember {
        id: B,
    }));
    assert_eq!(state.removed_with_port_blocks(), [B]);
    for _ in 0..2 {
        assert_eq!(state.apply(&release), ControlOutcome::PortBlocksReleased);
        assert_eq!((held(&state, A), held(&state, B)), (1, 0));
    }
    assert_eq!(state.removed_with_port_blocks(), []);
    assert_eq!(
        blocks(state.apply(&claim_port_blocks(A, 1, 109))).len(),
        110
    );
}

#[test]
fn active_role_claim_with_a_lower_epoch_is_refused() {
    let mut state = ControlState::default();
    let older = Epoch::NONE.next_for(A);
    let newer = older.next_for(B);
    assert_eq!(state.apply(&take_role(B, newer)), ControlOutcome::RoleTaken);
    let current = Role {
        node: B,
        epoch: newer,
    };
    assert_eq!(
        state.apply(&take_role(A, older)),
        ControlOutcome::RoleRefused { current }
    );
    assert_eq!(state.apply(&take_role(B, newer)), ControlOutcome::RoleTaken);
    assert_eq!(state.role(&Name::from("lan-wan")), Some(current));
    assert_eq!(state.highest_epoch(), newer);
}

#[test]
fn port_blocks_are_granted_by_node_parity_lowest_first_and_never_twice() {
    let mut state = ControlState::default();
    assert_eq!(blocks(state.apply(&claim_port_blocks(A, 0, 2))), [17, 19]);
    assert_eq!(blocks(state.apply(&claim_port_blocks(B, 0, 2))), [16, 18]);
    assert_eq!(
        blocks(state.apply(&claim_port_blocks(A, 2, 1))),
        [17, 19, 21]
    );
    // A retried claim, after a lost reply, is granted no further blocks.
    assert_eq!(
        blocks(state.apply(&claim_port_blocks(A, 2, 1))),
        [17, 19, 21]
    );
    assert_eq!(
        blocks(state.apply(&claim_port_blocks(A, 3, u16::MAX))).len(),
        110 - 2
    );
    assert_eq!(blocks(state.apply(&claim_port_blocks(B, 2, 1))), [16, 18]);
}
