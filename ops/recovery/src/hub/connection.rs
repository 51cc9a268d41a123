//! Per-connection state and admission control.

use std::net::IpAddr;

use types::{Instant, TokenBucket};

use super::Hub;
use crate::limits::{SlidingWindow, network_of};
use crate::session::SessionId;
use crate::{Action, Close, ConnectionId};

/// Maximum number of connections from one untrusted address.
const MAX_PER_ADDRESS: usize = 50;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: IpAddr,
    pub(super) session: Option<SessionId>,
    /// Whether the client has sent a request.
    pub(super) is_used: bool,
    pub(super) opened_at: Instant,
    pub(super) last_seen: Instant,
    pub(super) pinged_at: Instant,
    /// When the credential expires, and whether the client has been warned.
    pub(super) expiry: Option<(Instant, bool)>,
    /// When to redirect the client to the peer after a switchover.
    pub(super) moves_at: Option<Instant>,
    pub(super) commands: TokenBucket,
    pub(super) errors: SlidingWindow<20, 60>,
    pub(super) limited: SlidingWindow<100, 10>,
}

impl Hub {
    pub(super) fn open(&mut self, id: ConnectionId, address: IpAddr) {
        let (all, network) = (self.connections.values(), network_of(address));
        let same = all.filter(|it| network_of(it.address) == network);
        let is_over_address_limit =
            !self.config.limits.trusts(address) && same.count() >= MAX_PER_ADDRESS;
        if !is_over_address_limit && self.connections.len() >= self.config.limits.connections {
            // Evict the oldest unauthenticated connection, so that such connections cannot lock out clients with a key.
            let is_authenticated = |it: &Connection| {
                let session = it.session.as_ref().and_then(|id| self.sessions.get(id));
                session.is_some_and(|it| it.record.principal.is_some())
            };
            let mut all = self.connections.iter();
            let oldest =
                all.find(|(id, it)| !is_authenticated(it) && !self.claims.contains_key(id));
            if let Some((oldest, _)) = oldest {
                self.close(*oldest, Close::FULL);
            }
        }
        if is_over_address_limit
            || self.is_shut_down
            || self.connections.len() >= self.config.limits.connections
        {
            return self.actions.push(Action::Close(id, Close::FULL));
        }
        let now = self.encoder.now.at;
        let connection = Connection {
            address,
            session: None,
            is_used: false,
            opened_at: now,
            last_seen: now,
            pinged_at: now,
            expiry: None,
            moves_at: None,
            commands: TokenBucket::default(),
            errors: SlidingWindow::default(),
            limited: SlidingWindow::default(),
        };
        self.connections.insert(id, connection);
    }

    /// Records a request or a pong from the client. `flushed_at_ping` is the sequence number that a pong echoes.
    /// Activity after the end of a replay shows that the client has its new token, so the previous token is dropped.
    pub(super) fn record_activity(&mut self, id: ConnectionId, flushed_at_ping: Option<u64>) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.last_seen = self.encoder.now.at;
        }
        if let Some((session, _)) = self.session_of(id)
            && let Some(it) = session.attachment()
            && it.flushed.min(flushed_at_ping.unwrap_or(u64::MAX)) >= it.barrier
            && session.record.previous.take().is_some()
        {
            let id = session.record.id.clone();
            self.replicas.dirty.insert(id);
        }
    }
}
