//! The default port: a packet socket with a transmit queue.

use std::io;
use std::mem;
use std::os::fd::{AsFd as _, BorrowedFd};

use types::MacAddr;
use types::shaping::QueueMark;

use super::packet_socket::{Fanout, PacketSocket, is_device_down};
use super::{FlushReport, Offload, Port, RxBatch, TxQueue};

/// `TC_PRIO_INTERACTIVE`. It selects the first band of `pfifo_fast` and `fq`. The default `fq_codel` takes it as the number
/// of a flow queue, which is then another than the heartbeat thread's.
const CONTROL_PRIORITY: i32 = 6;

/// A port that sends and receives batches of frames through a packet socket.
pub struct RawSocket {
    socket: PacketSocket,
    queue: TxQueue,
    unreadable_frames: u64,
}

impl RawSocket {
    /// Opens a port that receives the device's frames, sharing them with the other members of `fanout`.
    pub fn open(ifindex: u32, fanout: Option<Fanout>) -> io::Result<Self> {
        let socket = PacketSocket::unbound(ifindex)?;
        socket.set_option(libc::SOL_SOCKET, libc::SO_TIMESTAMPNS, &1_i32)?;
        socket.bind(libc::ETH_P_ALL)?;
        if let Some(fanout) = fanout {
            socket.join_fanout(fanout)?;
        }
        Ok(Self::from_socket(socket))
    }

    /// Opens a transmit-only port, for tasks that originate frames.
    pub fn open_send_only(ifindex: u32) -> io::Result<Self> {
        let socket = PacketSocket::unbound(ifindex)?;
        socket.bind(0)?;
        Ok(Self::from_socket(socket))
    }

    /// Opens a transmit-only port whose frames overtake forwarded traffic in the qdisc.
    pub fn open_for_control_frames(ifindex: u32) -> io::Result<Self> {
        let port = Self::open_send_only(ifindex)?;
        let socket = &port.socket;
        socket.set_option(libc::SOL_SOCKET, libc::SO_PRIORITY, &CONTROL_PRIORITY)?;
        Ok(port)
    }

    fn from_socket(socket: PacketSocket) -> Self {
        Self {
            socket,
            queue: TxQueue::default(),
            unreadable_frames: 0,
        }
    }

    fn transmit(&mut self) {
        let mut done = 0;
        while done < self.queue.len() {
            match self.socket.transmit(&self.queue, done) {
                Ok(sent) => {
                    self.queue.record_sent(done, sent);
                    done += sent;
                    if sent == 0 {
                        break;
                    }
                }
                Err(error) if error.raw_os_error() == Some(libc::EINTR) => {}
                Err(error) if is_device_down(&error) => {
                    self.queue.report.device_down_drops +=
                        self.queue.wire_counts(done, usize::MAX).packets;
                    break;
                }
                // The first frame of the rest was refused; the others may still pass.
                Err(_) => {
                    self.queue.report.tx_queue_drops += self.queue.wire_counts(done, 1).packets;
                    done += 1;
                }
            }
        }
        self.queue.clear();
    }
}

impl Port for RawSocket {
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        self.unreadable_frames += self.socket.receive(batch)?;
        Ok(())
    }

    fn queue(&mut self, frame: &[u8], offload: Offload) {
        if self.queue.is_full_for(frame) {
            self.transmit();
        }
        self.queue.push(frame, offload);
    }

    fn set_mark(&mut self, mark: QueueMark) {
        self.queue.next_mark = self.socket.with_device(mark);
    }

    fn flush(&mut self) -> FlushReport {
        if self.queue.len() > 0 {
            self.transmit();
        }
        self.queue.take_report()
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        all.push(self.socket.as_fd());
    }

    fn accept_mac(&mut self, mac: MacAddr) -> io::Result<()> {
        self.socket.accept_mac(mac)
    }

    fn accept_vlan_tagged_frames(&mut self) -> io::Result<()> {
        self.socket.accept_vlan_tagged_frames()
    }

    fn take_kernel_drops(&mut self) -> u64 {
        mem::take(&mut self.unreadable_frames) + self.socket.take_kernel_drops()
    }

    fn join_fanout(&mut self, fanout: Fanout) -> io::Result<()> {
        self.socket.join_fanout(fanout)
    }
}
