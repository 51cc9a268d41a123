//! The client, which dials, continues a stored session, and dials again when a session ends.

use core::{fmt, mem};

use types::{DropReason, Instant, Rate, TokenBucket};

use crate::backoff::{Backoff, STABLE_SESSION};
use crate::codec::discovery::PADT;
use crate::codec::{Frame, Payload};
use crate::context::{Context, Failure, MALFORMED, UNEXPECTED};
use crate::discovery::{Concentrator, Discovery, error_tag, padt};
use crate::session::Session;
use crate::{Checkpoint, Error, Settings, State};

const UNKNOWN_SESSION_PADT_RATE: Rate = Rate::per_second(1, 2);

/// An input of the client.
#[derive(Clone, Copy)]
pub enum Event<'a> {
    /// An untagged PPPoE frame has arrived.
    Frame(&'a [u8]),
    /// [`Client::next_deadline`] may have passed.
    Timer,
    /// IP packets have arrived in the session.
    Traffic,
    /// The carrier has returned.
    LinkUp,
    /// The client must end its session and dial at once.
    Reconnect,
    /// The client must end its session and stop.
    Close,
}

/// An output of the client.
#[derive(Clone, Eq, PartialEq)]
pub enum Action {
    /// Send this untagged Ethernet frame.
    Send(Vec<u8>),
    /// Count the received frame as dropped.
    Drop(DropReason),
    /// [`Client::checkpoint`] has changed.
    Store,
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // A PAP request contains the password.
            Self::Send(frame) => write!(f, "Send({} bytes)", frame.len()),
            Self::Drop(reason) => write!(f, "Drop({reason:?})"),
            Self::Store => f.write_str("Store"),
        }
    }
}

/// The PPPoE client of one interface. Dropping it leaves the session open.
pub struct Client {
    cx: Context,
    stage: Stage,
    backoff: Backoff,
    last_error: Option<Error>,
    /// The checkpoint that the caller has stored.
    stored: Option<Checkpoint>,
    /// The PADT for the last session, if the client ended it and has no new one.
    previous_padt: Option<Vec<u8>>,
    unknown_session_padts: TokenBucket,
}

enum Stage {
    Waiting { until: Instant },
    Discovery(Discovery),
    Session(Box<Session>),
    Closed,
}

impl Client {
    /// Creates a client whose first deadline is `now`. It continues the stored session if the settings allow that.
    pub fn new(settings: Settings, stored: Option<Checkpoint>, seed: u64, now: Instant) -> Self {
        let mut client = Self {
            cx: Context::new(settings, seed, now),
            stage: Stage::Waiting { until: now },
            backoff: Backoff::default(),
            last_error: None,
            stored: None,
            previous_padt: None,
            unknown_session_padts: TokenBucket::default(),
        };
        match &stored {
            Some(it) if it.is_valid_for(client.settings()) => {
                client.stage = Stage::Session(Box::new(Session::resume(it, &mut client.cx)));
            }
            // The provider accepts a PADT only from the session's own MAC address.
            Some(it) => client.send_padt(Concentrator::from(it).padt(it.dialed_with.mac)),
            None => {}
        }
        client.stored = stored;
        client
    }

    /// Handles one event. The caller performs the actions in order.
    pub fn handle(&mut self, event: Event<'_>, now: Instant) -> Vec<Action> {
        self.cx.now = now;
        match self.on_event(event) {
            Ok(()) => {}
            Err(Failure::Drop(reason)) => self.cx.actions.push(Action::Drop(reason)),
            Err(Failure::Fatal(error)) => {
                self.terminate_session();
                self.schedule_redial(error);
            }
        }
        if let Stage::Session(session) = &self.stage {
            session.flush(&mut self.cx);
            if let Some(network) = session.network().filter(|it| it.is_up()) {
                self.last_error = network.error(&self.cx);
            }
        }
        let checkpoint = self.checkpoint();
        if checkpoint != self.stored {
            self.stored = checkpoint;
            self.cx.actions.push(Action::Store);
        }
        mem::take(&mut self.cx.actions)
    }

    /// When the client needs [`Event::Timer`]. Only a closed client has no deadline.
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.stage {
            Stage::Waiting { until } => Some(*until),
            Stage::Discovery(discovery) => Some(discovery.deadline),
            Stage::Session(session) => session.deadline(),
            Stage::Closed => None,
        }
    }

    /// The round-trip time of the last LCP echo, if the provider answered it.
    pub fn round_trip(&self) -> Option<core::time::Duration> {
        match &self.stage {
            Stage::Session(session) => session.round_trip(),
            Stage::Waiting { .. } | Stage::Discovery(_) | Stage::Closed => None,
        }
    }

    /// The session, while it can carry IP packets.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        match &self.stage {
            Stage::Session(session) => session.checkpoint(&self.cx),
            Stage::Waiting { .. } | Stage::Discovery(_) | Stage::Closed => None,
        }
    }

    /// The settings with which the client was created.
    pub const fn settings(&self) -> &Settings {
        &self.cx.settings
    }

    /// What the client is doing.
    pub fn state(&self) -> State {
        match &self.stage {
            Stage::Waiting { .. } => State::Waiting,
            Stage::Discovery(_) => State::Discovering,
            Stage::Session(session) => session.state(),
            Stage::Closed => State::Closed,
        }
    }

    /// Why the last attempt or session failed. In an established session, only a missing address family is an error.
    pub const fn last_error(&self) -> Option<&Error> {
        self.last_error.as_ref()
    }

    fn on_event(&mut self, event: Event<'_>) -> Result<(), Failure> {
        let is_password_rejected = matches!(self.last_error, Some(Error::PasswordRejected(_)));
        match (event, &mut self.stage) {
            (Event::Frame(frame), _) => self.on_frame(frame)?,
            (Event::Timer, Stage::Waiting { until }) if *until <= self.cx.now => self.dial(),
            (Event::Timer, Stage::Discovery(discovery)) => discovery.on_timer(&mut self.cx)?,
            (Event::Timer, Stage::Session(session)) => session.on_timer(&mut self.cx)?,
            (Event::Traffic, Stage::Session(session)) => session.on_traffic(&self.cx),
            (Event::LinkUp, Stage::Session(session)) => {
                session.confirm(self.cx.now);
                session.on_timer(&mut self.cx)?;
            }
            (Event::LinkUp, Stage::Waiting { .. }) if !is_password_rejected => self.dial(),
            (Event::LinkUp, Stage::Discovery(it)) if !it.awaits_session_id() => self.dial(),
            (Event::Timer | Event::Traffic | Event::LinkUp, _) | (_, Stage::Closed) => {}
            (Event::Reconnect, _) => {
                self.terminate_session();
                self.backoff = Backoff::default();
                self.last_error = None;
                self.dial();
            }
            (Event::Close, _) => {
                self.terminate_session();
                self.stage = Stage::Closed;
            }
        }
        Ok(())
    }

    fn on_frame(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let frame = Frame::parse(bytes).ok_or(MALFORMED)?;
        let mac = self.cx.settings.mac;
        if frame.dst != mac || frame.src == mac || frame.src.is_multicast_or_broadcast() {
            return Err(UNEXPECTED);
        }
        match (&frame.payload, &mut self.stage) {
            (Payload::Session { protocol, data }, Stage::Session(session))
                if session.owns(&frame) =>
            {
                session.on_packet(*protocol, data, &mut self.cx)
            }
            (Payload::Session { .. }, _) => {
                self.terminate_unknown_session(&frame);
                Err(UNEXPECTED)
            }
            (Payload::Discovery { code: PADT, tags }, Stage::Session(session))
                if session.owns(&frame) =>
            {
                // Nothing may be sent in the session after a PADT (RFC 2516 §5.5).
                let message = error_tag(tags).map(|it| self.cx.provider_text(it.value));
                let error = session.termination_error(message.unwrap_or_default());
                self.schedule_redial(error);
                Ok(())
            }
            (Payload::Discovery { .. }, Stage::Discovery(discovery)) => {
                if let Some(concentrator) = discovery.on_frame(&frame, &mut self.cx)? {
                    self.previous_padt = None;
                    self.stage =
                        Stage::Session(Box::new(Session::start(concentrator, &mut self.cx)));
                }
                Ok(())
            }
            (Payload::Discovery { .. }, _) => Err(UNEXPECTED),
        }
    }

    /// Ends a session that no client continues, such as one that the other node was still negotiating when it failed.
    fn terminate_unknown_session(&mut self, frame: &Frame<'_>) {
        let is_safe = match &self.stage {
            Stage::Waiting { .. } => true,
            // The first packet of the client's own session can overtake the PADS.
            Stage::Discovery(discovery) => !discovery.awaits_session_id(),
            // The checkpoint may be outdated, and the frame's session may be in one that is about to arrive.
            Stage::Session(session) => session.state() != State::Resuming,
            Stage::Closed => false,
        };
        if is_safe
            && frame.session_id != 0
            && self
                .unknown_session_padts
                .try_take(UNKNOWN_SESSION_PADT_RATE, self.cx.now)
        {
            let reply = padt(frame.dst, frame.src, frame.session_id, Vec::new());
            self.cx.actions.push(Action::Send(reply));
        }
    }

    fn dial(&mut self) {
        self.stage = Stage::Discovery(Discovery::start(self.previous_padt.clone(), &mut self.cx));
    }

    fn terminate_session(&mut self) {
        if let Stage::Session(session) = &mut self.stage {
            session.terminate(&mut self.cx);
            let frame = session.concentrator.padt(self.cx.settings.mac);
            self.send_padt(frame);
        }
    }

    fn send_padt(&mut self, frame: Vec<u8>) {
        self.cx.actions.push(Action::Send(frame.clone()));
        self.previous_padt = Some(frame);
    }

    fn schedule_redial(&mut self, error: Error) {
        if let Stage::Session(session) = &self.stage
            && self
                .cx
                .is_due(session.connected_at.map(|it| it + STABLE_SESSION))
        {
            self.backoff = Backoff::default();
        }
        let until = self.cx.now + self.backoff.next_delay(&error, self.cx.random());
        self.stage = Stage::Waiting { until };
        self.last_error = Some(error);
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("settings", self.settings())
            .field("state", &self.state())
            .field("last_error", &self.last_error)
            .finish_non_exhaustive()
    }
}
