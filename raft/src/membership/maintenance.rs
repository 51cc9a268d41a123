//! The periodic membership task, including certificate renewal. On each tick:
//!
//! - A node that can sign initializes an empty member list from the plan.
//! - A member renews its certificate after two thirds of the validity period, or if it is postdated.
//! - The leader takes leaving members out of its group, and off the list once they are out of both
//!   groups.
//! - The leader releases the port blocks of removed nodes.

use std::sync::Arc;
use std::time::Duration;

use identity::{Certificate, CredentialsError, Label, MemberKey, Subject, files};
use raft_state::{ControlState, MemberRecord, MemberStanding, MembersCommand};
use runtime::Shutdown;
use tokio::sync::{mpsc, oneshot};
use types::MemberKind;

use super::join::issuer::Issuer;
use super::leaving::{free_blocks, remove_leaving};
use super::renewal_schedule::RenewalSchedule;
use super::update::propose;
use crate::handle::{Control, StateGroup};
use crate::network::grpc::tls::record_of;
use crate::network::grpc::{Grpc, Tls};
use crate::plan::{Member, TlsFiles};
use crate::protocol::transport::Failure;

/// Between two looks at what there is to do.
const TICK: Duration = Duration::from_millis(200);
/// More than a certificate and its key take up.
const FILE_BYTES: usize = 16 << 10;

/// Why a certificate was not renewed.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// Nobody signed it.
    #[error("no node signed the new certificate: {0}")]
    Unsigned(String),
    /// The certificates were made by hand.
    #[error("this member's certificate was not issued by the cluster: renew it with its issuer")]
    ByHand,
    /// Certificate and key could not be replaced as one.
    #[error("the certificate and key are in separate files and cannot be replaced atomically")]
    TwoFiles,
    /// No key.
    #[error("cannot generate a key")]
    Key(#[from] identity::KeyError),
    /// The file could not be written; the old one goes on.
    #[error("cannot save the new certificate; the old one stays in use: {0}: {source}", source = .0.source)]
    File(#[from] files::FileError),
    /// What was signed cannot be used.
    #[error("the new certificate cannot be used")]
    Unusable(#[from] CredentialsError),
    /// The member is going down.
    #[error("this member is shutting down")]
    Stopped,
}

/// Asks for a renewal, and says what became of it.
pub(crate) type Renewal = oneshot::Sender<Result<Certificate, RenewError>>;

/// Maintains the member list and renews this member's certificate.
pub(crate) struct MembershipTask {
    pub(crate) control: Control,
    pub(crate) state: StateGroup,
    pub(crate) tls: Tls,
    pub(crate) files: TlsFiles,
    pub(crate) issuer: Option<Arc<Issuer>>,
    pub(crate) peers: Grpc,
    pub(crate) renewals: mpsc::Receiver<Renewal>,
    /// A certificate that was signed and could not be kept.
    pub(crate) unkept: Option<Signed>,
}

/// A new certificate, and the file that it is to be in with its key.
pub(crate) struct Signed {
    certificate: Certificate,
    file: String,
}

impl MembershipTask {
    /// Runs until the end.
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        let clock = self.control.local.clock;
        let mut schedule = RenewalSchedule::default();
        loop {
            // Cancel safe: each branch only waits; a request is taken when its branch wins.
            tokio::select! {
                biased;
                () = shutdown.requested() => return,
                Some(answer) = self.renewals.recv() => {
                    // Whoever asked may have gone.
                    let _unheard = answer.send(self.renew().await);
                }
                () = tokio::time::sleep(TICK) => {}
            }
            let state = self.control.state();
            self.begin_list(&state).await;
            remove_leaving(&self.control, &self.state).await;
            free_blocks(&self.control).await;
            let validity = self.tls.current().certificate().validity();
            if schedule.is_due(validity, clock.unix_millis() / 1_000, clock.now())
                && self.subject().is_some()
            {
                if let Err(error) = self.renew().await {
                    tracing::error!(%error, "this member's certificate was not renewed");
                }
                schedule.attempted(clock.now());
            }
        }
    }

    /// Whom this member's certificate is for, if the cluster made it.
    fn subject(&self) -> Option<Subject> {
        let local = &self.control.local;
        let subject = Subject {
            cluster: Label::new(&local.cluster_id).ok()?,
            member: Label::new(local.me.name.as_str()).ok()?,
        };
        let certificate = self.tls.current();
        certificate.certificate().is_of(&subject).then_some(subject)
    }

    /// A new key and a certificate for it. The old one goes on being known, so that nothing that runs
    /// is interrupted, and a crash at any point leaves one or the other in the file.
    ///
    /// Each certificate that is signed takes the place of an earlier one in the list, so none is asked for that
    /// could not be kept, and one that was not kept is not asked for again: else a full disk would push the one
    /// that is in use out of the list, and everybody would turn this member away.
    async fn renew(&mut self) -> Result<Certificate, RenewError> {
        let subject = self.subject().ok_or(RenewError::ByHand)?;
        if self.files.cert != self.files.key {
            return Err(RenewError::TwoFiles);
        }
        files::rehearse(&self.files.cert, FILE_BYTES)?;
        let signed = match self.unkept.take() {
            Some(signed) => signed,
            None => self.sign(&subject).await?,
        };
        let Signed { certificate, file } = self.unkept.insert(signed);
        let credentials = self.tls.current().renewed(file)?;
        files::replace(&self.files.cert, file, files::Readers::Owner)?;
        self.tls.renew(credentials);
        tracing::info!(
            until = certificate.validity().until,
            "this member's certificate was renewed"
        );
        let certificate = certificate.clone();
        self.unkept = None;
        Ok(certificate)
    }

    async fn sign(&self, subject: &Subject) -> Result<Signed, RenewError> {
        let key = MemberKey::generate()?;
        let request = key.request(subject)?;
        let me = self.control.local.me.id;
        let in_use = record_of(self.tls.current().certificate());
        let signed = match &self.issuer {
            Some(issuer) => issuer.certify((me, Some(in_use)), &request).await,
            None => self.ask_for_certificate(&request).await,
        };
        let certificate = signed.map_err(|failure| RenewError::Unsigned(failure.to_string()))?;
        Ok(Signed {
            file: certificate.to_pem() + &key.to_pem(),
            certificate,
        })
    }

    /// Asks one node after the other to sign.
    async fn ask_for_certificate(
        &self,
        request: &identity::Request,
    ) -> Result<Certificate, Failure> {
        let view = self.control.local.roster.now();
        let nodes = view
            .members()
            .iter()
            .filter(|member| member.kind == MemberKind::Node);
        let mut last = Failure::Unsent("no node is available".to_owned());
        for node in nodes {
            match self.peers.renew(node.id, request).await {
                Ok(certificate) => return Ok(certificate),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }

    /// Writes down whom the plan names, when there is no list yet: this member with its certificate,
    /// others, if there are any, by name. One node does it, so that no two lists meet.
    async fn begin_list(&self, state: &ControlState) {
        let local = &self.control.local;
        let view = local.roster.now();
        let is_mine = view.founder() == Some(local.me.id);
        let agreed = self
            .control
            .seat
            .running()
            .is_some_and(|running| running.is_voter());
        let is_begun = view.edition().is_agreed() || !state.members().is_empty();
        if self.issuer.is_none() || is_begun || !is_mine || !agreed {
            return;
        }
        let record = |member: &Member| MemberRecord {
            id: member.id,
            name: member.name.clone(),
            kind: member.kind,
            addresses: member.addresses.clone(),
            certificates: if member.id == local.me.id {
                vec![record_of(self.tls.current().certificate())]
            } else {
                Vec::new()
            },
            software: local.software_of(member.id).unwrap_or_default(),
            since_unix_s: local.clock.unix_millis() / 1_000,
            standing: MemberStanding::Member,
        };
        let records = view.members().iter().map(record).collect();
        if let Err(failure) = propose(&self.control, MembersCommand::BeginList { records }).await {
            tracing::debug!(%failure, "cannot initialize the member list yet");
            return;
        }
        tracing::info!(members = view.members().len(), "member list initialized");
    }
}
