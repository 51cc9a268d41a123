//! A non-blocking socket to a collector, which knows how many records a failure may have lost.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use config::valid::RecordTransport;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Socket, Type};
use types::Instant;

/// TCP fails when a handshake or data is unacknowledged for this long.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// An ICMP error or the failure of ARP is reported within this time.
const UDP_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct Connection {
    socket: Socket,
    is_stream: bool,
    /// Bytes of the current message that the kernel has taken.
    written: usize,
    /// Records that were sent so recently that an error may still concern them, by the time when that ends.
    unconfirmed: VecDeque<(Instant, u64)>,
    /// A message has been delivered, as far as the transport can tell.
    pub(super) is_working: bool,
}

impl Connection {
    pub(super) fn open(address: SocketAddr, transport: RecordTransport) -> io::Result<Self> {
        let is_stream = transport == RecordTransport::Tcp;
        let kind = if is_stream { Type::STREAM } else { Type::DGRAM };
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        socket.set_nonblocking(true)?;
        match address {
            _ if is_stream => socket.set_tcp_user_timeout(Some(TCP_TIMEOUT))?,
            SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?,
            SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?,
        }
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(nix::libc::EINPROGRESS) => Err(error),
            Ok(()) | Err(_) => Ok(Self {
                socket,
                is_stream,
                written: 0,
                unconfirmed: VecDeque::new(),
                is_working: false,
            }),
        }
    }

    /// Reports a failure that happened since the last call.
    pub(super) fn check(&mut self, now: Instant) -> io::Result<()> {
        match self.socket.read(&mut [0; 512]) {
            Ok(0) if self.is_stream => {
                // A collector that closes with unread data, or gets more afterwards, sends a reset.
                if self.socket.take_error()?.is_none() {
                    self.unconfirmed.clear();
                }
                return Err(io::Error::other("the collector closed the connection"));
            }
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Ok(_) | Err(_) => {}
        }
        while self.unconfirmed.front().is_some_and(|it| it.0 <= now) {
            self.unconfirmed.pop_front();
            self.is_working = true;
        }
        Ok(())
    }

    /// Sends a message of so many `records`. After `false`, the next call must pass a message of the same length.
    pub(super) fn send(&mut self, message: &[u8], records: u64, now: Instant) -> io::Result<bool> {
        let rest = message.get(self.written..).unwrap_or_default();
        match self.socket.write(rest) {
            Ok(length) => self.written += length,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        if self.written < message.len() {
            return Ok(false);
        }
        self.written = 0;
        let until = now
            + if self.is_stream {
                2 * TCP_TIMEOUT
            } else {
                UDP_TIMEOUT
            };
        match self.unconfirmed.back_mut() {
            Some((last, count)) if *last == until => *count += records,
            Some(_) | None => self.unconfirmed.push_back((until, records)),
        }
        Ok(true)
    }

    /// The records that may not have arrived, after a failure.
    pub(super) fn unconfirmed(&self) -> u64 {
        self.unconfirmed.iter().map(|(_, records)| records).sum()
    }
}
