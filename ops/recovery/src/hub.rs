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

use crate::budget::WorkBudget;
use crate::encoder::{HubCounters, MessageEncoder, build_message};
use crate::feed::ChannelStore;
use crate::limits::RecoveryLimiter;
use crate::session::{ClientConnectionState, Session, SessionId, SessionRecord};
use crate::{
    Action, Channel, ClockReading, CloseReason, ConnectionId, Cursor, Entry, Event, HubConfig,
    ReplicationMode, Role, Row,
};
use backfill::BackfillQueue;
use backlog::BacklogScheduler;
use connection::Connection;
use recover::PendingRecovery;
use replica::ReplicationState;

const TIMER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The WebSocket session state machine of one node.
#[derive(Debug)]
pub struct Hub {
    config: HubConfig,
    connections: BTreeMap<ConnectionId, Connection>,
    sessions: BTreeMap<SessionId, Session>,
    /// The `recover_session` requests that are waiting for the peer, by connection.
    pending_recoveries: BTreeMap<ConnectionId, PendingRecovery>,
    recovery_limiters: BTreeMap<IpAddr, RecoveryLimiter>,
    feeds: ChannelStore,
    backfills: BackfillQueue,
    backlog: BacklogScheduler,
    replicas: ReplicationState,
    encoder: MessageEncoder,
    swept_at: Instant,
    is_shut_down: bool,
    touched_sessions: BTreeSet<SessionId>,
    actions: Vec<Action>,
}

/// The channels needed by local sessions and, to be ready for failover, by the peer's sessions.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SubscribedChannels {
    /// The subscribed channels that have a state table, each with whether the hub has that table yet.
    pub is_table_loaded_by_channel: BTreeMap<Channel, bool>,
    /// Whether any subscription needs the ranking of the busiest sessions.
    pub needs_top_sessions: bool,
}

/// Current statistics of the WebSocket server's state machine (the hub).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct HubStats {
    /// The number of open WebSocket connections.
    pub connections: usize,
    /// The number of local sessions that have a connection.
    pub attached_sessions: usize,
    /// The number of local sessions without a connection.
    pub detached_sessions: usize,
    /// The number of connections waiting to recover a session that the peer owns.
    pub pending_recoveries: usize,
    /// The number of replicas of the peer's sessions.
    pub peer_session_replicas: usize,
    /// The number of recoverable sessions of which the peer may lack a current replica.
    pub unreplicated_sessions: usize,
    /// The number of subscriptions of local sessions.
    pub subscriptions: usize,
    /// Total size of the cached messages of local sessions and replicas.
    pub cached_bytes: usize,
    /// The cumulative counters since startup.
    pub counters: HubCounters,
}

impl Hub {
    /// Creates a hub with no clients and an unreachable peer. Tokens are derived from `seed`, which must be secret and
    /// random.
    pub fn new(config: HubConfig, seed: &[u8; 32], now: ClockReading) -> Self {
        let mut encoder = MessageEncoder::new(seed, config.limits.buffers, now);
        let incarnation = u64::try_from(encoder.next_random() >> 64).unwrap_or_default();
        Self {
            config,
            connections: BTreeMap::new(),
            sessions: BTreeMap::new(),
            pending_recoveries: BTreeMap::new(),
            recovery_limiters: BTreeMap::new(),
            feeds: ChannelStore::default(),
            backfills: BackfillQueue::default(),
            backlog: BacklogScheduler::default(),
            replicas: ReplicationState::new(incarnation),
            encoder,
            swept_at: now.at,
            is_shut_down: false,
            touched_sessions: BTreeSet::new(),
            actions: Vec::new(),
        }
    }

    /// Processes `event` and returns the resulting actions.
    pub fn handle(&mut self, event: Event, now: ClockReading) -> Vec<Action> {
        self.encoder.now = now;
        match event {
            Event::Opened(id, address) => self.open_connection(id, address),
            Event::ClientRequest(id, request, principal) => {
                self.encoder.counts.requests += 1;
                self.handle_request(id, request, principal);
            }
            Event::Pong(id, flushed) => self.record_activity(id, Some(flushed)),
            Event::Flushed(id, seq) => {
                if let Some((session, encoder)) = self.session_marked_for_flush(id) {
                    session.mark_flushed_up_to(seq, encoder);
                }
            }
            Event::Closed(id, code) => self.remove_connection(id, code),
            Event::LogAppended(entries) => self.append_log_entries(entries),
            Event::ChannelState(channel, rows, as_of) => {
                self.update_channel_state(channel, rows, as_of);
            }
            Event::BackfillResult(past) => self.finish_backfill(past.as_ref()),
            Event::PrincipalUpdated(id, principal) => {
                self.update_principal(&id, principal.as_ref());
            }
            Event::Configured(config) => self.configure(config),
            Event::Peer(peer) => self.set_peer_liveness(peer),
            Event::PeerRequestReceived(number, it) => self.handle_peer_request(number, it),
            Event::PeerReplyReceived(number, it) => self.handle_peer_reply(number, it),
            Event::SwitchedOver(at) => self.schedule_redirects(at),
            Event::Shutdown => self.shut_down(),
            Event::Tick => self.tick(),
        }
        self.run_pending_work();
        std::mem::take(&mut self.actions)
    }

    /// The time at which the driver must send the next [`Event::Tick`].
    pub fn next_deadline(&self) -> Option<Instant> {
        let recoveries = self.pending_recoveries.values().map(|it| it.deadline);
        recoveries
            .chain(self.ack_deadline())
            .chain(self.backlog.next_round_at(self.encoder.now.at))
            .chain([self.swept_at + TIMER_CHECK_INTERVAL])
            .min()
    }

    /// The channels whose state the driver must supply with `Event::ChannelState`.
    pub fn subscribed_channels(&self) -> SubscribedChannels {
        let mut wanted = SubscribedChannels::default();
        for it in self.session_records().flat_map(|it| &it.subscriptions) {
            let channel = it.topic.channel;
            if channel.has_snapshot() {
                let has_table = self.feeds.tables.contains_key(&channel);
                wanted.is_table_loaded_by_channel.insert(channel, has_table);
                wanted.needs_top_sessions |= it.topic.query.contains_key("top");
            }
        }
        wanted
    }

    /// The IDs of the principals that own a session or replica. The driver reports changes to them with
    /// `Event::PrincipalUpdated`.
    pub fn principal_ids(&self) -> BTreeSet<String> {
        let records = self.session_records();
        let principals = records.filter_map(|it| it.principal.as_ref());
        let ids: BTreeSet<_> = principals.map(|it| &it.id).collect();
        ids.into_iter().cloned().collect()
    }

    /// Collects the current statistics.
    pub fn stats(&self) -> HubStats {
        let sessions = || self.sessions.values();
        let count = |is: fn(&&Session) -> bool| sessions().filter(is).count();
        let is_replicated =
            self.replicas.is_peer_in_sync && self.config.limits.replication != ReplicationMode::Off;
        let recoverable = count(|it| it.is_recoverable());
        let attached_sessions = count(|it| it.attached_connection().is_some());
        HubStats {
            connections: self.connections.len(),
            attached_sessions,
            detached_sessions: self.sessions.len() - attached_sessions,
            pending_recoveries: self.pending_recoveries.len(),
            peer_session_replicas: self.replicas.peer_session_records().count(),
            subscriptions: sessions().map(|it| it.record.subscriptions.len()).sum(),
            unreplicated_sessions: if is_replicated { 0 } else { recoverable },
            cached_bytes: sessions().map(|it| it.cache.bytes()).sum::<usize>()
                + self.replicas.cached_bytes(),
            counters: self.encoder.counts,
        }
    }

    /// The records of all local sessions and of all replicas of the peer's sessions.
    fn session_records(&self) -> impl Iterator<Item = &SessionRecord> {
        let own = self.sessions.values().map(|it| &it.record);
        own.chain(self.replicas.peer_session_records())
    }

    fn session_ids(&self, is_selected: impl Fn(&Session) -> bool) -> Vec<SessionId> {
        let selected = self.sessions.values().filter(|it| is_selected(it));
        selected.map(|it| it.record.id.clone()).collect()
    }

    fn configure(&mut self, config: HubConfig) {
        self.encoder.limits = config.limits.buffers;
        // Restart the idle timers, so that connections that were idle under the longer ping interval are not closed.
        if config.limits.ping_interval < self.config.limits.ping_interval {
            for connection in self.connections.values_mut() {
                connection.last_seen = self.encoder.now.at;
            }
        }
        self.notify_if_durability_changed_by(|hub| hub.config = config);
        self.touched_sessions.extend(self.sessions.keys().cloned());
    }

    fn run_pending_work(&mut self) {
        self.flush_pending_sessions();
        self.serve_backlogged_sessions();
        self.flush_pending_sessions();
        self.send_batch();
        self.start_next_backfill();
    }

    fn flush_pending_sessions(&mut self) {
        let waits_for_copy = self.replicates_before_send();
        while let Some(id) = self.touched_sessions.pop_first() {
            let Some(session) = self.sessions.get_mut(&id) else {
                continue;
            };
            if !self.is_shut_down {
                let mut budget = match session.connection_state {
                    ClientConnectionState::Attached(_) => WorkBudget::PER_EVENT,
                    ClientConnectionState::Detached { .. } => WorkBudget::EMPTY,
                };
                session.enqueue_subscription_messages(&self.feeds, &mut self.encoder, &mut budget);
                if budget.has_deferred_work() {
                    self.backlog.enqueue(session);
                }
            }
            if session.is_recoverable() && session.replicated_seq != Some(session.cache.last_seq())
            {
                self.replicas.dirty_sessions.insert(id);
            }
            let written = session.write_to_client(waits_for_copy, &self.encoder, &mut self.actions);
            if let (Err(close), Some(connection)) = (
                written,
                session.attached_connection().map(|it| it.connection),
            ) {
                self.close_connection(connection, close);
            }
        }
    }

    /// Returns the session of connection `id` with the message encoder, and adds it to the sessions whose pending
    /// output is to be processed.
    fn session_marked_for_flush(
        &mut self,
        id: ConnectionId,
    ) -> Option<(&mut Session, &mut MessageEncoder)> {
        let session = self.connections.get(&id)?.session.as_ref()?;
        self.touched_sessions.insert(session.clone());
        Some((self.sessions.get_mut(session)?, &mut self.encoder))
    }

    fn close_connection(&mut self, id: ConnectionId, close: CloseReason) {
        if self.connections.contains_key(&id) {
            self.encoder.counts.slow_client_disconnects +=
                u64::from(close == CloseReason::SLOW_CONSUMER);
            self.actions.push(Action::Close(id, close));
            self.remove_connection(id, Some(close.code));
        }
    }

    fn remove_connection(&mut self, id: ConnectionId, code: Option<u16>) {
        self.pending_recoveries.remove(&id);
        let Some(id) = self.connections.remove(&id).and_then(|it| it.session) else {
            return;
        };
        let now = self.encoder.now.at;
        match self.sessions.get_mut(&id) {
            Some(session)
                if session.is_recoverable() && !code.is_some_and(CloseReason::ends_session) =>
            {
                session.connection_state =
                    ClientConnectionState::detached(now, self.config.limits.session_ttl);
                self.touched_sessions.insert(id);
            }
            Some(_) | None => self.end_session(&id),
        }
    }

    /// Removes a session that has no connection, and queues the removal of its replica.
    fn end_session(&mut self, id: &SessionId) {
        let removed = self.sessions.remove(id);
        if removed.is_some_and(|it| it.is_recoverable()) {
            self.replicas.ended_sessions.push(id.clone());
        }
    }

    /// Closes the connection of session `id`, if it has one.
    fn detach_session(&mut self, id: &SessionId, close: CloseReason) {
        if let Some(attachment) = self.sessions.get(id).and_then(Session::attached_connection) {
            self.close_connection(attachment.connection, close);
        }
    }

    fn append_log_entries(&mut self, entries: Vec<Entry>) {
        let before = self.feeds.entry_count_in_capacity_tenths();
        self.feeds.append_entries(entries);
        self.touched_sessions.extend(self.sessions.keys().cloned());
        // Replicate periodically even if a session matches no entries. Otherwise its replica's cursor would fall behind
        // the retained log.
        if self.feeds.entry_count_in_capacity_tenths() > before {
            let ids = self.sessions.keys().cloned();
            self.replicas.dirty_sessions.extend(ids);
        }
    }

    fn update_channel_state(&mut self, channel: Channel, rows: Vec<Row>, as_of: Cursor) {
        let differences = self.feeds.update_table(channel, rows, as_of);
        for (id, session) in self.sessions.iter_mut().filter(|_| !self.is_shut_down) {
            let (all, mut out) = session.subscriptions_and_outbox(&mut self.encoder);
            let mut budget = WorkBudget::PER_BACKLOG_ROUND;
            for subscription in all.iter_mut().filter(|it| it.topic.channel == channel) {
                subscription.handle_row_changes(&differences, &mut out, &mut budget);
                self.touched_sessions.insert(id.clone());
            }
        }
    }

    /// Queues a sequenced event about the session itself, such as a change of its role.
    fn send_session_event(&mut self, id: &SessionId, kind: &str, data: &Value) {
        if let Some(session) = self.sessions.get_mut(id) {
            let body = json!({ "kind": "event", "type": kind, "data": data });
            let (_, mut out) = session.subscriptions_and_outbox(&mut self.encoder);
            out.enqueue(&body, Role::Anonymous);
            self.touched_sessions.insert(id.clone());
        }
    }

    /// Sends a message that has no sequence number and is never replayed.
    fn send_without_seq(&mut self, id: ConnectionId, body: &Value) {
        let text = build_message(&self.encoder.json_envelope_prefix(None), body);
        self.actions.push(Action::Send(id, None, text.into()));
    }
}
