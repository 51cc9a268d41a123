//! The state machine of one peer path. BFD provides liveness, link tests measure quality, and
//! hellos identify the remote node.
//!
//! ```text
//!  Unknown ── BFD up ──► Up ── BFD down ──► Down ── BFD up ──► HoldDown ── timer ──► Up
//!     ▲ │ time ─────────────────────────────▲
//!     └── another node of the peer takes over: BFD restarts, and the path has not failed
//! ```

use core::num::NonZeroU32;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use types::bfd::{ControlPacket, State};
use types::digest::splitmix64;
use types::{Endpoint, Instant};
use wire::svr::{Capabilities, PORT, PathQualityProbe, SenderId};

use crate::hole_punch::HolePunch;
use crate::link_test::{LinkTest, MeasuredQuality};
use crate::plan::PathPlan;

/// The interval between BFD packets while the session is not up (RFC 5880 §6.8.3).
const BFD_SLOW_INTERVAL: Duration = Duration::from_secs(1);
/// The number of peer processes whose last hello timestamp is kept for replay detection.
const MAX_SENDERS_IN_REPLAY_CHECK: usize = 8;
/// The size of the replay window for the peer's probes. A probe is answered unless this many have overtaken it.
const PROBE_REPLAY_WINDOW: usize = 32;

/// The liveness status of a path to an SVR peer, which determines whether sessions may use it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Status {
    /// BFD has not had time to come up yet. Existing sessions stay on the path.
    Unknown,
    /// BFD is up, and the path is usable.
    Up,
    /// BFD is down, and the path is not used.
    Down,
    /// BFD is up again, but the hold-down timer is running. The path is used only if no other path works.
    HoldDown,
}

impl Status {
    /// The status name in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "init",
            Self::Up => "up",
            Self::Down => "down",
            Self::HoldDown => "hold-down",
        }
    }
}

/// The observed state of a path to an SVR peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PathState {
    /// The path's liveness status, which determines whether sessions may use it.
    pub status: Status,
    /// When the path's status last changed.
    pub status_since: Instant,
    /// The peer's address and port as seen here, after any NAT on the path.
    pub peer_endpoint: Endpoint,
    /// The local address and port as seen by the peer.
    pub local_seen_by_peer: Option<Endpoint>,
    /// The capabilities that the peer has announced; empty before its first hello.
    pub capabilities: Capabilities,
    /// When the first hello from the peer's current process was received.
    pub peer_process_first_seen_at: Instant,
    /// When the peer was last found to have lost its sessions.
    pub peer_lost_sessions_at: Option<Instant>,
    /// When the peer's other node last took over, if that node sends an inventory of its sessions.
    pub peer_takeover_at: Option<Instant>,
    /// When the source port of the peer's hellos last changed, which means that a NAT on the path lost its mappings.
    pub nat_remapped_at: Option<Instant>,
    /// The measured quality; `None` before the first link test.
    pub quality: Option<MeasuredQuality>,
}

/// A hello received from an SVR peer: a signed BFD control packet with the sender's identity.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hello {
    /// The BFD control packet.
    pub bfd_packet: ControlPacket,
    /// The source address and port of the hello.
    pub from: Endpoint,
    /// The peer process that sent the hello.
    pub sender: SenderId,
    /// How long the sender has been the active node, if it inherited none of this router's sessions; otherwise `None`.
    pub time_since_start_without_sessions: Option<Duration>,
    /// The send time in Unix microseconds, on the sender's clock.
    pub sent_us: u64,
    /// This router's address and port as seen by the sender of the hello.
    pub local_seen_by_peer: Option<Endpoint>,
    /// The capabilities that the sender announces.
    pub capabilities: Capabilities,
}

/// An input to the state machine of a peer path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// A hello was received that passed [`PeerPath::accepts_hello`].
    Hello(Hello),
    /// The reply to one of this router's link test probes was received.
    ProbeReply(PathQualityProbe),
    /// A timer event. All packets that arrived earlier must have been delivered first.
    Tick,
}

/// An output of the path state machine: a packet to send to the peer, or a measurement to record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Send this BFD control packet to the peer, in a signed hello.
    SendHello(ControlPacket),
    /// Send this link test probe.
    SendProbe(PathQualityProbe),
    /// Record a latency sample: half the round-trip time of a probe.
    LatencySample(Duration),
    /// Record that this many of the peer's hellos were missed.
    HellosMissed(u64),
}

/// The state machine of one path to a peer.
#[derive(Clone, Debug)]
pub struct PeerPath {
    plan: Arc<PathPlan>,
    state: PathState,
    bfd: bfd::Session,
    discriminator: NonZeroU32,
    /// When the `Unknown` or `HoldDown` status ends.
    status_deadline: Instant,
    /// When this node started to monitor the path.
    started_at: Instant,
    link_test: Option<LinkTest>,
    hole_punch: HolePunch,
    /// Recent peer processes, the current one first, each with the timestamp of its last hello.
    recent_senders: Vec<(SenderId, u64)>,
    /// The timestamps of the latest probes from the peer's current process, for replay detection.
    recent_probe_times: BTreeSet<u64>,
}

impl PeerPath {
    /// Creates a path whose first hello is due at `now`. `seed` determines the BFD discriminator, and must be unique
    /// among all paths.
    pub fn new(plan: Arc<PathPlan>, seed: u64, now: Instant) -> Self {
        let [a, b, c, d, ..] = splitmix64(seed).to_be_bytes();
        let discriminator = NonZeroU32::MIN | u32::from_be_bytes([a, b, c, d]);
        Self {
            state: PathState::initial(&plan, now),
            bfd: new_bfd_session(&plan, discriminator, now),
            discriminator,
            status_deadline: now + startup_grace_period(&plan),
            started_at: now,
            link_test: None,
            hole_punch: HolePunch::default(),
            recent_senders: Vec::new(),
            recent_probe_times: BTreeSet::new(),
            plan,
        }
    }

    /// The path's configuration.
    pub const fn plan(&self) -> &Arc<PathPlan> {
        &self.plan
    }

    /// Adopts `plan` and returns `true` if it describes the same path with the same timers.
    pub fn try_update_plan(&mut self, plan: &Arc<PathPlan>) -> bool {
        let follows = plan.is_same_path(&self.plan) && plan.timers == self.plan.timers;
        if follows {
            self.plan = Arc::clone(plan);
        }
        follows
    }

    /// The observed state of the path.
    pub const fn state(&self) -> PathState {
        self.state
    }

    /// The local discriminator of the path's BFD session.
    pub const fn discriminator(&self) -> NonZeroU32 {
        self.discriminator
    }

    /// Whether `hello` may be accepted: it is not a replay, and does not belong to another path.
    pub fn accepts_hello(&self, hello: &Hello) -> bool {
        let is_ours = match hello.bfd_packet.your_discriminator {
            Some(named) if named == self.discriminator => true,
            // A hello without the local discriminator must not change the remote endpoint of a path that is up.
            Some(_) | None => {
                self.state.status != Status::Up || hello.from == self.state.peer_endpoint
            }
        };
        is_ours && !self.is_replay(hello)
    }

    /// Whether this hello, or a later one from the same process, was already received on this path.
    pub fn is_replay(&self, hello: &Hello) -> bool {
        let mut known = self.recent_senders.iter();
        known.any(|(it, last)| *it == hello.sender && hello.sent_us <= *last)
    }

    /// Records the peer's probe with timestamp `sent_us`, and returns whether to reply: at most once per probe.
    pub fn record_probe_if_new(&mut self, sent_us: u64) -> bool {
        let is_new = self.recent_probe_times.insert(sent_us);
        let oldest = (self.recent_probe_times.len() > PROBE_REPLAY_WINDOW)
            .then(|| self.recent_probe_times.pop_first());
        is_new && oldest.flatten() != Some(sent_us)
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        let waits = matches!(self.state.status, Status::Unknown | Status::HoldDown);
        let test = self.link_test.as_ref().and_then(LinkTest::next_deadline);
        let all = [
            self.bfd.next_deadline(),
            waits.then_some(self.status_deadline),
            test,
            self.hole_punch.next_deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Processes `event`, and returns the resulting actions.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        let mut round_trip = None;
        let of_bfd = match event {
            Event::Hello(hello) => {
                self.on_hello(&hello, now);
                self.bfd.handle(bfd::Event::Received(hello.bfd_packet), now)
            }
            Event::ProbeReply(probe) => {
                let test = self.link_test.as_mut();
                round_trip = test.and_then(|it| it.on_reply(probe, now));
                Vec::new()
            }
            Event::Tick => self.bfd.handle(bfd::Event::Tick, now),
        };
        self.update_status(now);
        let hellos = of_bfd.into_iter().filter_map(|action| match action {
            bfd::Action::Send(control) => Some(control),
            bfd::Action::Report(_) => None,
        });
        let hellos = hellos.inspect(|it| self.hole_punch.on_hello_sent(*it));
        let mut actions: Vec<_> = hellos.map(Action::SendHello).collect();
        let probe = self.link_test.as_mut().and_then(|test| test.tick(now));
        if let Some(test) = &self.link_test {
            self.state.quality = test.quality().or(self.state.quality);
        }
        let missed = self.bfd.take_missed_packet_count();
        let others = [
            self.hole_punch.tick(now).map(Action::SendHello),
            probe.map(Action::SendProbe),
            round_trip.map(|it| Action::LatencySample(it / 2)),
            (missed > 0).then_some(Action::HellosMissed(missed)),
        ];
        actions.extend(others.into_iter().flatten());
        actions
    }

    /// Updates the path state from a hello, and detects a change of the peer's process. Another node of the same
    /// cluster has inherited the sessions, unless the hello states otherwise. A restarted node or a different cluster
    /// has lost them.
    fn on_hello(&mut self, hello: &Hello, now: Instant) {
        let present = self.recent_senders.first().map(|(speaker, _)| *speaker);
        if let Some(former) = present.filter(|former| *former != hello.sender) {
            self.state.peer_process_first_seen_at = now;
            self.recent_probe_times.clear();
            let is_takeover =
                former.cluster_id == hello.sender.cluster_id && former.node != hello.sender.node;
            if hello.time_since_start_without_sessions.is_some() || !is_takeover {
                self.state.peer_lost_sessions_at = Some(now);
            } else if hello.capabilities.has(Capabilities::SESSION_INVENTORY) {
                self.state.peer_takeover_at = Some(now);
            }
            self.bfd = new_bfd_session(&self.plan, self.discriminator, now);
            if self.state.status == Status::Up {
                self.enter_status(Status::Unknown, now + startup_grace_period(&self.plan), now);
            }
        }
        // This may be the first hello that this node receives. An older restart of the peer was already handled by the
        // node that monitored the path before.
        let is_unseen = |age: &Duration| {
            *age <= now.saturating_since(self.started_at) + startup_grace_period(&self.plan)
        };
        if present.is_none()
            && let Some(age) = hello.time_since_start_without_sessions.filter(is_unseen)
        {
            self.state.peer_lost_sessions_at =
                Some(Instant::START + now.saturating_since(Instant::START + age));
        }
        let remote = self.state.peer_endpoint;
        if present.is_some() && hello.from.ip == remote.ip && hello.from.port != remote.port {
            self.state.nat_remapped_at = Some(now);
        }
        // Earlier hellos went to another endpoint. Restart BFD, so that the next hello does not wait for the one-second
        // slow interval.
        if hello.from != self.state.peer_endpoint && self.bfd.state() == State::Down {
            self.bfd = new_bfd_session(&self.plan, self.discriminator, now);
        }
        self.recent_senders.retain(|(it, _)| *it != hello.sender);
        self.recent_senders
            .truncate(MAX_SENDERS_IN_REPLAY_CHECK - 1);
        self.recent_senders.insert(0, (hello.sender, hello.sent_us));
        self.state.peer_endpoint = hello.from;
        self.state.local_seen_by_peer = hello.local_seen_by_peer.or(self.state.local_seen_by_peer);
        self.state.capabilities = hello.capabilities;
        let required_min_rx = self.plan.timers.required_min_rx;
        let interval = required_min_rx.max(hello.bfd_packet.desired_min_tx);
        let local = Endpoint::new(self.plan.local_ip, PORT);
        let is_behind_nat = self.state.local_seen_by_peer.is_some_and(|it| it != local);
        self.hole_punch
            .on_hello_received(is_behind_nat.then_some(interval), now);
    }

    fn update_status(&mut self, now: Instant) {
        let timers = self.plan.timers;
        let works = self.bfd.state() == State::Up;
        match (self.state.status, works, self.status_deadline <= now) {
            (Status::Unknown, true, _) | (Status::HoldDown, true, true) => {
                self.enter_status(Status::Up, now, now);
            }
            (Status::Down, true, _) => {
                self.enter_status(Status::HoldDown, now + timers.hold_down, now);
            }
            (Status::Up | Status::HoldDown, false, _) | (Status::Unknown, false, true) => {
                self.enter_status(Status::Down, now, now);
                self.state.quality = None;
            }
            (Status::Up, true, _)
            | (Status::Down, false, _)
            | (Status::HoldDown, true, false)
            | (Status::Unknown, false, false) => {}
        }
        let first = u32::try_from(now.as_nanos() >> 10 & 0xffff_ffff).unwrap_or_default();
        let test = || LinkTest::new(timers.test_interval, timers.probes_per_test, first, now);
        self.link_test = works.then(|| self.link_test.take().unwrap_or_else(test));
    }

    const fn enter_status(&mut self, status: Status, until: Instant, now: Instant) {
        self.state.status = status;
        self.state.status_since = now;
        self.status_deadline = until;
    }
}

impl PathState {
    /// Whether the peer has announced support for health checks.
    pub fn supports_health_checks(&self) -> bool {
        self.capabilities.has(Capabilities::TLV_HEALTH_CHECK)
    }

    /// Whether the peer supports encrypted sessions, or has sent no hello yet.
    pub fn peer_may_support_encryption(&self) -> bool {
        self.capabilities == Capabilities::default()
            || self.capabilities.has(Capabilities::ENCRYPTION)
    }

    /// The initial state of a path, before any hello was received.
    pub fn initial(plan: &PathPlan, now: Instant) -> Self {
        Self {
            status: Status::Unknown,
            status_since: now,
            peer_endpoint: Endpoint::new(plan.remote_ip, PORT),
            local_seen_by_peer: None,
            capabilities: Capabilities::default(),
            peer_process_first_seen_at: now,
            peer_lost_sessions_at: None,
            peer_takeover_at: None,
            nat_remapped_at: None,
            quality: None,
        }
    }
}

fn new_bfd_session(plan: &PathPlan, discriminator: NonZeroU32, now: Instant) -> bfd::Session {
    let config = bfd::SessionConfig {
        discriminator,
        desired_min_tx: plan.timers.desired_min_tx,
        required_min_rx: plan.timers.required_min_rx,
        detect_mult: plan.timers.detect_mult,
        // A hello without the local discriminator may belong to another path. A restart of the peer is detected by its
        // sender ID instead.
        is_multihop: true,
        seed: discriminator.get().into(),
    };
    bfd::Session::new(config, now)
}

/// How long the BFD session of a new or restarted path may take to come up before the path counts as down.
fn startup_grace_period(plan: &PathPlan) -> Duration {
    BFD_SLOW_INTERVAL * u32::from(plan.timers.detect_mult)
}
