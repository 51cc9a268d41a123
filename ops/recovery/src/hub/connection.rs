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
        let same = self
            .connections
            .values()
            .filter(|it| network_of(it.address) == network_of(address));
        let is_over_address_limit =
            !self.config.limits.trusts(address) && same.count() >= MAX_PER_ADDRESS;
        if !is_over_address_limit && self.connections.len() >= self.config.limits.connections {
            // Evict the oldest unauthenticated connection, so that such connections cannot lock out clients with a key.
            let is_authenticated = |it: &Connection| {
                it.session
                    .as_ref()
                    .and_then(|id| self.sessions.get(id))
                    .is_some_and(|it| it.record.principal.is_some())
            };
            if let Some((unauthenticated, _)) = self
                .connections
                .iter()
                .find(|(id, it)| !is_authenticated(it) && !self.claims.contains_key(id))
            {
                self.close(*unauthenticated, Close::FULL);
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

    /// Records a request or a pong from the client; `pinged_at` is the flushed sequence number at the time of the ping.
    /// Activity after the end of a replay shows that the client has its new token, so the previous token is dropped.
    pub(super) fn record_activity(&mut self, id: ConnectionId, pinged_at: Option<u64>) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.last_seen = self.encoder.now.at;
        }
        if let Some((session, _)) = self.session_of(id)
            && session
                .attachment()
                .is_some_and(|it| it.flushed.min(pinged_at.unwrap_or(u64::MAX)) >= it.barrier)
            && session.record.previous.take().is_some()
        {
            let id = session.record.id.clone();
            self.replicas.dirty.insert(id);
        }
    }
}
