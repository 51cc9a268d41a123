//! Authenticates a node on any date, by its possession of the CA key.
//!
//! At startup a node signs a certificate without date limits for a key that stays in memory. It presents this *proof*
//! before its member certificate, which still identifies it in the member list. A holder of the CA key can issue a
//! certificate for any date anyway, so the proof admits nobody new.
//!
//! An older build would take the proof for a renewed member certificate. A node therefore presents it only on
//! request: clients ask with an ALPN name, and servers with a CA name in their certificate request.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use types::MemberKind;

use crate::authority::{CertificateAuthority, MAX_EXPIRY_UNIX_S};
use crate::certificate::Certificate;
use crate::key::MemberKey;
use crate::subject::Subject;
use crate::validity::Validity;

/// The ALPN name by which a TLS client requests the server's proof of the CA key. It is offered but never selected.
pub(crate) const CA_KEY_PROOF_REQUEST_ALPN: &[u8] = b"tandem-proof";
/// The CA name, `CN=tandem-proof` in DER, by which a TLS server requests the client's proof of the CA key.
pub(crate) const CA_KEY_PROOF_REQUEST_CA_NAME: &[u8] =
    b"\x30\x17\x31\x15\x30\x13\x06\x03\x55\x04\x03\x0c\x0ctandem-proof";

/// The unlimited validity period that distinguishes a proof of the CA key from a member certificate.
const CA_KEY_PROOF_VALIDITY: Validity = Validity {
    not_before_unix_s: 0,
    not_after_unix_s: MAX_EXPIRY_UNIX_S,
};

/// A proof that a node holds the CA key: a certificate without date limits that it signed itself with the CA, and that
/// certificate's private key.
#[derive(Clone, Debug)]
pub struct CaKeyProof(CertifiedKey);

impl CaKeyProof {
    /// Signs a proof of the CA key for `node`; `None` if the system cannot generate a key.
    pub fn new(authority: &CertificateAuthority, node: &Subject) -> Option<Self> {
        let key = MemberKey::generate().ok()?;
        let request = key.certificate_request(node).ok()?;
        let certificate = authority
            .issue_with_validity(
                (&node.member, MemberKind::Node),
                &request,
                CA_KEY_PROOF_VALIDITY,
            )
            .ok()?;
        let key = PrivatePkcs8KeyDer::from(key.0.serialize_der());
        let chain = vec![certificate.der().clone()];
        let certified = CertifiedKey::from_der(chain, key.into(), &crate::crypto_provider());
        certified.ok().map(Self)
    }
}

/// The identity in a certificate chain that the TLS handshake has verified.
#[derive(Clone, Debug)]
pub struct PresentedIdentity {
    /// The member certificate that the TLS peer presented.
    pub certificate: Certificate,
    /// Whether the chain starts with a proof that the TLS peer holds the CA key.
    pub has_ca_key_proof: bool,
}

impl PresentedIdentity {
    /// Reads the peer's identity from a verified certificate `chain`; `None` if it has no readable member certificate.
    pub fn from_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let read =
            |index: usize| Certificate::from_der(chain.get(index)?.clone().into_owned()).ok();
        let first = read(0)?;
        let has_ca_key_proof = first.validity() == CA_KEY_PROOF_VALIDITY;
        let certificate = if has_ca_key_proof { read(1)? } else { first };
        Some(Self {
            certificate,
            has_ca_key_proof,
        })
    }
}

/// Selects the certificate chain for a TLS handshake: with the proof of the CA key if the peer requests it, otherwise
/// without.
#[derive(Debug)]
pub(crate) struct CertChainResolver {
    plain: Arc<CertifiedKey>,
    with_proof: Option<Arc<CertifiedKey>>,
}

impl CertChainResolver {
    pub(crate) fn new(plain: Arc<CertifiedKey>, proof: Option<CaKeyProof>) -> Self {
        let with_proof = proof.map(|CaKeyProof(mut chain)| {
            chain.cert.extend_from_slice(&plain.cert);
            Arc::new(chain)
        });
        Self { plain, with_proof }
    }

    fn select_chain(&self, wants_proof: bool) -> Arc<CertifiedKey> {
        let with_proof = self.with_proof.as_ref().filter(|_| wants_proof);
        Arc::clone(with_proof.unwrap_or(&self.plain))
    }
}

impl ResolvesServerCert for CertChainResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let wants_proof = hello
            .alpn()
            .is_some_and(|mut names| names.any(|it| it == CA_KEY_PROOF_REQUEST_ALPN));
        Some(self.select_chain(wants_proof))
    }
}

impl ResolvesClientCert for CertChainResolver {
    fn resolve(&self, names: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.select_chain(names.contains(&CA_KEY_PROOF_REQUEST_CA_NAME)))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
