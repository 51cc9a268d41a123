//! Tests which certificates identify a member.

use super::*;

#[test]
fn old_certificate_stays_valid_after_renewal_until_it_expires() {
    let mut members = members_with_unused_token();
    members.apply(&set_member_command(
        member_record(NODE_A, "a", 2),
        CertificateUpdate::Add,
    ));
    for certificate in [1, 2] {
        assert_eq!(
            members.certificate_status(NODE_A, test_fingerprint(certificate)),
            CertificateStatus::Known
        );
    }
    let later = MembersCommand::SetMember {
        record: member_record(NODE_A, "a", 3),
        certificate_update: CertificateUpdate::Add,
        now_unix_s: 10_000,
    };
    members.apply(&later);
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(1)),
        CertificateStatus::UnlistedCertificate
    );
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(3)),
        CertificateStatus::Known
    );
    // Repeating the command has no effect.
    let before = members.clone();
    members.apply(&later);
    assert_eq!(members, before);
}

#[test]
fn only_the_four_newest_certificates_of_a_member_are_accepted() {
    let mut members = members_with_unused_token();
    for certificate in 2..10 {
        members.apply(&set_member_command(
            member_record(NODE_A, "a", certificate),
            CertificateUpdate::Add,
        ));
    }
    assert_eq!(members.get(NODE_A).unwrap().certificates.len(), 4);
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(5)),
        CertificateStatus::UnlistedCertificate
    );
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(6)),
        CertificateStatus::Known
    );
    assert_eq!(
        members.certificate_owner(test_fingerprint(6)).unwrap().id,
        NODE_A
    );
}

#[test]
fn renewal_does_not_cancel_removal_and_removed_member_is_rejected() {
    let mut members = members_with_unused_token();
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    members.apply(&MembersCommand::MarkLeaving { id: NODE_B });
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 3),
        CertificateUpdate::Add,
    ));
    let leaving = members.get(NODE_B).unwrap();
    assert_eq!(leaving.membership_state, MembershipState::Leaving);
    members.apply(&MembersCommand::RemoveMember { id: NODE_B });
    assert_eq!(
        members.certificate_status(NODE_B, test_fingerprint(3)),
        CertificateStatus::NotAMember
    );
    assert_eq!(members.certificate_owner(test_fingerprint(3)), None);
    for command in [
        MembersCommand::RemoveMember { id: NODE_B },
        MembersCommand::MarkLeaving { id: NODE_B },
    ] {
        assert_eq!(members.apply(&command), MembersOutcome::NotAMember);
    }
}

#[test]
fn unlisted_certificate_counts_as_renewal_only_if_newer_and_not_revoked() {
    let shown = |certificate, expires_unix_s| CertificateRecord {
        fingerprint: test_fingerprint(certificate),
        expires_unix_s,
    };
    let mut members = ClusterMembers::default();
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    assert!(members.may_be_unrecorded_cert_renewal(NODE_B, shown(7, 10_001)));
    assert!(!members.may_be_unrecorded_cert_renewal(NODE_B, shown(7, 9_999)));
    assert!(
        !members.may_be_unrecorded_cert_renewal(WITNESS, shown(7, 10_001)),
        "no member has that ID"
    );
    // Both machines joined in the same second, so their certificates expire together.
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 3),
        CertificateUpdate::Replace,
    ));
    assert!(
        !members.may_be_unrecorded_cert_renewal(NODE_B, shown(2, 10_000)),
        "the machine was replaced"
    );
}

#[test]
fn certificate_in_use_stays_valid_across_repeated_renewals() {
    let mut members = members_with_unused_token();
    let in_use = member_record(NODE_A, "a", 1).certificates;
    for certificate in 2..10 {
        let mut renewed = member_record(NODE_A, "a", certificate);
        renewed.certificates.extend(&in_use);
        members.apply(&set_member_command(renewed, CertificateUpdate::Add));
    }
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(1)),
        CertificateStatus::Known
    );
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(9)),
        CertificateStatus::Known
    );
}

/// Checks that a member can renew a certificate that the list lacks, as when it was committed during a partition in a
/// cluster generation that later stepped down.
#[test]
fn unlisted_certificate_can_be_renewed() {
    let mut members = members_with_unused_token();
    let mut renewed = member_record(NODE_A, "a", 7);
    renewed
        .certificates
        .extend(member_record(NODE_A, "a", 3).certificates);
    assert_eq!(
        members.certificate_status(NODE_A, test_fingerprint(3)),
        CertificateStatus::UnlistedCertificate
    );
    let outcome = members.apply(&set_member_command(renewed, CertificateUpdate::Add));
    assert_eq!(outcome, MembersOutcome::MemberStored);
    for certificate in [1, 3, 7] {
        assert_eq!(
            members.certificate_status(NODE_A, test_fingerprint(certificate)),
            CertificateStatus::Known
        );
    }
}

#[test]
fn certificate_renewal_after_removal_or_replacement_is_refused() {
    let mut members = members_with_unused_token();
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    let mut renewed = member_record(NODE_B, "b", 3);
    renewed
        .certificates
        .extend(member_record(NODE_B, "b", 2).certificates);

    let mut replaced = members.clone();
    replaced.apply(&set_member_command(
        member_record(NODE_B, "b", 7),
        CertificateUpdate::Replace,
    ));
    let outcome = replaced.apply(&set_member_command(renewed.clone(), CertificateUpdate::Add));
    assert_eq!(outcome, MembersOutcome::NotAMember);
    assert_eq!(
        replaced.certificate_status(NODE_B, test_fingerprint(7)),
        CertificateStatus::Known
    );
    assert_eq!(
        replaced.certificate_status(NODE_B, test_fingerprint(3)),
        CertificateStatus::UnlistedCertificate
    );

    let requested_by = "root".to_owned();
    members.apply(&MembersCommand::StartRemoval {
        id: NODE_B,
        requested_by,
        now_unix_s: 10,
    });
    members.apply(&MembersCommand::RemoveMember { id: NODE_B });
    for late in [renewed, member_record(NODE_B, "b", 3)] {
        let outcome = members.apply(&set_member_command(late, CertificateUpdate::Add));
        assert_eq!(outcome, MembersOutcome::NotAMember);
        assert_eq!(members.get(NODE_B), None);
    }
}
