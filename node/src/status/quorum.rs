//! What an operator is told while nothing can be agreed on: why, and what to do about it.

use std::time::Duration;

use ha::survivor::{Policy, Verdict};
use proto::ops::QuorumView;
use raft::{Health, MemberKind, MemberStatus};
use types::{Name, NodeId};

use super::NodeView;
use crate::quorum::{AGREEMENT, View};

/// A witness that has said nothing for so long is silent.
const SILENCE: Duration = Duration::from_secs(3);

const MEND_DISKS: &str = "make room on that disk, or mend it: the group goes on by itself";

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
        "this node lacks what was agreed on while it was away, and {} knows of it and gives it no vote",
        ctx.site.name(knowing)
    )
}

/// The part of `show cluster`; a router of one node has none.
pub(crate) fn quorum_view(ctx: &NodeView) -> Option<QuorumView> {
    let view = ctx.survivor.borrow().clone()?;
    let lineage = ctx.cluster.control.lineage();
    let mut reasons: Vec<_> = storage_faults(ctx).into_iter().collect();
    reasons.extend(if lineage.frozen {
        let settling = "the other node went on as well and stands higher: this one gives way as \
                        soon as both have agreed on that";
        vec![settling.to_owned()]
    } else {
        view.doubts()
    });
    if ctx.cluster.control.status().contradicted {
        reasons.push(
            "another member leads with something else than what was agreed on here: one of the disks is \
             an older one, and its log says how to go on"
                .to_owned(),
        );
    }
    if lineage.frozen || view.stands_still() {
        reasons.push(recovery_advice(ctx, &view));
    }
    if lineage.no_room {
        reasons.push(
            "there is no room for the configurations that this node keeps of a lineage that \
             lost: drop candidates"
                .to_owned(),
        );
    } else if lineage.aside > 0 {
        reasons.push("configurations of a lineage that lost are being handed over".to_owned());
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
        return Some(format!("{why}; nothing was changed. Next: {MEND_DISKS}"));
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
        return MEND_DISKS.to_owned();
    }
    let peer = ctx.site.peer();
    let peer = peer.map_or_else(|| Name::from("the other node"), |peer| peer.name);
    if ctx.cluster.control.lineage().bereft_of.is_some() {
        return format!(
            "node {peer} has come back with an empty store, and this one was started since both last agreed on something: \
             unless an older disk was put into this node, 'tandem request cluster survive --force' here goes on with \
             what it has, and node {peer} joins it as a new member"
        );
    }
    let heard: Vec<_> = view.heard_on.iter().map(Name::as_str).collect();
    if heard.contains(&AGREEMENT) {
        // Links are no trouble then.
        return heard_in_vain(&peer, ctx.cluster.control.status().contradicted);
    }
    if let Some(odds) = peer_rejection(ctx).filter(|_| !heard.is_empty()) {
        return format!("node {peer} is heard, and the two agree on nothing: {odds}");
    }
    if !heard.is_empty() {
        return format!(
            "node {peer} is not off, it is heard on {}: mend what separates the nodes, 'tandem show \
             ha links' says where",
            heard.join(", ")
        );
    }
    if let Some(knowing) = ctx.cluster.control.knows_more() {
        return format!(
            "start node {peer} or mend the way to it: {}. Without that, 'tandem request cluster survive --force' goes on, and \
             what is missing becomes a candidate when node {peer} is back",
            describe_missing_entries(ctx, knowing)
        );
    }
    if let Some(witness) = silent_witness(ctx) {
        return format!(
            "start node {peer} and the witness ({witness}), or mend the way to them; if you know that both are off, \
             'tandem request cluster survive --force' goes on without them"
        );
    }
    let word = match view.verdict {
        Verdict::Frozen => "thaw",
        Verdict::Settled | Verdict::Waiting(_) | Verdict::Surviving => "survive",
    };
    format!(
        "start node {peer} or mend the way to it; if you know that it is off, 'tandem request \
         cluster {word}' goes on without it"
    )
}

/// What to do about a `peer` that is heard and agrees on nothing. The one that is `contradicted` knows why; its
/// leader only sees that nothing is taken.
fn heard_in_vain(peer: &Name, contradicted: bool) -> String {
    let older = "on the node that is to be right 'tandem request cluster survive --force', with the witness stopped if \
                 that node has a quorum with it, and what only the other one has is kept as a candidate";
    if contradicted {
        format!("one of the disks of node {peer} and this one is not the newest: {older}")
    } else {
        format!(
            "nodes that hear each other agree within seconds; if node {peer} and this one do not, 'tandem show ha' \
             on both says whether a disk is full or a group has ended, which is mended there; where 'tandem show \
             cluster' says that another member leads with something else, {older}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_takes_nothing_is_looked_at_before_anybody_goes_on_without_it() {
        let peer = Name::from("b");
        let of_leader = heard_in_vain(&peer, false);
        let look = of_leader.find("'tandem show ha' on both").unwrap();
        assert!(
            look < of_leader.find("survive --force").unwrap(),
            "{of_leader}"
        );
        let of_follower = heard_in_vain(&peer, true);
        assert!(
            of_follower.starts_with("one of the disks of node b"),
            "{of_follower}"
        );
    }
}
