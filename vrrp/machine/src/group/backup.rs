//! The Backup state: decides when to take over.

use core::time::Duration;

use types::{Instant, PeerState, SwitchoverReason};

use super::action::{Action, Cause, Report};
use super::event::{MemberId, PeerClaim, is_stepping_down};
use super::{Group, Role};
use crate::advert::{Advert, Priority};
use crate::router::RouterEvent;
use crate::tracking::PriorityPenalty;

/// What speaks for the Active router being gone, beyond its silence.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Evidence {
    /// Nothing.
    None,
    /// Heartbeats of the Active peer have stopped.
    HeartbeatsStopped(Instant),
    /// It sent priority 0.
    Resigned(Instant),
    /// The Active peer said over an HA link that it gives way.
    GaveWay(Instant),
}

impl Evidence {
    const fn at(self) -> Option<Instant> {
        match self {
            Self::None => None,
            Self::HeartbeatsStopped(at) | Self::Resigned(at) | Self::GaveWay(at) => Some(at),
        }
    }

    /// `parting` is the peer's last word.
    const fn cause(self, parting: Option<SwitchoverReason>) -> Cause {
        match self {
            Self::None => Cause::ActiveDownTimer,
            Self::HeartbeatsStopped(_) => Cause::PeerSilent,
            Self::Resigned(_) => Cause::PriorityZero,
            Self::GaveWay(_) => Cause::PeerReleased(parting),
        }
    }
}

/// For frames that were on their way to this node when switches learnt of the next one. The last that left here may have
/// called a switch back: the next node's second advert or announcement, which comes before this, sets it right.
const LAST_FRAMES: Duration = Duration::from_millis(110);

/// Forwarding that continues briefly after a switchover.
#[derive(Clone, Copy, Debug)]
struct Drain {
    begun_at: Instant,
    /// Nothing comes any more; `None` until somebody else has the role.
    ends_at: Option<Instant>,
}

/// What a group remembers while it is Backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backup {
    /// Not before, whatever happens.
    hold_until: Instant,
    /// What the peer hears meanwhile: that the role is offered, or that we leave.
    pub(super) told: PeerState,
    /// Why this node has given the role away, unless it has lost it otherwise.
    pub(super) parting: Option<SwitchoverReason>,
    /// We still forward.
    drain: Option<Drain>,
    /// Not before, because our own thread was late; granted once in each silence.
    grace_until: Option<Instant>,
    evidence: Evidence,
    /// That the Active peer's adverts are missing has been reported.
    unheard_reported: bool,
}

impl Backup {
    pub(super) const fn holding_until(hold_until: Instant) -> Self {
        Self {
            hold_until,
            told: PeerState::Initialize,
            parting: None,
            drain: None,
            grace_until: None,
            evidence: Evidence::None,
            unheard_reported: false,
        }
    }

    /// The role was handed over `now`, and is not wanted back before `hold_until`. What is not for anybody is an offer to a
    /// peer that lacks no more than this node.
    pub(super) const fn released(
        parting: SwitchoverReason,
        now: Instant,
        hold_until: Instant,
    ) -> Self {
        Self {
            told: if parting.is_for_anybody() {
                PeerState::Initialize
            } else {
                PeerState::Released
            },
            parting: Some(parting),
            drain: Some(Drain {
                begun_at: now,
                ends_at: None,
            }),
            ..Self::holding_until(hold_until)
        }
    }

    /// Whether what still comes is forwarded.
    pub(super) const fn lingers(&self) -> bool {
        self.drain.is_some()
    }

    /// Nothing comes any more.
    pub(super) const fn stop_lingering(&mut self) {
        self.drain = None;
    }

    /// Until when, once that is known.
    pub(super) fn lingers_until(&self) -> Option<Instant> {
        self.drain?.ends_at
    }

    /// Holding is not "ready to take over", and the peer must not wait for us.
    pub(super) fn told_to_peer(&self, has_all_links: bool, now: Instant) -> PeerState {
        if now >= self.hold_until && has_all_links {
            PeerState::Backup
        } else if now >= self.hold_until {
            PeerState::Fault
        } else {
            self.told
        }
    }

    /// One interval more for an advert that our own sleep may have cost us, but not for ever: a
    /// machine that is always late must still take over.
    pub(super) fn allow_for_lateness(&mut self, late: Duration, interval: Duration, now: Instant) {
        if late >= interval && self.grace_until.is_none() {
            self.grace_until = Some(now + interval);
        }
    }

    /// What the Active router says beside its adverts has stopped.
    pub(super) fn note_silence(&mut self, now: Instant) {
        if self.evidence == Evidence::None {
            self.evidence = Evidence::HeartbeatsStopped(now);
        }
    }

    /// An Active router spoke: whatever spoke for its death is void.
    const fn forget_suspicions(&mut self) {
        self.grace_until = None;
        self.evidence = Evidence::None;
        self.unheard_reported = false;
    }
}

impl Group {
    /// Somebody else is Active, and has told the switches so: what is still under way to us comes within a moment.
    pub(super) fn note_successor(&mut self, now: Instant) -> Option<Action> {
        let rest = self.plan.interval.duration().min(LAST_FRAMES);
        let Role::Backup(backup) = &mut self.role else {
            return None;
        };
        let drain = backup.drain.as_mut()?;
        if drain.ends_at.is_some() {
            return None;
        }
        drain.ends_at = Some(now + rest);
        let after = now - drain.begun_at;
        // Should that one die next, we are needed.
        backup.hold_until = backup.hold_until.min(now);
        Some(Action::Report(Report::HandedOver { after }))
    }

    /// The last packets have come.
    pub(super) fn leave_if_due(&mut self, now: Instant) -> Vec<Action> {
        match &mut self.role {
            Role::Backup(backup) if backup.lingers_until().is_some_and(|end| end <= now) => {
                backup.stop_lingering();
                vec![Action::CloseGate]
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// When the group takes over unless it hears something; `None` while the peer's word forbids it.
    pub(super) fn takeover_due_at(&self, backup: &Backup) -> Option<Instant> {
        if backup.unheard_reported && self.forbidden_by().is_some() {
            None
        } else {
            self.silence_ends_at(backup)
        }
    }

    /// The last of the members' down timers, and every reason to wait longer.
    fn silence_ends_at(&self, backup: &Backup) -> Option<Instant> {
        let has_advertising_link = self.has_advertising_link();
        let down_at = self
            .members
            .iter()
            .filter(|member| member.advertises() || !has_advertising_link)
            .filter_map(|member| {
                let mut down_at = member.active_down_at()?;
                if !member.advertises() {
                    // No advertisement restarts this member's timer.
                    down_at = down_at.max(self.active_heard_at.unwrap_or_default());
                }
                // What the peer's heartbeats say counts only where the peer is the Active router.
                let is_peer = member
                    .last
                    .is_none_or(|last| self.peer.sends_from(last.source));
                Some(match backup.evidence {
                    Evidence::GaveWay(at) if is_peer => down_at.min(at),
                    Evidence::HeartbeatsStopped(at) if is_peer => {
                        member.quick_down_at(at).unwrap_or(down_at)
                    }
                    Evidence::None
                    | Evidence::Resigned(_)
                    | Evidence::GaveWay(_)
                    | Evidence::HeartbeatsStopped(_) => down_at,
                })
            })
            .max()?;
        let grace = match backup.evidence {
            // Its own word needs no second thought.
            Evidence::GaveWay(_) => None,
            Evidence::None | Evidence::Resigned(_) | Evidence::HeartbeatsStopped(_) => {
                backup.grace_until
            }
        };
        let due = down_at
            .max(backup.hold_until)
            .max(grace.unwrap_or(Instant::START));
        Some(due + self.courtesy(backup))
    }

    /// Two Backups that hear each other: the one with more links goes first, else the better one, so that a common start does
    /// not begin with two Active nodes. The other follows when nothing came of it. Who lacks something and hears nobody lets
    /// others go first as well, and whoever offers the role have it back.
    fn courtesy(&self, backup: &Backup) -> Duration {
        let downs = match self.peer.audible() {
            Some(claim) => u32::from(match claim.state {
                PeerState::Backup | PeerState::Fault => claim.merit() > self.merit(),
                // It offers the role to whoever has no fewer links.
                PeerState::Released => claim.links_down() < self.links_down(),
                PeerState::Initialize | PeerState::Active => false,
            }),
            None => match backup.evidence {
                Evidence::Resigned(_) if self.lost() > 0 => 2,
                Evidence::None
                | Evidence::HeartbeatsStopped(_)
                | Evidence::Resigned(_)
                | Evidence::GaveWay(_) => u32::from(self.links_down() > 0),
            },
        };
        self.plan.interval.active_down_interval(self.plan.priority) * downs
    }

    /// The peer that says over an HA link that it is Active, unless we preempt it. When its adverts
    /// are missing all the same, a path is broken and no node; a second Active would not mend it. Neighbours that it has
    /// lost are its own business: it gives way by itself.
    fn forbidden_by(&self) -> Option<PeerClaim> {
        self.peer.audible().filter(|claim| {
            let preempts = self.preempts() && self.effective_priority() > claim.priority;
            claim.state == PeerState::Active && !preempts
        })
    }

    pub(super) fn take_over_if_due(&mut self, now: Instant) -> Vec<Action> {
        let forbidden = self.forbidden_by();
        let Role::Backup(backup) = self.role else {
            return Vec::new();
        };
        if self
            .takeover_due_at(&backup)
            .is_none_or(|due_at| now < due_at)
        {
            return Vec::new();
        }
        match forbidden {
            None => self.become_active(backup, now),
            Some(claim) => {
                self.role = Role::Backup(Backup {
                    unheard_reported: true,
                    ..backup
                });
                vec![Action::Report(Report::AdvertsUnheard { peer: claim.node })]
            }
        }
    }

    /// All members in the same instant, under an epoch above every one ever seen.
    fn become_active(&mut self, backup: Backup, now: Instant) -> Vec<Action> {
        let evidence = backup.evidence;
        let is_unclaimed = backup.lingers() && backup.lingers_until().is_none();
        let had_no_rival = is_unclaimed || self.active_heard_at.is_none();
        let cause = if evidence == Evidence::None && had_no_rival {
            Cause::NobodyElse
        } else {
            let peer = self.peer.last_claim();
            evidence.cause(peer.and_then(|claim| claim.parting))
        };
        let from = self.state_name();
        let epoch = self.claim_next_epoch();
        self.peer.note_takeover(now);
        self.clear_conflict();
        self.weigh(now);
        let mut actions = vec![Action::OpenGate(epoch)];
        let (adverts, announcements): (Vec<_>, Vec<_>) = self
            .drive_all(RouterEvent::Promote, now)
            .into_iter()
            .partition(|action| matches!(action, Action::Advertise { .. }));
        actions.extend(adverts);
        actions.extend(announcements);
        actions.push(Action::Heartbeat);
        let detected_at = evidence.at().unwrap_or(now);
        actions.push(self.transition(from, cause, detected_at, now));
        actions
    }

    pub(super) fn heard_as_backup(
        &mut self,
        id: MemberId,
        advert: Advert,
        now: Instant,
    ) -> Vec<Action> {
        let is_surpassed = advert.priority <= Priority::LEAST_WHOLE
            && advert.priority < self.effective_priority()
            && self.is_whole_and_alone();
        let advert = self.peer.as_configured(advert);
        let Role::Backup(backup) = &mut self.role else {
            return Vec::new();
        };
        if advert.priority == Priority::RELEASE {
            if backup.evidence == Evidence::None {
                backup.evidence = Evidence::Resigned(now);
            }
            self.resigned(id, advert, now);
        } else if is_surpassed {
            // It says that it lacks something. Discarded as in Preempt_Mode: the timer runs on, whatever the mode is.
        } else if let Some(member) = self.members.get_mut(usize::from(id.0)) {
            backup.forget_suspicions();
            member.note(advert, now);
            member.drive(RouterEvent::Heard(advert), now);
            self.active_heard_at = Some(now);
            return self.note_successor(now).into_iter().collect();
        }
        Vec::new()
    }

    /// Whether this node has all links, reaches something, and has no word of its peer. Somebody may work on it: a link that
    /// nobody else has comes first.
    fn is_whole_and_alone(&self) -> bool {
        let PriorityPenalty {
            lost, returning, ..
        } = self.weight.handicap;
        let tracked = self.plan.priority.less(lost.saturating_add(returning));
        self.links_down() == 0 && tracked > Priority::LOWEST && self.peer.audible().is_none()
    }

    /// Priority 0 of our peer on one member speaks for all members on which the peer is Active,
    /// since its group shares one fate; a third party speaks for itself.
    fn resigned(&mut self, id: MemberId, advert: Advert, now: Instant) {
        let from_peer = self.peer.sends_from(advert.source);
        for member in &mut self.members {
            let last_was_peer = member
                .last
                .is_some_and(|last| self.peer.sends_from(last.source));
            if member.id == id || (from_peer && last_was_peer) {
                member.drive(RouterEvent::Heard(advert), now);
            }
        }
    }

    pub(super) fn heartbeat_as_backup(
        &mut self,
        claim: PeerClaim,
        was_active: bool,
        now: Instant,
    ) -> Vec<Action> {
        let Role::Backup(backup) = &mut self.role else {
            return Vec::new();
        };
        if claim.state == PeerState::Active {
            backup.evidence = Evidence::None;
            self.note_successor(now).into_iter().collect()
        } else if was_active && is_stepping_down(claim.state) {
            backup.evidence = Evidence::GaveWay(now);
            self.take_over_if_due(now)
        } else {
            Vec::new()
        }
    }

    pub(super) fn peer_silent_as_backup(&mut self, last: PeerClaim, now: Instant) -> Vec<Action> {
        let Role::Backup(backup) = &mut self.role else {
            return Vec::new();
        };
        if last.state == PeerState::Active {
            backup.note_silence(now);
        }
        self.take_over_if_due(now)
    }
}
