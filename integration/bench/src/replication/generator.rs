//! Feeds first packets to a session processor at a constant rate through a synthetic port. Everything from
//! the parser on is production code.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use forwarding::io::backend::Devices;
use forwarding::io::port::{Fanout, FlushReport, Offload, Port, PortKind, RxBatch};
use forwarding::{Device, DeviceError, InterfacePlan, LinkState};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use runtime::Clock;
use types::MacAddr;

use super::frames::FrameBuilder;
use super::site;

/// Interval at which a sleeping session processor is woken under load, to imitate interrupt coalescing.
const RX_COALESCING_INTERVAL: Duration = Duration::from_millis(1);

/// The state of the load generator, shared by the synthetic port and the control task that sets the rate.
pub(super) struct LoadGenerator {
    clock: Clock,
    timer: TimerFd,
    /// The schedule of first packets, each of which opens a session.
    new_sessions: FrameSchedule,
    /// The schedule of packets for existing sessions.
    existing_sessions: FrameSchedule,
    /// The longest delay between the due time of a first packet and its delivery, in nanoseconds.
    max_delay_ns: AtomicU64,
    /// When the most recent first packet was delivered to the session processor, in nanoseconds.
    last_first_packet_ns: AtomicU64,
    /// The number of frames that the data plane transmitted.
    frames_sent: AtomicU64,
}

/// A constant-rate frame schedule: frame `first + n` is due `n / rate` seconds after the start.
#[derive(Default)]
struct FrameSchedule {
    started_ns: AtomicU64,
    frames_per_second: AtomicU64,
    first_frame: AtomicU64,
    end_frame: AtomicU64,
    next_frame: AtomicU64,
}

impl FrameSchedule {
    fn start(&self, now: u64, rate: u64, count: u64) {
        let next = self.next_frame.load(Ordering::Relaxed);
        self.frames_per_second.store(0, Ordering::SeqCst);
        self.started_ns.store(now, Ordering::SeqCst);
        self.first_frame.store(next, Ordering::SeqCst);
        self.end_frame
            .store(next.saturating_add(count), Ordering::SeqCst);
        self.frames_per_second.store(rate, Ordering::SeqCst);
    }

    /// The number of the first frame that is not yet due at `now`.
    fn first_frame_not_yet_due(&self, now: u64) -> u64 {
        let rate = self.frames_per_second.load(Ordering::SeqCst);
        let elapsed = now.saturating_sub(self.started_ns.load(Ordering::Relaxed));
        let count = u128::from(elapsed) * u128::from(rate) / 1_000_000_000;
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        let first = self.first_frame.load(Ordering::Relaxed);
        first
            .saturating_add(count)
            .min(self.end_frame.load(Ordering::Relaxed))
    }

    /// The time at which frame `number` is due, in nanoseconds.
    fn frame_due_time_ns(&self, number: u64) -> u64 {
        let rate = self.frames_per_second.load(Ordering::Relaxed).max(1);
        let index = number.saturating_sub(self.first_frame.load(Ordering::Relaxed));
        let after = u128::from(index) * 1_000_000_000 / u128::from(rate);
        self.started_ns.load(Ordering::Relaxed) + u64::try_from(after).unwrap_or(0)
    }
}

impl LoadGenerator {
    pub(super) fn new(clock: Clock) -> io::Result<Self> {
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        Ok(Self {
            clock,
            timer: TimerFd::new(ClockId::CLOCK_MONOTONIC, flags)?,
            new_sessions: FrameSchedule::default(),
            existing_sessions: FrameSchedule::default(),
            max_delay_ns: AtomicU64::new(0),
            last_first_packet_ns: AtomicU64::new(0),
            frames_sent: AtomicU64::new(0),
        })
    }

    /// Starts generating `count` new sessions at `new_rate` per second, and packets of existing sessions at
    /// `known_rate` per second.
    pub(super) fn start(&self, new_rate: u64, count: u64, known_rate: u64) -> io::Result<()> {
        let now = self.clock.now().as_nanos();
        self.max_delay_ns.store(0, Ordering::Relaxed);
        self.new_sessions.start(now, new_rate, count);
        self.existing_sessions.start(now, known_rate, u64::MAX);
        let interval = if new_rate == 0 && known_rate == 0 {
            Expiration::OneShot(RX_COALESCING_INTERVAL.into())
        } else {
            Expiration::Interval(RX_COALESCING_INTERVAL.into())
        };
        Ok(self.timer.set(interval, TimerSetTimeFlags::empty())?)
    }

    /// The number of first packets delivered to the session processor.
    pub(super) fn session_opening_packet_count(&self) -> u64 {
        self.new_sessions.next_frame.load(Ordering::Relaxed)
    }

    /// The time from the start of the latest load until its last session-opening packet was delivered.
    pub(super) fn latest_run_duration(&self) -> Duration {
        let started_ns = self.new_sessions.started_ns.load(Ordering::Relaxed);
        Duration::from_nanos(
            self.last_first_packet_ns
                .load(Ordering::Relaxed)
                .saturating_sub(started_ns),
        )
    }

    pub(super) fn max_frame_lateness(&self) -> Duration {
        Duration::from_nanos(self.max_delay_ns.load(Ordering::Relaxed))
    }

    pub(super) fn frames_sent(&self) -> u64 {
        self.frames_sent.load(Ordering::Relaxed)
    }
}

/// Synthetic devices: the LAN device produces the load, and all devices discard transmitted frames.
pub(super) struct SyntheticDevices(pub(super) Arc<LoadGenerator>);

impl Devices for SyntheticDevices {
    fn prepare(&self, _plan: &InterfacePlan) -> Result<Device, DeviceError> {
        let (_, mac) = site::LAN_DEVICE;
        let (ifindex, mtu) = (1, u16::MAX);
        Ok(Device { ifindex, mac, mtu })
    }

    fn lookup(&self, plan: &InterfacePlan) -> Option<Device> {
        self.prepare(plan).ok()
    }

    fn open(
        &self,
        plan: &InterfacePlan,
        _device: Device,
        _kind: PortKind,
        _fanout: Option<Fanout>,
    ) -> io::Result<Box<dyn Port>> {
        let (lan, _) = site::LAN_DEVICE;
        let load = Arc::clone(&self.0);
        let source = if plan.device == lan {
            let (_, mac) = site::LAN_DEVICE;
            Some(FrameSource {
                load: Arc::clone(&load),
                frames: FrameBuilder::new(mac).map_err(io::Error::other)?,
            })
        } else {
            None
        };
        Ok(Box::new(SyntheticPort {
            load,
            source,
            flushed: FlushReport::default(),
        }))
    }

    fn open_sender(&self, _plan: &InterfacePlan, _device: Device) -> io::Result<Box<dyn Port>> {
        Ok(Box::new(SyntheticPort {
            load: Arc::clone(&self.0),
            source: None,
            flushed: FlushReport::default(),
        }))
    }

    fn link_state(&self, _plan: &InterfacePlan) -> LinkState {
        LinkState {
            admin_up: true,
            oper_up: true,
        }
    }
}

struct SyntheticPort {
    load: Arc<LoadGenerator>,
    /// The frame source, or `None` on a port that only transmits.
    source: Option<FrameSource>,
    flushed: FlushReport,
}

impl Port for SyntheticPort {
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        batch.clear();
        match &self.source {
            Some(source) => source.fill_batch(batch),
            None => Ok(()),
        }
    }

    fn queue(&mut self, frame: &[u8], _offload: Offload) {
        self.flushed.packets += 1;
        self.flushed.bytes += frame.len() as u64;
    }

    fn flush(&mut self) -> FlushReport {
        self.load
            .frames_sent
            .fetch_add(self.flushed.packets, Ordering::Relaxed);
        std::mem::take(&mut self.flushed)
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        all.extend(self.source.as_ref().map(|source| source.load.timer.as_fd()));
    }

    fn accept_mac(&mut self, _mac: MacAddr) -> io::Result<()> {
        Ok(())
    }

    fn take_kernel_drops(&mut self) -> u64 {
        0
    }
}

/// Produces the frames that the load generator has scheduled.
struct FrameSource {
    load: Arc<LoadGenerator>,
    frames: FrameBuilder,
}

impl FrameSource {
    fn fill_batch(&self, batch: &mut RxBatch) -> io::Result<()> {
        let load = &self.load;
        // Only clears the timer. The clock determines which frames are due.
        match load.timer.wait() {
            Ok(()) | Err(nix::errno::Errno::EAGAIN) => {}
            Err(error) => return Err(error.into()),
        }
        let now = load.clock.now().as_nanos();
        let first = load.new_sessions.next_frame.load(Ordering::Relaxed);
        let mut next = first;
        let due = load.new_sessions.first_frame_not_yet_due(now);
        while next < due && batch.push(&self.frames.for_session(next)?, Offload::None) {
            next += 1;
        }
        if next > first {
            load.new_sessions.next_frame.store(next, Ordering::Relaxed);
            load.last_first_packet_ns.store(now, Ordering::Relaxed);
            let late = now.saturating_sub(load.new_sessions.frame_due_time_ns(first));
            load.max_delay_ns.fetch_max(late, Ordering::Relaxed);
        }
        let mut known = load.existing_sessions.next_frame.load(Ordering::Relaxed);
        let due = load.existing_sessions.first_frame_not_yet_due(now);
        while next > 0 && known < due {
            let frame = self.frames.for_session(site::hash_number(known) % next)?;
            if !batch.push(&frame, Offload::None) {
                break;
            }
            known += 1;
        }
        load.existing_sessions
            .next_frame
            .store(known, Ordering::Relaxed);
        Ok(())
    }
}
