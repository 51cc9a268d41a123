//! Redeems join tokens through the log and signs member certificates, on any node.
//!
//! The issuer redeems the token, commits the member with its certificate fingerprint, and only then
//! returns the certificate. So the cluster knows every issued certificate, and a client that missed
//! the reply can retry with the same token and key.

mod heartbeat_key;

use std::fmt;
use std::iter::once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use identity::{Certificate, CertificateAuthority, CertificateRequest, DnsLabel};
use proto::raft::{JoinReply, JoinRequest, JoinedMember, RenewReply, RenewRequest};
use raft_state::{
    CertificateRecord, CertificateUpdate, ControlState, JoiningMember, MemberRecord,
    MembersCommand, MembersOutcome, MembershipState, TokenRefusal,
};
use types::{Fingerprint, MemberKind, Name, NodeId};

use super::validate::ValidatedJoin;
use crate::error::root_cause;
use crate::handle::ControlGroupHandle;
use crate::membership::signer::CaAndJoinSettings;
use crate::membership::update::propose_members_command;
use crate::network::grpc::tls::certificate_record;
use crate::plan::{JoinApplicant, Member, TimerSettings};
use crate::protocol::codec::{invalid_request_error, refused_request_error};
use crate::protocol::transport::RpcFailure;
use heartbeat_key::HeartbeatKeyFile;

/// The time to wait for a newly started node to appear in the committed member list.
const APPEAR_IN_MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time to wait for a committed change to be applied locally.
const LOCAL_APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Admits new members, and issues and renews member certificates.
pub struct CertificateIssuer {
    control: ControlGroupHandle,
    signer: CaAndJoinSettings,
    rejected_joins: AtomicU64,
    heartbeat_key: HeartbeatKeyFile,
}

impl fmt::Debug for CertificateIssuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Issuer on node {}", self.control.local.member.id)
    }
}

impl CertificateIssuer {
    pub(crate) fn new(control: ControlGroupHandle, signer: CaAndJoinSettings) -> Self {
        Self {
            control,
            heartbeat_key: HeartbeatKeyFile::new(signer.heartbeat_key_file.clone()),
            signer,
            rejected_joins: AtomicU64::new(0),
        }
    }

    /// Creates an issuer for simulations. It signs with `authority`, has no heartbeat key and skips the configuration
    /// check of joining members.
    pub fn for_simulation(
        control: &ControlGroupHandle,
        authority: CertificateAuthority,
        router_name: Name,
    ) -> Self {
        let signer = CaAndJoinSettings {
            authority,
            router_name,
            heartbeat_key_file: None,
            check_joining_member: |_| Ok(()),
            raft_timers: TimerSettings::default(),
        };
        Self::new(control.clone(), signer)
    }

    pub(crate) fn ca_fingerprint(&self) -> Fingerprint {
        self.signer.authority.certificate().fingerprint()
    }

    /// Waits until this member is in the committed member list. Before that, a joining member could be assigned its
    /// node ID.
    pub(crate) async fn wait_until_in_member_list(&self) -> Result<(), RpcFailure> {
        let local_id = self.control.local.member.id;
        let mut committed = self.control.watch_committed_state();
        let listed = committed.wait_for(|state| state.members().get(local_id).is_some());
        match tokio::time::timeout(APPEAR_IN_MEMBER_LIST_TIMEOUT, listed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(RpcFailure::TimedOut(
                "this node is not in the member list yet: retry when 'tandem show cluster' \
                 shows a leader"
                    .to_owned(),
            )),
        }
    }

    /// Handles a join request: redeems its token, and returns the new member's certificate and settings.
    pub async fn handle_join_request(&self, request: JoinRequest) -> Result<JoinReply, RpcFailure> {
        let reply = self.validate_and_admit_member(request).await;
        if let Err(failure) = &reply {
            self.record_rejection(failure);
        }
        reply
    }

    async fn validate_and_admit_member(
        &self,
        request: JoinRequest,
    ) -> Result<JoinReply, RpcFailure> {
        let (local, protocol) = (&self.control.local, request.protocol);
        let validated = ValidatedJoin::validate(&local.cluster_id, request)?;
        local.check_protocol(protocol)?;
        self.wait_until_in_member_list().await?;
        let (token, joiner) = (validated.token_hash, validated.joiner);
        let kind = self.check_token(token, &joiner).await?;
        self.check_config_allows_member(&validated.name, kind)?;
        if kind == MemberKind::Node {
            // Fail before the token is consumed if the key is unavailable.
            self.heartbeat_key.read(&self.control.local.member.name)?;
        }
        let certificate =
            self.sign_certificate((&validated.name, kind), &validated.certificate_request)?;
        let before = self.control.state();
        let (kind, id, mode) = self.redeem_token(token, &joiner).await?;
        // On a retry, keep the certificate issued earlier. It may have left the list if the member was replaced
        // meanwhile.
        let earlier = before.members().get(id);
        let earlier = earlier.filter(|_| mode == CertificateUpdate::Add);
        let earlier = earlier.and_then(|record| record.certificates.first().copied());
        let record = MemberRecord {
            id,
            name: joiner.name,
            kind,
            addresses: joiner.addresses,
            certificates: new_and_old_certificate_records(&certificate, earlier),
            software: validated.software_version,
            joined_unix_s: self.now_unix_s(),
            membership_state: MembershipState::Member,
        };
        self.commit_member(record, mode).await?;
        // Rotate the key only after the commit; until then the previous peer may remain a member.
        let heartbeat_key = self.heartbeat_key_for_joiner((id, kind), token)?;
        tracing::info!(node = %id, name = %validated.name, %kind, "member joined the cluster");
        Ok(self.join_reply((id, kind), &certificate, heartbeat_key))
    }

    /// The heartbeat key to send to a joining member; empty for a witness. For a node, a new key is generated if the
    /// cluster has no node other than the local and the joining one.
    fn heartbeat_key_for_joiner(
        &self,
        (id, kind): (NodeId, MemberKind),
        token: Fingerprint,
    ) -> Result<String, RpcFailure> {
        let local_name = &self.control.local.member.name;
        match kind {
            MemberKind::Witness => Ok(String::new()),
            MemberKind::Node if self.is_self_the_only_node_besides(id) => {
                self.heartbeat_key.rotate(local_name, token)
            }
            MemberKind::Node => self.heartbeat_key.read(local_name),
        }
    }

    /// Whether this node is the only one, apart from `id`, that is not being removed.
    fn is_self_the_only_node_besides(&self, id: NodeId) -> bool {
        let local_id = self.control.local.member.id;
        let state = self.control.state();
        let stays = |record: &&MemberRecord| {
            record.kind == MemberKind::Node && record.membership_state == MembershipState::Member
        };
        let stay = state.members().iter().filter(stays);
        let mut stay = stay.map(|record| record.id).filter(|node| *node != id);
        stay.next() == Some(local_id) && stay.next().is_none()
    }

    /// Waits until this node has written a new heartbeat key. Cancel safe; supports one waiter.
    pub(crate) async fn wait_for_heartbeat_key_rotation(&self) {
        self.heartbeat_key.wait_for_rotation().await;
    }

    /// Counts a rejected join request, and logs it if the count is a power of two, because any host that reaches the
    /// port can send one.
    fn record_rejection(&self, failure: &RpcFailure) {
        let times = self.rejected_joins.fetch_add(1, Ordering::Relaxed) + 1;
        if times.is_power_of_two() {
            tracing::warn!(times, %failure, "join request rejected");
        }
    }

    /// Issues a new certificate for the member `id`, which authenticated with the certificate `presented`.
    pub async fn handle_renewal_request(
        &self,
        (id, presented): (NodeId, Option<CertificateRecord>),
        renewal: RenewRequest,
    ) -> Result<RenewReply, RpcFailure> {
        if renewal.cluster_id != self.control.local.cluster_id {
            return Err(refused_request_error("the request is for another cluster"));
        }
        let request = CertificateRequest {
            public_key: renewal.public_key.to_vec(),
            signature: renewal.signature.to_vec(),
        };
        let is_its_own = |presented| {
            let state = self.control.state();
            state.members().accepts_certificate(id, presented)
        };
        if !presented.is_none_or(is_its_own) {
            let reason = format!("node {id} was replaced by another machine");
            return Err(refused_request_error(reason));
        }
        let certificate = self.issue_certificate((id, presented), &request).await?;
        Ok(RenewReply {
            certificate: certificate.der().to_vec().into(),
        })
    }

    /// Signs a certificate for a member, and commits it to the member list together with `in_use`, the certificate that
    /// the member currently presents. Each retry after a lost reply adds a certificate, so the one in use is listed
    /// again to prevent its eviction.
    pub(crate) async fn issue_certificate(
        &self,
        (id, in_use): (NodeId, Option<CertificateRecord>),
        request: &CertificateRequest,
    ) -> Result<Certificate, RpcFailure> {
        let state = self.control.state();
        let Some(mut record) = state.members().get(id).cloned() else {
            return Err(refused_request_error(format!("node {id} is not a member")));
        };
        let name = DnsLabel::new(record.name.as_str())
            .map_err(|error| refused_request_error(error.to_string()))?;
        let certificate = self.sign_certificate((&name, record.kind), request)?;
        let in_use = in_use.filter(|presented| state.members().accepts_certificate(id, *presented));
        record.certificates = new_and_old_certificate_records(&certificate, in_use);
        self.commit_member(record, CertificateUpdate::Add).await?;
        Ok(certificate)
    }

    fn sign_certificate(
        &self,
        member: (&DnsLabel, MemberKind),
        request: &CertificateRequest,
    ) -> Result<Certificate, RpcFailure> {
        let local = &self.control.local;
        local
            .check_member_clock_skew()
            .map_err(refused_request_error)?;
        let (now, lifetime) = (
            self.now_unix_s(),
            CertificateAuthority::MEMBER_CERT_LIFETIME_SECS,
        );
        let signed = self
            .signer
            .authority
            .issue_with_lifetime(member, request, now, lifetime);
        signed.map_err(|error| invalid_request_error(root_cause(&error).to_string()))
    }

    fn now_unix_s(&self) -> u64 {
        self.control.local.clock.unix_millis() / 1_000
    }

    /// Checks a join token against the committed state before anything is proposed, so that outsiders cannot fill the
    /// log, even with a used token. Waits briefly, because a token created on the other node may not be applied here
    /// yet, and a name or slot may become free. Returns the kind of member that the token admits.
    async fn check_token(
        &self,
        hash: Fingerprint,
        joiner: &JoiningMember,
    ) -> Result<MemberKind, RpcFailure> {
        let mut committed = self.control.watch_committed_state();
        let verdict = |state: &ControlState| {
            let now = self.now_unix_s();
            state.members().check_token_redemption(hash, joiner, now)
        };
        // Of the refusals, only a used or expired token is permanent.
        let settled = committed.wait_for(|state| match verdict(state) {
            Ok(_) => true,
            Err(why) => matches!(
                why,
                TokenRefusal::Expired { .. } | TokenRefusal::Used { .. }
            ),
        });
        // A timeout is not an error. Release the borrowed state before reading it again: a second borrow could deadlock
        // with a pending update.
        drop(tokio::time::timeout(LOCAL_APPLY_TIMEOUT, settled).await);
        let state = self.control.state();
        let id = verdict(&state).map_err(|refusal| refused_request_error(refusal.to_string()))?;
        let record = state.members().get(id);
        if record.is_some_and(|record| record.membership_state == MembershipState::Leaving) {
            let reason = format!("member {id} is being removed: retry when that is complete");
            return Err(refused_request_error(reason));
        }
        let mut tokens = state.members().tokens();
        let open = tokens.find(|(open, _)| **open == hash);
        let kind = open.map(|(_, token)| token.kind);
        // A machine that retries with its used token is already a member.
        kind.or_else(|| record.map(|record| record.kind))
            .ok_or_else(|| refused_request_error(TokenRefusal::Unknown.to_string()))
    }

    /// Checks that the running configuration allows the joining member. A member that cannot run would still count as a
    /// voter, and could cost the quorum.
    fn check_config_allows_member(
        &self,
        name: &DnsLabel,
        kind: MemberKind,
    ) -> Result<(), RpcFailure> {
        let state = self.control.state();
        let applicant = JoinApplicant {
            name: name.as_str(),
            kind,
            router: self.signer.router_name.as_str(),
            running_config_text: state.config().map(|config| config.text.as_str()),
        };
        (self.signer.check_joining_member)(&applicant).map_err(refused_request_error)
    }

    async fn redeem_token(
        &self,
        hash: Fingerprint,
        joiner: &JoiningMember,
    ) -> Result<(MemberKind, NodeId, CertificateUpdate), RpcFailure> {
        let command = MembersCommand::RedeemToken {
            hash,
            joining: joiner.clone(),
            now_unix_s: self.now_unix_s(),
        };
        let outcome = propose_members_command(&self.control, command).await?;
        if let MembersOutcome::TokenRefused(refusal) = outcome {
            return Err(refused_request_error(refusal.to_string()));
        }
        let MembersOutcome::Redeemed {
            kind,
            id,
            certificate_update,
        } = outcome
        else {
            return Err(refused_request_error(outcome.to_string()));
        };
        Ok((kind, id, certificate_update))
    }

    /// Commits `record` to the member list, and waits until it is applied locally.
    async fn commit_member(
        &self,
        record: MemberRecord,
        certificate_update: CertificateUpdate,
    ) -> Result<(), RpcFailure> {
        let (id, newest) = (record.id, record.certificates.first().copied());
        let command = MembersCommand::SetMember {
            record,
            certificate_update,
            now_unix_s: self.now_unix_s(),
        };
        let outcome = propose_members_command(&self.control, command).await?;
        if outcome != MembersOutcome::MemberStored {
            return Err(refused_request_error(outcome.to_string()));
        }
        let mut committed = self.control.watch_committed_state();
        let arrived = committed.wait_for(|state| {
            let record = state.members().get(id);
            record.is_some_and(|record| record.certificates.first().copied() == newest)
        });
        match tokio::time::timeout(LOCAL_APPLY_TIMEOUT, arrived).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(RpcFailure::TimedOut(
                "the change is committed but not yet applied on this node: retry".to_owned(),
            )),
        }
    }

    fn join_reply(
        &self,
        (id, kind): (NodeId, MemberKind),
        certificate: &Certificate,
        heartbeat_key: String,
    ) -> JoinReply {
        let signer = &self.signer;
        // The roster is updated before the committed state is published, so it includes the new member.
        let view = self.control.local.member_list.current();
        let authority_key = match kind {
            MemberKind::Node => signer.authority.key_pem(),
            MemberKind::Witness => String::new(),
        };
        let state = self.control.state();
        let configuration = state.config().filter(|_| kind == MemberKind::Node);
        JoinReply {
            configuration: configuration.map_or_default(|it| it.text.clone()),
            id: u32::from(id.0),
            kind: kind.as_str().to_owned(),
            router: signer.router_name.to_string(),
            certificate: certificate.der().to_vec().into(),
            authority: signer.authority.certificate().der().to_vec().into(),
            authority_key,
            heartbeat_key,
            members: view.members().iter().map(to_joined_member).collect(),
            edition: view.version().to_string(),
            rtt_ms: signer.raft_timers.max_member_rtt_ms,
            election_timeout_ms: signer.raft_timers.election_timeout_ms,
        }
    }
}

fn new_and_old_certificate_records(
    new: &Certificate,
    old: Option<CertificateRecord>,
) -> Vec<CertificateRecord> {
    once(certificate_record(new)).chain(old).collect()
}

fn to_joined_member(member: &Member) -> JoinedMember {
    JoinedMember {
        id: u32::from(member.id.0),
        name: member.name.to_string(),
        kind: member.kind.as_str().to_owned(),
        addresses: member.addresses.iter().map(ToString::to_string).collect(),
    }
}
