//! Sends ARP and Neighbor Discovery conflict probes while an Active node has no contact with its peer.
//!
//! Probes pass wherever hosts can use a gateway, and carry the epoch that adverts lack. They resolve a
//! [dual-active conflict](super::dual_active), and keep the loser Backup where adverts are blocked.

use core::time::Duration;

use types::{ConflictProbe, Epoch, Instant};

use super::action::{Action, DetectionSource, TransitionCause};
use super::dual_active::PeerMessage;
use super::event::MemberId;
use super::{Group, Role, Standing};

/// The time between two conflict probes while there is no reply. It is long because the peer may be down for weeks, and
/// every host must process each probe.
const UNANSWERED_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The same time for a node that is not established, which must find an Active peer before it dials.
const NEWCOMER_PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two probes during an unresolved dual-active conflict. Switches disable a port that sends ARP much
/// faster.
const DUAL_ACTIVE_PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// How long a conflict probe keeps a Backup from taking over. This tolerates two lost probes.
pub const TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE: Duration = Duration::from_millis(3_500);
/// The most by which received conflict probes may raise the takeover count of the highest known epoch within one
/// [`UNANSWERED_PROBE_INTERVAL`]. Probes are unsigned before cluster version 18, and forged ones must not be able to exhaust the epochs.
const MAX_EPOCH_RISE_PER_PROBE_INTERVAL: u64 = 1_000;

/// The schedule of conflict probes, and whether probes are the only messages that arrive from the peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ConflictProbeSchedule {
    /// Whether the router has a second node; see [`Event::Paired`](super::Event::Paired).
    pub(super) has_peer_node: bool,
    sent_at: Instant,
    next_at: Instant,
    /// The end of the current rate limit window, and the highest takeover count accepted from probes in it.
    epoch_limit: (Instant, u64),
    /// When to send one extra probe, regardless of the regular schedule.
    extra_probe_at: Option<Instant>,
    /// Whether an advertisement or heartbeat has arrived since this node started, became Active, or lost the peer's
    /// heartbeats while Active.
    received_advert_or_heartbeat: bool,
}

impl ConflictProbeSchedule {
    /// Resets the schedule for a new epoch claim, so that the first probe is sent at once.
    pub(super) const fn restart(&mut self) {
        self.next_at = Instant::START;
        self.extra_probe_at = None;
        self.received_advert_or_heartbeat = false;
    }

    /// Schedules one extra probe for `at`, unless one is scheduled already.
    pub(super) fn schedule_extra_probe(&mut self, at: Instant) {
        self.extra_probe_at.get_or_insert(at);
    }

    /// Records that heartbeats have stopped, so that only probes may arrive from now on.
    pub(super) const fn on_heartbeat_timeout(&mut self) {
        self.received_advert_or_heartbeat = false;
    }

    /// Schedules a conflict probe in reply to the other Active node: at once if `is_new`, meaning that it carries new
    /// information, or else after a short interval in case the last probe was lost.
    pub(super) fn schedule_reply(&mut self, is_new: bool, now: Instant) {
        let repeat_at = self.sent_at + DUAL_ACTIVE_PROBE_INTERVAL;
        self.next_at = self.next_at.min(if is_new { now } else { repeat_at });
    }
}

impl Group {
    /// Whether this node stays Backup only because of the Active node's conflict probes, with no advertisements or
    /// heartbeats arriving.
    pub fn conflict_probes_block_takeover(&self, now: Instant) -> bool {
        let mut holds = self
            .members
            .iter()
            .filter_map(|it| it.takeover_blocked_until);
        matches!(self.role, Role::Backup(_)) && holds.any(|until| now < until)
    }

    /// When the next conflict probe is due; `None` unless this node is Active and out of contact with its peer.
    pub(super) fn conflict_probe_due_at(&self) -> Option<Instant> {
        let (next_at, extra_probe_at) = (self.probing.next_at, self.probing.extra_probe_at);
        (self.is_active() && self.has_lost_peer_contact())
            .then(|| extra_probe_at.map_or(next_at, |at| at.min(next_at)))
    }

    /// Appends a probe to `actions` if one is due. Advertisements precede it, so that a peer that can receive them does
    /// not rely on probes alone.
    pub(super) fn send_conflict_probe_if_due(&mut self, actions: &mut Vec<Action>, now: Instant) {
        let (Role::Active { epoch }, Some(due_at)) = (self.role, self.conflict_probe_due_at())
        else {
            return;
        };
        if now < due_at {
            return;
        }
        let interval = if self.standing() == Standing::Established {
            UNANSWERED_PROBE_INTERVAL
        } else {
            NEWCOMER_PROBE_INTERVAL
        };
        (self.probing.sent_at, self.probing.next_at) = (now, now + interval);
        self.probing.extra_probe_at.take_if(|at| *at <= now);
        let is_advert = |it: &Action| matches!(it, Action::Advertise { .. });
        if !actions.iter().any(is_advert) {
            actions.extend(self.members_with_link_up().map(|id| self.advert_action(id)));
        }
        actions.push(Action::Probe(ConflictProbe {
            epoch: ConflictProbe::truncate_epoch(epoch),
            links_down: u8::try_from(self.reported_links_down()).unwrap_or(u8::MAX),
            hears_us: self
                .conflict
                .has_recent_peer_probe(self.plan.interval.duration(), now),
        }));
    }

    /// Handles a received conflict probe. It counts only while two-way heartbeats are unavailable.
    pub(super) fn on_conflict_probe(
        &mut self,
        id: MemberId,
        probe: ConflictProbe,
        now: Instant,
    ) -> Vec<Action> {
        let peer = probe.sender().filter(|sender| {
            *sender != self.plan.node && self.peer.node().is_none_or(|peer| peer == *sender)
        });
        let counts =
            self.has_lost_peer_contact() && self.is_link_up(id) && !self.is_simulating_failure();
        let Some(sender) = peer.filter(|_| counts) else {
            return Vec::new();
        };
        // Track the probe's epoch, so that a later legitimate takeover does not lose to it.
        if let Some(lead) = probe.epochs_ahead_of(self.highest_epoch) {
            if self.probing.epoch_limit.0 <= now {
                let limit = self.highest_epoch.takeover_count() + MAX_EPOCH_RISE_PER_PROBE_INTERVAL;
                self.probing.epoch_limit = (now + UNANSWERED_PROBE_INTERVAL, limit);
            }
            let count =
                (self.highest_epoch.takeover_count() + lead).min(self.probing.epoch_limit.1);
            self.highest_epoch = self.highest_epoch.max(Epoch::new(count, sender));
        }
        // A node with more links would win the conflict, so a probe does not hold it back.
        let needs_probes =
            !self.probing.received_advert_or_heartbeat || !self.has_advertising_link();
        let (standing, links_down) = Standing::decode(probe.links_down.into());
        let holds = needs_probes && links_down <= self.links_down();
        self.evidence.has_heard_router |= !self.is_active();
        match self.members.get_mut(usize::from(id.0)) {
            Some(member) if holds => {
                member.takeover_blocked_until = Some(now + TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE);
            }
            Some(_) | None => self.unblock_takeover(),
        }
        match self.role {
            Role::Active { .. } if standing > self.standing() => {
                let cause = TransitionCause::BetterPeer(sender);
                return self.yield_to_active_peer(cause, DetectionSource::Probe, now);
            }
            Role::Active { .. } => {
                return self.resolve_dual_active(id, PeerMessage::Probe(probe), now);
            }
            Role::Backup(_) if holds => self.active_last_seen_at = Some(now),
            Role::Initialize | Role::Backup(_) => {}
        }
        Vec::new()
    }

    /// Records that an advertisement or heartbeat arrived. Their timers decide the takeover from now on, so earlier
    /// conflict probes no longer block it.
    pub(super) fn record_advert_or_heartbeat(&mut self) {
        self.probing.received_advert_or_heartbeat = true;
        self.evidence.has_had_advert_or_heartbeat = true;
        self.unblock_takeover();
    }

    pub(super) fn unblock_takeover(&mut self) {
        for member in &mut self.members {
            member.takeover_blocked_until = None;
        }
    }

    fn has_lost_peer_contact(&self) -> bool {
        self.probing.has_peer_node && !self.peer.has_two_way_heartbeats()
    }
}
