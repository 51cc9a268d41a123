//! Tests token revocation, limits and redemption records.

use super::*;

/// It asked one node, gave up on it, and was taken in by the other one.
#[test]
fn a_newcomer_keeps_the_certificate_that_it_was_given_last() {
    let mut members = inviting();
    members.apply(&set(record(B, "b", 2), Certificates::Add));
    let replacement = |number, since_unix_s| {
        let record = MemberRecord {
            since_unix_s,
            ..record(B, "b", number)
        };
        set(record, Certificates::Replace)
    };
    assert_eq!(
        members.apply(&replacement(9, 20)),
        MembersOutcome::MemberSet
    );
    assert_eq!(
        members.apply(&replacement(8, 12)),
        MembersOutcome::NotAMember
    );
    assert_eq!(members.judge(B, print(9)), CertificateStatus::Known);
    assert_eq!(members.dismissal(B, print(9)), None);
}

#[test]
fn revoked_tokens_are_unknown_and_used_ones_are_not_revoked() {
    let mut members = Members::default();
    members.apply(&set(record(A, "a", 1), Certificates::Add));
    for token in [100, 101, 102] {
        members.apply(&add(token, MemberKind::Node, None));
    }
    members.apply(&redeem(100, newcomer("b", 20), 20));
    let hashes = vec![print(100), print(101)];
    let revoked = members.apply(&MembersCommand::RevokeTokens { hashes });
    assert_eq!(
        revoked,
        MembersOutcome::TokensRevoked {
            hashes: vec![print(101)]
        }
    );
    assert_eq!(
        refused(members.apply(&redeem(101, newcomer("c", 21), 20))),
        TokenRefusal::Unknown
    );
    // Whoever has used one may ask again.
    assert!(matches!(
        members.apply(&redeem(100, newcomer("b", 20), 20)),
        MembersOutcome::Redeemed { .. }
    ));
    assert_eq!(members.tokens().count(), 2);
}

#[test]
fn open_tokens_are_limited_and_expired_ones_make_room() {
    let mut members = Members::default();
    let limit = u8::try_from(Members::MAX_TOKENS).unwrap();
    for token in 0..limit {
        let outcome = members.apply(&add(token, MemberKind::Node, None));
        assert_eq!(outcome, MembersOutcome::TokenAdded);
    }
    assert_eq!(
        refused(members.apply(&add(limit, MemberKind::Node, None))),
        TokenRefusal::TooMany { count: 32 }
    );
    let later = MembersCommand::AddToken {
        hash: print(limit),
        kind: MemberKind::Node,
        expires_unix_s: SOON + 500,
        replaces: None,
        now_unix_s: SOON,
    };
    assert_eq!(members.apply(&later), MembersOutcome::TokenAdded);
    assert_eq!(members.tokens().count(), 1);
}
