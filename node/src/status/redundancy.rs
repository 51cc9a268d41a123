//! `show redundancy-groups`.

use std::collections::BTreeMap;

use ::vrrp::{GroupState, GroupStatus, NeighborReachability, NeighborStatus, PeerStatus};
use context::format;
use context::format::bfd_session_row;
use ops::ApiError;
use proto::ops::{
    GroupMember, RedundancyGroup, RedundancyGroupsReply, ShowRedundancyGroupsRequest,
    TrackedCondition, TrackedNeighbor,
};

use super::{NodeView, Query};
use crate::health::conditions::TrackedConditionStatus;
use crate::redundancy::placement;

impl Query for ShowRedundancyGroupsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<RedundancyGroupsReply, ApiError> {
        let statuses = ctx.roles.statuses();
        let groups = statuses.iter().zip(&ctx.role_placements);
        let rows = groups.map(|(status, it)| redundancy_group_row(ctx, status, *it.get()));
        Ok(RedundancyGroupsReply {
            groups: rows.collect(),
            ..RedundancyGroupsReply::default()
        })
    }
}

pub(crate) fn group_interfaces(ctx: &NodeView, status: &GroupStatus) -> Vec<String> {
    let interfaces = ctx.data_plane.interfaces().list().into_iter();
    let names: BTreeMap<_, _> = interfaces.map(|it| (it.giid, it.name)).collect();
    let known = status.interfaces().filter_map(|giid| names.get(&giid));
    known.map(ToString::to_string).collect()
}

fn redundancy_group_row(
    ctx: &NodeView,
    status: &GroupStatus,
    placement: placement::PlacementStatus,
) -> RedundancyGroup {
    let peer = status.peer.map(|peer| peer_member(ctx, peer));
    let nodes = std::iter::once(local_member(ctx, status)).chain(peer);
    let (neighbors, conditions) = (status.neighbors.iter(), ctx.tracked_conditions.get());
    let conditions = conditions.iter().filter(|it| it.group == status.group);
    RedundancyGroup {
        name: status.group.to_string(),
        preempt: status.preempt,
        interfaces: group_interfaces(ctx, status),
        nodes: nodes.collect(),
        revert_policy: placement.policy.to_string(),
        placement: placement.next_action.to_string(),
        tracked: neighbors.map(|it| tracked_neighbor_row(ctx, it)).collect(),
        conditions: conditions.map(condition_row).collect(),
    }
}

fn local_member(ctx: &NodeView, status: &GroupStatus) -> GroupMember {
    let last = status.last_transition;
    GroupMember {
        name: ctx.identity.node.clone(),
        state: match &status.state {
            GroupState::Initialize => "initialize",
            GroupState::Backup => "backup",
            GroupState::Active { .. } => "active",
            GroupState::Fault { .. } => "fault",
        }
        .to_owned(),
        epoch: status.epoch.to_string(),
        priority_configured: u32::from(status.priority),
        priority_effective: effective_priority(status.priority, status.priority_penalty),
        transitions: Some(status.transition_count),
        last_change_unix_ms: last.map(|last| ctx.unix_ms(last.decided_at)),
        last_cause: last.map(|last| {
            format::describe_transition_cause(last.cause, &ctx.identity, (status, &ctx.data_plane))
        }),
    }
}

/// The peer's state in a redundancy group, as reported by its heartbeats.
fn peer_member(ctx: &NodeView, peer: PeerStatus) -> GroupMember {
    GroupMember {
        name: ctx.identity.name(peer.node),
        state: peer.state.to_string(),
        epoch: peer.epoch.to_string(),
        priority_configured: u32::from(peer.priority),
        priority_effective: effective_priority(peer.priority, peer.priority_penalty),
        ..GroupMember::default()
    }
}

fn tracked_neighbor_row(ctx: &NodeView, neighbor: &NeighborStatus) -> TrackedNeighbor {
    TrackedNeighbor {
        address: neighbor.address.to_string(),
        gateway: neighbor.gateway.map(|gateway| gateway.to_string()),
        tcp_port: neighbor.tcp_port.map(u32::from),
        http_path: neighbor.http_path.clone(),
        http_status: neighbor.http_status.map(u32::from),
        device: neighbor.device.clone(),
        weight: u32::from(neighbor.weight),
        state: neighbor.reachability.to_string(),
        asked: neighbor.probes_sent,
        answered: neighbor.replies_received,
        last_answer_unix_ms: neighbor.last_reply_at.map(|at| ctx.unix_ms(at)),
        bfd: neighbor.bfd.map(bfd_session_row),
    }
}

fn condition_row(found: &TrackedConditionStatus) -> TrackedCondition {
    TrackedCondition {
        name: found.name.clone(),
        weight: found.priority_penalty_input.weight.into(),
        state: match found.priority_penalty_input.reachability {
            NeighborReachability::Reached => "holds",
            NeighborReachability::Lost => "fails",
            NeighborReachability::Returning => "returning",
        }
        .to_owned(),
    }
}

/// The priority minus the tracking `penalty`, but at least 1, as in advertisements.
fn effective_priority(priority: u8, penalty: u16) -> u32 {
    u32::from(priority).saturating_sub(penalty.into()).max(1)
}
