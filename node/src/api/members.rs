//! The `tandem cluster` commands that a running node serves.

use std::time::Duration;

use context::format::refused;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{
    AddressesReply, InvitationReply, InviteRequest, RemoveRequest, RemovedReply, ReplaceRequest,
    RevokeRequest, RevokedReply, RotateRequest, RotatedReply, SetAddressesRequest,
};
use raft::{
    IssuedJoinToken, MemberKind, MemberRole, MemberStatus, MembersError, MembershipAdminHandle,
};
use types::{MAX_JOIN_TOKEN_TTL, PeerState};

use super::Api;
use crate::status::NodeView;
use crate::status::members::join_token_rows;
use crate::status::quorum::quorum_error;

impl Handler<InviteRequest> for Api {
    async fn handle(
        &self,
        request: InviteRequest,
        _: &CallContext,
    ) -> Result<InvitationReply, ApiError> {
        let (kind, ttl) = (request.kind, token_ttl(request.life_s)?);
        let mut kinds = [MemberKind::Node, MemberKind::Witness].into_iter();
        let Some(kind) = kinds.find(|known| known.as_str() == kind) else {
            let reason = format!("{kind:?} is not a member kind: use node or witness");
            return Err(ApiError::Refused { reason });
        };
        let membership = membership_with_quorum(self)?;
        join_token_reply(membership.create_join_token(kind, ttl).await)
    }
}

impl Handler<ReplaceRequest> for Api {
    async fn handle(
        &self,
        request: ReplaceRequest,
        _: &CallContext,
    ) -> Result<InvitationReply, ApiError> {
        let ttl = token_ttl(request.life_s)?;
        let membership = membership_with_quorum(self)?;
        let ReplaceRequest { name, force, .. } = request;
        let view = &self.view;
        let is_another = name != view.identity.node;
        if !force && is_another && has_active_role(view, &name) && view.is_member_reachable(&name) {
            let reason = format!(
                "{name} is the active router, and its machine stops as soon as the token is used: 'tandem request ha \
                     switchover' gives the role to the other node first"
            );
            return Err(ApiError::NeedsForce { reason });
        }
        join_token_reply(membership.create_replacement_token(&name, ttl).await)
    }
}

impl Handler<RevokeRequest> for Api {
    async fn handle(
        &self,
        request: RevokeRequest,
        _: &CallContext,
    ) -> Result<RevokedReply, ApiError> {
        let membership = membership_with_quorum(self)?;
        let revoked = membership.revoke_tokens(&request.ids).await;
        let revoked = revoked.map_err(|it| members_api_error(&it))?;
        Ok(RevokedReply {
            tokens: join_token_rows(&self.view, revoked),
            ..RevokedReply::default()
        })
    }
}

impl Handler<RemoveRequest> for Api {
    async fn handle(
        &self,
        request: RemoveRequest,
        call: &CallContext,
    ) -> Result<RemovedReply, ApiError> {
        let membership = membership_with_quorum(self)?;
        let RemoveRequest { name, force } = request;
        let is_another = name != self.view.identity.node;
        if !force && is_another && has_active_role(&self.view, &name) {
            let reason = format!(
                "{name} is the active router: 'tandem request ha switchover' gives the role to the other \
                     node first"
            );
            return Err(ApiError::NeedsForce { reason });
        }
        if !force && let Some(reason) = witness_cannot_join_warning(&self.view, &name) {
            return Err(ApiError::NeedsForce { reason });
        }
        let removed = membership
            .remove_member(&name, &call.caller.to_string())
            .await;
        let id = removed.map_err(|it| members_api_error(&it))?;
        Ok(RemovedReply {
            name,
            id: u32::from(id.0),
            ..RemovedReply::default()
        })
    }
}

impl Handler<SetAddressesRequest> for Api {
    async fn handle(
        &self,
        request: SetAddressesRequest,
        _: &CallContext,
    ) -> Result<AddressesReply, ApiError> {
        let SetAddressesRequest {
            name,
            addresses,
            force,
        } = request;
        let changed = membership_with_quorum(self)?
            .set_addresses(&name, &addresses, force)
            .await;
        changed.map_err(|it| members_api_error(&it))?;
        Ok(AddressesReply {
            name,
            addresses,
            ..AddressesReply::default()
        })
    }
}

impl Handler<RotateRequest> for Api {
    async fn handle(&self, _: RotateRequest, _: &CallContext) -> Result<RotatedReply, ApiError> {
        let membership = membership_handle(self)?;
        let renewed = membership.renew_certificate().await;
        let validity = renewed.map_err(|it| members_api_error(&it))?;
        Ok(RotatedReply {
            fingerprint: membership.certificate().fingerprint().to_string(),
            valid_until_unix_ms: validity.not_after_unix_s * 1_000,
            renewal_unix_ms: validity.renewal_time_unix_s() * 1_000,
            ..RotatedReply::default()
        })
    }
}

fn token_ttl(seconds: u64) -> Result<Duration, ApiError> {
    let most = MAX_JOIN_TOKEN_TTL.as_secs();
    if !(1..=most).contains(&seconds) {
        return Err(ApiError::invalid(format!(
            "the token TTL must be 1 to {most} seconds, not {seconds}"
        )));
    }
    Ok(Duration::from_secs(seconds))
}

fn membership_handle(ctx: &Api) -> Result<&MembershipAdminHandle, ApiError> {
    let reason =
        "this cluster has no certificates (insecure-lab): its members are listed in node.toml";
    let membership = ctx.view.cluster.membership.as_ref();
    membership.ok_or_else(|| refused(reason))
}

/// Returns the handle for membership changes. Fails without a quorum, because a change would stay in the log and take
/// effect unexpectedly later.
fn membership_with_quorum(ctx: &Api) -> Result<&MembershipAdminHandle, ApiError> {
    let membership = membership_handle(ctx)?;
    match quorum_error(&ctx.view) {
        Some(reason) => Err(ApiError::Refused { reason }),
        None => Ok(membership),
    }
}

/// Whether member `name` has the active role, according to the control state or its heartbeats. The control state can
/// lag, because a node takes the role before it records that.
fn has_active_role(ctx: &NodeView, name: &str) -> bool {
    let state = ctx.cluster.control.state();
    let Some(record) = state.members().by_name(name) else {
        return false;
    };
    let roles = ctx.roles.iter();
    let mut peers = roles.filter_map(|role| role.vrrp_handle.status().peer);
    state.roles().values().any(|role| role.node == record.id)
        || peers.any(|peer| peer.node == record.id && peer.state == PeerState::Active)
}

/// Returns a warning if removing node `name` could prevent a witness that is not yet a voter from joining. Such a
/// witness knows only the nodes that were members when it ran `cluster join`.
fn witness_cannot_join_warning(ctx: &NodeView, name: &str) -> Option<String> {
    let status = ctx.cluster.control.status();
    let is_node =
        |member: &&MemberStatus| member.name.as_str() == name && member.kind == MemberKind::Node;
    status.members.iter().find(is_node)?;
    let mut members = status.members.iter();
    let waits = members
        .find(|member| member.kind == MemberKind::Witness && member.role == MemberRole::Absent)?;
    Some(format!(
        "the witness ({}) has no vote yet, and it cannot join once every node that it knows is gone: start it first, or \
         remove it as well",
        waits.name
    ))
}

fn join_token_reply(
    issued: Result<IssuedJoinToken, MembersError>,
) -> Result<InvitationReply, ApiError> {
    let from = issued.map_err(|it| members_api_error(&it))?;
    Ok(InvitationReply {
        id: from.id,
        token: from.token,
        kind: from.kind.as_str().to_owned(),
        name: from.name.map(|name| name.to_string()),
        expires_unix_ms: from.expires_unix_s * 1_000,
        ..InvitationReply::default()
    })
}

/// Converts a membership error to an API error, with its cause on the same line.
fn members_api_error(error: &MembersError) -> ApiError {
    let reason = match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    };
    match error {
        MembersError::Unknown(_) | MembersError::RemovalTimedOut { .. } => {
            ApiError::OutcomeUnknown { reason }
        }
        MembersError::CannotSign
        | MembersError::NoRandomness
        | MembersError::NoSuchMember { .. }
        | MembersError::NoSuchToken { .. }
        | MembersError::LocalMember(_)
        | MembersError::Refused(_)
        | MembersError::Renew(_) => refused(&reason),
    }
}
