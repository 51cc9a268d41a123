//! Generates the web CA's certificate, and a server certificate for each of the router's addresses.
//!
//! The web CA has a key of its own, which [`identity::web_authority_key_pem`] derives.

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

use super::SECONDS_PER_DAY;

/// Validity period of a generated server certificate. Apple's systems refuse more than 825 days.
const VALIDITY_S: u64 = 800 * SECONDS_PER_DAY;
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
    /// Without the web CA's key, server certificates are self-signed.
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use identity::{Certificate, Credentials, DnsLabel, MemberKey};
    use rustls::pki_types::ServerName;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    const ADDRESSES: [&str; 2] = ["192.0.2.1", "2001:db8::1"];

    /// Both CAs of a cluster, and a member's key and certificate, in PEM.
    struct Cluster {
        issuer: Issuer,
        member_ca: String,
        web_ca: String,
        member: String,
        member_name: String,
    }

    impl Cluster {
        fn new() -> Self {
            let now = rustls::pki_types::UnixTime::now().as_secs();
            let [cluster, member] = ["west", "a"].map(|it| DnsLabel::new(it).unwrap());
            let authority = CertificateAuthority::generate(cluster.clone(), now).unwrap();
            let (subject, key) = (
                identity::Subject { cluster, member },
                MemberKey::generate().unwrap(),
            );
            let request = key.certificate_request(&subject).unwrap();
            let certificate = authority.issue_with_lifetime(
                (&subject.member, types::MemberKind::Node),
                &request,
                now,
                SECONDS_PER_DAY,
            );
            let web_key = identity::web_authority_key_pem(&authority.key_pem());
            let issuer = Issuer::new("west", web_key.as_deref()).unwrap();
            let permitted = Subject::Authority(ADDRESSES.map(|it| it.parse().unwrap()).into());
            Self {
                member_ca: authority.certificate().to_pem(),
                web_ca: issuer.issue(&permitted, now).unwrap(),
                member: key.to_pem() + &certificate.unwrap().to_pem(),
                member_name: subject.dns_name(),
                issuer,
            }
        }

        /// A key and a certificate of the web CA for any `name` and purpose, which [`Issuer::issue`] does not offer.
        fn signed_by_web_ca(&self, name: &str) -> String {
            let params = self
                .issuer
                .common_params(&self.issuer.authority_name().unwrap())
                .unwrap();
            let signer = rcgen::Issuer::new(params, self.issuer.authority_key.as_ref().unwrap());
            let key = KeyPair::generate().unwrap();
            let certificate = CertificateParams::new([name.to_owned()])
                .unwrap()
                .signed_by(&key, &signer);
            key.serialize_pem() + &certificate.unwrap().pem()
        }

        /// A member's TLS settings that present `pem`, followed by both CAs.
        fn presenting(&self, pem: &str) -> Credentials {
            let chain = format!("{pem}{}", self.web_ca);
            Credentials::from_pem(self.member_ca.as_bytes(), chain.as_bytes(), pem.as_bytes())
                .unwrap()
        }
    }

    async fn connects(client: Arc<rustls::ClientConfig>, server: &Credentials, name: &str) -> bool {
        let (near, far) = tokio::io::duplex(65_536);
        let connecting = TlsConnector::from(client)
            .connect(ServerName::try_from(name.to_owned()).unwrap(), near);
        let (client, server) = tokio::join!(
            connecting,
            TlsAcceptor::from(server.server_config()).accept(far)
        );
        client.is_ok() && server.is_ok()
    }

    #[tokio::test]
    async fn members_refuse_web_certificates_even_with_a_members_name() {
        let cluster = Cluster::new();
        let (member, name) = (cluster.presenting(&cluster.member), &cluster.member_name);
        assert!(connects(member.client_config(), &member, name).await);
        let now = rustls::pki_types::UnixTime::now().as_secs();
        let served = cluster
            .issuer
            .issue(&Subject::Server(ADDRESSES[0].parse().unwrap()), now)
            .unwrap();
        for (pem, own_name) in [
            (served, ADDRESSES[0]),
            (cluster.signed_by_web_ca(name), name),
        ] {
            let web = cluster.presenting(&pem);
            assert!(!connects(web.client_config(), &member, name).await);
            assert!(!connects(member.client_config(), &web, own_name).await);
        }
    }

    #[tokio::test]
    async fn client_of_the_web_ca_trusts_no_member_host_name_or_other_address() {
        let cluster = Cluster::new();
        let roots =
            identity::root_store(&Certificate::all_from_pem(cluster.web_ca.as_bytes()).unwrap())
                .unwrap();
        let builder =
            rustls::ClientConfig::builder_with_provider(identity::crypto_provider().into());
        let browser = Arc::new(
            builder
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots)
                .with_no_client_auth(),
        );
        for name in
            ADDRESSES
                .into_iter()
                .chain(["192.0.2.0", "2001:db8::", "example.com", "localhost"])
        {
            let server = cluster.presenting(&cluster.signed_by_web_ca(name));
            assert_eq!(
                connects(Arc::clone(&browser), &server, name).await,
                ADDRESSES.contains(&name),
                "{name}"
            );
        }
        assert!(
            !connects(
                browser,
                &cluster.presenting(&cluster.member),
                &cluster.member_name
            )
            .await
        );
    }
}
