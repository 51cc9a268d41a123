//! The state machine of one peer path. BFD provides liveness, link tests measure quality, and
//! hellos identify the remote node.
//!
//! ```text
//!  Unknown ── BFD up ──► Up ── BFD down ──► Down ── BFD up ──► Held ── hold-down ──► Up
//!     ▲ │ time ─────────────────────────────▲
//!     └── another node of the peer takes over: BFD restarts, and the path has not failed
//! ```

use core::num::NonZeroU32;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use types::bfd::{Control, State};
use types::digest::mix;
use types::{Endpoint, Instant};
use wire::svr::{Capabilities, PORT, Probe, Speaker};

use crate::hole_punch::HolePunch;
use crate::link_test::{LinkTest, Quality};
use crate::plan::PathPlan;

/// BFD says no more than a word a second while it is not up (RFC 5880 §6.8.3).
const SLOW: Duration = Duration::from_secs(1);
/// Runs of the peer's nodes whose last words are remembered.
const SPEAKERS: usize = 8;
/// A probe may be overtaken by fewer than so many.
const PROBES: usize = 32;

/// Whether a path may be used.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Status {
    /// Nobody has had the time to find out; its sessions stay.
    Unknown,
    /// It works.
    Up,
    /// It does not.
    Down,
    /// It works again, and is used only if nothing else does.
    Held,
}

impl Status {
    /// The name operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "init",
            Self::Up => "up",
            Self::Down => "down",
            Self::Held => "hold-down",
        }
    }
}

/// What is known of a path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PathState {
    /// Whether it may be used.
    pub status: Status,
    /// Since when.
    pub since: Instant,
    /// Where the peer is, behind whatever translates on the way.
    pub remote: Endpoint,
    /// Where it sees us.
    pub observed: Option<Endpoint>,
    /// What it understands; nothing until it has said.
    pub capabilities: Capabilities,
    /// Since when its present process speaks for it.
    pub met_at: Instant,
    /// When it was last found to have lost its sessions.
    pub lost_at: Option<Instant>,
    /// When its other node last took over, if that node lists the sessions that it holds.
    pub taken_over_at: Option<Instant>,
    /// When its hellos last began to come from another port: a NAT on the way has forgotten its mappings.
    pub remapped_at: Option<Instant>,
    /// `None` before the first link test.
    pub quality: Option<Quality>,
}

/// A signed BFD packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hello {
    /// What BFD says.
    pub control: Control,
    /// From where it has come.
    pub from: Endpoint,
    /// Who has sent it.
    pub speaker: Speaker,
    /// That one has taken over none of our sessions, and has had the role for so long.
    pub anew: Option<Duration>,
    /// When, in microseconds of that one's Unix time.
    pub sent_us: u64,
    /// Where it sees us.
    pub observed: Option<Endpoint>,
    /// What it understands.
    pub capabilities: Capabilities,
}

/// What can happen to a path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// One that [is news](PeerPath::is_news).
    Hello(Hello),
    /// A probe of ours has come back.
    Reply(Probe),
    /// Time has passed, and everything that had arrived by then has been handed over.
    Tick,
}

/// What is to be sent to the peer, or counted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// BFD.
    Hello(Control),
    /// A link test's.
    Probe(Probe),
    /// Half the round trip of a probe.
    Measured(Duration),
    /// So many hellos of the peer have not come.
    Missed(u64),
}

/// The state machine of one path to a peer.
#[derive(Clone, Debug)]
pub struct PeerPath {
    plan: Arc<PathPlan>,
    state: PathState,
    bfd: bfd::Session,
    discriminator: NonZeroU32,
    /// When `Unknown` or `Held` ends.
    until: Instant,
    /// Since when this node watches it.
    begun: Instant,
    test: Option<LinkTest>,
    hole_punch: HolePunch,
    /// With the time in the last word of each; the present one first.
    speakers: Vec<(Speaker, u64)>,
    /// The times in the present one's latest probes.
    probes: BTreeSet<u64>,
}

impl PeerPath {
    /// Its first hello is due at `now`. No other path has had this `seed`.
    pub fn new(plan: Arc<PathPlan>, seed: u64, now: Instant) -> Self {
        let [a, b, c, d, ..] = mix(seed).to_be_bytes();
        let discriminator = NonZeroU32::MIN | u32::from_be_bytes([a, b, c, d]);
        Self {
            state: PathState::unknown(&plan, now),
            bfd: session(&plan, discriminator, now),
            discriminator,
            until: now + grace(&plan),
            begun: now,
            test: None,
            hole_punch: HolePunch::default(),
            speakers: Vec::new(),
            probes: BTreeSet::new(),
            plan,
        }
    }

    /// What the configuration says of it.
    pub const fn plan(&self) -> &Arc<PathPlan> {
        &self.plan
    }

    /// Takes over a new plan, if that is of this path and watches it alike.
    pub fn follows(&mut self, plan: &Arc<PathPlan>) -> bool {
        let follows = plan.is_same(&self.plan) && plan.timers == self.plan.timers;
        if follows {
            self.plan = Arc::clone(plan);
        }
        follows
    }

    /// What is known of it.
    pub const fn state(&self) -> PathState {
        self.state
    }

    /// Our name for its BFD session.
    pub const fn discriminator(&self) -> NonZeroU32 {
        self.discriminator
    }

    /// Whether a hello may be believed: it has not come before, and it is no other path's.
    pub fn is_news(&self, hello: &Hello) -> bool {
        let is_ours = match hello.control.your_discriminator {
            Some(named) if named == self.discriminator => true,
            // Whoever does not know our number does not move what works.
            Some(_) | None => self.state.status != Status::Up || hello.from == self.state.remote,
        };
        is_ours && !self.has_heard(hello)
    }

    /// Whether this or a later word of its speaker has come on this path.
    pub fn has_heard(&self, hello: &Hello) -> bool {
        let mut known = self.speakers.iter();
        known.any(|(it, last)| *it == hello.speaker && hello.sent_us <= *last)
    }

    /// Whether the peer's probe with this time in it is to be answered; it is not from now on.
    pub fn answers(&mut self, sent_us: u64) -> bool {
        let is_new = self.probes.insert(sent_us);
        let oldest = (self.probes.len() > PROBES).then(|| self.probes.pop_first());
        is_new && oldest.flatten() != Some(sent_us)
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        let waits = matches!(self.state.status, Status::Unknown | Status::Held);
        let test = self.test.as_ref().and_then(LinkTest::next_deadline);
        let all = [
            self.bfd.next_deadline(),
            waits.then_some(self.until),
            test,
            self.hole_punch.next_deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// One step.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        let mut round_trip = None;
        let of_bfd = match event {
            Event::Hello(hello) => {
                self.meet(&hello, now);
                self.bfd.handle(bfd::Event::Received(hello.control), now)
            }
            Event::Reply(probe) => {
                round_trip = self.test.as_mut().and_then(|it| it.answered(probe, now));
                Vec::new()
            }
            Event::Tick => self.bfd.handle(bfd::Event::Tick, now),
        };
        self.judge(now);
        let hellos = of_bfd.into_iter().filter_map(|action| match action {
            bfd::Action::Send(control) => Some(control),
            bfd::Action::Report(_) => None,
        });
        let hellos = hellos.inspect(|it| self.hole_punch.said(*it));
        let mut actions: Vec<_> = hellos.map(Action::Hello).collect();
        let probe = self.test.as_mut().and_then(|test| test.tick(now));
        if let Some(test) = &self.test {
            self.state.quality = test.quality().or(self.state.quality);
        }
        let others = [
            self.hole_punch.tick(now).map(Action::Hello),
            probe.map(Action::Probe),
            round_trip.map(|it| Action::Measured(it / 2)),
            Some(self.bfd.take_missed())
                .filter(|it| *it > 0)
                .map(Action::Missed),
        ];
        actions.extend(others.into_iter().flatten());
        actions
    }

    /// Another node of the peer's cluster has its sessions, unless it says that it has none; the same node after a start, or
    /// another cluster, has not.
    fn meet(&mut self, hello: &Hello, now: Instant) {
        let present = self.speakers.first().map(|(speaker, _)| *speaker);
        if let Some(former) = present.filter(|former| *former != hello.speaker) {
            self.state.met_at = now;
            self.probes.clear();
            let is_heir =
                former.cluster == hello.speaker.cluster && former.node != hello.speaker.node;
            if hello.anew.is_some() || !is_heir {
                self.state.lost_at = Some(now);
            } else if hello.capabilities.has(Capabilities::INVENTORY) {
                self.state.taken_over_at = Some(now);
            }
            self.bfd = session(&self.plan, self.discriminator, now);
            if self.state.status == Status::Up {
                self.enter(Status::Unknown, now + grace(&self.plan), now);
            }
        }
        // We are new here ourselves. A start that is longer ago has been seen by whoever watched before.
        let is_unseen =
            |age: &Duration| *age <= now.saturating_since(self.begun) + grace(&self.plan);
        if let Some(age) = hello.anew.filter(|age| present.is_none() && is_unseen(age)) {
            self.state.lost_at = Some(Instant::START + now.saturating_since(Instant::START + age));
        }
        let remote = self.state.remote;
        if present.is_some() && hello.from.ip == remote.ip && hello.from.port != remote.port {
            self.state.remapped_at = Some(now);
        }
        // Our hellos have gone elsewhere until now: the next one is not to wait for its second.
        if hello.from != self.state.remote && self.bfd.state() == State::Down {
            self.bfd = session(&self.plan, self.discriminator, now);
        }
        self.speakers.retain(|(it, _)| *it != hello.speaker);
        self.speakers.truncate(SPEAKERS - 1);
        self.speakers.insert(0, (hello.speaker, hello.sent_us));
        self.state.remote = hello.from;
        self.state.observed = hello.observed.or(self.state.observed);
        self.state.capabilities = hello.capabilities;
        let interval = self
            .plan
            .timers
            .required_min_rx
            .max(hello.control.desired_min_tx);
        let is_hidden = self
            .state
            .observed
            .is_some_and(|it| it != Endpoint::new(self.plan.local, PORT));
        self.hole_punch.heard(is_hidden.then_some(interval), now);
    }

    fn judge(&mut self, now: Instant) {
        let timers = self.plan.timers;
        let works = self.bfd.state() == State::Up;
        match (self.state.status, works, self.until <= now) {
            (Status::Unknown, true, _) | (Status::Held, true, true) => {
                self.enter(Status::Up, now, now);
            }
            (Status::Down, true, _) => self.enter(Status::Held, now + timers.hold_down, now),
            (Status::Up | Status::Held, false, _) | (Status::Unknown, false, true) => {
                self.enter(Status::Down, now, now);
                self.state.quality = None;
            }
            (Status::Up, true, _)
            | (Status::Down, false, _)
            | (Status::Held, true, false)
            | (Status::Unknown, false, false) => {}
        }
        let first = u32::try_from(now.as_nanos() >> 10 & 0xffff_ffff).unwrap_or_default();
        let test = || LinkTest::new(timers.test_interval, timers.test_length, first, now);
        self.test = works.then(|| self.test.take().unwrap_or_else(test));
    }

    const fn enter(&mut self, status: Status, until: Instant, now: Instant) {
        self.state.status = status;
        self.state.since = now;
        self.until = until;
    }
}

impl PathState {
    /// Whether the peer has said that it understands health checks.
    pub fn takes_checks(&self) -> bool {
        self.capabilities.has(Capabilities::HEALTH_CHECK)
    }

    /// Whether the peer supports encrypted sessions, or has sent no hello yet.
    pub fn may_encrypt(&self) -> bool {
        self.capabilities == Capabilities::default()
            || self.capabilities.has(Capabilities::ENCRYPTION)
    }

    /// Of a path that nobody has looked at yet.
    pub fn unknown(plan: &PathPlan, now: Instant) -> Self {
        Self {
            status: Status::Unknown,
            since: now,
            remote: Endpoint::new(plan.remote, PORT),
            observed: None,
            capabilities: Capabilities::default(),
            met_at: now,
            lost_at: None,
            taken_over_at: None,
            remapped_at: None,
            quality: None,
        }
    }
}

fn session(plan: &PathPlan, discriminator: NonZeroU32, now: Instant) -> bfd::Session {
    let plan = bfd::Plan {
        discriminator,
        desired_min_tx: plan.timers.desired_min_tx,
        required_min_rx: plan.timers.required_min_rx,
        detect_mult: plan.timers.detect_mult,
        // A hello that knows nothing of us may be another path's; a peer that has begun anew says so by its speaker.
        is_far: true,
        seed: discriminator.get().into(),
    };
    bfd::Session::new(plan, now)
}

/// How long BFD may take to come up.
fn grace(plan: &PathPlan) -> Duration {
    SLOW * u32::from(plan.timers.detect_mult)
}
