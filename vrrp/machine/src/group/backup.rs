//! The Backup state: decides when to take over.

use core::time::Duration;

use types::{Instant, PeerState, SwitchoverReason};

use super::action::{Action, GroupReport, TransitionCause};
use super::event::{HeartbeatState, MemberId, has_given_up_active_role};
use super::{Group, Role};
use crate::advert::{Advert, Priority};
use crate::router::RouterEvent;

/// Evidence that the Active router is gone, in addition to its missing advertisements.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ActiveDownEvidence {
    None,
    /// Heartbeats of the Active peer have stopped.
    HeartbeatsStopped(Instant),
    /// The Active router sent priority 0.
    Resigned(Instant),
    /// The Active peer reported in a heartbeat that it stepped down.
    SteppedDown(Instant),
}

impl ActiveDownEvidence {
    const fn detected_at(self) -> Option<Instant> {
        match self {
            Self::None => None,
            Self::HeartbeatsStopped(at) | Self::Resigned(at) | Self::SteppedDown(at) => Some(at),
        }
    }

    /// The takeover cause for this evidence. `reason` is the switchover reason in the peer's last heartbeat.
    const fn cause(self, reason: Option<SwitchoverReason>) -> TransitionCause {
        match self {
            Self::None => TransitionCause::ActiveDownTimer,
            Self::HeartbeatsStopped(_) => TransitionCause::PeerSilent,
            Self::Resigned(_) => TransitionCause::PriorityZero,
            Self::SteppedDown(_) => TransitionCause::PeerReleased(reason),
        }
    }
}

/// How long the former Active node keeps forwarding (drains) after another node has taken over, for frames that are
/// still in flight. Its last frames may make a switch relearn its port; the new Active node's second advertisement or
/// announcement corrects that within this time.
const MAX_FORWARDING_AFTER_PEER_TAKEOVER: Duration = Duration::from_millis(110);

/// Forwarding that continues briefly after a switchover.
#[derive(Clone, Copy, Debug)]
struct PostSwitchoverForwarding {
    started_at: Instant,
    /// When draining ends; `None` until another router is Active.
    ends_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BackupState {
    /// The end of the hold time, before which this node does not take over.
    hold_until: Instant,
    /// The state that heartbeats report until `hold_until`: `Released` to offer the role, or else `Initialize`.
    pub(super) state_sent_while_takeover_blocked: PeerState,
    /// Why this node released the active role; `None` unless it was a switchover.
    pub(super) switchover_reason: Option<SwitchoverReason>,
    /// Set while this node still forwards after a switchover.
    drain: Option<PostSwitchoverForwarding>,
    /// The end of a takeover delay that is granted because the local thread ran late, at most once until the next
    /// advertisement.
    grace_until: Option<Instant>,
    evidence: ActiveDownEvidence,
    /// Whether the Active peer's missing advertisements have been reported.
    missing_adverts_reported: bool,
}

impl BackupState {
    pub(super) const fn without_takeover_until(hold_until: Instant) -> Self {
        Self {
            hold_until,
            state_sent_while_takeover_blocked: PeerState::Initialize,
            switchover_reason: None,
            drain: None,
            grace_until: None,
            evidence: ActiveDownEvidence::None,
            missing_adverts_reported: false,
        }
    }

    /// The Backup state after releasing the active role at `now`; the role is not reclaimed before `hold_until`. Unless
    /// `reason` allows any successor, the role is offered only to a peer with at least as many links.
    pub(super) const fn after_releasing_role(
        reason: SwitchoverReason,
        now: Instant,
        hold_until: Instant,
    ) -> Self {
        Self {
            state_sent_while_takeover_blocked: if reason.ignores_peer_faults() {
                PeerState::Initialize
            } else {
                PeerState::Released
            },
            switchover_reason: Some(reason),
            drain: Some(PostSwitchoverForwarding {
                started_at: now,
                ends_at: None,
            }),
            ..Self::without_takeover_until(hold_until)
        }
    }

    pub(super) const fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    pub(super) const fn stop_draining(&mut self) {
        self.drain = None;
    }

    /// When draining ends; `None` if not draining, or until another router is Active.
    pub(super) fn drain_deadline(&self) -> Option<Instant> {
        self.drain?.ends_at
    }

    /// The state to report in heartbeats. During the hold time this node is not ready to take over, and the peer must
    /// not wait for it.
    pub(super) fn heartbeat_state(&self, has_all_links: bool, now: Instant) -> PeerState {
        if now >= self.hold_until && has_all_links {
            PeerState::Backup
        } else if now >= self.hold_until {
            PeerState::Fault
        } else {
            self.state_sent_while_takeover_blocked
        }
    }

    /// Delays a takeover by one interval if the local thread was late and may have missed an advertisement. This
    /// happens only once, because a machine that is always late must still take over.
    pub(super) fn compensate_for_late_wakeup(
        &mut self,
        late: Duration,
        interval: Duration,
        now: Instant,
    ) {
        if late >= interval && self.grace_until.is_none() {
            self.grace_until = Some(now + interval);
        }
    }

    /// Records that the Active router's heartbeats or other liveness signals have stopped.
    pub(super) fn record_heartbeats_stopped(&mut self, now: Instant) {
        if self.evidence == ActiveDownEvidence::None {
            self.evidence = ActiveDownEvidence::HeartbeatsStopped(now);
        }
    }

    /// Clears all evidence of failure, after an advertisement from an Active router.
    const fn clear_failure_evidence(&mut self) {
        self.grace_until = None;
        self.evidence = ActiveDownEvidence::None;
        self.missing_adverts_reported = false;
    }
}

impl Group {
    /// Records that another router is Active and has updated the switches, and schedules the end of draining.
    pub(super) fn on_successor_active(&mut self, now: Instant) -> Option<Action> {
        let rest = self
            .plan
            .interval
            .duration()
            .min(MAX_FORWARDING_AFTER_PEER_TAKEOVER);
        let Role::Backup(backup) = &mut self.role else {
            return None;
        };
        let drain = backup.drain.as_mut()?;
        if drain.ends_at.is_some() {
            return None;
        }
        drain.ends_at = Some(now + rest);
        let after = now - drain.started_at;
        // End the hold time, so that this node can take over if the successor fails.
        backup.hold_until = backup.hold_until.min(now);
        Some(Action::Report(GroupReport::HandedOver { after }))
    }

    pub(super) fn finish_drain_if_due(&mut self, now: Instant) -> Vec<Action> {
        match &mut self.role {
            Role::Backup(backup) if backup.drain_deadline().is_some_and(|end| end <= now) => {
                backup.stop_draining();
                vec![Action::CloseGate]
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// When the group takes over unless an advertisement arrives; `None` while the peer's heartbeats block a takeover.
    pub(super) fn takeover_due_at(&self, backup: &BackupState) -> Option<Instant> {
        if backup.missing_adverts_reported && self.peer_heartbeat_blocking_takeover().is_some() {
            None
        } else {
            self.earliest_takeover_at(backup)
        }
    }

    /// The earliest takeover time: the latest of the members' down timers, extended by the hold time, the grace period
    /// and the election delay.
    fn earliest_takeover_at(&self, backup: &BackupState) -> Option<Instant> {
        let has_advertising_link = self.has_advertising_link();
        let down_at = self
            .members
            .iter()
            .filter(|member| member.advertises() || !has_advertising_link)
            .filter_map(|member| {
                let mut down_at = member.active_down_timer_expires_at()?;
                if !member.advertises() {
                    // No advertisement restarts this member's timer.
                    down_at = down_at.max(self.active_last_seen_at.unwrap_or_default());
                }
                // Heartbeat evidence applies only to members on which the peer is the Active router.
                let is_peer = member
                    .last_advert
                    .is_none_or(|last| self.peer.is_advert_source(last.source));
                Some(match backup.evidence {
                    ActiveDownEvidence::SteppedDown(at) if is_peer => down_at.min(at),
                    ActiveDownEvidence::HeartbeatsStopped(at) if is_peer => member
                        .active_down_at_after_heartbeat_loss(at)
                        .unwrap_or(down_at),
                    ActiveDownEvidence::None
                    | ActiveDownEvidence::Resigned(_)
                    | ActiveDownEvidence::SteppedDown(_)
                    | ActiveDownEvidence::HeartbeatsStopped(_) => down_at,
                })
            })
            .max()?;
        // No grace period is needed if the peer has reported stepping down.
        let has_stepped_down = matches!(backup.evidence, ActiveDownEvidence::SteppedDown(_));
        let grace = backup.grace_until.filter(|_| !has_stepped_down);
        let due = down_at
            .max(backup.hold_until)
            .max(self.newcomer_held_until());
        let due = due.max(grace.unwrap_or(Instant::START));
        Some(due + self.extra_takeover_delay(backup))
    }

    /// The extra delay that lets a better Backup take over first, so that a simultaneous start does not produce two
    /// Active nodes. More links win, then the better priority. Without heartbeats, a node with a penalty also waits, so
    /// that other routers can take over or reclaim an offered role.
    fn extra_takeover_delay(&self, backup: &BackupState) -> Duration {
        let has_resigned = matches!(backup.evidence, ActiveDownEvidence::Resigned(_));
        let downs = match self.peer.current_heartbeat() {
            Some(claim) => u32::from(match claim.state {
                PeerState::Backup | PeerState::Fault => {
                    claim.takeover_rank() > self.takeover_rank()
                }
                // The peer offers the role only to a node with at least as many links.
                PeerState::Released => claim.links_down() < self.links_down(),
                PeerState::Initialize | PeerState::Active => false,
            }),
            None if has_resigned && self.total_penalty() > 0 => 2,
            None => u32::from(self.links_down() > 0),
        };
        self.active_down_interval() * downs
    }

    /// The peer's last heartbeat, if it reports Active and this node does not preempt it. Missing advertisements then
    /// indicate a broken path rather than a failed node, which a second Active node would not fix. A peer that has lost
    /// tracked neighbours steps down by itself.
    fn peer_heartbeat_blocking_takeover(&self) -> Option<HeartbeatState> {
        self.peer.current_heartbeat().filter(|claim| {
            let preempts =
                self.priority_state.may_preempt && self.effective_priority() > claim.priority;
            claim.state == PeerState::Active && !preempts
        })
    }

    pub(super) fn take_over_if_due(&mut self, now: Instant) -> Vec<Action> {
        let Role::Backup(mut backup) = self.role else {
            return Vec::new();
        };
        if self.takeover_due_at(&backup).is_none_or(|at| now < at) {
            return Vec::new();
        }
        let Some(claim) = self.peer_heartbeat_blocking_takeover() else {
            return self.become_active(backup, now);
        };
        backup.missing_adverts_reported = true;
        self.role = Role::Backup(backup);
        let report = GroupReport::AdvertsUnheard { peer: claim.node };
        vec![Action::Report(report)]
    }

    /// Makes all members Active at once, under an epoch above every epoch seen so far.
    fn become_active(&mut self, backup: BackupState, now: Instant) -> Vec<Action> {
        let evidence = backup.evidence;
        let is_unclaimed = backup.is_draining() && backup.drain_deadline().is_none();
        let had_no_rival = is_unclaimed || self.active_last_seen_at.is_none();
        let cause = if evidence == ActiveDownEvidence::None && had_no_rival {
            TransitionCause::NobodyElse
        } else {
            let peer = self.peer.last_heartbeat();
            evidence.cause(peer.and_then(|claim| claim.parting))
        };
        let from = self.state_name();
        let epoch = self.claim_next_epoch();
        self.peer.record_takeover(now);
        self.clear_dual_active_state();
        self.update_effective_priority(now);
        let mut actions = vec![Action::OpenGate(epoch)];
        let (adverts, announcements): (Vec<_>, Vec<_>) = self
            .dispatch_to_members(RouterEvent::Promote, now)
            .into_iter()
            .partition(|action| matches!(action, Action::Advertise { .. }));
        actions.extend(adverts);
        actions.extend(announcements);
        actions.push(Action::Heartbeat);
        let detected_at = evidence.detected_at().unwrap_or(now);
        actions.push(self.report_transition(from, cause, detected_at, now));
        actions
    }

    pub(super) fn on_advert_as_backup(
        &mut self,
        id: MemberId,
        advert: Advert,
        now: Instant,
    ) -> Vec<Action> {
        let is_surpassed = advert.priority <= Priority::MIN_WITH_ALL_LINKS_UP
            && advert.priority < self.effective_priority()
            && self.is_healthy_but_gets_no_heartbeats();
        let advert = self.peer.advert_with_configured_priority(advert);
        let Role::Backup(backup) = &mut self.role else {
            return Vec::new();
        };
        if advert.priority == Priority::RELEASE_ACTIVE_ROLE {
            if backup.evidence == ActiveDownEvidence::None {
                backup.evidence = ActiveDownEvidence::Resigned(now);
            }
            self.on_priority_zero(id, advert, now);
        } else if is_surpassed {
            // The sender's priority signals a lost link or lost neighbours. Discard the advertisement as in
            // `Preempt_Mode`, whatever the configured mode, so that the timer keeps running.
        } else if let Some(member) = self.members.get_mut(usize::from(id.0)) {
            backup.clear_failure_evidence();
            member.record_advert(advert, now);
            member.handle_event(RouterEvent::AdvertReceived(advert), now);
            self.active_last_seen_at = Some(now);
            return self.on_successor_active(now).into_iter().collect();
        }
        Vec::new()
    }

    /// Whether this node has all links, has priority left after tracking penalties, and receives no heartbeats.
    /// Maintenance is ignored, because serving a link that no other router has takes precedence.
    fn is_healthy_but_gets_no_heartbeats(&self) -> bool {
        let penalty = self.priority_state.penalty;
        let lost = penalty.lost.saturating_add(penalty.returning);
        let tracked = self.plan.priority.with_penalty(lost);
        self.links_down() == 0
            && tracked > Priority::LOWEST
            && self.peer.current_heartbeat().is_none()
    }

    /// Handles a priority 0 advertisement. One from the peer applies to all members on which the peer is Active,
    /// because the peer's virtual routers fail over together. One from a third-party router applies only to the member
    /// that received it.
    fn on_priority_zero(&mut self, id: MemberId, advert: Advert, now: Instant) {
        let from_peer = self.peer.is_advert_source(advert.source);
        for member in &mut self.members {
            let last = member.last_advert;
            let last_was_peer = last.is_some_and(|it| self.peer.is_advert_source(it.source));
            if member.id == id || (from_peer && last_was_peer) {
                member.handle_event(RouterEvent::AdvertReceived(advert), now);
            }
        }
    }

    pub(super) fn on_heartbeat_as_backup(
        &mut self,
        claim: HeartbeatState,
        was_active: bool,
        now: Instant,
    ) -> Vec<Action> {
        let Role::Backup(backup) = &mut self.role else {
            return Vec::new();
        };
        if claim.state == PeerState::Active {
            backup.evidence = ActiveDownEvidence::None;
            self.on_successor_active(now).into_iter().collect()
        } else if was_active && has_given_up_active_role(claim.state) {
            backup.evidence = ActiveDownEvidence::SteppedDown(now);
            self.take_over_if_due(now)
        } else {
            Vec::new()
        }
    }
}
