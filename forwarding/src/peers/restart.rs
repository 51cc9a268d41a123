//! Tracks the peers whose sessions this process held before it became active.
//!
//! All other peers are notified of a restart and resend their sessions. After a power loss, either
//! node of the pair may become active.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use types::{Name, SessionChange};

/// The SVR peers whose sessions were replicated to this node. In the packet path, only outgoing BFD packets take the
/// lock.
#[derive(Debug, Default)]
pub(crate) struct PeersWithReplicatedSessions(Mutex<BTreeSet<Name>>);

impl PeersWithReplicatedSessions {
    /// Records the peers named in session changes replicated from the active node.
    pub(crate) fn add_peers_from_session_changes(&self, changes: &[SessionChange]) {
        self.add(changes.iter().filter_map(|change| match change {
            SessionChange::Put(record) => record.peering.as_ref().map(|it| &it.peer),
            SessionChange::Remove { .. } => None,
        }));
    }

    pub(crate) fn add<'a>(&self, peers: impl Iterator<Item = &'a Name>) {
        let mut known = None;
        for peer in peers {
            let known = known.get_or_insert_with(|| self.0.lock());
            if !known.contains(peer) {
                known.insert(peer.clone());
            }
        }
    }

    pub(crate) fn has_no_replicated_sessions(&self, peer: &Name) -> bool {
        !self.0.lock().contains(peer)
    }
}
