//! The periodic membership task, including certificate renewal. On each tick:
//!
//! - A node that can sign initializes an empty member list from the plan.
//! - A member renews its certificate after two thirds of the validity period, or if it is postdated. A restored
//!   member also renews a certificate that the list does not have, which pins the new one.
//! - The leader takes leaving members out of its group, and off the list once they are out of both
//!   groups.
//! - The leader releases the port blocks of removed nodes.

use std::sync::Arc;
use std::time::Duration;

use identity::{Certificate, CredentialsError, MemberKey, Subject};
use raft_state::{ControlState, MemberRecord, MembersCommand, MembershipState};
use runtime::Shutdown;
use runtime::files;
use tokio::sync::{mpsc, oneshot};

use super::join::issuer::CertificateIssuer;
use super::leaving::{release_removed_nodes_nat_ports, remove_leaving_members};
use super::renewal_schedule::RenewalSchedule;
use super::update::propose_members_command;
use crate::handle::{ControlGroupHandle, StateGroupHandle};
use crate::network::grpc::tls::{certificate_record, member_subject};
use crate::network::grpc::{GrpcTransport, TlsContext};
use crate::plan::{Member, TlsFiles};
use crate::protocol::transport::RpcFailure;

/// How often the task that maintains the member list and certificate runs, except while the Raft groups are idle.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(200);
/// An upper bound on the size of a file with a certificate and its key.
const MAX_CERTIFICATE_FILE_BYTES: usize = 16 << 10;

/// Why a certificate was not renewed.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// No node signed the certificate request.
    #[error("no node signed the new certificate: {0}")]
    SigningFailed(String),
    /// The current certificate was issued externally, not by the cluster CA.
    #[error("this member's certificate was not issued by the cluster: renew it with its issuer")]
    ExternallyIssued,
    /// The certificate and key are in separate files, so they cannot be replaced atomically.
    #[error("the certificate and key are in separate files and cannot be replaced atomically")]
    SeparateFiles,
    /// The new key could not be generated.
    #[error("cannot generate a key")]
    KeyGeneration(#[from] identity::KeyError),
    /// The new certificate could not be saved; the old one stays in use.
    #[error("cannot save the new certificate; the old one stays in use: {0}: {source}", source = .0.source)]
    SaveFailed(#[from] files::FileError),
    /// The new certificate does not form valid TLS credentials.
    #[error("the new certificate cannot be used")]
    InvalidCredentials(#[from] CredentialsError),
    /// The member is shutting down.
    #[error("this member is shutting down")]
    Stopped,
}

/// A certificate renewal request: the channel that receives its result.
pub(crate) type RenewalRequest = oneshot::Sender<Result<Certificate, RenewError>>;

/// Maintains the member list and renews this member's certificate.
pub(crate) struct MembershipTask {
    pub(crate) control: ControlGroupHandle,
    pub(crate) state: StateGroupHandle,
    pub(crate) tls: TlsContext,
    pub(crate) tls_files: TlsFiles,
    pub(crate) issuer: Option<Arc<CertificateIssuer>>,
    pub(crate) transport: GrpcTransport,
    pub(crate) renewal_requests: mpsc::Receiver<RenewalRequest>,
    /// A certificate that was signed but could not be saved yet.
    pub(crate) unsaved_certificate: Option<SignedCertificate>,
}

/// A newly signed certificate, and the PEM file content with the certificate and its key.
pub(crate) struct SignedCertificate {
    certificate: Certificate,
    file_content: String,
}

impl MembershipTask {
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        let clock = self.control.local.clock;
        let mut schedule = RenewalSchedule::default();
        loop {
            // Cancel safe: a request is dequeued only when its branch is selected.
            tokio::select! {
                biased;
                () = shutdown.requested() => return,
                Some(reply) = self.renewal_requests.recv() => {
                    let _caller_gone = reply.send(self.renew_certificate().await);
                }
                () = self.control.local.idle_mode.sleep_between_polls(MAINTENANCE_INTERVAL) => {}
            }
            let state = self.control.state();
            self.initialize_member_list(&state).await;
            remove_leaving_members(&self.control, &self.state).await;
            release_removed_nodes_nat_ports(&self.control).await;
            if self.issuer.is_some() && !self.has_member_list(&state) {
                // This node cannot sign its own certificate yet, and a failed attempt would delay the next one.
                continue;
            }
            let validity = self.tls.current().certificate().validity();
            let record = state.members().get(self.control.local.member.id);
            let is_unpinned =
                self.tls.is_restored() && record.is_some_and(|it| it.certificates.is_empty());
            let is_due = schedule.is_due(validity, clock.unix_millis() / 1_000, clock.now())
                || is_unpinned && schedule.may_attempt(clock.now());
            if is_due && self.subject().is_some() {
                if let Err(error) = self.renew_certificate().await {
                    tracing::error!(%error, "this member's certificate was not renewed");
                }
                schedule.record_attempt(clock.now());
            }
        }
    }

    /// The subject of this member's certificate; `None` if the cluster CA did not issue it.
    fn subject(&self) -> Option<Subject> {
        let local = &self.control.local;
        let subject = member_subject(&local.cluster_id, &local.member.name);
        subject.filter(|subject| self.tls.current().certificate().is_issued_to(subject))
    }

    /// Generates a new key and obtains a certificate for it. The old certificate stays valid, so no connection is
    /// interrupted, and a crash leaves one of the two in the file.
    ///
    /// Each signed certificate evicts an earlier one from the member list. So the file is tested for writability first,
    /// and an unsaved certificate is reused. Otherwise a full disk would evict the certificate in use, and all members
    /// would reject this one.
    async fn renew_certificate(&mut self) -> Result<Certificate, RenewError> {
        let subject = self.subject().ok_or(RenewError::ExternallyIssued)?;
        if self.tls_files.cert != self.tls_files.key {
            return Err(RenewError::SeparateFiles);
        }
        files::check_writable_unless_hung(&self.tls_files.cert, MAX_CERTIFICATE_FILE_BYTES)?;
        let signed = match self.unsaved_certificate.take() {
            Some(signed) => signed,
            None => self.obtain_certificate(&subject).await?,
        };
        let SignedCertificate {
            certificate,
            file_content,
        } = self.unsaved_certificate.insert(signed);
        let credentials = self.tls.current().with_new_certificate(file_content)?;
        files::replace_unless_hung(&self.tls_files.cert, file_content, files::ReadAccess::Owner)?;
        self.tls.replace_credentials(credentials);
        let until = certificate.validity().not_after_unix_s;
        tracing::info!(until, "this member's certificate was renewed");
        let certificate = certificate.clone();
        self.unsaved_certificate = None;
        Ok(certificate)
    }

    async fn obtain_certificate(&self, subject: &Subject) -> Result<SignedCertificate, RenewError> {
        let key = MemberKey::generate()?;
        let request = key.certificate_request(subject)?;
        let local_id = self.control.local.member.id;
        let in_use = Some(certificate_record(self.tls.current().certificate()));
        let member = (local_id, in_use);
        let signed = match &self.issuer {
            Some(issuer) => issuer.issue_certificate(member, &request).await,
            None => self.request_certificate(&request).await,
        };
        let certificate = signed.map_err(|why| RenewError::SigningFailed(why.to_string()))?;
        Ok(SignedCertificate {
            file_content: certificate.to_pem() + &key.to_pem(),
            certificate,
        })
    }

    async fn request_certificate(
        &self,
        request: &identity::CertificateRequest,
    ) -> Result<Certificate, RpcFailure> {
        let view = self.control.local.member_list.current();
        let mut last = RpcFailure::NotSent("no node is available".to_owned());
        for node in view.nodes() {
            match self
                .transport
                .request_certificate_renewal(node.id, request)
                .await
            {
                Ok(certificate) => return Ok(certificate),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }

    fn has_member_list(&self, state: &ControlState) -> bool {
        let version = self.control.local.member_list.current().version();
        version.is_committed() || !state.members().is_empty()
    }

    /// Commits the initial member list from the startup parameters, if there is none yet: this member with its
    /// certificate, and any others without one. Only the bootstrap node does this, so that there are no competing
    /// lists.
    async fn initialize_member_list(&self, state: &ControlState) {
        let local = &self.control.local;
        let view = local.member_list.current();
        let is_bootstrap_node = view.bootstrap_node() == Some(local.member.id);
        let running = self.control.slot.running_instance();
        let is_voter = running.is_some_and(|running| running.is_voter());
        let is_initialized = self.has_member_list(state);
        if self.issuer.is_none() || is_initialized || !is_bootstrap_node || !is_voter {
            return;
        }
        let record = |member: &Member| MemberRecord {
            id: member.id,
            name: member.name.clone(),
            kind: member.kind,
            addresses: member.addresses.clone(),
            certificates: if member.id == local.member.id {
                vec![certificate_record(self.tls.current().certificate())]
            } else {
                Vec::new()
            },
            software: local.software_version_of(member.id).unwrap_or_default(),
            joined_unix_s: local.clock.unix_millis() / 1_000,
            membership_state: MembershipState::Member,
        };
        let records = view.members().iter().map(record).collect();
        let command = MembersCommand::InitializeList { records };
        if let Err(failure) = propose_members_command(&self.control, command).await {
            tracing::debug!(%failure, "cannot initialize the member list yet");
            return;
        }
        tracing::info!(members = view.members().len(), "member list initialized");
    }
}
