//! The sessions of one processor: found by the wire key of either direction, followed, aged,
//! replicated.
//!
//! One thread owns a table. On standby it only takes what is replicated ([`Table::install`]); becoming
//! active is [`Table::adopt`], which touches no session. Nothing here allocates for a packet of a known
//! session, and nothing moves or rehashes while the table grows.
//!
//! ```text
//!  key ──► keys: Index ──► place, direction ──► sessions: Slab<Session>
//!  id  ──► ids:  Index ──► place                wheel: timers by place
//!                                               changes: places to be replicated, removals
//! ```

mod accounting;
mod audit;
mod changes;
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
mod removal;
mod session;
mod tombstones;
mod traffic_scan;
mod translation;

use types::{
    Digest, Direction, DropReason, Epoch, FlowKey, Instant, NodeId, PerGroup, SessionId,
    SessionLimits, Volume,
};

use crate::expiry::Wheel;
use crate::index::Index;
use crate::slab::Slab;
use crate::tcp_state::{self, Segment};

pub use accounting::Share;
pub use audit::{Held, Repair, Repaired};
pub use eviction::{Opener, Shortage};
pub use install::Installed;
pub use migration::Moving;
pub use offload::{EvictedFlow, OffloadUsage};
pub use peered::Peered;
pub use session::{Hops, NewSession, Session};
pub use traffic_scan::Traffic;
pub use translation::Translation;

use accounting::Accounting;
use changes::Changes;
use ownership::Ownership;
use tombstones::Tombstones;
use traffic_scan::TrafficScan;

/// More sessions than this do not fit into the index of one table.
const MOST_SESSIONS: usize = 1 << 29;

/// Place of a session in its table; valid until that session is removed.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Slot(pub(crate) u32);

impl Slot {
    /// Its number among [`Table::places`].
    pub const fn place(self) -> u32 {
        self.0
    }
}

/// What a wire key belongs to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hit {
    /// The session.
    pub slot: Slot,
    /// The packet's direction in it.
    pub direction: Direction,
}

/// What a packet changed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Touched {
    /// The session became established with this packet.
    pub established: bool,
    /// The connection is over since this packet; the session stays for its idle time.
    pub closed: bool,
}

/// Who writes records, and under which epoch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stamp {
    /// This node.
    pub owner: NodeId,
    /// The epoch of the open gate.
    pub epoch: Epoch,
}

/// The sessions of one processor.
#[derive(Debug)]
pub struct Table {
    sessions: Slab<Session>,
    keys: Index,
    ids: Index,
    wheel: Wheel,
    changes: Changes,
    tombstones: Tombstones,
    hasher: ahash::RandomState,
    limits: SessionLimits,
    hosts: hosts::HostCounts,
    scans: eviction::Scans,
    ownerships: PerGroup<Ownership>,
    digest: Digest,
    tally: Accounting,
    survey: TrafficScan,
    /// Flows that the fast path must not repeat any more, not yet told.
    evicted_flows: Vec<EvictedFlow>,
    collisions: u64,
    moves_in: u64,
}

impl Table {
    /// A standby table of at most `max_sessions`. The hasher's seeds must be random: clients choose
    /// their ports, and must not be able to choose their bucket.
    pub fn new(max_sessions: usize, hasher: ahash::RandomState) -> Self {
        let limit = max_sessions.min(MOST_SESSIONS);
        Self {
            sessions: Slab::new(),
            keys: Index::new(limit * 2),
            ids: Index::new(limit),
            wheel: Wheel::new(),
            changes: Changes::new(limit),
            tombstones: Tombstones::new(hasher.clone()),
            tally: Accounting::new(hasher.clone()),
            survey: TrafficScan::new(),
            hosts: hosts::HostCounts::new(hasher.clone()),
            scans: eviction::Scans::default(),
            hasher,
            limits: SessionLimits::of_size(limit),
            ownerships: PerGroup::default(),
            digest: Digest::default(),
            evicted_flows: Vec::new(),
            collisions: 0,
            moves_in: 0,
        }
    }

    /// Which session a packet belongs to, by its key on the wire.
    #[inline]
    pub fn lookup(&self, key: &FlowKey) -> Option<Hit> {
        let entry = self.keys.find(self.hash_key(key), |entry| {
            let (place, direction) = unpack(entry);
            self.sessions
                .get(place)
                .is_some_and(|session| session.matches(direction, key))
        })?;
        let (place, direction) = unpack(entry);
        Some(Hit {
            slot: Slot(place),
            direction,
        })
    }

    /// The session in a slot.
    #[inline]
    pub fn get(&self, slot: Slot) -> Option<&Session> {
        self.sessions.get(slot.0)
    }

    /// The session at a place, if there is one; see [`Table::places`].
    pub fn at(&self, place: u32) -> Option<Slot> {
        self.sessions.get(place).map(|_| Slot(place))
    }

    /// Where a session is, by its id.
    pub fn find(&self, id: SessionId) -> Option<Slot> {
        let found = self.ids.find(self.hash_id(id), |place| {
            self.sessions
                .get(place)
                .is_some_and(|session| session.id() == id)
        });
        found.map(Slot)
    }

    /// Opens a session. The packet that opens it is counted by a [`Table::touch`] afterwards.
    pub fn open(&mut self, new: NewSession, now: Instant) -> Result<Slot, DropReason> {
        if self.sessions.len() >= self.limits.max_sessions {
            return Err(DropReason::SessionTableFull);
        }
        let (reverse, id) = (self.hash_key(&new.reverse), self.hash_id(new.id));
        self.keys.prefetch(reverse);
        self.ids.prefetch(id);
        // With mappings from `nat` this cannot be. Whoever makes it happen asks for packets of a
        // session that is not his.
        if self.lookup(&new.forward).is_some() || self.lookup(&new.reverse).is_some() {
            return Err(DropReason::UnsolicitedInbound);
        }
        let session = Session::open(new, now);
        self.tally.of(&session).share.opened += 1;
        let slot = self.insert(session, now);
        self.changes.mark(slot.0);
        Ok(slot)
    }

    /// A packet of a known session went by. `segment` is what its TCP flags say, `None` for other
    /// protocols.
    #[inline]
    pub fn touch(
        &mut self,
        hit: Hit,
        segment: Option<Segment>,
        bytes: usize,
        now: Instant,
    ) -> Touched {
        let Some(session) = self.sessions.get_mut(hit.slot.0) else {
            return Touched::default();
        };
        session.count(hit.direction, Volume::packet(bytes), now);
        let before = session.progress();
        session.follow(hit.direction, segment);
        let after = session.progress();
        if before == after {
            return Touched::default();
        }
        if !session.is_settled() {
            offload::evict_offloaded(session, &mut self.evicted_flows);
        }
        let deadline = now + session.idle_timeout_under(&self.limits);
        self.changes.mark(hit.slot.0);
        // The new state's timeout may be the shorter one, which no timer of the old one would see.
        self.wheel.arm(hit.slot.0, deadline, now);
        let over = |tcp: Option<_>| tcp.is_some_and(tcp_state::is_over);
        Touched {
            established: after.1 && !before.1,
            closed: over(after.0) && !over(before.0),
        }
    }

    /// Lets a session's packets leave elsewhere from now on, because the FIB or the configuration has changed; whether that
    /// is another way than before.
    pub fn reroute(&mut self, slot: Slot, hops: Hops, now: Instant) -> bool {
        let Some(session) = self.sessions.get_mut(slot.0) else {
            return false;
        };
        let moves = session.hops() != hops;
        if moves {
            // The fast path repeats the former way, and knows packets by where they arrived before.
            offload::evict_offloaded(session, &mut self.evicted_flows);
            self.tally.follow(session, |it| it.set_hops(hops, now));
            self.changes.mark(slot.0);
        }
        moves
    }

    /// All sessions, in the order of their slots.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, &Session)> {
        self.sessions
            .iter()
            .map(|(place, session)| (Slot(place), session))
    }

    /// How many sessions there are.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The limits that apply.
    #[must_use]
    pub const fn limits(&self) -> &SessionLimits {
        &self.limits
    }

    /// Applies new limits and ends no session. A larger size may rebuild the indexes, which pauses this table's packets.
    pub fn set_limits(&mut self, limits: SessionLimits) {
        let max_sessions = limits.max_sessions.min(MOST_SESSIONS);
        self.keys.reserve(max_sessions * 2);
        self.ids.reserve(max_sessions);
        self.changes.reserve(max_sessions);
        self.limits = SessionLimits {
            max_sessions,
            ..limits
        };
    }

    /// How many sessions fit.
    pub const fn limit(&self) -> usize {
        self.limits.max_sessions
    }

    /// Equal on two nodes that hold the same replicated sessions in the same versions. Sessions that were
    /// never replicated do not count. Kept up to date with every change.
    pub const fn digest(&self) -> &Digest {
        &self.digest
    }

    fn insert(&mut self, session: Session, now: Instant) -> Slot {
        let (forward, reverse) = (
            self.hash_key(&session.key(Direction::Forward)),
            self.hash_key(&session.key(Direction::Reverse)),
        );
        let id = self.hash_id(session.id());
        let deadline = now + session.idle_timeout_under(&self.limits);
        self.digest.add(session.id(), session.fingerprint());
        self.tally.add(&session);
        self.hosts.add(session.context().src.ip, 1);
        let place = self.sessions.insert(session);
        self.keys.insert(forward, pack(place, Direction::Forward));
        self.keys.insert(reverse, pack(place, Direction::Reverse));
        self.ids.insert(id, place);
        self.wheel.arm(place, deadline, now);
        Slot(place)
    }

    #[inline]
    fn hash_key(&self, key: &FlowKey) -> u64 {
        use std::net::IpAddr::{V4, V6};
        // Few wide words hash faster than an address's many small ones.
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

const fn pack(place: u32, direction: Direction) -> u32 {
    match direction {
        Direction::Forward => place << 1,
        Direction::Reverse => place << 1 | 1,
    }
}

const fn unpack(entry: u32) -> (u32, Direction) {
    let direction = if entry & 1 == 0 {
        Direction::Forward
    } else {
        Direction::Reverse
    };
    (entry >> 1, direction)
}

#[cfg(test)]
mod tests;
