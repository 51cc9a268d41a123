//! A member's private key and its certificate request.
//!
//! Clients without a certificate can send a request, so the format is smaller than PKCS #10 to minimize parsing. It
//! holds a public key and a proof of possession, bound to one name in one cluster.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, SigningKey};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use crate::subject::Subject;

/// Length of an uncompressed P-256 public key.
const PUBLIC_KEY_BYTES: usize = 65;
/// Domain separation prefix of the signed message, so that the signature is invalid for any other purpose.
const SIGNATURE_CONTEXT: &[u8] = b"tandem certificate request 1";

/// The ECDSA P-256 private key of a member certificate.
#[derive(Debug)]
pub struct MemberKey(pub(crate) KeyPair);

/// An error in generating, parsing or using a member's private key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// Key generation failed, because the system's random number generator did.
    #[error("cannot generate a key")]
    GenerationFailed(#[source] rcgen::Error),
    /// The text is not an ECDSA P-256 private key in PEM format.
    #[error("not an ECDSA P-256 private key in PEM format")]
    Unreadable(#[source] rcgen::Error),
    /// Signing with the key failed.
    #[error("the key cannot sign")]
    SigningFailed(#[source] rcgen::Error),
}

impl MemberKey {
    /// Generates a random key.
    pub fn generate() -> Result<Self, KeyError> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map(Self)
            .map_err(KeyError::GenerationFailed)
    }

    /// Parses a PKCS #8 PEM key, as written by [`MemberKey::to_pem`].
    pub fn from_pem(text: &str) -> Result<Self, KeyError> {
        KeyPair::from_pkcs8_pem_and_sign_algo(text, &PKCS_ECDSA_P256_SHA256)
            .map(Self)
            .map_err(KeyError::Unreadable)
    }

    /// The private key in PEM format. Keep it secret: it authenticates the member.
    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Creates a certificate request for `subject`, signed with this key.
    pub fn certificate_request(&self, subject: &Subject) -> Result<CertificateRequest, KeyError> {
        let public_key = self.0.public_key_raw().to_vec();
        let message = request_bytes_to_sign(subject, &public_key);
        let signature = self.0.sign(&message).map_err(KeyError::SigningFailed)?;
        Ok(CertificateRequest {
            public_key,
            signature,
        })
    }
}

/// A request for a member certificate: a public key and proof of possession of its private key.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct CertificateRequest {
    /// The public key: an uncompressed point of P-256.
    pub public_key: Vec<u8>,
    /// The signature, by the private key, over the cluster ID, member name and public key.
    pub signature: Vec<u8>,
}

/// The reason why a certificate request is refused.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum RequestError {
    /// The public key has this length in bytes, which is wrong for P-256.
    #[error("the public key ({0} bytes) is not a P-256 point")]
    InvalidKeyLength(usize),
    /// The signature was made with another key or for another name.
    #[error("the request signature does not match the key, member name and cluster")]
    InvalidSignature,
}

impl CertificateRequest {
    /// Verifies that the request was signed by its key for `subject`, and returns the public key.
    pub(crate) fn verify(&self, subject: &Subject) -> Result<VerifiedPublicKey, RequestError> {
        let key = &self.public_key;
        if key.len() != PUBLIC_KEY_BYTES {
            return Err(RequestError::InvalidKeyLength(key.len()));
        }
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key)
            .verify(&request_bytes_to_sign(subject, key), &self.signature)
            .map_err(|_| RequestError::InvalidSignature)?;
        Ok(VerifiedPublicKey(key.clone()))
    }
}

/// A public key whose proof of possession has been verified.
pub(crate) struct VerifiedPublicKey(Vec<u8>);

impl PublicKeyData for VerifiedPublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Builds the message that a certificate request signs. NUL bytes separate the fields; names cannot contain one.
fn request_bytes_to_sign(subject: &Subject, public_key: &[u8]) -> Vec<u8> {
    let cluster = subject.cluster.as_str().as_bytes();
    let member = subject.member.as_str().as_bytes();
    [SIGNATURE_CONTEXT, cluster, member, public_key].join(&0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subject::DnsLabel;

    fn subject(cluster: &str, member: &str) -> Subject {
        Subject {
            cluster: DnsLabel::new(cluster).unwrap(),
            member: DnsLabel::new(member).unwrap(),
        }
    }

    #[test]
    fn certificate_request_verifies_only_for_its_subject_and_key() {
        let key = MemberKey::generate().unwrap();
        let request = key.certificate_request(&subject("west", "a")).unwrap();
        assert!(request.verify(&subject("west", "a")).is_ok());
        for other in [
            subject("west", "b"),
            subject("east", "a"),
            subject("westa", "a"),
        ] {
            assert_eq!(
                request.verify(&other).err(),
                Some(RequestError::InvalidSignature)
            );
        }
        let stolen = CertificateRequest {
            public_key: MemberKey::generate().unwrap().0.public_key_raw().to_vec(),
            ..request.clone()
        };
        assert_eq!(
            stolen.verify(&subject("west", "a")).err(),
            Some(RequestError::InvalidSignature)
        );
        let short = CertificateRequest {
            public_key: vec![4; 64],
            ..request
        };
        assert_eq!(
            short.verify(&subject("west", "a")).err(),
            Some(RequestError::InvalidKeyLength(64))
        );
    }

    #[test]
    fn member_key_round_trips_through_pem() {
        let key = MemberKey::generate().unwrap();
        let again = MemberKey::from_pem(&key.to_pem()).unwrap();
        assert_eq!(again.0.public_key_raw(), key.0.public_key_raw());
        assert!(matches!(
            MemberKey::from_pem("no key"),
            Err(KeyError::Unreadable(_))
        ));
    }
}
