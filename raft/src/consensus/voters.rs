//! Initializes a group, adds learners and promotes them to voters.
//!
//! A node that has lost its log rejoins under a new member ID. The leader adds it as a learner and
//! waits for it to catch up. One membership change then promotes it and removes its previous
//! incarnation. So a forgotten vote is never cast twice, the number of voters stays the same, and
//! an unreachable member, such as a cloned machine, never becomes a voter.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use raft_state::Incarnation;

use super::instance::RaftInstance;
use super::propose::Proposer;
use super::slot::CurrentRaftInstance;
use crate::group::{Group, MemberId, voters_in_all_joint_configs};
use crate::network::{GroupJoinReply, request_group_join};

/// The timeout for a learner to catch up with the log, and separately for its promotion to voter. On expiry the joining
/// member must retry.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a group join request: twice `CATCH_UP_TIMEOUT`, plus network delay.
pub(crate) const GROUP_JOIN_TIMEOUT: Duration = Duration::from_secs(6);
/// The timeout of an RPC that the receiver can serve immediately, such as a hello request.
pub(crate) const QUICK_RPC_TIMEOUT: Duration = Duration::from_millis(300);

/// On the leader, adds `joiner` as a learner and promotes it to voter once it has caught up.
pub(crate) async fn admit_as_voter<G: Group>(
    slot: &CurrentRaftInstance<G>,
    running: &RaftInstance<G>,
    joiner: MemberId,
) -> GroupJoinReply {
    let (raft, local) = (&running.raft, &running.local);
    if !raft.is_leader() {
        return GroupJoinReply::NotLeader;
    }
    if !local.member_list.current().may_join(joiner.node) {
        tracing::debug!(group = %G::NAME, node = %joiner.node, "group join refused: not a member");
        return GroupJoinReply::RetryLater;
    }
    let lock = slot.membership_change_lock.try_lock();
    let (Ok(_lock), Some(_entered)) = (lock, running.proposal_gate.try_enter()) else {
        return GroupJoinReply::RetryLater;
    };
    if let Some(later) = running
        .incarnations_in_membership(joiner.node)
        .into_iter()
        .max()
        && later > joiner.incarnation
    {
        local.record_rpc_rejection(joiner.node, &stale_incarnation_message(later, joiner));
        return GroupJoinReply::StaleIncarnation;
    }
    let id = joiner.to_u64();
    if voters_in_all_joint_configs::<G>(&running.committed_membership()).contains(&id) {
        return GroupJoinReply::IsVoter;
    }
    running.leave_idle_mode().await;
    // Use the latest membership, committed or not; an older one would undo another change. If an interrupted change
    // left a joint configuration, use its second voter set, which completes that change.
    let membership = running.newest_membership();
    let configs = membership.membership().get_joint_config();
    let voters = configs.last().cloned().unwrap_or_default();
    if !voters.contains(&running.id.to_u64()) {
        // A leader that is being removed admits no members.
        return GroupJoinReply::RetryLater;
    }
    let learning = tokio::time::timeout(
        CATCH_UP_TIMEOUT,
        add_learner_and_await_catch_up(running, joiner),
    );
    if !matches!(learning.await, Ok(true)) {
        return GroupJoinReply::RetryLater;
    }
    let voters = voters_after_promotion(voters.into_iter(), joiner);
    match tokio::time::timeout(CATCH_UP_TIMEOUT, raft.change_membership(voters, false)).await {
        Ok(Ok(_)) => {
            tracing::info!(group = %G::NAME, node = %joiner.node, "member promoted to voter");
            GroupJoinReply::IsVoter
        }
        Ok(Err(_)) | Err(_) => GroupJoinReply::RetryLater,
    }
}

/// Adds `joiner` as a learner, and waits until it has acknowledged all entries applied at the time of its request.
/// Returns `false` on failure or loss of leadership.
///
/// openraft's own wait is not used, because it accepts a learner that is a few thousand entries behind, even one that
/// was never reached.
async fn add_learner_and_await_catch_up<G: Group>(
    running: &RaftInstance<G>,
    joiner: MemberId,
) -> bool {
    let Some(due) = add_learner(running, joiner).await else {
        return false;
    };
    if joiner == running.id {
        return true;
    }
    let mut metrics = running.raft.metrics();
    loop {
        match &metrics.borrow_watched().replication {
            // This member is no longer the leader.
            None => return false,
            Some(replication) => {
                let acknowledged = replication.get(&joiner.to_u64());
                let acknowledged = acknowledged.and_then(Option::as_ref);
                if acknowledged.is_some_and(|entry| entry.index() >= due) {
                    return true;
                }
            }
        }
        if metrics.changed().await.is_err() {
            return false;
        }
    }
}

/// Adds `joiner` as a learner, and removes learners that are other incarnations of its node. Returns the log index that
/// it must reach.
async fn add_learner<G: Group>(running: &RaftInstance<G>, joiner: MemberId) -> Option<u64> {
    let id = joiner.to_u64();
    let newest = running.newest_membership();
    let members = newest.membership();
    let of_its_node = |id: &u64| MemberId::from_u64(*id).is_some_and(|it| it.node == joiner.node);
    let others = members.non_write_voter_ids().filter(|other| *other != id);
    let stale_learners: BTreeSet<u64> = others.filter(of_its_node).collect();
    if members.get_node(&id).is_some() && stale_learners.is_empty() {
        return running.applied_index();
    }
    let change = ChangeMembers::Batch(vec![
        ChangeMembers::RemoveNodes(stale_learners),
        ChangeMembers::AddNodes([(id, ())].into_iter().collect()),
    ]);
    let changed = running.raft.change_membership(change, true).await.ok()?;
    Some(changed.log_id.index())
}

/// The rejection reason for a member whose incarnation is older than a known one. This happens if it lost its disk, its
/// clock is behind, and it reached no member at startup.
fn stale_incarnation_message(later: Incarnation, joiner: MemberId) -> String {
    format!(
        "it started as incarnation {}, but incarnation {later} is already known: restart it \
         while it can reach this member, so that it gets a new incarnation number",
        joiner.incarnation
    )
}

/// Requests that the local member becomes a voter. If it is the leader, it admits itself: that completes a membership
/// change which the previous leader left unfinished.
pub(crate) async fn request_promotion_to_voter<G: Group>(
    proposer: &Proposer<G>,
    running: &RaftInstance<G>,
) {
    if running.raft.is_leader() {
        admit_as_voter(&proposer.slot, running, running.id).await;
    } else {
        request_group_join::<G>(
            &proposer.client_factory(running),
            running.id,
            GROUP_JOIN_TIMEOUT,
        )
        .await;
    }
}

/// Returns `voters` with `joiner` in place of its node's earlier incarnation.
fn voters_after_promotion(voters: impl Iterator<Item = u64>, joiner: MemberId) -> BTreeSet<u64> {
    voters
        .filter(|voter| MemberId::from_u64(*voter).is_some_and(|id| id.node != joiner.node))
        .chain([joiner.to_u64()])
        .collect()
}

/// Initializes the group with this member as the only voter. Returns whether that succeeded.
pub(crate) async fn bootstrap_group<G: Group>(running: &RaftInstance<G>) -> bool {
    let alone = BTreeSet::from([running.id.to_u64()]);
    running.raft.initialize(alone).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::NodeId;

    #[test]
    fn promoted_member_replaces_its_previous_incarnation() {
        let id = |node, incarnation| MemberId {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        };
        let voters = [id(1, 5), id(2, 7), id(3, 1)].map(MemberId::to_u64);
        assert_eq!(
            voters_after_promotion(voters.into_iter(), id(1, 6)),
            BTreeSet::from([id(1, 6), id(2, 7), id(3, 1)].map(MemberId::to_u64))
        );
    }
}
