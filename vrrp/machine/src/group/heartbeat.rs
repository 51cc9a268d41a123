//! Handles peer heartbeats and their timeout.

use core::time::Duration;

use types::{Instant, PeerState};

use super::action::Action;
use super::event::{HeartbeatState, MemberId};
use super::member::LastAdvert;
use super::peer::HeartbeatStatus;
use super::{Group, Role};
use crate::router::RouterEvent;

impl Group {
    pub(super) fn on_heartbeat(&mut self, claim: HeartbeatState, now: Instant) -> Vec<Action> {
        if claim.node == self.plan.node {
            return Vec::new();
        }
        let last = self.peer.last_heartbeat();
        if last.is_some_and(|last| last.boot == claim.boot && last.priority != claim.priority) {
            self.start_config_grace_period(now);
        }
        let was_active = last.is_some_and(|last| last.state == PeerState::Active);
        let was_silent = self.peer.current_heartbeat().is_none();
        self.peer.heartbeat_status = HeartbeatStatus::Receiving(claim);
        self.record_advert_or_heartbeat();
        self.evidence.has_heard_router |= !self.is_active() || claim.state != PeerState::Active;
        if claim.state == PeerState::Active {
            self.active_last_seen_at = Some(now);
        }
        if !claim.hears_us {
            self.peer.out_of_contact_since.get_or_insert(now);
        } else if claim.state != PeerState::Active || !self.is_active() {
            self.peer.out_of_contact_since = None;
        }
        self.highest_epoch = self.highest_epoch.max(claim.epoch);
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => self.on_heartbeat_as_backup(claim, was_active, now),
            Role::Active { epoch } => self.on_heartbeat_as_active(claim, was_silent, epoch, now),
        }
    }

    pub(super) fn on_heartbeat_timeout(&mut self, now: Instant) -> Vec<Action> {
        let Some(claim) = self.peer.current_heartbeat() else {
            return Vec::new();
        };
        self.peer.heartbeat_status = HeartbeatStatus::TimedOut(claim);
        self.peer.in_dual_active_conflict = false;
        self.peer.out_of_contact_since.get_or_insert(now);
        match &mut self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(backup) => {
                if claim.state == PeerState::Active {
                    backup.record_heartbeats_stopped(now);
                }
                self.take_over_if_due(now)
            }
            Role::Active { .. } => {
                self.probing.on_heartbeat_timeout();
                // End a simulated failure, because no peer is left to take over.
                self.end_simulated_failure()
            }
        }
    }

    /// Handles a liveness failure on one member by expiring its down timer, unless an advertisement arrived in the
    /// second half of the detection time `silence`. Other members that still receive advertisements keep the group
    /// Backup.
    pub(super) fn on_liveness_timeout(
        &mut self,
        id: MemberId,
        silence: Duration,
        now: Instant,
    ) -> Vec<Action> {
        let member = self.members.get_mut(usize::from(id.0));
        let is_old = |last: LastAdvert| last.at + silence / 2 < now;
        let member = member.filter(|it| it.last_advert.is_none_or(is_old));
        if let (Some(member), Role::Backup(backup)) = (member, &mut self.role) {
            member.takeover_blocked_until = None;
            member.handle_event(RouterEvent::Expire, now);
            backup.record_heartbeats_stopped(now);
        }
        self.take_over_if_due(now)
    }
}
