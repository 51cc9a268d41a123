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
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use types::MemberKind;

use crate::authority::{Authority, YEAR_9000};
use crate::certificate::Certificate;
use crate::key::MemberKey;
use crate::subject::Subject;
use crate::validity::Validity;

/// Offered by clients and never selected.
pub(crate) const ALPN: &[u8] = b"tandem-proof";
/// `CN=tandem-proof` in DER.
pub(crate) const CA_NAME: &[u8] =
    b"\x30\x17\x31\x15\x30\x13\x06\x03\x55\x04\x03\x0c\x0ctandem-proof";

/// These dates distinguish a proof from a member certificate.
const UNLIMITED: Validity = Validity {
    from: 0,
    until: YEAR_9000,
};

/// A node's certificate without date limits, and its key.
#[derive(Clone, Debug)]
pub struct Proof(CertifiedKey);

impl Proof {
    /// Signs a proof for `node`; `None` if the system cannot generate a key.
    pub fn new(authority: &Authority, node: &Subject) -> Option<Self> {
        let key = MemberKey::generate().ok()?;
        let request = key.request(node).ok()?;
        let certificate = authority
            .issue((&node.member, MemberKind::Node), &request, UNLIMITED)
            .ok()?;
        let key = PrivatePkcs8KeyDer::from(key.0.serialize_der());
        let chain = vec![certificate.der().clone()];
        let certified = CertifiedKey::from_der(chain, key.into(), &default_provider());
        certified.ok().map(Self)
    }
}

/// The identity in a certificate chain that the TLS handshake has verified.
#[derive(Clone, Debug)]
pub struct Presented {
    /// The member certificate.
    pub certificate: Certificate,
    /// Whether a proof precedes it.
    pub has_proof: bool,
}

impl Presented {
    /// `None` if `chain` has no readable member certificate.
    pub fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let read =
            |index: usize| Certificate::from_der(chain.get(index)?.clone().into_owned()).ok();
        let first = read(0)?;
        let has_proof = first.validity() == UNLIMITED;
        let certificate = if has_proof { read(1)? } else { first };
        Some(Self {
            certificate,
            has_proof,
        })
    }
}

/// Chooses the chain for a handshake.
#[derive(Debug)]
pub(crate) struct Chains {
    plain: Arc<CertifiedKey>,
    with_proof: Option<Arc<CertifiedKey>>,
}

impl Chains {
    pub(crate) fn new(plain: Arc<CertifiedKey>, proof: Option<Proof>) -> Self {
        let with_proof = proof.map(|Proof(mut chain)| {
            chain.cert.extend_from_slice(&plain.cert);
            Arc::new(chain)
        });
        Self { plain, with_proof }
    }

    fn choose(&self, wants_proof: bool) -> Arc<CertifiedKey> {
        let with_proof = self.with_proof.as_ref().filter(|_| wants_proof);
        Arc::clone(with_proof.unwrap_or(&self.plain))
    }
}

impl ResolvesServerCert for Chains {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let wants_proof = hello
            .alpn()
            .is_some_and(|mut names| names.any(|it| it == ALPN));
        Some(self.choose(wants_proof))
    }
}

impl ResolvesClientCert for Chains {
    fn resolve(&self, names: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.choose(names.contains(&CA_NAME)))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
