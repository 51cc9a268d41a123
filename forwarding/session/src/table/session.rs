//! A session table entry: the replicated record and the node-local state.

use core::time::Duration;

use types::shaping::Marking;
use types::{
    Direction, Endpoint, Epoch, FlowKey, Giid, Hop, IdleTimeouts, Instant, Name, NodeId, SessionId,
    SessionLimits, SessionRecord, SvrSessionInfo, TcpState, TrafficCounts,
};

use super::OwnerAndEpoch;
use super::flows::{SessionFlows, UnpackedFlows};
use super::offload::OffloadedDirections;
use super::peered::SvrSession;
use crate::policy::Timeouts;
use crate::tcp_state::{self, SegmentKind};

/// The parameters for opening a session.
#[derive(Clone, Debug)]
pub struct NewSession {
    /// The session ID, allocated by [`crate::SessionIdGenerator`].
    pub id: SessionId,
    /// Flow key of packets from the initiator, before translation.
    pub forward: FlowKey,
    /// Flow key of reply packets, before translation; its `dst` is the initiator's translated source.
    pub reverse: FlowKey,
    /// The ingress interface of forward packets.
    pub ingress: Giid,
    /// The egress interface and next hop of forward packets.
    pub forward_hop: Hop,
    /// The egress interface and next hop of reverse packets.
    pub reverse_hop: Hop,
    /// The service that the first packet matched.
    pub service: Name,
    /// The initiator's tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The first segment of a TCP session; `None` for other protocols.
    pub first_tcp_segment: Option<SegmentKind>,
    /// The initial and established idle timeouts.
    pub timeouts: Timeouts,
    /// The creation time in Unix milliseconds, for display only.
    pub opened_unix_ms: u64,
    /// The SVR state, if the session runs through an SVR peer.
    pub svr_info: Option<Box<SvrSessionInfo>>,
}

/// The egress interface and next hop of each direction of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hops {
    /// The next hop of packets from the initiator.
    pub forward: Hop,
    /// The next hop of packets to the initiator.
    pub reverse: Hop,
}

/// A session table entry: the replicated record in a compact layout, and node-local state such as counters.
#[derive(Debug)]
pub struct Session {
    flows: SessionFlows,
    /// The session ID as high and low halves, because the alignment of a `u128` would add padding.
    id: (u64, u64),
    epoch: Epoch,
    opened_unix_ms: u64,
    service: Name,
    tenant: Option<Name>,
    last_seen: Instant,
    forward_volume: TrafficCounts,
    reverse_volume: TrafficCounts,
    version: u32,
    timeouts: IdleTimeouts,
    ingress: Giid,
    forward_interface: Giid,
    reverse_interface: Giid,
    owner: NodeId,
    tcp: Option<TcpState>,
    pub(super) established: bool,
    /// Which directions are offloaded to the fast path; see [`super::offload`].
    pub(super) offloaded: OffloadedDirections,
    pub(super) marking: Option<Marking>,
    /// The SVR state, if the session runs through an SVR peer; see [`super::peered`].
    pub(super) svr_state: Option<Box<SvrSession>>,
}

impl Session {
    pub(super) fn open(new: NewSession, now: Instant) -> Self {
        let record = SessionRecord {
            id: new.id,
            // `try_set_owner_and_epoch` sets the owner, epoch and version when the session is first published.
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
            tcp: new.first_tcp_segment.map(tcp_state::initial_state),
            established: false,
            initial_timeout_ms: new.timeouts.until_established_ms,
            timeout_ms: new.timeouts.established_ms,
            opened_unix_ms: new.opened_unix_ms,
            peering: new.svr_info,
        };
        Self::from_record(record, now)
    }

    pub(super) fn from_record(record: SessionRecord, now: Instant) -> Self {
        Self {
            flows: SessionFlows::from(UnpackedFlows {
                forward: record.forward,
                reverse: record.reverse,
                forward_neighbor: record.forward_hop.neighbor,
                reverse_neighbor: record.reverse_hop.neighbor,
            }),
            timeouts: record.timeouts(),
            id: id_high_and_low_halves(record.id),
            epoch: record.epoch,
            opened_unix_ms: record.opened_unix_ms,
            service: record.service,
            tenant: record.tenant,
            last_seen: now,
            forward_volume: TrafficCounts::default(),
            reverse_volume: TrafficCounts::default(),
            version: record.version,
            ingress: record.ingress,
            forward_interface: record.forward_hop.interface,
            reverse_interface: record.reverse_hop.interface,
            owner: record.owner,
            tcp: record.tcp,
            established: record.established,
            offloaded: OffloadedDirections::default(),
            marking: None,
            svr_state: record.peering.map(|it| Box::new(SvrSession::new(*it, now))),
        }
    }

    /// Builds the record that is replicated. Its owner, epoch and version are those of the last replication.
    pub fn to_record(&self) -> SessionRecord {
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
            initial_timeout_ms: self.timeouts.unestablished_ms,
            timeout_ms: self.timeouts.established_ms,
            opened_unix_ms: self.opened_unix_ms,
            peering: self.svr_state().map(|it| Box::new(it.peering.clone())),
        }
    }

    /// The session ID.
    #[inline]
    pub fn id(&self) -> SessionId {
        let (high, low) = self.id;
        SessionId(u128::from(high) << 64 | u128::from(low))
    }

    /// The service that the session's first packet matched.
    pub const fn service(&self) -> &Name {
        &self.service
    }

    /// The initiator's tenant; `None` is the global tenant.
    pub const fn tenant(&self) -> Option<&Name> {
        self.tenant.as_ref()
    }

    /// The priority and DSCP that this node has derived from the firewall rules; `None` if it has not needed them yet.
    /// They are not replicated, so the session record keeps its format, and revalidation applies a changed rule.
    pub const fn marking(&self) -> Option<Marking> {
        self.marking
    }

    /// The (epoch, version) of the last replicated record. Of two records, the higher pair wins.
    pub const fn epoch_and_version(&self) -> (Epoch, u32) {
        (self.epoch, self.version)
    }

    /// The ingress interface of packets in `direction`.
    #[inline]
    pub const fn ingress_interface(&self, direction: Direction) -> Giid {
        match direction {
            Direction::Forward => self.ingress,
            Direction::Reverse => self.forward_interface,
        }
    }

    /// Whether the session has completed its TCP handshake, or else has seen a reply.
    pub const fn is_established(&self) -> bool {
        self.established
    }

    /// Whether the session is established, and data packets in either direction leave its state unchanged.
    pub fn is_established_and_offloadable(&self) -> bool {
        self.established && self.is_offloadable()
    }

    /// Whether the fast path can forward the session: its packets keep their length (no SVR metadata, encryption or
    /// duplication), and data packets no longer change its TCP state.
    pub(super) fn is_offloadable(&self) -> bool {
        if !self.needs_only_header_rewrite() {
            return false;
        }
        match self.tcp {
            // Of the protocols without ports, the fast path parses only ESP.
            None => {
                let protocol = self.key(Direction::Forward).protocol;
                !protocol.is_portless() || protocol == types::Protocol::ESP
            }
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

    /// The record fields that packets can change: the TCP state and the `established` flag.
    pub(super) const fn tcp_state_and_established(&self) -> (Option<TcpState>, bool) {
        (self.tcp, self.established)
    }

    /// The flow key of packets in `direction`, before translation.
    #[inline]
    pub fn key(&self, direction: Direction) -> FlowKey {
        self.flows.key(direction)
    }

    #[inline]
    pub(super) fn matches(&self, direction: Direction, key: &FlowKey) -> bool {
        self.flows.matches(direction, key)
    }

    /// The flow key of packets in `direction` after translation, which is the opposite direction's key reversed.
    #[inline]
    pub fn translated_key(&self, direction: Direction) -> FlowKey {
        let other = match direction {
            Direction::Forward => Direction::Reverse,
            Direction::Reverse => Direction::Forward,
        };
        self.key(other).reversed()
    }

    /// The egress interface and next hop of packets in `direction`.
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

    /// The egress interfaces and next hops of both directions.
    pub const fn hops(&self) -> Hops {
        Hops {
            forward: self.hop(Direction::Forward),
            reverse: self.hop(Direction::Reverse),
        }
    }

    /// Packet and byte counters of `direction`. Fast path traffic is included only up to the flow's last eviction.
    pub const fn traffic_counts(&self, direction: Direction) -> TrafficCounts {
        match direction {
            Direction::Forward => self.forward_volume,
            Direction::Reverse => self.reverse_volume,
        }
    }

    /// Whether `direction` is offloaded, so that the fast path may have forwarded packets not yet counted here.
    pub const fn is_offloaded(&self, direction: Direction) -> bool {
        self.offloaded.for_direction(direction).is_some()
    }

    /// The time of the last packet on this node, or the time at which the replicated record was installed.
    pub const fn last_seen(&self) -> Instant {
        self.last_seen
    }

    /// When the session was opened, in milliseconds of Unix time.
    pub const fn opened_unix_ms(&self) -> u64 {
        self.opened_unix_ms
    }

    /// The idle timeout for the session's current state.
    pub fn idle_timeout(&self) -> Duration {
        self.timeouts.for_state(self.tcp, self.established)
    }

    /// The inside source endpoint and the outside endpoint that it is translated to; `None` without source NAT.
    pub fn source_nat_mapping(&self) -> Option<(Endpoint, Endpoint)> {
        let inside = self.original_key().src;
        let outside = self.key(Direction::Reverse).dst;
        (inside != outside && !self.goes_to_peer(Direction::Forward)).then_some((inside, outside))
    }

    #[inline]
    pub(super) fn add_traffic(
        &mut self,
        direction: Direction,
        volume: TrafficCounts,
        last: Instant,
    ) {
        self.last_seen = self.last_seen.max(last);
        match direction {
            Direction::Forward => self.forward_volume.add(volume),
            Direction::Reverse => self.reverse_volume.add(volume),
        }
    }

    /// Updates the connection state for a packet. A session becomes established by a TCP handshake, or else by its
    /// first reverse packet. A session whose egress is its ingress interface needs no reverse packet, because replies
    /// may bypass the router.
    #[inline]
    pub(super) fn update_connection_state(
        &mut self,
        direction: Direction,
        segment: Option<SegmentKind>,
    ) {
        let is_answered = matches!(direction, Direction::Reverse) || self.is_one_armed();
        match (self.tcp, segment) {
            // The connection is still alive, so the RST and the SYN that led to `SynSent` were stray segments.
            (Some(TcpState::SynSent), Some(SegmentKind::Ack)) if self.established => {
                self.tcp = Some(TcpState::Established);
            }
            (Some(state), Some(segment)) => {
                let next = tcp_state::next_state(state, direction, segment);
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

    /// Whether the session leaves by its ingress interface without NAT or SVR, so that replies can bypass the router.
    fn is_one_armed(&self) -> bool {
        self.ingress == self.forward_interface
            && self.svr_state.is_none()
            && self.source_nat_mapping().is_none()
    }

    /// The TCP connection state; `None` for other protocols.
    #[must_use]
    pub const fn tcp_state(&self) -> Option<TcpState> {
        self.tcp
    }

    /// Whether the session's TCP connection has been closed or reset, judging by the observed flags.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.tcp.is_some_and(tcp_state::is_terminated)
    }

    /// [`Session::idle_timeout`], shortened by the router's timeouts for closing connections.
    #[must_use]
    pub fn effective_idle_timeout(&self, limits: &SessionLimits) -> Duration {
        let limit = match self.tcp {
            Some(TcpState::TimeWait) => limits.tcp_time_wait_timeout,
            Some(TcpState::Closing | TcpState::Reset) => limits.tcp_closing_timeout,
            // The second FIN may bypass the router.
            Some(TcpState::FinWait(_)) if self.is_one_armed() => limits.tcp_closing_timeout,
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
        let flows = &self.flows;
        self.flows = flows.with_neighbors(forward.neighbor, reverse.neighbor);
    }

    pub(super) fn set_keys(&mut self, forward: FlowKey, reverse: FlowKey, hops: Hops) {
        self.ingress = hops.reverse.interface;
        self.flows = SessionFlows::from(UnpackedFlows {
            forward,
            reverse,
            forward_neighbor: hops.forward.neighbor,
            reverse_neighbor: hops.reverse.neighbor,
        });
    }

    /// Sets the owner and epoch from `stamp`, and advances the version. Returns `false` and changes nothing if the
    /// record already has a higher epoch.
    pub(super) fn try_set_owner_and_epoch(&mut self, stamp: OwnerAndEpoch) -> bool {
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

    /// Replaces the record with a newer one that has the same flow keys, keeping the counters and offload state.
    pub(super) fn update_from_record(&mut self, record: SessionRecord, now: Instant) {
        // The replay windows must outlive an update from the other node.
        let cipher = self.svr_state.as_mut().and_then(|it| it.cipher.take());
        *self = Self {
            forward_volume: self.forward_volume,
            reverse_volume: self.reverse_volume,
            offloaded: self.offloaded,
            marking: self.marking,
            ..Self::from_record(record, now)
        };
        if let Some(peered) = &mut self.svr_state {
            peered.cipher = cipher;
        }
    }

    /// The session's contribution to the table digest; zero until the session has been replicated.
    pub(super) fn fingerprint(&self) -> u64 {
        self.id().version_fingerprint(self.epoch_and_version())
    }
}

fn id_high_and_low_halves(id: SessionId) -> (u64, u64) {
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    (half(id.0 >> 64), half(id.0))
}
