//! Starts the data plane and the VRRP redundancy groups.

use anyhow::Context;
use config::valid::{Node, SessionProcessors};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, Outlet, Subsystem};
use types::{Epoch, Gates, GroupId};
use vrrp::GroupPlan;

use crate::redundancy::takeover;
use crate::roles::Roles;
use crate::roles::switchover::Role;

pub(super) fn start_data_plane(
    (plan, unresolved): (forwarding::Plan, Vec<routing::Unresolved>),
    gates: &Gates,
    clock: Clock,
    events: Outlet<forwarding::Event>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<forwarding::Handle> {
    for route in unresolved {
        tracing::warn!(reason = %route.reason, prefix = %route.route.prefix, "static route");
    }
    forwarding::start(plan, gates.clone(), clock, events, subsystem)
        .context("the data plane cannot be started")
}

pub(super) fn warn_about_cores(node: &Node, cores: usize) {
    if let SessionProcessors::Manual(count) = node.session_processors
        && usize::from(count) >= cores
    {
        tracing::warn!(
            count,
            cores,
            "session-processor-count leaves no core for anything else"
        );
    }
}

/// Starts a heartbeat thread for each group; gives what they tell as well, in the same order. Without any group the node
/// forwards under the epoch `alone`.
pub(super) fn start_redundancy(
    plans: impl Iterator<Item = GroupPlan>,
    alone: Epoch,
    gates: Gates,
    data_plane: &forwarding::Handle,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(Roles, Vec<Mailbox<vrrp::Event>>)> {
    let (mut roles, mut told) = (Vec::new(), Vec::new());
    for plan in plans {
        let (id, name) = (plan.place, plan.group.clone());
        let gate = gates.of(id).clone();
        let (outlet, events) = mailbox(takeover::BOUND);
        let redundancy = vrrp::start(
            plan,
            gate.clone(),
            data_plane.replication().forwards_flooded(id),
            clock,
            outlet,
            subsystem,
        )
        .with_context(|| format!("redundancy group {name} cannot be started"))?;
        told.push(events);
        roles.push(Role {
            id,
            name,
            redundancy,
            gate,
            clock,
        });
    }
    if roles.is_empty() {
        // Nothing is shared, so nobody else can be active: this node forwards from the first packet.
        gates.of(GroupId::First).open(alone);
    }
    Ok((Roles::new(roles, gates), told))
}
