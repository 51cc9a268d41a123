//! A rollback revives no credential, and the review names each change of one.

use config::Candidate;
use config::edit::{credential_changes, roll_back};
use config::key_pair::PrivateKey;

use crate::merge_policy::edited;

const ANN: &str = "access-management user ann";
/// Gives a hash its minimum length.
const TAIL: &str = "0123456789012345678901234567890123456789";
const VPN: &str = "router r tunnel vpn wireguard";

fn base() -> Candidate {
    let key = |byte| PrivateKey::from_bytes([byte; 32]).public_key();
    let lines = format!(
        "name a;{ANN} password-hash $argon2id$old{TAIL};access-management api-key ci user ann;\
         access-management api-key ci key-hash sha256:old{TAIL};{VPN} peer bob public-key {};{VPN} peer site public-key {};\
         {VPN} peer site endpoint 203.0.113.9;security s key 1 secret first;router r system snmp v2c-community old",
        key(16),
        key(32)
    );
    edited(&Candidate::default(), &lines)
}

#[test]
fn rollback_keeps_each_revocation_and_undoes_the_rest() {
    for (revocation, sentence) in [
        (
            format!("{ANN} password-hash $argon2id$new{TAIL}"),
            "user ann keeps its current password-hash",
        ),
        (
            format!("delete {ANN} password-hash"),
            "user ann stays without its password-hash",
        ),
        (
            format!("delete access-management api-key ci;delete {ANN}"),
            "user ann stays deleted",
        ),
        (
            format!("access-management api-key ci key-hash sha256:new{TAIL}"),
            "API key ci keeps its current key-hash",
        ),
        (
            format!("delete {VPN} peer bob"),
            "VPN peer bob of vpn stays deleted",
        ),
        (
            format!("{VPN} peer bob enabled false"),
            "VPN peer bob of vpn stays disabled",
        ),
        (
            "router r system snmp v2c-community new".to_owned(),
            "router r system snmp keeps its current v2c-community",
        ),
    ] {
        let current = edited(
            &base(),
            &format!("{revocation};name b;access-management user new"),
        );
        for restores_links in [false, true] {
            let rollback = roll_back(&base(), [current.clone()].into_iter(), restores_links);
            assert_eq!(
                rollback.candidate,
                edited(&base(), &revocation),
                "{revocation}"
            );
            assert!(
                rollback.kept.iter().any(|it| it == sentence),
                "{:?}",
                rollback.kept
            );
        }
    }
}

#[test]
fn only_the_rollback_of_an_unconfirmed_commit_restores_the_keys_of_links() {
    for change in [
        format!("delete {VPN} peer site"),
        "security s key 2 secret second;delete security s key 1".to_owned(),
    ] {
        let current = edited(&base(), &change);
        let result = |restores_links| {
            roll_back(&base(), [current.clone()].into_iter(), restores_links).candidate
        };
        assert_eq!((result(true), result(false)), (base(), current.clone()));
    }
}

#[test]
fn tunnel_returns_with_its_users_only_if_its_deletion_was_unconfirmed_and_a_renamed_user_keeps_access()
 {
    let without_bob = edited(&base(), &format!("delete {VPN} peer bob"));
    let without_tunnel = edited(&base(), "delete router r tunnel vpn");
    let result = |restores_links| {
        roll_back(
            &base(),
            [without_tunnel.clone()].into_iter(),
            restores_links,
        )
    };
    assert_eq!(result(false).candidate, without_bob);
    assert_eq!(result(false).kept, ["VPN peer bob of vpn stays deleted"]);
    assert_eq!(result(true).candidate, base());
    let renamed = edited(&base(), &format!("move {VPN} peer bob to robert"));
    assert_eq!(
        roll_back(&base(), [renamed].into_iter(), false).candidate,
        base()
    );
}

#[test]
fn review_names_each_change_of_a_credential_without_its_value() {
    for (edits, expected) in [
        (
            format!("{ANN} password-hash $argon2id$new{TAIL}"),
            "user ann changes: password-hash",
        ),
        (format!("{ANN} role admin"), "user ann changes: role"),
        (
            "access-management role admin capability config-write".to_owned(),
            "role admin changes: capability",
        ),
        (
            "delete access-management api-key ci".to_owned(),
            "API key ci loses access",
        ),
        (
            format!("{VPN} peer cay allowed-ip 192.0.2.9/32"),
            "VPN peer cay of vpn gains access",
        ),
        (
            "security s key 1 secret other".to_owned(),
            "security s key 1 changes: secret",
        ),
    ] {
        assert_eq!(
            credential_changes(&base(), &edited(&base(), &edits)),
            [expected]
        );
    }
    assert!(
        credential_changes(
            &base(),
            &edited(&base(), &format!("name b;{ANN} description x"))
        )
        .is_empty()
    );
}

#[test]
fn private_key_in_the_place_of_a_public_one_is_not_repeated() {
    let age = format!("AGE-SECRET-KEY-1{}", "Q".repeat(58));
    let pkcs8 = format!("MC4CAQAwBQYDK2VwBCIEI{}", "Q".repeat(43));
    for line in [
        format!("access-management backup-recipient {age} description x"),
        format!("router r system api own-certificate certificate {pkcs8}"),
    ] {
        assert!(config::secrets::may_contain_secret(&line));
        let problems = config::check(&format!("config authority {line}\n")).unwrap_err();
        let text = format!("{problems:?}");
        assert!(
            text.contains("(hidden)") && !text.contains("QQQQ"),
            "{text}"
        );
    }
}
