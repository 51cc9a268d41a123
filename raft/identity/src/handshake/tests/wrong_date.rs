//! Handshakes with expired and postdated certificates, with and without a proof of the CA key.

use super::*;
use crate::Proof;

const EXPIRED: u64 = 0;
const POSTDATED: u64 = NOW + LONG_LIFETIME_SECS;

fn subject(name: &str) -> Subject {
    Subject {
        cluster: label("west"),
        member: label(name),
    }
}

/// Credentials that `authority` issued at `date`, with a proof that `signer` made.
fn issued(authority: &Authority, name: &str, date: u64, signer: Option<&Authority>) -> Credentials {
    let key = MemberKey::generate().unwrap();
    let request = key.request(&subject(name)).unwrap();
    let certificate = authority
        .sign((&label(name), MemberKind::Node), &request, date, 60)
        .unwrap();
    let proof = signer.map(|it| Proof::new(it, &subject(name)).unwrap());
    let first = member(authority, name, 60).with_proof(proof).unwrap();
    first
        .renewed(&(certificate.to_pem() + &key.to_pem()))
        .unwrap()
}

/// Whether `a` connects to `b` and `b` to `a`, each identified by its member certificate.
fn connect(a: &Credentials, b: &Credentials) -> [bool; 2] {
    [(a, b, "b"), (b, a, "a")].map(|(client, server, name)| {
        let seen = run_handshake((client.client(), server_name_of("west", name)), server);
        seen.inspect(|it| assert_eq!(*it, Some(client.certificate().fingerprint())))
            .is_ok()
    })
}

#[test]
fn only_the_ca_key_makes_up_for_an_expired_certificate() {
    let [west, punt_interface] = [(); 2].map(|()| Authority::generate(label("west"), NOW).unwrap());
    let a = issued(&west, "a", EXPIRED, Some(&west));
    for (signer, expected) in [
        (Some(&west), true),
        (Some(&punt_interface), false),
        (None, false),
    ] {
        assert_eq!(
            connect(&a, &issued(&west, "b", EXPIRED, signer)),
            [expected; 2]
        );
    }
}

#[test]
fn only_a_node_accepts_a_postdated_certificate_and_only_from_its_ca() {
    let [west, punt_interface] =
        [(); 2].map(|()| Authority::generate(label("west"), POSTDATED).unwrap());
    let node = issued(&west, "a", POSTDATED, Some(&west));
    let postdated = issued(&west, "b", POSTDATED, None);
    assert_eq!(connect(&node, &postdated), [true; 2]);
    assert_eq!(
        connect(&member(&west, "a", LONG_LIFETIME_SECS), &postdated),
        [false; 2]
    );
    assert_eq!(
        connect(&node, &issued(&punt_interface, "b", POSTDATED, None)),
        [false; 2]
    );
}

#[test]
fn a_client_that_does_not_ask_gets_no_proof() {
    let west = Authority::generate(label("west"), NOW).unwrap();
    let node = issued(&west, "a", EXPIRED, Some(&west));
    let refused = run_handshake(join_client_config(&token(&west)).unwrap(), &node).unwrap_err();
    assert!(refused.contains("expired"), "{refused}");
}
