//! Explains a loss of quorum and how to recover from it.

use std::time::Duration;

use ha::quorum_policy::{QuorumDecision, QuorumLossPolicy};
use proto::ops::QuorumView;
use raft::{Health, MemberKind, MemberStatus};
use types::{Name, NodeId};

use super::NodeView;
use crate::quorum::{QuorumStatus, RAFT_CONNECTION_LABEL};

/// The witness is considered unreachable after this long without a message.
const WITNESS_UNREACHABLE_AFTER: Duration = Duration::from_secs(3);

const STORAGE_FAULT_ADVICE: &str =
    "free space on that disk, or repair it: the group then recovers automatically";

/// Whether the control group can commit proposals.
pub(crate) fn has_quorum(ctx: &NodeView) -> bool {
    let control = &ctx.cluster.control;
    control.status().health == Health::Ok && !control.cluster_generation().is_frozen
}

pub(crate) fn unreachable_witness(ctx: &NodeView) -> Option<Name> {
    let status = ctx.cluster.control.status();
    let mut members = status.members.into_iter();
    let is_silent = |member: &MemberStatus| {
        let ago = member.last_seen_ago;
        member.kind == MemberKind::Witness && ago.is_none_or(|ago| ago > WITNESS_UNREACHABLE_AFTER)
    };
    members.find(is_silent).map(|witness| witness.name)
}

/// Explains that `ahead_member` has a longer log and therefore refuses to vote for this node.
pub(crate) fn describe_missing_log_entries(ctx: &NodeView, ahead_member: NodeId) -> String {
    format!(
        "this node lacks entries committed while it was down, so {} refuses to vote for it",
        ctx.identity.name(ahead_member)
    )
}

/// The quorum section of `show cluster`; `None` on a single-node router.
pub(crate) fn quorum_status_section(ctx: &NodeView) -> Option<QuorumView> {
    let view = ctx.quorum.cloned()?;
    let cluster_generation = ctx.cluster.control.cluster_generation();
    let mut reasons: Vec<_> = storage_faults(ctx).into_iter().collect();
    reasons.extend(if cluster_generation.is_frozen {
        let settling = "the other node also forced a quorum and takes precedence: this node rejoins it once both have \
         confirmed that";
        vec![settling.to_owned()]
    } else {
        view.reasons_not_to_force_quorum()
    });
    if ctx.cluster.control.status().has_log_conflict {
        reasons.push(
            "the leader's log conflicts with entries committed here: one member runs on an older disk, and its \
             log gives the recovery steps"
                .to_owned(),
        );
    }
    if cluster_generation.is_frozen || view.is_stalled() {
        reasons.push(recovery_advice(ctx, &view));
    }
    if cluster_generation.is_candidate_config_list_full {
        reasons.push(
            "there is no room for the configurations of a superseded cluster generation: drop candidates"
                .to_owned(),
        );
    } else if cluster_generation.discarded_log_count > 0 {
        reasons.push(
            "configurations of a superseded cluster generation are being saved as candidates"
                .to_owned(),
        );
    }
    let state = if cluster_generation.is_frozen {
        "yielding"
    } else {
        view.verdict.as_str()
    };
    Some(QuorumView {
        without_quorum: match view.policy {
            QuorumLossPolicy::Witness => "witness",
            QuorumLossPolicy::Freeze => "freeze",
            QuorumLossPolicy::Survive { .. } => "survive",
        }
        .to_owned(),
        state: state.to_owned(),
        reasons,
    })
}

/// The reason why Raft requests between this node and its peer are rejected, if they are.
fn peer_raft_rejection_reason(ctx: &NodeView) -> Option<String> {
    let peer = ctx.identity.peer()?;
    let status = ctx.cluster.control.status();
    status.member(peer.id)?.rpc_rejection_reason.clone()
}

/// Describes the members whose storage faults prevent a quorum, if any.
fn storage_faults(ctx: &NodeView) -> Option<String> {
    let status = ctx.cluster.control.status();
    let troubled = status.members.iter().filter_map(|member| {
        let fault = member.reported_fault.as_ref()?;
        Some(format!("member {} cannot take part: {fault}", member.name))
    });
    let troubled: Vec<_> = troubled.collect();
    (status.health == Health::NoQuorum && !troubled.is_empty()).then(|| troubled.join("; "))
}

/// The error for a change that cannot be committed because the quorum is lost; `None` during an election, which is
/// worth waiting for.
pub(crate) fn quorum_error(ctx: &NodeView) -> Option<String> {
    if let Some(why) = storage_faults(ctx) {
        return Some(format!(
            "{why}; nothing was changed. Next: {STORAGE_FAULT_ADVICE}"
        ));
    }
    let view = ctx.quorum.cloned()?;
    if !view.is_stalled() || has_quorum(ctx) || ctx.cluster.control.cluster_generation().is_frozen {
        return None;
    }
    let mut why = vec!["the control group has no quorum".to_owned()];
    why.extend(view.reasons_not_to_force_quorum());
    let (why, advice) = (why.join("; "), recovery_advice(ctx, &view));
    Some(format!("{why}; nothing was changed. Next: {advice}"))
}

/// The advice for recovering a quorum; `None` until it has been lost for longer than an election takes. `show cluster`,
/// `show ha` and refused requests all use this text.
pub(crate) fn quorum_loss_advice(ctx: &NodeView) -> Option<String> {
    let view = ctx.quorum.cloned()?;
    view.is_stalled().then(|| recovery_advice(ctx, &view))
}

/// Advises the operator how to recover from the current loss of quorum.
fn recovery_advice(ctx: &NodeView, view: &QuorumStatus) -> String {
    if storage_faults(ctx).is_some() {
        return STORAGE_FAULT_ADVICE.to_owned();
    }
    let peer = ctx.identity.peer();
    let peer = peer.map_or_else(|| Name::from("the other node"), |peer| peer.name);
    let control = &ctx.cluster.control;
    if control
        .cluster_generation()
        .voter_with_empty_store
        .is_some()
    {
        return format!(
            "node {peer} has returned with an empty store, and this node has restarted since their last common \
             commit: unless this node was restored from an older disk, run 'tandem request cluster force-quorum \
             --force' here, and node {peer} joins as a new member"
        );
    }
    let received: Vec<_> = view
        .links_with_peer_contact
        .iter()
        .map(Name::as_str)
        .collect();
    if received.contains(&RAFT_CONNECTION_LABEL) {
        // Raft messages arrive, so the links are not the cause.
        return log_conflict_advice(&peer, control.status().has_log_conflict);
    }
    if let Some(rejection) = peer_raft_rejection_reason(ctx).filter(|_| !received.is_empty()) {
        return format!(
            "node {peer} is reachable, but Raft requests between the nodes are rejected: {rejection}"
        );
    }
    if !received.is_empty() {
        return format!(
            "node {peer} is still running and reachable on {}: repair the links between the nodes; see 'tandem \
             show ha links'",
            received.join(", ")
        );
    }
    if let Some(ahead_member) = control.member_with_newer_log() {
        return format!(
            "start node {peer} or restore connectivity to it: {}. Otherwise run 'tandem request cluster \
             force-quorum --force'; the missing configuration becomes a candidate when node {peer} returns",
            describe_missing_log_entries(ctx, ahead_member)
        );
    }
    if let Some(witness) = unreachable_witness(ctx) {
        return format!(
            "start node {peer} and the witness ({witness}), or restore connectivity to them; if you are sure that \
             both are down, run 'tandem request cluster force-quorum --force'"
        );
    }
    let command = match view.verdict {
        QuorumDecision::Frozen => "unfreeze",
        QuorumDecision::HasQuorum | QuorumDecision::Waiting(_) | QuorumDecision::Forcing => {
            "force-quorum"
        }
    };
    format!(
        "start node {peer} or restore connectivity to it; if you are sure that it is down, run 'tandem \
         request cluster {command}'"
    )
}

/// The recovery advice if `peer` is reachable but Raft commits nothing. Only the follower detects a log conflict
/// (`has_log_conflict`); the leader sees just rejected entries.
fn log_conflict_advice(peer: &Name, has_log_conflict: bool) -> String {
    let older = "run 'tandem request cluster force-quorum --force' on the node whose data you want to keep, with the \
     witness stopped if that node has a quorum with it; configurations that only the other node has \
     become candidates";
    if has_log_conflict {
        format!("node {peer} or this node runs on an older disk: {older}")
    } else {
        format!(
            "connected nodes regain a quorum within seconds; if node {peer} and this node do not, check 'tandem \
             show ha' on both for a full disk or a stopped group, and repair that; if 'tandem show cluster' \
             reports that the leader's log conflicts, {older}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_conflict_advice_on_the_leader_suggests_diagnosis_before_force_quorum() {
        let peer = Name::from("b");
        let of_leader = log_conflict_advice(&peer, false);
        let look = of_leader.find("'tandem show ha' on both").unwrap();
        assert!(
            look < of_leader.find("force-quorum --force").unwrap(),
            "{of_leader}"
        );
        let of_follower = log_conflict_advice(&peer, true);
        assert!(
            of_follower.starts_with("node b or this node runs on an older disk"),
            "{of_follower}"
        );
    }
}
