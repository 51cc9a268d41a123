//! Decides with `ha::placement` which node should be active, and starts the switchover.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::time::Duration;

use context::identity::NodeIdentity;
use context::inputs::{InputChanged, WatchedInputs};
use context::roles::GroupRoles;
use context::roles::switchover::{
    GroupRole, SWITCHOVER_TIMEOUT, makes_switchover_unsafe, switchover_target,
};
use context::running::RunningConfig;
use ha::measured::FaultImpact;
use ha::placement::{
    ActiveRoleAction, DRILL_SWITCHBACK_TIMEOUT, EffectivePriority, FAILOVER_DRILL_DURATION,
    FailbackPolicy, OperatorRoleRequest, PathToFirstRedundancyGroup, PeerReadiness,
    SwitchoverDecider, SwitchoverInputs,
};
use ha::verdict::NodeFacts;
use plan::{link_id_by_device_name, other_node};
use raft::ControlGroupHandle;
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::{Instant, NodeId, Revision, SwitchoverReason};
use vrrp::{GroupStatus, NeighborReachability, StateName};

use crate::health::HealthSnapshot;

/// The interval between role placement evaluations while no decision is pending. The revert window and maintenance end
/// without an event.
const IDLE_EVALUATION_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between role placement evaluations while a decision is pending. It is short because an isolated active
/// node drops traffic.
const PENDING_DECISION_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After the peer releases the role for lost reachability, its status report may take this long to show the loss.
const MAX_PEER_STATUS_REPORT_DELAY: Duration = Duration::from_secs(5);
/// Maximum time between the two nodes detecting that a service has failed or recovered on both.
const MAX_PEER_FAULT_DETECTION_LAG: Duration = Duration::from_secs(4);

/// A redundancy group's failback policy and next planned action, as shown to operators.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct PlacementStatus {
    pub(crate) policy: FailbackPolicy,
    pub(crate) next_action: ActiveRoleAction,
}

/// The actor that decides which node should be active for one redundancy group, and starts the switchover.
pub(crate) struct PlacementTask {
    pub(crate) site: NodeIdentity,
    pub(crate) control: ControlGroupHandle,
    pub(crate) clock: Clock,
    pub(crate) role: GroupRole,
    /// All redundancy groups of this node, including `role`.
    pub(crate) roles: GroupRoles,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) health: watch::Receiver<HealthSnapshot>,
    pub(crate) status_sender: watch::Sender<PlacementStatus>,
    pub(crate) inputs: WatchedInputs,
    pub(crate) state: PlacementState,
}

#[derive(Default)]
pub(crate) struct PlacementState {
    machine: SwitchoverDecider,
    /// Whether the peer was isolated or missed advertisements, according to its last current report.
    is_peer_isolated: bool,
    revision: Option<Revision>,
    /// The time by which both nodes should have applied the last commit.
    commit_settles_at: Instant,
    evaluate_at: Instant,
}

impl Actor for PlacementTask {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.state.evaluate_at)
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let affinity = self.connectivity_to_first_group(now);
        // During maintenance, or when split from the other groups, the role should move regardless of priorities.
        let should_yield =
            self.is_in_maintenance(self.site.id) || affinity == PathToFirstRedundancyGroup::Split;
        self.role.vrrp_handle.set_maintenance(should_yield);
        let mut facts = self.placement_facts(&self.role.vrrp_handle.status(), affinity);
        // A takeover may have happened since `now` was read.
        let (now, revision) = (self.clock.now(), self.control.state().revision());
        let previous = self.state.revision.replace(revision);
        if previous.is_some_and(|it| it != revision) {
            self.state.commit_settles_at = now + vrrp::CONFIG_CHANGE_GRACE_PERIOD;
        }
        // Just after a commit, the peer may lack fewer links only because it runs other interfaces.
        if let Some(theirs) = &mut facts.peer
            && now < self.state.commit_settles_at
        {
            theirs.links_down = theirs.links_down.max(facts.local_priority.links_down);
        }
        let (policy, hold_time) = self.failback_policy();
        let machine = &mut self.state.machine;
        let next_action = machine.evaluate((policy, hold_time), &facts, now);
        if discriminant(&next_action) != discriminant(&self.status_sender.get().next_action) {
            self.log_next_action(next_action);
        }
        self.status_sender.send_if_changed(PlacementStatus {
            policy,
            next_action,
        });
        if let Some(reason) = next_action.switchover_reason(facts.is_node_in_maintenance) {
            let outcome = self.role.hand_over(reason, SWITCHOVER_TIMEOUT).await;
            tracing::info!(?reason, ?outcome, "role released to the peer");
        }
        self.state.evaluate_at = self.next_evaluation_at(next_action, now);
    }
}

impl PlacementTask {
    fn connectivity_to_first_group(&mut self, now: Instant) -> PathToFirstRedundancyGroup {
        if let Some(is_isolated) = self.has_peer_link_fault() {
            self.state.is_peer_isolated = is_isolated;
        }
        let worked_at = self.data_plane.fabric().last_bidirectional_contact_at();
        let roles = &self.roles;
        match roles.is_first_group_unreachable(&self.role, worked_at, now) {
            false => PathToFirstRedundancyGroup::Connected,
            true if self.state.is_peer_isolated => PathToFirstRedundancyGroup::SplitPeerIsolated,
            true => PathToFirstRedundancyGroup::Split,
        }
    }

    /// The time of the next placement evaluation if no input changes: the earliest time at which the decision can
    /// change.
    fn next_evaluation_at(&self, next_action: ActiveRoleAction, now: Instant) -> Instant {
        let worked_at = self.data_plane.fabric().last_bidirectional_contact_at();
        // A drill has the longest of the timers that start at a takeover.
        let last = self.role.vrrp_handle.status().last_transition;
        let is_recent = last.is_some_and(|it| {
            now < it.decided_at + FAILOVER_DRILL_DURATION + DRILL_SWITCHBACK_TIMEOUT
        });
        let is_polling = next_action.is_switchover_imminent()
            || is_recent && self.role.is_active()
            || self.roles.is_fabric_down(worked_at, now);
        let interval = if is_polling {
            PENDING_DECISION_POLL_INTERVAL
        } else {
            IDLE_EVALUATION_INTERVAL
        };
        let hold_end = next_action
            .remaining_hold_or_rate_limit_time()
            .map(|left| now + left);
        let fabric_timeout = self.roles.fabric_timeout_at(worked_at);
        [hold_end, Some(self.state.commit_settles_at), fabric_timeout]
            .into_iter()
            .flatten()
            .filter(|at| *at > now)
            .fold(self.clock.next_tick(interval), Instant::min)
    }

    fn log_next_action(&self, next_action: ActiveRoleAction) {
        match next_action {
            ActiveRoleAction::JoinFirstGroup => {
                tracing::warn!(event = "fabric", group = %self.role.name, "{next_action}");
            }
            ActiveRoleAction::StayIsolated | ActiveRoleAction::CannotJoinFirstGroup => {
                tracing::warn!(event = "cut-off", "{next_action}");
            }
            ActiveRoleAction::RateLimited(_) => {
                tracing::warn!(event = "revert-held", "{next_action}");
            }
            ActiveRoleAction::NoAction
            | ActiveRoleAction::StayByPolicy
            | ActiveRoleAction::StayByRequest
            | ActiveRoleAction::AwaitConfirmation
            | ActiveRoleAction::AwaitReadiness
            | ActiveRoleAction::AwaitHoldTime(_)
            | ActiveRoleAction::AwaitOperator
            | ActiveRoleAction::AwaitWindow
            | ActiveRoleAction::SwitchOver
            | ActiveRoleAction::OfferToSilentPeer
            | ActiveRoleAction::Revert => tracing::debug!(node = self.site.node, "{next_action}"),
        }
    }

    /// Whether the peer is isolated or misses advertisements on a network of this redundancy group; `None` without a
    /// current report from it.
    fn has_peer_link_fault(&self) -> Option<bool> {
        let pair = self.health.get().pair.clone()?;
        let peer_facts = pair.peer.as_ref()?.report.as_ref()?;
        let group = pair.groups.iter().find(|it| it.name == self.role.name);
        let mut isolated = peer_facts.links_where_only_peer_gets_replies();
        if isolated.any(|fault| group.is_some_and(|it| it.interfaces.contains(&fault.link))) {
            return Some(true);
        }
        let running = self.running.get();
        let (router, here) = self.site.find_router_and_node(&running.valid).ok()?;
        let (group, there) = (self.role.group_config(router)?, other_node(router, here)?);
        let mut devices = plan::redundancy::member_devices(group, there);
        Some(devices.any(|device| {
            let mut missing = peer_facts.missing_adverts_on.iter();
            missing.any(|it| it.as_str() == device.linux_device_name)
        }))
    }

    /// Whether `node` is in maintenance, according to the control group's record and the local clock.
    fn is_in_maintenance(&self, node: NodeId) -> bool {
        let state = self.control.state();
        let now = self.site.maintenance_clock.now_unix_ms(&state, self.clock);
        state.maintenance_windows().active_for(node, now).is_some()
    }

    fn failback_policy(&self) -> (FailbackPolicy, Duration) {
        let running = self.running.get();
        let located = self.site.find_router_and_node(&running.valid).ok();
        let group = located.and_then(|(router, _)| self.role.group_config(router));
        let policy = group.and_then(plan::redundancy::failback_policy);
        policy.unwrap_or_default()
    }

    fn placement_facts(
        &self,
        status: &GroupStatus,
        path_to_first_redundancy_group: PathToFirstRedundancyGroup,
    ) -> SwitchoverInputs {
        let verdict = self.health.get();
        // Use only the peer's current report: after an outage it may have restarted with empty tables.
        let peer = verdict.pair.as_ref().and_then(|pair| pair.peer.as_ref());
        let peer_facts = peer.and_then(|peer| peer.report.as_ref());
        let last = status.last_transition;
        let has_peer = self.site.peer().is_some();
        let is_ours = has_peer && self.role.is_active();
        let active = last.filter(|last| last.to == StateName::Active && is_ours);
        let active_since = active.map(|last| last.decided_at);
        let switchover_reason = status.peer.and_then(|peer| peer.switchover_reason);
        let services = verdict.pair.iter().flat_map(|it| it.local.service_faults());
        let impacts = services.map(|it| it.impact);
        let service = impacts.filter(|it| it.is_node_specific()).max();
        let mut interfaces = status.interfaces();
        let is_isolated = interfaces.any(|it| status.link_checks.is_isolated(it));
        let had_for = active_since.map(|since| self.clock.now() - since);
        let is_report_pending = switchover_reason == Some(SwitchoverReason::OutOfReach)
            && had_for < Some(MAX_PEER_STATUS_REPORT_DELAY);
        let judgement = &verdict.verdict_report;
        let peer_readiness = match (switchover_target(status), peer_facts) {
            (Err(_), _) => PeerReadiness::Unavailable,
            (Ok(_), _) if switchover_reason == Some(SwitchoverReason::Stop) => {
                PeerReadiness::Unavailable
            }
            (Ok(_), Some(_)) if !judgement.failed.iter().any(makes_switchover_unsafe) => {
                PeerReadiness::FullyReady
            }
            (Ok(_), Some(peer_facts)) if self.is_peer_in_sync(status, peer_facts) => {
                PeerReadiness::InSync
            }
            (Ok(_), Some(_) | None) => PeerReadiness::CanForward,
        };
        SwitchoverInputs {
            active_since,
            local_priority: local_priority(status),
            peer: peer_priority(status),
            peer_configured_priority: self.peer_base_priority(),
            peer_readiness,
            peer_loss_detection_time: service.map_or(status.peer_failure_detection_lag, |_| {
                status
                    .peer_failure_detection_lag
                    .max(MAX_PEER_FAULT_DETECTION_LAG)
            }),
            worst_local_fault: is_isolated.then_some(FaultImpact::Essential).or(service),
            operator_request: self.operator_role_request(switchover_reason, active_since),
            peer_has_full_reachability: !is_report_pending
                && peer_facts.is_some_and(|peer_facts| {
                    peer_facts.neighbors_lost.is_empty()
                        && peer_facts.conditions_failed.is_empty()
                        && peer_facts.missing_adverts_on.is_empty()
                }),
            is_router_in_maintenance: judgement.reports_maintenance()
                || status.is_config_change_recent,
            is_node_in_maintenance: self.is_in_maintenance(self.site.id),
            path_to_first_redundancy_group,
            utc_hour: u8::try_from(self.clock.unix_millis() / 3_600_000 % 24).unwrap_or(0),
        }
    }

    /// The operator's placement request, derived from maintenance of the peer and the reason for the last switchover.
    fn operator_role_request(
        &self,
        switchover_reason: Option<SwitchoverReason>,
        active_since: Option<Instant>,
    ) -> OperatorRoleRequest {
        let peer = self.site.peer();
        if peer.is_some_and(|peer| self.is_in_maintenance(peer.id)) {
            return OperatorRoleRequest::StayTemporarily;
        }
        let had_for = active_since.map(|since| self.clock.now() - since);
        OperatorRoleRequest::from_switchover(switchover_reason, had_for.unwrap_or_default())
    }

    /// The peer's configured priority, without penalties.
    fn peer_base_priority(&self) -> EffectivePriority {
        let running = self.running.get();
        let located = self.site.find_router_and_node(&running.valid).ok();
        let priority = located.and_then(|(router, here)| {
            let (group, there) = (self.role.group_config(router)?, other_node(router, here)?);
            plan::redundancy::member_devices(group, there).find_map(|device| device.vrrp)
        });
        EffectivePriority {
            priority: priority.map_or(0, |vrrp| vrrp.priority),
            ..EffectivePriority::default()
        }
    }

    /// Whether the peer has all sessions and working interfaces. Missing advertisements do not count against it on
    /// links where this node is the isolated one.
    fn is_peer_in_sync(&self, status: &GroupStatus, peer_facts: &NodeFacts) -> bool {
        let running = self.running.get();
        let Ok((router, here)) = self.site.find_router_and_node(&running.valid) else {
            return false;
        };
        let Some(there) = other_node(router, here) else {
            return false;
        };
        let neighbors = status.neighbors_affecting_priority();
        let lost = neighbors.filter(|neighbor| neighbor.reachability == NeighborReachability::Lost);
        let members = status.members.iter();
        let unusable = members.filter(|it| !it.link_up || status.link_checks.is_isolated(it.giid));
        let devices = lost.map(|lost| &lost.device);
        let devices = devices.chain(unusable.map(|member| &member.device));
        let cut_off = devices.filter_map(|device| link_id_by_device_name(here, device));
        let cut_off: BTreeSet<_> = cut_off.collect();
        let mut missing = peer_facts.missing_adverts_on.iter();
        let is_of_group = |link| {
            let mut members = status.members.iter();
            members.any(|member| member.device_interfaces.contains(&link))
        };
        let is_excused = missing.all(|device| {
            let link = link_id_by_device_name(there, device.as_str());
            link.is_some_and(|link| cut_off.contains(&link) || !is_of_group(link))
        });
        // Heartbeats carry a more recent link state than the status report.
        let has_links = status.peer.is_some_and(|peer| peer.links_down() == 0);
        // A report sent while the peer was active does not prove its tables complete, unless there are several groups,
        // where it may always be active for some.
        let stands_by = peer_facts.active.is_none() || self.roles.gates().has_multiple_groups();
        stands_by && peer_facts.has_all_state && has_links && is_excused
    }
}

pub(crate) fn local_priority(status: &GroupStatus) -> EffectivePriority {
    EffectivePriority {
        priority: status.priority,
        tracking_penalty: status.priority_penalty,
        links_down: status.links_down(),
    }
}

/// The peer's effective priority; `None` while its heartbeats are missing.
pub(crate) fn peer_priority(status: &GroupStatus) -> Option<EffectivePriority> {
    status.peer.map(|peer| EffectivePriority {
        priority: peer.priority,
        tracking_penalty: peer.priority_penalty,
        links_down: peer.links_down(),
    })
}
