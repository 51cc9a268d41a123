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
//! A request for metadata proves only that the peer is alive. Only signed metadata about the session ends a resync.

mod state;

use core::time::Duration;

use types::{Instant, SvrRole};
use wire::svr::HealthCheck;

pub use state::{RetryState, State};

const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before the context is first retransmitted in a packet of its own. The delay doubles with each retry.
const INITIAL_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of times that the retry interval of a session's context doubles. A restarted router may need a
/// minute to learn its routes.
const MAX_BACKOFF_DOUBLINGS: u8 = 5;
/// The thresholds at which a flow counts as one-way: this many consecutive packets with the session's context metadata,
/// or such packets arriving for this long. The acknowledgement is then sent in a packet of its own.
const SEPARATE_ACK_AFTER_COUNT_OR_TIME: (u8, Duration) = (8, Duration::from_millis(500));
/// The minimum time between two packets that the router generates for one session, so that packets in flight do not
/// each trigger a reply.
const MIN_CONTROL_PACKET_INTERVAL: Duration = Duration::from_millis(50);

/// A timestamp that orders the signed messages of an SVR peer, even across its restarts and takeovers.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct MessageTimestamp {
    /// When the peer's current process was first seen, on the local clock.
    pub peer_process_seen_at: Instant,
    /// The message's send time in Unix microseconds, on the peer's clock.
    pub sent_us: u64,
}

/// An input to the metadata handshake of an SVR session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// A packet of the session is about to be sent to the peer.
    Sending,
    /// A packet without metadata was received from the peer.
    PlainPacket,
    /// The SVR peer sent the session's context, the metadata that identifies and describes the session.
    ContextReceived,
    /// The peer sent the session's context and requires an acknowledgement.
    ContextNeedsAck,
    /// The SVR peer acknowledged the session context that this router sent.
    Acknowledged,
    /// The SVR peer requested the session's context with an *enable metadata* message.
    EnableMetadata,
    /// The peer sent a health check for the session.
    HealthCheckReceived,
    /// The peer replied to a health check with *session exists*.
    SessionExists,
    /// The peer restarted without its sessions at the given time.
    PeerRestarted(Instant),
    /// A NAT on the path to the peer lost its mappings, as detected at the given time.
    NatRemapped(Instant),
    /// The peer has seen this router at another address or port since the given time. Only an initiator gets this event.
    OwnAddressChanged(Instant),
    /// The initiator moved the session to other waypoints, or its TCP connection is reopening.
    Moved,
    /// The initiator moved a non-TCP session, whose context can be sent between the new waypoints without waiting for a
    /// data packet.
    DatagramSessionMoved,
    /// The peer reported that it no longer uses the session's current waypoints.
    WaypointsAbandoned,
    /// On the session's responder, the path to the initiator is down.
    PathDown,
    /// On the session's responder, the path to the initiator is up.
    PathUp,
    /// Nothing was received from the peer within the inactivity timeout.
    InactivityTimeout,
    /// A periodic timer event, which drives retransmissions.
    Tick,
}

/// Metadata to send to the SVR peer, in the current packet if that is bound for the peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MetadataMessage {
    /// The session context: the metadata that identifies and describes the session.
    Context,
    /// The acknowledgement of the peer's context.
    Acknowledgement,
    /// A health check, which tests whether the peer still has the session.
    Check(HealthCheck),
    /// The *session exists* reply to a health check.
    SessionExists,
    /// *Enable metadata*, sent out of band to report that the session's waypoints no longer work.
    EnableMetadata,
    /// The [sequence number](crate::DuplicationSequenceState) of a packet that is duplicated over two paths.
    SequenceNumber(u64),
}

/// A change in the health of an SVR session, which is counted for operators.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HealthEvent {
    /// Nothing was received for the session within the inactivity timeout, so it entered [`State::Suspect`].
    Suspect,
    /// Health checks for the session have started, so it entered [`State::Probing`].
    Probing,
    /// The peer restored the session, this long after its loss was detected.
    Recovered(Duration),
    /// The peer did not reply within the retry limit.
    Lost,
}

/// The output of the metadata handshake for one event.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct HandshakeOutput {
    /// The metadata to send to the peer.
    pub message: Option<MetadataMessage>,
    /// The health change to count for operators.
    pub health_event: Option<HealthEvent>,
}

impl HandshakeOutput {
    const fn new(message: Option<MetadataMessage>, health_event: Option<HealthEvent>) -> Self {
        Self {
            message,
            health_event,
        }
    }
}

/// The metadata handshake and recovery state machine of one session.
#[derive(Clone, Copy, Debug)]
pub struct MetadataHandshake {
    role: SvrRole,
    state: State,
    last_received_at: Instant,
    /// When the peer last confirmed the session, or was last assumed to have lost it.
    confirmed_at: Instant,
    last_message: Option<MessageTimestamp>,
    /// The number of consecutive contexts received, and when the first of them arrived.
    consecutive_contexts: Option<(u8, Instant)>,
    /// The earliest time at which the next control packet may be generated for the session.
    next_control_packet_at: Instant,
    last_keepalive_at: Instant,
    /// Whether a path failure has interrupted a resync, which then continues when the path is up again.
    is_resync_interrupted: bool,
    has_peer_replied: bool,
    /// When the session began to reopen its waypoints after a change of this router's address, until the peer confirms.
    reopening_since: Option<Instant>,
}

impl MetadataHandshake {
    /// Creates the handshake state: `Active` if the peer already has the session (`is_known`), or else `Opening`.
    pub const fn new(role: SvrRole, is_known: bool, now: Instant) -> Self {
        Self {
            role,
            state: if is_known {
                State::Active
            } else {
                State::Opening
            },
            last_received_at: now,
            confirmed_at: now,
            last_message: None,
            consecutive_contexts: None,
            next_control_packet_at: now,
            last_keepalive_at: now,
            is_resync_interrupted: false,
            has_peer_replied: false,
            reopening_since: None,
        }
    }

    /// The current handshake state.
    pub const fn state(&self) -> State {
        self.state
    }

    /// Whether the state is `Active`, in which the session's packets need no metadata.
    pub const fn is_handshake_complete(&self) -> bool {
        matches!(self.state, State::Active)
    }

    /// Whether the peer has sent a packet without a context since the session was opened or [`Event::Moved`].
    pub const fn has_peer_replied(&self) -> bool {
        self.has_peer_replied
    }

    /// When a packet of the session last arrived from the peer, as far as reported to this state machine.
    pub const fn last_received_at(&self) -> Instant {
        self.last_received_at
    }

    /// Records that the fast path received a packet from the peer at `at`.
    pub fn record_received(&mut self, at: Instant) {
        self.last_received_at = self.last_received_at.max(at);
    }

    /// Whether a signed message with `stamp` is newer than all earlier ones. Two machines' clocks are never compared.
    pub fn is_newest(&self, stamp: MessageTimestamp) -> bool {
        self.last_message.is_none_or(|last| stamp > last)
    }

    /// Records `stamp`, and returns whether it is newer than all earlier ones. A replay then returns `false`.
    pub fn accept_if_newest(&mut self, stamp: MessageTimestamp) -> bool {
        let is_news = self.is_newest(stamp);
        self.last_message = self.last_message.max(Some(stamp));
        is_news
    }

    /// Returns whether a NAT keepalive is due, and if so starts the next `interval`.
    pub fn take_due_keepalive(&mut self, interval: Duration, now: Instant) -> bool {
        let is_due = self.last_keepalive_at + interval <= now;
        if is_due {
            self.last_keepalive_at = now;
        }
        is_due
    }

    /// Processes `event`, and returns the metadata to send to the peer and any change in the session's health.
    pub fn handle(&mut self, event: Event, now: Instant) -> HandshakeOutput {
        match event {
            Event::Sending => self.on_packet_to_peer(now),
            Event::PlainPacket | Event::SessionExists => self.on_peer_alive(now, None),
            Event::HealthCheckReceived => {
                self.on_peer_alive(now, Some(MetadataMessage::SessionExists))
            }
            Event::Acknowledged => self.on_peer_confirmed_session(State::Active, now),
            Event::ContextReceived => self.on_session_context_received(now),
            Event::ContextNeedsAck => HandshakeOutput {
                message: self.message_unless_rate_limited(MetadataMessage::Acknowledgement, now),
                ..self.on_peer_confirmed_session(State::Active, now)
            },
            Event::EnableMetadata => self.start_resync(now),
            Event::PeerRestarted(at) if at > self.confirmed_at => {
                self.confirmed_at = now;
                self.state = State::Active;
                self.start_resync(now)
            }
            Event::NatRemapped(at)
                if at > self.last_received_at && self.can_start_health_check() =>
            {
                let due = RetryState::first_attempt(now, Duration::ZERO);
                self.enter_state(State::Probing(due), Some(HealthEvent::Probing))
            }
            Event::OwnAddressChanged(at)
                if at > self.confirmed_at
                    && (self.can_start_health_check()
                        || matches!(self.state, State::Probing(_))) =>
            {
                self.reopening_since = Some(now);
                self.enter_state(State::Opening, None)
            }
            Event::Moved => self.reopen(),
            Event::DatagramSessionMoved => {
                let retry = RetryState::first_attempt(now, INITIAL_RETRY_INTERVAL);
                self.enter_state(State::Moving(retry), None)
            }
            Event::WaypointsAbandoned => self.enter_state(State::AwaitingMove, None),
            Event::PathDown if self.state != State::AwaitingMove => {
                self.is_resync_interrupted |= matches!(self.state, State::Resync(_));
                self.enter_state(State::ResponderPathDown, None)
            }
            Event::PathUp if self.state == State::ResponderPathDown => {
                let resync = State::Resync(RetryState::first_attempt(now, Duration::ZERO));
                let next = self.is_resync_interrupted.then_some(resync);
                self.enter_state(next.unwrap_or(State::Active), None)
            }
            Event::InactivityTimeout if self.is_handshake_complete() => {
                self.enter_state(State::Suspect, Some(HealthEvent::Suspect))
            }
            Event::Tick => self.tick(now),
            Event::PeerRestarted(_)
            | Event::NatRemapped(_)
            | Event::OwnAddressChanged(_)
            | Event::PathDown
            | Event::PathUp
            | Event::InactivityTimeout => HandshakeOutput::default(),
        }
    }

    /// The additional message, if any, to send out of band when `message` is attached to a packet of the session.
    ///
    /// A responder that retries a health check also sends *enable metadata*. A NAT or firewall that has lost its state
    /// for the session blocks the health checks, and only a packet from the initiator can restore that state.
    pub fn extra_out_of_band_message(&self, message: MetadataMessage) -> Option<MetadataMessage> {
        (message == MetadataMessage::Check(HealthCheck::Retry) && self.role == SvrRole::Responder)
            .then_some(MetadataMessage::EnableMetadata)
    }

    const fn can_start_health_check(&self) -> bool {
        matches!(self.state, State::Active | State::Suspect)
    }

    fn on_packet_to_peer(&mut self, now: Instant) -> HandshakeOutput {
        let check = |kind| Some(MetadataMessage::Check(kind));
        let (message, health_event) = match &mut self.state {
            State::Opening | State::Moving(_) | State::Answering | State::Resync(_) => {
                (Some(MetadataMessage::Context), None)
            }
            State::ResponderPathDown | State::AwaitingMove => (
                self.message_unless_rate_limited(MetadataMessage::EnableMetadata, now),
                None,
            ),
            State::Suspect => {
                self.state = State::Probing(RetryState::first_attempt(now, HEALTH_CHECK_INTERVAL));
                (check(HealthCheck::Request), Some(HealthEvent::Probing))
            }
            State::Probing(tries) if tries.next_retry_at <= now => (
                check(HealthCheck::Retry),
                tries.record_retry(now + HEALTH_CHECK_INTERVAL),
            ),
            State::Active | State::Probing(_) => (None, None),
        };
        HandshakeOutput::new(message, health_event)
    }

    /// Handles a packet that shows that the peer has the session. It does not end a resync, because it may have been
    /// sent before the peer lost the session.
    fn on_peer_alive(&mut self, now: Instant, message: Option<MetadataMessage>) -> HandshakeOutput {
        self.last_received_at = now;
        self.has_peer_replied = true;
        self.consecutive_contexts = None;
        self.state = match self.state {
            State::Answering | State::Active | State::Suspect | State::Probing(_) => State::Active,
            State::Opening
            | State::Moving(_)
            | State::Resync(_)
            | State::ResponderPathDown
            | State::AwaitingMove => self.state,
        };
        HandshakeOutput::new(message, None)
    }

    fn on_session_context_received(&mut self, now: Instant) -> HandshakeOutput {
        let (count, since) = self.consecutive_contexts.unwrap_or((0, now));
        let (many, long) = SEPARATE_ACK_AFTER_COUNT_OR_TIME;
        let is_one_way = count + 1 >= many || now.saturating_since(since) >= long;
        self.consecutive_contexts = (!is_one_way).then_some((count + 1, since));
        let next = match self.role {
            SvrRole::Responder if !is_one_way => State::Answering,
            SvrRole::Responder | SvrRole::Initiator => State::Active,
        };
        let message = is_one_way
            .then(|| self.message_unless_rate_limited(MetadataMessage::Acknowledgement, now));
        HandshakeOutput {
            message: message.flatten(),
            ..self.on_peer_confirmed_session(next, now)
        }
    }

    fn on_peer_confirmed_session(&mut self, next: State, now: Instant) -> HandshakeOutput {
        (self.last_received_at, self.confirmed_at) = (now, now);
        self.is_resync_interrupted = false;
        let mut lost_at = self.reopening_since.take();
        if let State::Resync(tries) = self.state {
            lost_at = Some(tries.started_at);
        }
        let recovery = lost_at.map(|at| HealthEvent::Recovered(now.saturating_since(at)));
        self.enter_state(next, recovery)
    }

    const fn reopen(&mut self) -> HandshakeOutput {
        self.has_peer_replied = false;
        self.enter_state(State::Opening, None)
    }

    fn start_resync(&mut self, now: Instant) -> HandshakeOutput {
        self.state = match self.state {
            State::Opening | State::Moving(_) | State::Resync(_) => self.state,
            State::Answering
            | State::Active
            | State::Suspect
            | State::Probing(_)
            | State::ResponderPathDown
            | State::AwaitingMove => {
                State::Resync(RetryState::first_attempt(now, INITIAL_RETRY_INTERVAL))
            }
        };
        HandshakeOutput::new(Some(MetadataMessage::Context), None)
    }

    fn tick(&mut self, now: Instant) -> HandshakeOutput {
        let (State::Resync(tries) | State::Moving(tries)) = &mut self.state else {
            return HandshakeOutput::default();
        };
        if tries.next_retry_at > now {
            return HandshakeOutput::default();
        }
        let delay = INITIAL_RETRY_INTERVAL * (1 << tries.attempts.min(MAX_BACKOFF_DOUBLINGS));
        let health_event = tries.record_retry(now + delay);
        HandshakeOutput::new(Some(MetadataMessage::Context), health_event)
    }

    fn message_unless_rate_limited(
        &mut self,
        message: MetadataMessage,
        now: Instant,
    ) -> Option<MetadataMessage> {
        let may = self.next_control_packet_at <= now;
        if may {
            self.next_control_packet_at = now + MIN_CONTROL_PACKET_INTERVAL;
        }
        may.then_some(message)
    }

    const fn enter_state(
        &mut self,
        state: State,
        health_event: Option<HealthEvent>,
    ) -> HandshakeOutput {
        self.state = state;
        HandshakeOutput::new(None, health_event)
    }
}
