//! Handshakes with expired and postdated certificates, with and without a proof of the CA key.

use super::*;
use crate::CaKeyProof;

const LONG_AGO_UNIX_S: u64 = 0;
const FUTURE_UNIX_S: u64 = ISSUED_AT_UNIX_S + LONG_CERT_LIFETIME_SECS;

fn subject(name: &str) -> Subject {
    Subject {
        cluster: label("west"),
        member: label(name),
    }
}

/// Credentials that `authority` issued at the Unix time `date`, with a proof of CA key possession made by `signer`, if
/// given.
fn credentials_issued_at(
    authority: &CertificateAuthority,
    name: &str,
    date: u64,
    signer: Option<&CertificateAuthority>,
) -> Credentials {
    let key = MemberKey::generate().unwrap();
    let request = key.certificate_request(&subject(name)).unwrap();
    let certificate = authority
        .issue_with_lifetime((&label(name), MemberKind::Node), &request, date, 60)
        .unwrap();
    let proof = signer.map(|it| CaKeyProof::new(it, &subject(name)).unwrap());
    let first = node_credentials(authority, name, 60)
        .with_ca_key_proof(proof)
        .unwrap();
    first
        .with_new_certificate(&(certificate.to_pem() + &key.to_pem()))
        .unwrap()
}

/// Whether `a` connects to `b` and `b` to `a`, each identified by its member certificate.
fn handshake_success_per_direction(a: &Credentials, b: &Credentials) -> [bool; 2] {
    [(a, b, "b"), (b, a, "a")].map(|(client, server, name)| {
        let seen = run_handshake(
            (client.client_config(), server_name_of("west", name)),
            server,
        );
        seen.inspect(|it| assert_eq!(*it, Some(client.certificate().fingerprint())))
            .is_ok()
    })
}

#[test]
fn expired_certificate_is_accepted_only_with_a_proof_of_the_ca_key() {
    let [west, other_ca] =
        [(); 2].map(|()| CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap());
    let a = credentials_issued_at(&west, "a", LONG_AGO_UNIX_S, Some(&west));
    for (signer, expected) in [(Some(&west), true), (Some(&other_ca), false), (None, false)] {
        assert_eq!(
            handshake_success_per_direction(
                &a,
                &credentials_issued_at(&west, "b", LONG_AGO_UNIX_S, signer)
            ),
            [expected; 2]
        );
    }
}

#[test]
fn not_yet_valid_certificate_is_accepted_only_by_a_key_holder_of_the_same_ca() {
    let [west, other_ca] =
        [(); 2].map(|()| CertificateAuthority::generate(label("west"), FUTURE_UNIX_S).unwrap());
    let node = credentials_issued_at(&west, "a", FUTURE_UNIX_S, Some(&west));
    let postdated = credentials_issued_at(&west, "b", FUTURE_UNIX_S, None);
    assert_eq!(
        handshake_success_per_direction(&node, &postdated),
        [true; 2]
    );
    assert_eq!(
        handshake_success_per_direction(
            &node_credentials(&west, "a", LONG_CERT_LIFETIME_SECS),
            &postdated
        ),
        [false; 2]
    );
    assert_eq!(
        handshake_success_per_direction(
            &node,
            &credentials_issued_at(&other_ca, "b", FUTURE_UNIX_S, None)
        ),
        [false; 2]
    );
}

#[test]
fn ca_key_proof_is_not_sent_to_a_client_that_does_not_request_it() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let node = credentials_issued_at(&west, "a", LONG_AGO_UNIX_S, Some(&west));
    let refused =
        run_handshake(join_client_config(&join_token(&west)).unwrap(), &node).unwrap_err();
    assert!(refused.contains("expired"), "{refused}");
}
