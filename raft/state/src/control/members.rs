//! The member list, with certificates and join tokens.
//!
//! While the list is empty, as with externally issued certificates, `node.toml` defines the members
//! and any trusted certificate with the right name is accepted. Once it has a record, members are
//! identified by certificate fingerprint and unlisted ones are rejected.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use types::{Fingerprint, MemberKind, Name, NodeId};

mod apply;
mod command;
#[cfg(test)]
mod tests;

pub use command::{CertificateUpdate, JoiningMember, MembersCommand, MembersOutcome, TokenRefusal};

/// The fingerprint and expiry of a certificate that a member may present.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct CertificateRecord {
    /// The SHA-256 hash of the whole certificate.
    pub fingerprint: Fingerprint,
    /// The certificate's expiry time (`notAfter`), in Unix seconds.
    pub expires_unix_s: u64,
}

/// Whether a member is active in the cluster or being removed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum MembershipState {
    /// A regular member.
    Member,
    /// The member is being removed. Its messages are still accepted, so that the membership change can commit, but it
    /// is not added to a Raft group again.
    Leaving,
}

/// An entry in the cluster's member list.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The member's ID, which is never reused.
    pub id: NodeId,
    /// The member's name, unique in the cluster.
    pub name: Name,
    /// Whether the member is a forwarding node or a witness.
    pub kind: MemberKind,
    /// The member's addresses, in order of preference.
    pub addresses: Vec<SocketAddr>,
    /// The member's valid certificates, newest first. While this is empty, the member is identified by name only.
    pub certificates: Vec<CertificateRecord>,
    /// The member's last reported software version.
    pub software: String,
    /// The time at which the member joined, in Unix seconds.
    pub joined_unix_s: u64,
    /// Whether the member is being removed.
    pub membership_state: MembershipState,
}

impl MemberRecord {
    /// Whether the member may present the certificate with this fingerprint. Any is allowed while none is recorded.
    pub fn allows_certificate(&self, fingerprint: Fingerprint) -> bool {
        let listed = &self.certificates;
        listed.is_empty() || listed.iter().any(|it| it.fingerprint == fingerprint)
    }
}

/// An issued join token, as the cluster stores it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// Whether the token's holder joins as a node or as a witness.
    pub kind: MemberKind,
    /// The expiry time, in Unix seconds.
    pub expires_unix_s: u64,
    /// The member that the token's holder replaces, if any.
    pub replaces: Option<NodeId>,
    /// The machine that has redeemed the token, if any.
    pub redeemed_by: Option<TokenRedemption>,
}

impl TokenRecord {
    /// Whether the token was redeemed by member `id`, or is for replacing it.
    fn is_redeemed_by_or_replaces(&self, id: NodeId) -> bool {
        self.replaces == Some(id) || self.redeemed_by.as_ref().is_some_and(|used| used.id == id)
    }
}

/// The machine that redeemed a join token.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct TokenRedemption {
    /// The joining member's name.
    pub name: Name,
    /// The fingerprint of the joining member's public key, which identifies a retry of the same join.
    pub key_fingerprint: Fingerprint,
    /// The member ID assigned to the joining member.
    pub id: NodeId,
}

/// The result of checking a certificate against the member list.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CertificateStatus {
    /// The member list is empty, so `node.toml` defines the members.
    NoMemberList,
    /// The certificate is listed for the member that presents it.
    Known,
    /// The member does not exist or was removed.
    NotAMember,
    /// The member exists, but this certificate is not among its current ones.
    UnlistedCertificate,
}

/// The record of a machine that was removed or replaced, or is being removed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct MemberRemoval {
    /// The former member's ID.
    pub id: NodeId,
    /// The former member's name.
    pub name: Name,
    /// The certificates that identified the former member.
    pub certificates: Vec<CertificateRecord>,
    /// Whether the member was removed or replaced.
    pub cause: RemovalCause,
    /// The time of the removal, in Unix seconds.
    pub at_unix_s: u64,
}

/// The reason why a machine is no longer a member.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RemovalCause {
    /// An operator removed the member.
    Removed {
        /// The operator who requested the removal, such as `uid 0 on a`.
        requested_by: String,
    },
    /// Another machine has taken over the member's name and ID.
    Replaced,
}

/// The cluster's member list, with join tokens and recent removals.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClusterMembers {
    records: BTreeMap<NodeId, MemberRecord>,
    tokens: BTreeMap<Fingerprint, TokenRecord>,
    highest_id: u8,
    /// The most recent removals and replacements.
    removals: Vec<MemberRemoval>,
}

impl ClusterMembers {
    /// Maximum number of nodes in a cluster.
    pub const MAX_NODES: usize = 2;
    /// Maximum number of witnesses in a cluster.
    pub const MAX_WITNESSES: usize = 1;
    /// Maximum number of unexpired join tokens.
    pub const MAX_JOIN_TOKENS: usize = 32;
    /// Maximum number of stored removal records.
    pub const MAX_REMOVAL_RECORDS: usize = 32;
    /// Maximum number of certificates per member: the newest, and older ones that existing connections still use.
    pub const MAX_CERTIFICATES_PER_MEMBER: usize = 4;

    /// Whether the list has no members, in which case `node.toml` defines them.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// All members, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = &MemberRecord> {
        self.records.values()
    }

    /// The member with this ID.
    pub fn get(&self, id: NodeId) -> Option<&MemberRecord> {
        self.records.get(&id)
    }

    /// The member with this name.
    pub fn by_name(&self, name: &str) -> Option<&MemberRecord> {
        self.iter().find(|record| record.name.as_str() == name)
    }

    /// All stored join tokens, keyed by the hash of their secret.
    pub fn tokens(&self) -> impl Iterator<Item = (&Fingerprint, &TokenRecord)> {
        self.tokens.iter()
    }

    /// Checks whether the certificate with this fingerprint belongs to `node`.
    pub fn certificate_status(&self, node: NodeId, certificate: Fingerprint) -> CertificateStatus {
        match self.records.get(&node) {
            None if self.is_empty() => CertificateStatus::NoMemberList,
            None => CertificateStatus::NotAMember,
            Some(record) if record.allows_certificate(certificate) => CertificateStatus::Known,
            Some(_) => CertificateStatus::UnlistedCertificate,
        }
    }

    /// Whether `certificate` is listed for `node`, or may be a renewal that the list does not have yet.
    pub fn accepts_certificate(&self, node: NodeId, certificate: CertificateRecord) -> bool {
        let record = self.get(node);
        record.is_some_and(|record| record.allows_certificate(certificate.fingerprint))
            || self.may_be_unrecorded_cert_renewal(node, certificate)
    }

    /// Whether `certificate`, which the CA has signed for `node`, may be a renewal that this list does not have yet: it
    /// expires no earlier than all listed ones. Without this, a member that was offline during a renewal would reject
    /// its peers. A revoked certificate is either older than the listed ones or in a removal record.
    pub fn may_be_unrecorded_cert_renewal(
        &self,
        node: NodeId,
        certificate: CertificateRecord,
    ) -> bool {
        let Some(record) = self.get(node) else {
            return false;
        };
        let ends = record.certificates.iter().map(|known| known.expires_unix_s);
        let latest = ends.max();
        let is_newest = latest.is_some_and(|it| certificate.expires_unix_s >= it);
        let fingerprint = certificate.fingerprint;
        is_newest && self.removal_for_certificate(node, fingerprint).is_none()
    }

    /// The removal record of the machine that presents `certificate` as `node`, if it is no longer a member. That is
    /// final, because IDs and certificates are never reused. Returns `None` while the member is still leaving.
    pub fn removal_for_certificate(
        &self,
        node: NodeId,
        certificate: Fingerprint,
    ) -> Option<&MemberRemoval> {
        let record = self.get(node);
        if record.is_some_and(|record| record.allows_certificate(certificate)) {
            return None;
        }
        let of_it = |removal: &&MemberRemoval| {
            let mut certificates = removal.certificates.iter();
            certificates.any(|known| known.fingerprint == certificate)
        };
        let shown = self.removals.iter().rev().find(of_it);
        shown.or_else(|| self.removal_record(node))
    }

    /// The removal record of `node`, if it is no longer in the list.
    pub fn removal_record(&self, node: NodeId) -> Option<&MemberRemoval> {
        if self.get(node).is_some() {
            return None;
        }
        let mut latest = self.removals.iter().rev();
        latest.find(|removal| removal.id == node)
    }

    /// The member that has this certificate listed, regardless of the ID that its presenter claims.
    #[cfg(test)]
    pub(super) fn certificate_owner(&self, certificate: Fingerprint) -> Option<&MemberRecord> {
        self.iter().find(|record| {
            !record.certificates.is_empty() && record.allows_certificate(certificate)
        })
    }

    /// A copy for a witness, which needs the members and their certificates but not the join tokens.
    #[must_use]
    pub fn redacted_for_witness(&self) -> Self {
        Self {
            tokens: BTreeMap::new(),
            ..self.clone()
        }
    }
}
