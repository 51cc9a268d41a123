//! An asynchronous packet socket on the data plane's end of a veth pair to a local service.

use std::io;

use tokio::io::Interest;
use tokio::net::UnixDatagram;
use wire::packet::parse;
use wire::{Frame, rewrite};

use crate::gso::write_pseudo_header_checksum;
use crate::port::{Offload, Port, RawSocket, RxBatch};

/// An asynchronous packet socket that sends and receives all frames of a veth device to a local service.
pub struct PuntSocket {
    port: RawSocket,
    /// A duplicate of the descriptor, used only to wait: tokio has no type for packet sockets.
    readiness: UnixDatagram,
    batch: RxBatch,
}

impl PuntSocket {
    /// Opens the device `ifindex` of the calling thread's network namespace. Needs a tokio runtime.
    pub fn open(ifindex: u32) -> io::Result<Self> {
        let port = RawSocket::open(ifindex, None)?;
        let mut descriptors = Vec::new();
        port.poll_fds(&mut descriptors);
        let descriptor = descriptors.first().ok_or(io::ErrorKind::NotFound)?;
        let duplicate = std::os::unix::net::UnixDatagram::from(descriptor.try_clone_to_owned()?);
        duplicate.set_nonblocking(true)?;
        Ok(Self {
            port,
            readiness: UnixDatagram::from_std(duplicate)?,
            batch: RxBatch::default(),
        })
    }

    /// Sends a frame. The device counts it as dropped if it has no carrier.
    pub fn send(&mut self, frame: &[u8], offload: Offload) {
        self.queue(frame, offload);
        self.flush();
    }

    /// Queues a frame for the next [`Self::flush`].
    pub fn queue(&mut self, frame: &[u8], offload: Offload) {
        if let Offload::Segments(segments) = offload
            && let Ok(Frame::Ip(ip)) = parse(frame)
        {
            // Address translation invalidates the partial checksum of a GSO frame.
            let mut frame = frame.to_vec();
            let _checked_by_the_kernel =
                write_pseudo_header_checksum(&mut frame, &ip, (ip.src, ip.dst), segments);
            self.port.queue(&frame, offload);
        } else {
            self.port.queue(frame, offload);
        }
    }

    /// Sends the queued frames with one system call.
    pub fn flush(&mut self) {
        self.port.flush();
    }

    /// Waits for a batch of frames and passes them to `each`, with complete checksums unless they are GSO frames. Cancel safe.
    pub async fn receive(&mut self, mut each: impl FnMut(&mut [u8], Offload)) -> io::Result<()> {
        let (port, batch) = (&mut self.port, &mut self.batch);
        let fetch = || {
            batch.clear();
            // A device that goes down reports one error, after which the socket still works.
            if port.receive(batch).is_ok() && batch.is_empty() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            Ok(())
        };
        self.readiness.async_io(Interest::READABLE, fetch).await?;
        for index in 0..batch.len() {
            let Some((frame, mut offload)) = batch.frame(index) else {
                break;
            };
            if offload == Offload::ChecksumMissing
                && let Ok(Frame::Ip(ip)) = parse(frame)
                && rewrite::complete_l4_checksum(frame, &ip).is_ok()
            {
                offload = Offload::None;
            }
            each(frame, offload);
        }
        Ok(())
    }
}
