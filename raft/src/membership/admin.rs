//! Operator requests: create tokens, remove members, renew certificates and show membership.

use std::sync::Arc;
use std::time::Duration;

use identity::{Certificate, DnsLabel, Secret, Token, Validity};
use raft_state::{MemberRecord, MembersCommand, MembersOutcome, MembershipState};
use tokio::sync::{mpsc, oneshot};
use types::{Fingerprint, MemberKind, Name, NodeId};

use super::join::issuer::CertificateIssuer;
use super::maintenance::{RenewError, RenewalRequest};
use super::update::propose_members_command;
use crate::handle::ControlGroupHandle;
use crate::network::grpc::TlsContext;
use crate::protocol::transport::RpcFailure;

/// The time to wait for a member's removal from both Raft groups.
const MEMBER_REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of node addresses in a join token.
const MAX_ADDRESSES_PER_JOIN_TOKEN: usize = 8;

/// The handle for membership requests from operators.
#[derive(Clone)]
pub struct MembershipAdminHandle {
    pub(crate) control: ControlGroupHandle,
    pub(crate) tls: TlsContext,
    pub(crate) issuer: Option<Arc<CertificateIssuer>>,
    pub(crate) renewal_requests: mpsc::Sender<RenewalRequest>,
}

/// The reason why a membership request from an operator failed.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    /// This member has no CA key. Only the nodes of a cluster created by `init` have one.
    #[error("this member cannot add members: its node.toml names no authority-key")]
    CannotSign,
    /// The system random number generator failed.
    #[error("cannot create a token: the system random number generator failed")]
    NoRandomness,
    /// No member has the given name.
    #[error("there is no member {name}: the members are {member_names}")]
    NoSuchMember {
        /// The name that was given.
        name: String,
        /// The names of all members, separated by commas.
        member_names: String,
    },
    /// No unused, unexpired token has the given ID.
    #[error(
        "there is no open token {id}: it was used, has expired, or was revoked ('tandem cluster status' lists those that are open)"
    )]
    NoSuchToken {
        /// The token ID that was given.
        id: String,
    },
    /// A member cannot remove or replace itself.
    #[error("{0} is the local node; run this command on another node")]
    LocalMember(Name),
    /// The cluster rejected the request, for the given reason.
    #[error("{0}")]
    Refused(String),
    /// The outcome is unknown: the change was proposed and may still commit.
    #[error("{0}")]
    Unknown(String),
    /// The removal has started, but the Raft groups did not complete it in time.
    #[error(
        "{name} is still leaving after {} s, because the other members have no quorum without \
         it. Start the members that are down ('tandem cluster status') and the removal \
         completes automatically. Remove a permanently lost member too, with 'tandem cluster \
         remove'; if there is no quorum, run 'tandem request cluster force-quorum' on the \
         remaining node",
        waited.as_secs()
    )]
    RemovalTimedOut {
        /// The member that is being removed.
        name: Name,
        /// The time spent waiting.
        waited: Duration,
    },
    /// The certificate was not renewed.
    #[error("the certificate was not renewed")]
    Renew(#[from] RenewError),
}

impl From<RpcFailure> for MembersError {
    fn from(failure: RpcFailure) -> Self {
        match failure {
            RpcFailure::NotSent(reason)
            | RpcFailure::Refused(reason)
            | RpcFailure::Invalid(reason)
            | RpcFailure::Unauthenticated(reason)
            | RpcFailure::TimedOut(reason)
            | RpcFailure::Broken(reason) => Self::Refused(reason),
        }
    }
}

pub(super) fn refused<E: std::fmt::Display>(reason: E) -> MembersError {
    MembersError::Refused(reason.to_string())
}

/// Commits `command`. A timeout or broken connection becomes `Unknown`, because the change may still commit.
pub(super) async fn commit_members_command(
    control: &ControlGroupHandle,
    command: MembersCommand,
) -> Result<MembersOutcome, MembersError> {
    match propose_members_command(control, command).await {
        Err(RpcFailure::TimedOut(why) | RpcFailure::Broken(why)) => Err(MembersError::Unknown(why)),
        result => Ok(result?),
    }
}

/// A newly created join token, with its ID, restrictions and expiry time.
#[derive(Clone, Debug)]
pub struct IssuedJoinToken {
    /// The token's ID, used to revoke it.
    pub id: String,
    /// The token text for the joining machine. It cannot be retrieved again.
    pub token: String,
    /// Whether the token admits a node or a witness.
    pub kind: MemberKind,
    /// The name that the joining machine must use, if the token replaces a member.
    pub name: Option<Name>,
    /// The expiry time, in seconds of Unix time.
    pub expires_unix_s: u64,
}

/// A join token that is neither used nor expired.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct UnusedJoinToken {
    /// The token's ID, used to revoke it. It does not reveal the secret.
    pub id: String,
    /// Whether the token admits a node or a witness.
    pub kind: MemberKind,
    /// The member that the joining machine replaces, if any.
    pub replaces: Option<NodeId>,
    /// The expiry time, in seconds of Unix time.
    pub expires_unix_s: u64,
}

const TOKEN_ID_DIGITS: usize = 12;

fn token_id(hash: &Fingerprint) -> String {
    let digits = hash.to_string();
    digits.get(..TOKEN_ID_DIGITS).unwrap_or(&digits).to_owned()
}

impl MembershipAdminHandle {
    /// Creates a join token for one member of the given `kind`, valid for `ttl`.
    pub async fn create_join_token(
        &self,
        kind: MemberKind,
        ttl: Duration,
    ) -> Result<IssuedJoinToken, MembersError> {
        self.issue_token(kind, None, ttl).await
    }

    /// Creates a join token for a machine that replaces the member `name` and inherits its node ID. The old machine is
    /// rejected as soon as the token is used.
    pub async fn create_replacement_token(
        &self,
        name: &str,
        ttl: Duration,
    ) -> Result<IssuedJoinToken, MembersError> {
        let record = self.find_remote_member(name)?;
        self.issue_token(record.kind, Some(record.name), ttl).await
    }

    /// Waits until this node has rotated the HA heartbeat key, which happens when a second node joins it. Cancel safe;
    /// supports one waiter.
    pub async fn wait_for_heartbeat_key_rotation(&self) {
        match &self.issuer {
            Some(issuer) => issuer.wait_for_heartbeat_key_rotation().await,
            None => std::future::pending().await,
        }
    }

    async fn issue_token(
        &self,
        kind: MemberKind,
        replaces: Option<Name>,
        ttl: Duration,
    ) -> Result<IssuedJoinToken, MembersError> {
        let issuer = self.issuer.as_ref().ok_or(MembersError::CannotSign)?;
        issuer.wait_until_in_member_list().await?;
        let local = &self.control.local;
        local
            .check_member_clock_skew()
            .map_err(MembersError::Refused)?;
        let label = |text: &str| DnsLabel::new(text).map_err(refused);
        let secret = Secret::random().ok_or(MembersError::NoRandomness)?;
        let now_unix_s = local.clock.unix_millis() / 1_000;
        let expires_unix_s = now_unix_s.saturating_add(ttl.as_secs());
        let token = Token {
            cluster: label(&local.cluster_id)?,
            addresses: self.node_addresses_for_join_token(replaces.as_ref()),
            authority: issuer.ca_fingerprint(),
            secret,
            expires_unix_s,
            kind,
            name: replaces.as_ref().map(|it| label(it.as_str())).transpose()?,
        };
        let text = token.to_text().map_err(refused)?;
        let command = MembersCommand::AddToken {
            hash: secret.hash(),
            kind,
            expires_unix_s,
            replaces: replaces.clone(),
            now_unix_s,
        };
        let outcome = commit_members_command(&self.control, command).await?;
        if outcome != MembersOutcome::TokenAdded {
            return Err(refused(outcome));
        }
        Ok(IssuedJoinToken {
            id: token_id(&secret.hash()),
            token: text,
            kind,
            name: replaces,
            expires_unix_s,
        })
    }

    /// The addresses to put in a join token: this node's first, then the other node's unless it is `except`.
    fn node_addresses_for_join_token(&self, except: Option<&Name>) -> Vec<std::net::SocketAddr> {
        let local = &self.control.local;
        let view = local.member_list.current();
        let mut nodes: Vec<_> = view.nodes().filter(|it| Some(&it.name) != except).collect();
        nodes.sort_by_key(|it| it.id != local.member.id);
        let all = nodes.into_iter().flat_map(|it| &it.addresses);
        all.take(MAX_ADDRESSES_PER_JOIN_TOKEN).copied().collect()
    }

    /// Removes the member `name` from both Raft groups, and then from the member list, which invalidates its
    /// certificate. `by` names the operator, and is reported to the removed machine.
    pub async fn remove_member(&self, name: &str, by: &str) -> Result<NodeId, MembersError> {
        let record = self.find_remote_member(name)?;
        let local = &self.control.local;
        let command = MembersCommand::StartRemoval {
            id: record.id,
            requested_by: format!("{by} on {}", local.member.name),
            now_unix_s: local.clock.unix_millis() / 1_000,
        };
        let outcome = commit_members_command(&self.control, command).await?;
        if outcome == MembersOutcome::LastNode {
            return Err(refused(outcome));
        }
        let mut committed = self.control.watch_committed_state();
        let gone = committed.wait_for(|state| state.members().get(record.id).is_none());
        match tokio::time::timeout(MEMBER_REMOVAL_TIMEOUT, gone).await {
            Ok(Ok(_)) => Ok(record.id),
            Ok(Err(_)) | Err(_) => Err(MembersError::RemovalTimedOut {
                name: record.name,
                waited: MEMBER_REMOVAL_TIMEOUT,
            }),
        }
    }

    pub(super) fn find_member(&self, name: &str) -> Result<MemberRecord, MembersError> {
        let state = self.control.state();
        let record = state.members().by_name(name).cloned();
        record.ok_or_else(|| {
            let known = state.members().iter();
            let known: Vec<_> = known.map(|record| record.name.as_str()).collect();
            MembersError::NoSuchMember {
                name: name.to_owned(),
                member_names: known.join(", "),
            }
        })
    }

    /// The record of the member `name`. Fails if it is unknown or is the local member.
    fn find_remote_member(&self, name: &str) -> Result<MemberRecord, MembersError> {
        let record = self.find_member(name)?;
        if record.id == self.control.local.member.id {
            return Err(MembersError::LocalMember(record.name));
        }
        Ok(record)
    }

    /// Renews this member's certificate now. Existing connections stay open.
    pub async fn renew_certificate(&self) -> Result<Validity, MembersError> {
        let (reply, renewed) = oneshot::channel();
        if self.renewal_requests.send(reply).await.is_err() {
            return Err(RenewError::Stopped.into());
        }
        let renewed = renewed.await.unwrap_or(Err(RenewError::Stopped))?;
        Ok(renewed.validity())
    }

    /// The TLS certificate that this member presents.
    pub fn certificate(&self) -> Certificate {
        self.tls.current().certificate().clone()
    }

    /// The records of the committed member list.
    pub fn member_records(&self) -> Vec<MemberRecord> {
        self.control.state().members().iter().cloned().collect()
    }

    /// The unused, unexpired join tokens, ordered by expiry time.
    pub fn unused_tokens(&self) -> Vec<UnusedJoinToken> {
        let by_hash = self.unused_tokens_by_hash();
        let mut open: Vec<_> = by_hash.into_iter().map(|(_, token)| token).collect();
        open.sort_by_key(|token| token.expires_unix_s);
        open
    }

    fn unused_tokens_by_hash(&self) -> Vec<(Fingerprint, UnusedJoinToken)> {
        let state = self.control.state();
        let now = self.control.local.clock.unix_millis() / 1_000;
        let tokens = state.members().tokens();
        let open = tokens.filter(|(_, it)| it.redeemed_by.is_none() && it.expires_unix_s > now);
        open.map(|(hash, token)| {
            let open = UnusedJoinToken {
                id: token_id(hash),
                kind: token.kind,
                replaces: token.replaces,
                expires_unix_s: token.expires_unix_s,
            };
            (*hash, open)
        })
        .collect()
    }

    /// Revokes the unused join tokens with these `ids`, or all of them if `ids` is empty. Returns the revoked tokens.
    pub async fn revoke_tokens(
        &self,
        ids: &[String],
    ) -> Result<Vec<UnusedJoinToken>, MembersError> {
        let open = self.unused_tokens_by_hash();
        let unknown = |id: &&String| !open.iter().any(|(_, token)| token.id == **id);
        if let Some(id) = ids.iter().find(unknown) {
            return Err(MembersError::NoSuchToken { id: id.clone() });
        }
        let is_selected = |token: &UnusedJoinToken| ids.is_empty() || ids.contains(&token.id);
        let selected = open.iter().filter(|(_, token)| is_selected(token));
        let hashes: Vec<_> = selected.map(|(hash, _)| *hash).collect();
        if hashes.is_empty() {
            return Ok(Vec::new());
        }
        let command = MembersCommand::RevokeTokens { hashes };
        let outcome = commit_members_command(&self.control, command).await?;
        let MembersOutcome::TokensRevoked { hashes } = outcome else {
            return Err(refused(outcome));
        };
        // A token may have been redeemed before the revocation committed.
        let is_left = |id: &&String| !hashes.iter().any(|hash| token_id(hash) == **id);
        if let Some(id) = ids.iter().find(is_left) {
            return Err(MembersError::NoSuchToken { id: id.clone() });
        }
        let revoked = open.into_iter().filter(|(hash, _)| hashes.contains(hash));
        Ok(revoked.map(|(_, token)| token).collect())
    }

    /// Whether `record` is a regular member, rather than one that is being removed.
    pub const fn is_not_being_removed(record: &MemberRecord) -> bool {
        matches!(record.membership_state, MembershipState::Member)
    }
}
