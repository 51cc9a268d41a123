//! Removes a leaving member: first from both groups, then from the member list.
//!
//! An unlisted member is rejected, so a group that still contained it would lose its vote
//! permanently. Only the group's leader or an up-to-date voter can therefore confirm that the
//! member has left a group.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use raft_state::{ControlCommand, MemberStanding, Members, MembersCommand};
use types::{MemberKind, NodeId};

use super::update::propose;
use crate::consensus::health::Health;
use crate::consensus::instance::Running;
use crate::consensus::slot::InstanceSlot;
use crate::group::{Group, MemberId, MemoryGroup, StoredMembership};
use crate::handle::{Control, StateGroup};
use crate::peers::local::Local;

/// For one change of a group's members.
const CHANGE: Duration = Duration::from_secs(2);

/// Lets those go who are leaving, as far as the groups are led here.
pub async fn remove_leaving(control: &Control, state: &StateGroup) {
    let local = &control.local;
    let agreed = control.state();
    let control_group = control.seat.running();
    if control_group.is_some_and(|running| is_up_to_date(local, &control.seat, &running)) {
        for node in strangers(&state.seat, agreed.members()) {
            take_out(local, &state.seat, node).await;
        }
    }
    let leaving = agreed.members().iter();
    let leaving = leaving.filter(|record| record.standing == MemberStanding::Leaving);
    for record in leaving {
        let out_of_state = take_out(local, &state.seat, record.id).await;
        let is_me = record.id == control.local.me.id;
        // In this order: whoever leads the state group lets itself go there, and hears in the control group that it has to.
        let has_heard = out_of_state || is_me && !leads(&state.seat);
        let out_of_control = has_heard && take_out(local, &control.seat, record.id).await;
        if !(out_of_control && out_of_state && leads(&control.seat)) || is_me {
            continue;
        }
        let command = MembersCommand::RemoveMember { id: record.id };
        match propose(control, command).await {
            Ok(_) => {
                tracing::info!(node = %record.id, name = %record.name, "a member was removed");
            }
            Err(failure) => tracing::debug!(%failure, "cannot remove the member yet"),
        }
    }
}

/// Gives back the port blocks of whoever was removed, if the group is led here: else each removal would leave less to
/// translate with.
pub async fn free_blocks(control: &Control) {
    if !leads(&control.seat) {
        return;
    }
    for node in control.state().removed_with_port_blocks() {
        let command = ControlCommand::ReleasePortBlocks { node };
        match control.propose(command).await {
            Ok(_) => tracing::info!(%node, "released the port blocks of a removed node"),
            Err(error) => tracing::debug!(%node, %error, "cannot release the port blocks yet"),
        }
    }
}

/// Whether a group is led here.
fn leads<G: Group>(seat: &InstanceSlot<G>) -> bool {
    let running = seat.running();
    running.is_some_and(|running| running.raft.is_leader())
}

/// Members of the state group that are on no list: whoever struck them off did not know better.
fn strangers(seat: &InstanceSlot<MemoryGroup>, members: &Members) -> BTreeSet<NodeId> {
    let running = seat.running().filter(|_| !members.is_empty());
    let newest = running.map(|running| running.newest_membership());
    let ids = newest
        .iter()
        .flat_map(StoredMembership::<MemoryGroup>::nodes);
    let nodes = ids.filter_map(|(id, ())| MemberId::from_u64(*id));
    let nodes = nodes.map(|id| id.node);
    nodes.filter(|node| members.get(*node).is_none()).collect()
}

/// Whether what is agreed on in a group is known here as it is now.
fn is_up_to_date<G: Group>(local: &Local, seat: &InstanceSlot<G>, running: &Running<G>) -> bool {
    if running.raft.is_leader() {
        return true;
    }
    // A newcomer knows of nobody, and who has lost touch knows of those who were there before.
    let patience = local.timing.of(G::NAME).election_max * 2;
    let hears = seat.health(local.clock.now(), patience) == Health::Ok;
    hears && running.has_caught_up() && running.applied() >= Some(seat.last_log(None))
}

/// Whether that life of a member takes part now.
fn is_there<G: Group>(local: &Local, id: u64) -> bool {
    MemberId::from_u64(id).is_some_and(|id| {
        id.node == local.me.id
            || !local.is_outlived(id.node, G::NAME, id.incarnation) && local.is_there(id.node)
    })
}

/// Whether that member has what was agreed on, and not only its places.
fn could_lead(local: &Local, id: u64) -> bool {
    MemberId::from_u64(id).is_some_and(|id| local.kind_of(id.node) == MemberKind::Node)
}

/// Takes every life of `node` out of a group, if it is led here. Whether none is left in it.
async fn take_out<G: Group>(local: &Local, seat: &InstanceSlot<G>, node: NodeId) -> bool {
    let Some(running) = seat.running() else {
        return false;
    };
    let is_of_node = |id: &u64| MemberId::from_u64(*id).is_some_and(|id| id.node == node);
    let newest = running.newest_membership();
    let membership = newest.membership();
    let has_vote = membership.voter_ids().any(|id| is_of_node(&id));
    let learners: BTreeSet<u64> = membership
        .non_write_voter_ids()
        .filter(is_of_node)
        .collect();
    if !has_vote && learners.is_empty() {
        let agreed = running.committed_membership();
        let is_out = !agreed.membership().voter_ids().any(|id| is_of_node(&id));
        return is_out && is_up_to_date(local, seat, &running);
    }
    if !running.raft.is_leader() {
        return false;
    }
    let (Ok(_turn), Some(_entered)) = (seat.admission.try_lock(), running.gate.enter()) else {
        return false;
    };
    let change = if has_vote {
        let voters = membership.get_joint_config().last().cloned();
        let others: BTreeSet<u64> = voters
            .into_iter()
            .flatten()
            .filter(|id| !is_of_node(id))
            .collect();
        let there: Vec<_> = others
            .iter()
            .filter(|id| is_there::<G>(local, **id))
            .collect();
        if there.len() * 2 <= others.len() {
            // Half way out, the vote would be missing, and nobody could be taken in for it.
            tracing::debug!(group = %G::NAME, %node, "removal deferred: the other members have no quorum without it");
            return false;
        }
        if !there.iter().any(|id| could_lead(local, **id)) {
            // Such as the one that joined a moment ago and does not vote yet: a witness would be left alone, for good.
            tracing::debug!(group = %G::NAME, %node, "removal deferred: no other node is a voter");
            return false;
        }
        ChangeMembers::ReplaceAllVoters(others)
    } else {
        // It was being taken in, and a change of voters leaves those where they are.
        ChangeMembers::RemoveNodes(learners)
    };
    let change = running.raft.change_membership(change, false);
    match tokio::time::timeout(CHANGE, change).await {
        Ok(Ok(_)) => tracing::info!(group = %G::NAME, %node, "member removed from the Raft group"),
        Ok(Err(error)) => tracing::debug!(group = %G::NAME, %node, %error, "removal deferred"),
        Err(_) => tracing::debug!(group = %G::NAME, %node, "removal deferred: no quorum"),
    }
    false
}
