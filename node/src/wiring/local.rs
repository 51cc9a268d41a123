//! Starts the data plane and the VRRP redundancy groups.

use anyhow::Context;
use config::valid::{Node, SessionProcessorCount};
use context::roles::GroupRoles;
use context::roles::switchover::GroupRole;
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, MailboxSender, Subsystem};
use types::{Epoch, GroupEpochGates, GroupId};
use vrrp::GroupPlan;

use crate::redundancy::takeover;

pub(super) fn start_data_plane(
    (plan, unresolved): (forwarding::Plan, Vec<routing::UnresolvedRoute>),
    gates: &GroupEpochGates,
    clock: Clock,
    events: MailboxSender<forwarding::Event>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<forwarding::Handle> {
    for route in unresolved {
        tracing::warn!(reason = %route.reason, prefix = %route.route.prefix, "static route");
    }
    forwarding::start(plan, gates.clone(), clock, events, subsystem)
        .context("the data plane cannot be started")
}

pub(super) fn warn_if_no_spare_core(node: &Node, cores: usize) {
    if let SessionProcessorCount::Manual(count) = node.session_processor_count
        && usize::from(count) >= cores
    {
        tracing::warn!(
            count,
            cores,
            "session-processor-count leaves no core for anything else"
        );
    }
}

/// Starts a heartbeat thread for each group, and returns the groups with their event queues in the same order. Without
/// groups, the node forwards in the epoch `alone`.
pub(super) fn start_redundancy(
    plans: impl Iterator<Item = GroupPlan>,
    alone: Epoch,
    gates: GroupEpochGates,
    data_plane: &forwarding::Handle,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(GroupRoles, Vec<Mailbox<vrrp::Event>>)> {
    let (mut roles, mut event_queues) = (Vec::new(), Vec::new());
    for plan in plans {
        let (id, name) = (plan.group_id, plan.group.clone());
        let epoch_gate = gates.for_group(id).clone();
        let (outlet, events) = mailbox(takeover::EVENT_QUEUE_CAPACITY);
        let flooded = data_plane.replication().standby_forwards_flooded_flag(id);
        let vrrp_handle = vrrp::start(plan, epoch_gate.clone(), flooded, clock, outlet, subsystem)
            .with_context(|| format!("redundancy group {name} cannot be started"))?;
        event_queues.push(events);
        roles.push(GroupRole {
            id,
            name,
            vrrp_handle,
            epoch_gate,
            clock,
        });
    }
    if roles.is_empty() {
        // Without shared addresses no other node can be active, so this node forwards at once.
        gates.for_group(GroupId::First).open(alone);
    }
    Ok((GroupRoles::new(roles, gates), event_queues))
}
