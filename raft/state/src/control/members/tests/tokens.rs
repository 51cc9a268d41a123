//! Tests token revocation, limits and redemption records.

use super::*;

/// Covers a join request that timed out on one node and was then admitted by the other: the earlier request must not
/// replace the later certificate.
#[test]
fn joining_member_keeps_its_most_recently_issued_certificate() {
    let mut members = members_with_unused_token();
    members.apply(&set_member_command(
        member_record(NODE_B, "b", 2),
        CertificateUpdate::Add,
    ));
    let replacement = |number, joined_unix_s| {
        let record = MemberRecord {
            joined_unix_s,
            ..member_record(NODE_B, "b", number)
        };
        set_member_command(record, CertificateUpdate::Replace)
    };
    assert_eq!(
        members.apply(&replacement(9, 20)),
        MembersOutcome::MemberStored
    );
    assert_eq!(
        members.apply(&replacement(8, 12)),
        MembersOutcome::NotAMember
    );
    assert_eq!(
        members.certificate_status(NODE_B, test_fingerprint(9)),
        CertificateStatus::Known
    );
    assert_eq!(
        members.removal_for_certificate(NODE_B, test_fingerprint(9)),
        None
    );
}

#[test]
fn revocation_deletes_only_unredeemed_tokens() {
    let mut members = ClusterMembers::default();
    members.apply(&set_member_command(
        member_record(NODE_A, "a", 1),
        CertificateUpdate::Add,
    ));
    for token in [100, 101, 102] {
        members.apply(&add_token_command(token, MemberKind::Node, None));
    }
    members.apply(&redeem_command(100, joining_member("b", 20), 20));
    let hashes = vec![test_fingerprint(100), test_fingerprint(101)];
    let revoked = members.apply(&MembersCommand::RevokeTokens { hashes });
    assert_eq!(
        revoked,
        MembersOutcome::TokensRevoked {
            hashes: vec![test_fingerprint(101)]
        }
    );
    assert_eq!(
        expect_refusal(members.apply(&redeem_command(101, joining_member("c", 21), 20))),
        TokenRefusal::Unknown
    );
    // The machine that redeemed a token can still retry with it.
    assert!(matches!(
        members.apply(&redeem_command(100, joining_member("b", 20), 20)),
        MembersOutcome::Redeemed { .. }
    ));
    assert_eq!(members.tokens().count(), 2);
}

#[test]
fn token_count_is_limited_and_expired_tokens_are_evicted() {
    let mut members = ClusterMembers::default();
    let limit = u8::try_from(ClusterMembers::MAX_JOIN_TOKENS).unwrap();
    for token in 0..limit {
        let outcome = members.apply(&add_token_command(token, MemberKind::Node, None));
        assert_eq!(outcome, MembersOutcome::TokenAdded);
    }
    assert_eq!(
        expect_refusal(members.apply(&add_token_command(limit, MemberKind::Node, None))),
        TokenRefusal::TooManyTokens { count: 32 }
    );
    let later = MembersCommand::AddToken {
        hash: test_fingerprint(limit),
        kind: MemberKind::Node,
        expires_unix_s: TOKEN_EXPIRY_UNIX_S + 500,
        replaces: None,
        now_unix_s: TOKEN_EXPIRY_UNIX_S,
    };
    assert_eq!(members.apply(&later), MembersOutcome::TokenAdded);
    assert_eq!(members.tokens().count(), 1);
}
