//! The cluster's certificate authority (CA). `init` creates it; nodes hold its key, witnesses do not.

use core::fmt;
use core::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use types::{Fingerprint, MemberKind};

use crate::certificate::{Certificate, NotACertificate, RESTORE_COUNT_OID};
use crate::key::{CertificateRequest, RequestError};
use crate::subject::{DnsLabel, Subject};
use crate::validity::Validity;

/// Certificates are backdated by this many seconds to allow for clock skew between members.
const NOT_BEFORE_BACKDATE_SECS: u64 = 3_600;
const SECS_PER_DAY: u64 = 86_400;
/// The latest expiry date allowed in a certificate, in Unix seconds.
pub(crate) const MAX_EXPIRY_UNIX_S: u64 = 221_845_392_000;

/// The cluster's certificate authority (CA), which signs member certificates.
pub struct CertificateAuthority {
    cluster: DnsLabel,
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
    restore_count: u32,
}

/// An error in creating or loading the CA, or in issuing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// `rcgen` or the system's random number generator failed.
    #[error("cannot create the certificate")]
    GenerationFailed(#[from] rcgen::Error),
    /// The generated or loaded data is not a valid certificate.
    #[error("cannot read the CA certificate")]
    InvalidCertificate(#[from] NotACertificate),
    /// The CA's private key cannot be parsed.
    #[error("cannot read the CA key")]
    InvalidKey(#[source] rcgen::Error),
    /// The private key does not belong to the CA certificate with this fingerprint.
    #[error("the CA key does not belong to the CA certificate {0}")]
    KeyMismatch(Fingerprint),
    /// The certificate request is invalid.
    #[error("invalid certificate request")]
    InvalidRequest(#[from] RequestError),
    /// This Unix time is too late to encode in a certificate.
    #[error("Unix time {0} is out of range for a certificate")]
    DateOutOfRange(u64),
}

impl CertificateAuthority {
    /// Validity period of the CA certificate in seconds: 20 years, to outlast the hardware.
    pub const CA_LIFETIME_SECS: u64 = 20 * 365 * SECS_PER_DAY;
    /// Validity period of a member certificate in seconds. It is renewed after two thirds, so a member can be off for
    /// four months and still rejoin.
    pub const MEMBER_CERT_LIFETIME_SECS: u64 = 365 * SECS_PER_DAY;

    /// Generates a new CA for `cluster`. `now` is in Unix seconds.
    pub fn generate(cluster: DnsLabel, now: u64) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = issuer_params(&cluster);
        let until = now.saturating_add(Self::CA_LIFETIME_SECS);
        set_dates(
            &mut params,
            now.saturating_sub(NOT_BEFORE_BACKDATE_SECS),
            until,
        )?;
        let certificate = Certificate::from_der(params.self_signed(&key)?.der().clone())?;
        Ok(Self {
            issuer: Issuer::new(issuer_params(&cluster), key),
            cluster,
            certificate,
            restore_count: 0,
        })
    }

    /// Loads a CA from the values of [`CertificateAuthority::certificate`] and [`CertificateAuthority::key_pem`].
    pub fn from_pem(
        cluster: DnsLabel,
        certificate: Certificate,
        key: &str,
    ) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pkcs8_pem_and_sign_algo(key, &PKCS_ECDSA_P256_SHA256)
            .map_err(AuthorityError::InvalidKey)?;
        let private = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let chain = vec![certificate.der().clone()];
        CertifiedKey::from_der(chain, private, &crate::crypto_provider())
            .map_err(|_| AuthorityError::KeyMismatch(certificate.fingerprint()))?;
        Ok(Self {
            issuer: Issuer::new(issuer_params(&cluster), key),
            cluster,
            certificate,
            restore_count: 0,
        })
    }

    /// Sets the [`Certificate::restore_count`] of the certificates that the CA issues.
    #[must_use]
    pub fn with_restore_count(self, restore_count: u32) -> Self {
        Self {
            restore_count,
            ..self
        }
    }

    #[cfg(test)]
    pub(crate) const fn cluster(&self) -> &DnsLabel {
        &self.cluster
    }

    /// The self-signed CA certificate.
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// The CA's private key in PEM format. Keep it secret: it can issue member certificates.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate for `member`, after verifying that `request` was signed by its key for that name. `now` is
    /// in Unix seconds and `lifetime` in seconds.
    pub fn issue_with_lifetime(
        &self,
        member: (&DnsLabel, MemberKind),
        request: &CertificateRequest,
        now: u64,
        lifetime: u64,
    ) -> Result<Certificate, AuthorityError> {
        let validity = Validity {
            not_before_unix_s: now.saturating_sub(NOT_BEFORE_BACKDATE_SECS.min(lifetime)),
            not_after_unix_s: now.saturating_add(lifetime),
        };
        self.issue_with_validity(member, request, validity)
    }

    pub(crate) fn issue_with_validity(
        &self,
        (member, kind): (&DnsLabel, MemberKind),
        request: &CertificateRequest,
        validity: Validity,
    ) -> Result<Certificate, AuthorityError> {
        let subject = Subject {
            cluster: self.cluster.clone(),
            member: member.clone(),
        };
        let key = request.verify(&subject)?;
        let mut params = CertificateParams::new(subject.alt_names(kind))?;
        params.distinguished_name = distinguished_name(member.as_str(), &self.cluster);
        if self.restore_count > 0 {
            let attribute = DnType::CustomDnType(RESTORE_COUNT_OID.to_vec());
            let name = &mut params.distinguished_name;
            name.push(attribute, self.restore_count.to_string());
        }
        set_dates(
            &mut params,
            validity.not_before_unix_s,
            validity.not_after_unix_s,
        )?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(&key, &self.issuer)?;
        Ok(Certificate::from_der(signed.der().clone())?)
    }
}

/// Formats the CA for debugging, without its private key.
impl fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority")
            .field("cluster", &self.cluster)
            .field("certificate", &self.certificate.fingerprint())
            .finish_non_exhaustive()
    }
}

/// The issuer parameters of the CA. They depend only on the cluster ID, so signing does not need to parse the CA
/// certificate.
fn issuer_params(cluster: &DnsLabel) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name("Tandem cluster authority", cluster);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn distinguished_name(common: &str, cluster: &DnsLabel) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationalUnitName, cluster.as_str());
    name.push(DnType::CommonName, common);
    name
}

/// Sets the validity period, in Unix seconds. RFC 5280 allows dates up to the year 9999.
fn set_dates(params: &mut CertificateParams, from: u64, until: u64) -> Result<(), AuthorityError> {
    if until > MAX_EXPIRY_UNIX_S {
        return Err(AuthorityError::DateOutOfRange(until));
    }
    let start = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = start + Duration::from_secs(from.min(until));
    params.not_after = start + Duration::from_secs(until);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::MemberKey;

    const NOW_UNIX_S: u64 = 1_795_267_800;

    fn label(text: &str) -> DnsLabel {
        DnsLabel::new(text).unwrap()
    }

    fn subject(cluster: &str, member: &str) -> Subject {
        Subject {
            cluster: label(cluster),
            member: label(member),
        }
    }

    #[test]
    fn member_certificate_is_valid_only_for_its_member_and_cluster() {
        let authority = CertificateAuthority::generate(label("west"), NOW_UNIX_S).unwrap();
        let request = MemberKey::generate()
            .unwrap()
            .certificate_request(&subject("west", "a"))
            .unwrap();
        let certificate = authority
            .issue_with_lifetime((&label("a"), MemberKind::Node), &request, NOW_UNIX_S, 3_000)
            .unwrap();
        assert!(certificate.is_issued_to(&subject("west", "a")));
        assert!(!certificate.is_issued_to(&subject("west", "b")));
        assert!(!certificate.is_issued_to(&subject("east", "a")));
        assert_eq!(certificate.validity().not_before_unix_s, NOW_UNIX_S - 3_000);
        assert_eq!(certificate.validity().not_after_unix_s, NOW_UNIX_S + 3_000);
        let refused = authority.issue_with_lifetime(
            (&label("b"), MemberKind::Node),
            &request,
            NOW_UNIX_S,
            3_000,
        );
        assert!(matches!(
            refused,
            Err(AuthorityError::InvalidRequest(
                RequestError::InvalidSignature
            ))
        ));
    }

    #[test]
    fn ca_round_trips_through_pem_and_rejects_a_mismatched_key() {
        let authority = CertificateAuthority::generate(label("west"), NOW_UNIX_S).unwrap();
        let pem = authority.certificate().to_pem();
        let certificate = Certificate::all_from_pem(pem.as_bytes()).unwrap().remove(0);
        assert_eq!(&certificate, authority.certificate());
        let again = CertificateAuthority::from_pem(
            label("west"),
            certificate.clone(),
            &authority.key_pem(),
        )
        .unwrap();
        let key = MemberKey::generate().unwrap();
        let request = key.certificate_request(&subject("west", "a")).unwrap();
        assert!(
            again
                .issue_with_lifetime((&label("a"), MemberKind::Node), &request, NOW_UNIX_S, 60)
                .is_ok()
        );

        let other = CertificateAuthority::generate(label("west"), NOW_UNIX_S).unwrap();
        assert!(matches!(
            CertificateAuthority::from_pem(label("west"), certificate, &other.key_pem()),
            Err(AuthorityError::KeyMismatch(_))
        ));
    }

    #[test]
    fn member_certificate_carries_the_restore_count() {
        let key = MemberKey::generate().unwrap();
        let request = key.certificate_request(&subject("west", "a")).unwrap();
        for count in [0, 1, 12] {
            let authority = CertificateAuthority::generate(label("west"), NOW_UNIX_S).unwrap();
            let certificate = authority
                .with_restore_count(count)
                .issue_with_lifetime((&label("a"), MemberKind::Node), &request, NOW_UNIX_S, 60)
                .unwrap();
            assert_eq!(certificate.restore_count(), count);
        }
    }

    #[test]
    fn two_cas_with_the_same_cluster_id_have_different_fingerprints() {
        let [first, second] =
            [(), ()].map(|()| CertificateAuthority::generate(label("west"), NOW_UNIX_S).unwrap());
        assert_ne!(
            first.certificate().fingerprint(),
            second.certificate().fingerprint()
        );
    }

    #[test]
    fn out_of_range_certificate_date_is_refused() {
        let far = u64::MAX;
        assert!(matches!(
            CertificateAuthority::generate(label("west"), far),
            Err(AuthorityError::DateOutOfRange(_))
        ));
    }
}
