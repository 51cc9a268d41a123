//! Handles peer heartbeats and their timeout.

use core::time::Duration;

use types::{Instant, PeerState};

use super::action::Action;
use super::event::{MemberId, PeerClaim};
use super::peer::Hearing;
use super::{Group, Role};
use crate::router::RouterEvent;

impl Group {
    pub(super) fn heartbeat(&mut self, claim: PeerClaim, now: Instant) -> Vec<Action> {
        if claim.node == self.plan.node {
            return Vec::new();
        }
        if self
            .peer
            .last_claim()
            .is_some_and(|last| last.boot == claim.boot && last.priority != claim.priority)
        {
            self.start_settling(now);
        }
        let was_active = self.peer.claimed_active();
        self.peer.hearing = Hearing::Audible(claim);
        self.hear_more_than_probes();
        if claim.state == PeerState::Active {
            self.active_heard_at = Some(now);
        }
        if !claim.hears_us {
            self.peer.apart_since.get_or_insert(now);
        } else if claim.state != PeerState::Active || !matches!(self.role, Role::Active { .. }) {
            self.peer.apart_since = None;
        }
        match self.role {
            Role::Initialize => {
                self.highest = self.highest.max(claim.epoch);
                Vec::new()
            }
            Role::Backup(_) => {
                self.highest = self.highest.max(claim.epoch);
                self.heartbeat_as_backup(claim, was_active, now)
            }
            Role::Active { epoch } => self.heartbeat_as_active(claim, epoch, now),
        }
    }

    pub(super) fn peer_silent(&mut self, now: Instant) -> Vec<Action> {
        let Some(claim) = self.peer.audible() else {
            return Vec::new();
        };
        self.peer.hearing = Hearing::Silent(claim);
        self.peer.in_conflict = false;
        self.peer.apart_since.get_or_insert(now);
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => self.peer_silent_as_backup(claim, now),
            Role::Active { .. } => {
                self.probing.lose_sight();
                // Nobody is left for whom it could play dead.
                self.speak_again()
            }
        }
    }

    /// That member waits for no more adverts, unless one came in the second half of the silence. Others that still hear an
    /// Active router keep the group Backup.
    pub(super) fn router_silent(
        &mut self,
        id: MemberId,
        silence: Duration,
        now: Instant,
    ) -> Vec<Action> {
        let member = self.members.get_mut(usize::from(id.0));
        let member = member.filter(|it| it.last.is_none_or(|last| last.at + silence / 2 < now));
        if let (Some(member), Role::Backup(backup)) = (member, &mut self.role) {
            member.held_until = None;
            member.drive(RouterEvent::Expire, now);
            backup.note_silence(now);
        }
        self.take_over_if_due(now)
    }
}
