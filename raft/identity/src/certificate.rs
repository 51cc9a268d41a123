//! An X.509 certificate with its fingerprint, validity period and subject.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::ParsedCertificate;
use types::Fingerprint;

use crate::digest::fingerprint;
use crate::subject::Subject;
use crate::validity::Validity;

/// A well-formed X.509 certificate in DER encoding, with its validity period.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Certificate {
    der: CertificateDer<'static>,
    validity: Validity,
}

/// The error for input that is not a valid X.509 certificate.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("not a valid certificate")]
pub struct NotACertificate;

impl Certificate {
    /// Parses a DER-encoded certificate.
    pub fn from_der(der: impl Into<CertificateDer<'static>>) -> Result<Self, NotACertificate> {
        let der = der.into();
        let validity = Validity::from_der(&der).ok_or(NotACertificate)?;
        ParsedCertificate::try_from(&der).map_err(|_| NotACertificate)?;
        Ok(Self { der, validity })
    }

    /// Parses every certificate in a PEM text, and skips other sections.
    pub fn all_from_pem(text: &[u8]) -> Result<Vec<Self>, NotACertificate> {
        CertificateDer::pem_slice_iter(text)
            .map(|der| Self::from_der(der.map_err(|_| NotACertificate)?))
            .collect()
    }

    /// The certificate's DER encoding.
    pub const fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    /// Encodes the certificate as PEM.
    pub fn to_pem(&self) -> String {
        let mut pem = String::from("-----BEGIN CERTIFICATE-----\n");
        // 48 bytes make a line of 64 characters.
        for line in self.der.chunks(48) {
            data_encoding::BASE64.encode_append(line, &mut pem);
            pem.push('\n');
        }
        pem + "-----END CERTIFICATE-----\n"
    }

    /// The SHA-256 hash of the DER encoding, by which members identify the certificate.
    pub fn fingerprint(&self) -> Fingerprint {
        fingerprint(&self.der)
    }

    /// The certificate's validity period.
    pub const fn validity(&self) -> Validity {
        self.validity
    }

    /// Whether the certificate is issued to `subject`. The signature is verified in the TLS handshake, not here.
    pub fn is_issued_to(&self, subject: &Subject) -> bool {
        let Some(name) = subject.server_name() else {
            return false;
        };
        ParsedCertificate::try_from(&self.der)
            .is_ok_and(|parsed| rustls::client::verify_server_name(&parsed, &name).is_ok())
    }
}
