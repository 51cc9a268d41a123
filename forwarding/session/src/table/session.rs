//! One session: its record and what only this node knows about it.

use core::time::Duration;

use types::{
    Direction, Endpoint, Epoch, FlowKey, Giid, Hop, IdleTimeouts, Instant, Name, NodeId, Peering,
    SessionId, SessionLimits, SessionRecord, TcpState, Volume,
};

use super::Stamp;
use super::flows::{Flows, Wide};
use super::offload::OffloadMarks;
use super::peered::Peered;
use crate::policy::Timeouts;
use crate::tcp_state::{self, Segment};

/// A session to be opened.
#[derive(Clone, Debug)]
pub struct NewSession {
    /// From [`crate::SessionIds`].
    pub id: SessionId,
    /// Key of packets from the opener, as they arrive.
    pub forward: FlowKey,
    /// Key of packets back to the opener, as they arrive; its `dst` is the translated source.
    pub reverse: FlowKey,
    /// Where forward packets arrive.
    pub ingress: Giid,
    /// Where forward packets leave.
    pub forward_hop: Hop,
    /// Where reverse packets leave.
    pub reverse_hop: Hop,
    /// The service that was asked for.
    pub service: Name,
    /// Who asked; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The first segment of a TCP session; `None` for other protocols.
    pub segment: Option<Segment>,
    /// How long it lives without a packet.
    pub timeouts: Timeouts,
    /// When it is opened, in milliseconds of Unix time: for people only.
    pub opened_unix_ms: u64,
    /// Of a session that goes by a peer.
    pub peering: Option<Box<Peering>>,
}

/// Where both directions leave.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hops {
    /// Packets from the opener.
    pub forward: Hop,
    /// Packets back to the opener.
    pub reverse: Hop,
}

/// One session in a table: its record, taken apart to save memory, and what only this node knows.
#[derive(Debug)]
pub struct Session {
    flows: Flows,
    /// In two halves: a number of 128 bits would ask for an alignment that costs more than it is worth.
    id: (u64, u64),
    epoch: Epoch,
    opened_unix_ms: u64,
    service: Name,
    tenant: Option<Name>,
    last_seen: Instant,
    forward: Volume,
    reverse: Volume,
    version: u32,
    timeouts: IdleTimeouts,
    ingress: Giid,
    forward_interface: Giid,
    reverse_interface: Giid,
    owner: NodeId,
    tcp: Option<TcpState>,
    pub(super) established: bool,
    /// See [`super::offload`].
    pub(super) offloaded: OffloadMarks,
    /// See [`super::peered`].
    pub(super) peered: Option<Box<Peered>>,
}

impl Session {
    pub(super) fn open(new: NewSession, now: Instant) -> Self {
        let record = SessionRecord {
            id: new.id,
            // Nobody's until it is taken for replication, which stamps it.
            owner: NodeId(0),
            epoch: Epoch::NONE,
            version: 0,
            forward: new.forward,
            reverse: new.reverse,
            ingress: new.ingress,
            forward_hop: new.forward_hop,
            reverse_hop: new.reverse_hop,
            service: new.service,
            tenant: new.tenant,
            tcp: new.segment.map(tcp_state::opening),
            established: false,
            initial_timeout_ms: new.timeouts.initial_ms,
            timeout_ms: new.timeouts.established_ms,
            opened_unix_ms: new.opened_unix_ms,
            peering: new.peering,
        };
        Self::replicated(record, now)
    }

    pub(super) fn replicated(record: SessionRecord, now: Instant) -> Self {
        Self {
            flows: Flows::from(Wide {
                forward: record.forward,
                reverse: record.reverse,
                forward_neighbor: record.forward_hop.neighbor,
                reverse_neighbor: record.reverse_hop.neighbor,
            }),
            timeouts: record.timeouts(),
            id: halves(record.id),
            epoch: record.epoch,
            opened_unix_ms: record.opened_unix_ms,
            service: record.service,
            tenant: record.tenant,
            last_seen: now,
            forward: Volume::default(),
            reverse: Volume::default(),
            version: record.version,
            ingress: record.ingress,
            forward_interface: record.forward_hop.interface,
            reverse_interface: record.reverse_hop.interface,
            owner: record.owner,
            tcp: record.tcp,
            established: record.established,
            offloaded: OffloadMarks::default(),
            peered: record.peering.map(|it| Box::new(Peered::new(*it, now))),
        }
    }

    /// What is replicated of it. Owner, epoch and version are those of the last replication.
    pub fn record(&self) -> SessionRecord {
        SessionRecord {
            id: self.id(),
            owner: self.owner,
            epoch: self.epoch,
            version: self.version,
            forward: self.key(Direction::Forward),
            reverse: self.key(Direction::Reverse),
            ingress: self.ingress,
            forward_hop: self.hop(Direction::Forward),
            reverse_hop: self.hop(Direction::Reverse),
            service: self.service.clone(),
            tenant: self.tenant.clone(),
            tcp: self.tcp,
            established: self.established,
            initial_timeout_ms: self.timeouts.initial_ms,
            timeout_ms: self.timeouts.established_ms,
            opened_unix_ms: self.opened_unix_ms,
            peering: self.peered().map(|it| Box::new(it.peering.clone())),
        }
    }

    /// Its id.
    #[inline]
    pub fn id(&self) -> SessionId {
        let (high, low) = self.id;
        SessionId(u128::from(high) << 64 | u128::from(low))
    }

    /// The service that was asked for.
    pub const fn service(&self) -> &Name {
        &self.service
    }

    /// Who asked; `None` is the global tenant.
    pub const fn tenant(&self) -> Option<&Name> {
        self.tenant.as_ref()
    }

    /// Rank of its last replication.
    pub const fn rank(&self) -> (Epoch, u32) {
        (self.epoch, self.version)
    }

    /// Where packets of this direction arrive.
    #[inline]
    pub const fn arrives_at(&self, direction: Direction) -> Giid {
        match direction {
            Direction::Forward => self.ingress,
            Direction::Reverse => self.forward_interface,
        }
    }

    /// Whether it has been answered, and data in either direction leaves its state unchanged.
    pub fn is_steady(&self) -> bool {
        self.established && self.is_settled()
    }

    /// Whether nothing that plain packets say changes it any more.
    pub(super) fn is_settled(&self) -> bool {
        if !self.is_plain() {
            return false;
        }
        match self.tcp {
            // The fast path does not read portless protocols.
            None => !self.key(Direction::Forward).protocol.is_portless(),
            Some(TcpState::Established) => self.established,
            Some(
                TcpState::SynSent
                | TcpState::SynReceived
                | TcpState::FinWait(_)
                | TcpState::Closing
                | TcpState::TimeWait
                | TcpState::Reset,
            ) => false,
        }
    }

    /// What packets change of the record.
    pub(super) const fn progress(&self) -> (Option<TcpState>, bool) {
        (self.tcp, self.established)
    }

    /// The key with which packets of this direction arrive.
    #[inline]
    pub fn key(&self, direction: Direction) -> FlowKey {
        self.flows.key(direction)
    }

    /// Whether packets with `key` are of this direction.
    #[inline]
    pub(super) fn matches(&self, direction: Direction, key: &FlowKey) -> bool {
        self.flows.matches(direction, key)
    }

    /// The key with which packets of this direction leave: what the other direction arrives with,
    /// turned round.
    #[inline]
    pub fn outgoing(&self, direction: Direction) -> FlowKey {
        let other = match direction {
            Direction::Forward => Direction::Reverse,
            Direction::Reverse => Direction::Forward,
        };
        self.key(other).reversed()
    }

    /// Where packets of this direction leave.
    #[inline]
    pub const fn hop(&self, direction: Direction) -> Hop {
        Hop {
            interface: match direction {
                Direction::Forward => self.forward_interface,
                Direction::Reverse => self.reverse_interface,
            },
            neighbor: self.flows.neighbor(direction),
        }
    }

    /// Where both directions leave.
    pub const fn hops(&self) -> Hops {
        Hops {
            forward: self.hop(Direction::Forward),
            reverse: self.hop(Direction::Reverse),
        }
    }

    /// What this table has seen of a direction, and what the fast path had repeated when it was last taken back.
    pub const fn volume(&self, direction: Direction) -> Volume {
        match direction {
            Direction::Forward => self.forward,
            Direction::Reverse => self.reverse,
        }
    }

    /// Whether the fast path may have seen more of it.
    pub const fn is_offloaded(&self, direction: Direction) -> bool {
        self.offloaded.of(direction).is_some()
    }

    /// The last packet that this node has seen, or when it learned the session.
    pub const fn last_seen(&self) -> Instant {
        self.last_seen
    }

    /// How long it may be idle in its present state.
    pub fn idle_timeout(&self) -> Duration {
        self.timeouts.of(self.tcp, self.established)
    }

    /// The inside endpoint and its translation, when the session has source NAT.
    pub fn mapping(&self) -> Option<(Endpoint, Endpoint)> {
        let inside = self.context().src;
        let outside = self.key(Direction::Reverse).dst;
        (inside != outside && !self.goes_to_peer(Direction::Forward)).then_some((inside, outside))
    }

    #[inline]
    pub(super) fn count(&mut self, direction: Direction, volume: Volume, last: Instant) {
        self.last_seen = self.last_seen.max(last);
        match direction {
            Direction::Forward => self.forward.add(volume),
            Direction::Reverse => self.reverse.add(volume),
        }
    }

    /// Updates the state. A session becomes established by a TCP handshake, or else by its first reverse packet. One that
    /// leaves by its ingress interface does not wait for that, because replies may bypass the router.
    #[inline]
    pub(super) fn follow(&mut self, direction: Direction, segment: Option<Segment>) {
        let is_answered = matches!(direction, Direction::Reverse) || self.is_one_armed();
        match (self.tcp, segment) {
            // The RST and the SYN that led here were stray.
            (Some(TcpState::SynSent), Some(Segment::Ack)) if self.established => {
                self.tcp = Some(TcpState::Established);
            }
            (Some(state), Some(segment)) => {
                let next = tcp_state::next(state, direction, segment);
                self.tcp = Some(next);
                self.established = match next {
                    TcpState::SynSent => {
                        self.established && matches!(state, TcpState::Reset | TcpState::SynSent)
                    }
                    TcpState::SynReceived => false,
                    TcpState::Reset => self.established,
                    TcpState::Established
                    | TcpState::FinWait(_)
                    | TcpState::Closing
                    | TcpState::TimeWait => {
                        self.established || is_answered || state == TcpState::SynReceived
                    }
                };
            }
            (None, _) => self.established |= is_answered,
            // A later fragment has no flags.
            (Some(_), None) => {}
        }
    }

    /// Whether it leaves by the interface on which it arrives, and replies can bypass the router.
    fn is_one_armed(&self) -> bool {
        self.ingress == self.forward_interface && self.peered.is_none() && self.mapping().is_none()
    }

    /// The state of its TCP connection; `None` for other protocols.
    #[must_use]
    pub const fn tcp_state(&self) -> Option<TcpState> {
        self.tcp
    }

    /// Whether its TCP connection has ended, as far as the router can see.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.tcp.is_some_and(tcp_state::is_over)
    }

    /// [`Session::idle_timeout`], shortened by the router's timeouts for closing connections.
    #[must_use]
    pub fn idle_timeout_under(&self, limits: &SessionLimits) -> Duration {
        let limit = match self.tcp {
            Some(TcpState::TimeWait) => limits.tcp_time_wait,
            Some(TcpState::Closing | TcpState::Reset) => limits.tcp_closing,
            // The second FIN may bypass the router.
            Some(TcpState::FinWait(_)) if self.is_one_armed() => limits.tcp_closing,
            Some(
                TcpState::SynSent
                | TcpState::SynReceived
                | TcpState::Established
                | TcpState::FinWait(_),
            )
            | None => Duration::MAX,
        };
        self.idle_timeout().min(limit)
    }

    pub(super) fn set_hops(&mut self, Hops { forward, reverse }: Hops, now: Instant) {
        self.last_seen = now;
        self.forward_interface = forward.interface;
        self.reverse_interface = reverse.interface;
        self.flows = self
            .flows
            .with_neighbors(forward.neighbor, reverse.neighbor);
    }

    pub(super) fn set_keys(&mut self, forward: FlowKey, reverse: FlowKey, hops: Hops) {
        self.ingress = hops.reverse.interface;
        self.flows = Flows::from(Wide {
            forward,
            reverse,
            forward_neighbor: hops.forward.neighbor,
            reverse_neighbor: hops.reverse.neighbor,
        });
    }

    /// Gives the record the rank after the last one; `false` when a higher epoch has written it
    /// already, against which nothing of ours counts.
    pub(super) fn stamp(&mut self, stamp: Stamp) -> bool {
        if self.epoch > stamp.epoch {
            return false;
        }
        self.version = if self.epoch == stamp.epoch {
            self.version.saturating_add(1)
        } else {
            1
        };
        self.epoch = stamp.epoch;
        self.owner = stamp.owner;
        true
    }

    /// Takes a newer record with the same keys.
    pub(super) fn update(&mut self, record: SessionRecord, now: Instant) {
        let (forward, reverse, offloaded) = (self.forward, self.reverse, self.offloaded);
        // The replay windows must outlive an update from the other node.
        let cipher = self.peered.as_mut().and_then(|it| it.cipher.take());
        *self = Self {
            forward,
            reverse,
            offloaded,
            ..Self::replicated(record, now)
        };
        if let Some(peered) = &mut self.peered {
            peered.cipher = cipher;
        }
    }

    /// The session's part of the digest; zero until it has been replicated.
    pub(super) fn fingerprint(&self) -> u64 {
        self.id().fingerprint(self.rank())
    }
}

fn halves(id: SessionId) -> (u64, u64) {
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    (half(id.0 >> 64), half(id.0))
}
