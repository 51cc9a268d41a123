//! Per-connection state and admission control.

use std::net::IpAddr;

use types::Instant;

use super::Hub;
use crate::limits::{Bucket, Window, network_of};
use crate::session::SessionId;
use crate::{Action, Close, ConnectionId};

/// Connections of one address.
const MAX_PER_ADDRESS: usize = 50;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: IpAddr,
    pub(super) session: Option<SessionId>,
    /// It has said something.
    pub(super) is_used: bool,
    pub(super) opened_at: Instant,
    pub(super) heard_at: Instant,
    pub(super) pinged_at: Instant,
    /// When its credential ends, and whether it has been told.
    pub(super) expiry: Option<(Instant, bool)>,
    /// When it is sent to the other node.
    pub(super) moves_at: Option<Instant>,
    pub(super) commands: Bucket,
    pub(super) errors: Window<20, 60>,
    pub(super) limited: Window<100, 10>,
}

impl Hub {
    pub(super) fn open(&mut self, id: ConnectionId, address: IpAddr) {
        let same = self
            .connections
            .values()
            .filter(|it| network_of(it.address) == network_of(address));
        let is_crowded = !self.site.limits.trusts(address) && same.count() >= MAX_PER_ADDRESS;
        if !is_crowded && self.connections.len() >= self.site.limits.connections {
            // Strangers cannot keep out who has a key: the one that has been here longest makes room.
            let is_known = |it: &Connection| {
                it.session
                    .as_ref()
                    .and_then(|id| self.sessions.get(id))
                    .is_some_and(|it| it.record.principal.is_some())
            };
            if let Some((stranger, _)) = self
                .connections
                .iter()
                .find(|(id, it)| !is_known(it) && !self.claims.contains_key(id))
            {
                self.close(*stranger, Close::FULL);
            }
        }
        if is_crowded || self.has_left || self.connections.len() >= self.site.limits.connections {
            return self.actions.push(Action::Close(id, Close::FULL));
        }
        let now = self.press.now.at;
        let connection = Connection {
            address,
            session: None,
            is_used: false,
            opened_at: now,
            heard_at: now,
            pinged_at: now,
            expiry: None,
            moves_at: None,
            commands: Bucket::default(),
            errors: Window::default(),
            limited: Window::default(),
        };
        self.connections.insert(id, connection);
    }

    /// The client has said something, or answered a ping that was sent when so much was flushed. If that is after the end of a
    /// replay, it has its new token.
    pub(super) fn lives(&mut self, id: ConnectionId, pinged_at: Option<u64>) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.heard_at = self.press.now.at;
        }
        if let Some((session, _)) = self.session_of(id)
            && session
                .attachment()
                .is_some_and(|it| it.flushed.min(pinged_at.unwrap_or(u64::MAX)) >= it.barrier)
            && session.record.previous.take().is_some()
        {
            let id = session.record.id.clone();
            self.mirror.due.insert(id);
        }
    }
}
