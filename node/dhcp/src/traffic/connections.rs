//! The clients' TCP connections to dnsmasq, and each host's share of them.
//!
//! dnsmasq runs one process for each connection. A connection holds its share for as long as that process may run.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use types::{FlowKey, Giid, Host, Instant, PacketSender, SenderSlotQuotas};
use wire::{IpPacket, Payload};

use super::{GeneratedFrame, tcp_reset_for};

/// A connection without an unanswered query is reset after this time (RFC 7766 §6.2.3).
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which dnsmasq's process may wait for another server.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(150);
/// A connection counts as in use for this time after its SYN or its last answer, because a query or another answer is
/// likely to follow.
const IN_USE_AFTER_DATA: Duration = Duration::from_millis(500);

struct Connection {
    sender: PacketSender,
    /// The last segment of each side, from which the resets take their sequence numbers.
    from_client: IpPacket,
    from_dnsmasq: Option<IpPacket>,
    /// Whether the last data came from the client.
    awaits_answer: bool,
    last_data_at: Instant,
}

impl Connection {
    fn reset_for_dnsmasq(&self) -> Option<GeneratedFrame> {
        tcp_reset_for(self.from_dnsmasq.as_ref()?).map(GeneratedFrame::ToDnsmasq)
    }

    fn expires_at(&self) -> Instant {
        let timeout = if self.awaits_answer {
            ANSWER_TIMEOUT
        } else {
            IDLE_TIMEOUT
        };
        self.last_data_at + timeout
    }
}

pub(super) struct Connections {
    /// The connections, by the flow from the client to dnsmasq.
    open: HashMap<FlowKey, Connection>,
    shares: SenderSlotQuotas,
}

impl Connections {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            open: HashMap::new(),
            shares: SenderSlotQuotas::new(limit),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn interface_of(&self, key: &FlowKey) -> Option<Giid> {
        Some(self.open.get(key)?.sender.interface)
    }

    pub(super) fn is_any_in_use(&self, now: Instant) -> bool {
        let mut open = self.open.values();
        open.any(|it| it.awaits_answer || now < it.last_data_at + IN_USE_AFTER_DATA)
    }

    /// Inspects a client's segment, and returns whether it opens a connection. Fails with the host that is over its
    /// limit.
    pub(super) fn admit_client_segment(
        &mut self,
        ip: &IpPacket,
        sender: PacketSender,
        now: Instant,
        generated: &mut VecDeque<GeneratedFrame>,
    ) -> Result<bool, Host> {
        let (Some(key), Payload::Tcp { flags, .. }) = (ip.flow_key(), ip.payload) else {
            return Ok(false);
        };
        let is_opening = flags.syn() && !flags.ack();
        let Some(connection) = self.open.get_mut(&key) else {
            if is_opening {
                self.shares.acquire(sender)?;
                let connection = Connection {
                    sender,
                    from_client: *ip,
                    from_dnsmasq: None,
                    awaits_answer: false,
                    last_data_at: now,
                };
                self.open.insert(key, connection);
            }
            return Ok(is_opening);
        };
        if is_opening && connection.awaits_answer {
            // The process of the last connection with these ports still runs.
            return Err(sender.ip.into());
        }
        connection.from_client = *ip;
        if flags.rst() {
            // The kernel ignores a reset with a wrong sequence number, so the forwarder adds one of its own.
            generated.extend(connection.reset_for_dnsmasq());
            if !connection.awaits_answer {
                self.close(&key);
            }
        } else if has_data(ip) {
            (connection.awaits_answer, connection.last_data_at) = (true, now);
        }
        Ok(false)
    }

    /// Inspects a segment from dnsmasq, and returns whether the client gets it.
    pub(super) fn admit_dnsmasq_segment(
        &mut self,
        ip: &IpPacket,
        now: Instant,
        generated: &mut VecDeque<GeneratedFrame>,
    ) -> bool {
        let (Some(key), Payload::Tcp { flags, .. }) = (ip.flow_key(), ip.payload) else {
            return true;
        };
        let key = key.reversed();
        match self.open.get_mut(&key) {
            Some(_) if flags.fin() || flags.rst() => self.close(&key),
            Some(connection) => {
                connection.from_dnsmasq = Some(*ip);
                if has_data(ip) {
                    (connection.awaits_answer, connection.last_data_at) = (false, now);
                }
            }
            // The client has given up its share before the handshake.
            None if flags.syn() => {
                generated.extend(tcp_reset_for(ip).map(GeneratedFrame::ToDnsmasq));
                return false;
            }
            None => {}
        }
        true
    }

    fn close(&mut self, key: &FlowKey) {
        if let Some(connection) = self.open.remove(key) {
            self.shares.release(connection.sender);
        }
    }

    /// Resets both ends of the connections that have timed out.
    pub(super) fn expire(&mut self, now: Instant, generated: &mut VecDeque<GeneratedFrame>) {
        for (_, connection) in self.open.extract_if(|_, it| now >= it.expires_at()) {
            generated.extend(connection.reset_for_dnsmasq());
            generated.extend(tcp_reset_for(&connection.from_client).map(GeneratedFrame::ToClient));
            self.shares.release(connection.sender);
        }
    }
}

const fn has_data(ip: &IpPacket) -> bool {
    matches!(ip.payload, Payload::Tcp { payload_len, .. } if payload_len > 0)
}
