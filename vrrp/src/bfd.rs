//! BFD with one tracked neighbour (RFC 5881), or with a host behind one (RFC 5883). Its packets travel as frames: on these
//! interfaces the kernel has no address.

use std::io;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use bfd::{Action, Change, Event, Plan, Session, Status};
use types::bfd::{Diagnostic, State};
use types::{Instant, MacAddr};
use wire::bfd::{FIRST_SOURCE_PORT, Hops, parse};
use wire::build::{Ends, bfd_control};

use crate::filter::Filter;
use crate::plan::BfdPlan;
use crate::socket::{Device, FramePort};

/// Packets that may be read before others have their turn.
const BATCH: usize = 16;
/// For a node that does not hear the same packets to doubt by its questions.
const UNANSWERED: Duration = Duration::from_millis(150);
/// A farewell is said so many times.
const FAREWELLS: u32 = 3;

/// What the session makes of its neighbour.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    /// Nothing yet: it has not been Up.
    Unknown,
    /// Nothing: the neighbour has switched it off, which is no failure (RFC 5882 §4.1).
    SwitchedOff,
    /// Both hear each other.
    Up,
    /// They did, and do not any more.
    Down,
}

/// A session with its socket.
#[derive(Debug)]
pub(crate) struct Bfd {
    session: Session,
    port: FramePort,
    device: Device,
    ends: (IpAddr, IpAddr),
    hops: Hops,
    src_port: u16,
    verdict: Verdict,
    /// The node plays dead: nothing is sent.
    pub(crate) is_mute: bool,
    /// The silence that would have been a failure when the session was last Up.
    detection_time: Duration,
    frame: Vec<u8>,
}

impl Bfd {
    /// Begins a session between these ends, ours first; `number` differs from those of this system's other sessions.
    pub(crate) fn open(
        device: Device,
        (ends, hops): ((IpAddr, IpAddr), Hops),
        timers: BfdPlan,
        number: NonZeroU32,
        now: Instant,
    ) -> io::Result<Self> {
        let session = Session::new(
            Plan {
                discriminator: number,
                desired_min_tx: timers.desired_min_tx,
                required_min_rx: timers.required_min_rx,
                detect_mult: timers.detect_mult,
                is_far: hops == Hops::Many,
                seed: number.get().into(),
            },
            now,
        );
        let places = u32::from(u16::MAX - FIRST_SOURCE_PORT) + 1;
        let place = u16::try_from(number.get() % places).unwrap_or(0);
        Ok(Self {
            session,
            port: FramePort::open(device, &Filter::bfd(ends.1, hops))?,
            device,
            ends,
            hops,
            src_port: FIRST_SOURCE_PORT + place,
            verdict: Verdict::Unknown,
            is_mute: false,
            detection_time: Duration::ZERO,
            frame: Vec::new(),
        })
    }

    /// Hears the other end, then lets time pass. `mac` is where it is, or who passes its packets on.
    pub(crate) fn turn(&mut self, buffer: &mut [u8], mac: MacAddr, now: Instant) {
        for _ in 0..BATCH {
            let Ok(length) = self.port.receive(buffer) else {
                break;
            };
            // Anything else than a control packet was sent to annoy.
            if let Ok(heard) = parse(buffer.get(..length).unwrap_or(&[]))
                && (heard.dst, heard.src, heard.hops) == (self.ends.0, self.ends.1, self.hops)
            {
                self.give(Event::Received(heard.control), mac, now);
            }
        }
        if self.session.next_deadline().is_some_and(|due| due <= now) {
            self.give(Event::Tick, mac, now);
        }
    }

    /// Tells the neighbour that this end is no failure; often enough for a frame to get lost.
    pub(crate) fn leave(&mut self, mac: MacAddr, now: Instant) {
        self.give(Event::Disable, mac, now);
        for _ in 1..FAREWELLS {
            let _unsent = self.port.send(&self.frame);
        }
    }

    fn give(&mut self, event: Event, mac: MacAddr, now: Instant) {
        for action in self.session.handle(event, now) {
            match action {
                Action::Send(control) => {
                    let ends = Ends {
                        from: (self.device.mac, self.ends.0),
                        to: (mac, self.ends.1),
                        src_port: self.src_port,
                        hops: self.hops,
                    };
                    if bfd_control(&mut self.frame, &ends, &control) && !self.is_mute {
                        // What is not sent is not heard, and that is what it means.
                        let _unsent = self.port.send(&self.frame);
                    }
                }
                Action::Report(change) => self.judge(change),
            }
        }
        let status = self.session.status();
        // It may say so at any time, also after a silence.
        if status.remote_state == State::AdminDown {
            self.verdict = Verdict::SwitchedOff;
        }
        if let Some(time) = status.detection_time
            && self.verdict == Verdict::Up
        {
            self.detection_time = time;
        }
    }

    fn judge(&mut self, change: Change) {
        self.verdict = match (change.to, self.verdict) {
            (State::Up, _) => Verdict::Up,
            (State::AdminDown, _) => Verdict::SwitchedOff,
            (State::Down | State::Init, Verdict::Up | Verdict::Down) => Verdict::Down,
            (State::Down | State::Init, before) => before,
        };
    }

    pub(crate) const fn verdict(&self) -> Verdict {
        self.verdict
    }

    /// For how long nothing came, if that is why it is down.
    pub(crate) fn silence(&self) -> Option<Duration> {
        let has_expired = self.status().diagnostic == Diagnostic::DetectionTimeExpired;
        (self.verdict == Verdict::Down && has_expired).then_some(self.detection_time)
    }

    /// How much later than this node another one may notice the same failure: a packet's time and some of the next, or a
    /// question that is not answered.
    pub(crate) fn doubt(&self) -> Duration {
        (self.detection_time / 2).max(UNANSWERED)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.session.next_deadline()
    }

    pub(crate) fn readable(&self) -> BorrowedFd<'_> {
        self.port.readable()
    }

    pub(crate) fn status(&self) -> Status {
        self.session.status()
    }
}
