//! Generates the web CA's certificate, and a server certificate for each of the router's addresses.
//!
//! The web CA uses the key of the cluster CA, which both nodes and each backup already have, under another name.
//! Certificate paths are built by name, so neither CA vouches for the certificates of the other.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;

use data_encoding::HEXLOWER;
use identity::{CertificateAuthority, MIN_PLAUSIBLE_CLOCK_UNIX_S};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
    SanType,
};
use serde::{Deserialize, Serialize};

use super::self_signed::{SECONDS_PER_DAY, VALIDITY_S};

/// Name constraints leave a type of name unrestricted unless they list it. This domain cannot exist (RFC 6761 §6.4).
const NONEXISTENT_DOMAIN: &str = "invalid";

/// What a generated certificate is for.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(super) enum Subject {
    /// The web CA, which may vouch only for these addresses.
    Authority(BTreeSet<IpAddr>),
    /// The server at one address. A second name would make the certificate invalid for clients that trusted the CA
    /// before that name existed.
    Server(IpAddr),
}

pub(super) struct Issuer {
    router: String,
    /// Without the cluster CA's key, server certificates are self-signed.
    authority_key: Option<KeyPair>,
}

impl Issuer {
    pub(super) fn new(router: &str, authority_key_pem: Option<&str>) -> Result<Self, rcgen::Error> {
        Ok(Self {
            router: router.to_owned(),
            authority_key: authority_key_pem.map(KeyPair::from_pem).transpose()?,
        })
    }

    /// The common name of the web CA, which differs between clusters; `None` if there is no CA.
    pub(super) fn authority_name(&self) -> Option<String> {
        let hash = identity::fingerprint(self.authority_key.as_ref()?.public_key_raw());
        Some(format!(
            "Tandem web CA {}",
            HEXLOWER.encode(hash.0.first_chunk::<6>()?)
        ))
    }

    /// Returns a new certificate in PEM. That of a server is preceded by its new key.
    pub(super) fn issue(&self, subject: &Subject, unix_s: u64) -> Result<String, Box<dyn Error>> {
        let authority = self.authority_name().zip(self.authority_key.as_ref());
        match subject {
            Subject::Authority(addresses) => {
                let (name, key) = authority.ok_or("this node has no CA key")?;
                let mut params = self.common_params(&name)?;
                params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
                params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
                params.name_constraints = Some(permit_only(addresses));
                let until =
                    unix_s.max(MIN_PLAUSIBLE_CLOCK_UNIX_S) + CertificateAuthority::CA_LIFETIME_SECS;
                set_validity(&mut params, MIN_PLAUSIBLE_CLOCK_UNIX_S, until);
                Ok(params.self_signed(key)?.pem())
            }
            Subject::Server(address) => {
                let mut params = self.common_params(&format!("Tandem at {address}"))?;
                params.subject_alt_names = vec![SanType::IpAddress(*address)];
                let from = unix_s.saturating_sub(SECONDS_PER_DAY);
                set_validity(&mut params, from, from + VALIDITY_S);
                let key = KeyPair::generate()?;
                let certificate = if let Some((name, authority_key)) = authority {
                    params.use_authority_key_identifier_extension = true;
                    params.signed_by(
                        &key,
                        &rcgen::Issuer::new(self.common_params(&name)?, authority_key),
                    )?
                } else {
                    params.self_signed(&key)?
                };
                Ok(key.serialize_pem() + &certificate.pem())
            }
        }
    }

    fn common_params(&self, common_name: &str) -> Result<CertificateParams, Box<dyn Error>> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, self.router.as_str());
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        // The default follows from the key, and browsers refuse two certificates with one issuer and serial number.
        let serial: [u8; 16] =
            identity::random_bytes().ok_or("the system has no random numbers")?;
        params.serial_number = Some(serial.to_vec().into());
        Ok(params)
    }
}

/// Name constraints (RFC 5280 §4.2.1.10) that permit `addresses`, and no other address, host name or mailbox.
fn permit_only(addresses: &BTreeSet<IpAddr>) -> NameConstraints {
    let host = |address: &IpAddr| {
        CidrSubnet::from_addr_prefix(*address, ipnet::IpNet::from(*address).prefix_len())
    };
    let names = [GeneralSubtree::DnsName, GeneralSubtree::Rfc822Name]
        .map(|it| it(NONEXISTENT_DOMAIN.to_owned()));
    NameConstraints {
        permitted_subtrees: addresses
            .iter()
            .map(host)
            .map(GeneralSubtree::IpAddress)
            .chain(names)
            .collect(),
        excluded_subtrees: Vec::new(),
    }
}

fn set_validity(params: &mut CertificateParams, from_unix_s: u64, until_unix_s: u64) {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(from_unix_s);
    params.not_after = epoch + Duration::from_secs(until_unix_s);
}
