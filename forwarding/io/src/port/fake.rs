//! A port in memory, for tests of workers: frames go in and come out through a [`FakeWire`].

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use nix::sys::eventfd::{EfdFlags, EventFd};
use parking_lot::Mutex;
use types::MacAddr;

use super::{FlushReport, Offload, Port, RxBatch, TxQueue, VnetHeader};

/// The queue capacity in each direction. Further frames are dropped.
const QUEUE_CAPACITY: usize = 4096;

/// The test's end of a fake port. Its lock is acceptable because only tests use it.
#[derive(Clone)]
pub struct FakeWire {
    state: Arc<Mutex<WireState>>,
    /// Readable while frames are queued for the port, like a socket.
    readable: Arc<EventFd>,
}

#[derive(Default)]
struct WireState {
    towards_port: VecDeque<Vec<u8>>,
    from_port: VecDeque<Vec<u8>>,
    accepted_macs: Vec<MacAddr>,
}

impl FakeWire {
    /// Creates an empty wire.
    pub fn new() -> io::Result<Self> {
        let readable = EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC)?;
        Ok(Self {
            state: Arc::default(),
            readable: Arc::new(readable),
        })
    }

    /// Queues `frame` for the port to receive; `false` if the queue is full.
    pub fn send_to_port(&self, frame: Vec<u8>) -> bool {
        let mut ends = self.state.lock();
        let has_space = ends.towards_port.len() < QUEUE_CAPACITY;
        if has_space {
            ends.towards_port.push_back(frame);
            // Fails only when it is readable already.
            let _readable = self.readable.write(1);
        }
        has_space
    }

    /// Returns the frames that the port has sent since the last call.
    pub fn take_frames_sent_by_port(&self) -> Vec<Vec<u8>> {
        self.state.lock().from_port.drain(..).collect()
    }

    /// The MAC addresses added to the port's receive filter.
    pub fn accepted_macs(&self) -> Vec<MacAddr> {
        self.state.lock().accepted_macs.clone()
    }

    /// Creates a port connected to this wire.
    pub fn port(&self) -> FakePort {
        FakePort {
            wire: self.clone(),
            queue: TxQueue::default(),
        }
    }
}

/// The worker's end of a [`FakeWire`].
pub struct FakePort {
    wire: FakeWire,
    queue: TxQueue,
}

impl Port for FakePort {
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        batch.clear();
        let mut ends = self.wire.state.lock();
        while let Some(frame) = ends.towards_port.pop_front() {
            if !batch.push(&frame, Offload::None) {
                ends.towards_port.push_front(frame);
                return Ok(());
            }
        }
        // Fails only when nothing had been sent.
        let _empty = self.wire.readable.read();
        Ok(())
    }

    fn queue(&mut self, frame: &[u8], offload: Offload) {
        if self.queue.is_full_for(frame) {
            self.transmit();
        }
        self.queue.push(frame, offload);
    }

    fn flush(&mut self) -> FlushReport {
        self.transmit();
        self.queue.take_report()
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        all.push(self.wire.readable.as_fd());
    }

    fn accept_mac(&mut self, mac: MacAddr) -> io::Result<()> {
        self.wire.state.lock().accepted_macs.push(mac);
        Ok(())
    }
}

impl FakePort {
    fn transmit(&mut self) {
        let mut ends = self.wire.state.lock();
        let free = QUEUE_CAPACITY.saturating_sub(ends.from_port.len());
        let taken = self.queue.len().min(free);
        for frame in self.queue.frames(0).take(taken) {
            let bytes = frame.get(VnetHeader::LEN..).unwrap_or_default();
            ends.from_port.push_back(bytes.to_vec());
        }
        drop(ends);
        self.queue.record_sent(0, taken);
        self.queue.report.tx_queue_drops += self.queue.wire_counts(taken, usize::MAX).packets;
        self.queue.clear();
    }
}
