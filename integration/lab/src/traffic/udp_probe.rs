//! Constant-rate UDP probe: 1000 numbered datagrams per second through one session.
//!
//! The sender sleeps until absolute deadlines so that the rate does not drift. Replies carry kernel
//! timestamps so that scheduling delay in the reader is not counted as an outage.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::sys::time::TimeSpec;
use nix::time::{ClockId, ClockNanosleepFlags, clock_gettime, clock_nanosleep};

use super::echo::STOP_POLL_INTERVAL;
use super::timeline::ProbeTimeline;
use super::{TrafficError, socket_error, stamped, timespec_to_nanos, unix_nanos};
use crate::host::Host;
use crate::netns::NamespaceError;
use crate::sys;

/// The high bits of the identifier in each probe datagram. With the probe's local port in the low bits, it identifies
/// the probe even behind NAT.
const PAYLOAD_ID_PREFIX: u64 = 0x7461_6e64_656d_0000;

/// The size of a probe's payload: an 8-byte probe identifier and an 8-byte sequence number.
const PAYLOAD_BYTES: usize = 16;

/// The usual maximum duration of a probe, which sizes its timeline.
const MAX_PROBE_RUN_TIME: Duration = Duration::from_mins(15);

/// Sends numbered UDP datagrams to an echo server at a constant rate and records the replies. Stops on drop.
#[derive(Debug)]
pub struct UdpProbe {
    payload_id: u64,
    timeline: Arc<ProbeTimeline>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<(), NamespaceError>>>,
}

impl UdpProbe {
    /// Starts to send from `host` to the echo server `target`, one datagram every `interval`.
    pub fn start(
        host: &Host,
        target: SocketAddr,
        interval: Duration,
    ) -> Result<Self, TrafficError> {
        Self::start_with_extra_time(host, target, interval, Duration::ZERO)
    }

    /// Like [`Self::start`], for a probe that may run for `extra_time` beyond the usual 15 minutes.
    pub fn start_with_extra_time(
        host: &Host,
        target: SocketAddr,
        interval: Duration,
        extra_time: Duration,
    ) -> Result<Self, TrafficError> {
        let open = || -> io::Result<(u16, UdpSocket, UdpSocket)> {
            let any: SocketAddr = if target.is_ipv4() {
                ([0; 4], 0).into()
            } else {
                ([0u16; 8], 0).into()
            };
            let socket = UdpSocket::bind(any)?;
            socket.connect(target)?;
            socket.set_read_timeout(Some(STOP_POLL_INTERVAL))?;
            stamped::enable_timestamps(&socket)?;
            sys::enlarge_receive_buffer(&socket)?;
            Ok((socket.local_addr()?.port(), socket.try_clone()?, socket))
        };
        let (port, sending, receiving) = host.run(open)?.map_err(socket_error("UDP socket"))?;
        let payload_id = PAYLOAD_ID_PREFIX | u64::from(port);
        let probes = (MAX_PROBE_RUN_TIME + extra_time).as_nanos() / interval.as_nanos().max(1);
        let timeline = Arc::new(ProbeTimeline::new(usize::try_from(probes).unwrap_or(0)));
        let stop = Arc::<AtomicBool>::default();
        let (table, flag) = (Arc::clone(&timeline), Arc::clone(&stop));
        let receiver = host.spawn_thread("probe-receive", move || {
            receive_replies(&receiving, payload_id, &table, &flag);
        })?;
        let (table, flag) = (Arc::clone(&timeline), Arc::clone(&stop));
        let sender = host.spawn_thread("probe-send", move || {
            send_probes(&sending, payload_id, interval, &table, &flag);
        })?;
        Ok(Self {
            payload_id,
            timeline,
            stop,
            threads: vec![sender, receiver],
        })
    }

    /// The identifier in the first eight bytes of this probe's datagrams.
    pub(super) const fn payload_id(&self) -> u64 {
        self.payload_id
    }

    /// The send and reply times so far. Remains readable after the probe stops.
    pub fn timeline(&self) -> &Arc<ProbeTimeline> {
        &self.timeline
    }

    /// Stops sending, waits for replies in flight and returns the timeline.
    pub fn stop(mut self) -> Arc<ProbeTimeline> {
        self.join_threads();
        Arc::clone(&self.timeline)
    }

    fn join_threads(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A panic in the thread has already been printed, and shows as missing probes.
            let _ended = thread.join();
        }
    }
}

impl Drop for UdpProbe {
    fn drop(&mut self) {
        self.join_threads();
    }
}

fn send_probes(
    socket: &UdpSocket,
    mark: u64,
    interval: Duration,
    timeline: &ProbeTimeline,
    stop: &AtomicBool,
) {
    sys::set_realtime_priority();
    let clock = ClockId::CLOCK_MONOTONIC;
    let Ok(start) = clock_gettime(clock) else {
        return;
    };
    let mut due = Duration::from_nanos(timespec_to_nanos(start));
    while !stop.load(Ordering::Relaxed) {
        let Some(sequence) = timeline.record_sent(unix_nanos()) else {
            tracing::warn!("the UDP probe reached its maximum duration; stopping");
            return;
        };
        let words = [mark, sequence].map(u64::to_be_bytes);
        // A refused send (no route, a full queue) is a lost probe, and counted as one.
        let _unsent = socket.send(words.as_flattened());
        due += interval;
        // A late sender catches up, so that the average rate stays constant.
        let _interrupted = clock_nanosleep(
            clock,
            ClockNanosleepFlags::TIMER_ABSTIME,
            &TimeSpec::from(due),
        );
    }
}

fn receive_replies(socket: &UdpSocket, mark: u64, timeline: &ProbeTimeline, stop: &AtomicBool) {
    sys::set_realtime_priority();
    // After the stop, keep reading until one receive times out.
    loop {
        match receive_reply(socket, mark) {
            Ok(Some((sequence, at))) => timeline.record_reply(sequence, at),
            Ok(None) => timeline.record_corrupt_reply(),
            // A timeout, or an ICMP error for a probe, which then counts as lost.
            Err(_) if stop.load(Ordering::Relaxed) => return,
            Err(_) => {}
        }
    }
}

/// Receives one datagram, and returns its sequence number and arrival time, or `None` if it is not a reply to this
/// probe.
fn receive_reply(socket: &UdpSocket, mark: u64) -> io::Result<Option<(u64, u64)>> {
    let mut bytes = [0; PAYLOAD_BYTES + 1];
    let (length, at) = stamped::receive_with_timestamp(socket, &mut bytes)?;
    Ok(
        parse_sequence(bytes.get(..length).unwrap_or_default(), mark)
            .map(|sequence| (sequence, at)),
    )
}

/// The sequence number in a probe payload, or `None` if the payload does not start with the probe identifier `mark`.
pub(super) fn parse_sequence(bytes: &[u8], mark: u64) -> Option<u64> {
    let (first, rest) = bytes.split_first_chunk()?;
    let number = u64::from_be_bytes(rest.try_into().ok()?);
    (u64::from_be_bytes(*first) == mark).then_some(number)
}
