//! The heartbeat thread's loop: wait, drain every socket, then run the timers.
//!
//! The clock is read before draining and deadlines are checked after it, so a queued advert counts as
//! received however late the thread runs.

mod actions;
mod admission;
mod devices;
mod fault_injection;
mod flooded;
mod peer_failure;
mod reconfigure;
mod requests;
mod snapshot;
mod stale_epoch;
mod tracking;

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;
use runtime::scheduling::{set_min_time_slice, set_realtime_priority};
use runtime::{Clock, MailboxSender, Shutdown};
use types::{Epoch, EpochGate, Instant, PeerState};
use vrrp_machine::fast_detection::{self, Evidence};
use vrrp_machine::{
    DualActive, Event as MachineEvent, Group, HeartbeatState, MemberId, PriorityPenalty,
    TransitionCause,
};

use crate::bound_member::SettingsWithSockets;
use crate::event::{Event, Transition};
use crate::ha_links::{self, HaLinks};
use crate::handle::DriverRequests;
use crate::link_checks::LinkChecks;
use crate::member::Member;
use crate::monitor::LinkMonitor;
use crate::neighbors::Neighbors;
use crate::plan::{GroupPlan, PEER_ALIVE_TIMEOUT, StartError, TrackedNeighborPlan};
use crate::signer::Signer;
use crate::status::{GroupStatus, Handover, ThreadScheduling};

/// The heartbeat thread's `SCHED_FIFO` priority: above typical real-time programs, and below the kernel's own threads.
const SCHED_FIFO_PRIORITY: i32 = 50;
const LATE_WAKEUP_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long forwarding stays enabled if this thread stalls, in units of [`GroupPlan::fastest_advert_or_bfd_interval`].
/// The thread normally renews this lease (on the epoch fence) within one interval, and the peer takes over after three
/// (RFC 9568 §6.1).
const FORWARDING_LEASE_IN_INTERVALS: u32 = 2;
/// How long the status and the link checks wait for a heartbeat to wake the thread.
const SHARED_WAKEUP_SLACK: Duration = Duration::from_millis(25);
/// How far past its deadline a step can be, and still rely on the result of the preceding wait.
const MAX_LATENESS_WITHOUT_NEW_POLL: Duration = Duration::from_millis(1);
const MAX_READS_PER_SOCKET: usize = 64;

#[derive(Debug)]
pub(crate) struct DriverOutputs {
    pub(crate) epoch_gate: EpochGate,
    pub(crate) forwards_flooded_frames: Arc<AtomicBool>,
    pub(crate) clock: Clock,
    pub(crate) events: MailboxSender<Event>,
}

#[derive(Debug)]
pub(crate) struct Driver {
    plan: GroupPlan,
    group: Group,
    members: Vec<Member>,
    links: HaLinks,
    link_checks: LinkChecks,
    signer: Signer,
    /// Until when the peer may not know the advertisement interval that a commit has set.
    interval_settles_at: Instant,
    neighbors: Neighbors,
    /// The configured tracked neighbours, from which `neighbors` was built.
    neighbor_plans: Arc<Vec<TrackedNeighborPlan>>,
    /// The tracking penalty that was last passed to the state machine.
    penalty: PriorityPenalty,
    in_maintenance: bool,
    is_paired: bool,
    injected_fault: Option<fault_injection::InjectedFault>,
    last_settings: Arc<SettingsWithSockets>,
    monitor: LinkMonitor,
    requests: Arc<DriverRequests>,
    outputs: DriverOutputs,
    /// The peer's latest heartbeat; `None` after a heartbeat timeout.
    peer: Option<HeartbeatState>,
    /// When [`GroupStatus::is_peer_alive`] becomes false unless another heartbeat arrives; `None` while it is false.
    peer_alive_until: Option<Instant>,
    watch: peer_failure::LivenessProbeSchedule,
    /// When the peer's next heartbeat or advertisement becomes overdue; `None` while it is overdue.
    peer_overdue_at: Option<Instant>,
    seen_epoch: Epoch,
    epoch_override: stale_epoch::EpochOverride,
    /// Pending repeats of priority 0 advertisements, with their due times.
    resign_repeats: VecDeque<(Instant, MemberId)>,
    status: Arc<ArcSwap<GroupStatus>>,
    next_status_at: Instant,
    /// Whether an [`Event::StatusChanged`] is due.
    has_unreported_change: bool,
    next_fence_renewal_at: Instant,
    last_transition: Option<Transition>,
    last_step_down_cause: Option<TransitionCause>,
    last_handover: Option<Handover>,
    last_dual_active: Option<DualActive>,
    conflict_over_at: Option<Instant>,
    peer_inactive_since: Option<Instant>,
    transition_count: u64,
    scheduling: ThreadScheduling,
    lateness: LateWakeupStats,
    buffer: Vec<u8>,
}

#[derive(Debug, Default)]
struct LateWakeupStats {
    count: u64,
    worst: Duration,
    unreported: Duration,
    reported_at: Instant,
}

impl Driver {
    pub(crate) fn new(
        plan: GroupPlan,
        group: Group,
        members: Vec<Member>,
        monitor: LinkMonitor,
        requests: Arc<DriverRequests>,
        outputs: DriverOutputs,
    ) -> Result<Self, StartError> {
        let now = outputs.clock.now();
        let boot = group.state_for_heartbeat(false, now).boot;
        let links = HaLinks::open(&plan, boot)?;
        let scheduling = ThreadScheduling::Normal {
            refusal: "not asked yet".to_owned(),
        };
        let status = snapshot::initial_status(&plan, &group, scheduling.clone(), now);
        Ok(Self {
            neighbors: Neighbors::new(group.tracking_interval(), first_bfd_discriminator(boot)),
            link_checks: LinkChecks::new(&plan),
            signer: Signer::new(&plan, boot),
            interval_settles_at: Instant::START,
            epoch_override: stale_epoch::EpochOverride::None,
            neighbor_plans: Arc::default(),
            penalty: PriorityPenalty::default(),
            in_maintenance: false,
            is_paired: false,
            injected_fault: None,
            last_settings: requests.settings(),
            seen_epoch: plan.initial_epoch,
            plan,
            group,
            members,
            links,
            monitor,
            requests,
            outputs,
            peer: None,
            peer_alive_until: None,
            peer_overdue_at: None,
            watch: peer_failure::LivenessProbeSchedule::default(),
            resign_repeats: VecDeque::new(),
            status: Arc::new(ArcSwap::from_pointee(status)),
            next_status_at: now,
            has_unreported_change: true,
            next_fence_renewal_at: now,
            last_transition: None,
            last_step_down_cause: None,
            last_handover: None,
            last_dual_active: None,
            conflict_over_at: None,
            peer_inactive_since: None,
            transition_count: 0,
            scheduling,
            lateness: LateWakeupStats::default(),
            buffer: vec![0; 64 * 1024],
        })
    }

    /// The shared cell in which the thread publishes status snapshots.
    pub(crate) fn status(&self) -> Arc<ArcSwap<GroupStatus>> {
        Arc::clone(&self.status)
    }

    /// Runs the heartbeat thread until shutdown is requested.
    pub(crate) fn run(mut self, shutdown: &Shutdown) {
        self.scheduling = raise_thread_priority();
        if let ThreadScheduling::ShortSlices { refusal } | ThreadScheduling::Normal { refusal } =
            &self.scheduling
        {
            tracing::warn!(
                refusal,
                "the heartbeat thread gets no real-time priority: delays on a busy machine may cause a failover. \
                 Grant CAP_SYS_NICE, or LimitRTPRIO=50 in a systemd unit"
            );
        }
        // The default timer slack of 50 µs accumulates. If the call fails, timers are only that much less precise.
        let _slack_stays = nix::sys::prctl::set_timerslack(1);
        let mut now = self.outputs.clock.now();
        self.renew_forwarding_lease(now);
        self.dispatch_link_state_changes(now);
        self.dispatch(MachineEvent::Startup, now);
        while !shutdown.is_requested() {
            let due = self.next_deadline().max(now);
            let has_input = self.wait_until(due);
            now = self.outputs.clock.now();
            self.step(now, now - due, has_input);
        }
        let now = self.outputs.clock.now();
        self.dispatch(MachineEvent::Shutdown, now);
        self.neighbors.shut_down(now);
        self.send_remaining_priority_zero();
        self.publish_status(self.outputs.clock.now());
    }

    fn step(&mut self, now: Instant, late: Duration, has_input: bool) {
        // The thread may have been preempted since its wait, and must not time out a message that arrived meanwhile.
        let has_input = has_input || late > MAX_LATENESS_WITHOUT_NEW_POLL;
        // The read fails unless another thread has sent a wake-up.
        let is_woken = has_input && self.requests.wake_fd.read().is_ok();
        self.handle_requests(now);
        if self
            .monitor
            .is_link_state_check_due(has_input, &mut self.buffer, now)
            || is_woken
        {
            self.dispatch_link_state_changes(now);
        }
        if has_input {
            self.read_adverts(now);
        }
        self.read_heartbeats(now);
        if has_input {
            self.read_conflict_probes(now);
            self.read_liveness_frames(now);
        }
        self.clear_expired_fault(now);
        self.run_link_checks(now);
        self.poll_neighbors(now);
        self.record_late_wakeup(late, now);
        self.check_ha_links(now);
        self.send_liveness_probes_if_due(now);
        self.run_fast_detection(now);
        if self.group.next_deadline().is_some_and(|due| due <= now) {
            self.dispatch(MachineEvent::Tick, now);
        }
        if self.links.is_send_due(now) {
            self.send_heartbeats(now);
        }
        for member in &mut self.members {
            member.send_due_announcements(now);
            member.resolve_unicast_peers(&mut self.buffer, now);
        }
        self.repeat_priority_zero(now);
        self.update_flood_forwarding(now);
        let has_timed_out = self.peer_alive_until.take_if(|at| *at <= now).is_some();
        if has_timed_out || now >= self.next_status_at {
            self.publish_status(now);
        }
        self.renew_forwarding_lease(now);
    }

    fn renew_forwarding_lease(&mut self, now: Instant) {
        let pace = self.plan.fastest_advert_or_bfd_interval();
        let until = now + pace * FORWARDING_LEASE_IN_INTERVALS;
        self.outputs.epoch_gate.renew_lease(until);
        self.next_fence_renewal_at = now + pace;
    }

    fn next_deadline(&self) -> Instant {
        let announcers = self.members.iter();
        let announcements = announcers.filter_map(|member| member.announcer.next_deadline());
        let slack = SHARED_WAKEUP_SLACK * u32::from(self.links.sends_heartbeats());
        [
            Some(self.next_status_at + slack),
            Some(self.next_fence_renewal_at),
            Some(self.watch.next_at),
            Some(self.link_checks.next_tick_at + slack),
            self.watch.fast_detector.next_deadline(),
            self.peer_overdue_at,
            self.peer_alive_until,
            self.group.next_deadline(),
            self.links.next_deadline(),
            self.neighbors.next_deadline(),
            self.resign_repeats.front().map(|(at, _)| *at),
        ]
        .into_iter()
        .flatten()
        .chain(announcements)
        .min()
        .unwrap_or(self.next_status_at)
    }

    /// Sleeps until `due`, or until any socket is readable. Returns whether one of [`Self::low_traffic_fds`] may be.
    fn wait_until(&self, due: Instant) -> bool {
        let mut polled = poll_for_input(self.low_traffic_fds());
        let low_traffic = polled.len();
        polled.extend(poll_for_input(
            self.links.poll_fds().chain(self.neighbors.poll_fds()),
        ));
        let timeout = TimeSpec::from(self.outputs.clock.time_until(due));
        // An interrupted wait is a short wait, and any other error shows up at the sockets.
        ppoll(&mut polled, Some(timeout), None).is_err()
            || polled
                .iter()
                .take(low_traffic)
                .any(|it| it.any() != Some(false))
    }

    /// The wake-up descriptor, the netlink socket and the sockets on the shared links.
    fn low_traffic_fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let sockets = self.members.iter().flat_map(|it| {
            [
                &it.port,
                &it.conflict_probe_socket,
                &it.liveness_prober.socket,
            ]
        });
        let sockets = sockets.flatten().map(|port| port.poll_fd());
        sockets.chain([self.requests.wake_fd.as_fd(), self.monitor.poll_fd()])
    }

    fn read_heartbeats(&mut self, now: Instant) {
        for index in 0..self.links.len() {
            for _ in 0..MAX_READS_PER_SOCKET {
                match self.links.read_next(index, &mut self.buffer, now) {
                    ha_links::HeartbeatReadResult::Heartbeat(fresh) => {
                        if let Some(sources) = fresh.changed_advert_sources {
                            self.dispatch(MachineEvent::PeerSources(sources), now);
                        }
                        let summary =
                            |claim: HeartbeatState| (claim.state, claim.lost, claim.parting);
                        let until = now + PEER_ALIVE_TIMEOUT;
                        let was_alive = self.peer_alive_until.replace(until).is_some();
                        if !was_alive || self.peer.map(summary) != Some(summary(fresh.peer_state)) {
                            self.next_status_at = now;
                        }
                        if fresh.peer_state.state != PeerState::Active
                            && self.peer.is_none_or(|it| it.state == PeerState::Active)
                        {
                            self.peer_inactive_since = Some(now);
                        }
                        self.peer = Some(fresh.peer_state);
                        self.reset_peer_overdue_deadline(self.links.peer_send_interval(), now);
                        if fresh.peer_state.hears_us {
                            self.signer.on_heartbeat(fresh.sent_unix_ns, now);
                        }
                        self.dispatch_to_fast_detector(fast_detection::Event::Heartbeat, now);
                        self.admit_confirmed_adverts(now);
                        self.dispatch(MachineEvent::PeerHeartbeat(fresh.peer_state), now);
                        if !self.is_advertising() && fresh.peer_state.state == PeerState::Active {
                            self.links.answer_heartbeat(now);
                        }
                    }
                    ha_links::HeartbeatReadResult::Consumed => {}
                    ha_links::HeartbeatReadResult::Empty => break,
                }
            }
        }
    }

    /// Reports a late wake-up to the HA links and the state machine before their timers run, so that it is not mistaken
    /// for a peer failure.
    fn record_late_wakeup(&mut self, late: Duration, now: Instant) {
        self.links.compensate_for_late_wakeup(late, now);
        if late >= self.plan.settings.advert_interval {
            self.dispatch(MachineEvent::Late(late), now);
        }
        let lateness = &mut self.lateness;
        lateness.worst = lateness.worst.max(late);
        if late >= self.plan.settings.advert_interval / 2 {
            lateness.count += 1;
            lateness.unreported = lateness.unreported.max(late);
        }
        if lateness.unreported > Duration::ZERO
            && now - lateness.reported_at >= LATE_WAKEUP_REPORT_INTERVAL
        {
            let delay = std::mem::take(&mut lateness.unreported);
            lateness.reported_at = now;
            self.emit_event(Event::Lateness { delay, at: now });
        }
    }

    fn check_ha_links(&mut self, now: Instant) {
        let (is_receiving, changes) = self.links.check_timeouts(now);
        if !is_receiving && self.peer.take().is_some() {
            self.dispatch(MachineEvent::PeerSilent, now);
            if self.links.is_peer_port_unreachable() {
                self.suspect_peer(Evidence::PortUnreachable, now);
            }
        }
        for change in changes {
            self.emit_event(change);
        }
        if let Some(ends) = self.links.failed_peer_addresses(now) {
            self.emit_event(Event::FailedPeerAddresses(ends));
        }
    }

    fn send_heartbeats(&mut self, now: Instant) {
        if self.group.is_simulating_failure() {
            return self.links.skip_heartbeat(now);
        }
        let claim = self.group.state_for_heartbeat(self.peer.is_some(), now);
        // A source address that is derived from the device is unknown while the device is missing.
        let members = self.members.iter();
        let advertising = members.filter(|it| it.plan.advertises && it.port().is_some());
        let sources = advertising.map(Member::source).collect();
        self.links.send(claim, sources, now);
    }
}

fn poll_for_input<'a>(fds: impl Iterator<Item = BorrowedFd<'a>>) -> Vec<PollFd<'a>> {
    fds.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect()
}

/// The first BFD discriminator of this process, derived from its start time so that neighbours do not confuse it with
/// the previous run's.
fn first_bfd_discriminator(boot: u64) -> NonZeroU32 {
    let millis = boot / 1_000_000 % u64::from(u32::MAX);
    let number = u32::try_from(millis).ok().and_then(NonZeroU32::new);
    number.unwrap_or(NonZeroU32::MIN)
}

fn raise_thread_priority() -> ThreadScheduling {
    let Err(error) = set_realtime_priority(SCHED_FIFO_PRIORITY) else {
        return ThreadScheduling::Fifo(SCHED_FIFO_PRIORITY);
    };
    let refusal = error.to_string();
    match set_min_time_slice() {
        Ok(()) => ThreadScheduling::ShortSlices { refusal },
        Err(_) => ThreadScheduling::Normal { refusal },
    }
}

/// Closes the epoch fence however the thread ends, even by a panic, because no more advertisements would be sent.
impl Drop for Driver {
    fn drop(&mut self) {
        self.outputs.epoch_gate.close();
    }
}
