//! Whose the sessions of a table are: counted as they come and go, so that nobody has to walk a million of them to know.

use std::collections::HashMap;

use types::Name;

use super::Table;
use super::session::Session;

/// The sessions of one tenant with one service.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Share {
    /// What they asked for.
    pub service: Name,
    /// Who; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// In the table now, copies of the other node's included.
    pub sessions: u64,
    /// Opened by packets here since the shares were last taken.
    pub opened: u64,
    /// Ended by this node since then.
    pub ended: u64,
}

/// Shares by the hash of their names, which spares each session two clones. Its seeds are secret, and it has 64 bits.
#[derive(Debug)]
pub(super) struct Tally(HashMap<u64, Share, ahash::RandomState>);

impl Tally {
    pub(super) const fn new(hasher: ahash::RandomState) -> Self {
        Self(HashMap::with_hasher(hasher))
    }

    /// The share of `service` and `tenant`.
    pub(super) fn of(&mut self, service: &Name, tenant: Option<&Name>) -> &mut Share {
        let hash = self.0.hasher().hash_one((service, tenant));
        self.0.entry(hash).or_insert_with(|| Share {
            service: service.clone(),
            tenant: tenant.cloned(),
            sessions: 0,
            opened: 0,
            ended: 0,
        })
    }

    pub(super) fn add(&mut self, session: &Session) {
        self.of(session.service(), session.tenant()).sessions += 1;
    }

    pub(super) fn remove(&mut self, session: &Session) {
        let share = self.of(session.service(), session.tenant());
        share.sessions = share.sessions.saturating_sub(1);
    }
}

impl Table {
    /// All shares that have sessions, or have had some since the last call; in no order.
    pub fn take_shares(&mut self) -> Vec<Share> {
        let shares = self.tally.0.values().cloned().collect();
        self.tally.0.retain(|_, share| {
            (share.opened, share.ended) = (0, 0);
            share.sessions > 0
        });
        shares
    }
}
