//! Validates that the certificates, keys and revocation lists of a tunnel belong together.
//!
//! A certificate that cannot be read is left to the VPN program, which then refuses it.

use x509_parser::{parse_x509_certificate, parse_x509_crl};

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::remote_access::{IKEV2_SERVER, REVOCATION_LIST, USER_AUTHORITY};
use crate::valid::Der;

/// The encoded OID of the authority key identifier (RFC 5280 §5.2.1).
const AUTHORITY_KEY_OID: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x23];
/// Every longer private key includes its public key.
const MAX_BARE_KEY_BYTES: usize = 110;
/// A part of a public key that lies within an RSA modulus, and within the first coordinate of a point.
const PUBLIC_KEY_SAMPLE: core::ops::Range<usize> = 10..30;

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|it| it == part)
}

pub(super) fn check_key_pair(
    block: &Block,
    [certificate, key]: [&'static Leaf; 2],
    findings: &mut Findings,
) {
    let is_foreign = || {
        let (certificate, key): (Der, Der) =
            (block.get_if_valid(certificate)?, block.get_if_valid(key)?);
        let (_, parsed) = parse_x509_certificate(&certificate.0).ok()?;
        let sample = parsed
            .public_key()
            .subject_public_key
            .data
            .get(PUBLIC_KEY_SAMPLE)?;
        Some(key.0.len() > MAX_BARE_KEY_BYTES && !contains(&key.0, sample))
    };
    if is_foreign() == Some(true) {
        findings.error(block.block_problem(
            "private-key is not the key of certificate",
            "set both from the same pair of files",
        ));
    }
}

pub(super) fn check_revocation_lists(server: &Block, findings: &mut Findings) {
    let (lists, authorities) = (
        server.get_all_if_valid::<Der>(&REVOCATION_LIST),
        server.get_all_if_valid::<Der>(&USER_AUTHORITY),
    );
    let subjects = authorities
        .iter()
        .map(|it| Some(parse_x509_certificate(&it.0).ok()?.1.subject().to_string()));
    let subjects: Option<Vec<_>> = subjects.collect();
    for list in &lists {
        let issuer = parse_x509_crl(&list.0)
            .ok()
            .map(|it| it.1.issuer().to_string());
        let (reason, next_step) = match (&subjects, issuer) {
            (Some(_), None) => ("a revocation-list is no CRL".to_owned(), "delete it, and set the authority's CRL"),
            (Some(subjects), Some(issuer)) if !subjects.contains(&issuer) => {
                (format!("a revocation-list is from {issuer:?}, which is no ca-certificate"), "delete it, or add its authority")
            }
            _ if server.branch.is_one_of(&[&IKEV2_SERVER]) && !contains(&list.0, AUTHORITY_KEY_OID) => (
                "a revocation-list has no authority key identifier, so strongSwan would ignore it".to_owned(),
                "issue it again, for openssl with authorityKeyIdentifier=keyid among its crl_extensions",
            ),
            _ => continue,
        };
        findings.error(server.block_problem(reason, next_step));
    }
}
