//! `tandem cluster status`: members and open join tokens.

use context::format::millis;
use ops::ApiError;
use proto::ops::{ClusterMember, MembersReply, ShowMembersRequest};
use raft::{GroupStatus, MemberRole, MembershipAdminHandle, UnusedJoinToken};
use raft_state::MemberRecord;
use types::NodeId;

use super::{NodeView, Query};

impl Query for ShowMembersRequest {
    async fn answer(self, ctx: &NodeView) -> Result<MembersReply, ApiError> {
        Ok(answer_members(ctx))
    }
}

pub(crate) fn answer_members(ctx: &NodeView) -> MembersReply {
    let (control, state) = (ctx.cluster.control.status(), ctx.cluster.state.status());
    let membership = ctx.cluster.membership.as_ref();
    let records = membership.map_or_else(Vec::new, MembershipAdminHandle::member_records);
    let tokens = membership.map(MembershipAdminHandle::unused_tokens);
    let ids = control.members.iter().map(|member| member.id);
    let record_of = |id: NodeId| records.iter().find(|record| record.id == id);
    let members = ids.filter_map(|id| member_row(id, (&control, &state), record_of(id)));
    MembersReply {
        cluster: ctx.cluster.id().to_owned(),
        managed: !records.is_empty(),
        tokens: join_token_rows(ctx, tokens.unwrap_or_default()),
        members: members.collect(),
        ..MembersReply::default()
    }
}

pub(crate) fn join_token_rows(
    ctx: &NodeView,
    open: Vec<UnusedJoinToken>,
) -> Vec<proto::ops::OpenToken> {
    let token = |token: UnusedJoinToken| proto::ops::OpenToken {
        id: token.id,
        kind: token.kind.as_str().to_owned(),
        replaces: token.replaces.map(|id| ctx.identity.name(id)),
        expires_unix_ms: token.expires_unix_s * 1_000,
    };
    open.into_iter().map(token).collect()
}

pub(crate) fn member_row(
    id: NodeId,
    (control, state): (&GroupStatus, &GroupStatus),
    record: Option<&MemberRecord>,
) -> Option<ClusterMember> {
    let status = control.member(id)?;
    let stays = record.is_none_or(MembershipAdminHandle::is_not_being_removed);
    let newest = record.and_then(|record| record.certificates.first());
    let known = record.map_or(0, |record| record.certificates.len());
    let reported = record.map(|record| record.software.clone());
    let state_role = state.member(id).map_or(MemberRole::Absent, |it| it.role);
    Some(ClusterMember {
        id: u32::from(id.0),
        name: status.name.to_string(),
        kind: status.kind.as_str().to_owned(),
        standing: if stays { "member" } else { "leaving" }.to_owned(),
        control: status.role.as_str().to_owned(),
        state: state_role.as_str().to_owned(),
        leader: control.leader == Some(id),
        software: status.software_version.clone().or(reported),
        addresses: status.addresses.iter().map(ToString::to_string).collect(),
        heard_ms: status.last_seen_ago.map(millis),
        fingerprint: newest.map(|certificate| certificate.fingerprint.to_string()),
        valid_until_unix_ms: newest.map(|certificate| certificate.expires_unix_s * 1_000),
        certificates: u32::try_from(known).unwrap_or(u32::MAX),
    })
}
