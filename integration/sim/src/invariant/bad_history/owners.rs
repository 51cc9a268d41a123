//! Histories in which a port block, generation, epoch or role has two owners or none.

use raft_state::{CertificateUpdate, MemberRecord, MembersCommand, MembershipState};

use super::*;

#[test]
fn shared_port_block_or_doubly_applied_claim_is_a_violation() {
    let of = |node| new_request(1, node, 0, claim_port_block(node, 0));
    let (a, b) = (of(NODE_A), of(NODE_B));
    let answer = RequestOutcome::Committed(ControlOutcome::PortBlocks {
        address: "198.51.100.1".parse().unwrap(),
        blocks: vec![16],
    });
    let both = [reply_event(&a, &answer, 1), reply_event(&b, &answer, 2)];
    assert!(check_invariant("no_port_twice", &both).is_err());

    let (once, twice) = (
        state_after_commands(&[claim_port_block(NODE_A, 0)]),
        state_after_commands(&[claim_port_block(NODE_A, 0), claim_port_block(NODE_A, 1)]),
    );
    let again = AppliedContent::Command(claim_port_block(NODE_A, 0).encode().unwrap());
    let history = [
        applied_event(NODE_A, 1, &again, &once),
        applied_event(NODE_A, 2, &again, &twice),
    ];
    assert!(check_invariant("no_port_twice", &history).is_err());
}

#[test]
fn port_block_may_change_owner_only_after_its_node_is_removed() {
    let member = |id| {
        ControlCommand::Members(MembersCommand::SetMember {
            record: MemberRecord {
                id,
                name: Name::from(format!("node-{id}")),
                kind: MemberKind::Node,
                addresses: Vec::new(),
                certificates: Vec::new(),
                software: String::new(),
                joined_unix_s: 0,
                membership_state: MembershipState::Member,
            },
            certificate_update: CertificateUpdate::Add,
            now_unix_s: 0,
        })
    };
    let all = |node| ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        known_block_count: 0,
        count: u16::MAX,
    };
    let before = [member(NODE_A), member(NODE_B), claim_port_block(NODE_A, 0)];
    let dismiss = ControlCommand::Members(MembersCommand::StartRemoval {
        id: NODE_A,
        requested_by: "root".to_owned(),
        now_unix_s: 0,
    });
    let remove = ControlCommand::Members(MembersCommand::RemoveMember { id: NODE_A });
    let release = ControlCommand::ReleasePortBlocks { node: NODE_A };
    let removed = [&before[..], &[dismiss, remove, release, all(NODE_B)]].concat();
    let stolen = [member(NODE_A), member(NODE_B), all(NODE_B)];
    let [before, removed, stolen] = [&before[..], &removed, &stolen].map(state_after_commands);
    let entry = AppliedContent::RaftInternal;
    let seen = [
        applied_event(NODE_B, 1, &entry, &before),
        applied_event(NODE_B, 9, &entry, &removed),
        // Node A lags behind.
        applied_event(NODE_A, 1, &entry, &before),
    ];
    assert_eq!(check_invariant("no_port_twice", &seen), Ok(()));
    let seen = [
        applied_event(NODE_B, 1, &entry, &before),
        applied_event(NODE_B, 9, &entry, &stolen),
    ];
    assert!(check_invariant("no_port_twice", &seen).is_err());
}

#[test]
fn state_group_restart_without_exactly_one_bootstrap_node_is_a_violation() {
    let form = |bootstrap_node| ControlCommand::StartStateGeneration {
        generation: 1,
        bootstrap_node,
        incarnation: Incarnation(1),
    };
    let (one, other) = (
        state_after_commands(&[form(NODE_A)]),
        state_after_commands(&[form(NODE_B)]),
    );
    let entry = AppliedContent::RaftInternal;
    let history = [
        applied_event(NODE_A, 1, &entry, &one),
        applied_event(NODE_B, 1, &entry, &other),
    ];
    assert!(check_invariant("one_generation", &history).is_err());
    let undecided = Observation::Applied {
        member: NODE_A,
        incarnation: 1,
        kind: MemberKind::Node,
        position: log_position(GroupName::State, 1),
        content: &entry,
        state: AppliedState::State(SessionSummary::default()),
    };
    assert!(check_invariant("one_generation", &[undecided]).is_err());
}

fn take_role_command(node: NodeId, epoch: Epoch) -> ControlCommand {
    ControlCommand::TakeRole {
        group: Name::from("lan-wan"),
        node,
        epoch,
    }
}

#[test]
fn epoch_with_two_owners_is_a_violation_across_cluster_generations() {
    let epoch = Epoch::NONE.next_claimable_by(NODE_A);
    let (mine, stolen) = (
        state_after_commands(&[take_role_command(NODE_A, epoch)]),
        state_after_commands(&[take_role_command(NODE_B, epoch)]),
    );
    assert!(
        check_invariant(
            "one_owner",
            &[applied_event_in_generation(0x201, NODE_A, &stolen)]
        )
        .is_err()
    );
    let apart = [
        applied_event_in_generation(0x201, NODE_A, &mine),
        applied_event_in_generation(0x202, NODE_B, &stolen),
    ];
    assert!(check_invariant("one_owner", &apart).is_err());
    let committed = [
        applied_event_in_generation(0x201, NODE_A, &mine),
        applied_event_in_generation(0x202, NODE_B, &mine),
    ];
    assert_eq!(check_invariant("one_owner", &committed), Ok(()));
}

#[test]
fn role_reverting_to_an_older_epoch_is_a_violation() {
    let first = Epoch::NONE.next_claimable_by(NODE_A);
    let second = first.next_claimable_by(NODE_B);
    let command =
        |node, epoch| AppliedContent::Command(take_role_command(node, epoch).encode().unwrap());
    let (old, new) = (
        state_after_commands(&[take_role_command(NODE_A, first)]),
        state_after_commands(&[take_role_command(NODE_B, second)]),
    );
    let (low, high) = (command(NODE_A, first), command(NODE_B, second));
    let rises = [
        applied_event(NODE_A, 1, &low, &old),
        applied_event(NODE_A, 2, &high, &new),
    ];
    assert_eq!(check_invariant("one_owner", &rises), Ok(()));
    // The role reverts through an entry, through a snapshot, or by disappearing.
    let none = ControlState::default();
    for (content, fallen) in [
        (&low, &old),
        (&AppliedContent::Snapshot, &old),
        (&low, &none),
    ] {
        let falls = [
            applied_event(NODE_A, 1, &high, &new),
            applied_event(NODE_A, 2, content, fallen),
        ];
        assert!(check_invariant("one_owner", &falls).is_err(), "{content:?}");
    }
    // A role changes only through a claim, and a valid claim must change it.
    let by_itself = [
        applied_event(NODE_A, 1, &low, &old),
        applied_event(NODE_A, 2, &AppliedContent::RaftInternal, &new),
    ];
    assert!(check_invariant("one_owner", &by_itself).is_err());
    let ignored = [
        applied_event(NODE_A, 1, &low, &old),
        applied_event(NODE_A, 2, &high, &old),
    ];
    assert!(check_invariant("one_owner", &ignored).is_err());
    // A restarted member reapplies the log from an earlier index.
    let again = [
        applied_event(NODE_A, 1, &low, &old),
        applied_event(NODE_A, 2, &high, &new),
        applied_event(NODE_A, 1, &low, &old),
    ];
    assert_eq!(check_invariant("one_owner", &again), Ok(()));
}

#[test]
fn role_reply_inconsistent_with_the_final_state_is_a_violation() {
    let first = Epoch::NONE.next_claimable_by(NODE_A);
    let second = first.next_claimable_by(NODE_B);
    let third = second.next_claimable_by(NODE_A);
    let current = state_after_commands(&[take_role_command(NODE_B, second)]);
    let recorded = applied_event(NODE_B, 1, &AppliedContent::Snapshot, &current);
    let all = FinalClusterState {
        members: vec![member_final_state(NODE_B, &current)],
        expected_sessions: Vec::new(),
    };
    let claim = |node, epoch| new_request(1, node, 0, take_role_command(node, epoch));
    let taken = RequestOutcome::Committed(ControlOutcome::RoleTaken);
    let refused = |node, epoch| {
        RequestOutcome::Committed(ControlOutcome::RoleRefused {
            current: raft_state::ActiveRole { node, epoch },
        })
    };
    let (late, right, newer) = (
        claim(NODE_A, first),
        claim(NODE_B, second),
        claim(NODE_A, third),
    );
    let lost = refused(NODE_B, second);
    let at_once = |request: &Request, answer: &RequestOutcome| {
        check_invariant("one_owner", &[recorded, reply_event(request, answer, 1)])
    };
    let in_the_end = |request: &Request, answer: &RequestOutcome| {
        let history = [
            recorded,
            reply_event(request, answer, 1),
            Observation::Ended(&all),
        ];
        check_invariant("one_owner", &history)
    };
    assert_eq!(in_the_end(&right, &taken), Ok(()));
    assert_eq!(in_the_end(&late, &lost), Ok(()));
    // The claim was committed by a member that crashed before its apply was observed.
    assert_eq!(in_the_end(&late, &taken), Ok(()));
    let wrong = [
        (&newer, &lost),
        (&late, &refused(NODE_A, second)),
        (&late, &RequestOutcome::Committed(ControlOutcome::Nothing)),
    ];
    for (request, answer) in wrong {
        assert!(at_once(request, answer).is_err(), "{answer:?}");
    }
    for (request, answer) in [(&newer, &taken), (&late, &refused(NODE_A, third))] {
        assert!(in_the_end(request, answer).is_err(), "{answer:?}");
    }
}
