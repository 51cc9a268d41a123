//! Decides whether and when the active node switches over to its peer.
//!
//! ```text
//! peer reaches tracked neighbours that this node lost ──► peer is eligible ──────────► switch over
//! peer asks for the role back after a drill ────────────► peer is eligible ──────────► switch over
//! peer is silent, and this node has lost reachability since ─────────────────────────► offer the role
//! peer is active for the first group, and the fabric is down ────────────────────────► offer the role
//! peer has the higher priority ──► policy ──► peer is ready ──► hold time ──► window ─► switch over
//! ```
//!
//! The standby never preempts for these reasons: forwarding continues during a switchover, and the active
//! node knows best what would be lost.

mod budget;
mod effective_priority;
mod next_action;
mod policy;

use core::time::Duration;

use types::{Instant, SwitchoverReason};

use self::budget::{MAX_SWITCHOVERS_PER_WINDOW, SwitchoverRateLimit};
pub use self::effective_priority::EffectivePriority;
pub use self::next_action::ActiveRoleAction;
pub use self::policy::{FailbackPolicy, HourWindow};
use crate::measured::FaultImpact;

/// After a takeover, the time until the peer's next heartbeat has delivered the switchover reason.
const SWITCHOVER_REASON_ARRIVAL_TIME: Duration = Duration::from_millis(100);
/// Reachability lost within this time after an operator's switchover counts as already lost when it was requested.
const IGNORE_LOSS_AFTER_SWITCHOVER: Duration = Duration::from_secs(10);
/// How long the peer stays active in a failover drill (a trial switchover and return).
pub const FAILOVER_DRILL_DURATION: Duration = Duration::from_secs(10);
/// After a drill (a trial switchover), the time for the peer to check this node's readiness and return the role.
pub const DRILL_SWITCHBACK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for heartbeats or lost neighbours to return, before releasing the active role to a silent peer.
const RESIGN_DELAY_WITHOUT_HEARTBEATS: Duration = Duration::from_millis(500);
/// How long to wait for a peer with more working links to sync its sessions before switching over anyway.
const PEER_SESSION_SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the peer to sync its sessions before switching over, if it has a VLAN or an essential service
/// that this node lacks. It is shorter than `PEER_SESSION_SYNC_TIMEOUT`, because detecting those faults takes longer.
const PEER_SYNC_TIMEOUT_ON_LOCAL_FAULT: Duration = Duration::from_secs(5);
/// Time allowed for both nodes to see the same carrier change, as when a restarting switch restores both links.
const CARRIER_SETTLE_TIME: Duration = Duration::from_millis(100);

/// How long forwarding over the HA links (the fabric) may be down, with heartbeats lost too, before redundancy groups
/// on different nodes move to one node.
pub const MAX_HA_LINK_FORWARDING_OUTAGE: Duration = Duration::from_millis(300);
/// Interval between attempts to move a redundancy group to the node that is active for the first group, which may
/// refuse because it lacks a link.
const GROUP_MOVE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How long a tracked neighbour must be reachable again before it counts as recovered. It is long enough for probes at
/// one per second to detect another loss.
const NEIGHBOR_RECOVERY_CONFIRM_TIME: Duration = Duration::from_secs(5);

/// An operator's request about which node holds the active role, learned from the peer or the control group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum OperatorRoleRequest {
    /// No operator request applies.
    #[default]
    NoRequest,
    /// An operator switched over to this node, so the role stays here until conditions change.
    Stay,
    /// The role stays on this node while the peer is in maintenance or a drill runs.
    StayTemporarily,
    /// The failover drill is over, and the peer expects the active role back.
    ReturnAfterDrill,
    /// The peer has aborted the drill because of a fault, and requests the role back at once.
    DrillAborted,
}

impl OperatorRoleRequest {
    /// Derives the request from the peer's reason for the last switchover, and this node's time as active since.
    pub fn from_switchover(reason: Option<SwitchoverReason>, active_for: Duration) -> Self {
        // A request to return expires: a node that has kept the role by then has a reason that may last for hours.
        let may_return = active_for < FAILOVER_DRILL_DURATION + DRILL_SWITCHBACK_TIMEOUT;
        match reason {
            Some(SwitchoverReason::Order) => Self::Stay,
            Some(SwitchoverReason::Drill) if active_for < FAILOVER_DRILL_DURATION => {
                Self::StayTemporarily
            }
            Some(SwitchoverReason::Drill) if may_return => Self::ReturnAfterDrill,
            Some(SwitchoverReason::Recall) if may_return => Self::DrillAborted,
            Some(
                SwitchoverReason::Stop
                | SwitchoverReason::Recall
                | SwitchoverReason::OutOfReach
                | SwitchoverReason::Revert
                | SwitchoverReason::Apart
                | SwitchoverReason::Maintenance
                | SwitchoverReason::Drill,
            )
            | None => Self::NoRequest,
        }
    }
}

/// How ready the peer is to take over. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PeerReadiness {
    /// The peer cannot take over.
    Unavailable,
    /// The peer can forward, but may lack sessions.
    CanForward,
    /// The peer has all sessions and all interfaces, except perhaps those on which this node is isolated.
    InSync,
    /// The peer is in sync, and no failed check argues against a switchover.
    FullyReady,
}

/// Whether a redundancy group can still exchange packets with the router's first redundancy group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum PathToFirstRedundancyGroup {
    /// The first redundancy group is active on this node, is reachable over the fabric, or is this group itself.
    #[default]
    Connected,
    /// The peer is active for the first redundancy group, and packet forwarding over the HA links (the fabric) is down.
    Split,
    /// As `Split`, but the peer last reported being isolated from a network of this redundancy group, so moving the
    /// group would not help.
    SplitPeerIsolated,
}

/// Inputs to the active node's placement decision.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SwitchoverInputs {
    /// When this node became active; `None` while it is not.
    pub active_since: Option<Instant>,
    /// This node's effective priority.
    pub local_priority: EffectivePriority,
    /// The peer's effective priority; `None` while its heartbeats are missing.
    pub peer: Option<EffectivePriority>,
    /// The peer's configured priority, without penalties.
    pub peer_configured_priority: EffectivePriority,
    /// How ready the peer is to take over.
    pub peer_readiness: PeerReadiness,
    /// How long the peer may take to detect a reachability loss that affects both nodes.
    pub peer_loss_detection_time: Duration,
    /// The most severe fault of a service on this node. An isolated VLAN counts as essential.
    pub worst_local_fault: Option<FaultImpact>,
    /// The operator's request about which node holds the active role.
    pub operator_request: OperatorRoleRequest,
    /// Whether the peer reaches all tracked neighbours and receives this node's advertisements on all shared networks.
    pub peer_has_full_reachability: bool,
    /// Whether the router is in maintenance.
    pub is_router_in_maintenance: bool,
    /// Whether this node is in maintenance. A node in maintenance does not release the role to an unreachable peer.
    pub is_node_in_maintenance: bool,
    /// Whether this redundancy group can exchange packets with the router's first one.
    pub path_to_first_redundancy_group: PathToFirstRedundancyGroup,
    /// The hour of the day in UTC, 0 to 23.
    pub utc_hour: u8,
}

/// The conditions at the time this node became active, against which later losses are compared.
#[derive(Clone, Copy, Debug)]
struct ConditionsAtTakeover {
    active_since: Instant,
    /// The tracking penalty that has applied ever since the takeover.
    penalty: u16,
    /// The severity of [`SwitchoverInputs::worst_local_fault`] that has lasted ever since the takeover.
    fault: Option<FaultImpact>,
    /// Since when the current tracking penalty has been lower than this baseline's.
    recovered_since: Option<Instant>,
    peer_links_down: u16,
    /// Whether an operator requested the switchover. It stays set even if the peer restarts and stops reporting that.
    was_requested: bool,
}

/// The state machine that decides when the active node switches over to its peer.
#[derive(Clone, Debug, Default)]
pub struct SwitchoverDecider {
    baseline: Option<ConditionsAtTakeover>,
    /// Since when the peer has had better reachability.
    peer_better_since: Option<Instant>,
    /// Since when this node has had a new reachability loss while the peer's heartbeats are missing, so that the peer
    /// might be the better active node.
    offer_due_since: Option<Instant>,
    /// Since when the peer has been able to serve a link or service that this node lacks.
    peer_can_serve_since: Option<Instant>,
    /// Since when the peer has been fully ready for a revert.
    peer_ready_since: Option<Instant>,
    /// When this redundancy group last tried to move to the node that is active for the first group.
    join_attempted_at: Option<Instant>,
    revert_budget: SwitchoverRateLimit,
    /// Rate limit for releasing the role to an unreachable peer. It is separate, so that reverts cannot keep the role
    /// on an isolated node.
    offer_budget: SwitchoverRateLimit,
}

impl SwitchoverDecider {
    /// Decides the next action. On [`ActiveRoleAction::SwitchOver`] or [`ActiveRoleAction::Revert`], the caller hands the role
    /// over.
    pub fn evaluate(
        &mut self,
        (policy, hold_time): (FailbackPolicy, Duration),
        facts: &SwitchoverInputs,
        now: Instant,
    ) -> ActiveRoleAction {
        let Some(since) = facts.active_since else {
            self.peer_better_since = None;
            self.offer_due_since = None;
            self.peer_can_serve_since = None;
            self.peer_ready_since = None;
            return ActiveRoleAction::NoAction;
        };
        let baseline = self.update_takeover_conditions(since, facts, now);
        if facts.path_to_first_redundancy_group != PathToFirstRedundancyGroup::Connected {
            return self.action_when_cut_off_from_first_group(facts, now);
        }
        let Some(peer) = facts.peer else {
            self.peer_better_since = None;
            self.peer_can_serve_since = None;
            self.peer_ready_since = None;
            return self.action_for_unreachable_peer(baseline, facts, now);
        };
        self.offer_due_since = None;
        let is_due = match facts.operator_request {
            OperatorRoleRequest::ReturnAfterDrill => facts.peer_readiness >= PeerReadiness::InSync,
            // Require less of the peer: its missing advertisements may be the very fault that the drill found.
            OperatorRoleRequest::DrillAborted => facts.peer_readiness >= PeerReadiness::CanForward,
            OperatorRoleRequest::NoRequest
            | OperatorRoleRequest::Stay
            | OperatorRoleRequest::StayTemporarily => false,
        };
        if is_due && !facts.local_priority.has_better_reachability_than(peer) {
            return ActiveRoleAction::Revert;
        }
        if peer.has_better_reachability_than(facts.local_priority) {
            self.peer_ready_since = None;
            let has_more_links = peer.links_down < facts.local_priority.links_down;
            return self.action_for_better_connected_peer(baseline, has_more_links, facts, now);
        }
        self.peer_better_since = None;
        self.peer_can_serve_since = None;
        if peer.priority_minus_penalty() <= facts.local_priority.priority_minus_penalty() {
            self.peer_ready_since = None;
            return ActiveRoleAction::NoAction;
        }
        if policy != FailbackPolicy::Never && now - since < SWITCHOVER_REASON_ARRIVAL_TIME {
            return ActiveRoleAction::AwaitConfirmation;
        }
        self.action_for_higher_priority_peer((policy, hold_time), baseline, facts, now)
    }

    fn update_takeover_conditions(
        &mut self,
        since: Instant,
        facts: &SwitchoverInputs,
        now: Instant,
    ) -> ConditionsAtTakeover {
        let before = self.baseline.filter(|it| it.active_since == since);
        let mut baseline = before.unwrap_or(ConditionsAtTakeover {
            active_since: since,
            penalty: facts.local_priority.tracking_penalty,
            fault: facts.worst_local_fault,
            recovered_since: None,
            peer_links_down: facts.peer.map_or(0, |peer| peer.links_down),
            was_requested: false,
        });
        baseline.fault = baseline.fault.min(facts.worst_local_fault);
        baseline.was_requested |= facts.operator_request == OperatorRoleRequest::Stay;
        if baseline.was_requested && now - since < IGNORE_LOSS_AFTER_SWITCHOVER {
            baseline.penalty = baseline.penalty.max(facts.local_priority.tracking_penalty);
        }
        // Lower the baseline after a lasting recovery, so that another loss counts as new. A brief one may be spurious:
        // a neighbour whose probe method changes counts as reachable at first.
        let is_less = facts.local_priority.tracking_penalty < baseline.penalty;
        baseline.recovered_since = is_less.then(|| baseline.recovered_since.unwrap_or(now));
        let has_lasted = |at: Instant| now - at >= NEIGHBOR_RECOVERY_CONFIRM_TIME;
        if baseline.recovered_since.is_some_and(has_lasted) {
            baseline.penalty = facts.local_priority.tracking_penalty;
        }
        self.baseline = Some(baseline);
        baseline
    }

    /// Chooses the action while the peer is active for the first redundancy group and the fabric is down, so that
    /// packets for the peer's sessions are dropped here.
    fn action_when_cut_off_from_first_group(
        &mut self,
        facts: &SwitchoverInputs,
        now: Instant,
    ) -> ActiveRoleAction {
        let is_able = facts.peer.is_none() || facts.peer_readiness >= PeerReadiness::CanForward;
        let is_able =
            is_able && facts.path_to_first_redundancy_group == PathToFirstRedundancyGroup::Split;
        let is_recent = |at: Instant| now - at < GROUP_MOVE_RETRY_INTERVAL;
        if !is_able || self.join_attempted_at.is_some_and(is_recent) {
            return ActiveRoleAction::CannotJoinFirstGroup;
        }
        self.join_attempted_at = Some(now);
        ActiveRoleAction::JoinFirstGroup
    }

    /// Chooses the action while the peer's heartbeats are missing, so that its reachability is unknown. This node
    /// releases the active role only for reachability that it lost after its takeover, so the role moves at most once
    /// for each loss.
    fn action_for_unreachable_peer(
        &mut self,
        baseline: ConditionsAtTakeover,
        facts: &SwitchoverInputs,
        now: Instant,
    ) -> ActiveRoleAction {
        let local = facts.local_priority;
        if facts.is_node_in_maintenance
            || local.tracking_penalty <= baseline.penalty
            || !facts
                .peer_configured_priority
                .has_better_reachability_than(local)
        {
            self.offer_due_since = None;
            return ActiveRoleAction::NoAction;
        }
        let since = *self.offer_due_since.get_or_insert(now);
        if now - since < RESIGN_DELAY_WITHOUT_HEARTBEATS {
            return ActiveRoleAction::AwaitConfirmation;
        }
        match self.offer_budget.record_or_get_retry_delay(now) {
            Some(rest) => ActiveRoleAction::RateLimited(rest),
            None => ActiveRoleAction::OfferToSilentPeer,
        }
    }

    fn action_for_better_connected_peer(
        &mut self,
        baseline: ConditionsAtTakeover,
        has_more_links: bool,
        facts: &SwitchoverInputs,
        now: Instant,
    ) -> ActiveRoleAction {
        let outweighed_since = *self.peer_better_since.get_or_insert(now);
        let has_outage = facts.worst_local_fault == Some(FaultImpact::Essential)
            && !facts.is_node_in_maintenance;
        let sync_timeout = if has_outage {
            PEER_SYNC_TIMEOUT_ON_LOCAL_FAULT
        } else {
            PEER_SESSION_SYNC_TIMEOUT
        };
        let is_able =
            (has_more_links || has_outage) && facts.peer_readiness >= PeerReadiness::CanForward;
        self.peer_can_serve_since = is_able.then(|| self.peer_can_serve_since.unwrap_or(now));
        let able_since = self.peer_can_serve_since;
        let is_old_loss = facts.local_priority.tracking_penalty <= baseline.penalty
            && facts.worst_local_fault <= baseline.fault;
        // A node in maintenance still takes the role if only it has a certain link.
        let is_temporary =
            facts.operator_request == OperatorRoleRequest::StayTemporarily && !has_more_links;
        // The operator's request did not account for links that have since returned on the peer.
        let links_down_there = facts.peer.map_or(0, |peer| peer.links_down);
        let has_gained = has_more_links && links_down_there < baseline.peer_links_down;
        let is_wanted_here = (baseline.was_requested && !has_gained) || is_temporary;
        let confirm_time = if has_more_links {
            CARRIER_SETTLE_TIME
        } else {
            facts.peer_loss_detection_time
        };
        if is_old_loss && is_wanted_here {
            ActiveRoleAction::StayByRequest
        } else if (is_old_loss && now - baseline.active_since < SWITCHOVER_REASON_ARRIVAL_TIME)
            || now - outweighed_since < confirm_time
        {
            ActiveRoleAction::AwaitConfirmation
        } else if facts.peer_readiness >= PeerReadiness::InSync
            || able_since.is_some_and(|since| now - since >= sync_timeout)
        {
            // After the timeout, losing the sessions that the peer lacks is better than dropping packets here.
            ActiveRoleAction::SwitchOver
        } else {
            ActiveRoleAction::StayIsolated
        }
    }

    /// Applies the revert policy while the peer has the higher priority and equal reachability.
    fn action_for_higher_priority_peer(
        &mut self,
        (policy, hold_time): (FailbackPolicy, Duration),
        baseline: ConditionsAtTakeover,
        facts: &SwitchoverInputs,
        now: Instant,
    ) -> ActiveRoleAction {
        let is_ready =
            facts.peer_readiness == PeerReadiness::FullyReady && facts.peer_has_full_reachability;
        self.peer_ready_since = is_ready.then(|| self.peer_ready_since.unwrap_or(now));
        let action = match policy {
            FailbackPolicy::Never => ActiveRoleAction::StayByPolicy,
            FailbackPolicy::Manual if is_ready => ActiveRoleAction::AwaitOperator,
            FailbackPolicy::Manual => ActiveRoleAction::AwaitReadiness,
            _ if baseline.was_requested || facts.is_router_in_maintenance => {
                ActiveRoleAction::StayByRequest
            }
            _ if facts.operator_request == OperatorRoleRequest::StayTemporarily => {
                ActiveRoleAction::StayByRequest
            }
            FailbackPolicy::Immediate
                if facts.peer_readiness >= PeerReadiness::CanForward
                    && facts.peer_has_full_reachability =>
            {
                ActiveRoleAction::Revert
            }
            FailbackPolicy::Immediate => ActiveRoleAction::AwaitReadiness,
            FailbackPolicy::WhenReady => self.action_after_hold_time(hold_time, now),
            FailbackPolicy::AtWindow(hours) if hours.contains(facts.utc_hour) => {
                self.action_after_hold_time(hold_time, now)
            }
            FailbackPolicy::AtWindow(_) => ActiveRoleAction::AwaitWindow,
        };
        if action != ActiveRoleAction::Revert {
            return action;
        }
        if let Some(rest) = self.revert_budget.record_or_get_retry_delay(now) {
            return ActiveRoleAction::RateLimited(rest);
        }
        self.peer_ready_since = None;
        action
    }

    fn action_after_hold_time(&self, hold_time: Duration, now: Instant) -> ActiveRoleAction {
        let Some(since) = self.peer_ready_since else {
            return ActiveRoleAction::AwaitReadiness;
        };
        match hold_time.checked_sub(now - since) {
            Some(rest) if !rest.is_zero() => ActiveRoleAction::AwaitHoldTime(rest),
            Some(_) | None => ActiveRoleAction::Revert,
        }
    }
}

#[cfg(test)]
mod tests;
