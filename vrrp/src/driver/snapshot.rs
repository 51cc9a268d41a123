//! Publishes the heartbeat thread's status snapshot.

use std::sync::Arc;
use std::time::Duration;

use types::Instant;
use vrrp_machine::Group;

use super::Driver;
use crate::plan::GroupPlan;
use crate::status::{GroupStatus, PeerStatus, Scheduling};

/// The snapshot's age at most.
const STATUS_EVERY: Duration = Duration::from_millis(100);
/// Between the moments at which two nodes find the same of themselves, or run the commit that asks for it.
const CONDITIONS_APART: Duration = Duration::from_millis(1_500);

/// Before the thread runs.
pub(super) fn first(
    plan: &GroupPlan,
    group: &Group,
    scheduling: Scheduling,
    now: Instant,
) -> GroupStatus {
    GroupStatus {
        group: plan.group.clone(),
        node: plan.node,
        state: group.state(),
        is_silent: false,
        is_settling: false,
        ready_at: now + STATUS_EVERY,
        epoch: group.highest_epoch(),
        priority: plan.settings.priority,
        effective_priority: group.effective_priority().get(),
        lost: 0,
        doubt: Duration::ZERO,
        preempt: plan.settings.preempt,
        interval: plan.settings.interval,
        heartbeat: plan.heartbeat_interval(),
        last_transition: None,
        last_departure: None,
        last_handover: None,
        last_dual_active: None,
        is_held_by_probes: false,
        conflict_over_at: None,
        transitions: 0,
        peer: None,
        members: Vec::new(),
        neighbors: Vec::new(),
        links: Vec::new(),
        link_checks: Arc::default(),
        scheduling,
        late: 0,
        worst_lateness: Duration::ZERO,
        at: now,
    }
}

impl Driver {
    pub(super) fn publish(&mut self, now: Instant) {
        self.next_status_at = now + STATUS_EVERY;
        let routers = self.group.routers().map(|(_, router)| router);
        self.status.store(Arc::new(GroupStatus {
            group: self.plan.group.clone(),
            node: self.plan.node,
            state: self.group.state(),
            is_silent: self.group.is_silent(),
            is_settling: self.group.is_settling(),
            ready_at: self.group.start_hold_ends() + self.plan.heartbeat_interval() + STATUS_EVERY,
            epoch: self.group.highest_epoch(),
            priority: self.plan.settings.priority,
            effective_priority: self.group.effective_priority().get(),
            lost: self.group.lost(),
            doubt: match self.orders.handicap().lost {
                0 => self.neighbors.doubt(),
                _ => self.neighbors.doubt().max(CONDITIONS_APART),
            },
            preempt: self.plan.settings.preempt,
            interval: self.plan.settings.interval,
            heartbeat: self.plan.heartbeat_interval(),
            last_transition: self.last_transition,
            last_departure: self.last_departure,
            last_handover: self.last_handover,
            last_dual_active: self.last_dual_active,
            is_held_by_probes: self.group.is_held_by_probes(now),
            conflict_over_at: self.conflict_over_at,
            transitions: self.transitions,
            peer: self.peer.map(|claim| PeerStatus {
                node: claim.node,
                state: claim.state,
                epoch: claim.epoch,
                priority: claim.priority.get(),
                lost: claim.lost,
                parting: claim.parting,
            }),
            members: self
                .members
                .iter()
                .zip(routers)
                .map(|(member, router)| member.status(router))
                .collect(),
            neighbors: self.neighbors.status(),
            links: self.links.status(),
            link_checks: Arc::clone(&self.link_checks.status),
            scheduling: self.scheduling.clone(),
            late: self.lateness.count,
            worst_lateness: self.lateness.worst,
            at: now,
        }));
    }
}
