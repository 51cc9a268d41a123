//! One shard's lists of sessions after a takeover: those that it sends, and those that it has received.
//!
//! The new active node lists the sessions that it holds, and the peer sends it the others. A lost list only causes
//! needless contexts, so lists are not acknowledged.

use core::time::Duration;

use ahash::{HashMap, HashSet};
use types::{Instant, Name};
use wire::svr::Capabilities;

use super::Peers;

/// A peer's inventory is complete when no part has arrived for this long.
const QUIET: Duration = Duration::from_secs(1);
/// How long after a takeover sessions are compared with it.
const LIFETIME: Duration = Duration::from_secs(8);
/// IDs kept per peer. Further sessions count as missing.
const CAPACITY: usize = 1 << 20;

/// Identifies a session in lists.
pub(crate) fn short_id(uuid: u128) -> u64 {
    u64::try_from(uuid & u128::from(u64::MAX)).unwrap_or_default()
}

#[derive(Default)]
pub(crate) struct Inventory {
    /// For each peer, the start of the active period for which it got an inventory.
    announced: HashMap<Name, Instant>,
    /// The unsent IDs of the current pass over the table, by peer and responder port.
    pub(crate) outgoing: HashMap<Name, HashMap<u16, Vec<u8>>>,
    /// With the arrival of the latest part.
    received: HashMap<Name, (Instant, HashSet<u64>)>,
}

impl Inventory {
    /// Starts an inventory for each peer that has answered since the takeover. Returns whether any is new.
    pub(crate) fn start(&mut self, peers: &Peers) -> bool {
        let Some(since) = peers.active_since.filter(|_| peers.is_recovery_enabled()) else {
            return false;
        };
        let mut is_started = false;
        for path in &peers.paths {
            let peer = &path.plan.peer;
            if path.state.capabilities.has(Capabilities::INVENTORY)
                && self.announced.insert(peer.clone(), since) != Some(since)
            {
                self.outgoing.insert(peer.clone(), HashMap::default());
                is_started = true;
            }
        }
        is_started
    }

    pub(crate) fn receive(&mut self, peer: &Name, list: &[u8], now: Instant) {
        let (latest, ids) = self.received.entry(peer.clone()).or_default();
        if *latest + QUIET < now {
            ids.clear();
        }
        *latest = now;
        let room = CAPACITY.saturating_sub(ids.len());
        let listed = list.as_chunks::<8>().0.iter().take(room);
        ids.extend(listed.map(|it| u64::from_be_bytes(*it)));
    }

    /// Whether the node of `peer` that took over `at` that time has failed to list a session.
    pub(crate) fn lacks(&self, peer: &Name, uuid: u128, at: Instant, now: Instant) -> bool {
        let list = self
            .received
            .get(peer)
            .filter(|(latest, _)| *latest + QUIET * 2 >= at);
        let complete_at = list.map_or(at, |(latest, _)| at.max(*latest)) + QUIET;
        (complete_at..at + LIFETIME).contains(&now)
            && list.is_none_or(|(_, ids)| !ids.contains(&short_id(uuid)))
    }

    pub(crate) fn holds_lists(&self) -> bool {
        !self.received.is_empty()
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.received
            .retain(|_, (latest, _)| now < *latest + QUIET * 2 + LIFETIME);
    }
}
