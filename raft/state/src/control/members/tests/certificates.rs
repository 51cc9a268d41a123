//! Tests which certificates identify a member.

use super::*;

#[test]
fn a_renewed_certificate_is_known_beside_the_old_one_until_that_expires() {
    let mut members = inviting();
    members.apply(&set(record(A, "a", 2), Certificates::Add));
    for certificate in [1, 2] {
        assert_eq!(
            members.judge(A, print(certificate)),
            CertificateStatus::Known
        );
    }
    let later = MembersCommand::SetMember {
        record: record(A, "a", 3),
        certificates: Certificates::Add,
        now_unix_s: 10_000,
    };
    members.apply(&later);
    assert_eq!(
        members.judge(A, print(1)),
        CertificateStatus::OtherCertificate
    );
    assert_eq!(members.judge(A, print(3)), CertificateStatus::Known);
    // The same proposal a second time changes nothing.
    let before = members.clone();
    members.apply(&later);
    assert_eq!(members, before);
}

#[test]
fn a_member_shows_its_newest_certificates_alone() {
    let mut members = inviting();
    for certificate in 2..10 {
        members.apply(&set(record(A, "a", certificate), Certificates::Add));
    }
    assert_eq!(members.get(A).unwrap().certificates.len(), 4);
    assert_eq!(
        members.judge(A, print(5)),
        CertificateStatus::OtherCertificate
    );
    assert_eq!(members.judge(A, print(6)), CertificateStatus::Known);
    assert_eq!(members.owner_of(print(6)).unwrap().id, A);
}

#[test]
fn who_leaves_does_not_stay_by_renewing_and_is_nobody_once_removed() {
    let mut members = inviting();
    members.apply(&set(record(B, "b", 2), Certificates::Add));
    members.apply(&MembersCommand::Retire { id: B });
    members.apply(&set(record(B, "b", 3), Certificates::Add));
    let leaving = members.get(B).unwrap();
    assert_eq!(leaving.standing, MemberStanding::Leaving);
    members.apply(&MembersCommand::RemoveMember { id: B });
    assert_eq!(members.judge(B, print(3)), CertificateStatus::NotAMember);
    assert_eq!(members.owner_of(print(3)), None);
    for command in [
        MembersCommand::RemoveMember { id: B },
        MembersCommand::Retire { id: B },
    ] {
        assert_eq!(members.apply(&command), MembersOutcome::NotAMember);
    }
}

#[test]
fn a_later_certificate_may_be_a_renewal_and_an_earlier_or_a_taken_one_is_none() {
    let shown = |certificate, until_unix_s| CertificateRecord {
        fingerprint: print(certificate),
        until_unix_s,
    };
    let mut members = Members::default();
    members.apply(&set(record(B, "b", 2), Certificates::Add));
    assert!(members.may_be_news(B, shown(7, 10_001)));
    assert!(!members.may_be_news(B, shown(7, 9_999)));
    assert!(
        !members.may_be_news(W, shown(7, 10_001)),
        "nobody of that number is a member"
    );
    // Both machines were taken in within one second.
    members.apply(&set(record(B, "b", 3), Certificates::Replace));
    assert!(
        !members.may_be_news(B, shown(2, 10_000)),
        "its place was taken"
    );
}

#[test]
fn the_certificate_in_use_stays_however_often_another_one_is_asked_for() {
    let mut members = inviting();
    let in_use = record(A, "a", 1).certificates;
    for certificate in 2..10 {
        let mut renewed = record(A, "a", certificate);
        renewed.certificates.extend(&in_use);
        members.apply(&set(renewed, Certificates::Add));
    }
    assert_eq!(members.judge(A, print(1)), CertificateStatus::Known);
    assert_eq!(members.judge(A, print(9)), CertificateStatus::Known);
}

/// It was agreed on where the others were not, and that lineage lost.
#[test]
fn a_certificate_that_the_list_does_not_name_can_be_renewed() {
    let mut members = inviting();
    let mut renewed = record(A, "a", 7);
    renewed.certificates.extend(record(A, "a", 3).certificates);
    assert_eq!(
        members.judge(A, print(3)),
        CertificateStatus::OtherCertificate
    );
    let outcome = members.apply(&set(renewed, Certificates::Add));
    assert_eq!(outcome, MembersOutcome::MemberSet);
    for certificate in [1, 3, 7] {
        assert_eq!(
            members.judge(A, print(certificate)),
            CertificateStatus::Known
        );
    }
}

#[test]
fn a_renewal_that_a_removal_or_another_machine_has_overtaken_is_refused() {
    let mut members = inviting();
    members.apply(&set(record(B, "b", 2), Certificates::Add));
    let mut renewed = record(B, "b", 3);
    renewed.certificates.extend(record(B, "b", 2).certificates);

    let mut replaced = members.clone();
    replaced.apply(&set(record(B, "b", 7), Certificates::Replace));
    let outcome = replaced.apply(&set(renewed.clone(), Certificates::Add));
    assert_eq!(outcome, MembersOutcome::NotAMember);
    assert_eq!(replaced.judge(B, print(7)), CertificateStatus::Known);
    assert_eq!(
        replaced.judge(B, print(3)),
        CertificateStatus::OtherCertificate
    );

    let by = "root".to_owned();
    members.apply(&MembersCommand::Dismiss {
        id: B,
        by,
        now_unix_s: 10,
    });
    members.apply(&MembersCommand::RemoveMember { id: B });
    for late in [renewed, record(B, "b", 3)] {
        let outcome = members.apply(&set(late, Certificates::Add));
        assert_eq!(outcome, MembersOutcome::NotAMember);
        assert_eq!(members.get(B), None);
    }
}
