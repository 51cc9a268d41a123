//! Chooses a session to evict when a new one finds no room or no port.
//!
//! Any host may replace a closed TCP connection (RFC 7857 §3). A host with few sessions may also replace an unanswered session.
//! If there is none and the host is internal, it may replace an established session of a host with many. A cursor circles over
//! the table, which finds old sessions first and needs no state after a takeover.

use core::time::Duration;
use std::net::IpAddr;

use types::{Direction, FlowKey, Instant};

use super::{Session, SessionTable, Slot};

/// A host with this many sessions in one table is heavy; in a small table, with an eighth of it.
const HEAVY: usize = 2_048;
/// Slots in one search, and the pause after one that failed.
const SCAN: u32 = 32_768;
const BACKOFF: Duration = Duration::from_millis(10);
/// Slots that are still searched for a better victim after an open TCP connection.
const LOOKAHEAD: u32 = 256;

/// What a new session lacks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Shortage {
    /// A slot in the table.
    Table,
    /// A slot within the limit of its source address.
    Host,
    /// A port of this address that is unused for its destination.
    Ports(IpAddr),
}

/// Where the first packet of a new session comes from.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Opener {
    /// A network behind the router.
    Internal,
    /// An uplink, where source addresses are unlimited and may be forged. Its packets never end an established session.
    External,
}

/// The sessions that a search accepts, besides closed TCP connections.
#[derive(Clone, Copy, Debug)]
enum Search {
    /// No others.
    Closed,
    /// Those without a reply, of any age.
    Unanswered,
    /// Those of heavy hosts.
    Heavy,
}

/// Searches for different victims keep separate cursors, so that a flood neither moves nor pauses those of other hosts.
#[derive(Debug, Default)]
pub(super) struct Scans(Box<[[Scan; 3]; 16]>);

#[derive(Clone, Copy, Debug, Default)]
struct Scan {
    next: u32,
    paused_until: Instant,
}

impl SessionTable {
    /// Whether `host` has so many sessions that others go first under pressure.
    #[must_use]
    pub fn is_heavy(&self, host: IpAddr) -> bool {
        self.hosts.get(host) >= HEAVY.min(self.limit() / 8)
    }

    /// The limit that a new session of `host` would exceed.
    #[must_use]
    pub fn shortage(&self, host: IpAddr) -> Option<Shortage> {
        let max_per_host = self.limits.max_per_host;
        if max_per_host.is_some_and(|limit| self.hosts.get(host) >= limit) {
            return Some(Shortage::Host);
        }
        (self.len() >= self.limit()).then_some(Shortage::Table)
    }

    /// The session to end so that one with `key` can open.
    pub fn victim(
        &mut self,
        key: &FlowKey,
        opener: Opener,
        shortage: Shortage,
        now: Instant,
    ) -> Option<Slot> {
        // After the size was lowered, one eviction makes no room.
        let may_preempt =
            shortage != Shortage::Host && !self.is_heavy(key.src.ip) && self.len() <= self.limit();
        let searches: &[Search] = match (may_preempt, opener) {
            (false, _) => &[Search::Closed],
            (true, Opener::External) => &[Search::Unanswered],
            (true, Opener::Internal) => &[Search::Unanswered, Search::Heavy],
        };
        searches
            .iter()
            .find_map(|search| self.search(*search, key, shortage, now))
    }

    /// Whether [`SessionTable::victim`] would find a session. The next search starts where this one did.
    pub fn has_victim(
        &mut self,
        key: &FlowKey,
        opener: Opener,
        shortage: Shortage,
        now: Instant,
    ) -> bool {
        let cursors = *self.scans.0;
        let found = self.victim(key, opener, shortage, now).is_some();
        *self.scans.0 = cursors;
        found
    }

    fn search(
        &mut self,
        search: Search,
        key: &FlowKey,
        shortage: Shortage,
        now: Instant,
    ) -> Option<Slot> {
        let mut scan = *self.scan(key, shortage, search)?;
        if now < scan.paused_until {
            return None;
        }
        let (mut left, mut found) = (SCAN.min(self.slot_count()), None);
        while left > 0 {
            let slot = Slot(scan.next % self.slot_count());
            (scan.next, left) = (slot.0 + 1, left - 1);
            let Some(session) = self.get(slot) else {
                continue;
            };
            let is_closed = session.is_closed();
            let is_accepted = is_closed
                || match search {
                    Search::Closed => false,
                    Search::Unanswered => is_unanswered(session),
                    Search::Heavy => self.is_heavy(session.context().src.ip),
                };
            if is_accepted && self.owns(session.id()) && relieves(session, key, shortage) {
                found = Some(slot);
                if is_closed || !matches!(session.connection_state(), (Some(_), true)) {
                    break;
                }
                left = left.min(LOOKAHEAD);
            }
        }
        if found.is_none() {
            scan.paused_until = now + BACKOFF;
        }
        *self.scan(key, shortage, search)? = scan;
        found
    }

    fn scan(&mut self, key: &FlowKey, shortage: Shortage, search: Search) -> Option<&mut Scan> {
        let [hash, ..] = match shortage {
            Shortage::Table => 0,
            Shortage::Host => self.hasher.hash_one(key.src.ip),
            Shortage::Ports(_) => self.hasher.hash_one((key.dst, key.protocol)),
        }
        .to_be_bytes();
        let index = usize::from(hash) % self.scans.0.len();
        self.scans.0.get_mut(index)?.get_mut(search as usize)
    }
}

/// Whether the end of `session` frees what a new one with `key` lacks.
fn relieves(session: &Session, key: &FlowKey, shortage: Shortage) -> bool {
    match shortage {
        Shortage::Table => true,
        Shortage::Host => session.context().src.ip == key.src.ip,
        Shortage::Ports(external) => {
            let reply = session.key(Direction::Reverse);
            (reply.src, reply.dst.ip, reply.protocol) == (key.dst, external, key.protocol)
                && session.mapping().is_some()
        }
    }
}

/// Whether no reply has been seen. The table does not see the replies that the fast path forwards.
const fn is_unanswered(session: &Session) -> bool {
    !session.established && !session.is_offloaded(Direction::Reverse)
}
