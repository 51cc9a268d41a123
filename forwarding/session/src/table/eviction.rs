//! Chooses a session to evict when a new one finds no free slot or port.
//!
//! Any host may replace a closed TCP connection (RFC 7857 §3). A host with few sessions may also replace an unanswered
//! session. If there is none and the host is internal, it may replace an established session of a host with many. A
//! cursor circles over the table, which finds old sessions first and needs no state after a takeover.

use core::time::Duration;
use std::net::IpAddr;

use types::{Direction, FlowKey, Instant};

use super::{Session, SessionTable, Slot};

/// The number of sessions in one table from which a host counts as heavy, so that its sessions may be evicted. In a
/// small table, an eighth of the table suffices.
const EVICTABLE_HOST_MIN_SESSIONS: usize = 2_048;
const MAX_SLOTS_PER_VICTIM_SEARCH: u32 = 32_768;
const VICTIM_SEARCH_RETRY_DELAY: Duration = Duration::from_millis(10);
/// After an eviction search has found an established TCP connection, the number of further slots that it examines for a
/// better victim.
const VICTIM_SEARCH_LOOKAHEAD_SLOTS: u32 = 256;

/// The resource that is exhausted, so that a new session can open only if another is evicted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Shortage {
    /// The session table is full.
    TableFull,
    /// The source address has reached its session limit.
    HostLimit,
    /// This NAT address has no port left for the session's destination.
    NatPorts(IpAddr),
}

/// Where the first packet of a new session comes from.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum InitiatorNetwork {
    /// The initiator is in a network behind the router.
    Internal,
    /// The initiator is beyond an uplink, where source addresses are unlimited and may be forged. It never evicts an
    /// established session.
    External,
    /// The initiator is a service of the router. Such a service acts on behalf of all hosts, so it may evict sessions
    /// even if it already has many itself.
    Router,
}

/// The sessions that an eviction search may choose, besides closed TCP connections.
#[derive(Clone, Copy, Debug)]
enum VictimClass {
    /// Only closed TCP connections may be evicted.
    Closed,
    /// Sessions that have seen no reply may be evicted, whatever their age.
    Unanswered,
    /// Sessions of hosts with many sessions may be evicted.
    HeavyHost,
}

/// The cursors of eviction searches, kept per kind of victim and hashed host or destination, so that a flood neither
/// moves nor pauses the searches of other hosts.
#[derive(Debug, Default)]
pub(super) struct EvictionCursors(Box<[[EvictionCursor; 3]; 16]>);

#[derive(Clone, Copy, Debug, Default)]
struct EvictionCursor {
    next_slot: u32,
    paused_until: Instant,
}

impl SessionTable {
    /// Whether `host` has so many sessions that other hosts get priority under overload or when the table is full.
    #[must_use]
    pub fn is_host_with_many_sessions(&self, host: IpAddr) -> bool {
        self.hosts.estimate(host) >= EVICTABLE_HOST_MIN_SESSIONS.min(self.max_sessions() / 8)
    }

    /// The limit, per host or of the table, that a new session of `host` would exceed; `None` if there is space.
    #[must_use]
    pub fn exceeded_limit(&self, host: IpAddr) -> Option<Shortage> {
        let max_per_host = self.limits.max_sessions_per_host;
        if max_per_host.is_some_and(|limit| self.hosts.estimate(host) >= limit) {
            return Some(Shortage::HostLimit);
        }
        (self.len() >= self.max_sessions()).then_some(Shortage::TableFull)
    }

    /// Finds a session to evict, so that a new one with `key` can open despite `shortage`.
    pub fn find_victim(
        &mut self,
        key: &FlowKey,
        opener: InitiatorNetwork,
        shortage: Shortage,
        now: Instant,
    ) -> Option<Slot> {
        // If the table is over a lowered limit, one eviction does not free a slot.
        let may_preempt = shortage != Shortage::HostLimit
            && !self.is_host_with_many_sessions(key.src.ip)
            && self.len() <= self.max_sessions();
        let searches: &[VictimClass] = match (may_preempt, opener) {
            (false, InitiatorNetwork::Router) => &[VictimClass::HeavyHost],
            (false, _) => &[VictimClass::Closed],
            (true, InitiatorNetwork::External) => &[VictimClass::Unanswered],
            (true, InitiatorNetwork::Internal | InitiatorNetwork::Router) => {
                &[VictimClass::Unanswered, VictimClass::HeavyHost]
            }
        };
        let find = |class: &VictimClass| self.search_for_victim(*class, key, shortage, now);
        searches.iter().find_map(find)
    }

    /// Whether a session could be evicted so that a new one with `key` can open. The search cursors are left unchanged.
    pub fn has_victim(
        &mut self,
        key: &FlowKey,
        opener: InitiatorNetwork,
        shortage: Shortage,
        now: Instant,
    ) -> bool {
        let cursors = *self.cursors.0;
        let found = self.find_victim(key, opener, shortage, now).is_some();
        *self.cursors.0 = cursors;
        found
    }

    fn search_for_victim(
        &mut self,
        search: VictimClass,
        key: &FlowKey,
        shortage: Shortage,
        now: Instant,
    ) -> Option<Slot> {
        let mut scan = *self.eviction_cursor(key, shortage, search)?;
        if now < scan.paused_until {
            return None;
        }
        let (mut left, mut found) = (MAX_SLOTS_PER_VICTIM_SEARCH.min(self.slot_count()), None);
        while left > 0 {
            let slot = Slot(scan.next_slot % self.slot_count());
            (scan.next_slot, left) = (slot.0 + 1, left - 1);
            let Some(session) = self.get(slot) else {
                continue;
            };
            let is_closed = session.is_closed();
            let is_accepted = is_closed
                || match search {
                    VictimClass::Closed => false,
                    VictimClass::Unanswered => is_unanswered(session),
                    VictimClass::HeavyHost => {
                        self.is_host_with_many_sessions(session.original_key().src.ip)
                    }
                };
            if is_accepted
                && self.owns(session.id())
                && eviction_frees_resource(session, key, shortage)
            {
                found = Some(slot);
                if is_closed || !matches!(session.tcp_state_and_established(), (Some(_), true)) {
                    break;
                }
                left = left.min(VICTIM_SEARCH_LOOKAHEAD_SLOTS);
            }
        }
        if found.is_none() {
            scan.paused_until = now + VICTIM_SEARCH_RETRY_DELAY;
        }
        *self.eviction_cursor(key, shortage, search)? = scan;
        found
    }

    fn eviction_cursor(
        &mut self,
        key: &FlowKey,
        shortage: Shortage,
        search: VictimClass,
    ) -> Option<&mut EvictionCursor> {
        let [hash, ..] = match shortage {
            Shortage::TableFull => 0,
            Shortage::HostLimit => self.hasher.hash_one(key.src.ip),
            Shortage::NatPorts(_) => self.hasher.hash_one((key.dst, key.protocol)),
        }
        .to_be_bytes();
        let index = usize::from(hash) % self.cursors.0.len();
        self.cursors.0.get_mut(index)?.get_mut(search as usize)
    }
}

fn eviction_frees_resource(session: &Session, key: &FlowKey, shortage: Shortage) -> bool {
    match shortage {
        Shortage::TableFull => true,
        Shortage::HostLimit => {
            session.original_key().src.ip == key.src.ip && !session.is_onward_leg()
        }
        Shortage::NatPorts(external) => {
            let reply = session.key(Direction::Reverse);
            (reply.src, reply.dst.ip, reply.protocol) == (key.dst, external, key.protocol)
                && session.source_nat_mapping().is_some()
        }
    }
}

/// Whether the session has seen no reply. One whose reverse direction is offloaded counts as answered, because the
/// table does not see those replies.
const fn is_unanswered(session: &Session) -> bool {
    !session.established && !session.is_offloaded(Direction::Reverse)
}
