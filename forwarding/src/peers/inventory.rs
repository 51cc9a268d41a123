//! One shard's lists of sessions after a takeover: those that it sends, and those that it has received.
//!
//! The new active node lists the sessions that it holds, and the peer sends it the others. A lost list only causes
//! needless contexts, so lists are not acknowledged.

use core::time::Duration;

use ahash::{HashMap, HashSet};
use types::{Instant, Name};
use wire::svr::Capabilities;

use super::SvrPeersSnapshot;

/// A peer's list of its sessions counts as complete when no part of it has arrived for this long.
const SESSION_LIST_COMPLETE_AFTER_IDLE: Duration = Duration::from_secs(1);
/// How long after a peer's takeover the local sessions are compared with the list of sessions that it sent.
const PEER_SESSION_LIST_COMPARE_TIME: Duration = Duration::from_secs(8);
/// The maximum number of session IDs stored from one peer's list. Further sessions count as missing.
const MAX_LISTED_SESSIONS_PER_PEER: usize = 1 << 20;

/// The low 64 bits of a session's UUID, which identify it in the session lists that peers exchange.
pub(crate) fn short_session_id(uuid: u128) -> u64 {
    u64::try_from(uuid & u128::from(u64::MAX)).unwrap_or_default()
}

#[derive(Default)]
pub(crate) struct PeerSessionListExchange {
    /// For each SVR peer, the start of this node's active period for which the peer was sent a session list.
    announced: HashMap<Name, Instant>,
    /// The session IDs collected in the current table scan and not yet sent, by peer and responder port.
    pub(crate) unsent_session_ids: HashMap<Name, HashMap<u16, Vec<u8>>>,
    /// The session IDs that each peer has listed, with the arrival time of the list's latest part.
    received: HashMap<Name, (Instant, HashSet<u64>)>,
}

impl PeerSessionListExchange {
    /// Starts a list of this shard's sessions for each peer that has replied since the takeover. Returns whether any
    /// was started.
    pub(crate) fn start_post_takeover_session_lists(&mut self, peers: &SvrPeersSnapshot) -> bool {
        let Some(since) = peers
            .node_active_since
            .filter(|_| peers.is_lost_session_recovery_enabled())
        else {
            return false;
        };
        let mut is_started = false;
        for path in &peers.paths {
            let peer = &path.plan.peer;
            if path.state.has_heard_peer
                && path.state.capabilities.has(Capabilities::SESSION_INVENTORY)
                && self.announced.insert(peer.clone(), since) != Some(since)
            {
                self.unsent_session_ids
                    .insert(peer.clone(), HashMap::default());
                is_started = true;
            }
        }
        is_started
    }

    pub(crate) fn receive(&mut self, peer: &Name, list: &[u8], now: Instant) {
        let (latest, ids) = self.received.entry(peer.clone()).or_default();
        if *latest + SESSION_LIST_COMPLETE_AFTER_IDLE < now {
            ids.clear();
        }
        *latest = now;
        let room = MAX_LISTED_SESSIONS_PER_PEER.saturating_sub(ids.len());
        let listed = list.as_chunks::<8>().0.iter().take(room);
        ids.extend(listed.map(|it| u64::from_be_bytes(*it)));
    }

    /// Whether the session `uuid` is missing from the complete list that `peer` sent after its takeover at the time
    /// `at`.
    pub(crate) fn is_missing_on_peer(
        &self,
        peer: &Name,
        uuid: u128,
        at: Instant,
        now: Instant,
    ) -> bool {
        let list = self.received.get(peer);
        let list = list.filter(|(latest, _)| *latest + SESSION_LIST_COMPLETE_AFTER_IDLE * 2 >= at);
        let complete_at =
            list.map_or(at, |(latest, _)| at.max(*latest)) + SESSION_LIST_COMPLETE_AFTER_IDLE;
        (complete_at..at + PEER_SESSION_LIST_COMPARE_TIME).contains(&now)
            && list.is_none_or(|(_, ids)| !ids.contains(&short_session_id(uuid)))
    }

    pub(crate) fn has_peer_session_lists(&self) -> bool {
        !self.received.is_empty()
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.received.retain(|_, (latest, _)| {
            now < *latest + SESSION_LIST_COMPLETE_AFTER_IDLE * 2 + PEER_SESSION_LIST_COMPARE_TIME
        });
    }
}
