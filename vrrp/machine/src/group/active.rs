//! The Active state: handles competing routers and releases the role.

use core::cmp::Ordering;

use types::{Epoch, Instant, PeerState, SwitchoverReason};

use super::action::{Action, DetectionSource, DualActive, GroupReport, StateName, TransitionCause};
use super::backup::BackupState;
use super::dual_active::PeerMessage;
use super::event::{HeartbeatState, MemberId};
use super::{Group, Role, Standing};
use crate::advert::{Advert, Priority};
use crate::election::{self, ElectionResult};
use crate::router::{RouterEvent, RouterState};

impl Group {
    pub(super) fn on_advert_as_active(
        &mut self,
        id: MemberId,
        advert: Advert,
        now: Instant,
    ) -> Vec<Action> {
        if self.standing() < Standing::Established && advert.priority > self.priority_limit() {
            // Step down silently: any further frame would take the virtual MAC addresses from the serving router.
            let cause = match self.peer.node() {
                Some(node) if self.peer.is_advert_source(advert.source) => {
                    TransitionCause::BetterPeer(node)
                }
                Some(_) | None => TransitionCause::BetterRouter(advert.source),
            };
            return self.yield_to_active_peer(cause, DetectionSource::Advertisement, now);
        }
        // The peer may still advertise a new member in another group, from an address that this group has not learned.
        if self.peer.has_two_way_heartbeats()
            && self
                .members
                .iter()
                .any(|it| it.id == id && it.is_recently_added)
        {
            return Vec::new();
        }
        if !self.peer.is_advert_source(advert.source)
            || advert.priority == Priority::RELEASE_ACTIVE_ROLE
        {
            // A third-party router ends a simulated failure.
            let mut actions = self.end_simulated_failure();
            actions.extend(self.handle_advert_per_rfc9568(id, advert, now));
            return actions;
        }
        if let Some(silence) = self.simulated_failure {
            return if self.peer_can_take_over() {
                self.on_takeover_in_simulated_failure(silence, now)
            } else {
                self.end_simulated_failure()
            };
        }
        match (self.peer.current_heartbeat(), self.peer.node()) {
            // The peer's heartbeat carries its epoch, which decides; replying to the advertisement would only cause a
            // reply loop.
            (Some(claim), _) if claim.hears_us => Vec::new(),
            (Some(_) | None, Some(node)) => {
                self.resolve_dual_active(id, PeerMessage::Advert(advert.priority, node), now)
            }
            (Some(_) | None, None) => self.handle_advert_per_rfc9568(id, advert, now),
        }
    }

    /// Handles a third-party or priority 0 advertisement by RFC 9568 §6.4.3. The group follows the member's result.
    fn handle_advert_per_rfc9568(
        &mut self,
        id: MemberId,
        advert: Advert,
        now: Instant,
    ) -> Vec<Action> {
        let Some(member) = self.members.get_mut(usize::from(id.0)) else {
            return Vec::new();
        };
        let mut answers = member.handle_event(RouterEvent::AdvertReceived(advert), now);
        match member.router.state() {
            RouterState::Active { .. } => {
                if advert.priority != Priority::RELEASE_ACTIVE_ROLE {
                    // The other router's advertisements have moved the virtual MAC address in the switches; move it
                    // back.
                    answers.push(Action::Announce { member: id });
                }
                answers
            }
            RouterState::Initialize | RouterState::Backup { .. } => {
                member.record_advert(advert, now);
                self.active_last_seen_at = Some(now);
                // A peer from which no heartbeat was ever received is treated like a third-party router.
                let report = self.report_dual_active(DetectionSource::Advertisement, now);
                let report = report.filter(|_| self.peer.is_advert_source(advert.source));
                // The receiving member is already Backup; the other members release their addresses.
                let actions = self.step_down(TransitionCause::BetterRouter(advert.source), now);
                report.into_iter().chain(actions).collect()
            }
        }
    }

    pub(super) fn on_heartbeat_as_active(
        &mut self,
        claim: HeartbeatState,
        was_peer_silent: bool,
        epoch: Epoch,
        now: Instant,
    ) -> Vec<Action> {
        if claim.state == PeerState::Active {
            let verdict = election::elect_by_epoch(epoch, claim.epoch);
            let by = DetectionSource::Heartbeat;
            match (self.compare_links_and_uptime(&claim), verdict) {
                (Ordering::Greater, _) => {
                    self.yield_to_active_peer(TransitionCause::BetterPeer(claim.node), by, now)
                }
                (Ordering::Less, ElectionResult::Yield) => {
                    let mut actions = self.raise_epoch(epoch);
                    actions.extend(self.announce_addresses_on_up_links());
                    actions
                }
                (Ordering::Equal, ElectionResult::Yield) => {
                    self.yield_to_active_peer(TransitionCause::HigherEpoch(claim.epoch), by, now)
                }
                (Ordering::Less | Ordering::Equal, ElectionResult::Stay) => {
                    self.on_lower_epoch_active_peer(epoch, claim.epoch)
                }
            }
        } else {
            let mut actions = Vec::new();
            if std::mem::take(&mut self.peer.in_dual_active_conflict) {
                actions.extend(self.announce_addresses_on_up_links());
                actions.push(Action::Report(GroupReport::ConflictOver));
            } else if was_peer_silent {
                // The peer may have been Active meanwhile, and have stepped down before any of its heartbeats arrived.
                actions.extend(self.announce_addresses_on_up_links());
            }
            if claim.epoch > epoch {
                actions.extend(self.raise_epoch(epoch));
            }
            if !self.peer_can_take_over() {
                actions.extend(self.end_simulated_failure());
            }
            actions
        }
    }

    /// Compares two Active nodes by standing, links and uptime, whatever their epochs are; `Less` means that this node wins.
    ///
    /// Uptime alone never makes a node step down: the older node claims a higher epoch, and the other yields to that.
    /// So exactly one stays Active even if only one has the tie-breaker enabled, and whatever their clocks show,
    /// because both compare the same two start times.
    fn compare_links_and_uptime(&self, claim: &HeartbeatState) -> Ordering {
        let is_tie = (self.plan.priority, self.reported_penalty()) == (claim.priority, claim.lost);
        let is_senior = self.plan.uptime_tiebreaker && self.plan.boot < claim.boot;
        if is_tie && is_senior && !self.is_simulating_failure() {
            Ordering::Less
        } else {
            self.reported_links_down().cmp(&claim.reported_links_down())
        }
    }

    pub(super) fn on_epoch_recorded_in_raft(
        &mut self,
        seen: Epoch,
        is_past: bool,
        now: Instant,
    ) -> Vec<Action> {
        self.highest_epoch = self.highest_epoch.max(seen);
        let Role::Active { epoch } = self.role else {
            return Vec::new();
        };
        if seen <= epoch {
            Vec::new()
        } else if is_past
            || seen.owner() == Some(self.plan.node)
            || self.has_recently_won_dual_active(now)
        {
            self.raise_epoch(epoch)
        } else {
            let cause = TransitionCause::HigherEpoch(seen);
            self.yield_to_active_peer(cause, DetectionSource::Cluster, now)
        }
    }

    /// Handles a peer that is Active under a lower epoch, and will step down on the next heartbeat. Announces the
    /// addresses now, and again when the conflict ends, to correct switches and neighbour caches.
    fn on_lower_epoch_active_peer(&mut self, ours: Epoch, theirs: Epoch) -> Vec<Action> {
        if self.peer.in_dual_active_conflict {
            return Vec::new();
        }
        self.peer.in_dual_active_conflict = true;
        let mut actions = vec![Action::Heartbeat];
        actions.extend(self.announce_addresses_on_up_links());
        actions.push(Action::Report(GroupReport::Conflict { ours, theirs }));
        actions
    }

    /// Makes this node Active under a new epoch above every epoch seen so far.
    pub(super) fn claim_next_epoch(&mut self) -> Epoch {
        let highest = self.highest_epoch.max(self.other_groups_epoch);
        let epoch = highest.next_claimable_by(self.plan.node);
        self.highest_epoch = epoch;
        self.last_claimed_epoch = epoch;
        self.role = Role::Active { epoch };
        epoch
    }

    /// Claims a new epoch while staying Active, so that this node's records take precedence over those that another
    /// node wrote under a higher epoch. The other node is either no longer Active, or took over with fewer links while
    /// the two were out of contact.
    pub(super) fn raise_epoch(&mut self, from: Epoch) -> Vec<Action> {
        let to = self.claim_next_epoch();
        let mut actions = vec![
            Action::OpenGate(to),
            Action::Heartbeat,
            Action::Report(GroupReport::EpochRaised { from, to }),
        ];
        actions.extend(self.end_simulated_failure());
        actions
    }

    /// Steps down because another node is already Active: all members become Backup without sending priority 0.
    pub(super) fn yield_to_active_peer(
        &mut self,
        cause: TransitionCause,
        found_by: DetectionSource,
        now: Instant,
    ) -> Vec<Action> {
        if let Some(silence) = self.simulated_failure {
            return self.on_takeover_in_simulated_failure(silence, now);
        }
        let from = self.state_name();
        let mut actions = vec![Action::CloseGate];
        let backup = BackupState::without_takeover_until(now);
        actions.extend(self.become_backup(backup, RouterEvent::Yield, now));
        self.active_last_seen_at = Some(now);
        actions.extend(self.report_dual_active(found_by, now));
        actions.push(self.report_transition(from, cause, now, now));
        actions
    }

    /// Builds the report that both nodes were Active. Returns `None` if contact with the peer was never lost, as when
    /// the peer preempts. Also returns `None` if this process was stalled, and learns in the same instant that it lost
    /// contact and that the peer took over, or if it has had no traffic since its start.
    fn report_dual_active(&self, found_by: DetectionSource, now: Instant) -> Option<Action> {
        let since = self.peer.out_of_contact_since;
        let since = since.filter(|it| *it < now && self.standing() > Standing::Unproven)?;
        Some(Action::Report(GroupReport::DualActive(DualActive {
            found_by,
            at_most: now - since,
            ended_at: now,
        })))
    }

    pub(super) fn on_release_request(
        &mut self,
        reason: SwitchoverReason,
        now: Instant,
    ) -> Vec<Action> {
        // A peer without heartbeats may be dead, so wait less before taking the role back.
        let has_peer = self.peer.current_heartbeat().is_some();
        let hold = self.active_down_interval() * if has_peer { 3 } else { 1 };
        self.hand_over_active_role(TransitionCause::Release(reason), now + hold, now)
    }

    /// Releases the active role in a planned switchover. This node keeps forwarding until another one takes over, and
    /// reclaims the role after `hold_until` if none does.
    pub(super) fn hand_over_active_role(
        &mut self,
        cause: TransitionCause,
        hold_until: Instant,
        now: Instant,
    ) -> Vec<Action> {
        if !self.is_active() {
            return Vec::new();
        }
        let reason = if let TransitionCause::Release(reason) = cause {
            reason
        } else {
            SwitchoverReason::OutOfReach
        };
        let mut actions = vec![Action::Drain];
        let backup = BackupState::after_releasing_role(reason, now, hold_until);
        actions.extend(self.become_backup(backup, RouterEvent::Withdraw, now));
        actions.push(self.report_transition(StateName::Active, cause, now, now));
        let peer = self.peer.current_heartbeat();
        if peer.is_some_and(|claim| claim.state == PeerState::Active) {
            actions.extend(self.on_successor_active(now));
        }
        actions
    }

    /// Leaves the Active state: passes `event` to the members, enters `backup` and sends a heartbeat.
    pub(super) fn become_backup(
        &mut self,
        backup: BackupState,
        event: RouterEvent,
        now: Instant,
    ) -> Vec<Action> {
        let mut actions = self.dispatch_to_members(event, now);
        self.role = Role::Backup(backup);
        self.peer.in_dual_active_conflict = false;
        actions.push(Action::Heartbeat);
        actions
    }
}
