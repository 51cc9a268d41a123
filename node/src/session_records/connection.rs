//! A non-blocking socket to a collector, which tracks how many records a failure may have lost.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use config::valid::RecordTransport;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Socket, Type};
use types::Instant;

/// A TCP connection to a collector fails when its handshake or data is unacknowledged for this long.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time within which an ICMP error or an ARP failure for a UDP datagram is reported. After it, the datagram counts
/// as delivered.
const UDP_ERROR_WINDOW: Duration = Duration::from_secs(4);

pub(super) struct CollectorConnection {
    socket: Socket,
    is_stream: bool,
    /// The number of bytes of the current message that have been written to the socket.
    written_bytes: usize,
    /// The counts of recently sent records that a socket error could still affect, each with the time at which they
    /// count as delivered.
    unconfirmed_records: VecDeque<(Instant, u64)>,
    /// Whether at least one message has been delivered, as far as the transport can tell.
    pub(super) is_working: bool,
}

impl CollectorConnection {
    pub(super) fn open(address: SocketAddr, transport: RecordTransport) -> io::Result<Self> {
        let is_stream = transport == RecordTransport::Tcp;
        let kind = if is_stream { Type::STREAM } else { Type::DGRAM };
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        socket.set_nonblocking(true)?;
        match address {
            _ if is_stream => socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?,
            SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?,
            SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?,
        }
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(nix::libc::EINPROGRESS) => Err(error),
            Ok(()) | Err(_) => Ok(Self {
                socket,
                is_stream,
                written_bytes: 0,
                unconfirmed_records: VecDeque::new(),
                is_working: false,
            }),
        }
    }

    /// Returns any socket error since the last call, and counts old enough records as delivered.
    pub(super) fn check_for_errors(&mut self, now: Instant) -> io::Result<()> {
        match self.socket.read(&mut [0; 512]) {
            Ok(0) if self.is_stream => {
                // A collector that closes with unread data, or gets more afterwards, sends a reset.
                if self.socket.take_error()?.is_none() {
                    self.unconfirmed_records.clear();
                }
                return Err(io::Error::other("the collector closed the connection"));
            }
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let unconfirmed = &mut self.unconfirmed_records;
        while unconfirmed.front().is_some_and(|it| it.0 <= now) {
            unconfirmed.pop_front();
            self.is_working = true;
        }
        Ok(())
    }

    /// Writes a `message` that holds `records` records, and returns whether all of it was written. After `false`, the
    /// next call must pass a message of the same length.
    pub(super) fn send(&mut self, message: &[u8], records: u64, now: Instant) -> io::Result<bool> {
        let rest = message.get(self.written_bytes..).unwrap_or_default();
        match self.socket.write(rest) {
            Ok(length) => self.written_bytes += length,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        if self.written_bytes < message.len() {
            return Ok(false);
        }
        self.written_bytes = 0;
        let until = if self.is_stream {
            now + 2 * TCP_USER_TIMEOUT
        } else {
            now + UDP_ERROR_WINDOW
        };
        match self.unconfirmed_records.back_mut() {
            Some((last, count)) if *last == until => *count += records,
            Some(_) | None => self.unconfirmed_records.push_back((until, records)),
        }
        Ok(true)
    }

    /// The number of sent records that may not have arrived if the connection fails now.
    pub(super) fn unconfirmed_record_count(&self) -> u64 {
        self.unconfirmed_records.iter().map(|it| it.1).sum()
    }
}
