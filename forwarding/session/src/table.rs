//! The session table of one session processor: lookup by either direction's key, state tracking, expiry and
//! replication.
//!
//! One thread owns a table. On standby it only installs replicated changes ([`SessionTable::apply_replicated_change`]).
//! [`SessionTable::take_group_ownership`] makes it active without touching any session. Nothing here allocates for a packet of a
//! known session, and no session moves while the table grows.
//!
//! ```text
//!  key ──► keys: Index ──► slot, direction ──► sessions: Slab<Session>
//!  id  ──► ids:  Index ──► slot                wheel: timers by slot
//!                                              changes: slots to be replicated, removals
//! ```

mod accounting;
mod audit;
mod changes;
mod client_traffic;
mod eviction;
mod flows;
mod group_transfer;
mod hosts;
mod install;
mod migration;
mod offload;
mod ownership;
mod peered;
mod prefetch;
mod relayed;
mod removal;
mod session;
mod tombstones;
mod traffic_scan;
mod translation;
mod uplink_evidence;

use types::{
    Direction, DropReason, Epoch, FlowKey, Instant, NodeId, PerGroup, SessionId, SessionLimits,
    SessionTableDigest, TrafficCounts,
};

use crate::expiry::TimerWheel;
use crate::index::HashIndex;
use crate::slab::Slab;
use crate::tcp_state::{self, SegmentKind};

pub use accounting::PerServiceSessionStats;
pub use audit::{AuditEntry, RepairOutcome, SessionMismatch};
pub use client_traffic::{ClientCounts, ClientKey, ClientSample, ClientScope};
pub use eviction::{InitiatorNetwork, Shortage};
pub use install::InstallOutcome;
pub use migration::MigratingSession;
pub use offload::{EvictedFlow, OffloadUsage};
pub use peered::SvrSession;
pub use relayed::relay_hop;
pub use session::{Hops, NewSession, Session};
pub use traffic_scan::Traffic;
pub use translation::Translation;
pub use uplink_evidence::{Destination, ObservedUplinks, UplinkSample, destination_of};

use accounting::Accounting;
use changes::ChangeQueue;
use ownership::RedundancyGroupOwnership;
use tombstones::Tombstones;
use traffic_scan::TrafficScan;

/// The most sessions that one table's index can hold.
const MAX_SESSIONS: usize = 1 << 29;

/// The position of a session in its table; valid until that session is removed.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Slot(pub(crate) u32);

impl Slot {
    /// The slot's index, which is below [`SessionTable::slot_count`].
    pub const fn index(self) -> u32 {
        self.0
    }
}

/// The result of looking up a packet's flow key: its session and direction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionMatch {
    /// The session's slot.
    pub slot: Slot,
    /// The packet's direction in the session.
    pub direction: Direction,
}

/// The state transitions that a packet caused in its session.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SessionTransitions {
    /// Whether the session became established with this packet.
    pub became_established: bool,
    /// Whether this packet closed the connection. The session stays until its idle timeout.
    pub closed: bool,
}

/// The node and epoch (its period in the active role) that are written into replicated session records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OwnerAndEpoch {
    /// The ID of the local node, which owns the published sessions.
    pub owner: NodeId,
    /// The epoch in which this node is active.
    pub epoch: Epoch,
}

/// The session table of one session processor.
#[derive(Debug)]
pub struct SessionTable {
    sessions: Slab<Session>,
    key_index: HashIndex,
    id_index: HashIndex,
    timer_wheel: TimerWheel,
    changes: ChangeQueue,
    tombstones: Tombstones,
    hasher: ahash::RandomState,
    limits: SessionLimits,
    hosts: hosts::HostSessionCounts,
    cursors: eviction::EvictionCursors,
    ownerships: PerGroup<RedundancyGroupOwnership>,
    digest: SessionTableDigest,
    accounting: Accounting,
    clients: client_traffic::ClientAccounting,
    traffic_scan: TrafficScan,
    uplinks: uplink_evidence::UplinkSampler,
    /// Flows that are still to be removed from the XDP and TC maps.
    evicted_flows: Vec<EvictedFlow>,
    nat_collisions: u64,
    transfers_in: u64,
}

impl SessionTable {
    /// Creates a standby table for at most `max_sessions`. The hasher's seeds must be random, so that clients cannot
    /// select a bucket by their choice of ports.
    pub fn new(max_sessions: usize, hasher: ahash::RandomState) -> Self {
        let limit = max_sessions.min(MAX_SESSIONS);
        Self {
            sessions: Slab::new(),
            key_index: HashIndex::new(),
            id_index: HashIndex::new(),
            timer_wheel: TimerWheel::new(),
            changes: ChangeQueue::new(limit),
            tombstones: Tombstones::new(hasher.clone()),
            accounting: Accounting::new(hasher.clone()),
            clients: client_traffic::ClientAccounting::default(),
            traffic_scan: TrafficScan::new(),
            uplinks: uplink_evidence::UplinkSampler::default(),
            hosts: hosts::HostSessionCounts::new(hasher.clone()),
            cursors: eviction::EvictionCursors::default(),
            hasher,
            limits: SessionLimits::with_capacity(limit),
            ownerships: PerGroup::default(),
            digest: SessionTableDigest::default(),
            evicted_flows: Vec::new(),
            nat_collisions: 0,
            transfers_in: 0,
        }
    }

    /// Finds the session and direction of a packet by its untranslated flow key.
    #[inline]
    pub fn lookup(&self, key: &FlowKey) -> Option<SessionMatch> {
        let entry = self.key_index.find(self.hash_key(key), |entry| {
            let (index, direction) = unpack_entry(entry);
            let session = self.sessions.get(index);
            session.is_some_and(|it| it.matches(direction, key))
        })?;
        let (index, direction) = unpack_entry(entry);
        Some(SessionMatch {
            slot: Slot(index),
            direction,
        })
    }

    /// The session in a slot.
    #[inline]
    pub fn get(&self, slot: Slot) -> Option<&Session> {
        self.sessions.get(slot.0)
    }

    /// The slot with `index`, if it holds a session. Valid indexes are below [`SessionTable::slot_count`].
    pub fn occupied_slot_at(&self, index: u32) -> Option<Slot> {
        self.sessions.get(index).map(|_| Slot(index))
    }

    /// Finds a session's slot by its ID.
    pub fn find(&self, id: SessionId) -> Option<Slot> {
        let has_id = |index| self.sessions.get(index).is_some_and(|it| it.id() == id);
        self.id_index.find(self.hash_id(id), has_id).map(Slot)
    }

    /// Opens a session, without counting its first packet; call [`SessionTable::record_packet`] for that.
    pub fn open(&mut self, new: NewSession, now: Instant) -> Result<Slot, DropReason> {
        if self.sessions.len() >= self.limits.max_sessions {
            return Err(DropReason::SessionTableFull);
        }
        let (reverse, id) = (self.hash_key(&new.reverse), self.hash_id(new.id));
        self.key_index.prefetch(reverse);
        self.id_index.prefetch(id);
        // Mappings from `nat` never collide. A collision would let the sender receive the packets of another session.
        if self.lookup(&new.forward).is_some() || self.lookup(&new.reverse).is_some() {
            return Err(DropReason::UnsolicitedInbound);
        }
        let session = Session::open(new, now);
        self.uplinks.record_open(&session, now);
        self.accounting.add(&session).opened_since_last_take += 1;
        let slot = self.insert_counted(session, now);
        self.changes.mark_changed(slot.0);
        Ok(slot)
    }

    /// Updates a session's counters and state for one packet. `segment` is `None` unless it is TCP.
    #[inline]
    pub fn record_packet(
        &mut self,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
        bytes: usize,
        now: Instant,
    ) -> SessionTransitions {
        self.record_packets(hit, segment, TrafficCounts::single_packet(bytes), now)
    }

    /// Like [`Self::record_packet`], for a frame that may stand for several packets.
    #[inline]
    pub fn record_packets(
        &mut self,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
        volume: TrafficCounts,
        now: Instant,
    ) -> SessionTransitions {
        let Some(session) = self.sessions.get_mut(hit.slot.0) else {
            return SessionTransitions::default();
        };
        session.add_traffic(hit.direction, volume, now);
        let before = session.tcp_state_and_established();
        session.update_connection_state(hit.direction, segment);
        let after = session.tcp_state_and_established();
        if before == after {
            return SessionTransitions::default();
        }
        if !before.1 && volume.packets > 0 {
            self.uplinks.record_handshake(session, hit.direction, now);
        }
        if session.offloaded.is_any_offloaded() && !session.is_offloadable() {
            offload::queue_fast_path_session_removal(session, &mut self.evicted_flows);
        }
        let deadline = now + session.effective_idle_timeout(&self.limits);
        self.changes.mark_changed(hit.slot.0);
        // Rearm the timer, because the new state's timeout may be shorter.
        self.timer_wheel.arm(hit.slot.0, deadline, now);
        let over = |tcp: Option<_>| tcp.is_some_and(tcp_state::is_terminated);
        SessionTransitions {
            became_established: after.1 && !before.1,
            closed: over(after.0) && !over(before.0),
        }
    }

    /// Sets a session's next hops after a FIB or configuration change. Returns whether they changed.
    pub fn reroute(&mut self, slot: Slot, hops: Hops, now: Instant) -> bool {
        let Some(session) = self.sessions.get_mut(slot.0) else {
            return false;
        };
        let moves = session.hops() != hops;
        if moves {
            // The offloaded flows have the old next hops and ingress interfaces.
            offload::queue_fast_path_session_removal(session, &mut self.evicted_flows);
            self.accounting
                .change_and_recount_session(session, |it| it.set_hops(hops, now));
            self.changes.mark_changed(slot.0);
        }
        moves
    }

    /// All sessions, in the order of their slots.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, &Session)> {
        self.sessions.iter().map(|(index, it)| (Slot(index), it))
    }

    /// The number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether the table has no sessions.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The table's current limits.
    #[must_use]
    pub const fn limits(&self) -> &SessionLimits {
        &self.limits
    }

    /// Applies new limits without ending any session.
    pub fn set_limits(&mut self, limits: SessionLimits) {
        let max_sessions = limits.max_sessions.min(MAX_SESSIONS);
        self.changes.raise_queue_length_limit(max_sessions);
        self.limits = SessionLimits {
            max_sessions,
            ..limits
        };
    }

    /// The maximum number of sessions.
    pub const fn max_sessions(&self) -> usize {
        self.limits.max_sessions
    }

    /// The incrementally updated digest of the replicated sessions. It is equal on nodes that hold the same versions of
    /// the same sessions; unpublished sessions do not count.
    pub const fn digest(&self) -> &SessionTableDigest {
        &self.digest
    }

    fn insert(&mut self, session: Session, now: Instant) -> Slot {
        self.accounting.add(&session);
        self.insert_counted(session, now)
    }

    /// Inserts a session that the accounting includes already.
    fn insert_counted(&mut self, session: Session, now: Instant) -> Slot {
        let forward = self.hash_key(&session.key(Direction::Forward));
        let reverse = self.hash_key(&session.key(Direction::Reverse));
        let id = self.hash_id(session.id());
        let deadline = now + session.effective_idle_timeout(&self.limits);
        self.digest.add(session.id(), session.fingerprint());
        if !session.is_onward_leg() {
            self.hosts.add(session.original_key().src.ip, 1);
        }
        let index = self.sessions.insert(session);
        self.key_index
            .insert(forward, pack_entry(index, Direction::Forward));
        self.key_index
            .insert(reverse, pack_entry(index, Direction::Reverse));
        self.id_index.insert(id, index);
        self.timer_wheel.arm(index, deadline, now);
        Slot(index)
    }

    #[inline]
    fn hash_key(&self, key: &FlowKey) -> u64 {
        use std::net::IpAddr::{V4, V6};
        // A few wide integers hash faster than the many bytes of an address.
        let ports = u64::from(key.src.port) << 32
            | u64::from(key.dst.port) << 8
            | u64::from(key.protocol.0);
        match (key.src.ip, key.dst.ip) {
            (V4(src), V4(dst)) => {
                let addresses = u64::from(src.to_bits()) << 32 | u64::from(dst.to_bits());
                self.hasher.hash_one((addresses, ports))
            }
            (V6(src), V6(dst)) => self.hasher.hash_one((src.to_bits(), dst.to_bits(), ports)),
            (V4(_), V6(_)) | (V6(_), V4(_)) => self.hasher.hash_one(key),
        }
    }

    fn hash_id(&self, id: SessionId) -> u64 {
        self.hasher.hash_one(id.0)
    }
}

/// The value that the key index stores: a slot index, with the direction in the lowest bit.
const fn pack_entry(index: u32, direction: Direction) -> u32 {
    match direction {
        Direction::Forward => index << 1,
        Direction::Reverse => index << 1 | 1,
    }
}

const fn unpack_entry(entry: u32) -> (u32, Direction) {
    let direction = if entry & 1 == 0 {
        Direction::Forward
    } else {
        Direction::Reverse
    };
    (entry >> 1, direction)
}

#[cfg(test)]
mod tests;
