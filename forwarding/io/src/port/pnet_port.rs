//! pnet's data link channel behind the [`Port`] trait, with one system call per frame. It is for comparison, and for
//! systems where the batch calls misbehave.
//!
//! pnet is given a socket with `PACKET_VNET_HDR` already set, so frames with pending offloads are handled as on the raw
//! socket.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, IntoRawFd};
use std::time::Duration;

use pnet_datalink::linux::{Config, channel};
use pnet_datalink::{
    Channel, DataLinkReceiver, DataLinkSender, FanoutOption, FanoutType, NetworkInterface,
};
use types::MacAddr;
use types::shaping::QueueMark;

use super::batch::MAX_FRAME_LEN;
use super::packet_socket::{Fanout, PacketSocket, is_device_down};
use super::{BATCH_SIZE, FlushReport, Offload, Port, RxBatch, TxQueue, VnetHeader};

/// A port over pnet's channel.
pub struct PnetPort {
    /// A duplicate of the channel's socket, for operations that pnet does not offer.
    socket: PacketSocket,
    sender: Box<dyn DataLinkSender>,
    receiver: Box<dyn DataLinkReceiver>,
    queue: TxQueue,
    socket_mark: QueueMark,
}

impl PnetPort {
    /// Opens a port that receives the device's frames, sharing them with the other members of `fanout`.
    pub fn open(device: &str, ifindex: u32, fanout: Option<Fanout>) -> io::Result<Self> {
        let socket = PacketSocket::unbound(ifindex)?;
        let given_away = socket.try_clone()?;
        let interface = NetworkInterface {
            name: device.to_owned(),
            description: String::new(),
            index: ifindex,
            mac: None,
            ips: Vec::new(),
            flags: 0,
        };
        let config = Config {
            write_buffer_size: VnetHeader::LEN + MAX_FRAME_LEN,
            read_buffer_size: VnetHeader::LEN + MAX_FRAME_LEN,
            // A zero timeout makes calls non-blocking; the worker polls by itself.
            read_timeout: Some(Duration::ZERO),
            write_timeout: Some(Duration::ZERO),
            fanout: fanout.map(|fanout| FanoutOption {
                group_id: fanout.group,
                fanout_type: FanoutType::HASH,
                defrag: false,
                rollover: false,
            }),
            promiscuous: false,
            socket_fd: Some(given_away.into_fd().into_raw_fd()),
            ..Config::default()
        };
        match channel(&interface, config)? {
            Channel::Ethernet(sender, receiver) => Ok(Self {
                socket,
                sender,
                receiver,
                queue: TxQueue::default(),
                socket_mark: QueueMark::NONE,
            }),
            _ => Err(io::Error::other("pnet made a channel that is not Ethernet")),
        }
    }

    fn transmit(&mut self) {
        for number in 0..self.queue.len() {
            let Some(frame) = self.queue.frames(number).next() else {
                break;
            };
            let packets = self.queue.wire_counts(number, 1).packets;
            // pnet sends no ancillary data, so the mark is a socket option.
            let mark = self
                .queue
                .marks(number)
                .first()
                .copied()
                .unwrap_or_default();
            if mark != self.socket_mark
                && self
                    .socket
                    .set_option(libc::SOL_SOCKET, libc::SO_MARK, &mark.0)
                    .is_ok()
            {
                self.socket_mark = mark;
            }
            match self.sender.send_to(frame, None) {
                Some(Ok(())) => self.queue.record_sent(number, 1),
                Some(Err(error)) if is_device_down(&error) => {
                    self.queue.report.device_down_drops += packets;
                }
                Some(Err(_)) | None => self.queue.report.tx_queue_drops += packets,
            }
        }
        self.queue.clear();
    }
}

impl Port for PnetPort {
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        batch.clear();
        while batch.len() < BATCH_SIZE {
            match self.receiver.next() {
                Ok(received) => batch.push_with_vnet_header(received),
                Err(error) if is_no_frame_pending(&error) => break,
                Err(error) => return Err(error),
            }
        }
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
        self.transmit();
        self.queue.take_report()
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        all.push(self.socket.as_fd());
    }

    fn accept_mac(&mut self, mac: MacAddr) -> io::Result<()> {
        self.socket.accept_mac(mac)
    }

    fn take_kernel_drops(&mut self) -> u64 {
        self.socket.take_kernel_drops()
    }

    fn join_fanout(&mut self, fanout: Fanout) -> io::Result<()> {
        self.socket.join_fanout(fanout)
    }
}

/// Whether a pnet receive error only means that no frame is pending. pnet reports an empty poll as a timeout, and a
/// device that went down as an event.
fn is_no_frame_pending(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
    ) || is_device_down(error)
        || error.raw_os_error().is_none()
}
