//! Explains a loss of quorum and how to recover from it.

use std::time::Duration;

use ha::survivor::{Policy, Verdict};
use proto::ops::QuorumView;
use raft::{Health, MemberKind, MemberStatus};
use types::{Name, NodeId};

use super::NodeView;
use crate::quorum::{RAFT_CONNECTION, View};

/// A witness that has said nothing for so long is silent.
const SILENCE: Duration = Duration::from_secs(3);

const STORAGE_ADVICE: &str =
    "free space on that disk, or repair it: the group then recovers automatically";

/// Whether the control group takes what is proposed.
pub(crate) fn has_quorum(ctx: &NodeView) -> bool {
    let control = &ctx.cluster.control;
    control.status().health == Health::Ok && !control.lineage().frozen
}

/// The witness, if there is one and nothing is heard of it: it and the other node may go on together.
pub(crate) fn silent_witness(ctx: &NodeView) -> Option<Name> {
    let status = ctx.cluster.control.status();
    let mut members = status.members.into_iter();
    let is_silent = |member: &MemberStatus| {
        member.kind == MemberKind::Witness && member.heard_ago.is_none_or(|ago| ago > SILENCE)
    };
    members.find(is_silent).map(|witness| witness.name)
}

/// What is wrong where `knowing` gives this node no vote.
pub(crate) fn describe_missing_entries(ctx: &NodeView, knowing: NodeId) -> String {
    format!(
        "this node lacks entries committed while it was down, so {} refuses to vote for it",
        ctx.site.name(knowing)
    )
}

/// The part of `show cluster`; a router of one node has none.
pub(crate) fn quorum_view(ctx: &NodeView) -> Option<QuorumView> {
    let view = ctx.survivor.borrow().clone()?;
    let lineage = ctx.cluster.control.lineage();
    let mut reasons: Vec<_> = storage_faults(ctx).into_iter().collect();
    reasons.extend(if lineage.frozen {
        let settling = "the other node also forced a quorum and takes precedence: this node rejoins it once both have \
         confirmed that";
        vec![settling.to_owned()]
    } else {
        view.doubts()
    });
    if ctx.cluster.control.status().contradicted {
        reasons.push(
            "the leader's log conflicts with entries committed here: one member runs on an older disk, and its \
             log gives the recovery steps"
                .to_owned(),
        );
    }
    if lineage.frozen || view.stands_still() {
        reasons.push(recovery_advice(ctx, &view));
    }
    if lineage.no_room {
        reasons.push(
            "there is no room for the configurations of a superseded cluster generation: drop candidates"
                .to_owned(),
        );
    } else if lineage.aside > 0 {
        reasons.push(
            "configurations of a superseded cluster generation are being saved as candidates"
                .to_owned(),
        );
    }
    let state = if lineage.frozen {
        "yielding"
    } else {
        view.verdict.as_str()
    };
    Some(QuorumView {
        without_quorum: match view.policy {
            Policy::Witness => "witness",
            Policy::Freeze => "freeze",
            Policy::Survive { .. } => "survive",
        }
        .to_owned(),
        state: state.to_owned(),
        reasons,
    })
}

/// Why the other node's members and this one's do not talk to each other.
fn peer_rejection(ctx: &NodeView) -> Option<String> {
    let peer = ctx.site.peer()?;
    let status = ctx.cluster.control.status();
    status.member(peer.id)?.odds.clone()
}

/// Whose disks keep the group from agreeing on anything, if they do.
fn storage_faults(ctx: &NodeView) -> Option<String> {
    let status = ctx.cluster.control.status();
    let troubled = status.members.iter().filter_map(|member| {
        let trouble = member.trouble.as_ref()?;
        Some(format!(
            "member {} cannot take part: {trouble}",
            member.name
        ))
    });
    let troubled: Vec<_> = troubled.collect();
    (status.health == Health::NoQuorum && !troubled.is_empty()).then(|| troubled.join("; "))
}

/// Why nothing is worth proposing, if it is known to be so. An election may end at any moment, and
/// is waited for.
pub(crate) fn quorum_error(ctx: &NodeView) -> Option<String> {
    if let Some(why) = storage_faults(ctx) {
        return Some(format!(
            "{why}; nothing was changed. Next: {STORAGE_ADVICE}"
        ));
    }
    let view = ctx.survivor.borrow().clone()?;
    if !view.stands_still() || has_quorum(ctx) || ctx.cluster.control.lineage().frozen {
        return None;
    }
    let mut why = vec!["the control group has no quorum".to_owned()];
    why.extend(view.doubts());
    let (why, way_on) = (why.join("; "), recovery_advice(ctx, &view));
    Some(format!("{why}; nothing was changed. Next: {way_on}"))
}

/// What an operator can do about the lack of a quorum, once it is known to be more than an election: the
/// one source of that sentence, for `show cluster`, `show ha` and what is refused.
pub(crate) fn advice_without_quorum(ctx: &NodeView) -> Option<String> {
    let view = ctx.survivor.borrow().clone()?;
    view.stands_still().then(|| recovery_advice(ctx, &view))
}

/// What an operator can do.
fn recovery_advice(ctx: &NodeView, view: &View) -> String {
    if storage_faults(ctx).is_some() {
        return STORAGE_ADVICE.to_owned();
    }
    let peer = ctx.site.peer();
    let peer = peer.map_or_else(|| Name::from("the other node"), |peer| peer.name);
    if ctx.cluster.control.lineage().bereft_of.is_some() {
        return format!(
            "node {peer} has returned with an empty store, and this node has restarted since their last common \
             commit: unless this node was restored from an older disk, run 'tandem request cluster force-quorum \
             --force' here, and node {peer} joins as a new member"
        );
    }
    let heard: Vec<_> = view.heard_on.iter().map(Name::as_str).collect();
    if heard.contains(&RAFT_CONNECTION) {
        // Links are no trouble then.
        return log_conflict_advice(&peer, ctx.cluster.control.status().contradicted);
    }
    if let Some(odds) = peer_rejection(ctx).filter(|_| !heard.is_empty()) {
        return format!(
            "node {peer} is reachable, but Raft requests between the nodes are rejected: {odds}"
        );
    }
    if !heard.is_empty() {
        return format!(
            "node {peer} is still running and reachable on {}: repair the links between the nodes; see 'tandem \
             show ha links'",
            heard.join(", ")
        );
    }
    if let Some(knowing) = ctx.cluster.control.knows_more() {
        return format!(
            "start node {peer} or restore connectivity to it: {}. Otherwise run 'tandem request cluster \
             force-quorum --force'; the missing configuration becomes a candidate when node {peer} returns",
            describe_missing_entries(ctx, knowing)
        );
    }
    if let Some(witness) = silent_witness(ctx) {
        return format!(
            "start node {peer} and the witness ({witness}), or restore connectivity to them; if you are sure that \
             both are down, run 'tandem request cluster force-quorum --force'"
        );
    }
    let word = match view.verdict {
        Verdict::Frozen => "unfreeze",
        Verdict::Settled | Verdict::Waiting(_) | Verdict::Surviving => "force-quorum",
    };
    format!(
        "start node {peer} or restore connectivity to it; if you are sure that it is down, run 'tandem \
         request cluster {word}'"
    )
}

/// What to do about a `peer` that is heard and agrees on nothing. The one that is `contradicted` knows why; its
/// leader only sees that nothing is taken.
fn log_conflict_advice(peer: &Name, contradicted: bool) -> String {
    let older = "run 'tandem request cluster force-quorum --force' on the node whose data you want to keep, with the \
     witness stopped if that node has a quorum with it; configurations that only the other node has \
     become candidates";
    if contradicted {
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
    fn a_peer_that_takes_nothing_is_looked_at_before_anybody_goes_on_without_it() {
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
