//! Removes a leaving member: first from both groups, then from the member list.
//!
//! An unlisted member is rejected, so a group that still contained it would lose its vote permanently. Only the group's
//! leader or an up-to-date voter can therefore confirm that the member has left a group.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use raft_state::{ClusterMembers, ControlCommand, MembersCommand, MembershipState};
use types::{MemberKind, NodeId};

use super::update::propose_members_command;
use crate::consensus::health::Health;
use crate::consensus::instance::RaftInstance;
use crate::consensus::slot::CurrentRaftInstance;
use crate::group::{Group, InMemoryStateGroup, MemberId};
use crate::handle::{ControlGroupHandle, StateGroupHandle};
use crate::peers::local::LocalState;

const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Removes leaving members from each group that this member leads, and from the member list once they are out of both.
pub async fn remove_leaving_members(control: &ControlGroupHandle, state: &StateGroupHandle) {
    let committed = control.state();
    let control_group = control.slot.running_instance();
    if control_group.is_some_and(|running| has_current_committed_state(&control.slot, &running)) {
        for node in nodes_not_in_member_list(&state.slot, committed.members()) {
            remove_from_group(&state.slot, node).await;
        }
    }
    let leaving = committed.members().iter();
    let leaving = leaving.filter(|record| record.membership_state == MembershipState::Leaving);
    for record in leaving {
        let out_of_state = remove_from_group(&state.slot, record.id).await;
        let is_local = record.id == control.local.member.id;
        // State group first: a leaving state group leader must remove itself, and learns of its removal only through
        // the control group.
        let may_leave_control = out_of_state || is_local && !is_leader(&state.slot);
        let out_of_control = may_leave_control && remove_from_group(&control.slot, record.id).await;
        if !(out_of_control && out_of_state && is_leader(&control.slot)) || is_local {
            continue;
        }
        let command = MembersCommand::RemoveMember { id: record.id };
        match propose_members_command(control, command).await {
            Ok(_) => {
                tracing::info!(node = %record.id, name = %record.name, "a member was removed");
            }
            Err(failure) => tracing::debug!(%failure, "cannot remove the member yet"),
        }
    }
}

/// On the control group's leader, releases the NAT port blocks of removed nodes. Otherwise each removal would shrink
/// the port pool.
pub async fn release_removed_nodes_nat_ports(control: &ControlGroupHandle) {
    if !is_leader(&control.slot) {
        return;
    }
    for node in control.state().removed_nodes_owning_port_blocks() {
        let command = ControlCommand::ReleasePortBlocks { node };
        match control.propose(command).await {
            Ok(_) => tracing::info!(%node, "released the port blocks of a removed node"),
            Err(error) => tracing::debug!(%node, %error, "cannot release the port blocks yet"),
        }
    }
}

fn is_leader<G: Group>(slot: &CurrentRaftInstance<G>) -> bool {
    let running = slot.running_instance();
    running.is_some_and(|running| running.raft.is_leader())
}

/// The nodes that are in the state group's Raft membership but not in the member list. This happens if a node was
/// removed from the list based on an outdated view of that membership.
fn nodes_not_in_member_list(
    slot: &CurrentRaftInstance<InMemoryStateGroup>,
    members: &ClusterMembers,
) -> BTreeSet<NodeId> {
    let running = slot.running_instance().filter(|_| !members.is_empty());
    let newest = running.map(|running| running.newest_membership());
    let ids = newest.iter().flat_map(|it| it.membership().nodes());
    let nodes = ids.filter_map(|(id, ())| MemberId::from_u64(*id));
    let nodes = nodes.map(|id| id.node);
    nodes.filter(|node| members.get(*node).is_none()).collect()
}

/// Whether this member has the group's current committed state: it is the leader, or a caught-up voter in contact with
/// the leader.
fn has_current_committed_state<G: Group>(
    slot: &CurrentRaftInstance<G>,
    running: &RaftInstance<G>,
) -> bool {
    let local = &running.local;
    if running.raft.is_leader() {
        return true;
    }
    // A joining member has no membership yet, and an isolated member has an outdated one.
    let timeout = local.timing.for_group(G::NAME).election_max * 2;
    let has_leader = slot.health(local.clock.now(), timeout) == Health::Ok;
    has_leader
        && running.has_caught_up()
        && running.applied_index() >= Some(slot.highest_known_log_index(None))
}

/// Whether the Raft node `id` is the local member, or is reachable and not superseded by a later incarnation.
fn is_reachable_current_incarnation<G: Group>(local: &LocalState, id: u64) -> bool {
    MemberId::from_u64(id).is_some_and(|id| {
        id.node == local.member.id
            || !local.is_superseded(id.node, G::NAME, id.incarnation) && local.is_reachable(id.node)
    })
}

/// Whether the member `id` can be a leader: a node, which stores entry payloads, rather than a witness.
fn is_eligible_leader(local: &LocalState, id: u64) -> bool {
    MemberId::from_u64(id).is_some_and(|id| local.kind_of(id.node) == MemberKind::Node)
}

/// On the leader, removes every incarnation of `node` from a group. Returns `true` once none is left in the committed
/// membership.
async fn remove_from_group<G: Group>(slot: &CurrentRaftInstance<G>, node: NodeId) -> bool {
    let Some(running) = slot.running_instance() else {
        return false;
    };
    let local = &running.local;
    let is_of_node = |id: &u64| MemberId::from_u64(*id).is_some_and(|id| id.node == node);
    let newest = running.newest_membership();
    let membership = newest.membership();
    let has_vote = membership.voter_ids().any(|id| is_of_node(&id));
    let learners = membership.non_write_voter_ids();
    let learners: BTreeSet<u64> = learners.filter(is_of_node).collect();
    if !has_vote && learners.is_empty() {
        let committed = running.committed_membership();
        let is_out = !committed.membership().voter_ids().any(|id| is_of_node(&id));
        return is_out && has_current_committed_state(slot, &running);
    }
    if !running.raft.is_leader() {
        return false;
    }
    let lock = slot.membership_change_lock.try_lock();
    let (Ok(_lock), Some(_entered)) = (lock, running.proposal_gate.try_enter()) else {
        return false;
    };
    let change = if has_vote {
        let voters = membership.get_joint_config().last().cloned();
        let mut others = voters.unwrap_or_default();
        others.retain(|id| !is_of_node(id));
        let is_active = |id: &&u64| is_reachable_current_incarnation::<G>(local, **id);
        let reachable: Vec<_> = others.iter().filter(is_active).collect();
        if reachable.len() * 2 <= others.len() {
            // The joint configuration could not commit, and would block the admission of a replacement.
            tracing::debug!(group = %G::NAME, %node, "removal deferred: the other members have no quorum without it");
            return false;
        }
        if !reachable.iter().any(|id| is_eligible_leader(local, **id)) {
            // For example, the other node has just joined and is still a learner. The witness would remain the only
            // voter permanently.
            tracing::debug!(group = %G::NAME, %node, "removal deferred: no other node is a voter");
            return false;
        }
        ChangeMembers::ReplaceAllVoters(others)
    } else {
        // The member is only a learner, and replacing the voters would not remove it.
        ChangeMembers::RemoveNodes(learners)
    };
    running.leave_idle_mode().await;
    let change = running.raft.change_membership(change, false);
    match tokio::time::timeout(MEMBERSHIP_CHANGE_TIMEOUT, change).await {
        Ok(Ok(_)) => tracing::info!(group = %G::NAME, %node, "member removed from the Raft group"),
        Ok(Err(error)) => tracing::debug!(group = %G::NAME, %node, %error, "removal deferred"),
        Err(_) => tracing::debug!(group = %G::NAME, %node, "removal deferred: no quorum"),
    }
    false
}
