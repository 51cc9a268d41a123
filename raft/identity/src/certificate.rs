//! An X.509 certificate with its fingerprint, validity period and subject.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::ParsedCertificate;
use types::Fingerprint;
use x509_parser::certificate::X509CertificateParser;
use x509_parser::nom::Parser as _;

use crate::digest::fingerprint;
use crate::subject::Subject;
use crate::validity::Validity;

/// The attribute `generationQualifier` (RFC 5280 §4.1.2.4), which holds [`Certificate::restore_count`].
pub(crate) const RESTORE_COUNT_OID: [u64; 4] = [2, 5, 4, 44];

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

    /// How often the member's cluster had been restored from a backup when the certificate was issued. The CA stays the
    /// same, so this number tells the restored members from the machines that they replace.
    pub fn restore_count(&self) -> u32 {
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        let count = parser.parse(&self.der).ok().and_then(|(_, parsed)| {
            let mut attributes = parsed.subject().iter_attributes();
            let found = attributes.find(|it| {
                let arcs = it.attr_type().iter();
                arcs.is_some_and(|arcs| arcs.eq(RESTORE_COUNT_OID))
            });
            found?.as_str().ok()?.parse().ok()
        });
        count.unwrap_or(0)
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
