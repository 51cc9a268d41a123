//! Captures probe datagrams at the routers' switch ports to measure loss and reordering inside the routers.
//!
//! ```text
//!   switch ──► entered ──► router ──► left ──► switch
//! ```
//! The probe itself measures socket to socket. Lab hosts and switches forward a frame on whichever core received it and
//! reorder dozens per second; only this capture separates that from reordering by a router.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::net::if_::if_nametoindex;
use nix::sys::socket::{LinkAddr, recvfrom};
use parking_lot::Mutex;
use serde::Serialize;
use socket2::{Domain, SockFilter, Socket, Type};
use wire::packet::{Frame, parse};

use super::{TrafficError, UdpProbe, socket_error, udp_probe};
use crate::netns::NamespaceError;
use crate::sys;
use crate::topology::{PairWitness, Side};

/// Between two readings. Waking for each frame would take from the routers what is measured.
const REST: Duration = Duration::from_millis(1);
/// Longer than a probe's frame.
const LENGTH: usize = 128;
const UDP_HEADER: usize = 8;
/// A datagram that so many later ones have passed is not going to leave.
const TIMEOUT: u64 = 2_000;

/// Counters over all captured probe requests and replies.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
pub struct TapCounts {
    /// Seen on their way into a router, and out of it.
    pub passed: u64,
    /// Those of them that left behind one that had entered later, the same router or the other one.
    pub reordered: u64,
    /// Seen on their way in only.
    pub swallowed: u64,
}

impl TapCounts {
    /// What has been added to `earlier`.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self {
            passed: self.passed - earlier.passed,
            reordered: self.reordered - earlier.reordered,
            swallowed: self.swallowed - earlier.swallowed,
        }
    }
}

/// A running capture that stops on drop.
#[derive(Debug)]
pub struct Tap {
    passage: Arc<Mutex<TapCounts>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NamespaceError>>>,
}

impl Tap {
    /// Listens for the datagrams of `probe` at the LAN and WAN ports of both routers.
    pub fn start(network: &PairWitness, probe: &UdpProbe) -> Result<Self, TrafficError> {
        let (switch, mark) = (network.switch.host(), probe.mark());
        let open = || -> io::Result<_> {
            let mut ports = BTreeMap::new();
            for side in Side::BOTH {
                let node = network.node(side);
                for (port, is_lan) in [(&node.lan, true), (&node.wan, false)] {
                    ports.insert(if_nametoindex(port.name())? as usize, (side, is_lan));
                }
            }
            Ok((listen(mark)?, ports))
        };
        let (socket, ports) = switch.run(open)?.map_err(socket_error("packet socket"))?;
        let (passage, stop) = (
            Arc::<Mutex<TapCounts>>::default(),
            Arc::<AtomicBool>::default(),
        );
        let (sum, flag) = (Arc::clone(&passage), Arc::clone(&stop));
        let thread = switch.thread("tap", move || {
            sys::run_first();
            let (mut frame, mut ledger) = ([0; LENGTH], Ledger::default());
            while !flag.load(Ordering::Relaxed) {
                while let Ok((length, Some(at))) =
                    recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut frame)
                {
                    let number = frame.get(..length).and_then(|frame| number(frame, mark));
                    let Some((number, &(side, is_lan))) = number.zip(ports.get(&at.ifindex()))
                    else {
                        continue;
                    };
                    // What the switch sends, a router gets; questions enter from the LAN and leave to the WAN.
                    if at.pkttype() == libc::PACKET_OUTGOING {
                        ledger.enter((side.number(), is_lan), number);
                    } else {
                        ledger.leave((side.number(), !is_lan), number);
                    }
                }
                *sum.lock() = ledger.passage;
                std::thread::sleep(REST);
            }
        })?;
        Ok(Self {
            passage,
            stop,
            thread: Some(thread),
        })
    }

    /// What it has seen so far.
    pub fn passage(&self) -> TapCounts {
        *self.passage.lock()
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // A panic there has been printed, and shows as datagrams that nobody has seen.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// One socket for all devices, so that it has all frames in one order. The kernel keeps those with the mark's last four bytes
/// where an IPv4 or an IPv6 probe has them.
fn listen(mark: u64) -> io::Result<Socket> {
    const LOAD: u16 = 0x20;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    let [.., a, b, c, d] = mark.to_be_bytes();
    let mark = u32::from_be_bytes([a, b, c, d]);
    let every = u16::try_from(libc::ETH_P_ALL).map_err(io::Error::other)?;
    let every = i32::from(every.to_be()).into();
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(every))?;
    socket.attach_filter(&[
        SockFilter::new(LOAD, 0, 0, 14 + 20 + 8 + 4),
        SockFilter::new(JUMP_IF_EQUAL, 2, 0, mark),
        SockFilter::new(LOAD, 0, 0, 14 + 40 + 8 + 4),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, mark),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ])?;
    socket.set_nonblocking(true)?;
    sys::make_room(&socket)?;
    Ok(socket)
}

fn number(frame: &[u8], mark: u64) -> Option<u64> {
    let Ok(Frame::Ip(packet)) = parse(frame) else {
        return None;
    };
    udp_probe::parse(packet.l4(frame).get(UDP_HEADER..)?, mark)
}

/// One way through one router: its number, and whether the way is that of questions.
type Lane = (u8, bool);

#[derive(Debug, Default)]
struct Ledger {
    /// Datagrams that are in a router, by their number, each with its turn among all that have entered one.
    inside: BTreeMap<(u64, Lane), u64>,
    turns: u64,
    /// The latest turn that has left either router, for questions and for answers.
    latest: BTreeMap<bool, u64>,
    passage: TapCounts,
}

impl Ledger {
    fn enter(&mut self, lane: Lane, number: u64) {
        self.turns += 1;
        self.inside.insert((number, lane), self.turns);
        while let Some(oldest) = self.inside.first_entry()
            && oldest.key().0 + TIMEOUT < number
        {
            oldest.remove();
            self.passage.swallowed += 1;
        }
    }

    fn leave(&mut self, lane: Lane, number: u64) {
        let Some(turn) = self.inside.remove(&(number, lane)) else {
            return;
        };
        let latest = self.latest.entry(lane.1).or_default();
        self.passage.passed += 1;
        self.passage.reordered += u64::from(turn < *latest);
        *latest = turn.max(*latest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Lane = (1, true);
    const NEW: Lane = (2, true);

    fn after(entered: &[(Lane, u64)], left: &[(Lane, u64)]) -> [u64; 3] {
        let mut ledger = Ledger::default();
        for (lane, number) in entered {
            ledger.enter(*lane, *number);
        }
        for (lane, number) in left {
            ledger.leave(*lane, *number);
        }
        ledger.enter(NEW, 10 + TIMEOUT);
        let seen = ledger.passage;
        [seen.passed, seen.reordered, seen.swallowed]
    }

    #[test]
    fn a_router_answers_for_the_order_in_which_it_was_given_datagrams() {
        let (sorted, swapped) = ([(OLD, 1), (OLD, 2)], [(OLD, 2), (OLD, 1)]);
        assert_eq!(after(&sorted, &swapped), [2, 1, 0]);
        assert_eq!(after(&swapped, &swapped), [2, 0, 0]);
    }

    #[test]
    fn what_waits_in_the_old_router_can_be_overtaken_in_the_new_one() {
        assert_eq!(
            after(&[(OLD, 1), (NEW, 2)], &[(NEW, 2), (OLD, 1)]),
            [2, 1, 0]
        );
    }

    #[test]
    fn what_never_leaves_was_swallowed() {
        assert_eq!(after(&[(OLD, 1), (OLD, 2)], &[(OLD, 2)]), [1, 0, 1]);
    }
}
