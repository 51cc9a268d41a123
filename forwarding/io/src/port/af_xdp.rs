//! A port that receives through `AF_XDP` and wraps a packet socket port.
//!
//! The XDP program redirects frames that it does not forward to the worker, bypassing the network
//! stack. The wrapped port receives ARP, fragments and locally sent frames with pending offloads,
//! and transmits all frames.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use types::MacAddr;
use types::shaping::QueueMark;
use xdp::Receiver;

use super::{Fanout, FlushReport, Offload, Port, RxBatch};

/// A port with one `AF_XDP` socket for each receive queue assigned to this worker.
pub struct AfXdpPort {
    inner: Box<dyn Port>,
    receivers: Vec<Receiver>,
    /// The index of the `AF_XDP` socket to read next. The index after the last one stands for the wrapped port.
    next_source: usize,
}

impl AfXdpPort {
    /// Adds `receivers` to the port `inner`, which still sends all frames.
    pub const fn new(inner: Box<dyn Port>, receivers: Vec<Receiver>) -> Self {
        Self {
            inner,
            receivers,
            next_source: 0,
        }
    }
}

impl Port for AfXdpPort {
    /// Reads the `AF_XDP` sockets and the wrapped port round-robin, so that no queue starves another.
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        let sources = self.receivers.len() + 1;
        for _ in 0..sources {
            let source = self.next_source;
            self.next_source = (source + 1) % sources;
            match self.receivers.get_mut(source) {
                Some(receiver) => {
                    batch.clear();
                    let waited = receiver.receive(|frame| batch.push(frame, Offload::None));
                    batch.set_queue_delay(waited);
                }
                None => self.inner.receive(batch)?,
            }
            if !batch.is_empty() {
                break;
            }
        }
        Ok(())
    }

    fn queue(&mut self, frame: &[u8], offload: Offload) {
        self.inner.queue(frame, offload);
    }

    fn set_mark(&mut self, mark: QueueMark) {
        self.inner.set_mark(mark);
    }

    fn flush(&mut self) -> FlushReport {
        self.inner.flush()
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        all.extend(self.receivers.iter().map(AsFd::as_fd));
        self.inner.poll_fds(all);
    }

    fn accept_mac(&mut self, mac: MacAddr) -> io::Result<()> {
        self.inner.accept_mac(mac)
    }

    fn accept_vlan_tagged_frames(&mut self) -> io::Result<()> {
        self.inner.accept_vlan_tagged_frames()
    }

    fn take_kernel_drops(&mut self) -> u64 {
        let receivers = self.receivers.iter_mut();
        receivers.map(Receiver::take_kernel_drop_count).sum::<u64>()
            + self.inner.take_kernel_drops()
    }

    fn join_fanout(&mut self, fanout: Fanout) -> io::Result<()> {
        self.inner.join_fanout(fanout)
    }

    fn replace_af_xdp_receivers(&mut self, receivers: Vec<Receiver>) -> Vec<Receiver> {
        self.next_source = 0;
        std::mem::replace(&mut self.receivers, receivers)
    }
}
