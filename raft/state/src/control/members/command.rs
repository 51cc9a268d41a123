//! Membership commands and their outcomes.

use core::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use types::{Fingerprint, MAX_ADDRESSES_PER_MEMBER, MemberKind, Name, NodeId};

use super::MemberRecord;

/// A command that changes the member list or the join tokens. Times come from the proposer's clock, in Unix seconds.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum MembersCommand {
    /// Adds a join token, which lets the holder of its secret join once.
    AddToken {
        /// The hash of the token's secret.
        hash: Fingerprint,
        /// Whether the holder joins as a node or as a witness.
        kind: MemberKind,
        /// The token's expiry time.
        expires_unix_s: u64,
        /// The name of the member that the holder replaces, if any.
        replaces: Option<Name>,
        /// The current time, used to remove expired tokens.
        now_unix_s: u64,
    },
    /// Redeems a join token and assigns a member ID. A later `SetMember` adds the member to the list.
    RedeemToken {
        /// The hash of the token's secret.
        hash: Fingerprint,
        /// The machine that presented the token.
        joining: JoiningMember,
        /// The current time, used to check the token's expiry.
        now_unix_s: u64,
    },
    /// Adds a member to the list, or updates it.
    SetMember {
        /// The member's record, with only its new certificates.
        record: MemberRecord,
        /// Whether the member's existing certificates stay valid.
        certificate_update: CertificateUpdate,
        /// The current time, used to remove expired certificates.
        now_unix_s: u64,
    },
    /// Marks a member as leaving, without a removal record.
    MarkLeaving {
        /// The member to remove.
        id: NodeId,
    },
    /// Deletes a member from the list. Its messages are rejected from then on.
    RemoveMember {
        /// The member to delete.
        id: NodeId,
    },
    /// Marks a member as leaving, and records who requested its removal.
    StartRemoval {
        /// The member to remove.
        id: NodeId,
        /// The operator who requested the removal.
        requested_by: String,
        /// The time of the request.
        now_unix_s: u64,
    },
    /// Initializes the member list with the existing members. They are added atomically: unlisted members are rejected,
    /// so a partial list could lose quorum.
    InitializeList {
        /// The records of all existing members.
        records: Vec<MemberRecord>,
    },
    /// Revokes join tokens that have not been redeemed.
    RevokeTokens {
        /// The hashes of the tokens' secrets.
        hashes: Vec<Fingerprint>,
    },
}

/// The machine that redeems a token.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct JoiningMember {
    /// The requested member name.
    pub name: Name,
    /// The fingerprint of the machine's public key.
    pub key_fingerprint: Fingerprint,
    /// The addresses at which other members will reach the machine.
    pub addresses: Vec<SocketAddr>,
}

/// Whether a member's new certificate is added to its existing ones or replaces them.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum CertificateUpdate {
    /// Adds the new certificate. The existing ones stay valid, because open connections still use them.
    Add,
    /// Replaces the member's certificates. The existing ones belong to a replaced machine, and are rejected from now
    /// on.
    Replace,
}

impl MembersCommand {
    /// Whether a witness receives this command in full. Commands about join tokens are withheld from it.
    pub(in crate::control) const fn is_for_witnesses(&self) -> bool {
        match self {
            Self::AddToken { .. } | Self::RedeemToken { .. } | Self::RevokeTokens { .. } => false,
            Self::SetMember { .. }
            | Self::MarkLeaving { .. }
            | Self::RemoveMember { .. }
            | Self::StartRemoval { .. }
            | Self::InitializeList { .. } => true,
        }
    }
}

impl fmt::Display for MembersCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddToken { kind, .. } => write!(f, "add a token for a {kind}"),
            Self::RedeemToken { joining, .. } => write!(f, "{} redeems a token", joining.name),
            Self::SetMember { record, .. } => write!(f, "set member {} {}", record.id, record.name),
            Self::MarkLeaving { id } => write!(f, "retire member {id}"),
            Self::RemoveMember { id } => write!(f, "remove member {id}"),
            Self::StartRemoval {
                id, requested_by, ..
            } => {
                write!(f, "start removing member {id}, requested by {requested_by}")
            }
            Self::InitializeList { records } => {
                write!(f, "initialize a list of {} members", records.len())
            }
            Self::RevokeTokens { hashes } => write!(f, "revoke {} tokens", hashes.len()),
        }
    }
}

/// The result of applying a [`MembersCommand`].
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum MembersOutcome {
    /// The token is stored and can be redeemed.
    TokenAdded,
    /// The token was redeemed, and the joining member has an ID.
    Redeemed {
        /// Whether the member joins as a node or as a witness.
        kind: MemberKind,
        /// The assigned member ID.
        id: NodeId,
        /// Whether existing certificates of this member ID stay valid.
        certificate_update: CertificateUpdate,
    },
    /// The token could not be added or redeemed.
    TokenRefused(TokenRefusal),
    /// The member's record is stored.
    MemberStored,
    /// Refused: another member has the same name.
    NameTaken {
        /// The member that has the name.
        id: NodeId,
    },
    /// The member is marked as leaving.
    Leaving,
    /// The member was deleted from the list.
    Removed,
    /// There is no such member.
    NotAMember,
    /// The listed tokens were revoked. Requested tokens that are not listed were already redeemed or unknown.
    TokensRevoked {
        /// The hashes of the revoked tokens' secrets.
        hashes: Vec<Fingerprint>,
    },
    /// Refused: the member is the last remaining node.
    LastNode,
}

/// The reason why a join token cannot be issued or redeemed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum TokenRefusal {
    /// The token was never issued, was revoked, or expired long ago.
    #[error(
        "the cluster does not know this token: it is for another cluster, revoked, or long \
         expired"
    )]
    Unknown,
    /// The token has expired.
    #[error("the token expired {expired_for_s} s ago: ask for a new one")]
    Expired {
        /// Seconds since the token expired.
        expired_for_s: u64,
    },
    /// Another machine has already redeemed the token.
    #[error(
        "the token was used already, by {name}: if that was not you, remove that member and \
         create a new token. If it joined as a node, it has the cluster's keys, and only a \
         new cluster locks it out"
    )]
    Used {
        /// The name of the member that redeemed the token.
        name: Name,
    },
    /// Another member has the requested name.
    #[error("member {id} has the name {name} already: choose another name, or replace that member")]
    NameTaken {
        /// The requested name.
        name: Name,
        /// The member that has the name.
        id: NodeId,
    },
    /// The join token replaces a member, and the joining machine requested a name other than that member's.
    #[error("the token is for {wanted}, not for {name}")]
    NameMismatch {
        /// The name that the joining machine requested.
        name: Name,
        /// The name of the member that the token replaces.
        wanted: Name,
    },
    /// Another member uses one of the requested addresses.
    #[error("member {id} already uses the address {address}")]
    AddressTaken {
        /// The conflicting address.
        address: SocketAddr,
        /// The member that uses the address.
        id: NodeId,
    },
    /// The request has no address, or too many.
    #[error("a member has 1 to {MAX_ADDRESSES_PER_MEMBER} addresses, not {count}")]
    BadAddressCount {
        /// The number of addresses in the request.
        count: u64,
    },
    /// The member to replace does not exist.
    #[error("there is no member {name} to replace")]
    NoMemberToReplace {
        /// The name of the member to replace.
        name: Name,
    },
    /// The cluster has its maximum of two nodes or one witness.
    #[error(
        "the cluster has {limit} members of kind {kind} already: remove one ('tandem cluster remove'), or replace it ('tandem cluster replace')"
    )]
    MemberLimitReached {
        /// The kind of member whose limit is reached.
        kind: MemberKind,
        /// The maximum number of members of that kind.
        limit: u8,
    },
    /// All member IDs have been assigned, and IDs are never reused.
    #[error("all 255 member IDs have been used")]
    IdsExhausted,
    /// The limit of unexpired tokens is reached.
    #[error("{count} tokens are open: wait until some have expired")]
    TooManyTokens {
        /// The number of unexpired tokens.
        count: u64,
    },
}

impl fmt::Display for MembersOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TokenAdded => f.write_str("token added"),
            Self::TokensRevoked { hashes } => write!(f, "{} tokens revoked", hashes.len()),
            Self::Redeemed { id, .. } => write!(f, "joined as member {id}"),
            Self::TokenRefused(refusal) => write!(f, "refused: {refusal}"),
            Self::MemberStored => f.write_str("member set"),
            Self::NameTaken { id } => write!(f, "refused: member {id} has this name"),
            Self::Leaving => f.write_str("member is leaving"),
            Self::Removed => f.write_str("member removed"),
            Self::NotAMember => f.write_str("there is no such member"),
            Self::LastNode => f.write_str(
                "cannot remove the last forwarding node: the other node is being removed, or \
                 there is none. Join another node first",
            ),
        }
    }
}
