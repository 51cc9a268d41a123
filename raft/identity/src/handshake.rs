//! TLS verification for joining, when the client knows only the fingerprint of the cluster's CA.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, SignatureScheme,
};
use types::Fingerprint;

use crate::certificate::Certificate;
use crate::credentials::{client_builder, root_store};
use crate::digest::fingerprint;
use crate::subject::dns_name_shared_by_all_nodes;
use crate::token::Token;

/// Returns the TLS configuration and server name with which a joining node connects to the token's cluster. The client
/// presents no certificate, and trusts only the CA whose fingerprint is in the token.
pub fn join_client_config(
    token: &Token,
) -> Result<(Arc<ClientConfig>, ServerName<'static>), Error> {
    let provider = Arc::new(crate::crypto_provider());
    let verifier = PinnedCaVerifier {
        fingerprint: token.authority,
        provider: Arc::clone(&provider),
    };
    let mut client = client_builder(&provider)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    client.alpn_protocols.push(b"h2".to_vec());
    let name = ServerName::try_from(dns_name_shared_by_all_nodes(&token.cluster))
        .map_err(|error| Error::General(error.to_string()))?;
    Ok((Arc::new(client), name))
}

/// A server certificate verifier that trusts only the CA with this fingerprint. The server must include that CA in its
/// chain.
#[derive(Debug)]
struct PinnedCaVerifier {
    fingerprint: Fingerprint,
    provider: Arc<CryptoProvider>,
}

/// The server's chain lacks the pinned CA: the server belongs to another cluster, or the connection is intercepted.
#[derive(Debug, thiserror::Error)]
#[error(
    "the server's certificate is not from the CA in the token: the server belongs to another \
     cluster, or the connection is intercepted"
)]
struct PinnedCaMismatch;

/// Formats a TLS handshake error for the operator.
pub fn explain_tls_error(error: &Error) -> String {
    if let Error::InvalidCertificate(CertificateError::Other(reason)) = error {
        return reason.0.to_string();
    }
    error.to_string()
}

impl ServerCertVerifier for PinnedCaVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let authority = intermediates
            .iter()
            .find(|shown| fingerprint(shown) == self.fingerprint)
            .and_then(|shown| Certificate::from_der(shown.clone().into_owned()).ok())
            .ok_or_else(|| {
                let reason = OtherError(Arc::new(PinnedCaMismatch));
                Error::InvalidCertificate(CertificateError::Other(reason))
            })?;
        let roots = Arc::new(root_store(&[authority])?);
        WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&self.provider))
            .build()
            .map_err(|error| Error::General(error.to_string()))?
            .verify_server_cert(end_entity, &[], server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;
