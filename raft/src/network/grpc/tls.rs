//! Mutual TLS between members.
//!
//! The handshake verifies the issuer, the dates and, on the client, the name. Each request also checks the certificate
//! against the committed member list, so a removed member is rejected on existing connections too.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use identity::{
    CaKeyProof, Certificate, CertificateAuthority, Credentials, DnsLabel, PresentedIdentity,
    Subject,
};
use raft_state::{CertificateRecord, CertificateStatus, ClusterMembers};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use types::Name;

use crate::error::StartError;
use crate::peers::local::LocalState;
use crate::peers::roster::MemberListSnapshot;
use crate::plan::{Member, TlsFiles};
use crate::protocol::transport::RpcFailure;

/// Why a restored member and a machine of the cluster before the restore refuse each other.
pub(super) const RESTORE_MISMATCH: &str = "only one of the two machines was restored from the backup: \
    stop the old one, and restore or replace it";

/// This member's TLS credentials. Clones share them, so a renewal applies to all.
#[derive(Clone, Debug)]
pub(crate) struct TlsContext(Arc<SharedCredentials>);

#[derive(Debug)]
struct SharedCredentials {
    current: ArcSwap<Credentials>,
    /// The number of renewals, by which connections detect that their credentials are outdated.
    certificate_renewal_count: AtomicU64,
    /// The cluster ID, if certificates include it in their name. Externally issued ones have only the member name.
    cluster: Option<DnsLabel>,
    /// The [`Certificate::restore_count`] that all members' certificates have.
    restore_count: u32,
}

impl TlsContext {
    /// Loads the TLS files, and checks that the certificate is for the member `name` of `cluster`.
    pub(crate) fn load(files: &TlsFiles, cluster: &str, name: &Name) -> Result<Self, StartError> {
        let credentials = read_credentials(files)?;
        let subject = member_subject(cluster, name);
        let named = subject.filter(|subject| credentials.certificate().is_issued_to(subject));
        let prove = |subject| ca_key_proof(files, &credentials, subject);
        let proof = named.as_ref().and_then(prove);
        let credentials = credentials.with_ca_key_proof(proof);
        let credentials = credentials.map_err(|source| credentials_error(files, source))?;
        let tls = Self(Arc::new(SharedCredentials {
            restore_count: credentials.certificate().restore_count(),
            current: ArcSwap::from_pointee(credentials),
            certificate_renewal_count: AtomicU64::new(0),
            cluster: named.map(|subject| subject.cluster),
        }));
        if tls.certificate_matches_name(name) {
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

    /// Whether the current certificate passes the name check that other members apply for `name`.
    fn certificate_matches_name(&self, name: &Name) -> bool {
        let own = self.current();
        let parsed = ParsedCertificate::try_from(own.certificate().der());
        let verified = self.server_name(name).zip(parsed.ok());
        verified.is_some_and(|(name, parsed)| {
            rustls::client::verify_server_name(&parsed, &name).is_ok()
        })
    }

    pub(crate) fn current(&self) -> Arc<Credentials> {
        self.0.current.load_full()
    }

    /// Whether the cluster was restored from a backup.
    pub(crate) fn is_restored(&self) -> bool {
        self.0.restore_count > 0
    }

    pub(crate) fn certificate_renewal_count(&self) -> u64 {
        self.0.certificate_renewal_count.load(Ordering::Acquire)
    }

    pub(crate) fn replace_credentials(&self, credentials: Credentials) {
        self.0.current.store(Arc::new(credentials));
        self.0
            .certificate_renewal_count
            .fetch_add(1, Ordering::Release);
    }

    /// A TLS acceptor with the current credentials, for one incoming connection.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.current().server_config())
    }

    /// A TLS connector with the current credentials, for one outgoing connection.
    pub(crate) fn connector(&self) -> TlsConnector {
        TlsConnector::from(self.current().client_config())
    }

    /// The name that the certificate of the member `name` must carry.
    pub(crate) fn server_name(&self, name: &Name) -> Option<ServerName<'static>> {
        let text = match &self.0.cluster {
            Some(cluster) => member_subject(cluster.as_str(), name)?.dns_name(),
            None => name.to_string(),
        };
        ServerName::try_from(text).ok()
    }

    /// Checks against the member list that `member` may present the verified certificate `chain`. Returns the
    /// certificate's record.
    pub(crate) fn check_member_certificate(
        &self,
        local: &LocalState,
        member: &Member,
        chain: &[CertificateDer<'_>],
    ) -> Result<CertificateRecord, RpcFailure> {
        let name = &member.name;
        let refused = |reason: &str| RpcFailure::Unauthenticated(format!("{name}: {reason}"));
        let leaf = chain.first().ok_or_else(|| refused("no certificate"))?;
        let presented = PresentedIdentity::from_chain(chain)
            .ok_or_else(|| refused("the certificate cannot be read"))?;
        if presented.certificate.restore_count() != self.0.restore_count {
            return Err(refused(RESTORE_MISMATCH));
        }
        let (view, now_unix_s) = (
            local.member_list.current(),
            local.clock.unix_millis() / 1_000,
        );
        let record = certificate_record_for_lookup(&presented, view.committed_list(), now_unix_s);
        check_certificate_in_member_list(&view, member, record)?;
        let expected = self
            .server_name(name)
            .ok_or_else(|| refused("is not a valid certificate name"))?;
        let parsed = ParsedCertificate::try_from(leaf)
            .map_err(|_| refused("the certificate cannot be read"))?;
        rustls::client::verify_server_name(&parsed, &expected)
            .map_err(|_| refused("the certificate belongs to another member"))?;
        Ok(record)
    }
}

/// Checks that the committed member list accepts the certificate `presented` for `member`.
pub(crate) fn check_certificate_in_member_list(
    view: &MemberListSnapshot,
    member: &Member,
    presented: CertificateRecord,
) -> Result<(), RpcFailure> {
    let name = &member.name;
    match view.certificate_status(member.id, presented) {
        CertificateStatus::NoMemberList | CertificateStatus::Known => Ok(()),
        CertificateStatus::NotAMember => Err(RpcFailure::Unauthenticated(format!(
            "{name} is not a member of this cluster (any more)"
        ))),
        CertificateStatus::UnlistedCertificate => Err(RpcFailure::Unauthenticated(format!(
            "{name} has another certificate: this one was replaced"
        ))),
    }
}

pub(crate) fn member_subject(cluster: &str, name: &Name) -> Option<Subject> {
    Some(Subject {
        cluster: DnsLabel::new(cluster).ok()?,
        member: DnsLabel::new(name.as_str()).ok()?,
    })
}

pub(crate) fn read_credentials(files: &TlsFiles) -> Result<Credentials, StartError> {
    let read = |path: &Path| {
        runtime::files::read_bytes(path).map_err(|source| StartError::TlsFile {
            path: path.to_owned(),
            source,
        })
    };
    Credentials::from_pem(&read(&files.ca)?, &read(&files.cert)?, &read(&files.key)?)
        .map_err(|source| credentials_error(files, source))
}

fn credentials_error(files: &TlsFiles, source: identity::CredentialsError) -> StartError {
    StartError::InvalidTlsCredentials {
        cert: files.cert.clone(),
        ca: files.ca.clone(),
        source,
    }
}

/// Creates the proof that `node` holds the CA key. Returns `None` without a usable key; loading the signer reports why.
fn ca_key_proof(files: &TlsFiles, credentials: &Credentials, node: &Subject) -> Option<CaKeyProof> {
    let key = runtime::files::read(&files.issuer_config.as_ref()?.ca_key_file).ok()?;
    let certificate = credentials.ca_certificates().first()?.clone();
    let authority = CertificateAuthority::from_pem(node.cluster.clone(), certificate, &key).ok()?;
    CaKeyProof::new(&authority, node)
}

/// The certificate chain that the client presented on the connection of `request`.
pub(crate) fn client_chain<T>(request: &tonic::Request<T>) -> Arc<Vec<CertificateDer<'static>>> {
    request.peer_certs().unwrap_or_default()
}

/// The fingerprint and expiry under which the verified certificate `chain` is looked up in the member list.
pub(crate) fn certificate_record_of_chain(
    local: &LocalState,
    chain: &[CertificateDer<'_>],
) -> Option<CertificateRecord> {
    let now_unix_s = local.clock.unix_millis() / 1_000;
    let presented = PresentedIdentity::from_chain(chain)?;
    let view = local.member_list.current();
    Some(certificate_record_for_lookup(
        &presented,
        view.committed_list(),
        now_unix_s,
    ))
}

/// Builds the record under which `presented` is looked up in the member list.
///
/// A member that missed a renewal recognizes the new certificate because it expires later than the listed ones. That
/// test fails while the list holds a certificate dated in the future. In that case, the record of a sender that proves
/// possession of the CA key gets the maximum expiry time. Certificates of removed members are still rejected.
fn certificate_record_for_lookup(
    presented: &PresentedIdentity,
    list: &ClusterMembers,
    now_unix_s: u64,
) -> CertificateRecord {
    let mut record = certificate_record(&presented.certificate);
    let latest = now_unix_s.saturating_add(CertificateAuthority::MEMBER_CERT_LIFETIME_SECS);
    let mut listed = list.iter().flat_map(|it| &it.certificates);
    if presented.has_ca_key_proof && listed.any(|it| it.expires_unix_s > latest) {
        record.expires_unix_s = u64::MAX;
    }
    record
}

pub(crate) fn certificate_record(certificate: &Certificate) -> CertificateRecord {
    CertificateRecord {
        fingerprint: certificate.fingerprint(),
        expires_unix_s: certificate.validity().not_after_unix_s,
    }
}

#[cfg(test)]
mod tests {
    use identity::MemberKey;
    use raft_state::{
        CertificateUpdate, ControlCommand, ControlState, MemberRecord, MembersCommand,
        MembershipState,
    };
    use types::{MemberKind, NodeId};

    use super::*;

    #[test]
    fn renewal_of_a_future_dated_certificate_is_accepted_but_not_for_a_replaced_node() {
        const NOW_UNIX_S: u64 = 1_800_000_000;
        const YEAR_SECS: u64 = CertificateAuthority::MEMBER_CERT_LIFETIME_SECS;
        let (id, name) = (NodeId(1), Name::from("a"));
        let subject = member_subject("lab", &name).unwrap();
        let authority =
            CertificateAuthority::generate(subject.cluster.clone(), NOW_UNIX_S).unwrap();
        let [replaced, postdated, unlisted] =
            [NOW_UNIX_S, NOW_UNIX_S + YEAR_SECS, NOW_UNIX_S].map(|date| {
                let request = MemberKey::generate()
                    .unwrap()
                    .certificate_request(&subject)
                    .unwrap();
                authority
                    .issue_with_lifetime(
                        (&subject.member, MemberKind::Node),
                        &request,
                        date,
                        YEAR_SECS,
                    )
                    .unwrap()
            });
        let mut state = ControlState::default();
        for certificate in [&replaced, &postdated] {
            let record = MemberRecord {
                id,
                name: name.clone(),
                kind: MemberKind::Node,
                addresses: Vec::new(),
                certificates: vec![certificate_record(certificate)],
                software: String::new(),
                joined_unix_s: NOW_UNIX_S,
                membership_state: MembershipState::Member,
            };
            state.apply(&ControlCommand::Members(MembersCommand::SetMember {
                record,
                certificate_update: CertificateUpdate::Replace,
                now_unix_s: NOW_UNIX_S,
            }));
        }
        let accepts = |certificate: &Certificate, has_ca_key_proof, now| {
            let presented = PresentedIdentity {
                certificate: certificate.clone(),
                has_ca_key_proof,
            };
            state.members().accepts_certificate(
                id,
                certificate_record_for_lookup(&presented, state.members(), now),
            )
        };
        assert!(accepts(&unlisted, true, NOW_UNIX_S));
        assert!(!accepts(&unlisted, false, NOW_UNIX_S));
        assert!(!accepts(&unlisted, true, NOW_UNIX_S + YEAR_SECS));
        assert!(!accepts(&replaced, true, NOW_UNIX_S));
    }
}
