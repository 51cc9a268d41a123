//! What an operator is told while nothing can be agreed on: why, and what to do about it.

use std::time::Duration;

use ha::survivor::{Doubt, Policy, Verdict};
use proto::ops::QuorumView;
use raft::{Health, MemberKind, MemberStatus};
use types::{Name, NodeId};

use crate::api::Desk;
use crate::quorum::{AGREEMENT, View};

/// A witness that has said nothing for so long is silent.
const SILENCE: Duration = Duration::from_secs(3);

const MEND_DISKS: &str = "make room on that disk, or mend it: the group goes on by itself";

impl Desk {
    /// Whether the control group takes what is proposed.
    pub(crate) fn has_quorum(&self) -> bool {
        let control = &self.cluster.control;
        control.status().health == Health::Ok && !control.lineage().frozen
    }

    /// The witness, if there is one and nothing is heard of it: it and the other node may go on together.
    pub(crate) fn silent_witness(&self) -> Option<Name> {
        let status = self.cluster.control.status();
        let mut members = status.members.into_iter();
        let is_silent = |member: &MemberStatus| {
            member.kind == MemberKind::Witness && member.heard_ago.is_none_or(|ago| ago > SILENCE)
        };
        members.find(is_silent).map(|witness| witness.name)
    }

    /// What is wrong where `knowing` gives this node no vote.
    pub(crate) fn lacks(&self, knowing: NodeId) -> String {
        format!(
            "this node lacks what was agreed on while it was away, and {} knows of it and gives it no vote",
            self.site.name(knowing)
        )
    }

    /// The part of `show cluster`; a router of one node has none.
    pub(crate) fn quorum(&self) -> Option<QuorumView> {
        let view = self.survivor.borrow().clone()?;
        let lineage = self.cluster.control.lineage();
        let mut reasons: Vec<_> = self.disks_in_the_way().into_iter().collect();
        reasons.extend(if lineage.frozen {
            let settling = "the other node went on as well and stands higher: this one gives way as \
                            soon as both have agreed on that";
            vec![settling.to_owned()]
        } else {
            view.doubts()
        });
        if self.cluster.control.status().contradicted {
            reasons.push(
                "another member leads with something else than what was agreed on here: one of the disks is \
                 an older one, and its log says how to go on"
                    .to_owned(),
            );
        }
        if lineage.frozen || view.stands_still() {
            reasons.push(self.way_on(&view));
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
    fn odds_with_peer(&self) -> Option<String> {
        let peer = self.site.peer()?;
        let status = self.cluster.control.status();
        status.member(peer.id)?.odds.clone()
    }

    /// Whose disks keep the group from agreeing on anything, if they do.
    fn disks_in_the_way(&self) -> Option<String> {
        let status = self.cluster.control.status();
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
    pub(crate) fn standstill(&self) -> Option<String> {
        if let Some(why) = self.disks_in_the_way() {
            return Some(format!("{why}; nothing was changed. Next: {MEND_DISKS}"));
        }
        let view = self.survivor.borrow().clone()?;
        if !view.stands_still() || self.has_quorum() || self.cluster.control.lineage().frozen {
            return None;
        }
        let mut why = vec!["the control group has no quorum".to_owned()];
        why.extend(view.doubts());
        let (why, way_on) = (why.join("; "), self.way_on(&view));
        Some(format!("{why}; nothing was changed. Next: {way_on}"))
    }

    /// What an operator can do about the lack of a quorum, once it is known to be more than an election: the
    /// one source of that sentence, for `show cluster`, `show ha` and what is refused.
    pub(crate) fn way_on_without_quorum(&self) -> Option<String> {
        let view = self.survivor.borrow().clone()?;
        view.stands_still().then(|| self.way_on(&view))
    }

    /// What an operator can do.
    fn way_on(&self, view: &View) -> String {
        if self.disks_in_the_way().is_some() {
            return MEND_DISKS.to_owned();
        }
        let peer = self.site.peer();
        let peer = peer.map_or_else(|| Name::from("the other node"), |peer| peer.name);
        if self.cluster.control.lineage().bereft_of.is_some() {
            return format!(
                "node {peer} has come back with an empty store, and this one was started since both last agreed on something: \
                 unless an older disk was put into this node, 'tandem request cluster survive --force' here goes on with \
                 what it has, and node {peer} joins it as a new member"
            );
        }
        let heard: Vec<_> = view.heard_on.iter().map(Name::as_str).collect();
        if heard.contains(&AGREEMENT) {
            // Links are no trouble then.
            return heard_in_vain(&peer, self.cluster.control.status().contradicted);
        }
        if let Some(odds) = self.odds_with_peer().filter(|_| !heard.is_empty()) {
            return format!("node {peer} is heard, and the two agree on nothing: {odds}");
        }
        if !heard.is_empty() {
            return format!(
                "node {peer} is not off, it is heard on {}: mend what separates the nodes, 'tandem show \
                 ha links' says where",
                heard.join(", ")
            );
        }
        if let Some(knowing) = self.cluster.control.knows_more() {
            return format!(
                "start node {peer} or mend the way to it: {}. Without that, 'tandem request cluster survive --force' goes on, and \
                 what is missing becomes a candidate when node {peer} is back",
                self.lacks(knowing)
            );
        }
        if let Some(witness) = self.silent_witness() {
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

impl View {
    /// Why this node does not go on by itself.
    fn doubts(&self) -> Vec<String> {
        match &self.verdict {
            Verdict::Waiting(doubts) => doubts.iter().map(ToString::to_string).collect(),
            Verdict::Settled | Verdict::Frozen | Verdict::Surviving => Vec::new(),
        }
    }

    /// Whether the lack of a quorum is more than an election.
    pub(crate) fn stands_still(&self) -> bool {
        match &self.verdict {
            Verdict::Frozen => true,
            Verdict::Waiting(doubts) => !doubts
                .iter()
                .any(|doubt| matches!(doubt, Doubt::Election { .. })),
            Verdict::Settled | Verdict::Surviving => false,
        }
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
