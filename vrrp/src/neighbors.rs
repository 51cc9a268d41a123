//! Probes tracked neighbours and hosts behind them from this node's own address, and runs BFD where
//! configured.

mod sockets;

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use types::{Instant, MacAddr, Prober};
use vrrp_machine::tracking::MIN_NEIGHBOR_PROBE_INTERVAL;
use vrrp_machine::{NeighborPenaltyInput, NeighborReachability, NeighborTracker, PriorityPenalty};
use wire::bfd::HopMode;

use crate::bfd::{BfdReachability, BfdSession};
use crate::plan::TrackedNeighborPlan;
use crate::socket::close_in_background;
use crate::status::NeighborStatus;
use sockets::ProbeSockets;

/// The minimum time between two probes of a remote host or a service, which may belong to a third party.
const MIN_HOST_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The two nodes' BFD sessions come up within this time of each other, because packets are sent once a second until
/// then (RFC 5880 §6.8.3).
const MAX_PEER_BFD_STARTUP_LAG: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct NeighborChange {
    pub(crate) address: IpAddr,
    pub(crate) reachability: NeighborReachability,
    /// The neighbour's device and BFD detection time, if the neighbour is the other VRRP router and its BFD session has
    /// just timed out.
    pub(crate) other_router_bfd_timeout: Option<(String, Duration)>,
}

#[derive(Debug)]
pub(crate) struct Neighbors {
    interval: Duration,
    tracked: Vec<Neighbor>,
    /// The counter from which BFD discriminators are allocated.
    discriminator: NonZeroU32,
    frame: Vec<u8>,
}

#[derive(Debug)]
struct Neighbor {
    plan: TrackedNeighborPlan,
    tracker: NeighborTracker,
    /// The probe sockets; `None` while the device is missing or they cannot be opened.
    sockets: Option<ProbeSockets>,
    mac: Option<MacAddr>,
    /// The statistics of probes and their replies. They exclude BFD results, which go only to `tracker`.
    prober: Prober,
    /// The BFD session, which starts once the neighbour's MAC address is resolved.
    bfd: Option<BfdSession>,
    reported: NeighborReachability,
}

impl Neighbors {
    /// Creates an empty set whose neighbours will be probed once per `interval`. `first_discriminator` must differ
    /// between runs of the process.
    pub(crate) const fn new(interval: Duration, first_discriminator: NonZeroU32) -> Self {
        Self {
            interval,
            tracked: Vec::new(),
            discriminator: first_discriminator,
            frame: Vec::new(),
        }
    }

    /// Sets the probe interval for the next call of [`Neighbors::reconfigure`].
    pub(crate) const fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// Replaces the tracked neighbours with `plans`. A neighbour that is still probed the same way keeps its state.
    pub(crate) fn reconfigure(&mut self, plans: &[TrackedNeighborPlan], now: Instant) {
        let mut before = std::mem::take(&mut self.tracked);
        let interval = self.interval;
        let neighbor = |plan: &TrackedNeighborPlan| {
            let known = before.iter().position(|it| it.plan.has_same_target(plan));
            match known {
                Some(index) => before.swap_remove(index).with_plan(plan),
                None => Neighbor::new(plan.clone(), interval, now),
            }
        };
        self.tracked = plans.iter().map(neighbor).collect();
        for tracked in &mut self.tracked {
            let on_device = plans.iter().filter(|it| it.device == tracked.plan.device);
            let count = u32::try_from(on_device.count()).unwrap_or(u32::MAX);
            // The neighbours on one device share the probe rate of a single one, because some switches disable a port
            // that sends too much ARP.
            let mut interval = interval.max(MIN_NEIGHBOR_PROBE_INTERVAL * count);
            if tracked.plan.probes_remote_host_or_service() {
                interval = interval.max(MIN_HOST_PROBE_INTERVAL);
            }
            tracked.tracker.set_interval(interval);
        }
        for left in &mut before {
            left.shut_down(now);
        }
        if !before.is_empty() {
            close_in_background(before);
        }
    }

    /// Reads replies, then sends the probes that are due. Returns the neighbours whose reachability changed.
    pub(crate) fn poll(&mut self, buffer: &mut [u8], now: Instant) -> Vec<NeighborChange> {
        let mut changes = Vec::new();
        for neighbor in &mut self.tracked {
            neighbor.read_replies(buffer, &mut self.frame, now);
            let had_timed_out = neighbor.other_router_bfd_timeout().is_some();
            neighbor.poll_bfd(buffer, &mut self.discriminator, now);
            // Report the timeout separately, because a session that has just recovered may fail again without a change
            // of reachability.
            let other_router_bfd_timeout = neighbor
                .other_router_bfd_timeout()
                .filter(|_| !had_timed_out);
            if neighbor.tracker.next_probe_at() <= now {
                neighbor.send_probe(&mut self.frame, now);
            }
            let reachability = neighbor.tracker.reachability();
            if reachability != neighbor.reported || other_router_bfd_timeout.is_some() {
                neighbor.reported = reachability;
                changes.push(NeighborChange {
                    address: neighbor.plan.address,
                    reachability,
                    other_router_bfd_timeout,
                });
            }
        }
        changes
    }

    /// Suppresses or resumes BFD packets to the other VRRP router, for a simulated node failure.
    pub(crate) fn set_simulating_failure(&mut self, is_silent: bool) {
        let others = self.tracked.iter_mut().filter(|it| it.plan.is_other_router);
        for bfd in others.filter_map(|it| it.bfd.as_mut()) {
            bfd.is_send_suppressed = is_silent;
        }
    }

    /// Shuts down all BFD sessions at process exit, so that the neighbours do not count a failure.
    pub(crate) fn shut_down(&mut self, now: Instant) {
        for neighbor in &mut self.tracked {
            neighbor.shut_down(now);
        }
    }

    /// The priority penalty for unreachable neighbours. Those on a link that is down are skipped, because that link has
    /// its own penalty.
    pub(crate) fn penalty(&self, has_link: impl Fn(&str) -> bool) -> PriorityPenalty {
        let tracked = self.tracked.iter();
        let tracked = tracked.filter(|neighbor| has_link(&neighbor.plan.device));
        PriorityPenalty::from_neighbors(tracked.map(|neighbor| NeighborPenaltyInput {
            reachability: neighbor.tracker.reachability(),
            is_reachability_uncertain: neighbor.is_reachability_uncertain(),
            weight: neighbor.plan.weight,
        }))
    }

    /// How long after this node loses a tracked neighbour the peer would have reported the same loss.
    ///
    /// With probes this is only the delay of one heartbeat, because the standby reports a missed probe before the
    /// active node counts the neighbour as lost. With BFD, the peer's session may fail one packet later.
    pub(crate) fn peer_detection_lag(&self) -> Duration {
        let tracked = self.tracked.iter().filter(|it| !it.plan.is_other_router);
        let lost = tracked
            .filter(|neighbor| neighbor.tracker.reachability() == NeighborReachability::Lost);
        let skews = lost.map(|lost| {
            lost.bfd_session_if_up_or_failed().map_or(
                lost.tracker.interval() / 4,
                BfdSession::peer_failure_detection_lag,
            )
        });
        skews.max().unwrap_or_default()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let tracked = self.tracked.iter();
        let deadlines = tracked.flat_map(|neighbor| {
            let session = neighbor.bfd.as_ref().and_then(BfdSession::next_deadline);
            [Some(neighbor.tracker.next_probe_at()), session]
        });
        deadlines.flatten().min()
    }

    pub(crate) fn poll_fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.tracked.iter().flat_map(|neighbor| {
            let sockets = neighbor.sockets.iter().flat_map(ProbeSockets::poll_fds);
            sockets.chain(neighbor.bfd.as_ref().map(BfdSession::poll_fd))
        })
    }

    pub(crate) fn status(&self) -> Vec<NeighborStatus> {
        self.tracked.iter().map(Neighbor::status).collect()
    }
}

impl Neighbor {
    fn new(plan: TrackedNeighborPlan, interval: Duration, now: Instant) -> Self {
        let detection_skew = plan
            .bfd
            .map_or(Duration::ZERO, |_| MAX_PEER_BFD_STARTUP_LAG);
        let tracker = NeighborTracker::new(interval, detection_skew, now);
        let reported = tracker.reachability();
        Self {
            plan,
            tracker,
            sockets: None,
            mac: None,
            prober: Prober::default(),
            bfd: None,
            reported,
        }
    }

    /// Applies a plan for the same neighbour, which may have another weight or a recreated device.
    fn with_plan(mut self, plan: &TrackedNeighborPlan) -> Self {
        if self.plan.resolved_device != plan.resolved_device {
            close_in_background((self.sockets.take(), self.bfd.take()));
        }
        self.plan = plan.clone();
        self
    }

    /// The BFD session if it is Up or has failed, in which case it alone determines the reachability.
    fn bfd_session_if_up_or_failed(&self) -> Option<&BfdSession> {
        let bfd = self.bfd.as_ref();
        let decisive = [BfdReachability::Up, BfdReachability::Down];
        bfd.filter(|bfd| decisive.contains(&bfd.reachability()))
    }

    /// Whether a standby must treat the neighbour as possibly unreachable. That includes a BFD session that has not
    /// been Up yet, because its path may not forward at all.
    fn is_reachability_uncertain(&self) -> bool {
        let is_silent = self.prober.stats().consecutive_misses > 0
            && self.bfd_session_if_up_or_failed().is_none();
        self.tracker.is_reachability_uncertain() || is_silent || self.is_bfd_unestablished()
    }

    /// The device and detection time, if this is the other VRRP router and its BFD session timed out. A router that
    /// ends the session itself is alive, and may only have missed this node's packets.
    fn other_router_bfd_timeout(&self) -> Option<(String, Duration)> {
        let bfd = self.bfd.as_ref().filter(|_| self.plan.is_other_router)?;
        Some((self.plan.device.clone(), bfd.detection_time_if_timed_out()?))
    }

    fn is_bfd_unestablished(&self) -> bool {
        let is_up = |bfd: &BfdSession| bfd.reachability() != BfdReachability::Unknown;
        self.plan.bfd.is_some() && !self.bfd.as_ref().is_some_and(is_up)
    }

    fn read_replies(&mut self, buffer: &mut [u8], frame: &mut Vec<u8>, now: Instant) {
        let is_probe_based = self.bfd_session_if_up_or_failed().is_none();
        let Some(sockets) = &mut self.sockets else {
            return;
        };
        let received = sockets.read_replies(&self.plan, buffer, frame);
        if let Some(mac) = received.mac {
            if self.mac != Some(mac) {
                // Probe the tracked host now, because its earlier probe lacked this MAC address or went to the old one.
                sockets.send_ping_or_tcp_syn(&self.plan, mac, self.prober.stats().sent, frame);
            }
            self.mac = Some(mac);
        }
        if received.has_target_replied {
            self.prober.on_reply(Prober::NO_SEQUENCE_NUMBER, now);
            if is_probe_based {
                self.tracker.on_reply();
            }
        }
    }

    fn poll_bfd(&mut self, buffer: &mut [u8], number: &mut NonZeroU32, now: Instant) {
        let (Some(timers), Some(mac), Some(sockets)) = (self.plan.bfd, self.mac, &self.sockets)
        else {
            return;
        };
        // Try once per probe interval, so that a socket that cannot be opened is not retried at every step.
        if self.bfd.is_none() && self.tracker.next_probe_at() <= now {
            *number = number.checked_add(1).unwrap_or(NonZeroU32::MIN);
            let hops = match self.plan.gateway {
                None => HopMode::SingleHop,
                Some(_) => HopMode::Multihop,
            };
            let path = ((sockets.source, self.plan.address), hops);
            self.bfd = BfdSession::open(sockets.device, path, timers, *number, now).ok();
        }
        let Some(bfd) = &mut self.bfd else { return };
        let before = bfd.reachability();
        bfd.poll(buffer, mac, now);
        let after = bfd.reachability();
        if (before, after) == (BfdReachability::Up, BfdReachability::Down) {
            self.tracker.mark_lost();
        } else if after == BfdReachability::Up && self.tracker.next_probe_at() <= now {
            // While BFD is Up, count one reply per probe interval.
            self.tracker.on_reply();
        }
    }

    /// Sends a probe. It counts as sent even if that is impossible, so that a missing device makes the neighbour
    /// unreachable.
    fn send_probe(&mut self, frame: &mut Vec<u8>, now: Instant) {
        // Broadcast after a missed reply, because another machine may have the address now, such as a gateway's
        // standby.
        let known = self.mac.filter(|_| !self.prober.has_pending_probe());
        self.tracker.on_probe_sent(now);
        self.prober.on_sent(Prober::NO_SEQUENCE_NUMBER, now);
        if self.sockets.is_none() {
            self.sockets = ProbeSockets::open(&self.plan);
        }
        let Some(sockets) = &mut self.sockets else {
            return;
        };
        sockets.send_arp_or_ndp_probe(&self.plan, known, frame);
        if let Some(mac) = self.mac {
            sockets.send_ping_or_tcp_syn(&self.plan, mac, self.prober.stats().sent, frame);
        }
    }

    fn shut_down(&mut self, now: Instant) {
        if let (Some(bfd), Some(mac)) = (&mut self.bfd, self.mac) {
            bfd.shut_down(mac, now);
        }
    }

    fn status(&self) -> NeighborStatus {
        let stats = self.prober.stats();
        NeighborStatus {
            address: self.plan.address,
            gateway: self.plan.gateway,
            tcp_port: self.plan.tcp_port,
            http_path: self.plan.http_path.clone(),
            http_status: self.sockets.as_ref().and_then(|it| it.http_status),
            device: self.plan.device.clone(),
            weight: self.plan.weight,
            is_other_router: self.plan.is_other_router,
            reachability: self.tracker.reachability(),
            probes_sent: stats.sent,
            replies_received: stats.received,
            last_reply_at: stats.last_reply_at,
            is_bfd_unestablished: self.is_bfd_unestablished(),
            bfd: self.bfd.as_ref().map(BfdSession::status),
        }
    }
}
