//! The BFD session state machine (RFC 5880 §6.2, §6.8).
//!
//! ```text
//!                              +--+
//!                              |  | the other one is Up or AdminDown
//!                              |  V
//!            it is Down      +------+   it is Init
//!            +---------------| Down |----------------+
//!            V               +------+                V
//!        +------+  AdminDown,  ^  ^  AdminDown,   +----+
//!        | Init |--------------+  +---------------| Up |
//!        +------+   silence         Down, silence +----+
//!            |                                       ^
//!            +---------------------------------------+
//!                         it is Init or Up
//! ```
//!
//! Only an administrative request enters or leaves `AdminDown`.

use core::num::NonZeroU32;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::Instant;
use types::bfd::{Control, Diagnostic, State};

use crate::timers::{IDLE, jittered};

/// The configuration of a BFD session.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// Our name for the session; other sessions of this system have others.
    pub discriminator: NonZeroU32,
    /// How often we want to send while Up.
    pub desired_min_tx: Duration,
    /// How often we can take packets.
    pub required_min_rx: Duration,
    /// So many missing packets of ours in a row are a failure for the other system; at least 1.
    pub detect_mult: u8,
    /// The other system is several hops away (RFC 5883): anybody may write its address on a packet.
    pub is_far: bool,
    /// Where the jitter begins; not 0.
    pub seed: u64,
}

/// An input to a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// A valid control packet of the other system.
    Received(Control),
    /// Time has passed, and everything that had arrived by then has been handed over.
    Tick,
    /// An operator switches the session off; the other system is told that this is no failure.
    Disable,
}

/// An output of a session, for the caller to perform.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Send this to the other system.
    Send(Control),
    /// Tell people and other parts of the node.
    Report(Change),
}

/// A change of state.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Change {
    /// The state until now.
    pub from: State,
    /// The state from now on.
    pub to: State,
    /// Why, where it is not Up.
    pub diagnostic: Diagnostic,
}

/// What the other system said last.
#[derive(Clone, Copy, Debug)]
struct Remote {
    discriminator: Option<NonZeroU32>,
    state: State,
    demand: bool,
    detect_mult: u8,
    desired_min_tx: Duration,
    required_min_rx: Duration,
}

impl Remote {
    /// RFC 5880 §6.8.1: nothing is known, but that it takes packets.
    const UNKNOWN: Self = Self {
        discriminator: None,
        state: State::Down,
        demand: false,
        detect_mult: 0,
        desired_min_tx: Duration::ZERO,
        required_min_rx: Duration::from_micros(1),
    };
}

/// The operational state of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Status {
    /// Our state.
    pub state: State,
    /// What the other system says of itself.
    pub remote_state: State,
    /// Why the session was last left.
    pub diagnostic: Diagnostic,
    /// The agreed time between two packets of ours; `None` while none are wanted.
    pub tx_interval: Option<Duration>,
    /// The silence after which the other system counts as gone; `None` while nothing is heard.
    pub detection_time: Option<Duration>,
}

/// A BFD session.
#[derive(Clone, Debug)]
pub struct Session {
    plan: Plan,
    state: State,
    diagnostic: Diagnostic,
    remote: Remote,
    /// Our timers have changed, and the other system has not confirmed that it knows.
    polls: bool,
    sent_at: Option<Instant>,
    /// The next periodic packet.
    send_at: Instant,
    /// Nothing heard until then is a failure; `None` while nothing is expected.
    detect_at: Option<Instant>,
    random: u64,
    missed: u64,
}

impl Session {
    /// A session in Down, whose first packet is due at `now`.
    pub const fn new(plan: Plan, now: Instant) -> Self {
        Self {
            plan,
            state: State::Down,
            diagnostic: Diagnostic::None,
            remote: Remote::UNKNOWN,
            polls: false,
            sent_at: None,
            send_at: now,
            detect_at: None,
            random: plan.seed,
            missed: 0,
        }
    }

    /// Its state.
    pub const fn state(&self) -> State {
        self.state
    }

    /// The figures that operators read.
    pub fn status(&self) -> Status {
        Status {
            state: self.state,
            remote_state: self.remote.state,
            diagnostic: self.diagnostic,
            tx_interval: self.tx_interval(),
            detection_time: self.detect_at.map(|_| self.detection_time()),
        }
    }

    /// How many packets of the other system have not come while the session was Up, since this was last asked.
    pub fn take_missed(&mut self) -> u64 {
        core::mem::take(&mut self.missed)
    }

    /// When the next [`Event::Tick`] is due; `None` while only the other system can change anything.
    pub fn next_deadline(&self) -> Option<Instant> {
        let send_at = self.tx_interval().map(|_| self.send_at);
        send_at.into_iter().chain(self.detect_at).min()
    }

    /// One step.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::Received(control) => self.received(control, now),
            Event::Tick => self.tick(now),
            Event::Disable => {
                if self.state == State::AdminDown {
                    return Vec::new();
                }
                self.detect_at = None;
                self.enter(State::AdminDown, Diagnostic::AdministrativelyDown, now)
            }
        }
    }

    /// RFC 5880 §6.8.6, from where the session has been found.
    fn received(&mut self, control: Control, now: Instant) -> Vec<Action> {
        let is_for_us = match control.your_discriminator {
            Some(ours) => ours == self.plan.discriminator,
            // From afar only who knows our number ends what is up: if it has begun anew, silence says so.
            None if self.plan.is_far && self.state == State::Up => false,
            None => matches!(control.state, State::Down | State::AdminDown),
        };
        if !is_for_us || self.state == State::AdminDown {
            return Vec::new();
        }
        self.missed += self.missed_until(now);
        self.remote = Remote {
            discriminator: Some(control.my_discriminator),
            state: control.state,
            demand: control.demand,
            detect_mult: control.detect_mult,
            desired_min_tx: control.desired_min_tx,
            required_min_rx: control.required_min_rx,
        };
        self.polls &= !control.answers_poll;
        let next = self.next_state(control.state);
        self.detect_at = Some(now + self.detection_time());
        let mut actions = match next {
            Some((state, diagnostic)) => self.enter(state, diagnostic, now),
            None => Vec::new(),
        };
        if control.poll {
            // At once, whatever the timers say. A change of state has been told in the same moment.
            actions.retain(|action| !matches!(action, Action::Send(_)));
            let answer = Control {
                poll: false,
                answers_poll: true,
                ..self.control()
            };
            actions.push(Action::Send(answer));
        }
        self.hurry(now);
        actions
    }

    /// The table of RFC 5880 §6.8.6: our state, the other system's, and what follows.
    #[expect(clippy::match_same_arms, reason = "one arm for each row of the table")]
    const fn next_state(&self, theirs: State) -> Option<(State, Diagnostic)> {
        use State as S;
        match (self.state, theirs) {
            (S::AdminDown, S::AdminDown | S::Down | S::Init | S::Up) => None,
            (S::Down, S::AdminDown) => None,
            (S::Down, S::Down) => Some((S::Init, self.diagnostic)),
            (S::Down, S::Init) => Some((S::Up, Diagnostic::None)),
            (S::Down, S::Up) => None,
            (S::Init, S::AdminDown) => Some((S::Down, Diagnostic::NeighborSignaledDown)),
            (S::Init, S::Down) => None,
            (S::Init, S::Init | S::Up) => Some((S::Up, Diagnostic::None)),
            (S::Up, S::AdminDown | S::Down) => Some((S::Down, Diagnostic::NeighborSignaledDown)),
            (S::Up, S::Init | S::Up) => None,
        }
    }

    /// Packets have no numbers, so the silence tells: with their jitter they are 7/8 of an interval apart on average.
    fn missed_until(&self, now: Instant) -> u64 {
        let is_up = [self.state, self.remote.state] == [State::Up; 2];
        let Some(detect_at) = self.detect_at.filter(|_| is_up) else {
            return 0;
        };
        let whole = self.detection_time();
        let silence = whole.saturating_sub(detect_at.saturating_since(now));
        let eighths = (silence.as_nanos() * 8 * u128::from(self.remote.detect_mult))
            .checked_div(whole.as_nanos());
        let expected = (eighths.unwrap_or(0) * 2 + 7) / 14;
        u64::try_from(expected.saturating_sub(1)).unwrap_or(0)
    }

    fn tick(&mut self, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.detect_at.is_some_and(|at| at <= now) {
            // RFC 5880 §6.8.1 and §6.8.4: whoever is silent that long may come back as somebody else.
            if self.state == State::Up {
                self.missed += u64::from(self.remote.detect_mult);
            }
            self.detect_at = None;
            self.remote = Remote::UNKNOWN;
            match self.state {
                State::Init | State::Up => {
                    let why = Diagnostic::DetectionTimeExpired;
                    actions.extend(self.enter(State::Down, why, now));
                }
                State::AdminDown | State::Down => {}
            }
        }
        if self.tx_interval().is_some() && self.send_at <= now {
            actions.push(self.send(now));
        }
        actions
    }

    /// A new state is told at once, whatever the timers say (RFC 5880 §6.8.7).
    fn enter(&mut self, to: State, diagnostic: Diagnostic, now: Instant) -> Vec<Action> {
        let from = self.state;
        self.state = to;
        self.diagnostic = diagnostic;
        // Only then do we send at another pace than before (RFC 5880 §6.8.3).
        self.polls = to == State::Up && self.plan.desired_min_tx != IDLE;
        let change = Change {
            from,
            to,
            diagnostic,
        };
        vec![self.send(now), Action::Report(change)]
    }

    /// One packet, and the time of the next periodic one.
    fn send(&mut self, now: Instant) -> Action {
        self.sent_at = Some(now);
        let interval = self.tx_interval().unwrap_or(IDLE);
        self.send_at = now + jittered(interval, self.plan.detect_mult, &mut self.random);
        Action::Send(self.control())
    }

    /// The other system may want packets sooner than it did when the next one was planned.
    fn hurry(&mut self, now: Instant) {
        if let (Some(interval), Some(sent_at)) = (self.tx_interval(), self.sent_at) {
            self.send_at = self.send_at.min((sent_at + interval).max(now));
        }
    }

    fn control(&self) -> Control {
        Control {
            state: self.state,
            diagnostic: self.diagnostic,
            poll: self.polls,
            answers_poll: false,
            demand: false,
            detect_mult: self.plan.detect_mult,
            my_discriminator: self.plan.discriminator,
            your_discriminator: self.remote.discriminator,
            desired_min_tx: self.desired_min_tx(),
            required_min_rx: self.plan.required_min_rx,
        }
    }

    fn desired_min_tx(&self) -> Duration {
        match self.state {
            State::Up => self.plan.desired_min_tx,
            State::AdminDown | State::Down | State::Init => self.plan.desired_min_tx.max(IDLE),
        }
    }

    /// Between two periodic packets, before jitter; `None` while the other system wants none.
    fn tx_interval(&self) -> Option<Duration> {
        let remote = &self.remote;
        let both_up = self.state == State::Up && remote.state == State::Up;
        let wants_none =
            remote.required_min_rx.is_zero() || (remote.demand && both_up && !self.polls);
        (!wants_none).then(|| self.desired_min_tx().max(remote.required_min_rx))
    }

    /// RFC 5880 §6.8.4: by the other system's multiplier and the slower of the two.
    fn detection_time(&self) -> Duration {
        let interval = self.plan.required_min_rx.max(self.remote.desired_min_tx);
        interval * u32::from(self.remote.detect_mult)
    }
}
