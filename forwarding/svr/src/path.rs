//! The state machine of one peer path. BFD provides liveness, link tests measure quality, and
//! hellos identify the remote node.
//!
//! ```text
//!  Unknown ── BFD up ──► Up ── BFD down ──► Down ── BFD up ──► HoldDown ── timer ──► Up
//!     ▲ │ time ─────────────────────────────▲
//!     └── another node of the peer takes over: BFD restarts, and the path has not failed
//! ```
//!
//! A path is also down while either end has no carrier or no address, whatever BFD says.

mod mtu_probe;
mod overload;
mod state;

use core::num::NonZeroU32;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use types::bfd::{ControlPacket, Diagnostic, State};
use types::digest::splitmix64;
use types::peering::PeerPathFacts;
use types::{Endpoint, Instant, Rate, TokenBucket};
use wire::svr::{Capabilities, PORT, PathQualityProbe, SenderId};

use crate::hole_punch::HolePunch;
use crate::link_test::LinkTest;
use crate::plan::PathPlan;
use mtu_probe::MtuProber;

pub use state::{PathState, Status};

/// The interval between BFD packets while the session is not up (RFC 5880 §6.8.3).
const BFD_SLOW_INTERVAL: Duration = Duration::from_secs(1);
/// The number of peer processes whose last hello timestamp is kept for replay detection.
const MAX_SENDERS_IN_REPLAY_CHECK: usize = 8;
/// The size of the replay window for the peer's probes. A probe is answered unless this many have overtaken it.
const PROBE_REPLAY_WINDOW: usize = 32;
/// The rate limit of the hellos that answer a packet which anyone could have sent or copied.
const UNSCHEDULED_HELLO_RATE: Rate = Rate::per_second(10, 2);
/// A learned path sends no hellos after its peer has been silent for this long, because another host may have its
/// address by then.
const LEARNED_PATH_SEND_TIMEOUT: Duration = Duration::from_mins(1);
/// A learned path is removed after its peer has been silent for this long.
const LEARNED_PATH_LIFETIME: Duration = Duration::from_hours(1);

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
    /// Whether the sender receives only within the flows that it has opened.
    pub is_outbound_only: bool,
}

/// An input to the state machine of a peer path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// A hello was received that passed [`PeerPath::accepts_hello`].
    Hello(Hello),
    /// The reply to one of this router's probes was received.
    ProbeReply(PathQualityProbe),
    /// An unauthenticated packet says that the peer does not know this router's current address.
    HelloRequested,
    /// The peer needs a hello now, because earlier ones could not be signed.
    SigningKeysReady,
    /// An ICMP error says that a packet on the path was too big.
    PacketTooBig,
    /// The local interface has a carrier and an address. The event may be repeated.
    LinkUp {
        /// The interface's MTU.
        mtu: u16,
    },
    /// The local interface has no carrier or no address. The event may be repeated.
    LinkDown,
    /// The peer has reported on another path that its end of this one has no carrier.
    PeerLinkDown {
        /// The peer process that sent the report.
        sender: SenderId,
        /// The send time in Unix microseconds, on the sender's clock.
        sent_us: u64,
    },
    /// A timer event. All packets that arrived earlier must have been delivered first.
    Tick,
    /// A timer event on a router that may have dropped or delayed the peer's packets, most recently at this time.
    TickAfterOverload(Instant),
}

/// An output of the path state machine: a packet to send to the peer, or a measurement to record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Send this BFD control packet to the peer, in a signed hello.
    SendHello(ControlPacket),
    /// Send this link test probe.
    SendProbe(PathQualityProbe),
    /// Send this probe, padded to an IP packet of this length.
    SendMtuProbe(PathQualityProbe, u16),
    /// Record a latency sample: half the round-trip time of a probe.
    LatencySample(Duration),
    /// Record that this many of the peer's hellos were missed.
    HellosMissed(u64),
}

/// Whether the interfaces at both ends of a path can send.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum LinkState {
    Up,
    Down,
    DownAtPeer,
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
    /// When this node started to monitor the path or, for a learned path, its adjacency.
    started_at: Instant,
    /// When the last hello arrived, or else when the path was created.
    last_heard_at: Instant,
    link: LinkState,
    /// The MTU of the local interface, once it is known.
    link_mtu: Option<u16>,
    /// Whether the path is down although this node has not seen it fail, so that it needs no hold-down.
    skips_hold_down: bool,
    /// Whether the peer needs a hello before the next periodic one.
    owes_hello: bool,
    unscheduled_hellos: TokenBucket,
    link_test: Option<LinkTest>,
    mtu_prober: Option<MtuProber>,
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
            last_heard_at: now,
            link: LinkState::Up,
            link_mtu: None,
            skips_hold_down: false,
            owes_hello: false,
            unscheduled_hellos: TokenBucket::default(),
            link_test: None,
            mtu_prober: None,
            hole_punch: HolePunch::default(),
            recent_senders: Vec::new(),
            recent_probe_times: BTreeSet::new(),
            plan,
        }
    }

    /// Starts from the `facts` that another state machine has found for this path, usually on the other node.
    pub fn inherit(&mut self, facts: PeerPathFacts) {
        let state = &mut self.state;
        state.peer_endpoint = facts.peer_endpoint;
        state.local_seen_by_peer = facts.local_seen_by_peer;
        state.capabilities = Capabilities(facts.capabilities);
        state.is_behind_nat = facts.is_behind_nat;
        state.peer_is_outbound_only = facts.peer_is_outbound_only;
        state.probed_mtu = facts.probed_mtu;
        // An uplink that is gone must not attract sessions again after each takeover.
        if facts.is_down && self.plan.is_learned() {
            (state.status, self.skips_hold_down) = (Status::Down, true);
        }
    }

    /// Sets since when this node has been waiting for the hello from which it has learned this path.
    pub const fn set_monitored_since(&mut self, since: Instant) {
        self.started_at = since;
    }

    /// The path's configuration.
    pub const fn plan(&self) -> &Arc<PathPlan> {
        &self.plan
    }

    /// Adopts `plan` and returns `true` if it describes the same path with the same timers. The next event announces a
    /// new local address to the peer.
    pub fn try_update_plan(&mut self, plan: &Arc<PathPlan>) -> bool {
        let follows = plan.is_same_path(&self.plan) && plan.timers == self.plan.timers;
        if follows {
            if plan.local_ip != self.plan.local_ip {
                (self.owes_hello, self.mtu_prober) = (true, None);
            }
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
        // Only a hello with the local discriminator proves that the peer has moved.
        let needs_proof = match self.state.status {
            Status::Up => true,
            Status::Unknown | Status::HoldDown => self.state.is_peer_endpoint_confirmed(),
            Status::Down => false,
        };
        let is_ours = hello.from == self.state.peer_endpoint || self.is_named_by(hello);
        (is_ours || !needs_proof) && !self.is_replay(hello)
    }

    /// Whether `hello` has this path's random discriminator, which only the peer's end of the path knows.
    pub fn is_named_by(&self, hello: &Hello) -> bool {
        hello.bfd_packet.your_discriminator == Some(self.discriminator)
    }

    /// The packet to send to the source of a `hello` that was not accepted from there, if the rate limit allows one.
    /// It makes a peer that has really moved repeat its hello with the local discriminator.
    pub fn challenge(&mut self, hello: &Hello, now: Instant) -> Option<ControlPacket> {
        let timers = self.plan.timers;
        let is_allowed = !self.is_replay(hello) && self.may_send_unscheduled_hello(now);
        is_allowed.then_some(ControlPacket {
            state: State::Down,
            diagnostic: Diagnostic::None,
            poll: true,
            answers_poll: false,
            demand: false,
            detect_mult: timers.detect_mult,
            my_discriminator: self.discriminator,
            your_discriminator: Some(hello.bfd_packet.my_discriminator),
            desired_min_tx: timers.desired_min_tx.max(BFD_SLOW_INTERVAL),
            required_min_rx: timers.required_min_rx,
        })
    }

    /// Whether this is a learned path whose peer has been silent for so long that it should be removed.
    pub fn has_expired(&self, now: Instant) -> bool {
        self.is_learned_and_silent_for(LEARNED_PATH_LIFETIME, now)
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
            self.mtu_prober.as_ref().map(MtuProber::next_deadline),
            self.hole_punch.next_deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Processes `event`, and returns the resulting actions.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        let mut bfd_event = None;
        match event {
            Event::Hello(hello) => {
                self.on_hello(&hello, now);
                bfd_event = Some(bfd::Event::Received(hello.bfd_packet));
            }
            Event::Tick => bfd_event = Some(bfd::Event::Tick),
            Event::TickAfterOverload(at) => {
                self.excuse_silence_until(at);
                bfd_event = Some(bfd::Event::Tick);
            }
            Event::ProbeReply(probe) => actions.extend(self.on_probe_reply(probe, now)),
            Event::HelloRequested => self.owes_hello |= self.may_send_unscheduled_hello(now),
            Event::SigningKeysReady => self.owes_hello = true,
            Event::PacketTooBig => self.mtu_prober.iter_mut().for_each(MtuProber::check_soon),
            Event::LinkUp { mtu } => self.on_link_up(mtu),
            Event::LinkDown => {
                self.skips_hold_down |= self.state.status == Status::Unknown;
                self.link = LinkState::Down;
            }
            Event::PeerLinkDown { sender, sent_us } => self.on_peer_link_down(sender, sent_us),
        }
        let of_bfd = bfd_event.map(|it| self.bfd.handle(it, now));
        self.update_status(now);
        actions.extend(self.due_hellos(&of_bfd.unwrap_or_default(), now));
        self.run_probes(now, &mut actions);
        let missed = self.bfd.take_missed_packet_count();
        actions.extend((missed > 0).then_some(Action::HellosMissed(missed)));
        actions
    }

    /// The hellos to send: those in BFD's actions `of_bfd`, and any that is due outside its schedule.
    fn due_hellos(&mut self, of_bfd: &[bfd::Action], now: Instant) -> Vec<Action> {
        let mut hellos = Vec::new();
        for action in of_bfd {
            if let bfd::Action::Send(control) = action {
                self.hole_punch.on_hello_sent(*control);
                hellos.push(*control);
            }
        }
        hellos.extend(self.hole_punch.tick(now));
        if core::mem::take(&mut self.owes_hello) && hellos.is_empty() {
            hellos.extend(self.hole_punch.last_hello_with_poll());
        }
        if self.link == LinkState::Down
            || self.is_learned_and_silent_for(LEARNED_PATH_SEND_TIMEOUT, now)
        {
            hellos.clear();
        }
        hellos.into_iter().map(Action::SendHello).collect()
    }

    /// Appends the probes that are due to `actions`, and adopts the results of earlier ones.
    fn run_probes(&mut self, now: Instant, actions: &mut Vec<Action>) {
        if let Some(test) = &mut self.link_test {
            actions.extend(test.tick(now).map(Action::SendProbe));
            self.state.quality = test.quality().or(self.state.quality);
        }
        if let Some(prober) = &mut self.mtu_prober {
            let probes = prober.tick(now).into_iter();
            actions.extend(probes.map(|(probe, size)| Action::SendMtuProbe(probe, size)));
            self.state.probed_mtu = prober.mtu();
        }
    }

    fn on_probe_reply(&mut self, probe: PathQualityProbe, now: Instant) -> Option<Action> {
        let test = self.link_test.as_mut();
        let round_trip = test.and_then(|it| it.on_reply(probe, now));
        match (&mut self.mtu_prober, round_trip) {
            (Some(prober), Some(round_trip)) => prober.set_round_trip_time(round_trip),
            (Some(prober), None) => prober.on_reply(probe, now),
            (None, _) => {}
        }
        round_trip.map(|it| Action::LatencySample(it / 2))
    }

    fn on_link_up(&mut self, mtu: u16) {
        if self.link == LinkState::Down {
            (self.link, self.owes_hello) = (LinkState::Up, true);
        }
        if self.link_mtu.replace(mtu) != Some(mtu) {
            self.mtu_prober = None;
        }
    }

    /// Takes the path down until the peer's next hello, unless a later hello has already arrived.
    fn on_peer_link_down(&mut self, sender: SenderId, sent_us: u64) {
        if let Some((current, last_sent_us)) = self.recent_senders.first_mut()
            && *current == sender
            && *last_sent_us < sent_us
            && self.link == LinkState::Up
        {
            // A hello that the report has overtaken then counts as a replay.
            *last_sent_us = sent_us;
            self.link = LinkState::DownAtPeer;
        }
    }

    fn may_send_unscheduled_hello(&mut self, now: Instant) -> bool {
        self.link != LinkState::Down
            && self
                .unscheduled_hellos
                .try_take(UNSCHEDULED_HELLO_RATE, now)
    }

    fn is_learned_and_silent_for(&self, time: Duration, now: Instant) -> bool {
        self.plan.is_learned()
            && self.state.status == Status::Down
            && self.last_heard_at + time <= now
    }

    fn on_hello(&mut self, hello: &Hello, now: Instant) {
        self.detect_new_peer_process(hello, now);
        self.follow_peer_endpoint(hello.from, now);
        self.follow_own_endpoint(hello.local_seen_by_peer, now);
        self.recent_senders.retain(|(it, _)| *it != hello.sender);
        self.recent_senders
            .truncate(MAX_SENDERS_IN_REPLAY_CHECK - 1);
        self.recent_senders.insert(0, (hello.sender, hello.sent_us));
        self.state.capabilities = hello.capabilities;
        self.state.peer_is_outbound_only = hello.is_outbound_only;
        (self.state.has_heard_peer, self.last_heard_at) = (true, now);
        if self.link == LinkState::DownAtPeer {
            self.link = LinkState::Up;
        }
        let required_min_rx = self.plan.timers.required_min_rx;
        let interval = required_min_rx.max(hello.bfd_packet.desired_min_tx);
        let must_send_first = self.state.is_behind_nat || self.state.is_outbound_only(&self.plan);
        self.hole_punch
            .on_hello_received(must_send_first.then_some(interval), now);
    }

    /// Detects a change of the peer's process. Another node of the same cluster has inherited the sessions, unless the
    /// hello states otherwise. A restarted node or a different cluster has lost them.
    fn detect_new_peer_process(&mut self, hello: &Hello, now: Instant) {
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
            self.restart_bfd(now);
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
    }

    fn follow_peer_endpoint(&mut self, from: Endpoint, now: Instant) {
        let former = std::mem::replace(&mut self.state.peer_endpoint, from);
        if from == former {
            return;
        }
        self.state.peer_endpoint_since = now;
        if self.state.is_peer_endpoint_confirmed() {
            if from.ip == former.ip {
                self.state.nat_remapped_at = Some(now);
            } else {
                (self.state.former_peer_ip, self.mtu_prober) = (Some(former.ip), None);
            }
        }
        // Earlier hellos went to another endpoint, so the next one must not wait for its interval.
        self.owes_hello = true;
        if self.bfd.state() == State::Down {
            self.restart_bfd(now);
        }
    }

    fn follow_own_endpoint(&mut self, seen_by_peer: Option<Endpoint>, now: Instant) {
        let Some(seen) = seen_by_peer else { return };
        let former = self.state.local_seen_by_peer.replace(seen);
        if former.is_some_and(|it| it != seen) {
            self.state.own_address_changed_at = Some(now);
        }
        let was_outbound_only = self.state.is_outbound_only(&self.plan);
        self.state.is_behind_nat = seen != Endpoint::new(self.plan.local_ip, PORT);
        self.owes_hello |= was_outbound_only != self.state.is_outbound_only(&self.plan);
    }

    fn restart_bfd(&mut self, now: Instant) {
        self.bfd = new_bfd_session(&self.plan, self.discriminator, now);
        self.hole_punch.forget_last_hello();
    }

    fn update_status(&mut self, now: Instant) {
        let timers = self.plan.timers;
        let has_link = self.link == LinkState::Up;
        let works = has_link && self.bfd.state() == State::Up;
        let has_waited = self.status_deadline <= now || !has_link;
        match (self.state.status, works, has_waited) {
            (Status::Down, true, _) if !self.skips_hold_down => {
                self.enter_status(Status::HoldDown, now + timers.hold_down, now);
            }
            (Status::Unknown | Status::Down, true, _) | (Status::HoldDown, true, true) => {
                self.enter_status(Status::Up, now, now);
                self.skips_hold_down = false;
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
        let (is_ipv4, known) = (self.plan.local_ip.is_ipv4(), self.state.probed_mtu);
        self.mtu_prober = self.link_mtu.filter(|_| works).map(|mtu| {
            let prober = self.mtu_prober.take();
            prober.unwrap_or_else(|| MtuProber::new(mtu, is_ipv4, known, now))
        });
    }

    const fn enter_status(&mut self, status: Status, until: Instant, now: Instant) {
        self.state.status = status;
        self.state.status_since = now;
        self.status_deadline = until;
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
