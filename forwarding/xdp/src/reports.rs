//! Reads the ring buffer through which the flows of new TCP connections report their segments.

use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicU64, Ordering};

use aya::Ebpf;
use aya::maps::{Map, MapData, RingBuf};
use types::{Endpoint, FlowKey, Protocol, TrafficCounts};

use crate::LoadError;
use crate::syscall::{create_ring_buffer, mmap_atomic_u64, set_inner_map};

const MAX_RINGS: u16 = 64;
const RING_BYTES: u32 = 256 << 10;
/// The size of the BPF `struct report` with the ring buffer's record header.
const RECORD_BYTES: u32 = 64;
const TARGET_FLAG_PASS_SYN_ACK: u32 = 1 << 31;

/// A TCP segment, or a GSO frame, that a reporting flow has forwarded.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SegmentReport {
    /// The flow key before translation.
    pub key: FlowKey,
    /// The FIN, SYN, RST and ACK bits of the TCP header.
    pub tcp_flags: u8,
    /// The packets and bytes on the wire, from the IP header on.
    pub volume: TrafficCounts,
}

/// Who forwards the SYN-ACK of a connection with reporting flows.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SynAckPath {
    /// The fast path forwards and reports it.
    FastPath,
    /// A session processor gets it, to clamp its MSS option.
    UserSpace,
}

/// The maps in which the programs find the ring buffers.
pub(crate) struct ReportRings {
    outer_map: OwnedFd,
    wakeup_flags: &'static [AtomicU64],
}

impl ReportRings {
    pub(crate) fn new(ebpf: &Ebpf) -> Result<Self, LoadError> {
        let map = |name| match ebpf.map(name) {
            Some(Map::Array(data) | Map::ArrayOfMaps(data)) => Ok(data.fd().as_fd()),
            _ => Err(LoadError::MissingFromObject(name)),
        };
        let outer_map = map("report_rings")?.try_clone_to_owned();
        let wakeup_flags = mmap_atomic_u64(map("report_wakeups")?, MAX_RINGS.into());
        Ok(Self {
            outer_map: outer_map.map_err(LoadError::Mmap)?,
            wakeup_flags: wakeup_flags.map_err(LoadError::Mmap)?,
        })
    }

    pub(crate) fn open(&self, index: usize) -> Result<ReportRing, LoadError> {
        let slot = self.wakeup_flags.get(index).zip(u32::try_from(index).ok());
        let (needs_wakeup, index) = slot.ok_or(LoadError::TableFull(MAX_RINGS, "ring buffers"))?;
        let map = create_ring_buffer("reports", RING_BYTES).map_err(LoadError::ReportRing)?;
        let ring: RingBuf<_> = Map::from_map_data(MapData::from_fd(map)?)?.try_into()?;
        set_inner_map(self.outer_map.as_fd(), index, Some(ring.as_fd()))
            .map_err(LoadError::ReportRing)?;
        Ok(ReportRing {
            ring,
            index,
            needs_wakeup,
        })
    }
}

/// One session processor's ring buffer. While it is full, the packets of its flows go to user space.
pub struct ReportRing {
    ring: RingBuf<MapData>,
    index: u32,
    needs_wakeup: &'static AtomicU64,
}

impl ReportRing {
    /// An upper bound on the number of unread reports.
    pub const CAPACITY: usize = (RING_BYTES / RECORD_BYTES) as usize;

    /// Takes the oldest report, without a system call.
    pub fn pop(&mut self) -> Option<SegmentReport> {
        SegmentReport::parse(&self.ring.next()?)
    }

    /// Sets whether a report wakes a thread that polls the descriptor. A wake-up costs the forwarding CPU an interrupt.
    pub fn set_wakeup(&self, is_enabled: bool) {
        // The test keeps the cache line shared between CPUs.
        if self.needs_wakeup.load(Ordering::Relaxed) != u64::from(is_enabled) {
            self.needs_wakeup.store(is_enabled.into(), Ordering::SeqCst);
        }
    }

    /// The value by which a flow refers to this ring.
    pub(crate) const fn target(&self, syn_ack: SynAckPath) -> u32 {
        match syn_ack {
            SynAckPath::FastPath => self.index,
            SynAckPath::UserSpace => self.index | TARGET_FLAG_PASS_SYN_ACK,
        }
    }
}

impl AsFd for ReportRing {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.ring.as_fd()
    }
}

impl SegmentReport {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (&[.., protocol, is_v6], rest) = bytes.split_first_chunk::<8>()?;
        let (ports, rest) = rest.split_first_chunk::<4>()?;
        let (addresses, rest) = rest.split_first_chunk::<32>()?;
        let [src_port, dst_port] = first_fields(ports)?.map(u16::from_be_bytes);
        let [src, dst] = if is_v6 == 0 {
            first_fields::<4, 2>(addresses)?.map(IpAddr::from)
        } else {
            first_fields::<16, 2>(addresses)?.map(IpAddr::from)
        };
        let [packets, bytes, tcp_flags] = first_fields(rest)?.map(u32::from_ne_bytes);
        Some(Self {
            key: FlowKey {
                src: Endpoint::new(src, src_port),
                dst: Endpoint::new(dst, dst_port),
                protocol: Protocol(protocol),
            },
            tcp_flags: tcp_flags.try_into().ok()?,
            volume: TrafficCounts {
                packets: packets.into(),
                bytes: bytes.into(),
            },
        })
    }
}

fn first_fields<const SIZE: usize, const COUNT: usize>(
    bytes: &[u8],
) -> Option<[[u8; SIZE]; COUNT]> {
    bytes.as_chunks().0.first_chunk().copied()
}
