//! Confirms over the shared links that an active peer has failed when its heartbeats stop.
//!
//! ```text
//! Idle ──peer is Active──► Watching ──heartbeats stop──► Confirming ──no reply──► the down timers expire
//!   ▲                                                        │
//!   └──────────────── a reply: only the HA links failed ─────┘
//! ```
//!
//! Only links on which probes were answered before take part. On the others, as with a peer of an older release, the VRRP
//! timers run on. A lost carrier, or a late or refused heartbeat, starts a shorter confirmation; see [`fast_detection`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use types::{Instant, PeerState};
use vrrp_machine::fast_detection::{self, Evidence, FastDetector};
use vrrp_machine::{Event as MachineEvent, StateName};

use super::Driver;
use crate::line_probe;
use crate::liveness::{
    FAILURE_CONFIRM_PROBE_INTERVAL, LivenessPathState, PROBE_INTERVAL, PROBES_TO_CONFIRM_FAILURE,
    ProbeResults,
};
use crate::status::ThreadScheduling;

/// The schedule of liveness probes to the active peer.
#[derive(Debug, Default)]
pub(super) struct LivenessProbeSchedule {
    /// The start time that identifies the probed active peer's process; `None` while no peer is probed.
    peer_boot: Option<u64>,
    /// When the peer's heartbeats stopped, and the number of liveness probes sent since. Counting probes lets a late
    /// thread extend the deadline.
    confirming: Option<(Instant, u32)>,
    pub(super) next_at: Instant,
    pub(super) fast_detector: FastDetector,
}

impl Driver {
    pub(super) fn read_liveness_frames(&mut self, now: Instant) {
        let is_active = self.is_advertising();
        let own = is_active.then(|| self.group.state_for_heartbeat(false, now).boot);
        let is_realtime = matches!(self.scheduling, ThreadScheduling::Fifo(_));
        let mut has_replied = false;
        // The virtual routers of a device receive the same frames, and the first one handles the hellos among them.
        let mut last_device = None;
        let (mut with_hello, mut line_probes) = (Vec::new(), Vec::new());
        for member in &mut self.members {
            let index = member.plan.resolved_device.map(|it| it.index);
            let is_first_of_device = std::mem::replace(&mut last_device, index) != index;
            let mut hellos = Vec::new();
            let other = |frame: &[u8]| {
                line_probes
                    .extend(line_probe::enclosed_probe(frame).map(|it| (member.id, it.to_vec())));
                hellos.extend(self.link_checks.parse_hello(frame));
            };
            let (plan, asked, buffer) = (&member.plan, self.watch.peer_boot, &mut self.buffer);
            has_replied |=
                member
                    .liveness_prober
                    .receive(plan, own, asked, is_realtime, buffer, other);
            with_hello.extend(hellos.first().map(|_| member.id));
            for hello in hellos.into_iter().filter(|_| is_first_of_device) {
                self.link_checks.on_hello(member, is_active, hello);
            }
        }
        for (member, frame) in line_probes {
            self.on_line_probe(member, &frame, now);
        }
        for member in with_hello {
            self.dispatch(MachineEvent::PeerOnLink(member), now);
        }
        if has_replied {
            self.dispatch_to_fast_detector(fast_detection::Event::ProbeReply, now);
        }
        if has_replied && self.watch.confirming.is_some() {
            self.reset_liveness_probe_schedule(None, now);
        }
    }

    pub(super) fn send_liveness_probes_if_due(&mut self, now: Instant) {
        let target = self.peer.map_or(self.watch.peer_boot, |peer| {
            (peer.state == PeerState::Active).then_some(peer.boot)
        });
        let target = target.filter(|_| self.group.state_name() != StateName::Active);
        if target != self.watch.peer_boot {
            self.reset_liveness_probe_schedule(target, now);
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
            Some((since, PROBES_TO_CONFIRM_FAILURE)) => {
                return self.declare_peer_failed(now - since, now);
            }
            Some((since, sent)) => {
                self.watch.confirming = Some((since, sent + 1));
                self.watch.next_at = self.outputs.clock.now() + FAILURE_CONFIRM_PROBE_INTERVAL;
            }
            None => {
                self.watch.next_at = now + PROBE_INTERVAL;
                self.dispatch_to_fast_detector(fast_detection::Event::RoutineProbeSent, now);
                self.links.ping_peer();
                for member in &mut self.members {
                    member.liveness_prober.results.increment_last_message_age();
                }
            }
        }
        self.send_liveness_probes();
    }

    /// Passes the HA links' ping replies and carrier losses to the fast detector, and runs its timer.
    pub(super) fn run_fast_detection(&mut self, now: Instant) {
        if self.links.take_ping_reply() {
            self.dispatch_to_fast_detector(fast_detection::Event::PingReply, now);
        }
        let mut has_lost_carrier = false;
        for (index, is_lost) in self.requests.lost_ha_carriers.iter().enumerate() {
            if is_lost.swap(false, Ordering::AcqRel) && self.links.is_up(index) {
                has_lost_carrier = true;
            }
        }
        if has_lost_carrier {
            self.suspect_peer(Evidence::CarrierLost, now);
        }
        self.dispatch_to_fast_detector(fast_detection::Event::Tick, now);
    }

    pub(super) fn suspect_peer(&mut self, evidence: Evidence, now: Instant) {
        if self.allows_fast_detection() {
            self.dispatch_to_fast_detector(fast_detection::Event::Suspected(evidence), now);
        }
    }

    /// Whether the standby, whichever node that is, detects a failure of the active machine by its silence.
    pub(super) fn detects_silence(&self) -> bool {
        let is_realtime = matches!(self.scheduling, ThreadScheduling::Fifo(_));
        self.watch.fast_detector.kernel_answers()
            && (self.allows_fast_detection() || is_realtime && self.is_advertising())
    }

    /// Whether a running peer would answer at once. If this node lacks a link, the fault may be its own or a switch's.
    fn allows_fast_detection(&self) -> bool {
        let mut advertising = self.members.iter().filter(|it| it.plan.advertises);
        self.watch.peer_boot.is_some()
            && self.group.state_name() == StateName::Backup
            && advertising.all(|it| it.liveness_prober.results.expects_prompt_replies())
    }

    pub(super) fn dispatch_to_fast_detector(&mut self, event: fast_detection::Event, now: Instant) {
        match self.watch.fast_detector.handle(event, now) {
            Some(fast_detection::Action::HeartbeatOverdue) => {
                self.suspect_peer(Evidence::Silence, now);
                // If the process has crashed, its kernel refuses this heartbeat.
                if self.watch.fast_detector.is_confirming() {
                    self.send_heartbeats(now);
                }
            }
            Some(fast_detection::Action::Probe) => {
                self.send_liveness_probes();
                self.links.ping_peer();
            }
            Some(fast_detection::Action::PeerFailed) if self.allows_fast_detection() => {
                self.links.time_out();
                self.check_ha_links(now);
                self.declare_peer_failed(fast_detection::PROBE_INTERVAL, now);
            }
            Some(fast_detection::Action::PeerFailed) | None => {}
        }
    }

    fn send_liveness_probes(&mut self) {
        if let Some(boot) = self.watch.peer_boot {
            let members = self.members.iter_mut();
            for member in members.filter(|it| it.link_up && it.plan.advertises) {
                member.liveness_prober.send_probe(&member.plan, boot);
            }
        }
    }

    fn reset_liveness_probe_schedule(&mut self, peer_boot: Option<u64>, now: Instant) {
        self.watch = LivenessProbeSchedule {
            peer_boot,
            confirming: None,
            next_at: now,
            fast_detector: FastDetector::default(),
        };
        for member in &mut self.members {
            member.liveness_prober.results = ProbeResults::default();
        }
    }

    fn declare_peer_failed(&mut self, probed_for: Duration, now: Instant) {
        let members = self.members.iter();
        let verified =
            members.filter(|it| it.liveness_prober.results.state() != LivenessPathState::Unknown);
        for member in verified.map(|it| it.id).collect::<Vec<_>>() {
            // An advertisement in the second half of this time, while the probes were sent, cancels the timeout.
            self.dispatch(MachineEvent::RouterSilent(member, probed_for * 2), now);
        }
        self.reset_liveness_probe_schedule(None, now);
    }
}
