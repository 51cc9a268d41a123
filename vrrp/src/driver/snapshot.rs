//! Publishes the heartbeat thread's status snapshot.

use std::sync::Arc;
use std::time::Duration;

use types::Instant;
use vrrp_machine::Group;

use super::Driver;
use crate::event::Event;
use crate::plan::GroupPlan;
use crate::status::{GroupStatus, PeerStatus, ThreadScheduling};

const STATUS_PUBLISH_INTERVAL: Duration = Duration::from_millis(100);
/// How much later than its peer a node may evaluate the same tracked condition, or apply the commit that configures it.
const MAX_PEER_LAG_IN_OBJECT_TRACKING: Duration = Duration::from_millis(1_500);

/// Builds the status snapshot that is visible before the heartbeat thread runs, and on which later ones are based.
pub(super) fn initial_status(
    plan: &GroupPlan,
    group: &Group,
    thread_scheduling: ThreadScheduling,
    now: Instant,
) -> GroupStatus {
    GroupStatus {
        group: plan.group.clone(),
        node: plan.node,
        state: group.state(),
        standing: group.standing(),
        is_simulating_failure: false,
        is_config_change_recent: false,
        ready_at: now + STATUS_PUBLISH_INTERVAL,
        epoch: group.highest_epoch(),
        priority: plan.settings.priority,
        effective_priority: group.effective_priority().get(),
        priority_penalty: 0,
        peer_failure_detection_lag: Duration::ZERO,
        preempt: plan.settings.preempt,
        advert_interval: plan.settings.advert_interval,
        heartbeat_interval: plan.heartbeat_interval(),
        last_transition: None,
        last_step_down_cause: None,
        last_handover: None,
        last_dual_active: None,
        conflict_probes_block_takeover: false,
        dual_active_ended_at: None,
        peer_inactive_since: None,
        transition_count: 0,
        peer: None,
        is_peer_alive: false,
        detects_silence: false,
        members: Vec::new(),
        neighbors: Vec::new(),
        links: Vec::new(),
        link_checks: Arc::default(),
        thread_scheduling,
        late_wakeups: 0,
        max_wakeup_delay: Duration::ZERO,
        captured_at: now,
    }
}

impl Driver {
    /// Replaces the status snapshot, and reports a change of state. If the event queue is full, the next call repeats
    /// the report.
    pub(super) fn publish_status(&mut self, now: Instant) {
        self.next_status_at = now + STATUS_PUBLISH_INTERVAL;
        let status = Arc::new(self.build_group_status(now));
        self.has_unreported_change |= !self.status.load().equals_ignoring_statistics(&status);
        self.status.store(status);
        if self.has_unreported_change {
            self.has_unreported_change =
                self.outputs.events.try_send(Event::StatusChanged).is_err();
        }
    }

    fn build_group_status(&self, now: Instant) -> GroupStatus {
        let members = self.members.iter().zip(self.group.virtual_routers());
        let members = members.map(|(member, (_, router))| member.status(router, now));
        let neighbor_skew = self.neighbors.peer_detection_lag();
        GroupStatus {
            is_simulating_failure: self.group.is_simulating_failure(),
            is_config_change_recent: self.group.is_config_change_recent(),
            ready_at: self.group.startup_takeover_delay_ends_at()
                + self.plan.heartbeat_interval()
                + STATUS_PUBLISH_INTERVAL,
            priority_penalty: self.group.total_penalty(),
            peer_failure_detection_lag: match self.requests.non_neighbor_priority_penalty().lost {
                0 => neighbor_skew,
                _ => neighbor_skew.max(MAX_PEER_LAG_IN_OBJECT_TRACKING),
            },
            last_transition: self.last_transition,
            last_step_down_cause: self.last_step_down_cause,
            last_handover: self.last_handover,
            last_dual_active: self.last_dual_active,
            conflict_probes_block_takeover: self.group.conflict_probes_block_takeover(now),
            dual_active_ended_at: self.conflict_over_at,
            peer_inactive_since: self.peer_inactive_since,
            transition_count: self.transition_count,
            peer: self.peer.map(|claim| PeerStatus {
                node: claim.node,
                state: claim.state,
                epoch: claim.epoch,
                priority: claim.priority.get(),
                priority_penalty: claim.penalty(),
                switchover_reason: claim.parting,
            }),
            is_peer_alive: self.peer.is_some() && self.peer_alive_until.is_some(),
            detects_silence: self.detects_silence(),
            members: members.collect(),
            neighbors: self.neighbors.status(),
            links: self.links.status(),
            link_checks: Arc::clone(&self.link_checks.status),
            late_wakeups: self.lateness.count,
            max_wakeup_delay: self.lateness.worst,
            ..initial_status(&self.plan, &self.group, self.scheduling.clone(), now)
        }
    }
}
