//! Sends ARP and Neighbor Discovery conflict probes while an Active node has no contact with its peer.
//!
//! Probes pass wherever hosts can use a gateway, and carry the epoch that adverts lack. They resolve a
//! [dual-active conflict](super::dual_active), and keep the loser Backup where adverts are blocked.

use core::time::Duration;

use types::{Epoch, Instant, Probe};

use super::action::Action;
use super::dual_active::PeerMessage;
use super::event::MemberId;
use super::{Group, Role};

/// Between two probes while nobody answers. The peer may be away for weeks, and every host has to look at each of them.
const PACE: Duration = Duration::from_secs(1);
/// The same in a contest that does not end. Switches close a port at which ARP comes much faster.
const HURRIED: Duration = Duration::from_millis(200);
/// For how long a probe keeps a Backup from taking over: two may be lost.
pub const PROBE_HOLDS: Duration = Duration::from_millis(3_500);
/// Takeovers that probes may add to the highest epoch within [`PACE`]. Anybody can send them, and must not use up the numbers.
const BELIEVED: u64 = 1_000;

/// When probes go, and whether those that come are all there is.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Probing {
    /// See [`Event::Paired`](super::Event::Paired).
    pub(super) is_paired: bool,
    sent_at: Instant,
    next_at: Instant,
    /// Until when probes are believed up to which count of takeovers.
    ceiling: (Instant, u64),
    /// One more goes then, whatever has gone before.
    again_at: Option<Instant>,
    /// An advert or a heartbeat has come since this node started, took the role, or lost sight of its peer with it.
    hears_more: bool,
}

impl Probing {
    /// Under a new claim the first one goes at once.
    pub(super) const fn begin(&mut self) {
        (self.next_at, self.again_at, self.hears_more) = (Instant::START, None, false);
    }

    /// One more goes `at` that time, unless one more is planned already.
    pub(super) fn repeat_at(&mut self, at: Instant) {
        self.again_at.get_or_insert(at);
    }

    /// Heartbeats have stopped, so probes may be all that comes from now on.
    pub(super) const fn lose_sight(&mut self) {
        self.hears_more = false;
    }

    /// The other node is Active too. It is told at once what `is_news` to it, and soon in case that was lost.
    pub(super) fn answer(&mut self, is_news: bool, now: Instant) {
        let at = if is_news { now } else { self.sent_at + HURRIED };
        self.next_at = self.next_at.min(at);
    }
}

impl Group {
    /// Whether this node is Backup only because the Active one's probes come: no advert does, and no heartbeat.
    pub fn is_held_by_probes(&self, now: Instant) -> bool {
        let mut holds = self.members.iter().filter_map(|member| member.held_until);
        matches!(self.role, Role::Backup(_)) && holds.any(|until| now < until)
    }

    /// When the next one goes; `None` while there is no reason.
    pub(super) fn probe_due_at(&self) -> Option<Instant> {
        let Probing {
            next_at, again_at, ..
        } = self.probing;
        let is_active = matches!(self.role, Role::Active { .. });
        (is_active && self.is_apart()).then(|| again_at.map_or(next_at, |at| at.min(next_at)))
    }

    /// Adds a probe to the `actions` of a step, if one is due. Adverts go before it, so that nobody who can hear those thinks
    /// that probes are all there is.
    pub(super) fn probe_if_due(&mut self, actions: &mut Vec<Action>, now: Instant) {
        let (Role::Active { epoch }, Some(due_at)) = (self.role, self.probe_due_at()) else {
            return;
        };
        if now < due_at {
            return;
        }
        (self.probing.sent_at, self.probing.next_at) = (now, now + PACE);
        self.probing.again_at.take_if(|at| *at <= now);
        if !actions
            .iter()
            .any(|it| matches!(it, Action::Advertise { .. }))
        {
            let linked = self.members.iter().filter(|member| member.link_up);
            actions.extend(linked.map(|member| self.advert_on(member.id)));
        }
        actions.push(Action::Probe(Probe {
            epoch: Probe::told(epoch),
            links_down: u8::try_from(self.links_down()).unwrap_or(u8::MAX),
            hears_us: self.conflict.has_probe(self.plan.interval.duration(), now),
        }));
    }

    /// Nothing proves who has sent a probe, so it counts only while heartbeats cannot tell.
    pub(super) fn probed(&mut self, id: MemberId, probe: Probe, now: Instant) -> Vec<Action> {
        let peer = probe.sender().filter(|sender| {
            *sender != self.plan.node && self.peer.node().is_none_or(|peer| peer == *sender)
        });
        let counts = self.is_apart() && self.is_linked(id) && !self.is_silent();
        let Some(sender) = peer.filter(|_| counts) else {
            return Vec::new();
        };
        // Who takes the role for a reason must not lose it again for an old epoch.
        if let Some(lead) = probe.lead_over(self.highest) {
            if self.probing.ceiling.0 <= now {
                self.probing.ceiling = (now + PACE, self.highest.count() + BELIEVED);
            }
            let count = (self.highest.count() + lead).min(self.probing.ceiling.1);
            self.highest = self.highest.max(Epoch::new(count, sender));
        }
        // Who has more links would win, and so takes over.
        let needs_probes = !self.probing.hears_more || !self.has_advertising_link();
        let holds = needs_probes && u16::from(probe.links_down) <= self.links_down();
        match self.members.get_mut(usize::from(id.0)) {
            Some(member) if holds => member.held_until = Some(now + PROBE_HOLDS),
            Some(_) | None => self.end_holds(),
        }
        match self.role {
            Role::Active { .. } => {
                return self.resolve_dual_active(id, PeerMessage::Probe(probe), now);
            }
            Role::Backup(_) if holds => self.active_heard_at = Some(now),
            Role::Initialize | Role::Backup(_) => {}
        }
        Vec::new()
    }

    /// An advert or a heartbeat has come, so their timers tell whether the peer lives.
    pub(super) fn hear_more_than_probes(&mut self) {
        self.probing.hears_more = true;
        self.end_holds();
    }

    pub(super) fn end_holds(&mut self) {
        for member in &mut self.members {
            member.held_until = None;
        }
    }

    fn is_apart(&self) -> bool {
        self.probing.is_paired && !self.peer.is_in_touch()
    }
}
