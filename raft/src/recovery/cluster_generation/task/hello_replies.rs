//! Evaluates hello replies for competing cluster generations and store rollback.

use proto::raft::HelloReply;
use raft_state::step_down::Event;
use raft_state::{ClusterGeneration, ForcedQuorumReason, GenerationRank, Incarnation};
use tokio::sync::oneshot;
use types::{Name, NodeId};

use super::{ClusterGenerationTask, GenerationEnd, PendingWakeups};
use crate::group::{ControlGroup, LogId, MemberId};
use crate::network::has_control_group_status;
use crate::peers::local::{LocalState, OutdatedStoreOrIncarnation};
use crate::plan::MemberKind;
use crate::recovery::cluster_generation::ForceQuorumRequest;

impl<'a> ClusterGenerationTask<'a> {
    pub(super) fn handle_hello_replies(
        &mut self,
        replies: &[HelloReply],
        work: &PendingWakeups<'a>,
    ) -> Option<GenerationEnd> {
        // A permanently stopped group does not compete. One that has only paused is reported again later.
        let stopped = |reply: &HelloReply| !has_control_group_status(reply) && reply.control_formed;
        let local = &self.supervisor.control.local;
        let is_stopped_node =
            |reply: &HelloReply| stopped(reply) && is_from_non_witness(local, reply);
        if replies.iter().any(is_stopped_node)
            && let Some(end) = self.handle_event(Event::PeerStoreEmpty, work)
        {
            return Some(end);
        }
        for reply in replies {
            if generation_of(reply) == Some(self.cluster_generation)
                && let Some(node) = sender_of(reply)
            {
                // The leader reports the index that it has synced. Use at most the applied index: if this node forced
                // quorum, later indexes would hold different entries.
                if is_from_non_witness(local, reply)
                    && let Some(index) = reply.control_held.min(self.running.applied_index())
                {
                    self.running.log.mark_replicated(index);
                }
                if is_from_non_witness(local, reply)
                    && let Some(committed) = reply.control_committed
                {
                    self.reset_member_list_if_ahead_of_log(committed);
                }
                self.seen_members.insert(MemberId {
                    node,
                    incarnation: Incarnation(reply.control_member),
                });
            }
        }
        let mut replies = replies.to_vec();
        replies.retain(|reply| has_control_group_status(reply) || !reply.control_formed);
        let replies = replies.as_slice();
        let step_down_to = self
            .generation_for_witness_to_follow(replies)
            .or_else(|| self.generation_to_join_if_voters_moved(replies));
        if let Some(to) = step_down_to {
            return Some(GenerationEnd::StepDown(to));
        }
        let mut each = replies.iter();
        let end = each
            .find_map(|reply| self.handle_hello_reply(reply, work))
            .or_else(|| self.join_generation_before_raft_init(replies));
        // Check this last, so that an outdated store is detected first.
        let restarted = self.find_peer_with_emptied_store(replies);
        self.lost_voter = restarted.map(|(member, _)| member.node);
        end.or_else(|| {
            let (member, reply) = restarted?;
            self.auto_force_quorum_request(member, reply)
                .map(GenerationEnd::ForceQuorum)
        })
    }

    /// While this member's control group is uninitialized, switches to a preferable cluster generation if `replies`
    /// report one. All members rank generations alike, or they could alternate forever.
    fn join_generation_before_raft_init(&self, replies: &[HelloReply]) -> Option<GenerationEnd> {
        if self.running.is_initialized() {
            return None;
        }
        let local = &self.supervisor.control.local;
        let mut reported = reported_generations(local, replies);
        let may_join =
            |it| !local.had_data_of_newer_generation(it) && !local.has_left_generation(it);
        reported.retain(|found| may_join(found.cluster_generation));
        preferred_reported_generation(self.cluster_generation, &reported)
            .map(GenerationEnd::SwitchGeneration)
    }

    /// Forces quorum automatically in a two-member cluster whose other node has restarted with an empty store. That
    /// node's old vote is lost, and every commit needed this node's vote, so all data is here. The other node rejoins
    /// as a new member, unless it had committed alone (see `LocalState::had_data_of_newer_generation`).
    ///
    /// This applies only if this task has seen the old member. After a restart the local store could itself be a
    /// restored one, so an operator must decide.
    fn auto_force_quorum_request(
        &self,
        member: MemberId,
        reply: &HelloReply,
    ) -> Option<ForceQuorumRequest> {
        let was_seen = self.seen_members.contains(&member);
        was_seen.then(|| ForceQuorumRequest {
            reason: ForcedQuorumReason::Automatic,
            requested_by: format!("{}, which restarted with an empty store", reply.name),
            // No caller waits for the result.
            reply: oneshot::channel().0,
        })
    }

    /// The old ID and the hello reply of the other voter of a two-member cluster, if it has restarted with an empty
    /// store. Requires that no member knows a later membership, and that the new incarnation sent its join request to
    /// this machine rather than to a clone.
    fn find_peer_with_emptied_store<'b>(
        &self,
        replies: &'b [HelloReply],
    ) -> Option<(MemberId, &'b HelloReply)> {
        let local = &self.supervisor.control.local;
        if local.is_witness() || !self.running.is_initialized() {
            return None;
        }
        let committed = self.running.committed_membership();
        let newest = self.running.newest_membership();
        let configs = committed.membership().get_joint_config();
        // Compare only the voters: the new incarnation may already be a learner.
        let is_settled = configs == newest.membership().get_joint_config();
        let [voters] = configs.as_slice() else {
            return None;
        };
        let mut others = voters.iter().filter_map(|id| MemberId::from_u64(*id));
        let other = others.find(|id| *id != self.running.id)?;
        let is_pair = voters.len() == 2 && voters.contains(&self.running.id.to_u64());
        let of_other = |reply: &&HelloReply| sender_of(reply) == Some(other.node);
        let reply = replies.iter().find(of_other)?;
        let is_same_generation =
            generation_of(reply).is_none_or(|it| it == self.cluster_generation);
        // A control group member ID lasts as long as its store, so a later one means a new, empty store.
        let incarnation = Incarnation(reply.control_member);
        let local_index = newest.log_id().as_ref().map(LogId::<ControlGroup>::index);
        let is_behind = replies.iter().any(|reply| {
            generation_of(reply) == Some(self.cluster_generation)
                && reply.control_membership > local_index
        });
        let has_restarted = incarnation > other.incarnation
            && local.last_join_request_was_from(other.node, incarnation);
        let is_confirmed =
            is_pair && is_settled && is_same_generation && !is_behind && has_restarted;
        is_confirmed.then_some((other, reply))
    }

    fn handle_hello_reply(
        &mut self,
        reply: &HelloReply,
        work: &PendingWakeups<'a>,
    ) -> Option<GenerationEnd> {
        let local = &self.supervisor.control.local;
        let is_node = is_from_non_witness(local, reply);
        let last_active = Incarnation(reply.life_in_force);
        // A store initialized by this incarnation has no earlier votes that it could have lost.
        let knows_no_later = reply.control_formed && !local.store_predates_incarnation(last_active);
        if is_node && (knows_no_later || self.store_created_by_this_process()) {
            local.complete_store_rollback_check();
        }
        let outdated = self.detect_outdated_local_state(reply).filter(|_| is_node);
        if let Some(what) = outdated.or_else(|| self.detect_missed_membership_change(reply)) {
            return Some(GenerationEnd::Outdated(what));
        }
        let Some(cluster_generation) = generation_of(reply) else {
            return is_node
                .then(|| self.handle_event(Event::PeerStoreEmpty, work))
                .flatten();
        };
        if !self.running.is_initialized() {
            return None;
        }
        // A witness only follows, so its reply matters only if it reports a later generation.
        if !is_node && cluster_generation.generation <= self.cluster_generation.generation {
            return None;
        }
        // Without a commit index only the generation numbers can be compared, which decides nothing if they are equal.
        let rival = cluster_generation.generation == self.cluster_generation.generation
            && cluster_generation != self.cluster_generation;
        if rival && reply.control_committed.is_none() {
            return None;
        }
        let rank = GenerationRank {
            cluster_generation,
            commit_index: reply.control_committed.unwrap_or_default(),
            name: Name::from(reply.name.as_str()),
        };
        self.handle_event(Event::PeerRank(rank), work)
    }

    /// Checks whether another node's `reply` shows that the local store or incarnation is outdated, and returns which.
    /// Do not pass a witness's reply: a witness cannot restore data, and an operator may need the local copy.
    fn detect_outdated_local_state(
        &self,
        reply: &HelloReply,
    ) -> Option<OutdatedStoreOrIncarnation> {
        let local = &self.supervisor.control.local;
        let last_active = Incarnation(reply.life_in_force);
        if last_active > local.incarnation {
            return Some(OutdatedStoreOrIncarnation::Incarnation);
        }
        let same_generation = generation_of(reply) == Some(self.cluster_generation);
        let has_successor = Incarnation(reply.control_life) > self.running.id.incarnation;
        // As in `start`: two voters need each other's votes, so neither can vote twice.
        let may_vote_twice =
            local.member_list.current().members().len() > 2 || self.running.has_quorum_alone();
        // Votes from before this node forced quorum do not matter in the generation that it started.
        let is_before = self.cluster_generation.bootstrap_node == local.member.id
            && last_active < self.cluster_generation.incarnation;
        let forgot = may_vote_twice && local.store_predates_incarnation(last_active) && !is_before;
        let is_older = !self.store_created_by_this_process() && (has_successor || forgot);
        (same_generation && is_older).then_some(OutdatedStoreOrIncarnation::Store)
    }

    /// Detects a restored store on a sole voter. A sole voter makes every membership change itself, so a later
    /// membership at another member proves that the store is outdated. A witness's reply is enough, because the data is
    /// quarantined and an operator can restore it.
    fn detect_missed_membership_change(
        &self,
        reply: &HelloReply,
    ) -> Option<OutdatedStoreOrIncarnation> {
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::RestoredStoreTrusted) {
            return None;
        }
        let is_alone = !self.store_created_by_this_process() && self.running.has_quorum_alone();
        if generation_of(reply) != Some(self.cluster_generation) || !is_alone {
            return None;
        }
        let newest = self.running.newest_membership();
        let newest = newest.log_id().as_ref().map(LogId::<ControlGroup>::index);
        (reply.control_membership > newest).then_some(OutdatedStoreOrIncarnation::Store)
    }

    /// The competing cluster generation (same number, different log) to join, if the voters that this node needs for a
    /// quorum have moved there.
    ///
    /// Without a quorum, this node has no commit index with which to rank the two logs, and would wait forever. It
    /// joins only a generation that has a leader, because the members of such a generation never give up their log for
    /// this node's.
    fn generation_to_join_if_voters_moved(
        &self,
        replies: &[HelloReply],
    ) -> Option<ClusterGeneration> {
        let local = &self.supervisor.control.local;
        if local.is_witness()
            || !self.running.is_initialized()
            || self.step_down_machine.generation_rank().is_some()
        {
            return None;
        }
        let own = self.cluster_generation;
        let rival = |reply: &HelloReply| {
            generation_of(reply).filter(|other| *other != own && other.generation == own.generation)
        };
        let may_join = |other: &ClusterGeneration| !local.has_left_generation(*other);
        let gone = replies.iter().filter(|reply| rival(reply).is_some());
        let gone = gone.filter_map(sender_of).collect();
        if self.running.has_quorum_without(&gone) {
            return None;
        }
        let leads = |reply: &&HelloReply| reply.control_committed.is_some();
        let leaders = replies
            .iter()
            .filter(|reply| is_from_non_witness(local, reply));
        let rivals = leaders.filter(leads).filter_map(rival);
        rivals.filter(may_join).max()
    }

    /// On a witness, the preferred cluster generation to join, once every node has moved to a generation that differs
    /// from the witness's and is not older. A witness cannot continue a generation alone.
    fn generation_for_witness_to_follow(
        &self,
        replies: &[HelloReply],
    ) -> Option<ClusterGeneration> {
        let local = &self.supervisor.control.local;
        if !local.is_witness() {
            return None;
        }
        let own = self.cluster_generation;
        let of_nodes = replies
            .iter()
            .filter(|reply| is_from_non_witness(local, reply));
        let generations: Vec<_> = of_nodes
            .filter_map(generation_of)
            .filter(|other| *other != own && other.generation >= own.generation)
            .filter(|other| !local.has_left_generation(*other))
            .collect();
        let all_moved = generations.len() == local.member_list.current().nodes().count();
        generations.into_iter().max().filter(|_| all_moved)
    }
}

fn is_from_non_witness(local: &LocalState, reply: &HelloReply) -> bool {
    sender_of(reply).is_some_and(|node| local.kind_of(node) == MemberKind::Node)
}

fn sender_of(reply: &HelloReply) -> Option<NodeId> {
    u8::try_from(reply.node).ok().map(NodeId)
}

/// The cluster generation of the sender of `reply`, if its control group is initialized.
fn generation_of(reply: &HelloReply) -> Option<ClusterGeneration> {
    ClusterGeneration::from_wire(reply.control_lineage).filter(|_| reply.control_formed)
}

/// A cluster generation reported by another member, ordered by preference for joining. A later generation ranks first.
/// With equal numbers, one held by a node ranks above one held only by a witness, which cannot admit members.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(in crate::recovery::cluster_generation) struct ReportedGeneration {
    generation: u64,
    has_node: bool,
    pub(in crate::recovery::cluster_generation) cluster_generation: ClusterGeneration,
}

/// The cluster generation of each member in `replies` whose control group is initialized.
pub(in crate::recovery::cluster_generation) fn reported_generations(
    local: &LocalState,
    replies: &[HelloReply],
) -> Vec<ReportedGeneration> {
    let found = |reply: &HelloReply| {
        generation_of(reply).map(|cluster_generation| ReportedGeneration {
            generation: cluster_generation.generation,
            has_node: is_from_non_witness(local, reply),
            cluster_generation,
        })
    };
    replies.iter().filter_map(found).collect()
}

/// The best `reported` cluster generation, if an uninitialized member should join it instead of `own`.
fn preferred_reported_generation(
    own: ClusterGeneration,
    reported: &[ReportedGeneration],
) -> Option<ClusterGeneration> {
    let best = reported.iter().max()?;
    let is_own = |found: &&ReportedGeneration| found.cluster_generation == own;
    let current = reported.iter().filter(is_own).max();
    (best.cluster_generation != own && current.is_none_or(|current| best > current))
        .then_some(best.cluster_generation)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported_generation(
        cluster_generation: ClusterGeneration,
        has_node: bool,
    ) -> ReportedGeneration {
        ReportedGeneration {
            generation: cluster_generation.generation,
            has_node,
            cluster_generation,
        }
    }

    #[test]
    fn members_agree_on_which_of_two_competing_cluster_generations_to_join() {
        let [first, second] =
            [1, 2].map(|bootstrap_node| ClusterGeneration::first(NodeId(bootstrap_node)));
        let later = first.next(NodeId(2), Incarnation(9));
        for reported in [[first, later], [later, first]] {
            let reported =
                reported.map(|cluster_generation| reported_generation(cluster_generation, true));
            assert_eq!(preferred_reported_generation(first, &reported), Some(later));
            assert_eq!(
                preferred_reported_generation(second, &reported),
                Some(later)
            );
            assert_eq!(preferred_reported_generation(later, &reported), None);
        }
        let gone = preferred_reported_generation(later, &[reported_generation(first, true)]);
        assert_eq!(gone, Some(first), "no member reports the later generation");
        assert_eq!(preferred_reported_generation(later, &[]), None);
    }

    #[test]
    fn generation_held_by_a_node_is_preferred_to_an_equal_one_held_by_a_witness() {
        let [one, other] = [1, 2].map(|bootstrap_node| {
            ClusterGeneration::first(NodeId(1)).next(NodeId(bootstrap_node), Incarnation(9))
        });
        let reported = [
            reported_generation(other, false),
            reported_generation(one, true),
        ];
        assert_eq!(preferred_reported_generation(other, &reported), Some(one));
        assert_eq!(preferred_reported_generation(one, &reported), None);
        let later = other.next(NodeId(2), Incarnation(9));
        let reported = [
            reported_generation(later, false),
            reported_generation(one, true),
        ];
        assert_eq!(preferred_reported_generation(one, &reported), Some(later));
    }
}
