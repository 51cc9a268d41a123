//! The Active state: handles competing routers and releases the role.

use core::cmp::Ordering;

use types::{Epoch, Instant, PeerState, SwitchoverReason};

use super::action::{Action, Cause, DetectionSource, DualActive, Report};
use super::backup::Backup;
use super::dual_active::PeerMessage;
use super::event::{MemberId, PeerClaim};
use super::{Group, Role};
use crate::advert::{Advert, Priority};
use crate::election::{self, Verdict};
use crate::router::{RouterEvent, RouterState};

impl Group {
    pub(super) fn heard_as_active(
        &mut self,
        id: MemberId,
        advert: Advert,
        now: Instant,
    ) -> Vec<Action> {
        // The peer may still advertise a new member in another group, from an address that this group has not learned.
        if self.peer.is_in_touch() && self.members.iter().any(|it| it.id == id && it.is_new) {
            return Vec::new();
        }
        if !self.peer.sends_from(advert.source) || advert.priority == Priority::RELEASE {
            // A third party is no part of a rehearsal.
            let mut actions = self.speak_again();
            actions.extend(self.heard_by_rfc(id, advert, now));
            return actions;
        }
        if let Some(silence) = self.silence {
            return if self.may_be_replaced() {
                self.replaced(silence, now)
            } else {
                self.speak_again()
            };
        }
        match (self.peer.audible(), self.peer.node()) {
            // Its heartbeat brings the epoch, which decides; an answer here would only echo.
            (Some(claim), _) if claim.hears_us => Vec::new(),
            (Some(_) | None, Some(node)) => {
                self.resolve_dual_active(id, PeerMessage::Advert(advert.priority, node), now)
            }
            (Some(_) | None, None) => self.heard_by_rfc(id, advert, now),
        }
    }

    /// A third party, or a resignation: RFC 9568 §6.4.3 decides, and the group follows its member.
    fn heard_by_rfc(&mut self, id: MemberId, advert: Advert, now: Instant) -> Vec<Action> {
        let Some(member) = self.members.get_mut(usize::from(id.0)) else {
            return Vec::new();
        };
        let mut answers = member.drive(RouterEvent::Heard(advert), now);
        match member.router.state() {
            RouterState::Active { .. } => {
                if advert.priority != Priority::RELEASE {
                    // Its adverts have moved the virtual MAC in the switches: call it back.
                    answers.push(Action::Announce { member: id });
                }
                answers
            }
            RouterState::Initialize | RouterState::Backup { .. } => {
                member.note(advert, now);
                self.active_heard_at = Some(now);
                // A peer whose heartbeats were never heard is judged like anybody.
                let report = self.report_dual_active(DetectionSource::Advertisement, now);
                let report = report.filter(|_| self.peer.sends_from(advert.source));
                // The one that heard is Backup already; the others leave their addresses free.
                let actions = self.step_down(Cause::BetterRouter(advert.source), now);
                report.into_iter().chain(actions).collect()
            }
        }
    }

    pub(super) fn heartbeat_as_active(
        &mut self,
        claim: PeerClaim,
        epoch: Epoch,
        now: Instant,
    ) -> Vec<Action> {
        self.highest = self.highest.max(claim.epoch);
        if claim.state == PeerState::Active {
            let verdict = election::by_epoch(epoch, claim.epoch);
            match (self.precedence(&claim), verdict) {
                (Ordering::Greater, _) => self.yield_all(
                    Cause::BetterPeer(claim.node),
                    DetectionSource::Heartbeat,
                    now,
                ),
                (Ordering::Less, Verdict::Yield) => {
                    let mut actions = self.raise_epoch(epoch);
                    actions.extend(self.announce_all());
                    actions
                }
                (Ordering::Equal, Verdict::Yield) => self.yield_all(
                    Cause::HigherEpoch(claim.epoch),
                    DetectionSource::Heartbeat,
                    now,
                ),
                (Ordering::Less | Ordering::Equal, Verdict::Stay) => {
                    self.insist(epoch, claim.epoch)
                }
            }
        } else {
            let mut actions = Vec::new();
            if self.peer.in_conflict {
                self.peer.in_conflict = false;
                actions.extend(self.announce_all());
                actions.push(Action::Report(Report::ConflictOver));
            }
            if claim.epoch > epoch {
                actions.extend(self.raise_epoch(epoch));
            }
            if !self.may_be_replaced() {
                actions.extend(self.speak_again());
            }
            actions
        }
    }

    /// Who comes first of two that are Active, whatever their epochs are; `Less` is this node.
    ///
    /// Uptime never makes a node give way: the senior claims a higher epoch, and that does. So one of them stays, also while only
    /// one was told to use it, and whatever their clocks say, since both compare the same two numbers.
    fn precedence(&self, claim: &PeerClaim) -> Ordering {
        let is_tie = (self.plan.priority, self.lost()) == (claim.priority, claim.lost);
        let is_senior = self.plan.uptime_tiebreaker && self.plan.boot < claim.boot;
        if is_tie && is_senior && !self.is_silent() {
            Ordering::Less
        } else {
            self.links_down().cmp(&claim.links_down())
        }
    }

    pub(super) fn seen_epoch(&mut self, seen: Epoch, is_past: bool, now: Instant) -> Vec<Action> {
        match self.role {
            Role::Active { epoch } if seen > epoch => {
                self.highest = self.highest.max(seen);
                if is_past || seen.owner() == Some(self.plan.node) || self.has_just_won(now) {
                    self.raise_epoch(epoch)
                } else {
                    self.yield_all(Cause::HigherEpoch(seen), DetectionSource::Cluster, now)
                }
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => {
                self.highest = self.highest.max(seen);
                Vec::new()
            }
        }
    }

    /// The peer is Active under a lower epoch. It gives way on our heartbeat; what its frames have
    /// moved in switches and neighbour tables is moved back now, and once more when it is over.
    fn insist(&mut self, ours: Epoch, theirs: Epoch) -> Vec<Action> {
        if self.peer.in_conflict {
            return Vec::new();
        }
        self.peer.in_conflict = true;
        let mut actions = vec![Action::Heartbeat];
        actions.extend(self.announce_all());
        actions.push(Action::Report(Report::Conflict { ours, theirs }));
        actions
    }

    /// From now on this node is Active under an epoch above every one ever seen.
    pub(super) fn claim_next_epoch(&mut self) -> Epoch {
        let epoch = self.highest.max(self.elsewhere).next_for(self.plan.node);
        self.highest = epoch;
        self.claimed = epoch;
        self.role = Role::Active { epoch };
        epoch
    }

    /// A higher epoch than ours was used by somebody who is not Active, or who took over with fewer links while we were not
    /// heard. Without a newer one our records would lose against that one's.
    pub(super) fn raise_epoch(&mut self, from: Epoch) -> Vec<Action> {
        let to = self.claim_next_epoch();
        let mut actions = vec![
            Action::OpenGate(to),
            Action::Heartbeat,
            Action::Report(Report::EpochRaised { from, to }),
        ];
        actions.extend(self.speak_again());
        actions
    }

    /// Somebody else has the role already: all members go at once and say nothing on the wire.
    pub(super) fn yield_all(
        &mut self,
        cause: Cause,
        found_by: DetectionSource,
        now: Instant,
    ) -> Vec<Action> {
        if let Some(silence) = self.silence {
            return self.replaced(silence, now);
        }
        let from = self.state_name();
        let mut actions = vec![Action::CloseGate];
        actions.extend(self.drive_all(RouterEvent::Yield, now));
        self.role = Role::Backup(Backup::holding_until(now));
        self.active_heard_at = Some(now);
        self.peer.in_conflict = false;
        actions.push(Action::Heartbeat);
        actions.extend(self.report_dual_active(found_by, now));
        actions.push(self.transition(from, cause, now, now));
        actions
    }

    /// Nothing of a peer that preempts, which has been heard all the time; nor of a process that has stood still, and learns in
    /// one moment that it was out of touch and that it has been replaced.
    fn report_dual_active(&self, found_by: DetectionSource, now: Instant) -> Option<Action> {
        let since = self.peer.apart_since.filter(|since| *since < now)?;
        Some(Action::Report(Report::DualActive(DualActive {
            found_by,
            at_most: now - since,
            ended_at: now,
        })))
    }

    /// The role is given away in peace. Packets go on through this node until another one has it, and if nobody takes it, it
    /// comes back after `hold_until`.
    pub(super) fn hand_over(
        &mut self,
        cause: Cause,
        hold_until: Instant,
        now: Instant,
    ) -> Vec<Action> {
        match self.role {
            Role::Active { .. } => {
                let from = self.state_name();
                let mut actions = vec![Action::Linger];
                actions.extend(self.drive_all(RouterEvent::Withdraw, now));
                let parting = if let Cause::Release(parting) = cause {
                    parting
                } else {
                    SwitchoverReason::OutOfReach
                };
                self.role = Role::Backup(Backup::released(parting, now, hold_until));
                self.peer.in_conflict = false;
                actions.push(Action::Heartbeat);
                actions.push(self.transition(from, cause, now, now));
                let peer = self.peer.audible();
                if peer.is_some_and(|claim| claim.state == PeerState::Active) {
                    actions.extend(self.note_successor(now));
                }
                actions
            }
            Role::Initialize | Role::Backup(_) => Vec::new(),
        }
    }
}
