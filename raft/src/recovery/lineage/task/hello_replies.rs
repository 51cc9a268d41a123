//! Evaluates hello replies for competing lineages and store rollback.

use proto::raft::HelloReply;
use raft_state::yielding::Event;
use raft_state::{ControlLineage, Incarnation, Standing, SurvivalReason};
use tokio::sync::oneshot;
use types::{Name, NodeId};

use super::{End, LineageTask, Work};
use crate::group::{ControlGroup, LogId, MemberId};
use crate::network::speaks_of_control;
use crate::peers::local::{Local, Outdated};
use crate::plan::MemberKind;
use crate::recovery::lineage::ForceQuorum;

impl<'a> LineageTask<'a> {
    pub(super) fn heard(&mut self, answers: &[HelloReply], work: &Work<'a>) -> Option<End> {
        // A group that has stopped for good is no rival; one that has only paused says so again.
        let stopped = |answer: &HelloReply| !speaks_of_control(answer) && answer.control_formed;
        let local = &self.keeper.control.local;
        if answers
            .iter()
            .any(|answer| stopped(answer) && is_node(local, answer))
            && let Some(end) = self.tell(Event::Unopposed, work)
        {
            return Some(end);
        }
        for answer in answers {
            if formed_in(answer) == Some(self.lineage)
                && let Some(node) = node_of(answer)
            {
                // Whoever leads says up to where everything is on its disk. What it has and this one has not would mean
                // something else here if this one went on alone.
                if is_node(local, answer)
                    && let Some(index) = answer.control_held.min(self.running.applied())
                {
                    self.running.log.is_shared(index);
                }
                if is_node(local, answer)
                    && let Some(committed) = answer.control_committed
                {
                    self.correct_edition(committed);
                }
                self.met.insert(MemberId {
                    node,
                    incarnation: Incarnation(answer.control_member),
                });
            }
        }
        let mut answers = answers.to_vec();
        answers.retain(|answer| speaks_of_control(answer) || !answer.control_formed);
        let answers = answers.as_slice();
        let left = self
            .abandoned(answers)
            .or_else(|| self.left_behind(answers));
        if let Some(to) = left {
            return Some(End::Yield(to));
        }
        let mut each = answers.iter();
        let end = each
            .find_map(|answer| self.heard_one(answer, work))
            .or_else(|| self.about_to_join(answers));
        // Last: whoever has an older disk is told so before.
        let came_back = self.came_back_empty(answers);
        self.bereft_of = came_back.map(|(member, _)| member.node);
        end.or_else(|| {
            let (member, answer) = came_back?;
            self.outlasts(member, answer).map(End::Survive)
        })
    }

    /// Whatever this member was about to join, it has not begun: it may as well join another lineage. Of several
    /// all choose the same, or they would go from one to the other for ever.
    fn about_to_join(&self, answers: &[HelloReply]) -> Option<End> {
        if self.running.is_formed() {
            return None;
        }
        let local = &self.keeper.control.local;
        let mut heard = heard_of(local, answers);
        let may_join = |lineage| !local.has_been_beyond(lineage) && !local.has_left(lineage);
        heard.retain(|found| may_join(found.lineage));
        joins_instead(self.lineage, &heard).map(End::Adopt)
    }

    /// In a pair, the other node has come back with nothing: its old vote, without which nothing is agreed on here,
    /// will never be given again. Whatever was agreed on needed this node's as well, so all of it is here, and
    /// this node goes on with it; the other one joins it as a new member. (One that had agreed on more by itself does not ask:
    /// see `Local::has_been_beyond`.)
    ///
    /// That holds for whoever was there: it has met the old member in this reign. After a restart this disk may be an
    /// older one, and a person has to say that it is not.
    fn outlasts(&self, member: MemberId, answer: &HelloReply) -> Option<ForceQuorum> {
        self.met.contains(&member).then(|| ForceQuorum {
            reason: SurvivalReason::Evidence,
            by: format!("{}, which restarted with an empty store", answer.name),
            // Nobody waits for it.
            done: oneshot::channel().0,
        })
    }

    /// The other member of a pair as it was, if it has come back with nothing, and what it says now. Nobody knows of later
    /// changes of the members, and only the machine that is asked to take the new one in is meant, not a copy of it.
    fn came_back_empty<'b>(&self, answers: &'b [HelloReply]) -> Option<(MemberId, &'b HelloReply)> {
        let local = &self.keeper.control.local;
        if local.is_witness() || !self.running.is_formed() {
            return None;
        }
        let agreed = self.running.committed_membership();
        let newest = self.running.newest_membership();
        let configs = agreed.membership().get_joint_config();
        // Perhaps it was about to be taken in as a learner already.
        let is_settled = configs == newest.membership().get_joint_config();
        let [voters] = configs.as_slice() else {
            return None;
        };
        let mut others = voters.iter().filter_map(|id| MemberId::from_u64(*id));
        let other = others.find(|id| *id != self.running.id)?;
        let is_pair = voters.len() == 2 && voters.contains(&self.running.id.to_u64());
        let of_other = |answer: &&HelloReply| node_of(answer) == Some(other.node);
        let answer = answers.iter().find(of_other)?;
        let is_here = formed_in(answer).is_none_or(|lineage| lineage == self.lineage);
        // A member of the group lives as long as its store: a later one began with nothing.
        let lives = Incarnation(answer.control_member);
        let here = newest.log_id().as_ref().map(LogId::<ControlGroup>::index);
        let is_behind = answers.iter().any(|answer| {
            formed_in(answer) == Some(self.lineage) && answer.control_membership > here
        });
        let came_back = lives > other.incarnation && local.was_asked_by(other.node, lives);
        let is_so = is_pair && is_settled && is_here && !is_behind && came_back;
        is_so.then_some((other, answer))
    }

    fn heard_one(&mut self, answer: &HelloReply, work: &Work<'a>) -> Option<End> {
        let local = &self.keeper.control.local;
        let is_node = is_node(local, answer);
        let in_force = Incarnation(answer.life_in_force);
        // A member that began with this life has promised nothing before it.
        let knows_no_later = answer.control_formed && !local.has_not_seen(in_force);
        if is_node && (knows_no_later || self.has_begun()) {
            local.is_of_now();
        }
        let past = self.past(answer).filter(|_| is_node);
        if let Some(what) = past.or_else(|| self.lacks_members(answer)) {
            return Some(End::Past(what));
        }
        let Some(lineage) = formed_in(answer) else {
            return is_node.then(|| self.tell(Event::Unopposed, work)).flatten();
        };
        if !self.running.is_formed() {
            return None;
        }
        // A witness follows, so it only has something to say about a generation that is news here.
        if !is_node && lineage.generation <= self.lineage.generation {
            return None;
        }
        // Without a figure only the generation counts; of an equal one nothing follows then.
        let rival = lineage.generation == self.lineage.generation && lineage != self.lineage;
        if rival && answer.control_committed.is_none() {
            return None;
        }
        let standing = Standing {
            lineage,
            committed: answer.control_committed.unwrap_or_default(),
            name: Name::from(answer.name.as_str()),
        };
        self.tell(Event::Heard(standing), work)
    }

    /// What is of the past here, by the word of another node. A witness's does not count: it could give nothing
    /// back, and an operator may have to go on with what is here.
    fn past(&self, answer: &HelloReply) -> Option<Outdated> {
        let local = &self.keeper.control.local;
        let in_force = Incarnation(answer.life_in_force);
        if in_force > local.incarnation {
            return Some(Outdated::Life);
        }
        let same_lineage = formed_in(answer) == Some(self.lineage);
        let has_successor = Incarnation(answer.control_life) > self.running.id.incarnation;
        // As in `start`: two that agree need each other's votes, so that none can be given twice.
        let may_vote_twice =
            local.roster.now().members().len() > 2 || self.running.has_quorum_alone();
        // What was promised before a lineage was begun here, on this disk as it was, counts no more in it.
        let is_before = self.lineage.founder == local.me.id && in_force < self.lineage.life;
        let forgot = may_vote_twice && local.has_not_seen(in_force) && !is_before;
        let is_older = !self.has_begun() && (has_successor || forgot);
        (same_lineage && is_older).then_some(Outdated::Store)
    }

    /// Whoever agrees with itself alone has made every change of the members itself. Somebody who knows of a later
    /// one was there when this member's vote was no longer enough, and the store here is of before. A witness's
    /// word will do: what is here is kept aside, and an operator can go on with it.
    fn lacks_members(&self, answer: &HelloReply) -> Option<Outdated> {
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::OlderDiskBelieved) {
            return None;
        }
        let is_alone = !self.has_begun() && self.running.has_quorum_alone();
        if formed_in(answer) != Some(self.lineage) || !is_alone {
            return None;
        }
        let newest = self.running.newest_membership();
        let newest = newest.log_id().as_ref().map(LogId::<ControlGroup>::index);
        (answer.control_membership > newest).then_some(Outdated::Store)
    }

    /// A node that can come to no agreement in its lineage any more, because those it needs for it are in another
    /// one of this generation, has no figure to compare, and would wait for ever. It gives way to one that has
    /// a leader: that one needs nobody from here, so its members do not give way in their turn.
    fn left_behind(&self, answers: &[HelloReply]) -> Option<ControlLineage> {
        let local = &self.keeper.control.local;
        if local.is_witness() || !self.running.is_formed() || self.machine.standing().is_some() {
            return None;
        }
        let rival = |answer: &HelloReply| {
            formed_in(answer).filter(|lineage| {
                *lineage != self.lineage && lineage.generation == self.lineage.generation
            })
        };
        let may_join = |lineage: &ControlLineage| !local.has_left(*lineage);
        let gone = answers.iter().filter(|answer| rival(answer).is_some());
        let gone = gone.filter_map(node_of).collect();
        if self.running.has_quorum_without(&gone) {
            return None;
        }
        let leads = |answer: &&HelloReply| answer.control_committed.is_some();
        let leaders = answers.iter().filter(|answer| is_node(local, answer));
        leaders
            .filter(leads)
            .filter_map(rival)
            .filter(may_join)
            .max()
    }

    /// A witness never stands for itself: when every node is in another lineage that is not older, its
    /// own has nobody left, and it follows the best of them.
    fn abandoned(&self, answers: &[HelloReply]) -> Option<ControlLineage> {
        let local = &self.keeper.control.local;
        if !local.is_witness() {
            return None;
        }
        let elsewhere = |answer: &&HelloReply| is_node(local, answer);
        let lineages: Vec<_> = answers
            .iter()
            .filter(elsewhere)
            .filter_map(formed_in)
            .filter(|lineage| {
                *lineage != self.lineage && lineage.generation >= self.lineage.generation
            })
            .filter(|lineage| !local.has_left(*lineage))
            .collect();
        let view = local.roster.now();
        let nodes = view
            .members()
            .iter()
            .filter(|member| member.kind == MemberKind::Node);
        (lineages.len() == nodes.count())
            .then(|| lineages.into_iter().max())
            .flatten()
    }
}

fn is_node(local: &Local, answer: &HelloReply) -> bool {
    node_of(answer).is_some_and(|node| local.kind_of(node) == MemberKind::Node)
}

fn node_of(answer: &HelloReply) -> Option<NodeId> {
    u8::try_from(answer.node).ok().map(NodeId)
}

/// The lineage that the one who answers takes part in.
fn formed_in(answer: &HelloReply) -> Option<ControlLineage> {
    ControlLineage::from_wire(answer.control_lineage).filter(|_| answer.control_formed)
}

/// A lineage that somebody takes part in, as far as it recommends itself to whoever has to join one: a later
/// generation before an earlier one, and of one generation what a node holds before what only a witness has left, which
/// takes nobody in.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(in crate::recovery::lineage) struct Found {
    generation: u64,
    has_node: bool,
    pub(in crate::recovery::lineage) lineage: ControlLineage,
}

/// Of every answer, what its sender takes part in.
pub(in crate::recovery::lineage) fn heard_of(local: &Local, answers: &[HelloReply]) -> Vec<Found> {
    let found = |answer: &HelloReply| {
        formed_in(answer).map(|lineage| Found {
            generation: lineage.generation,
            has_node: is_node(local, answer),
            lineage,
        })
    };
    answers.iter().filter_map(found).collect()
}

/// The lineage that a member joins in the place of `own`, in which it has not begun, if it had better.
fn joins_instead(own: ControlLineage, heard: &[Found]) -> Option<ControlLineage> {
    let best = heard.iter().max()?;
    let here = heard.iter().filter(|found| found.lineage == own).max();
    (best.lineage != own && here.is_none_or(|here| best > here)).then_some(best.lineage)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(lineage: ControlLineage, has_node: bool) -> Found {
        Found {
            generation: lineage.generation,
            has_node,
            lineage,
        }
    }

    #[test]
    fn of_two_lineages_everybody_joins_the_same_and_stays_there() {
        let [first, second] = [1, 2].map(|founder| ControlLineage::first(NodeId(founder)));
        let later = first.next(NodeId(2), Incarnation(9));
        for heard in [[first, later], [later, first]] {
            let heard = heard.map(|lineage| found(lineage, true));
            assert_eq!(joins_instead(first, &heard), Some(later));
            assert_eq!(joins_instead(second, &heard), Some(later));
            assert_eq!(joins_instead(later, &heard), None);
        }
        let gone = joins_instead(later, &[found(first, true)]);
        assert_eq!(gone, Some(first), "it is gone");
        assert_eq!(joins_instead(later, &[]), None);
    }

    #[test]
    fn nobody_joins_a_witness_while_a_node_of_the_same_generation_is_there() {
        let [one, other] = [1, 2]
            .map(|founder| ControlLineage::first(NodeId(1)).next(NodeId(founder), Incarnation(9)));
        let heard = [found(other, false), found(one, true)];
        assert_eq!(joins_instead(other, &heard), Some(one));
        assert_eq!(joins_instead(one, &heard), None);
        let later = other.next(NodeId(2), Incarnation(9));
        let heard = [found(later, false), found(one, true)];
        assert_eq!(joins_instead(one, &heard), Some(later));
    }
}
