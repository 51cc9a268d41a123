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
use crate::topology::{PairNetwork, Side};

/// Interval between socket reads. Waking for each frame would take CPU time from the routers under test.
const READ_INTERVAL: Duration = Duration::from_millis(1);
/// The size of the capture buffer, larger than any probe frame.
const CAPTURE_BUFFER_BYTES: usize = 128;
const UDP_HEADER_BYTES: usize = 8;
/// A datagram counts as lost in a router once this many later ones have entered.
const LOSS_DETECTION_WINDOW_DATAGRAMS: u64 = 2_000;

/// Counters over all captured probe requests and replies.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
pub struct CapturedDatagramCounts {
    /// Datagrams seen both entering and leaving a router.
    pub passed: u64,
    /// Datagrams that a router forwarded out of order, relative to the order in which they entered either router.
    pub reordered: u64,
    /// Datagrams seen entering a router but never leaving it.
    pub swallowed: u64,
}

impl CapturedDatagramCounts {
    /// The increase of the counters since the reading `earlier`.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self {
            passed: self.passed - earlier.passed,
            reordered: self.reordered - earlier.reordered,
            swallowed: self.swallowed - earlier.swallowed,
        }
    }
}

/// A packet capture at the routers' switch ports that counts forwarded, reordered and lost probe datagrams. Stops on
/// drop.
#[derive(Debug)]
pub struct RouterPortCapture {
    counts: Arc<Mutex<CapturedDatagramCounts>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NamespaceError>>>,
}

impl RouterPortCapture {
    /// Listens for the datagrams of `probe` at the LAN and WAN ports of both routers.
    pub fn start(network: &PairNetwork, probe: &UdpProbe) -> Result<Self, TrafficError> {
        let (switch, mark) = (network.switch.host(), probe.payload_id());
        let open = || -> io::Result<_> {
            let mut ports = BTreeMap::new();
            for side in Side::BOTH {
                let node = network.node(side);
                for (port, is_lan) in [(&node.lan, true), (&node.wan, false)] {
                    ports.insert(if_nametoindex(port.name())? as usize, (side, is_lan));
                }
            }
            Ok((open_capture_socket(mark)?, ports))
        };
        let (socket, ports) = switch.run(open)?.map_err(socket_error("packet socket"))?;
        let (counts, stop) = (
            Arc::<Mutex<CapturedDatagramCounts>>::default(),
            Arc::<AtomicBool>::default(),
        );
        let (sum, flag) = (Arc::clone(&counts), Arc::clone(&stop));
        let thread = switch.spawn_thread("tap", move || {
            sys::set_realtime_priority();
            let (mut frame, mut tracker) =
                ([0; CAPTURE_BUFFER_BYTES], InTransitDatagrams::default());
            while !flag.load(Ordering::Relaxed) {
                while let Ok((length, Some(at))) =
                    recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut frame)
                {
                    let number = frame
                        .get(..length)
                        .and_then(|frame| probe_sequence(frame, mark));
                    let Some((number, &(side, is_lan))) = number.zip(ports.get(&at.ifindex()))
                    else {
                        continue;
                    };
                    // Frames that the switch sends enter a router. Requests enter from the LAN and leave to the WAN.
                    if at.pkttype() == libc::PACKET_OUTGOING {
                        tracker.record_ingress((side.member_id(), is_lan), number);
                    } else {
                        tracker.record_egress((side.member_id(), !is_lan), number);
                    }
                }
                *sum.lock() = tracker.counts;
                std::thread::sleep(READ_INTERVAL);
            }
        })?;
        Ok(Self {
            counts,
            stop,
            thread: Some(thread),
        })
    }

    /// The current counters of the capture.
    pub fn counts(&self) -> CapturedDatagramCounts {
        *self.counts.lock()
    }
}

impl Drop for RouterPortCapture {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // A panic in the thread has already been printed, and shows as uncounted datagrams.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// Opens one packet socket for all devices, so that frames arrive in a single order. A BPF filter keeps IPv4 and IPv6
/// probes that carry the last four bytes of `mark`.
fn open_capture_socket(mark: u64) -> io::Result<Socket> {
    const BPF_LOAD_WORD: u16 = 0x20;
    const BPF_JUMP_IF_EQUAL: u16 = 0x15;
    const BPF_RETURN: u16 = 0x06;
    let [.., a, b, c, d] = mark.to_be_bytes();
    let mark = u32::from_be_bytes([a, b, c, d]);
    let every = u16::try_from(libc::ETH_P_ALL).map_err(io::Error::other)?;
    let every = i32::from(every.to_be()).into();
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(every))?;
    socket.attach_filter(&[
        SockFilter::new(BPF_LOAD_WORD, 0, 0, 14 + 20 + 8 + 4),
        SockFilter::new(BPF_JUMP_IF_EQUAL, 2, 0, mark),
        SockFilter::new(BPF_LOAD_WORD, 0, 0, 14 + 40 + 8 + 4),
        SockFilter::new(BPF_JUMP_IF_EQUAL, 0, 1, mark),
        SockFilter::new(BPF_RETURN, 0, 0, u32::MAX),
        SockFilter::new(BPF_RETURN, 0, 0, 0),
    ])?;
    socket.set_nonblocking(true)?;
    sys::enlarge_receive_buffer(&socket)?;
    Ok(socket)
}

fn probe_sequence(frame: &[u8], mark: u64) -> Option<u64> {
    let Ok(Frame::Ip(packet)) = parse(frame) else {
        return None;
    };
    udp_probe::parse_sequence(packet.l4(frame).get(UDP_HEADER_BYTES..)?, mark)
}

/// One direction through one router: the router's number, and true for requests or false for replies.
type RouterAndDirection = (u8, bool);

#[derive(Debug, Default)]
struct InTransitDatagrams {
    /// Datagrams currently inside a router, by sequence number, each with its position in the order of entry.
    in_transit: BTreeMap<(u64, RouterAndDirection), u64>,
    entered_count: u64,
    /// The highest position in entry order among the datagrams that have left either router, for requests (true) and
    /// replies (false).
    highest_departed: BTreeMap<bool, u64>,
    counts: CapturedDatagramCounts,
}

impl InTransitDatagrams {
    fn record_ingress(&mut self, direction: RouterAndDirection, number: u64) {
        self.entered_count += 1;
        self.in_transit
            .insert((number, direction), self.entered_count);
        while let Some(oldest) = self.in_transit.first_entry()
            && oldest.key().0 + LOSS_DETECTION_WINDOW_DATAGRAMS < number
        {
            oldest.remove();
            self.counts.swallowed += 1;
        }
    }

    fn record_egress(&mut self, direction: RouterAndDirection, number: u64) {
        let Some(position) = self.in_transit.remove(&(number, direction)) else {
            return;
        };
        let latest = self.highest_departed.entry(direction.1).or_default();
        self.counts.passed += 1;
        self.counts.reordered += u64::from(position < *latest);
        *latest = position.max(*latest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIA_OLD_ACTIVE: RouterAndDirection = (1, true);
    const VIA_NEW_ACTIVE: RouterAndDirection = (2, true);

    fn passed_reordered_lost_counts(
        entered: &[(RouterAndDirection, u64)],
        left: &[(RouterAndDirection, u64)],
    ) -> [u64; 3] {
        let mut tracker = InTransitDatagrams::default();
        for (direction, number) in entered {
            tracker.record_ingress(*direction, *number);
        }
        for (direction, number) in left {
            tracker.record_egress(*direction, *number);
        }
        tracker.record_ingress(VIA_NEW_ACTIVE, 10 + LOSS_DETECTION_WINDOW_DATAGRAMS);
        let seen = tracker.counts;
        [seen.passed, seen.reordered, seen.swallowed]
    }

    #[test]
    fn reordering_is_counted_relative_to_the_order_of_entry() {
        let (sorted, swapped) = (
            [(VIA_OLD_ACTIVE, 1), (VIA_OLD_ACTIVE, 2)],
            [(VIA_OLD_ACTIVE, 2), (VIA_OLD_ACTIVE, 1)],
        );
        assert_eq!(passed_reordered_lost_counts(&sorted, &swapped), [2, 1, 0]);
        assert_eq!(passed_reordered_lost_counts(&swapped, &swapped), [2, 0, 0]);
    }

    #[test]
    fn reordering_across_the_two_routers_is_counted() {
        assert_eq!(
            passed_reordered_lost_counts(
                &[(VIA_OLD_ACTIVE, 1), (VIA_NEW_ACTIVE, 2)],
                &[(VIA_NEW_ACTIVE, 2), (VIA_OLD_ACTIVE, 1)]
            ),
            [2, 1, 0]
        );
    }

    #[test]
    fn datagram_that_never_leaves_a_router_counts_as_lost() {
        assert_eq!(
            passed_reordered_lost_counts(
                &[(VIA_OLD_ACTIVE, 1), (VIA_OLD_ACTIVE, 2)],
                &[(VIA_OLD_ACTIVE, 2)]
            ),
            [1, 0, 1]
        );
    }
}
