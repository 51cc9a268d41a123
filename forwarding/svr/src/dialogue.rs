//! The metadata handshake and recovery of one session, for initiator and responder.
//!
//! ```text
//!  Opening, Moving ── context, acknowledgement ─────┐
//!  Answering ── a packet without metadata ──────────┤
//!     ┌──────────────────◄──── anything of the session, or "it exists" ──┐
//!     ▼                                             │                    │
//!  Active ◄─────────────────────────────────────────┘ ── silence ─► Suspect ─► Probing
//!     │  ▲ context, acknowledgement: recovered                           │
//!     ▼  │                                                               │
//!   Resync ◄───────── "enable metadata", or the peer has restarted ──────┘
//! ```
//!
//! A request for metadata proves only that the peer is alive. Only signed metadata about the
//! session ends a resync.

mod state;

use core::time::Duration;

use types::{End, Instant};
use wire::svr::HealthCheck;

pub use state::{State, Tries};

/// Between two health checks of a session.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Before the context is sent again by itself; twice that the next time.
const FIRST_RETRY: Duration = Duration::from_millis(200);
/// At most. A router that has started may need a minute for its routes.
const DOUBLINGS: u8 = 5;
/// A context is acknowledged by itself when so many have come, or when they have come for so long: no packet goes the other way.
const ONE_WAY: (u8, Duration) = (8, Duration::from_millis(500));
/// Between two packets that a router makes for one session: those that are on their way need no answer each.
const PAUSE: Duration = Duration::from_millis(50);

/// When a peer has said something.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Stamp {
    /// Since when its present process speaks for it, by our clock.
    pub met_at: Instant,
    /// The time in the word, by that one's.
    pub sent_us: u64,
}

/// What can happen to a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// One of its packets is about to go to the peer.
    Sending,
    /// One has come from there without metadata.
    Plain,
    /// The peer has said the context.
    Context,
    /// The same, and it waits for an acknowledgement.
    Insisted,
    /// It has acknowledged ours.
    Acknowledged,
    /// It asks for the context.
    Enable,
    /// It asks whether we know the session.
    Check,
    /// It has answered that it does.
    Exists,
    /// It has begun anew at this time.
    PeerLost(Instant),
    /// A NAT on the way to it was found at this time to have forgotten its mappings.
    Remapped(Instant),
    /// The initiator has given the session other waypoints, or its connection begins again.
    Moved,
    /// The same of a session that is not TCP, whose context can go between its waypoints at any time.
    Announced,
    /// It says that it has left the present ones.
    Left,
    /// The responder's path is down.
    PathDown,
    /// It is not.
    PathUp,
    /// Nothing has come from the peer for the inactivity timeout.
    Silence,
    /// Time has passed.
    Tick,
}

/// What the peer is to be told; with the packet at hand if there is one that goes there.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Say {
    /// Which session it is.
    Context,
    /// That we know.
    Acknowledgement,
    /// The question whether it does.
    Check(HealthCheck),
    /// The answer to that.
    Exists,
    /// Beside the session: that its waypoints are of no use any more.
    Enable,
    /// The [number](crate::Sequence) of a packet that goes two ways.
    Number(u64),
}

/// What operators want counted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Note {
    /// See [`State::Suspect`].
    Suspect,
    /// See [`State::Probing`].
    Probing,
    /// The peer knows it again, so long after we learnt that it did not.
    Recovered(Duration),
    /// The peer does not answer.
    Lost,
}

/// What follows from an event.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Step {
    /// For the peer.
    pub say: Option<Say>,
    /// For people.
    pub note: Option<Note>,
}

/// The metadata handshake and recovery state machine of one session.
#[derive(Clone, Copy, Debug)]
pub struct Dialogue {
    end: End,
    state: State,
    heard_at: Instant,
    /// When the peer last proved that it knows the session, or was last taken to have lost it.
    settled_at: Instant,
    last_word: Option<Stamp>,
    /// Contexts in a row, and when the first of them came.
    contexts: Option<(u8, Instant)>,
    /// Until then no packet is made.
    quiet_until: Instant,
    keepalive_at: Instant,
}

impl Dialogue {
    /// Of a session that the peer knows, or not yet.
    pub const fn new(end: End, is_known: bool, now: Instant) -> Self {
        Self {
            end,
            state: if is_known {
                State::Active
            } else {
                State::Opening
            },
            heard_at: now,
            settled_at: now,
            last_word: None,
            contexts: None,
            quiet_until: now,
            keepalive_at: now,
        }
    }

    /// Where it stands.
    pub const fn state(&self) -> State {
        self.state
    }

    /// Whether its packets need nobody to look at them.
    pub const fn is_quiet(&self) -> bool {
        matches!(self.state, State::Active)
    }

    /// When something of it last came from the peer, as far as it has been told.
    pub const fn heard_at(&self) -> Instant {
        self.heard_at
    }

    /// The fast path has seen a packet from the peer.
    pub fn heard(&mut self, at: Instant) {
        self.heard_at = self.heard_at.max(at);
    }

    /// Whether a signed word is newer than all before it. Two machines' clocks are not compared.
    pub fn would_be_news(&self, stamp: Stamp) -> bool {
        self.last_word.is_none_or(|last| stamp > last)
    }

    /// The same, and it is not from now on.
    pub fn is_news(&mut self, stamp: Stamp) -> bool {
        let is_news = self.would_be_news(stamp);
        self.last_word = self.last_word.max(Some(stamp));
        is_news
    }

    /// Returns whether a NAT keepalive is due, and if so starts the next `interval`.
    pub fn take_keepalive(&mut self, interval: Duration, now: Instant) -> bool {
        let is_due = self.keepalive_at + interval <= now;
        if is_due {
            self.keepalive_at = now;
        }
        is_due
    }

    /// One step.
    pub fn handle(&mut self, event: Event, now: Instant) -> Step {
        match event {
            Event::Sending => self.sending(now),
            Event::Plain | Event::Exists => self.alive(now, None),
            Event::Check => self.alive(now, Some(Say::Exists)),
            Event::Acknowledged => self.confirmed(State::Active, now),
            Event::Context => self.context(now),
            Event::Insisted => Step {
                say: self.make(Say::Acknowledgement, now),
                ..self.confirmed(State::Active, now)
            },
            Event::Enable => self.resync(now),
            Event::PeerLost(at) if at > self.settled_at => {
                self.settled_at = now;
                self.state = State::Active;
                self.resync(now)
            }
            Event::Remapped(at) if at > self.heard_at && self.is_unasked() => {
                let due = Tries::first(now, Duration::ZERO);
                self.enter(State::Probing(due), Some(Note::Probing))
            }
            Event::Moved => self.enter(State::Opening, None),
            Event::Announced => self.enter(State::Moving(Tries::first(now, FIRST_RETRY)), None),
            Event::Left => self.enter(State::Left, None),
            Event::PathDown if self.state != State::Left => self.enter(State::Stranded, None),
            Event::PathUp if self.state == State::Stranded => self.enter(State::Active, None),
            Event::Silence if self.is_quiet() => self.enter(State::Suspect, Some(Note::Suspect)),
            Event::Tick => self.tick(now),
            Event::PeerLost(_)
            | Event::Remapped(_)
            | Event::PathDown
            | Event::PathUp
            | Event::Silence => Step::default(),
        }
    }

    /// What goes beside the session when `say` goes with one of its packets. A NAT or firewall that has forgotten the session
    /// lets no check of the responder through, and only the initiator can open it again.
    pub fn beside(&self, say: Say) -> Option<Say> {
        (say == Say::Check(HealthCheck::Retry) && self.end == End::Responder).then_some(Say::Enable)
    }

    const fn is_unasked(&self) -> bool {
        matches!(self.state, State::Active | State::Suspect)
    }

    fn sending(&mut self, now: Instant) -> Step {
        let (say, note) = match &mut self.state {
            State::Opening | State::Moving(_) | State::Answering | State::Resync(_) => {
                (Some(Say::Context), None)
            }
            State::Stranded | State::Left => (self.make(Say::Enable, now), None),
            State::Suspect => {
                self.state = State::Probing(Tries::first(now, CHECK_INTERVAL));
                (Some(Say::Check(HealthCheck::Request)), Some(Note::Probing))
            }
            State::Probing(tries) if tries.next <= now => (
                Some(Say::Check(HealthCheck::Retry)),
                tries.again(now + CHECK_INTERVAL),
            ),
            State::Active | State::Probing(_) => (None, None),
        };
        Step { say, note }
    }

    /// The peer has the session, unless this has been on its way since before it lost it.
    fn alive(&mut self, now: Instant, say: Option<Say>) -> Step {
        self.heard_at = now;
        self.contexts = None;
        self.state = match self.state {
            State::Answering | State::Active | State::Suspect | State::Probing(_) => State::Active,
            State::Opening
            | State::Moving(_)
            | State::Resync(_)
            | State::Stranded
            | State::Left => self.state,
        };
        Step { say, note: None }
    }

    fn context(&mut self, now: Instant) -> Step {
        let (count, since) = self.contexts.unwrap_or((0, now));
        let (many, long) = ONE_WAY;
        let is_one_way = count + 1 >= many || now.saturating_since(since) >= long;
        self.contexts = (!is_one_way).then_some((count + 1, since));
        let next = match self.end {
            End::Responder if !is_one_way => State::Answering,
            End::Responder | End::Initiator => State::Active,
        };
        let say = is_one_way.then(|| self.make(Say::Acknowledgement, now));
        Step {
            say: say.flatten(),
            ..self.confirmed(next, now)
        }
    }

    fn confirmed(&mut self, next: State, now: Instant) -> Step {
        (self.heard_at, self.settled_at) = (now, now);
        let note = match self.state {
            State::Resync(tries) => Some(Note::Recovered(now.saturating_since(tries.since))),
            State::Opening
            | State::Moving(_)
            | State::Answering
            | State::Active
            | State::Suspect
            | State::Probing(_)
            | State::Stranded
            | State::Left => None,
        };
        self.enter(next, note)
    }

    fn resync(&mut self, now: Instant) -> Step {
        self.state = match self.state {
            State::Opening | State::Moving(_) | State::Resync(_) => self.state,
            State::Answering
            | State::Active
            | State::Suspect
            | State::Probing(_)
            | State::Stranded
            | State::Left => State::Resync(Tries::first(now, FIRST_RETRY)),
        };
        Step {
            say: Some(Say::Context),
            note: None,
        }
    }

    fn tick(&mut self, now: Instant) -> Step {
        let (State::Resync(tries) | State::Moving(tries)) = &mut self.state else {
            return Step::default();
        };
        if tries.next > now {
            return Step::default();
        }
        let note = tries.again(now + FIRST_RETRY * (1 << tries.count.min(DOUBLINGS)));
        Step {
            say: Some(Say::Context),
            note,
        }
    }

    fn make(&mut self, say: Say, now: Instant) -> Option<Say> {
        let may = self.quiet_until <= now;
        if may {
            self.quiet_until = now + PAUSE;
        }
        may.then_some(say)
    }

    const fn enter(&mut self, state: State, note: Option<Note>) -> Step {
        self.state = state;
        Step { say: None, note }
    }
}
