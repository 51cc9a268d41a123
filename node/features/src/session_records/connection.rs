//! A non-blocking socket to a collector, which keeps each sent message until a failure can no longer affect it.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use config::valid::RecordTransport;
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use socket2::{Domain, Socket, Type};
use types::Instant;

use super::send_buffer::{unacknowledged_bytes, unsent_bytes};

/// A TCP connection fails when its handshake or transmitted data is unacknowledged for this long. `TCP_USER_TIMEOUT`
/// would also end the connection to a collector that only pauses.
const TCP_ACK_TIMEOUT: Duration = Duration::from_secs(10);
/// The time within which a collector is assumed to read what its kernel has acknowledged.
const MAX_COLLECTOR_READ_DELAY: Duration = Duration::from_secs(20);
/// The time within which an ICMP error or an ARP failure for a UDP datagram is reported. After it, the datagram counts
/// as delivered.
const MAX_UDP_ERROR_REPORT_DELAY: Duration = Duration::from_secs(4);
/// A connection with nothing to send counts as working once it has been open for this long.
const UNUSED_CONNECTION_TRIAL_TIME: Duration = Duration::from_secs(2);
/// The maximum size of the sent messages that are kept for resending. Beyond it, the oldest ones count as delivered
/// before the usual waiting time has passed, unless TCP has not acknowledged them yet.
const MAX_RESEND_BUFFER_BYTES: usize = 8 << 20;

pub(super) struct Message {
    pub(super) bytes: Vec<u8>,
    /// The number of session records in the message; 0 for IPFIX templates.
    pub(super) record_count: u64,
    /// The number of records for this collector before this message.
    pub(super) preceding_record_count: u64,
}

struct SentMessage {
    message: Message,
    sent_at: Instant,
    /// The number of bytes written to the socket up to the end of the message.
    end: u64,
}

/// The messages that a failed connection may not have delivered, oldest first.
pub(super) struct UnconfirmedMessages {
    /// Messages that reached the collector's host, but of which the collector has left at least one unread.
    pub(super) arrived_but_maybe_unread: Vec<Message>,
    /// The later messages, for which there is no sign of arrival.
    pub(super) possibly_lost: Vec<Message>,
}

pub(super) struct CollectorConnection {
    socket: Socket,
    is_stream: bool,
    opened_at: Instant,
    /// The number of bytes of the current message that have been written to the socket.
    partial_bytes: usize,
    written_bytes: u64,
    /// The number of bytes that TCP has acknowledged.
    acknowledged_bytes: u64,
    /// When the collector last acknowledged data, or had none to acknowledge.
    progress_at: Instant,
    /// Since when the handshake or transmitted data awaits an acknowledgement.
    waiting_since: Option<Instant>,
    kept: VecDeque<SentMessage>,
    /// The total length of the messages in `kept`.
    pub(super) resend_buffer_bytes: usize,
    /// Whether at least one message has been delivered, as far as the transport can tell.
    pub(super) has_delivered_a_message: bool,
}

impl CollectorConnection {
    pub(super) fn open(
        address: SocketAddr,
        transport: RecordTransport,
        now: Instant,
    ) -> io::Result<Self> {
        let is_stream = transport == RecordTransport::Tcp;
        let kind = if is_stream { Type::STREAM } else { Type::DGRAM };
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        socket.set_nonblocking(true)?;
        match address {
            _ if is_stream => {}
            SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true)?,
            SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true)?,
        }
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(nix::libc::EINPROGRESS) => Err(error),
            Ok(()) | Err(_) => Ok(Self {
                socket,
                is_stream,
                opened_at: now,
                partial_bytes: 0,
                written_bytes: 0,
                acknowledged_bytes: 0,
                progress_at: now,
                waiting_since: None,
                kept: VecDeque::new(),
                resend_buffer_bytes: 0,
                has_delivered_a_message: false,
            }),
        }
    }

    /// Returns any socket error since the last call, and forgets the messages that count as delivered.
    pub(super) fn check_for_errors(&mut self, now: Instant) -> io::Result<()> {
        match self.socket.read(&mut [0; 512]) {
            Ok(0) if self.is_stream => {
                return Err(io::Error::other("the collector closed the connection"));
            }
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let (window, until, bytes) = if self.is_stream {
            self.check_acknowledgements(now)?;
            (
                MAX_COLLECTOR_READ_DELAY,
                self.progress_at,
                self.acknowledged_bytes,
            )
        } else {
            (MAX_UDP_ERROR_REPORT_DELAY, now, self.written_bytes)
        };
        while let Some(oldest) = self.kept.front().filter(|it| it.end <= bytes) {
            let is_old = oldest.sent_at + window <= until;
            if !is_old && self.resend_buffer_bytes <= MAX_RESEND_BUFFER_BYTES {
                break;
            }
            self.has_delivered_a_message |= is_old;
            self.resend_buffer_bytes -= oldest.message.bytes.len();
            self.kept.pop_front();
        }
        Ok(())
    }

    fn check_acknowledgements(&mut self, now: Instant) -> io::Result<()> {
        let outstanding = unacknowledged_bytes(&self.socket)?;
        let acknowledged = self.written_bytes.saturating_sub(outstanding);
        if acknowledged > self.acknowledged_bytes {
            (self.acknowledged_bytes, self.progress_at) = (acknowledged, now);
            (self.waiting_since, self.has_delivered_a_message) = (None, true);
        } else if outstanding == 0 {
            self.progress_at = now;
        }
        let is_connecting = self.written_bytes == 0 && self.socket.peer_addr().is_err();
        if !is_connecting && outstanding <= unsent_bytes(&self.socket)? {
            self.waiting_since = None;
        } else if *self.waiting_since.get_or_insert(now) + TCP_ACK_TIMEOUT <= now {
            let text = "the collector does not answer";
            return Err(io::Error::new(ErrorKind::TimedOut, text));
        }
        Ok(())
    }

    #[cfg(test)]
    pub(super) const fn is_awaiting_ack(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// The number of written records for which there is no sign of arrival. A datagram is in doubt only if the
    /// collector `is_failing`.
    pub(super) fn unconfirmed_record_count(&self, is_failing: bool) -> u64 {
        let newest_first = self.kept.iter().rev();
        let unconfirmed = newest_first.take_while(|it| {
            if self.is_stream {
                it.end > self.acknowledged_bytes
            } else {
                is_failing
            }
        });
        unconfirmed.map(|it| it.message.record_count).sum()
    }

    /// Whether the collector keeps its TCP connection, but has accepted no data for some time.
    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        self.is_stream && self.progress_at + TCP_ACK_TIMEOUT <= now
    }

    /// Whether the socket is connected and has stayed open for some time, although nothing was written to it.
    pub(super) fn is_established_but_unused(&self, now: Instant) -> bool {
        self.written_bytes == 0
            && self.opened_at + UNUSED_CONNECTION_TRIAL_TIME <= now
            && self.socket.peer_addr().is_ok()
    }

    /// Writes a `message`, and returns whether all of it was written. After `false`, the next call must pass a message
    /// of the same length.
    pub(super) fn write(&mut self, message: &[u8]) -> io::Result<bool> {
        let rest = message.get(self.partial_bytes..).unwrap_or_default();
        match self.socket.write(rest) {
            Ok(length) => {
                self.partial_bytes += length;
                self.written_bytes += length as u64;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        let is_complete = self.partial_bytes >= message.len();
        if is_complete {
            self.partial_bytes = 0;
        }
        Ok(is_complete)
    }

    /// Stores the `message` that [`Self::write`] has just completed, so that it can be sent again if the connection
    /// fails.
    pub(super) fn keep_for_resend(&mut self, message: Message, now: Instant) {
        self.resend_buffer_bytes += message.bytes.len();
        self.kept.push_back(SentMessage {
            message,
            sent_at: now,
            end: self.written_bytes,
        });
    }

    /// Closes the connection after `error`. `was_failing` says that nothing has been delivered since an earlier error.
    pub(super) fn abort(self, error: &io::Error, was_failing: bool) -> UnconfirmedMessages {
        let arrived = if self.is_stream {
            // Otherwise the kernel would go on sending what the next connection repeats.
            let _closed_anyway = self.socket.set_linger(Some(Duration::ZERO));
            let outstanding = unacknowledged_bytes(&self.socket);
            let acknowledged = outstanding.map_or(self.acknowledged_bytes, |it| {
                self.written_bytes.saturating_sub(it)
            });
            self.kept.partition_point(|it| it.end <= acknowledged)
        } else if error.kind() == ErrorKind::ConnectionRefused && !was_failing {
            // While a port stays closed, ICMP is rate limited, and the first error may not be about the first loss.
            self.first_refused_datagram_index().unwrap_or(0)
        } else {
            0
        };
        let mut messages = self.kept.into_iter().map(|it| it.message);
        // A collector that has read everything closes with a FIN, and otherwise with a reset.
        let is_reset = error.kind() == ErrorKind::ConnectionReset;
        let arrived_but_maybe_unread = messages
            .by_ref()
            .take(arrived)
            .filter(|_| is_reset)
            .collect();
        UnconfirmedMessages {
            arrived_but_maybe_unread,
            possibly_lost: messages.collect(),
        }
    }

    /// The index in `kept` of the datagram that the first ICMP error quotes.
    fn first_refused_datagram_index(&self) -> Option<usize> {
        let mut quote = [0; 512];
        let length = recv(self.socket.as_raw_fd(), &mut quote, MsgFlags::MSG_ERRQUEUE).ok()?;
        let quote = quote.get(..length)?;
        let mut messages = self.kept.iter();
        messages.position(|it| it.message.bytes.starts_with(quote))
    }
}
