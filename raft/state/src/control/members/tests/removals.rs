//! Tests member removal and how it is reported to the member.

use super::*;

#[test]
fn leaving_member_is_accepted_until_removed_and_removal_names_the_requester() {
    let mut members = ClusterMembers::default();
    members.apply(&set_member_command(
        member_record(NODE_A, "a", 1),
        CertificateUpdate::Add,
    ));
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    let dismiss = MembersCommand::StartRemoval {
        id: NODE_B,
        requested_by: "uid 0 on a".to_owned(),
        now_unix_s: 77,
    };
    assert_eq!(members.apply(&dismiss), MembersOutcome::Leaving);
    // The member's vote is still needed to commit its removal.
    assert_eq!(
        members.removal_for_certificate(NODE_B, test_fingerprint(2)),
        None
    );
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 3),
        CertificateUpdate::Add,
    ));
    members.apply(&MembersCommand::RemoveMember { id: NODE_B });
    for shown in [2, 3] {
        let removal = members
            .removal_for_certificate(NODE_B, test_fingerprint(shown))
            .unwrap();
        assert_eq!(removal.at_unix_s, 77);
        let requested_by = "uid 0 on a".to_owned();
        assert_eq!(removal.cause, RemovalCause::Removed { requested_by });
    }
    assert_eq!(
        members.removal_for_certificate(NODE_A, test_fingerprint(1)),
        None
    );
    assert_eq!(
        members.removal_for_certificate(WITNESS, test_fingerprint(9)),
        None,
        "W was never a member"
    );
    assert_eq!(members.apply(&dismiss), MembersOutcome::NotAMember);
}

#[test]
fn concurrent_removal_of_both_nodes_keeps_the_last_node() {
    let mut members = members_with_unused_token();
    members.apply(&set_member_command(
        member_record(NODE_A, "a", 1),
        CertificateUpdate::Add,
    ));
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    let dismiss = |id| MembersCommand::StartRemoval {
        id,
        requested_by: "uid 0".to_owned(),
        now_unix_s: 7,
    };
    assert_eq!(members.apply(&dismiss(NODE_A)), MembersOutcome::Leaving);
    let before = members.clone();
    assert_eq!(members.apply(&dismiss(NODE_B)), MembersOutcome::LastNode);
    assert_eq!(members, before);
    // A repeated command has the same outcome.
    assert_eq!(members.apply(&dismiss(NODE_A)), MembersOutcome::Leaving);
    members.apply(&MembersCommand::RemoveMember { id: NODE_A });
    assert_eq!(members.apply(&dismiss(NODE_B)), MembersOutcome::LastNode);
}

#[test]
fn replaced_machine_is_distinguished_from_its_replacement_by_certificate() {
    let mut members = ClusterMembers::default();
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 3),
        CertificateUpdate::Replace,
    ));
    let old = members
        .removal_for_certificate(NODE_B, test_fingerprint(2))
        .unwrap();
    assert_eq!(old.cause, RemovalCause::Replaced);
    assert_eq!(
        members.removal_for_certificate(NODE_B, test_fingerprint(3)),
        None
    );
    assert_eq!(
        members.removal_record(NODE_B),
        None,
        "the ID is still in use"
    );
}

#[test]
fn oldest_removal_records_are_evicted_at_the_limit() {
    let mut members = ClusterMembers::default();
    for certificate in 1..=100 {
        let mode = CertificateUpdate::Replace;
        members.apply(&set_member_command(
            member_record(NODE_B, "b", certificate),
            mode,
        ));
    }
    assert_eq!(members.removals.len(), ClusterMembers::MAX_REMOVAL_RECORDS);
    assert!(
        members
            .removal_for_certificate(NODE_B, test_fingerprint(99))
            .is_some()
    );
    assert_eq!(
        members
            .removal_for_certificate(NODE_B, test_fingerprint(7))
            .map(|known| known.id),
        None
    );
}
