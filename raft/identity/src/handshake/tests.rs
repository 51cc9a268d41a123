//! In-memory TLS handshakes with valid and invalid credentials.

mod wrong_date;

use rustls::{ClientConnection, Connection, ServerConnection};
use types::MemberKind;

use super::*;
use crate::{
    CertificateAuthority, Credentials, DnsLabel, MemberKey, PresentedIdentity, Secret, Subject,
};

/// Issue time of the test certificates. rustls checks them against the real clock, so they need a long lifetime.
const ISSUED_AT_UNIX_S: u64 = 1_700_000_000;
const LONG_CERT_LIFETIME_SECS: u64 = 50 * 365 * 86_400;

fn label(text: &str) -> DnsLabel {
    DnsLabel::new(text).unwrap()
}

fn node_credentials(authority: &CertificateAuthority, name: &str, lifetime: u64) -> Credentials {
    member_credentials((authority, MemberKind::Node), name, lifetime)
}

fn member_credentials(
    (authority, kind): (&CertificateAuthority, MemberKind),
    name: &str,
    lifetime: u64,
) -> Credentials {
    let key = MemberKey::generate().unwrap();
    let subject = Subject {
        cluster: authority.cluster().clone(),
        member: label(name),
    };
    let request = key.certificate_request(&subject).unwrap();
    let certificate = authority
        .issue_with_lifetime((&label(name), kind), &request, ISSUED_AT_UNIX_S, lifetime)
        .unwrap();
    let both = certificate.to_pem() + &key.to_pem();
    let ca = authority.certificate().to_pem();
    Credentials::from_pem(ca.as_bytes(), both.as_bytes(), both.as_bytes()).unwrap()
}

fn join_token(authority: &CertificateAuthority) -> Token {
    Token {
        cluster: authority.cluster().clone(),
        addresses: vec!["198.51.100.1:7400".parse().unwrap()],
        authority: authority.certificate().fingerprint(),
        secret: Secret::random().unwrap(),
        expires_unix_s: ISSUED_AT_UNIX_S,
        kind: MemberKind::Node,
        name: None,
    }
}

fn server_name_of(cluster: &str, member: &str) -> ServerName<'static> {
    Subject {
        cluster: label(cluster),
        member: label(member),
    }
    .server_name()
    .unwrap()
}

/// Runs a TLS handshake in memory. On success, returns the fingerprint of the client certificate that the server
/// received, if any.
fn run_handshake(
    (client, name): (Arc<ClientConfig>, ServerName<'static>),
    server: &Credentials,
) -> Result<Option<Fingerprint>, String> {
    let mut client: Connection = ClientConnection::new(client, name).unwrap().into();
    let mut server: Connection = ServerConnection::new(server.server_config())
        .unwrap()
        .into();
    for _ in 0..10 {
        transfer_tls_records(&mut client, &mut server)?;
        transfer_tls_records(&mut server, &mut client)?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    let shown = server.peer_certificates();
    Ok(shown
        .and_then(PresentedIdentity::from_chain)
        .map(|it| it.certificate.fingerprint()))
}

fn transfer_tls_records(from: &mut Connection, to: &mut Connection) -> Result<(), String> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut bytes = bytes.as_slice();
    while !bytes.is_empty() {
        to.read_tls(&mut bytes).unwrap();
        to.process_new_packets()
            .map_err(|error| explain_tls_error(&error))?;
    }
    Ok(())
}

#[test]
fn handshake_between_members_verifies_the_server_name() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let (a, b) = (
        node_credentials(&west, "a", LONG_CERT_LIFETIME_SECS),
        node_credentials(&west, "b", LONG_CERT_LIFETIME_SECS),
    );
    let seen = run_handshake((a.client_config(), server_name_of("west", "b")), &b);
    assert_eq!(seen, Ok(Some(a.certificate().fingerprint())));
    let refused = run_handshake((a.client_config(), server_name_of("west", "c")), &b).unwrap_err();
    assert!(refused.contains("not valid for name"), "{refused}");
}

#[test]
fn a_member_of_another_cluster_is_refused_even_with_the_same_names() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let other_ca = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let (a, b) = (
        node_credentials(&west, "a", LONG_CERT_LIFETIME_SECS),
        node_credentials(&other_ca, "b", LONG_CERT_LIFETIME_SECS),
    );
    assert!(run_handshake((a.client_config(), server_name_of("west", "b")), &b).is_err());
    assert!(run_handshake((b.client_config(), server_name_of("west", "a")), &a).is_err());
}

#[test]
fn expired_certificate_is_refused() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let (a, old) = (
        node_credentials(&west, "a", LONG_CERT_LIFETIME_SECS),
        node_credentials(&west, "b", 60),
    );
    let refused =
        run_handshake((old.client_config(), server_name_of("west", "a")), &a).unwrap_err();
    assert!(refused.contains("expired"), "{refused}");
    let refused =
        run_handshake((a.client_config(), server_name_of("west", "b")), &old).unwrap_err();
    assert!(refused.contains("expired"), "{refused}");
}

#[test]
fn joining_node_connects_without_a_client_certificate() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let a = node_credentials(&west, "a", LONG_CERT_LIFETIME_SECS);
    let client = join_client_config(&join_token(&west)).unwrap();
    assert_eq!(run_handshake(client, &a), Ok(None));
}

#[test]
fn joining_node_rejects_a_server_of_another_cluster() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let other_ca = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let impostor = node_credentials(&other_ca, "a", LONG_CERT_LIFETIME_SECS);
    let client = join_client_config(&join_token(&west)).unwrap();
    let refused = run_handshake(client, &impostor).unwrap_err();
    assert!(
        refused.contains("not from the CA in the token"),
        "{refused}"
    );

    // Presenting the pinned CA with a certificate that it did not sign also fails.
    let key = MemberKey::generate().unwrap();
    let subject = Subject {
        cluster: label("west"),
        member: label("a"),
    };
    let forged = other_ca
        .issue_with_lifetime(
            (&label("a"), MemberKind::Node),
            &key.certificate_request(&subject).unwrap(),
            ISSUED_AT_UNIX_S,
            LONG_CERT_LIFETIME_SECS,
        )
        .unwrap();
    let both = forged.to_pem() + &key.to_pem();
    let shown = west.certificate().to_pem();
    let impostor =
        Credentials::from_pem(shown.as_bytes(), both.as_bytes(), both.as_bytes()).unwrap();
    let client = join_client_config(&join_token(&west)).unwrap();
    assert!(run_handshake(client, &impostor).is_err());
}

#[test]
fn joining_node_rejects_a_witness_as_server() {
    let west = CertificateAuthority::generate(label("west"), ISSUED_AT_UNIX_S).unwrap();
    let witness = member_credentials((&west, MemberKind::Witness), "w", LONG_CERT_LIFETIME_SECS);
    let client = join_client_config(&join_token(&west)).unwrap();
    let refused = run_handshake(client, &witness).unwrap_err();
    assert!(refused.contains("not valid for name"), "{refused}");
    let a = node_credentials(&west, "a", LONG_CERT_LIFETIME_SECS);
    assert!(run_handshake((a.client_config(), server_name_of("west", "w")), &witness).is_ok());
}
