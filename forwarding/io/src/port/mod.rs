//! Frame I/O. A port is one worker's access to one device.
//!
//! A worker reuses one [`RxBatch`] for all ports and copies outgoing frames into the egress port's
//! [`TxQueue`]. Packets therefore need no allocation, and a batch shares one system call. The
//! implementations are a raw socket, pnet's channel, `AF_XDP` in front of either, and a fake for
//! tests.

mod af_xdp;
mod batch;
mod fake;
mod merge;
mod no_port;
mod packet_socket;
mod pnet_port;
mod raw_socket;
mod tagger;
mod untagged;
mod vnet;

use std::io;
use std::os::fd::BorrowedFd;

use types::shaping::QueueMark;
use types::{MacAddr, TrafficCounts};
use xdp::Receiver;

pub use af_xdp::AfXdpPort;
pub use batch::{RxBatch, TxQueue};
pub use fake::{FakePort, FakeWire};
pub use merge::{MergeableSegment, TcpSegmentMerger};
pub use no_port::DiscardingPort;
pub use packet_socket::Fanout;
pub use pnet_port::PnetPort;
pub use raw_socket::RawSocket;
pub use tagger::VlanTagger;
pub use vnet::{GsoParameters, VnetHeader};

/// The maximum number of frames that a worker processes before it checks its commands, its timers and whether this node
/// is still active.
pub const BATCH_SIZE: usize = 64;

/// The offload work (checksum or segmentation) that is still pending for a frame.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Offload {
    /// No work is pending: the frame is in wire format.
    #[default]
    None,
    /// The transport checksum covers the pseudo-header only.
    ChecksumMissing,
    /// One frame stands for several TCP segments or UDP datagrams of at most this size.
    Segments(GsoParameters),
}

impl Offload {
    /// The number of packets into which `frame` is segmented on the wire, and their total bytes, including Ethernet
    /// headers.
    #[inline]
    pub fn wire_counts(self, frame: &[u8]) -> TrafficCounts {
        match self {
            Self::None | Self::ChecksumMissing => TrafficCounts::single_packet(frame.len()),
            Self::Segments(segments) => segments.wire_counts(frame),
        }
    }
}

/// The transmit results of a flush. A merged frame counts as the packets on the wire.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct FlushReport {
    /// Packets that the device accepted.
    pub packets: u64,
    /// Bytes that the device accepted.
    pub bytes: u64,
    /// Packets that the transmit queue refused.
    pub tx_queue_drops: u64,
    /// Packets dropped because the device is down.
    pub device_down_drops: u64,
}

impl FlushReport {
    /// Adds the counts of `other`.
    #[inline]
    pub const fn add(&mut self, other: Self) {
        self.packets += other.packets;
        self.bytes += other.bytes;
        self.tx_queue_drops += other.tx_queue_drops;
        self.device_down_drops += other.device_down_drops;
    }
}

/// Receives and sends the frames of one device.
pub trait Port: Send {
    /// Replaces the content of `batch` with pending frames. The batch is empty if none are pending.
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()>;

    /// Queues a copy of `frame` for the next flush. Flushes first if the queue is full.
    fn queue(&mut self, frame: &[u8], offload: Offload);

    /// Sets the mark of the frames that are queued from now on. A port without a socket ignores it.
    fn set_mark(&mut self, _mark: QueueMark) {}

    /// Sends all queued frames, and returns the transmit results since the last call.
    fn flush(&mut self) -> FlushReport;

    /// Appends the descriptors that become readable when frames are pending.
    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>);

    /// Makes the device accept frames for `mac`, a virtual router's or a group's address.
    fn accept_mac(&mut self, mac: MacAddr) -> io::Result<()>;

    /// Makes the port receive tagged frames too.
    fn accept_vlan_tagged_frames(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// The number of frames that the kernel dropped since the last call because the receive buffer was full.
    fn take_kernel_drops(&mut self) -> u64 {
        0
    }

    /// Joins the `fanout` group, over whose members the kernel spreads the device's frames. Does nothing for a port
    /// without a socket.
    fn join_fanout(&mut self, _fanout: Fanout) -> io::Result<()> {
        Ok(())
    }

    /// Replaces the port's `AF_XDP` sockets and returns the old ones. A port without `AF_XDP` support returns
    /// `receivers` unused.
    fn replace_af_xdp_receivers(&mut self, receivers: Vec<Receiver>) -> Vec<Receiver> {
        receivers
    }
}

/// The frame I/O implementation of a node.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum PortKind {
    /// `AF_PACKET` with `recvmmsg` and `sendmmsg`.
    #[default]
    Raw,
    /// pnet's data link channel over an `AF_PACKET` socket, with one system call per frame.
    Pnet,
}

impl PortKind {
    /// The name used in the configuration and in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Pnet => "pnet",
        }
    }
}
