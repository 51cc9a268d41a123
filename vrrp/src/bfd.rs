//! BFD with one tracked neighbour (RFC 5881), or with a host behind one (RFC 5883). It uses raw frames, because the
//! kernel has no address on these interfaces.

use std::io;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use bfd::{Action, Event, Session, SessionConfig, Status};
use types::bfd::{Diagnostic, State};
use types::{Instant, MacAddr};
use wire::bfd::{HopMode, parse, source_port};
use wire::build::{BfdEndpoints, bfd_control_frame};

use crate::filter::Filter;
use crate::plan::BfdPlan;
use crate::socket::{Device, PacketSocketPair};

const MAX_READS_PER_POLL: usize = 16;
/// The minimum time allowed for the peer node, which does not receive the same BFD packets, to detect a failure by its
/// own probes.
const MIN_PEER_FAILURE_DETECTION_LAG: Duration = Duration::from_millis(150);
const ADMIN_DOWN_PACKET_COUNT: u32 = 3;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum BfdReachability {
    /// The neighbour's reachability is unknown, because the BFD session has not been Up yet.
    Unknown,
    /// The BFD session is administratively down, which is not a failure (RFC 5882 §4.1), so reachability is unknown.
    AdminDown,
    Up,
    /// The session was Up and has failed.
    Down,
}

impl BfdReachability {
    /// The reachability once the session has changed to `state`.
    const fn after_state_change(self, state: State) -> Self {
        match (state, self) {
            (State::Up, _) => Self::Up,
            (State::AdminDown, _) => Self::AdminDown,
            (State::Down | State::Init, Self::Up) => Self::Down,
            (State::Down | State::Init, before) => before,
        }
    }
}

#[derive(Debug)]
pub(crate) struct BfdSession {
    session: Session,
    port: PacketSocketPair,
    device: Device,
    endpoints: (IpAddr, IpAddr),
    hops: HopMode,
    src_port: u16,
    reachability: BfdReachability,
    /// Whether sending is suppressed, because the node simulates a failure.
    pub(crate) is_send_suppressed: bool,
    /// The detection time that applied when the session was last Up.
    detection_time: Duration,
    frame: Vec<u8>,
}

impl BfdSession {
    /// Starts a session between two addresses, the local one first. `discriminator` must be unique among this system's
    /// sessions.
    pub(crate) fn open(
        device: Device,
        (endpoints, hops): ((IpAddr, IpAddr), HopMode),
        timers: BfdPlan,
        discriminator: NonZeroU32,
        now: Instant,
    ) -> io::Result<Self> {
        let plan = SessionConfig {
            discriminator,
            desired_min_tx: timers.desired_min_tx,
            required_min_rx: timers.required_min_rx,
            detect_mult: timers.detect_mult,
            is_multihop: hops == HopMode::Multihop,
            seed: discriminator.get().into(),
        };
        Ok(Self {
            session: Session::new(plan, now),
            port: PacketSocketPair::open(device, &Filter::bfd(endpoints.1, hops))?,
            device,
            endpoints,
            hops,
            src_port: source_port(discriminator),
            reachability: BfdReachability::Unknown,
            is_send_suppressed: false,
            detection_time: Duration::ZERO,
            frame: Vec::new(),
        })
    }

    /// Reads pending BFD packets, then runs the session's timers. `mac` is the address of the neighbour or of the next
    /// hop towards it.
    pub(crate) fn poll(&mut self, buffer: &mut [u8], mac: MacAddr, now: Instant) {
        for _ in 0..MAX_READS_PER_POLL {
            let Ok(length) = self.port.receive(buffer) else {
                break;
            };
            // Ignore everything but this session's control packets.
            if let Ok(received) = parse(buffer.get(..length).unwrap_or(&[]))
                && (received.dst, received.src, received.hop_mode)
                    == (self.endpoints.0, self.endpoints.1, self.hops)
            {
                self.dispatch(Event::Received(received.control), mac, now);
            }
        }
        if self.session.next_deadline().is_some_and(|due| due <= now) {
            self.dispatch(Event::Tick, mac, now);
        }
    }

    /// Sends `AdminDown`, so that the neighbour does not treat the end as a failure. The packet is repeated in case one
    /// is lost.
    pub(crate) fn shut_down(&mut self, mac: MacAddr, now: Instant) {
        self.dispatch(Event::Disable, mac, now);
        for _ in 1..ADMIN_DOWN_PACKET_COUNT {
            let _unsent = self.port.send(&self.frame);
        }
    }

    fn dispatch(&mut self, event: Event, mac: MacAddr, now: Instant) {
        for action in self.session.handle(event, now) {
            match action {
                Action::Send(control) => {
                    let ends = BfdEndpoints {
                        src: (self.device.mac, self.endpoints.0),
                        dst: (mac, self.endpoints.1),
                        src_port: self.src_port,
                        hop_mode: self.hops,
                    };
                    if bfd_control_frame(&mut self.frame, &ends, &control)
                        && !self.is_send_suppressed
                    {
                        // A failed send counts as packet loss, which BFD detects.
                        let _unsent = self.port.send(&self.frame);
                    }
                }
                Action::Report(change) => {
                    self.reachability = self.reachability.after_state_change(change.to);
                }
            }
        }
        let status = self.session.status();
        // The neighbour may report `AdminDown` at any time, even after a timeout.
        if status.remote_state == State::AdminDown {
            self.reachability = BfdReachability::AdminDown;
        }
        if let Some(time) = status.detection_time
            && self.reachability == BfdReachability::Up
        {
            self.detection_time = time;
        }
    }

    pub(crate) const fn reachability(&self) -> BfdReachability {
        self.reachability
    }

    pub(crate) fn detection_time_if_timed_out(&self) -> Option<Duration> {
        let has_expired = self.status().diagnostic == Diagnostic::DetectionTimeExpired;
        (self.reachability == BfdReachability::Down && has_expired).then_some(self.detection_time)
    }

    /// How much later the peer node may detect the same failure: one and a half packet intervals, or the time for one
    /// unanswered probe.
    pub(crate) fn peer_failure_detection_lag(&self) -> Duration {
        (self.detection_time / 2).max(MIN_PEER_FAILURE_DETECTION_LAG)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.session.next_deadline()
    }

    pub(crate) fn poll_fd(&self) -> BorrowedFd<'_> {
        self.port.poll_fd()
    }

    pub(crate) fn status(&self) -> Status {
        self.session.status()
    }
}
