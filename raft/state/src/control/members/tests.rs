//! Tests that tokens are single-use and certificates are valid only while listed.

use proptest::prelude::*;

use super::*;
use crate::control::{ControlCommand, ControlOutcome, ControlState};

mod certificates;
mod removals;
mod tokens;

const NODE_A: NodeId = NodeId(1);
const NODE_B: NodeId = NodeId(2);
const WITNESS: NodeId = NodeId(3);
const TOKEN_EXPIRY_UNIX_S: u64 = 1_000;

fn test_fingerprint(number: u8) -> Fingerprint {
    Fingerprint([number; 32])
}

fn test_address(last: u8) -> SocketAddr {
    SocketAddr::from(([198, 51, 100, last], 7400))
}

fn member_record(id: NodeId, name: &str, certificate: u8) -> MemberRecord {
    MemberRecord {
        id,
        name: Name::from(name),
        kind: MemberKind::Node,
        addresses: vec![test_address(id.0)],
        certificates: vec![CertificateRecord {
            fingerprint: test_fingerprint(certificate),
            expires_unix_s: 10_000,
        }],
        software: "0.1.0".to_owned(),
        joined_unix_s: 5,
        membership_state: MembershipState::Member,
    }
}

fn set_member_command(
    record: MemberRecord,
    certificate_update: CertificateUpdate,
) -> MembersCommand {
    MembersCommand::SetMember {
        record,
        certificate_update,
        now_unix_s: 10,
    }
}

fn add_token_command(token: u8, kind: MemberKind, replaces: Option<&str>) -> MembersCommand {
    MembersCommand::AddToken {
        hash: test_fingerprint(token),
        kind,
        expires_unix_s: TOKEN_EXPIRY_UNIX_S,
        replaces: replaces.map(Name::from),
        now_unix_s: 10,
    }
}

fn joining_member(name: &str, key: u8) -> JoiningMember {
    JoiningMember {
        name: Name::from(name),
        key_fingerprint: test_fingerprint(key),
        addresses: vec![test_address(key)],
    }
}

fn redeem_command(token: u8, joining: JoiningMember, now_unix_s: u64) -> MembersCommand {
    MembersCommand::RedeemToken {
        hash: test_fingerprint(token),
        joining,
        now_unix_s,
    }
}

fn redeemed_outcome(kind: MemberKind, id: NodeId) -> MembersOutcome {
    MembersOutcome::Redeemed {
        kind,
        id,
        certificate_update: CertificateUpdate::Add,
    }
}

fn expect_refusal(outcome: MembersOutcome) -> TokenRefusal {
    let MembersOutcome::TokenRefused(refusal) = outcome else {
        panic!("{outcome}");
    };
    refusal
}

/// A member list with node A and one unused join token for a node.
fn members_with_unused_token() -> ClusterMembers {
    let mut members = ClusterMembers::default();
    members.apply(&set_member_command(
        member_record(NODE_A, "a", 1),
        CertificateUpdate::Add,
    ));
    members.apply(&add_token_command(100, MemberKind::Node, None));
    members
}

#[test]
fn redeemed_token_is_accepted_again_only_from_the_same_machine() {
    let mut members = members_with_unused_token();
    let first = members.apply(&redeem_command(100, joining_member("b", 20), 20));
    assert_eq!(first, redeemed_outcome(MemberKind::Node, NODE_B));
    // A retry after a lost reply.
    assert_eq!(
        members.apply(&redeem_command(100, joining_member("b", 20), 30)),
        first
    );
    for thief in [joining_member("b", 21), joining_member("c", 20)] {
        assert_eq!(
            expect_refusal(members.apply(&redeem_command(100, thief, 30))),
            TokenRefusal::Used {
                name: Name::from("b")
            }
        );
    }
}

#[test]
fn expired_and_unknown_tokens_are_refused() {
    let mut members = members_with_unused_token();
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(
            100,
            joining_member("b", 20),
            TOKEN_EXPIRY_UNIX_S
        ))),
        TokenRefusal::Expired { expired_for_s: 0 }
    );
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(101, joining_member("b", 20), 20))),
        TokenRefusal::Unknown
    );
    // A refused request does not consume the token.
    let outcome = members.apply(&redeem_command(
        100,
        joining_member("b", 20),
        TOKEN_EXPIRY_UNIX_S - 1,
    ));
    assert_eq!(outcome, redeemed_outcome(MemberKind::Node, NODE_B));
}

#[test]
fn join_with_a_name_or_address_in_use_is_refused() {
    let mut members = members_with_unused_token();
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(100, joining_member("a", 20), 20))),
        TokenRefusal::NameTaken {
            name: Name::from("a"),
            id: NODE_A
        }
    );
    let mut neighbour = joining_member("b", 20);
    neighbour.addresses = vec![test_address(20), test_address(NODE_A.0)];
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(100, neighbour.clone(), 20))),
        TokenRefusal::AddressTaken {
            address: test_address(NODE_A.0),
            id: NODE_A
        }
    );
    neighbour.addresses.clear();
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(100, neighbour, 20))),
        TokenRefusal::BadAddressCount { count: 0 }
    );
    // The name of a member that is still joining is also reserved.
    members.apply(&redeem_command(100, joining_member("w", 20), 20));
    members.apply(&add_token_command(101, MemberKind::Witness, None));
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(101, joining_member("w", 21), 20))),
        TokenRefusal::NameTaken {
            name: Name::from("w"),
            id: NODE_B
        }
    );
}

#[test]
fn cluster_is_limited_to_two_nodes_and_one_witness() {
    let mut members = members_with_unused_token();
    members.apply(&redeem_command(100, joining_member("b", 20), 20));
    members.apply(&add_token_command(101, MemberKind::Node, None));
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(101, joining_member("c", 21), 20))),
        TokenRefusal::MemberLimitReached {
            kind: MemberKind::Node,
            limit: 2
        }
    );
    members.apply(&add_token_command(102, MemberKind::Witness, None));
    assert_eq!(
        members.apply(&redeem_command(102, joining_member("w", 22), 20)),
        redeemed_outcome(MemberKind::Witness, WITNESS)
    );
}

#[test]
fn member_id_is_never_reused() {
    let mut members = members_with_unused_token();
    members.apply(&redeem_command(100, joining_member("b", 20), 20));
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    assert_eq!(
        members.apply(&MembersCommand::RemoveMember { id: NODE_B }),
        MembersOutcome::Removed
    );
    members.apply(&add_token_command(101, MemberKind::Node, None));
    assert_eq!(
        members.apply(&redeem_command(101, joining_member("b", 21), 20)),
        redeemed_outcome(MemberKind::Node, NodeId(3))
    );
}

#[test]
fn replacement_inherits_id_and_name_and_invalidates_old_certificates() {
    let mut members = members_with_unused_token();
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    assert_eq!(
        expect_refusal(members.apply(&add_token_command(101, MemberKind::Node, Some("c")))),
        TokenRefusal::NoMemberToReplace {
            name: Name::from("c")
        }
    );
    members.apply(&add_token_command(101, MemberKind::Witness, Some("b")));
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(101, joining_member("c", 21), 20))),
        TokenRefusal::NameMismatch {
            name: Name::from("c"),
            wanted: Name::from("b")
        }
    );
    // The replacement inherits the member's kind, and may reuse its address.
    let mut again = joining_member("b", 21);
    again.addresses = vec![test_address(NODE_B.0)];
    assert_eq!(
        members.apply(&redeem_command(101, again, 20)),
        MembersOutcome::Redeemed {
            kind: MemberKind::Node,
            id: NODE_B,
            certificate_update: CertificateUpdate::Replace
        }
    );
    assert_eq!(
        members.certificate_status(NODE_B, test_fingerprint(2)),
        CertificateStatus::Known
    );
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 9),
        CertificateUpdate::Replace,
    ));
    assert_eq!(
        members.certificate_status(NODE_B, test_fingerprint(2)),
        CertificateStatus::UnlistedCertificate
    );
    assert_eq!(
        members.certificate_status(NODE_B, test_fingerprint(9)),
        CertificateStatus::Known
    );
}

#[test]
fn duplicate_member_name_is_refused() {
    let mut members = members_with_unused_token();
    assert_eq!(
        members.apply(&set_member_command(
            member_record(NODE_B, "a", 2),
            CertificateUpdate::Add
        )),
        MembersOutcome::NameTaken { id: NODE_A }
    );
    assert_eq!(members.get(NODE_B), None);
}

#[test]
fn certificates_are_not_checked_without_a_member_list_or_recorded_fingerprints() {
    let mut members = ClusterMembers::default();
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(1)),
        CertificateStatus::NoMemberList
    );
    let mut by_hand = member_record(NODE_B, "b", 0);
    by_hand.certificates.clear();
    members.apply(&set_member_command(by_hand, CertificateUpdate::Add));
    assert_eq!(
        members.certificate_status(NODE_B, test_fingerprint(77)),
        CertificateStatus::Known
    );
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(1)),
        CertificateStatus::NotAMember
    );
    assert_eq!(members.certificate_owner(test_fingerprint(77)), None);
}

#[test]
fn witness_stores_the_member_list_but_no_join_tokens() {
    let commands = [
        set_member_command(member_record(NODE_A, "a", 1), CertificateUpdate::Add),
        add_token_command(100, MemberKind::Node, None),
        redeem_command(100, joining_member("b", 20), 20),
        set_member_command(member_record(NODE_B, "b", 2), CertificateUpdate::Add),
        MembersCommand::MarkLeaving { id: NODE_A },
    ];
    let (mut node, mut witness) = (ControlState::default(), ControlState::default());
    for command in commands {
        let mut command = ControlCommand::Members(command);
        assert!(matches!(node.apply(&command), ControlOutcome::Members(_)));
        command.redact_for_witness();
        witness.apply(&command);
    }
    assert_eq!(witness, node.redacted_for_witness());
    assert_eq!(witness.members().tokens().count(), 0);
    assert_eq!(
        witness
            .members()
            .certificate_status(NODE_B, test_fingerprint(2)),
        CertificateStatus::Known
    );
}

fn arbitrary_command() -> impl Strategy<Value = MembersCommand> {
    let kind = prop_oneof![Just(MemberKind::Node), Just(MemberKind::Witness)];
    let name = prop_oneof![Just("a"), Just("b"), Just("c")];
    prop_oneof![
        (0..4_u8, kind, proptest::option::of(name.clone()))
            .prop_map(|(token, kind, replaces)| add_token_command(token, kind, replaces)),
        (0..4_u8, name.clone(), 10..13_u8, 0..1_200_u64).prop_map(|(token, name, key, now)| {
            redeem_command(token, joining_member(name, key), now)
        }),
        (1..5_u8, name, 0..4_u8, any::<bool>()).prop_map(|(id, name, certificate, add)| {
            set_member_command(
                member_record(NodeId(id), name, certificate),
                if add {
                    CertificateUpdate::Add
                } else {
                    CertificateUpdate::Replace
                },
            )
        }),
        (1..5_u8).prop_map(|id| MembersCommand::MarkLeaving { id: NodeId(id) }),
        (1..5_u8).prop_map(|id| MembersCommand::RemoveMember { id: NodeId(id) }),
    ]
}

proptest! {
    /// Under any command sequence, a token is redeemed by only one key, and member names stay unique.
    #[test]
    fn token_admits_at_most_one_member_and_names_stay_unique(commands in proptest::collection::vec(arbitrary_command(), 0..60)) {
        let mut members = ClusterMembers::default();
        let mut owners: BTreeMap<Fingerprint, Fingerprint> = BTreeMap::new();
        for command in &commands {
            let outcome = members.apply(command);
            // The test may reissue the hash of a deleted token. Real secrets are random and never repeat.
            owners.retain(|hash, _| members.tokens().any(|(open, _)| open == hash));
            if let (MembersCommand::RedeemToken { hash, joining, .. }, MembersOutcome::Redeemed { .. }) =
                (command, &outcome)
            {
                let owner = owners.entry(*hash).or_insert(joining.key_fingerprint);
                prop_assert_eq!(*owner, joining.key_fingerprint);
            }
            let mut names: Vec<_> = members.iter().map(|record| record.name.clone()).collect();
            let count = names.len();
            names.sort();
            names.dedup();
            prop_assert_eq!(names.len(), count);
        }
    }
}

#[test]
fn replaced_machine_cannot_rejoin_with_its_old_token() {
    for replaced_before in [false, true] {
        let mut members = members_with_unused_token();
        members.apply(&redeem_command(100, joining_member("b", 20), 20));
        members.apply(&set_member_command(
            member_record(NODE_B, "b", 2),
            CertificateUpdate::Add,
        ));
        let (mut old, mut machine) = (100, 20);
        if replaced_before {
            members.apply(&add_token_command(101, MemberKind::Node, Some("b")));
            members.apply(&redeem_command(101, joining_member("b", 21), 20));
            members.apply(&set_member_command(
                member_record(NODE_B, "b", 3),
                CertificateUpdate::Replace,
            ));
            (old, machine) = (101, 21);
        }
        for token in [102, 103] {
            members.apply(&add_token_command(token, MemberKind::Node, Some("b")));
        }
        members.apply(&redeem_command(102, joining_member("b", 22), 20));
        // Unused replacement tokens for the same member are refused too.
        for (token, machine) in [(old, machine), (103, 23)] {
            let again = members.apply(&redeem_command(token, joining_member("b", machine), 30));
            assert_eq!(expect_refusal(again), TokenRefusal::Unknown);
        }
        // The replacement may retry its own request.
        let again = members.apply(&redeem_command(102, joining_member("b", 22), 30));
        assert!(
            matches!(again, MembersOutcome::Redeemed { id: NODE_B, .. }),
            "{again}"
        );
    }
}
