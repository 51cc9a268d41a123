//! Builds rustls configurations from a member's certificate, key and trusted CA.
//!
//! The configurations are immutable. After a renewal, new connections use new ones and existing
//! connections keep the old.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::certificate::Certificate;
use crate::postdated::NotYetValidCertVerifier;
use crate::proof::{self, CaKeyProof, CertChainResolver};

const ALPN_HTTP_2: &[u8] = b"h2";

/// A member's certificate and private key, the CAs it trusts, and the TLS configurations built from them.
#[derive(Clone, Debug)]
pub struct Credentials {
    certificate: Certificate,
    ca_certificates: Vec<Certificate>,
    chain: Arc<CertifiedKey>,
    ca_key_proof: Option<CaKeyProof>,
    server_config: Arc<ServerConfig>,
    client_config: Arc<ClientConfig>,
}

/// An error in loading a member's TLS credentials.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// The PEM text contains no readable certificate.
    #[error("no readable certificate for {0}")]
    NoCertificate(&'static str),
    /// The PEM text contains no readable private key.
    #[error("no readable private key")]
    NoKey,
    /// The key does not match the certificate, or rustls cannot use them.
    #[error("the certificate cannot be used with its key")]
    UnusableKeyPair(#[source] rustls::Error),
    /// The CA certificate cannot be used as a trust anchor.
    #[error("the CA certificate cannot be used: {0}")]
    InvalidCa(String),
}

impl Credentials {
    /// Loads credentials from PEM texts. `certificate` and `key` may be the same text, containing both.
    pub fn from_pem(
        authorities: &[u8],
        certificate: &[u8],
        key: &[u8],
    ) -> Result<Self, CredentialsError> {
        let certificates = |text, whose| match Certificate::all_from_pem(text) {
            Ok(found) if !found.is_empty() => Ok(found),
            Ok(_) | Err(_) => Err(CredentialsError::NoCertificate(whose)),
        };
        let authorities = certificates(authorities, "the authority")?;
        let mut chain = certificates(certificate, "this member")?;
        // Include the CA certificates in the chain: a joining node has only the CA's fingerprint.
        for authority in &authorities {
            if !chain.contains(authority) {
                chain.push(authority.clone());
            }
        }
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| CredentialsError::NoKey)?;
        let ders = chain.iter().map(|it| it.der().clone()).collect();
        let certified = CertifiedKey::from_der(ders, key, &crate::crypto_provider())
            .map_err(CredentialsError::UnusableKeyPair)?;
        let leaf = chain.into_iter().next();
        let certificate = leaf.ok_or(CredentialsError::NoCertificate("this member"))?;
        Self::new(certificate, Arc::new(certified), authorities, None)
    }

    /// Adds this node's proof that it holds the CA key. With the proof, the node also accepts certificates whose
    /// validity period has not started yet.
    pub fn with_ca_key_proof(self, proof: Option<CaKeyProof>) -> Result<Self, CredentialsError> {
        Self::new(self.certificate, self.chain, self.ca_certificates, proof)
    }

    /// Returns new credentials with the certificate and key in `pem`, keeping the trusted CAs and the proof of the CA
    /// key.
    pub fn with_new_certificate(&self, pem: &str) -> Result<Self, CredentialsError> {
        let authorities: String = self
            .ca_certificates
            .iter()
            .map(Certificate::to_pem)
            .collect();
        Self::from_pem(authorities.as_bytes(), pem.as_bytes(), pem.as_bytes())?
            .with_ca_key_proof(self.ca_key_proof.clone())
    }

    fn new(
        certificate: Certificate,
        chain: Arc<CertifiedKey>,
        ca_certificates: Vec<Certificate>,
        ca_key_proof: Option<CaKeyProof>,
    ) -> Result<Self, CredentialsError> {
        let unusable = CredentialsError::UnusableKeyPair;
        let refused =
            |error: &dyn std::fmt::Display| CredentialsError::InvalidCa(error.to_string());
        let provider = Arc::new(crate::crypto_provider());
        let shown = Arc::new(CertChainResolver::new(
            Arc::clone(&chain),
            ca_key_proof.clone(),
        ));
        let roots = Arc::new(root_store(&ca_certificates).map_err(|error| refused(&error))?);
        let mut clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                // A joining node has no certificate yet. The RPC service limits what it may request.
                .allow_unauthenticated()
                .add_root_hint_subjects([proof::CA_KEY_PROOF_REQUEST_CA_NAME.to_vec().into()])
                .build()
                .map_err(|error| refused(&error))?;
        let mut servers: Arc<dyn ServerCertVerifier> =
            WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider))
                .build()
                .map_err(|error| refused(&error))?;
        if ca_key_proof.is_some() {
            clients = Arc::new(NotYetValidCertVerifier(clients));
            servers = Arc::new(NotYetValidCertVerifier(servers));
        }
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::<CertChainResolver>::clone(&shown));
        server.alpn_protocols.push(ALPN_HTTP_2.to_vec());
        let mut client = client_builder(&provider)
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(servers)
            .with_client_cert_resolver(shown);
        client.alpn_protocols = vec![
            ALPN_HTTP_2.to_vec(),
            proof::CA_KEY_PROOF_REQUEST_ALPN.to_vec(),
        ];
        Ok(Self {
            certificate,
            ca_certificates,
            chain,
            ca_key_proof,
            server_config: Arc::new(server),
            client_config: Arc::new(client),
        })
    }

    /// This member's certificate.
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// The trusted CA certificates.
    pub fn ca_certificates(&self) -> &[Certificate] {
        &self.ca_certificates
    }

    /// The TLS configuration for incoming connections. A client certificate is optional, and verified if presented.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server_config)
    }

    /// The TLS configuration for outgoing connections to other members.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client_config)
    }
}

pub(crate) fn client_builder(
    provider: &Arc<CryptoProvider>,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, rustls::Error> {
    ClientConfig::builder_with_provider(Arc::clone(provider)).with_protocol_versions(&[&TLS13])
}

/// Builds a rustls trust store from the CA certificates `authorities`.
pub fn root_store(authorities: &[Certificate]) -> Result<RootCertStore, rustls::Error> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.der().clone())?;
    }
    Ok(roots)
}
