//! `tandem cluster …`, as far as a running node is asked.

use std::time::Duration;

use ops::{Answer, ApiError, MembersPort, Removal};
use proto::ops::{
    ClusterMember, InvitationReply, MembersReply, RemovedReply, RevokedReply, RotatedReply,
    UpgradeReply,
};
use raft::{
    GroupStatus, Invitation, MemberKind, MemberRole, MemberStatus, MembersError, Membership,
    OpenToken,
};
use raft_state::MemberRecord;
use types::{NodeId, PeerState};

use super::Desk;
use super::request::upgrade;
use crate::process::format::millis;

impl MembersPort for Desk {
    fn invite(&self, kind: String, life: Duration) -> Answer<'_, InvitationReply> {
        Box::pin(async move {
            let kind = [MemberKind::Node, MemberKind::Witness]
                .into_iter()
                .find(|known| known.word() == kind)
                .ok_or_else(|| refused(&format!("{kind:?} is no kind of member")))?;
            let invited = self.changing()?.invite(kind, life).await;
            invited.map(invitation).map_err(|error| because(&error))
        })
    }

    fn replace(&self, leaving: Removal, life: Duration) -> Answer<'_, InvitationReply> {
        Box::pin(async move {
            let membership = self.changing()?;
            let Removal { name, force } = leaving;
            let is_another = name != self.site.node;
            if !force && is_another && self.is_active(&name) && self.is_heard(&name) {
                let reason = format!(
                    "{name} is the active router, and its machine stops as soon as the token is used: 'tandem request ha \
                     switchover' gives the role to the other node first"
                );
                return Err(ApiError::NeedsForce { reason });
            }
            let invited = membership.replace(&name, life).await;
            invited.map(invitation).map_err(|error| because(&error))
        })
    }

    fn revoke(&self, ids: Vec<String>) -> Answer<'_, RevokedReply> {
        Box::pin(async move {
            let revoked = self.changing()?.revoke(&ids).await;
            let revoked = revoked.map_err(|error| because(&error))?;
            Ok(RevokedReply {
                tokens: self.tokens(revoked),
                ..RevokedReply::default()
            })
        })
    }

    fn remove(&self, removal: Removal, by: String) -> Answer<'_, RemovedReply> {
        Box::pin(async move {
            let membership = self.changing()?;
            let Removal { name, force } = removal;
            let is_another = name != self.site.node;
            if !force && is_another && self.is_active(&name) {
                let reason = format!(
                    "{name} is the active router: 'tandem request ha switchover' gives the role to the other \
                     node first"
                );
                return Err(ApiError::NeedsForce { reason });
            }
            if !force && let Some(reason) = self.strands_witness(&name) {
                return Err(ApiError::NeedsForce { reason });
            }
            let removed = membership.remove(&name, &by).await;
            let id = removed.map_err(|error| because(&error))?;
            Ok(RemovedReply {
                name,
                id: u32::from(id.0),
                ..RemovedReply::default()
            })
        })
    }

    fn rotate(&self) -> Answer<'_, RotatedReply> {
        Box::pin(async move {
            let membership = self.membership()?;
            let renewed = membership.renew().await;
            let validity = renewed.map_err(|error| because(&error))?;
            Ok(RotatedReply {
                fingerprint: membership.certificate().fingerprint().to_string(),
                valid_until_unix_ms: validity.until * 1_000,
                renewal_unix_ms: validity.renew_at() * 1_000,
                ..RotatedReply::default()
            })
        })
    }

    fn upgrade_status(&self) -> Answer<'_, UpgradeReply> {
        Box::pin(async { Ok(upgrade::reply(&self.cluster.control.upgrade_status().await)) })
    }

    fn finalize_upgrade(&self) -> Answer<'_, UpgradeReply> {
        Box::pin(upgrade::finalize(&self.cluster.control))
    }

    fn members(&self) -> Answer<'_, MembersReply> {
        Box::pin(async { Ok(self.answer_members()) })
    }
}

/// A member that was not heard for that long is taken for lost.
const SILENT: Duration = Duration::from_secs(2);

impl Desk {
    fn membership(&self) -> Result<&Membership, ApiError> {
        self.cluster.membership.as_ref().ok_or_else(|| {
            refused(
                "this cluster has no certificates (insecure-lab): its members stand in node.toml",
            )
        })
    }

    /// The same for what is agreed on: without a quorum it would be written down, and take effect when
    /// nobody expects it any more.
    fn changing(&self) -> Result<&Membership, ApiError> {
        let membership = self.membership()?;
        match self.standstill() {
            Some(reason) => Err(ApiError::Refused { reason }),
            None => Ok(membership),
        }
    }

    /// Whether the member of that name is active, by the record or by its own heartbeats: a role is taken first and recorded
    /// afterwards, and recorded again when the lineage that knew of it has given way.
    fn is_active(&self, name: &str) -> bool {
        let state = self.cluster.control.state();
        let Some(record) = state.members().named(name) else {
            return false;
        };
        let mut heard = self
            .roles
            .iter()
            .filter_map(|role| role.redundancy.status().peer);
        state.roles().values().any(|role| role.node == record.id)
            || heard.any(|peer| peer.node == record.id && peer.state == PeerState::Active)
    }

    /// Whether the member of that name answers.
    pub(crate) fn is_heard(&self, name: &str) -> bool {
        let status = self.cluster.control.status();
        let mut members = status.members.iter();
        let found = members.find(|member| member.name.as_str() == name);
        let heard_ago = found.and_then(|member| member.heard_ago);
        heard_ago.is_some_and(|ago| ago < SILENT)
    }

    fn tokens(&self, open: Vec<OpenToken>) -> Vec<proto::ops::OpenToken> {
        let token = |token: OpenToken| proto::ops::OpenToken {
            id: token.id,
            kind: token.kind.word().to_owned(),
            replaces: token.replaces.map(|id| self.site.name(id)),
            expires_unix_ms: token.expires_unix_s * 1_000,
        };
        open.into_iter().map(token).collect()
    }

    /// Why a node that is called `name` had better stay for now: a witness that has no vote yet knows the nodes that were there
    /// when it came, and is taken in by nobody else.
    fn strands_witness(&self, name: &str) -> Option<String> {
        let status = self.cluster.control.status();
        let is_node = |member: &&MemberStatus| {
            member.name.as_str() == name && member.kind == MemberKind::Node
        };
        status.members.iter().find(is_node)?;
        let mut members = status.members.iter();
        let waits = members.find(|member| {
            member.kind == MemberKind::Witness && member.role == MemberRole::Absent
        })?;
        Some(format!(
            "the witness ({}) has no vote yet, and it cannot join once every node that it knows is gone: start it first, or \
             remove it as well",
            waits.name
        ))
    }

    pub(crate) fn answer_members(&self) -> MembersReply {
        let (control, state) = (self.cluster.control.status(), self.cluster.state.status());
        let membership = self.cluster.membership.as_ref();
        let records = membership.map(Membership::records).unwrap_or_default();
        let tokens = membership.map(Membership::open_tokens);
        let ids = control.members.iter().map(|member| member.id);
        let record_of = |id: NodeId| records.iter().find(|record| record.id == id);
        MembersReply {
            cluster: self.cluster.id().to_owned(),
            managed: !records.is_empty(),
            tokens: self.tokens(tokens.unwrap_or_default()),
            members: ids
                .filter_map(|id| member(id, (&control, &state), record_of(id)))
                .collect(),
            ..MembersReply::default()
        }
    }
}

fn member(
    id: NodeId,
    (control, state): (&GroupStatus, &GroupStatus),
    record: Option<&MemberRecord>,
) -> Option<ClusterMember> {
    let status = control.member(id)?;
    let stays = record.is_none_or(Membership::stays);
    let newest = record.and_then(|record| record.certificates.first());
    let known = record.map_or(0, |record| record.certificates.len());
    let told = record.map(|record| record.software.clone());
    Some(ClusterMember {
        id: u32::from(id.0),
        name: status.name.to_string(),
        kind: status.kind.word().to_owned(),
        standing: if stays { "member" } else { "leaving" }.to_owned(),
        control: status.role.word().to_owned(),
        state: state
            .member(id)
            .map_or(MemberRole::Absent, |member| member.role)
            .word()
            .to_owned(),
        leader: control.leader == Some(id),
        software: status.software.clone().or(told),
        addresses: status.addresses.iter().map(ToString::to_string).collect(),
        heard_ms: status.heard_ago.map(millis),
        fingerprint: newest.map(|certificate| certificate.fingerprint.to_string()),
        valid_until_unix_ms: newest.map(|certificate| certificate.until_unix_s * 1_000),
        certificates: u32::try_from(known).unwrap_or(u32::MAX),
    })
}

fn invitation(from: Invitation) -> InvitationReply {
    InvitationReply {
        id: from.id,
        token: from.token,
        kind: from.kind.word().to_owned(),
        name: from.name.map(|name| name.to_string()),
        expires_unix_ms: from.expires_unix_s * 1_000,
        ..InvitationReply::default()
    }
}

/// With its cause: the operator sees one line.
fn because(error: &MembersError) -> ApiError {
    let reason = match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    };
    match error {
        MembersError::Unknown(_) | MembersError::StillThere { .. } => {
            ApiError::OutcomeUnknown { reason }
        }
        MembersError::CannotSign
        | MembersError::NoRandomness
        | MembersError::NoSuchMember { .. }
        | MembersError::NoSuchToken { .. }
        | MembersError::Itself(_)
        | MembersError::Refused(_)
        | MembersError::Renew(_) => refused(&reason),
    }
}

pub(crate) fn refused(reason: &str) -> ApiError {
    ApiError::Refused {
        reason: reason.to_owned(),
    }
}
