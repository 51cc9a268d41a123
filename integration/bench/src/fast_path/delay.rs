//! Measures first-packet latency at 80% of the node's maximum session setup rate.
//!
//! ```text
//! core 0: one thread sends each datagram when it is due ──► lan0 [ session processor, core 1 ] wan0 ──► counted; some are timed
//! ```
//! The node's other threads share core 0; the sender has priority and sleeps between packets. The maximum rate is
//! measured with the XDP generator, since a packet socket hardly sends faster than a node opens sessions.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::sys::socket::{setsockopt, sockopt};
use runtime::Clock;
use socket2::Socket;
use types::{MacAddr, Protocol};
use wire::packet::{Frame, parse};

use super::datagram::payload_id_offset;
use super::final_received_count;
use super::first_packets::{FRAME_BYTES, SessionSetupRig};
use super::routers::RouterVariant;
use super::traffic::open_frame_sender;
use crate::forwarding::{GENERATOR_CORE, pin_to_core};
use lab::host::{Host, NetChange};
use lab::sandbox::Sandbox;
use lab::sys::{FrameSender, open_frame_receiver, set_realtime_priority};
use lab::topology::pair_witness::SERVER;
use lab::traffic::{stamped, unix_nanos};

/// The offered load, as a fraction of the node's maximum session setup rate.
const OFFERED_FRACTION_OF_MAX_RATE: f64 = 0.8;
/// Number of sessions opened to find the maximum setup rate, and again at the lower rate at which latency is measured.
const SESSIONS_PER_MEASUREMENT: u32 = 200_000;
/// The number of the first session that is opened at the fixed rate at which latency is measured.
const LATENCY_RUN_FIRST_SESSION: u32 = 2 * SESSIONS_PER_MEASUREMENT;
/// One in this many packets is timed. It is prime, so that every position in a batch is sampled.
const TIME_EVERY_NTH_PACKET: u16 = 13;
/// Time for the node to finish the work of measuring the maximum rate, before latency is measured.
const PAUSE_BEFORE_LATENCY_RUN: Duration = Duration::from_millis(1_500);
/// The fraction of the target rate that the generator must reach.
const MIN_FRACTION_OF_TARGET_SEND_RATE: f64 = 0.97;
/// The sender's sleep between batches, which lets the node's other threads run.
const SENDER_SLEEP: Duration = Duration::from_micros(100);
/// Size of the receive buffer, which holds all sampled frames until sending has ended.
const RECEIVE_BUFFER_BYTES: usize = 128 << 20;
/// A different MAC address for the sink's device, so that its kernel drops the datagrams on receipt instead of
/// answering them.
const SINK_MAC_TO_DISCARD_FRAMES: MacAddr = MacAddr([0x02, 0, 0, 0, 0xff, 0xff]);

/// The latency and loss of first packets.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstPacketLatency {
    /// The node's maximum setup rate, in sessions per second.
    pub(super) max_setups_per_second: f64,
    /// The number of first packets sent.
    pub(super) packets_sent: usize,
    pub(super) packets_lost: usize,
    /// The median latency; `None` if the median falls on a lost packet.
    pub(super) median: Option<Duration>,
    pub(super) p99: Option<Duration>,
    /// The highest latency among the timed packets.
    pub(super) worst: Duration,
}

/// Starts a node and measures its first-packet latency.
pub(super) fn measure_latency(
    clock: Clock,
    sandbox: &Sandbox,
) -> anyhow::Result<FirstPacketLatency> {
    let mut node = SessionSetupRig::start(RouterVariant::TandemDedicatedCore, clock, sandbox)?;
    node.network
        .traffic_sink
        .apply(&[NetChange::Mac("wan0", SINK_MAC_TO_DISCARD_FRAMES)])?;
    node.router.pin_session_processor()?;
    let max_rate = node.measure_setup_rate(SESSIONS_PER_MEASUREMENT, 1, clock)?;
    let frame = |session| {
        node.frame_source
            .endpoints
            .datagram(session)
            .to_frame(FRAME_BYTES)
    };
    let frames: Vec<_> = (LATENCY_RUN_FIRST_SESSION
        ..LATENCY_RUN_FIRST_SESSION + SESSIONS_PER_MEASUREMENT)
        .map(frame)
        .collect();
    std::thread::sleep(PAUSE_BEFORE_LATENCY_RUN);
    node.recirculator
        .start_passing_every_nth_packet(TIME_EVERY_NTH_PACKET.into())?;
    let before = node.recirculator.total_received()?;
    let receiver = open_wan_receiver(&node.network.traffic_sink)?;
    let sender = open_frame_sender(&node.network.traffic_generator, "lan0")?;
    let sending = node
        .network
        .traffic_generator
        .spawn_thread("generator", move || {
            pin_to_core(GENERATOR_CORE)?;
            set_realtime_priority();
            send_at_rate(
                &sender,
                &frames,
                max_rate * OFFERED_FRACTION_OF_MAX_RATE,
                clock,
            )
        })?;
    let sent_at = sending.join().ok().context("the generator panicked")???;
    node.router.check_running()?;
    let paced = FixedRateRun {
        packets_sent: sent_at.len(),
        arrived: usize::try_from(final_received_count(&node.recirculator)? - before)?,
        delays: read_latencies(&receiver, &sent_at),
    };
    paced.into_percentiles(max_rate)
}

/// Sends `frames` evenly spaced at `rate` per second. Returns the send time of each, in Unix nanoseconds.
fn send_at_rate(
    sender: &FrameSender,
    frames: &[Vec<u8>],
    rate: f64,
    clock: Clock,
) -> anyhow::Result<Vec<u64>> {
    let spacing = Duration::from_secs_f64(rate.recip()).as_nanos().max(1);
    let mut sent_at = Vec::with_capacity(frames.len());
    let started = clock.now();
    while sent_at.len() < frames.len() {
        std::thread::sleep(SENDER_SLEEP);
        let due = usize::try_from((clock.now() - started).as_nanos() / spacing)?;
        while let Some(batch @ [_, ..]) = frames.get(sent_at.len()..due.min(frames.len())) {
            let now = unix_nanos();
            sent_at.extend(std::iter::repeat_n(now, sender.send(batch)?));
        }
    }
    let reached = f64::from(u32::try_from(frames.len())?) / (clock.now() - started).as_secs_f64();
    ensure!(
        reached >= MIN_FRACTION_OF_TARGET_SEND_RATE * rate,
        "the generator sent {reached:.0} first packets a second instead of {rate:.0}: is this machine busy?"
    );
    Ok(sent_at)
}

/// The latencies of the datagrams queued at `receiver`, from the kernel's receive timestamps.
fn read_latencies(receiver: &Socket, sent_at: &[u64]) -> Vec<Duration> {
    let mut delays = Vec::new();
    let mut bytes = [0; 2048];
    while let Ok((length, at)) = stamped::receive_with_timestamp(receiver, &mut bytes) {
        let number = bytes.get(..length).and_then(fixed_rate_frame_index);
        let left = number.and_then(|number| sent_at.get(number));
        delays.extend(left.map(|left| Duration::from_nanos(at.saturating_sub(*left))));
    }
    delays
}

/// The raw results of a run at a fixed rate.
struct FixedRateRun {
    packets_sent: usize,
    arrived: usize,
    /// The latencies of one in [`TIME_EVERY_NTH_PACKET`] of the packets that arrived.
    delays: Vec<Duration>,
}

impl FixedRateRun {
    /// Computes the percentiles. Lost packets count as the slowest.
    fn into_percentiles(
        mut self,
        max_setups_per_second: f64,
    ) -> anyhow::Result<FirstPacketLatency> {
        self.delays.sort_unstable();
        let timed = self.packets_sent / usize::from(TIME_EVERY_NTH_PACKET);
        let of = |share: usize| self.delays.get(timed * share / 100).copied();
        Ok(FirstPacketLatency {
            max_setups_per_second,
            packets_sent: self.packets_sent,
            packets_lost: self.packets_sent.saturating_sub(self.arrived),
            median: of(50),
            p99: of(99),
            worst: *self.delays.last().context("nothing arrived")?,
        })
    }
}

/// Opens a socket that receives all frames arriving on `wan0` of `host`.
fn open_wan_receiver(host: &Host) -> anyhow::Result<Socket> {
    let open = || -> std::io::Result<Socket> {
        let socket = open_frame_receiver("wan0")?;
        setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES)?;
        stamped::enable_timestamps(&socket)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    host.run(open)?.context("the sink has no packet socket")
}

/// The index of `frame` among the datagrams sent at the fixed rate, if it is one of them.
fn fixed_rate_frame_index(frame: &[u8]) -> Option<usize> {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return None;
    };
    if ip.protocol != Protocol::UDP || ip.dst != SERVER {
        return None;
    }
    let label = frame.get(payload_id_offset(ip.dst)..)?.first_chunk()?;
    usize::try_from(u32::from_be_bytes(*label).checked_sub(LATENCY_RUN_FIRST_SESSION)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_packets_count_as_the_slowest_in_percentiles() {
        let millis = Duration::from_millis;
        let paced = |lost: usize| FixedRateRun {
            packets_sent: 200 * 13,
            arrived: (200 - lost) * 13,
            delays: (0..200 - lost).map(|it| millis(it as u64)).rev().collect(),
        };
        let whole = paced(0).into_percentiles(1.0).unwrap();
        assert_eq!(
            (whole.median, whole.p99, whole.worst),
            (Some(millis(100)), Some(millis(198)), millis(199))
        );
        let torn = paced(3).into_percentiles(1.0).unwrap();
        assert_eq!(
            (torn.packets_lost, torn.p99, torn.worst),
            (39, None, millis(196))
        );
        assert!(paced(200).into_percentiles(1.0).is_err());
    }
}
