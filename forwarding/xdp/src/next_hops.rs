//! The next-hop map, which the programs read for each packet.
//!
//! A neighbour keeps its slot while flows use it, so a MAC address change takes one write.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU32, Ordering};

use types::MacAddr;

use crate::device::InterfaceSlot;
use crate::layout::{MAX_NEXT_HOPS, NEXT_HOP_U32_COUNT as WORDS, PlainData, RawNextHop, digest};
use crate::syscall::mmap_atomic_u32;

const USED_FLAG_WORD_INDEX: usize = WORDS - 1;

/// The index of a neighbour's entry in the next-hop map.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct NextHopSlot(pub(crate) u16);

impl NextHopSlot {
    /// Iterates over all slots of the map.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..MAX_NEXT_HOPS).map(Self)
    }
}

/// The egress interface, MAC addresses and MTU for frames to a neighbour.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NextHop {
    /// The egress interface.
    pub egress: InterfaceSlot,
    /// Native XDP redirects to this next hop only on CPUs below this number. On the others, TC forwards.
    pub xdp_redirect_cpu_limit: u16,
    /// The neighbour's MAC address.
    pub dst_mac: MacAddr,
    /// The source MAC address: the virtual one, if the interface has one.
    pub src_mac: MacAddr,
    /// The device's MAC address, which is the source while this node is not active for the interface. With `None`, the session
    /// processors get the frames then.
    pub device_mac: Option<MacAddr>,
    /// The egress MTU.
    pub mtu: u16,
    /// Whether the next hop leads to an SVR waypoint, in which case no segment of a GSO frame may resemble metadata.
    pub is_to_svr_peer: bool,
}

/// The memory-mapped next-hop table. Its owner must ensure that there is only one writer at a time.
#[derive(Debug)]
pub struct NextHopTable(&'static [AtomicU32]);

impl NextHopTable {
    pub(crate) fn from_map(map: BorrowedFd<'_>) -> io::Result<Self> {
        mmap_atomic_u32(map, usize::from(MAX_NEXT_HOPS) * WORDS).map(Self)
    }

    /// Writes a slot. With `None`, and during the write, its packets go to the session processors.
    pub fn set(&mut self, slot: NextHopSlot, next_hop: Option<NextHop>) {
        let Some([words @ .., check, _used]) = self.entry(slot) else {
            return;
        };
        let raw = next_hop.map_or_default(encode_next_hop);
        for (word, value) in words.iter().zip(raw.bytes().as_chunks().0) {
            word.store(u32::from_ne_bytes(*value), Ordering::Relaxed);
        }
        check.store((digest(0, raw.bytes()) >> 32) as u32, Ordering::Release);
    }

    /// Whether the fast path has forwarded packets to this next hop since the last call.
    pub fn take_used_flag(&self, slot: NextHopSlot) -> bool {
        let used = self.entry(slot).and_then(|it| it.get(USED_FLAG_WORD_INDEX));
        used.is_some_and(|used| {
            used.load(Ordering::Relaxed) != 0 && used.swap(0, Ordering::Relaxed) != 0
        })
    }

    fn entry(&self, slot: NextHopSlot) -> Option<&'static [AtomicU32]> {
        let start = usize::from(slot.0) * WORDS;
        self.0.get(start..start + WORDS)
    }
}

fn encode_next_hop(next_hop: NextHop) -> RawNextHop {
    RawNextHop {
        ifindex: next_hop.egress.ifindex,
        mtu: next_hop.mtu,
        macs: [
            next_hop.dst_mac.0,
            next_hop.src_mac.0,
            next_hop.device_mac.unwrap_or(MacAddr::BROADCAST).0,
        ],
        egress_slot: next_hop.egress.slot,
        vlan: next_hop.egress.vlan.0,
        xdp_redirect_cpu_limit: next_hop.xdp_redirect_cpu_limit,
        is_to_svr_peer: next_hop.is_to_svr_peer.into(),
        is_pppoe: next_hop.egress.is_pppoe.into(),
    }
}
