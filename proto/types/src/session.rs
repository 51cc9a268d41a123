//! The session record that nodes replicate and install.

use core::time::Duration;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::flow_key::{Endpoint, FlowKey};
use crate::id::{Epoch, Giid, Name, NodeId, SessionId};
use crate::peering::{SvrRole, SvrSessionInfo};

/// Direction of a packet within its session.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Direction {
    /// From the session's initiator to its responder.
    Forward,
    /// From the session's responder to its initiator.
    Reverse,
}

/// The egress interface and next hop of one direction of a session.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Hop {
    /// Egress network-interface.
    pub interface: Giid,
    /// The next hop's IP address: the gateway, or the destination itself when on link.
    pub neighbor: IpAddr,
}

impl Hop {
    /// Returns this hop with its neighbour cleared, for a session that waits for a route.
    #[must_use]
    pub const fn without_neighbor(self) -> Self {
        let neighbor = match self.neighbor {
            IpAddr::V4(_) => IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED),
            IpAddr::V6(_) => IpAddr::V6(std::net::Ipv6Addr::UNSPECIFIED),
        };
        Self { neighbor, ..self }
    }

    /// Whether the hop has no neighbour, because the session waits for a route.
    pub const fn is_awaiting_route(self) -> bool {
        self.neighbor.is_unspecified()
    }
}

/// The state of a TCP connection as a middlebox tracks it: the states of RFC 9293 §3.3.2, merged for both ends.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum TcpState {
    /// The initiator has sent a SYN.
    SynSent,
    /// The responder has sent a SYN-ACK.
    SynReceived,
    /// The handshake is complete.
    Established,
    /// One side has sent FIN.
    FinWait(Direction),
    /// Both sides have sent FIN.
    Closing,
    /// Both FINs are acknowledged.
    TimeWait,
    /// The connection was reset.
    Reset,
}

/// A session as it is replicated: all that another node needs to forward its next packet.
///
/// Source NAT needs no field: `forward.src` is the original source, and `reverse.dst` the translated one. Of two
/// records of a session, the higher (`epoch`, `version`) wins; applying a record twice has no effect.
#[derive(Clone, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct SessionRecord {
    /// The session's ID.
    pub id: SessionId,
    /// The node that wrote this record.
    pub owner: NodeId,
    /// The epoch under which this record was written.
    pub epoch: Epoch,
    /// The record's version, which increases with each write within an epoch.
    pub version: u32,
    /// The flow key of packets from the initiator, as they arrive.
    pub forward: FlowKey,
    /// The flow key of packets to the initiator, as they arrive.
    pub reverse: FlowKey,
    /// The interface on which forward packets arrive and reverse packets leave.
    pub ingress: Giid,
    /// The egress interface and next hop of forward packets.
    pub forward_hop: Hop,
    /// The egress interface and next hop of reverse packets.
    pub reverse_hop: Hop,
    /// The service that the session matched.
    pub service: Name,
    /// The initiator's tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// State of a TCP session; `None` for other protocols.
    pub tcp: Option<TcpState>,
    /// Whether a reverse packet has been seen (UDP, ICMP) or the handshake is complete (TCP).
    pub established: bool,
    /// Idle timeout until established, in milliseconds.
    pub initial_timeout_ms: u32,
    /// Idle timeout once established, in milliseconds.
    pub timeout_ms: u32,
    /// When the session was opened, in milliseconds of Unix time; for display only.
    pub opened_unix_ms: u64,
    /// The secure vector routing state, if the session goes through a peer router.
    pub peering: Option<Box<SvrSessionInfo>>,
}

impl SessionRecord {
    /// The original flow key as sent by the initiating host, even if the packets arrive with waypoint addresses.
    pub fn original_flow_key(&self) -> FlowKey {
        self.peering.as_ref().map_or(self.forward, |it| it.context)
    }

    /// The translated source, when the session has source NAT here.
    pub fn translated_source(&self) -> Option<Endpoint> {
        let peering = self.peering.as_ref();
        let leaves_for_peer = peering.is_some_and(|it| it.end == SvrRole::Initiator);
        (!leaves_for_peer && self.reverse.dst != self.original_flow_key().src)
            .then_some(self.reverse.dst)
    }

    /// The session's idle timeout in its current state.
    pub fn idle_timeout(&self) -> Duration {
        self.timeouts().for_state(self.tcp, self.established)
    }

    /// The session's idle timeouts before and after it is established.
    pub const fn timeouts(&self) -> IdleTimeouts {
        IdleTimeouts {
            unestablished_ms: self.initial_timeout_ms,
            established_ms: self.timeout_ms,
        }
    }

    /// A hash of this version of the session. Tables with equal sums of fingerprints hold the same versions. Zero if
    /// the session was never proposed for replication.
    pub fn fingerprint(&self) -> u64 {
        self.id.version_fingerprint(self.epoch_and_version())
    }

    /// Whether this record is an offer to move the session to this redundancy group, written by the node that is active
    /// for another group.
    pub fn is_group_transfer_offer(&self) -> bool {
        self.epoch == Epoch::GROUP_TRANSFER_OFFER && self.id.group_move_count() > 0
    }

    /// The (epoch, version) that orders the records of a session; the higher one wins.
    pub const fn epoch_and_version(&self) -> (Epoch, u32) {
        (self.epoch, self.version)
    }

    /// Whether this record replaces `other`, a record of the same session.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        self.epoch_and_version() > other.epoch_and_version()
    }
}

/// How long a session may be idle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IdleTimeouts {
    /// The idle timeout until the session is established, in milliseconds.
    pub unestablished_ms: u32,
    /// The idle timeout once the session is established, in milliseconds.
    pub established_ms: u32,
}

impl IdleTimeouts {
    /// The idle timeout of an opening, closing or reset TCP connection: at least four minutes (RFC 5382 REQ-5). It also
    /// applies after a RST (RFC 7857 §2.2), because sequence numbers are not checked and a forged RST must not break a
    /// live connection.
    pub const TCP_TRANSITORY_TIMEOUT: Duration = Duration::from_mins(4);

    /// The idle timeout of a session in the given state. A half-closed TCP connection counts as established (RFC 7857
    /// §2).
    #[must_use]
    pub fn for_state(self, tcp: Option<TcpState>, is_established: bool) -> Duration {
        let initial = Duration::from_millis(u64::from(self.unestablished_ms));
        if !is_established {
            return initial;
        }
        let established = Duration::from_millis(u64::from(self.established_ms));
        match tcp {
            None | Some(TcpState::Established | TcpState::FinWait(_)) => established,
            Some(TcpState::SynReceived) => initial,
            // An established session is in `SynSent` after a RST and a SYN, which may both be stray.
            Some(TcpState::SynSent | TcpState::Closing | TcpState::TimeWait | TcpState::Reset) => {
                established.min(Self::TCP_TRANSITORY_TIMEOUT)
            }
        }
    }
}

/// A change that a session's owner publishes.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum SessionChange {
    /// Creates or replaces the session.
    Put(SessionRecord),
    /// Removes a session that has ended.
    Remove {
        /// The ID of the session that ended.
        id: SessionId,
        /// Epoch of the node that ended it.
        epoch: Epoch,
        /// The version of the removal, which is higher than that of the session's last record.
        version: u32,
    },
}

impl SessionChange {
    /// The ID of the changed session.
    pub const fn id(&self) -> SessionId {
        match self {
            Self::Put(record) => record.id,
            Self::Remove { id, .. } => *id,
        }
    }

    /// The (epoch, version) that orders the changes of a session; the higher one wins.
    pub const fn epoch_and_version(&self) -> (Epoch, u32) {
        match self {
            Self::Put(record) => (record.epoch, record.version),
            Self::Remove { epoch, version, .. } => (*epoch, *version),
        }
    }
}

/// Traffic counters for one direction of a session.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TrafficCounts {
    /// The number of packets.
    pub packets: u64,
    /// The number of bytes, counted from the IP header.
    pub bytes: u64,
}

impl TrafficCounts {
    /// The counters for a single packet of length `bytes`.
    pub const fn single_packet(bytes: usize) -> Self {
        Self {
            packets: 1,
            bytes: bytes as u64,
        }
    }

    /// Adds the counters of `other`.
    pub const fn add(&mut self, other: Self) {
        self.packets += other.packets;
        self.bytes += other.bytes;
    }
}
