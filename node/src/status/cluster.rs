//! `show cluster`.

use proto::ops::{Candidate, ClusterReply, RaftGroup, RaftMember, Survival};
use raft::{GroupStatus, MemberKind, MemberStatus};
use raft_state::ControlState;
use types::NodeId;

use super::NodeView;
use super::quorum::quorum_view;
use crate::process::format::millis;

pub(crate) fn answer_cluster(ctx: &NodeView) -> ClusterReply {
    let agreed = ctx.cluster.control.state();
    let (control, state) = (ctx.cluster.control.status(), ctx.cluster.state.status());
    let state_founder = agreed.lineage().map(|lineage| lineage.founder);
    ClusterReply {
        groups: vec![
            raft_group(ctx, &control, control.founder),
            raft_group(ctx, &state, state_founder.filter(|_| state.generation != 0)),
        ],
        quorum: quorum_view(ctx),
        survivals: survivals(ctx, &agreed),
        candidates: candidates(ctx, &agreed),
        ..ClusterReply::default()
    }
}

fn raft_group(ctx: &NodeView, status: &GroupStatus, founder: Option<NodeId>) -> RaftGroup {
    RaftGroup {
        name: status.group.to_string(),
        leader: status.leader.map(|leader| ctx.site.name(leader)),
        term: status.term,
        last_log_index: Some(status.last_log),
        applied_index: Some(status.applied),
        members: status.members.iter().map(member).collect(),
        generation: (status.generation != 0).then_some(status.generation),
        founder: founder.map(|founder| ctx.site.name(founder)),
    }
}

fn survivals(ctx: &NodeView, agreed: &ControlState) -> Vec<Survival> {
    let mark = |gave_way| move |survival| (survival, gave_way);
    let won = agreed.survivals().iter().map(mark(false));
    let mut survivals: Vec<_> = won
        .chain(agreed.given_way().iter().map(mark(true)))
        .collect();
    survivals.sort_by_key(|(survival, _)| survival.at_unix_ms);
    survivals
        .into_iter()
        .map(|(survival, gave_way)| Survival {
            generation: survival.lineage.generation,
            founder: ctx.site.name(survival.lineage.founder),
            reason: survival.reason.to_string(),
            by: survival.by.clone(),
            at_unix_ms: survival.at_unix_ms,
            revision: survival.revision.0,
            gave_way,
        })
        .collect()
}

fn candidates(ctx: &NodeView, agreed: &ControlState) -> Vec<Candidate> {
    let mut candidates: Vec<_> = agreed.candidates().iter().collect();
    // By name 10 would come before 9.
    candidates.sort_by_key(|(_, candidate)| (candidate.node, candidate.record.revision));
    candidates
        .into_iter()
        .map(|(name, candidate)| Candidate {
            name: name.to_string(),
            revision: candidate.record.revision.0,
            author: candidate.record.author.clone(),
            at_unix_ms: candidate.record.at_unix_ms,
            held_by: ctx.site.name(candidate.node),
            lineage: candidate.lineage.to_string(),
            text_bytes: candidate.record.text.len().to_string(),
        })
        .collect()
}

fn member(member: &MemberStatus) -> RaftMember {
    RaftMember {
        id: u32::from(member.id.0),
        name: member.name.to_string(),
        kind: match member.kind {
            MemberKind::Node => "node",
            MemberKind::Witness => "witness",
        }
        .to_owned(),
        vote: member.role.word().to_owned(),
        last_heard_ms: member.heard_ago.map(millis),
        matched_index: member.matched,
    }
}
