//! Simulates a node or link failure for a drill, without losing packets.
//!
//! ```text
//! Active ──PlayDead──► Active, silent ──peer is Active──► Backup, drains, requests the role back
//!   ▲                        │
//!   └────────────────────────┘ no takeover, a third party took over, or the peer is down or lacks a link
//! ```
//!
//! The node goes silent on every link but forwards until the peer is Active. The peer takes over as from a
//! dead node, so the silence lasts as long as a real outage would.
//!
//! For a link failure, that link's virtual routers go silent and heartbeats report it down, while forwarding
//! on it continues until the peer is Active.

use types::{Instant, PeerState, SwitchoverReason};

use super::action::{Action, TransitionCause};
use super::backup::BackupState;
use super::{Group, Role};
use crate::router::RouterEvent;

/// The maximum length of a simulated node failure, in advertisement intervals. At any priority, this is twice the
/// peer's detection time.
pub const MAX_SIMULATED_FAILURE_ADVERT_INTERVALS: u32 = 8;

/// A simulated node failure, during which the Active router forwards but sends no advertisements or heartbeats.
#[derive(Clone, Copy, Debug)]
pub(super) struct SimulatedFailure {
    started_at: Instant,
    /// When the simulation ends if no other router has taken over.
    pub(super) ends_at: Instant,
}

impl Group {
    /// Whether this node is simulating its failure, and so must send no advertisements, probes or heartbeats.
    pub const fn is_simulating_failure(&self) -> bool {
        self.simulated_failure.is_some()
    }

    /// Starts a simulated node failure, but only if this node is Active and has two-way heartbeats with a peer that can
    /// take over.
    pub(super) fn start_simulated_failure(&mut self, now: Instant) -> Vec<Action> {
        let has_contact = self.peer.has_two_way_heartbeats();
        let has_role = self.is_active();
        if has_role && has_contact && self.peer_can_take_over() && !self.is_simulating_failure() {
            self.simulated_failure = Some(SimulatedFailure {
                started_at: now,
                ends_at: now
                    + self.plan.interval.duration() * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS,
            });
        }
        Vec::new()
    }

    /// Whether the peer is running and has at least as many links, so that a simulated failure loses no traffic.
    pub(super) fn peer_can_take_over(&self) -> bool {
        let claim = self.peer.current_heartbeat();
        claim.is_some_and(|claim| match claim.state {
            PeerState::Backup | PeerState::Fault | PeerState::Active => {
                claim.links_down() <= self.links_down()
            }
            PeerState::Initialize | PeerState::Released => false,
        })
    }

    /// Handles an injected link failure. The role is offered as for a real one, and requested back as after any drill.
    pub(super) fn on_injected_link_down(&mut self, now: Instant) -> Vec<Action> {
        if self.peer_is_unready_or_has_no_more_links() {
            return vec![Action::Heartbeat];
        }
        let cause = TransitionCause::Release(SwitchoverReason::Drill);
        let actions = self.hand_over_active_role(cause, now + self.active_down_interval(), now);
        if let Role::Backup(backup) = &mut self.role {
            backup.state_sent_while_takeover_blocked = PeerState::Released;
        }
        actions
    }

    /// Notifies the peer at once that the drill is over, to request the role back.
    pub(super) fn request_active_role_back(&mut self) -> Vec<Action> {
        match &mut self.role {
            Role::Backup(backup) if backup.switchover_reason == Some(SwitchoverReason::Drill) => {
                backup.switchover_reason = Some(SwitchoverReason::Recall);
                vec![Action::Heartbeat]
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// Removes the actions that send packets while a failure is simulated. The simulation ends when this node leaves
    /// the Active state.
    pub(super) fn suppress_if_simulating_failure(
        &mut self,
        mut actions: Vec<Action>,
    ) -> Vec<Action> {
        if !self.is_active() {
            self.simulated_failure = None;
        }
        if self.is_simulating_failure() {
            actions.retain(|action| match action {
                Action::Advertise { .. }
                | Action::Announce { .. }
                | Action::Probe(_)
                | Action::Heartbeat => false,
                Action::OpenGate(_) | Action::Drain | Action::CloseGate | Action::Report(_) => true,
            });
        }
        actions
    }

    /// Ends any simulated failure, and reasserts the active role with a heartbeat, advertisements and announcements.
    pub(super) fn end_simulated_failure(&mut self) -> Vec<Action> {
        if self.simulated_failure.take().is_none() {
            return Vec::new();
        }
        let mut actions = vec![Action::Heartbeat];
        // Advertise as well, because the HA links may have failed meanwhile.
        actions.extend(self.members_with_link_up().map(|id| self.advert_action(id)));
        actions.extend(self.announce_addresses_on_up_links());
        actions
    }

    /// Handles the peer's takeover during a simulated failure: starts draining, and reports the drill in a heartbeat.
    pub(super) fn on_takeover_in_simulated_failure(
        &mut self,
        silence: SimulatedFailure,
        now: Instant,
    ) -> Vec<Action> {
        let from = self.state_name();
        self.simulated_failure = None;
        let mut actions = vec![Action::Drain];
        let backup =
            BackupState::after_releasing_role(SwitchoverReason::Drill, silence.started_at, now);
        actions.extend(self.become_backup(backup, RouterEvent::Yield, now));
        self.active_last_seen_at = Some(now);
        let cause = TransitionCause::Release(SwitchoverReason::Drill);
        actions.push(self.report_transition(from, cause, now, now));
        actions.extend(self.on_successor_active(now));
        actions
    }
}
