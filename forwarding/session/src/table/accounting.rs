//! Keeps running session counts per [`Share`], so that queries need no table scan.

use core::time::Duration;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use types::{Direction, End, Giid, Name, Protocol};

use super::Table;
use super::session::Session;
use super::traffic_scan::Traffic;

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

#[derive(Debug)]
pub(super) struct Accounting {
    /// By the hash of what tells them apart, which spares each session two clones. Its seeds are secret, and it has 64 bits.
    accounts: HashMap<u64, Account, ahash::RandomState>,
    /// Sessions that this router is the initiator of, by its own waypoint's address and the peer's.
    initiated: BTreeMap<(IpAddr, IpAddr), usize>,
}

impl Accounting {
    pub(super) const fn new(hasher: ahash::RandomState) -> Self {
        Self {
            accounts: HashMap::with_hasher(hasher),
            initiated: BTreeMap::new(),
        }
    }

    /// The one that `session` is counted in.
    pub(super) fn of(&mut self, session: &Session) -> &mut Account {
        let (service, tenant) = (session.service(), session.tenant());
        let protocol = session.context().protocol;
        let [ingress, egress] =
            [Direction::Forward, Direction::Reverse].map(|it| session.arrives_at(it));
        let hash = self
            .accounts
            .hasher()
            .hash_one((service, tenant, protocol, ingress, egress));
        self.accounts.entry(hash).or_insert_with(|| Account {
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
        if let Some(path) = initiated_on(session) {
            *self.initiated.entry(path).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, session: &Session) {
        let share = &mut self.of(session).share;
        share.sessions = share.sessions.saturating_sub(1);
        if let Some(count) = initiated_on(session).and_then(|it| self.initiated.get_mut(&it)) {
            *count = count.saturating_sub(1);
        }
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
        for account in self.accounts.values_mut() {
            account.share.carried = (core::mem::take(&mut account.found), span);
        }
    }
}

fn initiated_on(session: &Session) -> Option<(IpAddr, IpAddr)> {
    session
        .peered()
        .filter(|it| it.peering.end == End::Initiator)?;
    let view = session.view(End::Initiator);
    Some((view.own.ip, view.peer.ip))
}

impl Table {
    /// How many of its sessions this router has opened from its `own` waypoint to that of a `peer`.
    pub fn initiated(&self, (own, peer): (IpAddr, IpAddr)) -> usize {
        self.tally.initiated.get(&(own, peer)).map_or(0, |it| *it)
    }

    /// All shares that have sessions, or have had some lately; in no order.
    pub fn take_shares(&mut self) -> Vec<Share> {
        let shares = self
            .tally
            .accounts
            .values()
            .map(|it| it.share.clone())
            .collect();
        self.tally.accounts.retain(|_, Account { share, found }| {
            (share.opened, share.ended) = (0, 0);
            share.sessions > 0 || [*found, share.carried.0] != [Traffic::default(); 2]
        });
        self.tally.initiated.retain(|_, count| *count > 0);
        shares
    }
}
