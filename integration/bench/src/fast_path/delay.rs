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

use super::all;
use super::datagram::before_label;
use super::first_packets::{LENGTH, Opening};
use super::routers::Router;
use super::traffic::sender;
use crate::forwarding::{LAB_CORE, pin};
use lab::host::{Change, Host};
use lab::sandbox::Sandbox;
use lab::sys::{FrameSender, frame_receiver, run_first};
use lab::topology::pair_witness::SERVER;
use lab::traffic::{stamped, unix_nanos};

/// Of what the node can open.
const LOAD: f64 = 0.8;
/// Opened to learn how much that is, and as many again at its share.
const SESSIONS: u32 = 200_000;
/// The number of the first one of those.
const FIRST: u32 = 2 * SESSIONS;
/// One of so many is timed: a prime, so that each place in a batch has its turn.
const TIMED: u16 = 13;
/// For the node to be done with what came before.
const CALM: Duration = Duration::from_millis(1_500);
/// Of the load, what the generator has to reach.
const ENOUGH: f64 = 0.97;
/// For the node's other threads, again and again.
const BREATH: Duration = Duration::from_micros(100);
/// Room for what arrives while this thread sends.
const ROOM: usize = 128 << 20;
/// Another address for the sink's device: its kernel then drops datagrams at its door, instead of answering them.
const ASIDE: MacAddr = MacAddr([0x02, 0, 0, 0, 0xff, 0xff]);

/// What first packets met.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delays {
    /// Sessions a second that the node could open.
    pub(super) most: f64,
    /// First packets that were sent, and how many of them did not arrive.
    pub(super) sent: usize,
    pub(super) lost: usize,
    /// `None`: they never arrived.
    pub(super) median: Option<Duration>,
    pub(super) p99: Option<Duration>,
    /// Of those that were timed.
    pub(super) worst: Duration,
}

/// One node, measured.
pub(super) fn measure(clock: Clock, sandbox: &Sandbox) -> anyhow::Result<Delays> {
    let mut node = Opening::start(Router::TandemApart, clock, sandbox)?;
    node.network.sink.apply(&[Change::Mac("wan0", ASIDE)])?;
    node.running.part()?;
    let most = node.rate(SESSIONS, 1, clock)?;
    let frame = |session| node.offer.ends.datagram(session).frame(LENGTH);
    let frames: Vec<_> = (FIRST..FIRST + SESSIONS).map(frame).collect();
    std::thread::sleep(CALM);
    node.carousel.sample(TIMED.into())?;
    let before = node.carousel.total()?;
    let receiver = receiver(&node.network.sink)?;
    let sender = sender(&node.network.generator, "lan0")?;
    let sending = node.network.generator.thread("generator", move || {
        pin(LAB_CORE)?;
        run_first();
        pace(&sender, &frames, most * LOAD, clock)
    })?;
    let sent_at = sending.join().ok().context("the generator panicked")???;
    node.running.check()?;
    let paced = Paced {
        sent: sent_at.len(),
        arrived: usize::try_from(all(&node.carousel)? - before)?,
        delays: delays(&receiver, &sent_at),
    };
    paced.report(most)
}

/// Sends `rate` frames a second, each in its time; when each one left, in nanoseconds of Unix time.
fn pace(
    sender: &FrameSender,
    frames: &[Vec<u8>],
    rate: f64,
    clock: Clock,
) -> anyhow::Result<Vec<u64>> {
    let spacing = Duration::from_secs_f64(rate.recip()).as_nanos().max(1);
    let mut sent_at = Vec::with_capacity(frames.len());
    let begun = clock.now();
    while sent_at.len() < frames.len() {
        std::thread::sleep(BREATH);
        let due = usize::try_from((clock.now() - begun).as_nanos() / spacing)?;
        while let Some(batch @ [_, ..]) = frames.get(sent_at.len()..due.min(frames.len())) {
            let now = unix_nanos();
            sent_at.extend(std::iter::repeat_n(now, sender.send(batch)?));
        }
    }
    let reached = f64::from(u32::try_from(frames.len())?) / (clock.now() - begun).as_secs_f64();
    ensure!(
        reached >= ENOUGH * rate,
        "the generator sent {reached:.0} first packets a second instead of {rate:.0}: is this machine busy?"
    );
    Ok(sent_at)
}

/// How long the datagrams took that wait at `receiver`; the kernel has noted when each arrived.
fn delays(receiver: &Socket, sent_at: &[u64]) -> Vec<Duration> {
    let mut delays = Vec::new();
    let mut bytes = [0; 2048];
    while let Ok((length, at)) = stamped::receive(receiver, &mut bytes) {
        let number = bytes.get(..length).and_then(number);
        let left = number.and_then(|number| sent_at.get(number));
        delays.extend(left.map(|left| Duration::from_nanos(at.saturating_sub(*left))));
    }
    delays
}

/// What came of a load.
struct Paced {
    sent: usize,
    arrived: usize,
    /// Of one in [`TIMED`] of those that arrived.
    delays: Vec<Duration>,
}

impl Paced {
    /// Of datagrams that never arrived nobody knows how long they would have taken: they count as the slowest.
    fn report(mut self, most: f64) -> anyhow::Result<Delays> {
        self.delays.sort_unstable();
        let timed = self.sent / usize::from(TIMED);
        let of = |share: usize| self.delays.get(timed * share / 100).copied();
        Ok(Delays {
            most,
            sent: self.sent,
            lost: self.sent.saturating_sub(self.arrived),
            median: of(50),
            p99: of(99),
            worst: *self.delays.last().context("nothing arrived")?,
        })
    }
}

/// A socket that gets all that arrives at `wan0` of `host`.
fn receiver(host: &Host) -> anyhow::Result<Socket> {
    let open = || -> std::io::Result<Socket> {
        let socket = frame_receiver("wan0")?;
        setsockopt(&socket, sockopt::RcvBufForce, &ROOM)?;
        stamped::ask_for_stamps(&socket)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    host.run(open)?.context("the sink has no packet socket")
}

/// Which of the paced datagrams this is.
fn number(frame: &[u8]) -> Option<usize> {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return None;
    };
    if ip.protocol != Protocol::UDP || ip.dst != SERVER {
        return None;
    }
    let label = frame.get(before_label(ip.dst)..)?.first_chunk()?;
    usize::try_from(u32::from_be_bytes(*label).checked_sub(FIRST)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_never_arrived_was_the_slowest() {
        let millis = Duration::from_millis;
        let paced = |lost: usize| Paced {
            sent: 200 * 13,
            arrived: (200 - lost) * 13,
            delays: (0..200 - lost).map(|it| millis(it as u64)).rev().collect(),
        };
        let whole = paced(0).report(1.0).unwrap();
        assert_eq!(
            (whole.median, whole.p99, whole.worst),
            (Some(millis(100)), Some(millis(198)), millis(199))
        );
        let torn = paced(3).report(1.0).unwrap();
        assert_eq!((torn.lost, torn.p99, torn.worst), (39, None, millis(196)));
        assert!(paced(200).report(1.0).is_err());
    }
}
