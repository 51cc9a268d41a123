//! Confirms over the shared links that an active peer has failed when its heartbeats stop.
//!
//! ```text
//! Idle ──peer is Active──► Watching ──heartbeats stop──► Confirming ──no reply──► the down timers expire
//!   ▲                                                        │
//!   └──────────────── a reply: only the HA links failed ─────┘
//! ```
//!
//! Only links on which probes were answered before take part. On the others, as with a peer of an older release, the VRRP
//! timers run on.

use types::{Instant, PeerState};
use vrrp_machine::{Event as MachineEvent, StateName};

use super::Driver;
use crate::liveness::{CONFIRM_INTERVAL, CONFIRM_PROBES, PROBE_INTERVAL, Path, PathState};

/// The schedule of liveness probes.
#[derive(Debug, Default)]
pub(super) struct PeerWatch {
    /// The active peer's process; `None` while idle.
    target: Option<u64>,
    /// When its heartbeats stopped, and the probes since. Counting probes lets a late thread extend the deadline.
    confirming: Option<(Instant, u32)>,
    pub(super) next_at: Instant,
}

impl Driver {
    pub(super) fn drain_liveness(&mut self, now: Instant) {
        let is_active = self.is_advertising();
        let own = is_active.then(|| self.group.claim(false, now).boot);
        let mut has_replied = false;
        for member in &mut self.members {
            let mut hellos = Vec::new();
            let other = |frame: &[u8]| hellos.extend(self.link_checks.parse(frame));
            let (plan, asked, buffer) = (&member.plan, self.watch.target, &mut self.buffer);
            has_replied |= member.liveness.receive(plan, own, asked, buffer, other);
            for hello in hellos {
                self.link_checks.receive(member, hello);
            }
        }
        if has_replied && self.watch.confirming.is_some() {
            self.watch_peer(None, now);
        }
    }

    pub(super) fn probe_peer(&mut self, now: Instant) {
        let target = self.peer.map_or(self.watch.target, |peer| {
            (peer.state == PeerState::Active).then_some(peer.boot)
        });
        let target = target.filter(|_| self.group.state_name() != StateName::Active);
        if target != self.watch.target {
            self.watch_peer(target, now);
        }
        if self.peer.is_some() {
            self.watch.confirming = None;
        } else if target.is_some() && self.watch.confirming.is_none() {
            (self.watch.confirming, self.watch.next_at) = (Some((now, 0)), now);
        }
        if now < self.watch.next_at {
            return;
        }
        match self.watch.confirming {
            Some((since, CONFIRM_PROBES)) => return self.declare_failed(since, now),
            Some((since, sent)) => {
                self.watch.confirming = Some((since, sent + 1));
                self.watch.next_at = self.outputs.clock.now() + CONFIRM_INTERVAL;
            }
            None => {
                self.watch.next_at = now + PROBE_INTERVAL;
                for member in &mut self.members {
                    member.liveness.path.age();
                }
            }
        }
        if let Some(boot) = target {
            let members = self.members.iter_mut();
            for member in members.filter(|it| it.link_up && it.plan.advertises) {
                member.liveness.ask(&member.plan, boot);
            }
        }
    }

    fn watch_peer(&mut self, target: Option<u64>, now: Instant) {
        self.watch = PeerWatch {
            target,
            confirming: None,
            next_at: now,
        };
        for member in &mut self.members {
            member.liveness.path = Path::default();
        }
    }

    fn declare_failed(&mut self, since: Instant, now: Instant) {
        let members = self.members.iter();
        let verified = members.filter(|it| it.liveness.path.state() != PathState::Unknown);
        for member in verified.map(|it| it.id).collect::<Vec<_>>() {
            // An advertisement in the second half of this time, while the probes were sent, overrules them.
            self.dispatch(MachineEvent::RouterSilent(member, (now - since) * 2), now);
        }
        self.watch_peer(None, now);
    }
}
