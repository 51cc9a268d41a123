//! Computes the effective priority: the configured priority less penalties for lost neighbours and links.
//!
//! Maintenance counts as losing all neighbours, which is less than any link, so the node still serves links that its
//! peer cannot.
//!
//! Penalties never cause preemption within the pair. The nodes exchange them, and the caller decides on a switchover
//! because it has more information, such as whether the peer has all sessions. Third-party routers see the lower
//! priority slightly later, so that the peer goes first.

use core::cmp::Reverse;
use core::time::Duration;

use types::{Instant, NodeId};

use super::action::Action;
use super::event::HeartbeatState;
use super::peer::HeartbeatStatus;
use super::standing::MAX_REPORTED_LINKS_DOWN;
use super::{Group, Role, Standing};
use crate::advert::Priority;
use crate::tracking::{PriorityPenalty, tracking_interval};

/// The delay before a tracking penalty lowers the advertised priority, so that the pair can switch over before
/// third-party routers react.
const DELAY_BEFORE_ADVERTISING_PENALTY: Duration = Duration::from_secs(1);

/// The priority penalty for each virtual router whose link is down. It exceeds that for all tracked neighbours.
pub const LINK_DOWN_PENALTY: u16 = 1024;
/// The penalty for maintenance, and the maximum total penalty for tracked neighbours.
const MAX_TRACKING_PENALTY: u16 = LINK_DOWN_PENALTY - 1;

/// Extracts the number of virtual routers whose link is down from `lost`, the total priority penalty in a heartbeat.
pub const fn links_down(lost: u16) -> u16 {
    Standing::decode(lost / LINK_DOWN_PENALTY).1
}

/// A node's tracking penalties and the resulting effective priority.
#[derive(Clone, Copy, Debug)]
pub(super) struct PriorityState {
    pub(super) penalty: PriorityPenalty,
    pub(super) in_maintenance: bool,
    /// Since when at least one tracked neighbour has been lost.
    lost_since: Option<Instant>,
    /// The effective priority, as used in advertisements and elections.
    pub(super) priority: Priority,
    /// Whether a higher priority currently takes the role from a working router.
    pub(super) may_preempt: bool,
}

impl PriorityState {
    pub(super) fn new(priority: Priority) -> Self {
        Self {
            penalty: PriorityPenalty::default(),
            in_maintenance: false,
            lost_since: None,
            priority,
            may_preempt: false,
        }
    }

    /// The tracking penalty in effect, which is the maximum during maintenance.
    const fn penalty(&self) -> PriorityPenalty {
        if self.in_maintenance {
            PriorityPenalty {
                lost: MAX_TRACKING_PENALTY,
                doubtful: 0,
                returning: 0,
            }
        } else {
            self.penalty
        }
    }
}

/// The takeover order of two Backups: fewest links down, then priority less tracking penalties, then node ID. The
/// greater value goes first.
type TakeoverRank = (Reverse<u16>, Priority, NodeId);

const fn takeover_rank(priority: Priority, lost: u16, node: NodeId) -> TakeoverRank {
    let priority = priority.with_penalty(lost % LINK_DOWN_PENALTY);
    (Reverse(links_down(lost)), priority, node)
}

impl HeartbeatState {
    /// The peer's links, priority and node ID, by which two Backups determine which takes over first.
    pub(super) const fn takeover_rank(&self) -> TakeoverRank {
        takeover_rank(self.priority, self.lost, self.node)
    }

    /// The number of the sender's virtual routers whose link is down.
    pub const fn links_down(&self) -> u16 {
        links_down(self.lost)
    }

    /// The sender's priority penalty, without the part that encodes its standing.
    pub const fn penalty(&self) -> u16 {
        self.links_down() * LINK_DOWN_PENALTY + self.lost % LINK_DOWN_PENALTY
    }

    /// The link count as sent, which orders Active nodes by standing first.
    pub(super) const fn reported_links_down(&self) -> u16 {
        self.lost / LINK_DOWN_PENALTY
    }
}

impl Group {
    /// The local priority after penalties, as used in advertisements and elections.
    pub const fn effective_priority(&self) -> Priority {
        self.priority_state.priority
    }

    /// This node's position in the takeover order of two Backups, equal to what the peer computes from its heartbeats.
    pub(super) fn takeover_rank(&self) -> TakeoverRank {
        takeover_rank(self.plan.priority, self.total_penalty(), self.plan.node)
    }

    /// The time between two probes of a tracked neighbour.
    pub fn tracking_interval(&self) -> Duration {
        tracking_interval(self.plan.interval)
    }

    pub(super) fn links_down(&self) -> u16 {
        let down = self.members.iter().filter(|member| !member.link_up);
        // Limit the count to what a heartbeat can encode.
        u16::try_from(down.count())
            .unwrap_or(u16::MAX)
            .min(MAX_REPORTED_LINKS_DOWN)
    }

    /// The total penalty: [`LINK_DOWN_PENALTY`] for each virtual router whose link is down, plus
    /// the weights of lost tracked neighbours. A standby also counts neighbours that have recently missed a probe.
    pub fn total_penalty(&self) -> u16 {
        let PriorityPenalty { lost, doubtful, .. } = self.priority_state.penalty();
        let neighbors = match self.role {
            Role::Active { .. } => lost,
            Role::Initialize | Role::Backup(_) => lost.saturating_add(doubtful),
        };
        // Cap the neighbour penalty, so that it never reads as a link that is down.
        let links = self.links_down().saturating_mul(LINK_DOWN_PENALTY);
        links.saturating_add(neighbors.min(MAX_TRACKING_PENALTY))
    }

    /// The penalty in heartbeats, which includes the standing of an Active node.
    pub(super) fn reported_penalty(&self) -> u16 {
        self.reported_links_down() * LINK_DOWN_PENALTY + self.total_penalty() % LINK_DOWN_PENALTY
    }

    /// Applies `change` to the penalties. If the total changes, a heartbeat is sent at once, before any advertisement
    /// with the new priority.
    pub(super) fn update_penalties(
        &mut self,
        change: impl FnOnce(&mut PriorityState),
    ) -> Vec<Action> {
        let before = self.total_penalty();
        change(&mut self.priority_state);
        if self.total_penalty() == before {
            Vec::new()
        } else {
            vec![Action::Heartbeat]
        }
    }

    /// Recomputes the virtual routers' effective priority after each event. A Backup also counts as lost the tracked
    /// neighbours that have only just resumed replying and, if preemption is enabled, those that have recently missed a
    /// probe.
    pub(super) fn update_effective_priority(&mut self, now: Instant) {
        let tracked = self.priority_state.penalty();
        let (lost, doubtful, returning) = (tracked.lost, tracked.doubtful, tracked.returning);
        // Advertise no tracking penalty while the peer receives no heartbeats, or it could mistake itself for the
        // better node.
        let is_out_of_contact = match self.peer.heartbeat_status {
            HeartbeatStatus::NeverReceived => false,
            HeartbeatStatus::Receiving(claim) => !claim.hears_us,
            HeartbeatStatus::TimedOut(_) => true,
        };
        let since = self.priority_state.lost_since.unwrap_or(now);
        self.priority_state.lost_since = (lost > 0).then_some(since);
        let counts = match self.role {
            Role::Active { .. } if is_out_of_contact => 0,
            Role::Active { .. } if now >= since + DELAY_BEFORE_ADVERTISING_PENALTY => lost,
            Role::Active { .. } => 0,
            Role::Initialize | Role::Backup(_) if self.plan.preempt_mode => {
                lost.saturating_add(returning).saturating_add(doubtful)
            }
            Role::Initialize | Role::Backup(_) => lost.saturating_add(returning),
        };
        // A link penalty is advertised at once, because any router that has the link is better.
        let links = self.links_down().saturating_mul(LINK_DOWN_PENALTY);
        let penalty = links.saturating_add(counts);
        let left = self.plan.priority.with_penalty(penalty);
        let left = left.min(self.priority_limit());
        self.priority_state.priority = if links == 0 {
            left.max(Priority::MIN_WITH_ALL_LINKS_UP.min(self.plan.priority))
        } else {
            left
        };
        let preempts = self.plan.preempt_mode
            && !self.is_config_change_recent()
            && !self.may_have_blocked_link(now);
        self.priority_state.may_preempt = preempts;
        for member in &mut self.members {
            member.router.set_preempt_mode(preempts);
            member.router.set_priority(self.priority_state.priority);
        }
    }
}
