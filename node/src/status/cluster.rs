//! `show cluster`.

use context::format::millis;
use ops::ApiError;
use proto::ops::{Candidate, ClusterReply, RaftGroup, RaftMember, ShowClusterRequest, Survival};
use raft::{GroupStatus, MemberStatus};
use raft_state::ControlState;
use types::NodeId;

use super::quorum::quorum_status_section;
use super::{NodeView, Query};

impl Query for ShowClusterRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ClusterReply, ApiError> {
        let committed = ctx.cluster.control.state();
        let (control, state) = (ctx.cluster.control.status(), ctx.cluster.state.status());
        let state_founder = committed.state_generation().map(|it| it.bootstrap_node);
        Ok(ClusterReply {
            groups: vec![
                raft_group_row(ctx, &control, control.bootstrap_node),
                raft_group_row(
                    ctx,
                    &state,
                    state_founder.filter(|_| state.log_generation != 0),
                ),
            ],
            quorum: quorum_status_section(ctx),
            survivals: forced_quorum_rows(ctx, &committed),
            candidates: superseded_config_rows(ctx, &committed),
            ..ClusterReply::default()
        })
    }
}

fn raft_group_row(
    ctx: &NodeView,
    status: &GroupStatus,
    bootstrap_node: Option<NodeId>,
) -> RaftGroup {
    RaftGroup {
        name: status.group.to_string(),
        leader: status.leader.map(|leader| ctx.identity.name(leader)),
        term: status.term,
        last_log_index: Some(status.last_log_index),
        applied_index: Some(status.applied_index),
        members: status.members.iter().map(raft_member_row).collect(),
        generation: (status.log_generation != 0).then_some(status.log_generation),
        founder: bootstrap_node.map(|id| ctx.identity.name(id)),
    }
}

fn forced_quorum_rows(ctx: &NodeView, committed: &ControlState) -> Vec<Survival> {
    let won = committed.forced_quorums().iter().map(|it| (it, false));
    let superseded = committed.superseded_forced_quorums().iter();
    let mut all: Vec<_> = won.chain(superseded.map(|it| (it, true))).collect();
    all.sort_by_key(|(it, _)| it.at_unix_ms);
    let rows = all.into_iter().map(|(it, gave_way)| Survival {
        generation: it.cluster_generation.generation,
        founder: ctx.identity.name(it.cluster_generation.bootstrap_node),
        reason: it.reason.to_string(),
        by: it.requested_by.clone(),
        at_unix_ms: it.at_unix_ms,
        revision: it.revision.0,
        gave_way,
    });
    rows.collect()
}

fn superseded_config_rows(ctx: &NodeView, committed: &ControlState) -> Vec<Candidate> {
    let mut candidates: Vec<_> = committed.candidates().iter().collect();
    // Sort by revision: by name, 10 would come before 9.
    candidates.sort_by_key(|(_, candidate)| (candidate.node, candidate.record.revision));
    let rows = candidates.into_iter().map(|(name, candidate)| Candidate {
        name: name.to_string(),
        revision: candidate.record.revision.0,
        author: candidate.record.author.clone(),
        at_unix_ms: candidate.record.at_unix_ms,
        held_by: ctx.identity.name(candidate.node),
        lineage: candidate.cluster_generation.to_string(),
        text_bytes: candidate.record.text.len().to_string(),
    });
    rows.collect()
}

fn raft_member_row(member: &MemberStatus) -> RaftMember {
    RaftMember {
        id: u32::from(member.id.0),
        name: member.name.to_string(),
        kind: member.kind.as_str().to_owned(),
        vote: member.role.as_str().to_owned(),
        last_heard_ms: member.last_seen_ago.map(millis),
        matched_index: member.match_index,
    }
}
