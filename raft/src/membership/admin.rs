//! Operator requests: create tokens, remove members, renew certificates and show membership.

use std::sync::Arc;
use std::time::Duration;

use identity::{Certificate, Label, Secret, Token, Validity};
use raft_state::{MemberRecord, MemberStanding, MembersCommand, MembersOutcome};
use tokio::sync::{mpsc, oneshot};
use types::{Fingerprint, MemberKind, Name, NodeId};

use super::join::issuer::Issuer;
use super::maintenance::{RenewError, Renewal};
use super::update::propose;
use crate::handle::Control;
use crate::network::grpc::Tls;
use crate::protocol::transport::Failure;

/// For a member to be let go by both groups.
const REMOVAL: Duration = Duration::from_secs(15);
/// A token names so many addresses at most.
const ADDRESSES: usize = 8;

/// The handle for membership requests from operators.
#[derive(Clone)]
pub struct Membership {
    pub(crate) control: Control,
    pub(crate) tls: Tls,
    pub(crate) issuer: Option<Arc<Issuer>>,
    pub(crate) renewals: mpsc::Sender<Renewal>,
}

/// Why something about members was not done.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    /// Only nodes of clusters that were made by `init` can.
    #[error("this member cannot add members: its node.toml names no authority-key")]
    CannotSign,
    /// The system has no randomness.
    #[error("cannot create a token: the system random number generator failed")]
    NoRandomness,
    /// Nobody of this name.
    #[error("there is no member {name}: the members are {known}")]
    NoSuchMember {
        /// The name that was given.
        name: String,
        /// Those that there are.
        known: String,
    },
    /// No open token has this id.
    #[error(
        "there is no open token {id}: it was used, has expired, or was revoked ('tandem cluster status' lists those that are open)"
    )]
    NoSuchToken {
        /// What was given.
        id: String,
    },
    /// A member does not remove itself.
    #[error("{0} is the local node; run this command on another node")]
    Itself(Name),
    /// The cluster says no.
    #[error("{0}")]
    Refused(String),
    /// It was proposed, and may be agreed on now or later.
    #[error("{0}")]
    Unknown(String),
    /// It is being removed, but the groups cannot agree on it.
    #[error(
        "{name} is still leaving after {} s, because the other members have no quorum without \
         it. Start the members that are down ('tandem cluster status') and the removal \
         completes automatically. Remove a permanently lost member too, with 'tandem cluster \
         remove'; if there is no quorum, run 'tandem request cluster force-quorum' on the \
         remaining node",
        waited.as_secs()
    )]
    StillThere {
        /// Who.
        name: Name,
        /// For how long it was waited.
        waited: Duration,
    },
    /// The certificate was not renewed.
    #[error("the certificate was not renewed")]
    Renew(#[from] RenewError),
}

impl From<Failure> for MembersError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unsent(reason)
            | Failure::Refused(reason)
            | Failure::Invalid(reason)
            | Failure::Untrusted(reason)
            | Failure::Late(reason)
            | Failure::Broken(reason) => Self::Refused(reason),
        }
    }
}

/// What was proposed and not refused may be done after all.
fn unheard(failure: Failure) -> MembersError {
    match failure {
        Failure::Late(reason) | Failure::Broken(reason) => MembersError::Unknown(reason),
        refused @ (Failure::Unsent(_)
        | Failure::Refused(_)
        | Failure::Invalid(_)
        | Failure::Untrusted(_)) => refused.into(),
    }
}

/// A token, and what it is good for.
#[derive(Clone, Debug)]
pub struct Invitation {
    /// By which it is revoked.
    pub id: String,
    /// The text to hand over, once; nobody can show it again.
    pub token: String,
    /// What its holder will be.
    pub kind: MemberKind,
    /// The name that its holder must have.
    pub name: Option<Name>,
    /// Until when, in seconds of Unix time.
    pub expires_unix_s: u64,
}

/// A token that can still be used.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OpenToken {
    /// By which it is revoked; says nothing about the secret.
    pub id: String,
    /// What its holder will be.
    pub kind: MemberKind,
    /// The member whose place its holder takes.
    pub replaces: Option<NodeId>,
    /// Until when, in seconds of Unix time.
    pub expires_unix_s: u64,
}

/// Digits of a token's hash that tell it from others.
const TOKEN_ID: usize = 12;

fn id_of(hash: &Fingerprint) -> String {
    let digits = hash.to_string();
    digits.get(..TOKEN_ID).unwrap_or(&digits).to_owned()
}

impl Membership {
    /// A token for one machine that will be a `kind`.
    pub async fn invite(
        &self,
        kind: MemberKind,
        life: Duration,
    ) -> Result<Invitation, MembersError> {
        self.token(kind, None, life).await
    }

    /// A token for the machine that takes the place of the member `name`, with its number. The old
    /// machine is not heard any more as soon as the token is used.
    pub async fn replace(&self, name: &str, life: Duration) -> Result<Invitation, MembersError> {
        let record = self.named(name)?;
        if record.id == self.control.local.me.id {
            return Err(MembersError::Itself(record.name));
        }
        self.token(record.kind, Some(record.name), life).await
    }

    /// Returns when this member has put another key of the heartbeats into its file, which it does for each node that joins it
    /// while it is the only one. Cancel safe, for one who waits.
    pub async fn heartbeats_rekeyed(&self) {
        match &self.issuer {
            Some(issuer) => issuer.rekeyed().await,
            None => std::future::pending().await,
        }
    }

    async fn token(
        &self,
        kind: MemberKind,
        replaces: Option<Name>,
        life: Duration,
    ) -> Result<Invitation, MembersError> {
        let issuer = self.issuer.as_ref().ok_or(MembersError::CannotSign)?;
        issuer.listed().await?;
        let local = &self.control.local;
        local.check_clocks().map_err(MembersError::Refused)?;
        let label =
            |text: &str| Label::new(text).map_err(|error| MembersError::Refused(error.to_string()));
        let secret = Secret::random().ok_or(MembersError::NoRandomness)?;
        let now_unix_s = local.clock.unix_millis() / 1_000;
        let expires_unix_s = now_unix_s.saturating_add(life.as_secs());
        let token = Token {
            cluster: label(&local.cluster_id)?,
            addresses: self.addresses(replaces.as_ref()),
            authority: issuer.authority(),
            secret,
            expires_unix_s,
            kind,
            name: match &replaces {
                Some(name) => Some(label(name.as_str())?),
                None => None,
            },
        };
        let text = token
            .to_text()
            .map_err(|error| MembersError::Refused(error.to_string()))?;
        let command = MembersCommand::AddToken {
            hash: secret.hash(),
            kind,
            expires_unix_s,
            replaces: replaces.clone(),
            now_unix_s,
        };
        match propose(&self.control, command).await.map_err(unheard)? {
            MembersOutcome::TokenAdded => Ok(Invitation {
                id: id_of(&secret.hash()),
                token: text,
                kind,
                name: replaces,
                expires_unix_s,
            }),
            other @ (MembersOutcome::TokenRefused(_)
            | MembersOutcome::TokensRevoked { .. }
            | MembersOutcome::Redeemed { .. }
            | MembersOutcome::MemberSet
            | MembersOutcome::NameTaken { .. }
            | MembersOutcome::Retiring
            | MembersOutcome::Removed
            | MembersOutcome::NotAMember
            | MembersOutcome::LastNode) => Err(MembersError::Refused(other.to_string())),
        }
    }

    /// Where a newcomer asks: this node first, then the other one, if that is not who goes.
    fn addresses(&self, except: Option<&Name>) -> Vec<std::net::SocketAddr> {
        let local = &self.control.local;
        let view = local.roster.now();
        let others = view.members().iter().filter(|member| {
            member.kind == MemberKind::Node
                && member.id != local.me.id
                && Some(&member.name) != except
        });
        let mine = local.me.addresses.iter();
        let all = mine.chain(others.flat_map(|member| &member.addresses));
        all.take(ADDRESSES).copied().collect()
    }

    /// Lets the member `name` go: out of both groups first, then its certificate is known no more.
    /// The machine learns who wanted it: `by`.
    pub async fn remove(&self, name: &str, by: &str) -> Result<NodeId, MembersError> {
        let record = self.named(name)?;
        if record.id == self.control.local.me.id {
            return Err(MembersError::Itself(record.name));
        }
        let local = &self.control.local;
        let command = MembersCommand::Dismiss {
            id: record.id,
            by: format!("{by} on {}", local.me.name),
            now_unix_s: local.clock.unix_millis() / 1_000,
        };
        let outcome = propose(&self.control, command).await.map_err(unheard)?;
        if outcome == MembersOutcome::LastNode {
            return Err(MembersError::Refused(outcome.to_string()));
        }
        let mut agreed = self.control.watch();
        let gone = agreed.wait_for(|state| state.members().get(record.id).is_none());
        match tokio::time::timeout(REMOVAL, gone).await {
            Ok(Ok(_)) => Ok(record.id),
            Ok(Err(_)) | Err(_) => Err(MembersError::StillThere {
                name: record.name,
                waited: REMOVAL,
            }),
        }
    }

    fn named(&self, name: &str) -> Result<MemberRecord, MembersError> {
        let state = self.control.state();
        let record = state.members().named(name).cloned();
        record.ok_or_else(|| {
            let known = state.members().iter();
            let known: Vec<_> = known.map(|record| record.name.as_str()).collect();
            MembersError::NoSuchMember {
                name: name.to_owned(),
                known: known.join(", "),
            }
        })
    }

    /// Renews this member's certificate now; connections that are there go on.
    pub async fn renew(&self) -> Result<Validity, MembersError> {
        let (answer, renewed) = oneshot::channel();
        if self.renewals.send(answer).await.is_err() {
            return Err(RenewError::Stopped.into());
        }
        let renewed = renewed.await.unwrap_or(Err(RenewError::Stopped))?;
        Ok(renewed.validity())
    }

    /// The certificate that this member shows.
    pub fn certificate(&self) -> Certificate {
        self.tls.current().certificate().clone()
    }

    /// Everybody who is written down.
    pub fn records(&self) -> Vec<MemberRecord> {
        self.control.state().members().iter().cloned().collect()
    }

    /// Tokens that can still be used, those first that expire first.
    pub fn open_tokens(&self) -> Vec<OpenToken> {
        let mut open: Vec<_> = self.open().into_iter().map(|(_, token)| token).collect();
        open.sort_by_key(|token| token.expires_unix_s);
        open
    }

    fn open(&self) -> Vec<(Fingerprint, OpenToken)> {
        let state = self.control.state();
        let now = self.control.local.clock.unix_millis() / 1_000;
        let tokens = state.members().tokens();
        let open = tokens.filter(|(_, token)| token.used.is_none() && token.expires_unix_s > now);
        open.map(|(hash, token)| {
            let open = OpenToken {
                id: id_of(hash),
                kind: token.kind,
                replaces: token.replaces,
                expires_unix_s: token.expires_unix_s,
            };
            (*hash, open)
        })
        .collect()
    }

    /// Makes the open tokens with these `ids` worthless, or all of them; returns which those were.
    pub async fn revoke(&self, ids: &[String]) -> Result<Vec<OpenToken>, MembersError> {
        let open = self.open();
        let unknown = |id: &&String| !open.iter().any(|(_, token)| token.id == **id);
        if let Some(id) = ids.iter().find(unknown) {
            return Err(MembersError::NoSuchToken { id: id.clone() });
        }
        let is_meant =
            |(_, token): &&(Fingerprint, OpenToken)| ids.is_empty() || ids.contains(&token.id);
        let hashes: Vec<_> = open
            .iter()
            .filter(is_meant)
            .map(|(hash, _)| *hash)
            .collect();
        if hashes.is_empty() {
            return Ok(Vec::new());
        }
        let command = MembersCommand::RevokeTokens { hashes };
        let outcome = propose(&self.control, command).await.map_err(unheard)?;
        let MembersOutcome::TokensRevoked { hashes } = outcome else {
            return Err(MembersError::Refused(outcome.to_string()));
        };
        // Somebody may have been quicker, and is a member now.
        let is_left = |id: &&String| !hashes.iter().any(|hash| id_of(hash) == **id);
        if let Some(id) = ids.iter().find(is_left) {
            return Err(MembersError::NoSuchToken { id: id.clone() });
        }
        let revoked = open.into_iter().filter(|(hash, _)| hashes.contains(hash));
        Ok(revoked.map(|(_, token)| token).collect())
    }

    /// Whether a member of that standing stays.
    pub const fn stays(record: &MemberRecord) -> bool {
        match record.standing {
            MemberStanding::Member => true,
            MemberStanding::Leaving => false,
        }
    }
}
