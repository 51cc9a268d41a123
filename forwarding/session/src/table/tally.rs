//! Whose the sessions of a table are: counted as they come and go, so that nobody has to walk a million of them to know.

use core::time::Duration;
use std::collections::HashMap;

use types::{Direction, Giid, Name, Protocol};

use super::Table;
use super::session::Session;
use super::survey::Traffic;

/// The sessions that have all of these in common.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Share {
    /// What they asked for.
    pub service: Name,
    /// Who; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// By which protocol.
    pub protocol: Protocol,
    /// Where their openers' packets come in.
    pub ingress: Giid,
    /// Where those leave.
    pub egress: Giid,
    /// In the table now, copies of the other node's included.
    pub sessions: u64,
    /// Opened by packets here since the shares were last taken.
    pub opened: u64,
    /// Ended by this node since then.
    pub ended: u64,
    /// What the last whole round of [`Table::survey`] found, and of how long a time that is.
    pub carried: (Traffic, Duration),
}

/// A share, and what the round that is under way has found of it so far.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) share: Share,
    found: Traffic,
}

/// Accounts by the hash of what tells them apart, which spares each session two clones. Its seeds are secret, and it has 64 bits.
#[derive(Debug)]
pub(super) struct Tally(HashMap<u64, Account, ahash::RandomState>);

impl Tally {
    pub(super) const fn new(hasher: ahash::RandomState) -> Self {
        Self(HashMap::with_hasher(hasher))
    }

    /// The one that `session` is counted in.
    pub(super) fn of(&mut self, session: &Session) -> &mut Account {
        let (service, tenant) = (session.service(), session.tenant());
        let protocol = session.context().protocol;
        let [ingress, egress] =
            [Direction::Forward, Direction::Reverse].map(|it| session.arrives_at(it));
        let hash = self
            .0
            .hasher()
            .hash_one((service, tenant, protocol, ingress, egress));
        self.0.entry(hash).or_insert_with(|| Account {
            share: Share {
                service: service.clone(),
                tenant: tenant.cloned(),
                protocol,
                ingress,
                egress,
                sessions: 0,
                opened: 0,
                ended: 0,
                carried: Default::default(),
            },
            found: Traffic::default(),
        })
    }

    pub(super) fn add(&mut self, session: &Session) {
        self.of(session).share.sessions += 1;
    }

    pub(super) fn remove(&mut self, session: &Session) {
        let share = &mut self.of(session).share;
        share.sessions = share.sessions.saturating_sub(1);
    }

    /// `session` has carried so much more.
    pub(super) fn count(&mut self, session: &Session, traffic: Traffic) {
        if traffic != Traffic::default() {
            self.of(session).found.add(traffic);
        }
    }

    /// Makes a change to `session` after which it may be counted elsewhere.
    pub(super) fn follow(&mut self, session: &mut Session, change: impl FnOnce(&mut Session)) {
        self.remove(session);
        change(session);
        self.add(session);
    }

    /// What has been found stands for the last `span`.
    pub(super) fn end_round(&mut self, span: Duration) {
        for account in self.0.values_mut() {
            account.share.carried = (core::mem::take(&mut account.found), span);
        }
    }
}

impl Table {
    /// All shares that have sessions, or have had some lately; in no order.
    pub fn take_shares(&mut self) -> Vec<Share> {
        let shares = self.tally.0.values().map(|it| it.share.clone()).collect();
        self.tally.0.retain(|_, Account { share, found }| {
            (share.opened, share.ended) = (0, 0);
            share.sessions > 0 || [*found, share.carried.0] != [Traffic::default(); 2]
        });
        shares
    }
}
