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

use super::instance::Running;
use super::propose::Proposer;
use super::slot::InstanceSlot;
use crate::group::{Group, LogId, MemberId, voters_for_good};
use crate::network::{JoinReply, join};
use crate::peers::local::Local;

/// For a learner to catch up before the newcomer is told to ask again.
const CATCH_UP: Duration = Duration::from_secs(2);
/// For the leader to take a newcomer in: twice the above, and some time for the way.
pub(crate) const ADMISSION: Duration = Duration::from_secs(6);
/// For a question that takes no work.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_millis(300);

/// Takes `newcomer` in, if this member leads.
pub(crate) async fn admit<G: Group>(
    local: &Local,
    seat: &InstanceSlot<G>,
    running: &Running<G>,
    newcomer: MemberId,
) -> JoinReply {
    let raft = &running.raft;
    if !raft.is_leader() {
        return JoinReply::NotLeader;
    }
    if !local.roster.now().welcomes(newcomer.node) {
        tracing::debug!(group = %G::NAME, node = %newcomer.node, "group join refused: not a member");
        return JoinReply::NotYet;
    }
    let (Ok(_turn), Some(_entered)) = (seat.admission.try_lock(), running.gate.enter()) else {
        return JoinReply::NotYet;
    };
    if let Some(later) = running.lives(newcomer.node).into_iter().max()
        && later > newcomer.incarnation
    {
        local.note_rejection(newcomer.node, &later_life(later, newcomer));
        return JoinReply::LaterLife;
    }
    let id = newcomer.to_u64();
    if voters_for_good::<G>(&running.committed_membership()).contains(&id) {
        return JoinReply::Member;
    }
    // The newest members, agreed on or not: with older ones this change would undo another. Of two
    // sets the last, if an earlier change stopped half way: then this one completes it.
    let membership = running.newest_membership();
    let configs = membership.membership().get_joint_config();
    let voters = configs.last().cloned().unwrap_or_default();
    if !voters.contains(&running.id.to_u64()) {
        // A leader that is being removed takes nobody in.
        return JoinReply::NotYet;
    }
    let learned = tokio::time::timeout(CATCH_UP, catch_up(running, newcomer)).await;
    if !matches!(learned, Ok(true)) {
        return JoinReply::NotYet;
    }
    let voters = with_promoted(voters.into_iter(), newcomer);
    match tokio::time::timeout(CATCH_UP, raft.change_membership(voters, false)).await {
        Ok(Ok(_)) => {
            tracing::info!(group = %G::NAME, node = %newcomer.node, "member promoted to voter");
            JoinReply::Member
        }
        Ok(Err(_)) | Err(_) => JoinReply::NotYet,
    }
}

/// Makes `newcomer` a learner, and returns when it has acknowledged all that was applied here when it asked;
/// false if that cannot be.
///
/// The consensus library could wait as well, but takes a learner for ready that is only a few thousand entries
/// behind, even one that was never reached.
async fn catch_up<G: Group>(running: &Running<G>, newcomer: MemberId) -> bool {
    let Some(due) = make_learner(running, newcomer).await else {
        return false;
    };
    if newcomer == running.id {
        return true;
    }
    let mut metrics = running.raft.metrics();
    loop {
        match &metrics.borrow_watched().replication {
            // It leads no more.
            None => return false,
            Some(replication) => {
                let acknowledged = replication.get(&newcomer.to_u64());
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

/// Returns up to which index a learner has to know the log. Those that its node's earlier lives have left
/// behind are dropped.
async fn make_learner<G: Group>(running: &Running<G>, newcomer: MemberId) -> Option<u64> {
    let id = newcomer.to_u64();
    let newest = running.newest_membership();
    let members = newest.membership();
    let of_its_node = |id: &u64| MemberId::from_u64(*id).is_some_and(|it| it.node == newcomer.node);
    let others = members.non_write_voter_ids().filter(|other| *other != id);
    let left_behind: BTreeSet<u64> = others.filter(of_its_node).collect();
    if members.get_node(&id).is_some() && left_behind.is_empty() {
        let metrics = running.raft.metrics();
        let applied = metrics
            .borrow_watched()
            .last_applied
            .as_ref()
            .map(LogId::<G>::index);
        return applied;
    }
    let change = ChangeMembers::Batch(vec![
        ChangeMembers::RemoveNodes(left_behind),
        ChangeMembers::AddNodes([(id, ())].into_iter().collect()),
    ]);
    let changed = running.raft.change_membership(change, true).await.ok()?;
    Some(changed.log_id.index())
}

/// Of a machine that lost its disk, whose clock is behind, and whom nobody told when it started.
fn later_life(later: Incarnation, newcomer: MemberId) -> String {
    format!(
        "it started as incarnation {}, but incarnation {later} is already known: restart it \
         while it can reach this member, so that it gets a new incarnation number",
        newcomer.incarnation
    )
}

/// Asks for `running`'s member to be taken in, or does it here: one that leads without being a voter for
/// good was voted in by a leader that is gone and could not end what it had begun.
pub(crate) async fn ask_in<G: Group>(proposer: &Proposer<G>, running: &Running<G>) {
    if running.raft.is_leader() {
        admit(&proposer.local, &proposer.seat, running, running.id).await;
    } else {
        join::<G>(&proposer.clients(running), running.id, ADMISSION).await;
    }
}

/// The voters with `newcomer` in the place of its node's earlier life.
fn with_promoted(voters: impl Iterator<Item = u64>, newcomer: MemberId) -> BTreeSet<u64> {
    voters
        .filter(|voter| MemberId::from_u64(*voter).is_some_and(|id| id.node != newcomer.node))
        .chain([newcomer.to_u64()])
        .collect()
}

/// Begins a group with this member alone.
pub(crate) async fn found<G: Group>(running: &Running<G>) -> bool {
    let alone = BTreeSet::from([running.id.to_u64()]);
    running.raft.initialize(alone).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::NodeId;

    #[test]
    fn a_newcomer_takes_the_place_of_its_earlier_life() {
        let id = |node, incarnation| MemberId {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        };
        let voters = [id(1, 5), id(2, 7), id(3, 1)].map(MemberId::to_u64);
        assert_eq!(
            with_promoted(voters.into_iter(), id(1, 6)),
            BTreeSet::from([id(1, 6), id(2, 7), id(3, 1)].map(MemberId::to_u64))
        );
    }
}
