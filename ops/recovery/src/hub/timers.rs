//! Hub timers: pings, deadlines and shutdown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use types::Instant;

use super::{Hub, TIMER_CHECK_INTERVAL};
use crate::limits::per_address_limit_key;
use crate::peer_message::RequestKind;
use crate::session::{ClientConnectionState, Session};
use crate::{Action, CloseReason, ConnectionId, PeerLiveness};

/// Time allowed for a new connection to send its first message.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
const SESSION_SETUP_TIMEOUT: Duration = Duration::from_mins(1);
/// How long before its credential expires a client is warned.
const WARN_BEFORE_CREDENTIAL_EXPIRY: Duration = Duration::from_mins(1);
/// Maximum total size of the resend caches of all local sessions.
const MAX_TOTAL_CACHE_BYTES: usize = 256 << 20;
/// The period over which clients are redirected to the peer after a switchover.
const TIME_TO_REDIRECT_ALL_CLIENTS: Duration = Duration::from_secs(2);
/// The rate at which the clients of one address are redirected to the peer, as (number of clients, period). The peer
/// allows an address three recoveries in ten seconds, and one of them is left for a retry.
const REDIRECT_RATE_PER_ADDRESS: (u32, Duration) = (2, Duration::from_secs(11));

impl Hub {
    /// The longest time between two redirects of clients to the peer after a switchover.
    pub const MAX_REDIRECT_INTERVAL: Duration = REDIRECT_RATE_PER_ADDRESS
        .1
        .saturating_add(TIME_TO_REDIRECT_ALL_CLIENTS.saturating_mul(2));

    pub(super) fn tick(&mut self) {
        let now = self.encoder.now.at;
        if self.ack_deadline().is_some_and(|deadline| deadline <= now) {
            self.set_in_sync(false);
        }
        self.try_finish_recoveries();
        if now < self.swept_at + TIMER_CHECK_INTERVAL {
            return;
        }
        self.swept_at = now;
        for id in self.connections.keys().copied().collect::<Vec<_>>() {
            if let Err(close) = self.check_deadlines(id) {
                self.close_connection(id, close);
            }
        }
        let is_over = |it: &Session| matches!(it.connection_state, ClientConnectionState::Detached { until, .. } if until <= now);
        for id in self.session_ids(is_over) {
            self.end_session(&id);
        }
        self.enforce_cache_limit();
        self.replicas.remove_expired(now);
        let dirty = &mut self.replicas.dirty_sessions;
        dirty.retain(|id| self.sessions.contains_key(id));
        self.recovery_limiters.retain(|_, it| !it.is_idle(now));
        let wanted = self.subscribed_channels().is_table_loaded_by_channel;
        self.feeds.tables.retain(|it, _| wanted.contains_key(it));
    }

    fn check_deadlines(&mut self, id: ConnectionId) -> Result<(), CloseReason> {
        let (Some(connection), now) = (self.connections.get_mut(&id), self.encoder.now.at) else {
            return Ok(());
        };
        let session = connection.session.as_ref();
        let attachment = session.and_then(|id| self.sessions.get(id)?.attached_connection());
        let timeout = if connection.has_sent_request {
            SESSION_SETUP_TIMEOUT
        } else {
            FIRST_MESSAGE_TIMEOUT
        };
        if attachment.is_none() && now - connection.opened_at >= timeout {
            return Err(CloseReason::AUTH_TIMEOUT);
        }
        if attachment.is_some_and(|it| it.is_write_stalled(now)) {
            return Err(CloseReason::SLOW_CONSUMER);
        }
        if now - connection.last_seen >= self.config.limits.idle_timeout {
            return Err(CloseReason::PING_TIMEOUT);
        }
        // Redirect only while the peer is in sync; otherwise the client could not recover its session there.
        if connection
            .redirect_to_peer_at
            .take_if(|at| *at <= now)
            .is_some()
            && self.replicas.is_peer_in_sync
        {
            self.send_goaway(id, "switchover", 0);
            return Err(CloseReason::SERVICE_RESTART);
        }
        if now - connection.pinged_at >= self.config.limits.ping_interval {
            connection.pinged_at = now;
            self.actions
                .push(Action::Ping(id, attachment.map_or(0, |it| it.flushed_seq)));
        }
        match &mut connection.credential_expiry {
            Some((end, _)) if *end <= now => return Err(CloseReason::CREDENTIAL_EXPIRED),
            Some((end, was_warned @ false)) if *end <= now + WARN_BEFORE_CREDENTIAL_EXPIRY => {
                *was_warned = true;
                self.send_goaway(id, "credential_expiry", 0);
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// Frees cache memory until it is within the total limit. Ends the largest detached sessions first, then evicts the
    /// flushed messages of the largest attached ones, and finally closes them.
    fn enforce_cache_limit(&mut self) {
        let mut bytes: usize = self.sessions.values().map(|it| it.cache.bytes()).sum();
        while bytes > MAX_TOTAL_CACHE_BYTES
            && let Some(largest) = self
                .sessions
                .values_mut()
                .max_by_key(|it| (it.attached_connection().is_none(), it.cache.bytes()))
        {
            let (id, before) = (largest.record.id.clone(), largest.cache.bytes());
            if let Some(flushed) = largest.attached_connection().map(|it| it.flushed_seq)
                && flushed > largest.cache.last_evicted_seq()
            {
                largest.cache.evict_up_to_seq(flushed);
                bytes -= before - largest.cache.bytes();
            } else {
                self.detach_session(&id, CloseReason::SLOW_CONSUMER);
                self.end_session(&id);
                bytes -= before;
            }
        }
    }

    /// Schedules staggered redirects of recoverable clients to the peer after a switchover at `at`. Clients that
    /// connected later chose this node, and stay.
    pub(super) fn schedule_redirects(&mut self, at: Option<Instant>) {
        let (now, mut clients_per_address) = (self.encoder.now.at, BTreeMap::<_, u32>::new());
        // Ignore an old switchover request: it did not cause this loss of the active role.
        let at = at.filter(|at| now.saturating_since(*at) < TIME_TO_REDIRECT_ALL_CLIENTS);
        for connection in self.connections.values_mut() {
            let id = connection.session.as_ref();
            let session = id.and_then(|id| self.sessions.get(id));
            let follows = at.is_some_and(|at| connection.opened_at < at)
                && session.is_some_and(Session::is_recoverable);
            connection.redirect_to_peer_at = follows.then(|| {
                let key = per_address_limit_key(connection.address);
                let before = clients_per_address.entry(key).or_default();
                let waves = *before / REDIRECT_RATE_PER_ADDRESS.0;
                *before += u32::from(!self.config.limits.is_exempt_from_limits(connection.address));
                let wait = u64::try_from(
                    self.encoder.next_random() % TIME_TO_REDIRECT_ALL_CLIENTS.as_millis(),
                )
                .unwrap_or_default();
                now + (REDIRECT_RATE_PER_ADDRESS.1 + TIME_TO_REDIRECT_ALL_CLIENTS) * waves
                    + Duration::from_millis(wait)
            });
        }
    }

    /// Closes all connections and notifies the peer that it may take the sessions over. With replication before send,
    /// the peer already has every message that clients have seen.
    pub(super) fn shut_down(&mut self) {
        self.is_shut_down = true;
        if self.replicas.peer_liveness == PeerLiveness::Reachable {
            self.send_to_peer(RequestKind::Farewell);
        }
        for id in self.connections.keys().copied().collect::<Vec<_>>() {
            let spread = self.encoder.next_random() % 250;
            self.send_goaway(id, "shutdown", spread);
            self.close_connection(id, CloseReason::SERVICE_RESTART);
        }
        self.sessions.clear();
    }

    fn send_goaway(&mut self, id: ConnectionId, reason: &str, reconnect_in_ms: u128) {
        let endpoints = &self.config.endpoints;
        let others = endpoints.iter().skip(1).chain(endpoints.first());
        let notice = json!({
            "kind": "notice", "type": "goaway", "reason": reason, "reconnect_in_ms": reconnect_in_ms,
            "recovery_endpoints": others.collect::<Vec<_>>(),
        });
        self.send_without_seq(id, &notice);
    }
}
