//! Publishes the heartbeat thread's status snapshot.

use std::sync::Arc;
use std::time::Duration;

use types::Instant;
use vrrp_machine::Group;

use super::Driver;
use crate::event::Event;
use crate::plan::GroupPlan;
use crate::status::{GroupStatus, PeerStatus, Scheduling};

const STATUS_INTERVAL: Duration = Duration::from_millis(100);
/// How much later than its peer a node may evaluate the same tracked condition, or apply the commit that configures it.
const PEER_CONDITION_DETECTION_LAG: Duration = Duration::from_millis(1_500);

/// Builds the status snapshot that is visible before the heartbeat thread runs, and on which later ones are based.
pub(super) fn initial_status(
    plan: &GroupPlan,
    group: &Group,
    scheduling: Scheduling,
    now: Instant,
) -> GroupStatus {
    GroupStatus {
        group: plan.group.clone(),
        node: plan.node,
        state: group.state(),
        is_simulating_failure: false,
        is_config_change_recent: false,
        ready_at: now + STATUS_INTERVAL,
        epoch: group.highest_epoch(),
        priority: plan.settings.priority,
        effective_priority: group.effective_priority().get(),
        penalty: 0,
        peer_detection_lag: Duration::ZERO,
        preempt: plan.settings.preempt,
        interval: plan.settings.interval,
        heartbeat_interval: plan.heartbeat_interval(),
        last_transition: None,
        last_step_down_cause: None,
        last_handover: None,
        last_dual_active: None,
        is_takeover_blocked_by_probes: false,
        dual_active_ended_at: None,
        transition_count: 0,
        peer: None,
        is_peer_alive: false,
        members: Vec::new(),
        neighbors: Vec::new(),
        links: Vec::new(),
        link_checks: Arc::default(),
        scheduling,
        late_wakeups: 0,
        worst_lateness: Duration::ZERO,
        at: now,
    }
}

impl Driver {
    /// Replaces the status snapshot, and reports a change of state. If the event queue is full, the next call repeats
    /// the report.
    pub(super) fn publish_status(&mut self, now: Instant) {
        self.next_status_at = now + STATUS_INTERVAL;
        let status = Arc::new(self.snapshot(now));
        self.has_unreported_change |= !self.status.load().has_same_states(&status);
        self.status.store(status);
        if self.has_unreported_change {
            self.has_unreported_change = self.outputs.events.offer(Event::StatusChanged).is_err();
        }
    }

    fn snapshot(&self, now: Instant) -> GroupStatus {
        let members = self.members.iter().zip(self.group.routers());
        let members = members.map(|(member, (_, router))| member.status(router));
        let neighbor_skew = self.neighbors.peer_detection_lag();
        GroupStatus {
            is_simulating_failure: self.group.is_simulating_failure(),
            is_config_change_recent: self.group.is_config_change_recent(),
            ready_at: self.group.startup_hold_ends_at()
                + self.plan.heartbeat_interval()
                + STATUS_INTERVAL,
            penalty: self.group.total_penalty(),
            peer_detection_lag: match self.requests.penalty().lost {
                0 => neighbor_skew,
                _ => neighbor_skew.max(PEER_CONDITION_DETECTION_LAG),
            },
            last_transition: self.last_transition,
            last_step_down_cause: self.last_step_down_cause,
            last_handover: self.last_handover,
            last_dual_active: self.last_dual_active,
            is_takeover_blocked_by_probes: self.group.is_takeover_blocked_by_probes(now),
            dual_active_ended_at: self.conflict_over_at,
            transition_count: self.transition_count,
            peer: self.peer.map(|claim| PeerStatus {
                node: claim.node,
                state: claim.state,
                epoch: claim.epoch,
                priority: claim.priority.get(),
                penalty: claim.lost,
                switchover_reason: claim.parting,
            }),
            is_peer_alive: self.peer.is_some() && self.peer_alive_until.is_some(),
            members: members.collect(),
            neighbors: self.neighbors.status(),
            links: self.links.status(),
            link_checks: Arc::clone(&self.link_checks.status),
            late_wakeups: self.lateness.count,
            worst_lateness: self.lateness.worst,
            ..initial_status(&self.plan, &self.group, self.scheduling.clone(), now)
        }
    }
}
