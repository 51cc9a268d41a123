//! The BFD session state machine (RFC 5880 §6.2, §6.8).
//!
//! ```text
//!                              +--+
//!                              |  | remote Up or AdminDown
//!                              |  V
//!            remote Down     +------+   remote Init
//!            +---------------| Down |----------------+
//!            V               +------+                V
//!        +------+  AdminDown,  ^  ^  AdminDown,   +----+
//!        | Init |--------------+  +---------------| Up |
//!        +------+   timeout         Down, timeout +----+
//!            |                                       ^
//!            +---------------------------------------+
//!                       remote Init or Up
//! ```
//!
//! Only an administrative request enters or leaves `AdminDown`.

use core::num::NonZeroU32;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::Instant;
use types::bfd::{ControlPacket, Diagnostic, State};

use crate::timers::{
    MIN_DETECTION_TIME_AFTER_RESUMPTION, MIN_TX_INTERVAL_WHILE_NOT_UP, apply_jitter,
};

/// The configuration of a BFD session.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct SessionConfig {
    /// The local discriminator (`bfd.LocalDiscr`), unique among this system's sessions.
    pub discriminator: NonZeroU32,
    /// The desired minimum transmit interval while Up (`bfd.DesiredMinTxInterval`).
    pub desired_min_tx: Duration,
    /// The required minimum receive interval (`bfd.RequiredMinRxInterval`).
    pub required_min_rx: Duration,
    /// The number of consecutive missed packets after which the remote system declares a failure; at least 1.
    pub detect_mult: u8,
    /// Whether the session is multihop (RFC 5883), so that its source address can be spoofed.
    pub is_multihop: bool,
    /// The seed of the random generator for transmit jitter; must not be 0.
    pub seed: u64,
}

/// The state from which another node can continue a session that is Up.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The local discriminator and timers.
    pub config: SessionConfig,
    /// The remote system's discriminator (`bfd.RemoteDiscr`).
    pub remote_discriminator: NonZeroU32,
    /// The remote system's detection multiplier.
    pub remote_detect_mult: u8,
    /// The remote system's desired minimum transmit interval.
    pub remote_desired_min_tx: Duration,
    /// The remote system's required minimum receive interval (`bfd.RemoteMinRxInterval`).
    pub remote_required_min_rx: Duration,
}

impl Checkpoint {
    /// Reconstructs the session to which the remote system has sent `packet`, with the timers of `config`. `None` unless
    /// the remote system is Up.
    pub fn from_received_packet(packet: &ControlPacket, config: SessionConfig) -> Option<Self> {
        let discriminator = packet.your_discriminator?;
        (packet.state == State::Up).then_some(Self {
            config: SessionConfig {
                discriminator,
                ..config
            },
            remote_discriminator: packet.my_discriminator,
            remote_detect_mult: packet.detect_mult,
            remote_desired_min_tx: packet.desired_min_tx,
            remote_required_min_rx: packet.required_min_rx,
        })
    }
}

/// An input to a BFD session.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// A valid control packet from the remote system.
    Received(ControlPacket),
    /// A timer tick. The caller must first deliver all packets that arrived before it.
    Tick,
    /// Administratively disables the session, which signals `AdminDown` to the remote system.
    Disable,
}

/// An output of a BFD session, for the caller to perform.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Send this control packet to the remote system.
    Send(ControlPacket),
    /// Report a state change to operators and other subsystems.
    Report(StateChange),
}

/// A change of a BFD session's state.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct StateChange {
    /// The previous state.
    pub from: State,
    /// The new state.
    pub to: State,
    /// The diagnostic code, if the new state is not Up.
    pub diagnostic: Diagnostic,
}

/// The remote system's parameters, from its last control packet.
#[derive(Clone, Copy, Debug)]
struct RemoteParameters {
    discriminator: Option<NonZeroU32>,
    state: State,
    demand: bool,
    detect_mult: u8,
    desired_min_tx: Duration,
    required_min_rx: Duration,
}

impl RemoteParameters {
    /// The remote parameters before any packet arrives (RFC 5880 §6.8.1), which assume only that it accepts packets.
    const UNKNOWN: Self = Self {
        discriminator: None,
        state: State::Down,
        demand: false,
        detect_mult: 0,
        desired_min_tx: Duration::ZERO,
        required_min_rx: Duration::from_micros(1),
    };
}

/// The operational state of a BFD session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Status {
    /// The local state.
    pub state: State,
    /// The state that the remote system last reported.
    pub remote_state: State,
    /// The diagnostic code of the last local state change.
    pub diagnostic: Diagnostic,
    /// The negotiated transmit interval; `None` while the remote system wants no periodic packets.
    pub tx_interval: Option<Duration>,
    /// The detection time; `None` while no packets are being received.
    pub detection_time: Option<Duration>,
}

/// A BFD session.
#[derive(Clone, Debug)]
pub struct Session {
    config: SessionConfig,
    state: State,
    diagnostic: Diagnostic,
    remote: RemoteParameters,
    /// Whether a Poll Sequence is in progress: the local timers have changed, and no Final has arrived yet.
    is_polling: bool,
    /// The transmit and receive interval before a change, until the Poll Sequence that announces it has ended.
    intervals_before_poll: Option<(Duration, Duration)>,
    /// Whether the session was resumed, and has received no packet since.
    is_resumption_unconfirmed: bool,
    last_sent_at: Option<Instant>,
    last_received_at: Option<Instant>,
    next_send_at: Instant,
    /// When the detection time expires; `None` while no packet is expected.
    detection_deadline: Option<Instant>,
    rng_state: u64,
    missed_packets: u64,
}

impl Session {
    /// Creates a BFD session in the Down state, whose first packet is due at `now`.
    pub const fn new(config: SessionConfig, now: Instant) -> Self {
        Self {
            config,
            state: State::Down,
            diagnostic: Diagnostic::None,
            remote: RemoteParameters::UNKNOWN,
            is_polling: false,
            intervals_before_poll: None,
            is_resumption_unconfirmed: false,
            last_sent_at: None,
            last_received_at: None,
            next_send_at: now,
            detection_deadline: None,
            rng_state: config.seed,
            missed_packets: 0,
        }
    }

    /// Continues a session in the Up state. Its first packet is due at `now`, and asks for an immediate reply.
    pub fn resume(checkpoint: Checkpoint, now: Instant) -> Self {
        let mut session = Self {
            state: State::Up,
            remote: RemoteParameters {
                discriminator: Some(checkpoint.remote_discriminator),
                state: State::Up,
                demand: false,
                detect_mult: checkpoint.remote_detect_mult,
                desired_min_tx: checkpoint.remote_desired_min_tx,
                required_min_rx: checkpoint.remote_required_min_rx,
            },
            is_polling: true,
            is_resumption_unconfirmed: true,
            ..Self::new(checkpoint.config, now)
        };
        let first_detection_time = session
            .detection_time()
            .max(MIN_DETECTION_TIME_AFTER_RESUMPTION);
        session.detection_deadline = Some(now + first_detection_time);
        session
    }

    /// The state that [`Self::resume`] needs; `None` unless the session is Up.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        let remote_discriminator = self.remote.discriminator?;
        (self.state == State::Up).then_some(Checkpoint {
            config: self.config,
            remote_discriminator,
            remote_detect_mult: self.remote.detect_mult,
            remote_desired_min_tx: self.remote.desired_min_tx,
            remote_required_min_rx: self.remote.required_min_rx,
        })
    }

    /// The local discriminator and timers.
    pub const fn config(&self) -> SessionConfig {
        self.config
    }

    /// Sets the transmit and receive interval, and the multiplier. A session that is Up announces them in a Poll
    /// Sequence, and stays Up (RFC 5880 §6.8.3).
    pub fn set_timers(&mut self, interval: Duration, detect_mult: u8, now: Instant) {
        let config = SessionConfig {
            desired_min_tx: interval,
            required_min_rx: interval,
            detect_mult,
            ..self.config
        };
        if config == self.config {
            return;
        }
        if self.state == State::Up {
            self.intervals_before_poll = Some(self.intervals_in_use());
            self.is_polling = true;
        }
        self.config = config;
        self.restart_detection_time(now);
        self.reschedule_tx(now);
    }

    /// Gives the remote system a whole detection time from `now`, for example because the caller could not receive.
    pub fn restart_detection_time(&mut self, now: Instant) {
        let earliest = now + self.detection_time();
        self.detection_deadline = self.detection_deadline.map(|at| at.max(earliest));
    }

    /// When the last packet arrived that the session did not discard.
    pub const fn last_received_at(&self) -> Option<Instant> {
        self.last_received_at
    }

    /// The local session state.
    pub const fn state(&self) -> State {
        self.state
    }

    /// The session's states and timers, for operator output.
    pub fn status(&self) -> Status {
        Status {
            state: self.state,
            remote_state: self.remote.state,
            diagnostic: self.diagnostic,
            tx_interval: self.tx_interval(),
            detection_time: self.detection_deadline.map(|_| self.detection_time()),
        }
    }

    /// The estimated number of remote packets lost while the session was Up, since the previous call.
    pub fn take_missed_packet_count(&mut self) -> u64 {
        core::mem::take(&mut self.missed_packets)
    }

    /// When the next [`Event::Tick`] is due; `None` while only a received packet can change the session.
    pub fn next_deadline(&self) -> Option<Instant> {
        let send_at = self.tx_interval().map(|_| self.next_send_at);
        send_at.into_iter().chain(self.detection_deadline).min()
    }

    /// Processes one event, and returns the actions for the caller to perform.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::Received(control) => self.on_control_packet(control, now),
            Event::Tick => self.tick(now),
            Event::Disable if self.state == State::AdminDown => Vec::new(),
            Event::Disable => {
                self.detection_deadline = None;
                self.enter_state(State::AdminDown, Diagnostic::AdministrativelyDown, now)
            }
        }
    }

    /// Processes a control packet as in RFC 5880 §6.8.6, from the step after session selection.
    fn on_control_packet(&mut self, control: ControlPacket, now: Instant) -> Vec<Action> {
        let is_for_us = match control.your_discriminator {
            Some(ours) => ours == self.config.discriminator,
            // Only a packet with the local discriminator may take down a multihop session that is Up. A remote restart
            // is detected by timeout. The remote system may have forgotten a session before it was resumed.
            None if self.config.is_multihop
                && self.state == State::Up
                && !self.is_resumption_unconfirmed =>
            {
                false
            }
            None => matches!(control.state, State::Down | State::AdminDown),
        };
        if !is_for_us || self.state == State::AdminDown {
            return Vec::new();
        }
        self.missed_packets += self.estimate_lost_packets(now);
        self.last_received_at = Some(now);
        self.remote = RemoteParameters {
            discriminator: Some(control.my_discriminator),
            state: control.state,
            demand: control.demand,
            detect_mult: control.detect_mult,
            desired_min_tx: control.desired_min_tx,
            required_min_rx: control.required_min_rx,
        };
        self.is_resumption_unconfirmed = false;
        if control.answers_poll {
            (self.is_polling, self.intervals_before_poll) = (false, None);
        }
        let next = self.next_state(control.state);
        self.detection_deadline = Some(now + self.detection_time());
        let mut actions = match next {
            Some((state, diagnostic)) => self.enter_state(state, diagnostic, now),
            None => Vec::new(),
        };
        if control.poll {
            // Reply to a Poll at once, regardless of the timers. The reply also carries any state change.
            actions.retain(|action| !matches!(action, Action::Send(_)));
            let answer = ControlPacket {
                poll: false,
                answers_poll: true,
                ..self.control_packet()
            };
            actions.push(Action::Send(answer));
        }
        self.reschedule_tx(now);
        actions
    }

    /// The state transition table of RFC 5880 §6.8.6: the next state for the local and the remote state.
    #[expect(clippy::match_same_arms, reason = "one arm for each row of the table")]
    const fn next_state(&self, remote_state: State) -> Option<(State, Diagnostic)> {
        use State as S;
        match (self.state, remote_state) {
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

    /// Estimates how many control packets were lost since the last one received. Packets have no sequence numbers, but
    /// with jitter they are 7/8 of an interval apart on average.
    fn estimate_lost_packets(&self, now: Instant) -> u64 {
        let is_up = [self.state, self.remote.state] == [State::Up; 2];
        let Some(detect_at) = self.detection_deadline.filter(|_| is_up) else {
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
        if self.detection_deadline.is_some_and(|at| at <= now) {
            // RFC 5880 §6.8.1 and §6.8.4: after a timeout, the remote system may return with another discriminator.
            if self.state == State::Up {
                self.missed_packets += u64::from(self.remote.detect_mult);
            }
            self.detection_deadline = None;
            self.remote = RemoteParameters::UNKNOWN;
            if matches!(self.state, State::Init | State::Up) {
                actions = self.enter_state(State::Down, Diagnostic::DetectionTimeExpired, now);
            }
        }
        if self.tx_interval().is_some() && self.next_send_at <= now {
            actions.push(self.send(now));
        }
        actions
    }

    /// Enters a new state, and sends it at once regardless of the timers (RFC 5880 §6.8.7).
    fn enter_state(&mut self, to: State, diagnostic: Diagnostic, now: Instant) -> Vec<Action> {
        let from = self.state;
        self.state = to;
        self.diagnostic = diagnostic;
        self.intervals_before_poll = None;
        // Poll only if the transmit interval changes (RFC 5880 §6.8.3).
        self.is_polling =
            to == State::Up && self.config.desired_min_tx != MIN_TX_INTERVAL_WHILE_NOT_UP;
        let change = StateChange {
            from,
            to,
            diagnostic,
        };
        vec![self.send(now), Action::Report(change)]
    }

    /// Builds a control packet, and schedules the next periodic one.
    fn send(&mut self, now: Instant) -> Action {
        self.last_sent_at = Some(now);
        let interval = self.tx_interval().unwrap_or(MIN_TX_INTERVAL_WHILE_NOT_UP);
        let jittered = apply_jitter(interval, self.config.detect_mult, &mut self.rng_state);
        self.next_send_at = now + jittered;
        Action::Send(self.control_packet())
    }

    /// Brings the next periodic packet forward if the transmit interval has become shorter.
    fn reschedule_tx(&mut self, now: Instant) {
        if let (Some(interval), Some(sent_at)) = (self.tx_interval(), self.last_sent_at) {
            self.next_send_at = self.next_send_at.min((sent_at + interval).max(now));
        }
    }

    fn control_packet(&self) -> ControlPacket {
        ControlPacket {
            state: self.state,
            diagnostic: self.diagnostic,
            poll: self.is_polling,
            answers_poll: false,
            demand: false,
            detect_mult: self.config.detect_mult,
            my_discriminator: self.config.discriminator,
            your_discriminator: self.remote.discriminator,
            desired_min_tx: self.desired_min_tx(),
            required_min_rx: self.config.required_min_rx,
        }
    }

    fn desired_min_tx(&self) -> Duration {
        match self.state {
            State::Up => self.config.desired_min_tx,
            State::AdminDown | State::Down | State::Init => {
                self.config.desired_min_tx.max(MIN_TX_INTERVAL_WHILE_NOT_UP)
            }
        }
    }

    /// The local transmit and receive interval. A slower transmit interval and a faster receive interval apply only
    /// once the remote system has confirmed them (RFC 5880 §6.8.3).
    fn intervals_in_use(&self) -> (Duration, Duration) {
        let (tx, rx) = (self.desired_min_tx(), self.config.required_min_rx);
        let (old_tx, old_rx) = self.intervals_before_poll.unwrap_or((tx, rx));
        (tx.min(old_tx), rx.max(old_rx))
    }

    /// The interval between periodic packets, before jitter; `None` while the remote system wants none.
    fn tx_interval(&self) -> Option<Duration> {
        let remote = &self.remote;
        let both_up = self.state == State::Up && remote.state == State::Up;
        let wants_none =
            remote.required_min_rx.is_zero() || (remote.demand && both_up && !self.is_polling);
        let (tx, _) = self.intervals_in_use();
        (!wants_none).then(|| tx.max(remote.required_min_rx))
    }

    /// The BFD detection time: the remote multiplier times the larger of the local receive and the remote transmit
    /// interval (RFC 5880 §6.8.4).
    fn detection_time(&self) -> Duration {
        let (_, rx) = self.intervals_in_use();
        rx.max(self.remote.desired_min_tx) * u32::from(self.remote.detect_mult)
    }
}
