//! Histories in which a port block, generation, epoch or role has two owners or none.

use raft_state::{CertificateUpdate, MemberRecord, MembersCommand, MembershipState};

use super::*;

#[test]
fn shared_port_block_or_doubly_applied_claim_is_a_violation() {
    let of = |node| request(1, node, 0, claim(node, 0));
    let (a, b) = (of(A), of(B));
    let answer = RequestOutcome::Outcome(ControlOutcome::PortBlocks {
        address: "198.51.100.1".parse().unwrap(),
        blocks: vec![16],
    });
    let both = [replied(&a, &answer, 1), replied(&b, &answer, 2)];
    assert!(verdict("no_port_twice", &both).is_err());

    let (once, twice) = (state(&[claim(A, 0)]), state(&[claim(A, 0), claim(A, 1)]));
    let again = AppliedContent::Command(claim(A, 0).encode().unwrap());
    let history = [applied(A, 1, &again, &once), applied(A, 2, &again, &twice)];
    assert!(verdict("no_port_twice", &history).is_err());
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
                since_unix_s: 0,
                membership_state: MembershipState::Member,
            },
            certificates: CertificateUpdate::Add,
            now_unix_s: 0,
        })
    };
    let all = |node| ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        held: 0,
        count: u16::MAX,
    };
    let before = [member(A), member(B), claim(A, 0)];
    let dismiss = ControlCommand::Members(MembersCommand::StartRemoval {
        id: A,
        by: "root".to_owned(),
        now_unix_s: 0,
    });
    let remove = ControlCommand::Members(MembersCommand::RemoveMember { id: A });
    let release = ControlCommand::ReleasePortBlocks { node: A };
    let removed = [&before[..], &[dismiss, remove, release, all(B)]].concat();
    let stolen = [member(A), member(B), all(B)];
    let [before, removed, stolen] = [&before[..], &removed, &stolen].map(state);
    let entry = AppliedContent::Consensus;
    let seen = [
        applied(B, 1, &entry, &before),
        applied(B, 9, &entry, &removed),
        // Node A lags behind.
        applied(A, 1, &entry, &before),
    ];
    assert_eq!(verdict("no_port_twice", &seen), Ok(()));
    let seen = [
        applied(B, 1, &entry, &before),
        applied(B, 9, &entry, &stolen),
    ];
    assert!(verdict("no_port_twice", &seen).is_err());
}

#[test]
fn state_generation_without_exactly_one_bootstrap_node_is_a_violation() {
    let form = |bootstrap_node| ControlCommand::FormState {
        generation: 1,
        bootstrap_node,
        incarnation: Incarnation(1),
    };
    let (one, other) = (state(&[form(A)]), state(&[form(B)]));
    let entry = AppliedContent::Consensus;
    let history = [applied(A, 1, &entry, &one), applied(B, 1, &entry, &other)];
    assert!(verdict("one_generation", &history).is_err());
    let undecided = Observation::Applied {
        member: A,
        incarnation: 1,
        kind: MemberKind::Node,
        position: log_position(GroupName::State, 1),
        content: &entry,
        state: AppliedState::State(SessionSummary::default()),
    };
    assert!(verdict("one_generation", &[undecided]).is_err());
}

fn take_role(node: NodeId, epoch: Epoch) -> ControlCommand {
    ControlCommand::TakeRole {
        group: Name::from("lan-wan"),
        node,
        epoch,
    }
}

#[test]
fn epoch_with_two_owners_is_a_violation_across_cluster_generations() {
    let epoch = Epoch::NONE.next_for(A);
    let (mine, stolen) = (state(&[take_role(A, epoch)]), state(&[take_role(B, epoch)]));
    assert!(verdict("one_owner", &[applied_in(0x201, A, &stolen)]).is_err());
    let apart = [applied_in(0x201, A, &mine), applied_in(0x202, B, &stolen)];
    assert!(verdict("one_owner", &apart).is_err());
    let committed = [applied_in(0x201, A, &mine), applied_in(0x202, B, &mine)];
    assert_eq!(verdict("one_owner", &committed), Ok(()));
}

#[test]
fn role_reverting_to_an_older_epoch_is_a_violation() {
    let first = Epoch::NONE.next_for(A);
    let second = first.next_for(B);
    let command = |node, epoch| AppliedContent::Command(take_role(node, epoch).encode().unwrap());
    let (old, new) = (
        state(&[take_role(A, first)]),
        state(&[take_role(B, second)]),
    );
    let (low, high) = (command(A, first), command(B, second));
    let rises = [applied(A, 1, &low, &old), applied(A, 2, &high, &new)];
    assert_eq!(verdict("one_owner", &rises), Ok(()));
    // The role reverts through an entry, through a snapshot, or by disappearing.
    let none = ControlState::default();
    for (content, fallen) in [
        (&low, &old),
        (&AppliedContent::Snapshot, &old),
        (&low, &none),
    ] {
        let falls = [applied(A, 1, &high, &new), applied(A, 2, content, fallen)];
        assert!(verdict("one_owner", &falls).is_err(), "{content:?}");
    }
    // A role changes only through a claim, and a valid claim must change it.
    let by_itself = [
        applied(A, 1, &low, &old),
        applied(A, 2, &AppliedContent::Consensus, &new),
    ];
    assert!(verdict("one_owner", &by_itself).is_err());
    let ignored = [applied(A, 1, &low, &old), applied(A, 2, &high, &old)];
    assert!(verdict("one_owner", &ignored).is_err());
    // A restarted member reapplies the log from an earlier index.
    let again = [
        applied(A, 1, &low, &old),
        applied(A, 2, &high, &new),
        applied(A, 1, &low, &old),
    ];
    assert_eq!(verdict("one_owner", &again), Ok(()));
}

#[test]
fn role_reply_inconsistent_with_the_final_state_is_a_violation() {
    let first = Epoch::NONE.next_for(A);
    let second = first.next_for(B);
    let third = second.next_for(A);
    let current = state(&[take_role(B, second)]);
    let recorded = applied(B, 1, &AppliedContent::Snapshot, &current);
    let all = FinalCluster {
        members: vec![final_state(B, &current)],
        expected_sessions: Vec::new(),
    };
    let claim = |node, epoch| request(1, node, 0, take_role(node, epoch));
    let taken = RequestOutcome::Outcome(ControlOutcome::RoleTaken);
    let refused = |node, epoch| {
        RequestOutcome::Outcome(ControlOutcome::RoleRefused {
            current: raft_state::Role { node, epoch },
        })
    };
    let (late, right, newer) = (claim(A, first), claim(B, second), claim(A, third));
    let lost = refused(B, second);
    let at_once = |request: &Request, answer: &RequestOutcome| {
        verdict("one_owner", &[recorded, replied(request, answer, 1)])
    };
    let in_the_end = |request: &Request, answer: &RequestOutcome| {
        let history = [
            recorded,
            replied(request, answer, 1),
            Observation::Ended(&all),
        ];
        verdict("one_owner", &history)
    };
    assert_eq!(in_the_end(&right, &taken), Ok(()));
    assert_eq!(in_the_end(&late, &lost), Ok(()));
    // Committed by a member that crashed before its apply was observed.
    assert_eq!(in_the_end(&late, &taken), Ok(()));
    let wrong = [
        (&newer, &lost),
        (&late, &refused(A, second)),
        (&late, &RequestOutcome::Outcome(ControlOutcome::Nothing)),
    ];
    for (request, answer) in wrong {
        assert!(at_once(request, answer).is_err(), "{answer:?}");
    }
    for (request, answer) in [(&newer, &taken), (&late, &refused(A, third))] {
        assert!(in_the_end(request, answer).is_err(), "{answer:?}");
    }
}
