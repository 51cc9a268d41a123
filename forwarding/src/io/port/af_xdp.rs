//! A port that receives through `AF_XDP` and wraps a packet socket port.
//!
//! The XDP program redirects frames that it does not forward to the worker, bypassing the network
//! stack. The wrapped port receives ARP, fragments and locally sent frames with pending offloads,
//! and transmits all frames.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use types::MacAddr;
use xdp::Receiver;

use super::{Fanout, Flushed, Offload, Port, RxBatch};

/// A port with one `AF_XDP` socket for each receive queue assigned to this worker.
pub(crate) struct AfXdpPort {
    behind: Box<dyn Port>,
    receivers: Vec<Receiver>,
    /// Who is asked first, the port behind as the last.
    turn: usize,
}

impl AfXdpPort {
    pub(crate) const fn new(behind: Box<dyn Port>, receivers: Vec<Receiver>) -> Self {
        Self {
            behind,
            receivers,
            turn: 0,
        }
    }
}

impl Port for AfXdpPort {
    /// In turns, so that no queue keeps another one waiting.
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        let sources = self.receivers.len() + 1;
        for _ in 0..sources {
            let turn = self.turn;
            self.turn = (turn + 1) % sources;
            match self.receivers.get_mut(turn) {
                Some(receiver) => {
                    batch.clear();
                    let waited = receiver.receive(|frame| batch.push(frame, Offload::None));
                    batch.set_waited(waited);
                }
                None => self.behind.receive(batch)?,
            }
            if !batch.is_empty() {
                break;
            }
        }
        Ok(())
    }

    fn queue(&mut self, frame: &[u8], offload: Offload) {
        self.behind.queue(frame, offload);
    }

    fn flush(&mut self) -> Flushed {
        self.behind.flush()
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        all.extend(self.receivers.iter().map(AsFd::as_fd));
        self.behind.poll_fds(all);
    }

    fn accept(&mut self, mac: MacAddr) -> io::Result<()> {
        self.behind.accept(mac)
    }

    fn accept_tagged(&mut self) -> io::Result<()> {
        self.behind.accept_tagged()
    }

    fn missed(&mut self) -> u64 {
        let receivers = self.receivers.iter_mut();
        receivers.map(Receiver::missed).sum::<u64>() + self.behind.missed()
    }

    fn join(&mut self, fanout: Fanout) -> io::Result<()> {
        self.behind.join(fanout)
    }

    fn take_at_driver(&mut self, receivers: Vec<Receiver>) -> Vec<Receiver> {
        self.turn = 0;
        std::mem::replace(&mut self.receivers, receivers)
    }
}
