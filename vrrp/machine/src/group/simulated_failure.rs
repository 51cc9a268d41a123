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

use super::action::{Action, Cause};
use super::backup::Backup;
use super::{Group, Role};
use crate::router::RouterEvent;

/// Advertisement intervals for which an Active router is silent in a rehearsal: with any priority, twice what the peer needs to
/// notice.
pub const REHEARSAL: u32 = 8;

/// An Active router that says nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Silence {
    begun_at: Instant,
    /// Nobody wants the role.
    pub(super) ends_at: Instant,
}

impl Group {
    /// Whether others are to take this node for dead: nothing may leave it, heartbeats neither.
    pub const fn is_silent(&self) -> bool {
        self.silence.is_some()
    }

    /// Nobody would take the role over from a node that has none, or is not heard anyway.
    pub(super) fn play_dead(&mut self, now: Instant) -> Vec<Action> {
        let is_heard = self.peer.audible().is_some_and(|claim| claim.hears_us);
        let has_role = matches!(self.role, Role::Active { .. });
        if has_role && is_heard && self.may_be_replaced() && !self.is_silent() {
            self.silence = Some(Silence {
                begun_at: now,
                ends_at: now + self.plan.interval.duration() * REHEARSAL,
            });
        }
        Vec::new()
    }

    /// Whether the peer is there, and has no fewer links: else a rehearsal would cost something.
    pub(super) fn may_be_replaced(&self) -> bool {
        self.peer.audible().is_some_and(|claim| match claim.state {
            PeerState::Backup | PeerState::Fault | PeerState::Active => {
                claim.links_down() <= self.links_down()
            }
            PeerState::Initialize | PeerState::Released => false,
        })
    }

    /// A link is said to be down. The role is offered as it would be then, and wanted back as after any drill.
    pub(super) fn lend_for_a_link(&mut self, now: Instant) -> Vec<Action> {
        if self.is_unsurpassed() {
            return vec![Action::Heartbeat];
        }
        let down = self.plan.interval.active_down_interval(self.plan.priority);
        let actions = self.hand_over(Cause::Release(SwitchoverReason::Drill), now + down, now);
        if let Role::Backup(backup) = &mut self.role {
            backup.told = PeerState::Released;
        }
        actions
    }

    /// The peer hears at once that a drill is over.
    pub(super) fn recall(&mut self) -> Vec<Action> {
        match &mut self.role {
            Role::Backup(backup) if backup.parting == Some(SwitchoverReason::Drill) => {
                backup.parting = Some(SwitchoverReason::Recall);
                vec![Action::Heartbeat]
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// What of `actions` a dead node would have done. A silence ends with the role.
    pub(super) fn hush(&mut self, mut actions: Vec<Action>) -> Vec<Action> {
        if !matches!(self.role, Role::Active { .. }) {
            self.silence = None;
        }
        if self.is_silent() {
            actions.retain(|action| match action {
                Action::Advertise { .. }
                | Action::Announce { .. }
                | Action::Probe(_)
                | Action::Heartbeat => false,
                Action::OpenGate(_) | Action::Linger | Action::CloseGate | Action::Report(_) => {
                    true
                }
            });
        }
        actions
    }

    /// Everybody hears again where the role is.
    pub(super) fn speak_again(&mut self) -> Vec<Action> {
        if self.silence.take().is_none() {
            return Vec::new();
        }
        let mut actions = vec![Action::Heartbeat];
        // The HA links may have gone meanwhile.
        let priority = self.effective_priority();
        let linked = self.members.iter().filter(|member| member.link_up);
        actions.extend(linked.map(|member| Action::Advertise {
            member: member.id,
            priority,
        }));
        actions.extend(self.announce_all());
        actions
    }

    /// The peer has taken the role from a node that it took for dead: now it may hear that it was lent.
    pub(super) fn replaced(&mut self, silence: Silence, now: Instant) -> Vec<Action> {
        let from = self.state_name();
        self.silence = None;
        self.peer.in_conflict = false;
        let mut actions = vec![Action::Linger];
        actions.extend(self.drive_all(RouterEvent::Yield, now));
        self.role = Role::Backup(Backup::released(
            SwitchoverReason::Drill,
            silence.begun_at,
            now,
        ));
        self.active_heard_at = Some(now);
        actions.push(Action::Heartbeat);
        actions.push(self.transition(from, Cause::Release(SwitchoverReason::Drill), now, now));
        actions.extend(self.note_successor(now));
        actions
    }
}
