//! The state machine for all WebSocket connections and sessions of one node.
//!
//! An event updates sessions and marks them as touched. Each touched session then sequences its pending
//! messages, is replicated to the peer and writes to its connection, always in that order and in one place.

mod backfill;
mod backlog;
mod connection;
mod handover;
mod permissions;
mod recover;
mod replica;
mod replicate;
mod requests;
mod resume;
mod subscribe;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};
use types::Instant;

use crate::budget::Budget;
use crate::encoder::{Counts, Encoder, message};
use crate::feed::Feeds;
use crate::limits::Attempts;
use crate::session::{Presence, Record, Session, SessionId};
use crate::{
    Action, Channel, Close, ConnectionId, Cursor, Entry, Event, Moment, Replication, Role, Row,
    Site,
};
use backfill::Backfills;
use backlog::Backlog;
use connection::Connection;
use recover::Claim;
use replica::Replicas;

/// Between two looks at all timers of seconds.
const SWEEP: Duration = Duration::from_millis(250);

/// The WebSocket session state machine of one node.
#[derive(Debug)]
pub struct Hub {
    site: Site,
    connections: BTreeMap<ConnectionId, Connection>,
    sessions: BTreeMap<SessionId, Session>,
    /// Recoveries that wait for the other node.
    claims: BTreeMap<ConnectionId, Claim>,
    attempts: BTreeMap<IpAddr, Attempts>,
    feeds: Feeds,
    backfills: Backfills,
    backlog: Backlog,
    mirror: Replicas,
    press: Encoder,
    swept_at: Instant,
    has_left: bool,
    touched: BTreeSet<SessionId>,
    actions: Vec<Action>,
}

/// The channels needed by local sessions and, to be ready for failover, by the peer's sessions.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Wanted {
    /// Channels with a state, each with whether that is known.
    pub channels: BTreeMap<Channel, bool>,
    /// The busiest sessions are among it.
    pub has_top: bool,
}

/// Current statistics of the hub.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Census {
    /// Open ones.
    pub connections: usize,
    /// Sessions with one.
    pub attached: usize,
    /// Sessions without.
    pub detached: usize,
    /// Connections that wait for a session of the other node.
    pub claims: usize,
    /// Sessions of the other node.
    pub copies: usize,
    /// Recoverable sessions that the other node may not have.
    pub unreplicated: usize,
    /// Of its own sessions.
    pub subscriptions: usize,
    /// Of the messages of all of them.
    pub bytes: usize,
    /// What has been.
    pub counts: Counts,
}

impl Hub {
    /// A hub without clients, whose other node is silent. Tokens are made of `seed`: it has to be secret and random.
    pub fn new(site: Site, seed: &[u8; 32], now: Moment) -> Self {
        let mut press = Encoder::new(seed, site.limits.room, now);
        Self {
            site,
            connections: BTreeMap::new(),
            sessions: BTreeMap::new(),
            claims: BTreeMap::new(),
            attempts: BTreeMap::new(),
            feeds: Feeds::default(),
            backfills: Backfills::default(),
            backlog: Backlog::default(),
            mirror: Replicas::new(u64::try_from(press.draw() >> 64).unwrap_or_default()),
            press,
            swept_at: now.at,
            has_left: false,
            touched: BTreeSet::new(),
            actions: Vec::new(),
        }
    }

    /// What follows from `event`.
    pub fn handle(&mut self, event: Event, now: Moment) -> Vec<Action> {
        self.press.now = now;
        match event {
            Event::Opened(id, address) => self.open(id, address),
            Event::Said(id, request, principal) => {
                self.press.counts.requests += 1;
                self.hear(id, request, principal);
            }
            Event::Pong(id, flushed) => self.lives(id, Some(flushed)),
            Event::Flushed(id, seq) => {
                if let Some((session, press)) = self.session_of(id) {
                    session.flushed(seq, press);
                }
            }
            Event::Closed(id, code) => self.forget(id, code),
            Event::Logged(entries) => self.log(entries),
            Event::Looked(channel, rows, as_of) => self.look(channel, rows, as_of),
            Event::Recalled(past) => self.recalled(past.as_ref()),
            Event::Rights(id, principal) => self.rights(&id, principal.as_ref()),
            Event::Configured(site) => self.configure(site),
            Event::Peer(peer) => self.peer_is(peer),
            Event::Asked(number, letter) => self.answer(number, letter),
            Event::Answered(number, answer) => self.answered(number, answer),
            Event::GivenWay(at) => self.give_way(at),
            Event::Leave => self.leave(),
            Event::Tick => self.tick(),
        }
        self.settle();
        std::mem::take(&mut self.actions)
    }

    /// When it wants [`Event::Tick`].
    pub fn next_deadline(&self) -> Option<Instant> {
        let claims = self.claims.values().map(|claim| claim.until);
        claims
            .chain(self.receipt_deadline())
            .chain(self.backlog.deadline(self.press.now.at))
            .chain([self.swept_at + SWEEP])
            .min()
    }

    /// Whose [state](Event::Looked) matters.
    pub fn wanted(&self) -> Wanted {
        let mut wanted = Wanted::default();
        for it in self.records().flat_map(|record| &record.subscriptions) {
            let channel = it.topic.channel;
            if channel.has_snapshot() {
                wanted
                    .channels
                    .insert(channel, self.feeds.tables.contains_key(&channel));
                wanted.has_top |= it.topic.query.contains_key("top");
            }
        }
        wanted
    }

    /// The principals whose [rights](Event::Rights) matter.
    pub fn principals(&self) -> BTreeSet<String> {
        let ids: BTreeSet<_> = self
            .records()
            .filter_map(|record| Some(&record.principal.as_ref()?.id))
            .collect();
        ids.into_iter().cloned().collect()
    }

    /// Counts what there is.
    pub fn census(&self) -> Census {
        let count = |is: fn(&&Session) -> bool| self.sessions.values().filter(is).count();
        let attached = count(|it| it.attachment().is_some());
        Census {
            connections: self.connections.len(),
            attached,
            detached: self.sessions.len() - attached,
            claims: self.claims.len(),
            copies: self.mirror.records().count(),
            subscriptions: self
                .sessions
                .values()
                .map(|it| it.record.subscriptions.len())
                .sum(),
            unreplicated: if self.mirror.is_in_step
                && self.site.limits.replication != Replication::Off
            {
                0
            } else {
                count(|it| it.is_recoverable())
            },
            bytes: self
                .sessions
                .values()
                .map(|it| it.cache.bytes())
                .sum::<usize>()
                + self.mirror.bytes(),
            counts: self.press.counts,
        }
    }

    /// Of its own sessions, and of the other node's.
    fn records(&self) -> impl Iterator<Item = &Record> {
        let own = self.sessions.values().map(|it| &it.record);
        own.chain(self.mirror.records())
    }

    fn configure(&mut self, site: Site) {
        self.press.room = site.limits.room;
        // Who was silent between the rare pings of before has done nothing wrong.
        if site.limits.ping_interval < self.site.limits.ping_interval {
            for connection in self.connections.values_mut() {
                connection.heard_at = self.press.now.at;
            }
        }
        self.keeping_clients_told(|hub| hub.site = site);
        self.touched.extend(self.sessions.keys().cloned());
    }

    fn settle(&mut self) {
        self.serve_touched();
        self.take_turn();
        self.serve_touched();
        self.ship();
        self.recall();
    }

    fn serve_touched(&mut self) {
        let waits_for_copy = self.waits_for_copy();
        while let Some(id) = self.touched.pop_first() {
            let Some(session) = self.sessions.get_mut(&id) else {
                continue;
            };
            if !self.has_left {
                let mut allowance = match session.presence {
                    Presence::Attached(_) => Budget::SHARE,
                    Presence::Detached { .. } => Budget::NONE,
                };
                session.pump(&self.feeds, &mut self.press, &mut allowance);
                if allowance.is_exceeded() {
                    self.backlog.enlist(session);
                }
            }
            if session.is_recoverable() && session.copied != Some(session.cache.last()) {
                self.mirror.due.insert(id);
            }
            let written = session.write(waits_for_copy, &self.press, &mut self.actions);
            if let (Err(close), Some(connection)) =
                (written, session.attachment().map(|it| it.connection))
            {
                self.close(connection, close);
            }
        }
    }

    /// The session of a connection, which is touched by that.
    fn session_of(&mut self, id: ConnectionId) -> Option<(&mut Session, &mut Encoder)> {
        let session = self.connections.get(&id)?.session.as_ref()?;
        self.touched.insert(session.clone());
        Some((self.sessions.get_mut(session)?, &mut self.press))
    }

    fn close(&mut self, id: ConnectionId, close: Close) {
        if self.connections.contains_key(&id) {
            self.press.counts.slow += u64::from(close == Close::SLOW);
            self.actions.push(Action::Close(id, close));
            self.forget(id, Some(close.code));
        }
    }

    fn forget(&mut self, id: ConnectionId, code: Option<u16>) {
        self.claims.remove(&id);
        let Some(id) = self.connections.remove(&id).and_then(|it| it.session) else {
            return;
        };
        let now = self.press.now.at;
        match self.sessions.get_mut(&id) {
            Some(session) if session.is_recoverable() && !code.is_some_and(Close::ends_session) => {
                session.presence = Presence::Detached {
                    since: now,
                    until: now + self.site.limits.ttl,
                };
                self.touched.insert(id);
            }
            Some(_) | None => self.end(&id),
        }
    }

    /// Of a session that has no connection.
    fn end(&mut self, id: &SessionId) {
        if self
            .sessions
            .remove(id)
            .is_some_and(|it| it.is_recoverable())
        {
            self.mirror.ended.push(id.clone());
        }
    }

    /// Closes its connection, if it has one.
    fn detach(&mut self, id: &SessionId, close: Close) {
        if let Some(attachment) = self.sessions.get(id).and_then(Session::attachment) {
            self.close(attachment.connection, close);
        }
    }

    fn log(&mut self, entries: Vec<Entry>) {
        let before = self.feeds.tenths();
        self.feeds.log(entries);
        self.touched.extend(self.sessions.keys().cloned());
        // A session that wants none of them has no message to ship, and its copy's place would fall out of the log.
        if self.feeds.tenths() > before {
            self.mirror.due.extend(self.sessions.keys().cloned());
        }
    }

    fn look(&mut self, channel: Channel, rows: Vec<Row>, as_of: Cursor) {
        let differences = self.feeds.look(channel, rows, as_of);
        for (id, session) in self.sessions.iter_mut().filter(|_| !self.has_left) {
            let (subscriptions, mut out) = session.parts(&mut self.press);
            let mut allowance = Budget::TURN;
            for subscription in subscriptions
                .iter_mut()
                .filter(|it| it.topic.channel == channel)
            {
                subscription.hear(&differences, &mut out, &mut allowance);
                self.touched.insert(id.clone());
            }
        }
    }

    /// An event about a session itself.
    fn announce(&mut self, id: &SessionId, kind: &str, data: &Value) {
        if let Some(session) = self.sessions.get_mut(id) {
            let body = json!({ "kind": "event", "type": kind, "data": data });
            session
                .parts(&mut self.press)
                .1
                .number(&body, Role::Anonymous);
            self.touched.insert(id.clone());
        }
    }

    /// A message that has no number, and is never replayed.
    fn say(&mut self, id: ConnectionId, body: &Value) {
        let text = message(&self.press.stamp(None), body);
        self.actions.push(Action::Send(id, None, text.into()));
    }
}
