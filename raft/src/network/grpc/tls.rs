//! Mutual TLS between members.
//!
//! The handshake verifies the issuer, the dates and, on the client, the name. Each request also
//! checks the certificate against the committed member list, so a removed member is rejected on
//! existing connections too.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use identity::{Authority, Certificate, Credentials, Label, Presented, Proof, Subject};
use raft_state::{CertificateRecord, CertificateStatus, Members};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use types::Name;

use crate::error::StartError;
use crate::peers::local::Local;
use crate::peers::roster::View;
use crate::plan::{Member, TlsFiles};
use crate::protocol::transport::Failure;

/// The credentials in use. Clones share them: a renewal reaches everybody.
#[derive(Clone, Debug)]
pub(crate) struct Tls(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    current: ArcSwap<Credentials>,
    /// Counts the renewals, so that connections can tell that theirs are old.
    number: AtomicU64,
    /// The cluster's id, if its certificates carry it; those made by hand carry the bare name.
    cluster: Option<Label>,
}

impl Tls {
    /// Reads the files of the member `name` of `cluster`.
    pub(crate) fn load(files: &TlsFiles, cluster: &str, name: &Name) -> Result<Self, StartError> {
        let credentials = read(files)?;
        let subject = subject(cluster, name);
        let named = subject.filter(|subject| credentials.certificate().is_of(subject));
        let proof = named.as_ref().and_then(|it| proof(files, &credentials, it));
        let credentials = credentials
            .with_proof(proof)
            .map_err(|source| StartError::Tls {
                cert: files.cert.clone(),
                ca: files.ca.clone(),
                source,
            })?;
        let tls = Self(Arc::new(Shared {
            current: ArcSwap::from_pointee(credentials),
            number: AtomicU64::new(0),
            cluster: named.map(|subject| subject.cluster),
        }));
        if tls.shows(name) {
            return Ok(tls);
        }
        Err(StartError::TlsFileDamaged {
            path: files.cert.clone(),
            reason: format!("its certificate is not for member {name} of cluster {cluster}"),
            next: "check 'cluster' and 'node' (or 'name') in node.toml: the other members would \
             reject this certificate"
                .to_owned(),
        })
    }

    /// Whether the certificate in use is for the member `name`, as the others will ask.
    fn shows(&self, name: &Name) -> bool {
        let own = self.current();
        let parsed = ParsedCertificate::try_from(own.certificate().der());
        let verified = self.server_name(name).zip(parsed.ok());
        verified.is_some_and(|(name, parsed)| {
            rustls::client::verify_server_name(&parsed, &name).is_ok()
        })
    }

    /// What is in use now.
    pub(crate) fn current(&self) -> Arc<Credentials> {
        self.0.current.load_full()
    }

    /// How often it was renewed.
    pub(crate) fn number(&self) -> u64 {
        self.0.number.load(Ordering::Acquire)
    }

    /// From now on new connections use `credentials`.
    pub(crate) fn renew(&self, credentials: Credentials) {
        self.0.current.store(Arc::new(credentials));
        self.0.number.fetch_add(1, Ordering::Release);
    }

    /// For one connection that another member makes.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.current().server())
    }

    /// For one connection to another member.
    pub(crate) fn connector(&self) -> TlsConnector {
        TlsConnector::from(self.current().client())
    }

    /// The name that the certificate of the member `name` must carry.
    pub(crate) fn server_name(&self, name: &Name) -> Option<ServerName<'static>> {
        let text = match &self.0.cluster {
            Some(cluster) => Subject {
                cluster: cluster.clone(),
                member: Label::new(name.as_str()).ok()?,
            }
            .full_name(),
            None => name.to_string(),
        };
        ServerName::try_from(text).ok()
    }

    /// Whether `member` may present the verified `chain`, according to the member list.
    pub(crate) fn check_member(
        &self,
        local: &Local,
        member: &Member,
        chain: &[CertificateDer<'_>],
    ) -> Result<CertificateRecord, Failure> {
        let name = &member.name;
        let refused = |reason: &str| Failure::Untrusted(format!("{name}: {reason}"));
        let shown = chain.first().ok_or_else(|| refused("no certificate"))?;
        let record =
            identify(local, chain).ok_or_else(|| refused("the certificate cannot be read"))?;
        judged(&local.roster.now(), member, record)?;
        let expected = self
            .server_name(name)
            .ok_or_else(|| refused("is not a valid certificate name"))?;
        let parsed = ParsedCertificate::try_from(shown)
            .map_err(|_| refused("the certificate cannot be read"))?;
        rustls::client::verify_server_name(&parsed, &expected)
            .map_err(|_| refused("the certificate belongs to another member"))?;
        Ok(record)
    }
}

/// Whether the agreed list knows `member` by that certificate.
pub(crate) fn judged(
    view: &View,
    member: &Member,
    shown: CertificateRecord,
) -> Result<(), Failure> {
    let name = &member.name;
    match view.judge(member.id, shown) {
        CertificateStatus::NoList | CertificateStatus::Known => Ok(()),
        CertificateStatus::NotAMember => Err(Failure::Untrusted(format!(
            "{name} is not a member of this cluster (any more)"
        ))),
        CertificateStatus::OtherCertificate => Err(Failure::Untrusted(format!(
            "{name} has another certificate: this one was replaced"
        ))),
    }
}

fn subject(cluster: &str, name: &Name) -> Option<Subject> {
    Some(Subject {
        cluster: Label::new(cluster).ok()?,
        member: Label::new(name.as_str()).ok()?,
    })
}

/// Reads the files of a member.
pub(crate) fn read(files: &TlsFiles) -> Result<Credentials, StartError> {
    let read = |path: &Path| {
        identity::files::bytes(path).map_err(|source| StartError::TlsFile {
            path: path.to_owned(),
            source,
        })
    };
    Credentials::from_pem(&read(&files.ca)?, &read(&files.cert)?, &read(&files.key)?).map_err(
        |source| StartError::Tls {
            cert: files.cert.clone(),
            ca: files.ca.clone(),
            source,
        },
    )
}

/// `None` without a usable CA key; loading the signer reports why.
fn proof(files: &TlsFiles, credentials: &Credentials, node: &Subject) -> Option<Proof> {
    let key = identity::files::read(&files.issuing.as_ref()?.authority_key).ok()?;
    let certificate = credentials.authorities().first()?.clone();
    let authority = Authority::from_pem(node.cluster.clone(), certificate, &key).ok()?;
    Proof::new(&authority, node)
}

/// The certificate chain of a request's connection.
pub(crate) fn shown<T>(request: &tonic::Request<T>) -> Arc<Vec<CertificateDer<'static>>> {
    request.peer_certs().unwrap_or_default()
}

/// The record to look up in the member list for a verified `chain`.
pub(crate) fn identify(local: &Local, chain: &[CertificateDer<'_>]) -> Option<CertificateRecord> {
    let now_unix_s = local.clock.unix_millis() / 1_000;
    Some(lookup_record(
        &Presented::of(chain)?,
        local.roster.now().list(),
        now_unix_s,
    ))
}

/// A member that has missed a renewal recognizes it by its later expiry. That fails while the list holds a postdated
/// certificate, so a holder of the CA key then counts as renewed. The list still refuses dismissed certificates.
fn lookup_record(presented: &Presented, list: &Members, now_unix_s: u64) -> CertificateRecord {
    let mut record = record_of(&presented.certificate);
    let latest = now_unix_s.saturating_add(Authority::MEMBER_LIFETIME);
    let mut listed = list.iter().flat_map(|it| &it.certificates);
    if presented.has_proof && listed.any(|it| it.until_unix_s > latest) {
        record.until_unix_s = u64::MAX;
    }
    record
}

/// What the list keeps of a certificate.
pub(crate) fn record_of(certificate: &Certificate) -> CertificateRecord {
    CertificateRecord {
        fingerprint: certificate.fingerprint(),
        until_unix_s: certificate.validity().until,
    }
}

#[cfg(test)]
mod tests {
    use identity::MemberKey;
    use raft_state::{
        Certificates, ControlCommand, ControlState, MemberRecord, MemberStanding, MembersCommand,
    };
    use types::{MemberKind, NodeId};

    use super::*;

    #[test]
    fn a_postdated_record_hides_no_renewal_and_readmits_no_replaced_node() {
        const NOW: u64 = 1_800_000_000;
        const YEAR: u64 = Authority::MEMBER_LIFETIME;
        let (id, name) = (NodeId(1), Name::from("a"));
        let subject = subject("lab", &name).unwrap();
        let authority = Authority::found(subject.cluster.clone(), NOW).unwrap();
        let [replaced, postdated, unlisted] = [NOW, NOW + YEAR, NOW].map(|date| {
            let request = MemberKey::generate().unwrap().request(&subject).unwrap();
            authority
                .sign((&subject.member, MemberKind::Node), &request, date, YEAR)
                .unwrap()
        });
        let mut state = ControlState::default();
        for certificate in [&replaced, &postdated] {
            let record = MemberRecord {
                id,
                name: name.clone(),
                kind: MemberKind::Node,
                addresses: Vec::new(),
                certificates: vec![record_of(certificate)],
                software: String::new(),
                since_unix_s: NOW,
                standing: MemberStanding::Member,
            };
            state.apply(&ControlCommand::Members(MembersCommand::SetMember {
                record,
                certificates: Certificates::Replace,
                now_unix_s: NOW,
            }));
        }
        let accepts = |certificate: &Certificate, has_proof, now| {
            let presented = Presented {
                certificate: certificate.clone(),
                has_proof,
            };
            state
                .members()
                .is_shown_by(id, lookup_record(&presented, state.members(), now))
        };
        assert!(accepts(&unlisted, true, NOW));
        assert!(!accepts(&unlisted, false, NOW));
        assert!(!accepts(&unlisted, true, NOW + YEAR));
        assert!(!accepts(&replaced, true, NOW));
    }
}
