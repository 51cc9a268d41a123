//! Frame I/O. A port is one worker's access to one device.
//!
//! A worker reuses one [`RxBatch`] for all ports and copies outgoing frames into the egress port's
//! [`TxQueue`]. Packets therefore need no allocation, and a batch shares one system call. The
//! implementations are a raw socket, pnet's channel, `AF_XDP` in front of either, and a fake for
//! tests.

mod af_xdp;
mod batch;
mod fake;
mod no_port;
mod packet_socket;
mod pnet_port;
mod raw_socket;
mod tagger;
mod untagged;
mod vnet;

use std::io;
use std::os::fd::BorrowedFd;

use types::MacAddr;
use xdp::Receiver;

pub use crate::model::plan::PortKind;
pub(crate) use af_xdp::AfXdpPort;
pub use batch::{RxBatch, TxQueue};
pub use fake::{FakePort, FakeWire};
pub(crate) use no_port::NoPort;
pub use packet_socket::Fanout;
pub use pnet_port::PnetPort;
pub use raw_socket::RawSocket;
pub(crate) use tagger::Tagger;
pub use vnet::{Segments, VnetHeader};

/// Frames handled between two looks at commands, timers and the gate.
pub const BATCH: usize = 64;

/// What the sending kernel left to the network card, and so to us.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Offload {
    /// Nothing: the frame is as it would be on a wire.
    #[default]
    None,
    /// The transport checksum covers the pseudo-header only.
    ChecksumMissing,
    /// One frame stands for several TCP segments or UDP datagrams of at most this size.
    Segments(Segments),
}

/// What became of the frames of one flush.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Flushed {
    /// Frames the device took.
    pub packets: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Frames the transmit queue refused.
    pub refused: u64,
    /// Frames for a device that is down.
    pub down: u64,
}

/// A device's frames, in and out.
pub trait Port: Send {
    /// Replaces the content of `batch` by frames that wait; an empty batch means that none does.
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()>;

    /// Takes a copy of `frame` for the next flush. Flushes by itself when its queue is full.
    fn queue(&mut self, frame: &[u8], offload: Offload);

    /// Hands everything queued to the device and says what became of it since the last call.
    fn flush(&mut self) -> Flushed;

    /// Adds the descriptors that become readable when frames wait.
    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>);

    /// Makes the device accept frames for `mac`, a virtual router's or a group's address.
    fn accept(&mut self, mac: MacAddr) -> io::Result<()>;

    /// Makes the port receive tagged frames too.
    fn accept_tagged(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Frames the kernel threw away since the last call, because nobody had fetched them.
    fn missed(&mut self) -> u64;

    /// From now on the kernel spreads the device's frames over all members of `fanout`; what has no socket is shared
    /// anyway.
    fn join(&mut self, _fanout: Fanout) -> io::Result<()> {
        Ok(())
    }

    /// From now on these take frames at the driver. Returns those that did so before, or these where there is no such way.
    fn take_at_driver(&mut self, receivers: Vec<Receiver>) -> Vec<Receiver> {
        receivers
    }
}
