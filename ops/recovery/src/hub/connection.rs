//! Per-connection state and admission control.

use std::net::IpAddr;

use types::{Instant, TokenBucket};

use super::Hub;
use crate::limits::{SlidingWindow, per_address_limit_key};
use crate::session::SessionId;
use crate::{Action, CloseReason, ConnectionId};

const MAX_CONNECTIONS_PER_IP: usize = 50;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: IpAddr,
    pub(super) session: Option<SessionId>,
    pub(super) has_sent_request: bool,
    pub(super) opened_at: Instant,
    pub(super) last_seen: Instant,
    pub(super) pinged_at: Instant,
    /// When the credential expires, and whether the client has been warned.
    pub(super) credential_expiry: Option<(Instant, bool)>,
    /// When to redirect the client to the peer after a switchover.
    pub(super) redirect_to_peer_at: Option<Instant>,
    pub(super) command_limiter: TokenBucket,
    pub(super) recent_errors: SlidingWindow<20, 60>,
    pub(super) recent_rate_limit_hits: SlidingWindow<100, 10>,
}

impl Hub {
    pub(super) fn open_connection(&mut self, id: ConnectionId, address: IpAddr) {
        let (all, network) = (self.connections.values(), per_address_limit_key(address));
        let same = all.filter(|it| per_address_limit_key(it.address) == network);
        let limits = &self.config.limits;
        let is_over_address_limit =
            !limits.is_exempt_from_limits(address) && same.count() >= MAX_CONNECTIONS_PER_IP;
        let max = limits.max_connections;
        if !is_over_address_limit && self.connections.len() >= max {
            // Evict the oldest unauthenticated connection, so that such connections cannot lock out clients with a key.
            let is_authenticated = |it: &Connection| {
                let session = it.session.as_ref().and_then(|id| self.sessions.get(id));
                session.is_some_and(|it| it.record.principal.is_some())
            };
            let mut all = self.connections.iter();
            let oldest = all.find(|(id, it)| {
                !is_authenticated(it) && !self.pending_recoveries.contains_key(id)
            });
            if let Some((oldest, _)) = oldest {
                self.close_connection(*oldest, CloseReason::SERVER_FULL);
            }
        }
        if is_over_address_limit || self.is_shut_down || self.connections.len() >= max {
            let close = Action::Close(id, CloseReason::SERVER_FULL);
            return self.actions.push(close);
        }
        let now = self.encoder.now.at;
        let connection = Connection {
            address,
            session: None,
            has_sent_request: false,
            opened_at: now,
            last_seen: now,
            pinged_at: now,
            credential_expiry: None,
            redirect_to_peer_at: None,
            command_limiter: TokenBucket::default(),
            recent_errors: SlidingWindow::default(),
            recent_rate_limit_hits: SlidingWindow::default(),
        };
        self.connections.insert(id, connection);
    }

    /// Records a request or a pong from the client. `flushed_at_ping` is the sequence number that a pong echoes.
    /// Activity after the end of a replay shows that the client has its new token, so the previous token is dropped.
    pub(super) fn record_activity(&mut self, id: ConnectionId, flushed_at_ping: Option<u64>) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.last_seen = self.encoder.now.at;
        }
        if let Some((session, _)) = self.session_marked_for_flush(id)
            && let Some(it) = session.attached_connection()
            && it.flushed_seq.min(flushed_at_ping.unwrap_or(u64::MAX)) >= it.replay_end_seq
            && session.record.previous.take().is_some()
        {
            let id = session.record.id.clone();
            self.replicas.dirty_sessions.insert(id);
        }
    }
}
