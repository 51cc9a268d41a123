//! Test harness: two hubs, their link, and clients with scriptable sockets.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use recovery::{
    Action, BackfillQuery, Channel, ClockReading, ConnectionId, Entry, Event, Hub, HubConfig,
    HubReply, Limits, PeerLiveness, PeerRequest, Position, Principal, Request, Role, Row,
    RowEventTypes,
};
use serde_json::{Value, json};
use types::Instant;

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const TOKEN_UNKNOWN_ERROR: &str = "Recovery token not found or expired";
pub(crate) const MESSAGES_EVICTED_ERROR: &str = "Recovery gap expired from resend cache";

#[derive(Default)]
pub(crate) struct FakeSocket {
    pub(crate) node: usize,
    /// The text frames that the server has written.
    pub(crate) frames: Vec<String>,
    pub(crate) close_code: Option<u16>,
    /// `Some` while the socket is stalled, with the last sequence number written to it.
    pub(crate) stalled_at_seq: Option<u64>,
    /// Whether the client ignores pings.
    pub(crate) ignores_pings: bool,
}

/// An encoded message in transit to a node.
enum InTransit {
    Request(usize, u64, String),
    Reply(usize, u64, Option<String>),
}

pub(crate) struct Harness {
    pub(crate) hubs: [Hub; 2],
    pub(crate) now: ClockReading,
    pub(crate) sockets: BTreeMap<ConnectionId, FakeSocket>,
    in_transit: VecDeque<InTransit>,
    /// Whether peer messages stay queued until the test calls [`Harness::deliver_next`].
    pub(crate) manual_delivery: bool,
    /// Modifies each peer request in transit.
    pub(crate) rewrite_request: fn(String) -> String,
    pub(crate) log: Vec<Entry>,
    pub(crate) backfill_queries: Vec<BackfillQuery>,
    last_incarnation: u8,
}

fn hub_config(node: usize) -> HubConfig {
    let limits = Limits {
        connections_per_key: 1_000,
        trusted_prefixes: vec!["192.0.2.1/32".parse().unwrap()],
        ..Limits::default()
    };
    HubConfig {
        node: ["a", "b"][node].to_owned(),
        limits,
        ..HubConfig::default()
    }
}

fn new_hub(node: usize, incarnation: u8, now: ClockReading) -> Hub {
    Hub::new(hub_config(node), &[incarnation; 32], now)
}

pub(crate) fn test_row(key: &str, value: impl Into<Value>, is_conflated: bool) -> Row {
    let event_types = RowEventTypes {
        added: "added",
        changed: "changed",
        removed: "removed",
        is_conflated,
    };
    Row {
        key: key.to_owned(),
        event_types,
        data: json!({ "value": value.into() }),
    }
}

impl Harness {
    /// Creates two hubs that are not connected, for tests of node `A` alone.
    pub(crate) fn new() -> Self {
        let now = ClockReading {
            at: Instant::START,
            unix_ms: 1_000_000,
        };
        let hubs = [new_hub(A, 1, now), new_hub(B, 2, now)];
        Self {
            hubs,
            now,
            sockets: BTreeMap::new(),
            in_transit: VecDeque::new(),
            manual_delivery: false,
            rewrite_request: |it| it,
            log: Vec::new(),
            backfill_queries: Vec::new(),
            last_incarnation: 2,
        }
    }

    pub(crate) fn connected_pair() -> Self {
        let mut world = Self::new();
        world.connect_peers();
        world
    }

    /// Configures both nodes with the default test limits, modified by `change`.
    pub(crate) fn configure(&mut self, change: impl Fn(&mut Limits)) {
        for node in [A, B] {
            let mut site = hub_config(node);
            change(&mut site.limits);
            self.handle(node, Event::Configured(site));
        }
    }

    pub(crate) fn connect_peers(&mut self) {
        self.handle(A, Event::Peer(PeerLiveness::Reachable));
        self.handle(B, Event::Peer(PeerLiveness::Reachable));
    }

    pub(crate) fn handle(&mut self, node: usize, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for action in self.hubs[node].handle(event, self.now) {
                events.extend(self.perform_action(node, action));
            }
        }
        while !self.manual_delivery && self.deliver_next(true) {}
    }

    fn perform_action(&mut self, node: usize, action: Action) -> Option<Event> {
        match action {
            Action::Send(id, seq, text) => {
                let socket = self.sockets.get_mut(&id).unwrap();
                socket.frames.push(text.to_string());
                socket.stalled_at_seq = socket.stalled_at_seq.map(|before| seq.unwrap_or(before));
                return seq
                    .filter(|_| socket.stalled_at_seq.is_none())
                    .map(|seq| Event::Flushed(id, seq));
            }
            Action::Ping(id, number) => {
                return (!self.sockets[&id].ignores_pings).then_some(Event::Pong(id, number));
            }
            Action::Close(id, close) => {
                self.sockets.get_mut(&id).unwrap().close_code = Some(close.code);
            }
            Action::SendPeerRequest(number, request) => self.in_transit.push_back(
                InTransit::Request(1 - node, number, serde_json::to_string(&request).unwrap()),
            ),
            Action::SendPeerReply(number, answer) => self.in_transit.push_back(InTransit::Reply(
                1 - node,
                number,
                serde_json::to_string(&answer).ok(),
            )),
            Action::QueryBackfill(recall) => self.backfill_queries.push(recall),
            Action::AuditRecovery(_) => {}
        }
        None
    }

    /// Delivers the oldest peer message, or drops it unless `arrives`. Returns whether there was one.
    pub(crate) fn deliver_next(&mut self, arrives: bool) -> bool {
        match self.in_transit.pop_front() {
            Some(InTransit::Request(to, number, text)) if arrives => {
                self.handle(
                    to,
                    Event::PeerRequestReceived(
                        number,
                        serde_json::from_str::<PeerRequest>(&(self.rewrite_request)(text)).unwrap(),
                    ),
                );
            }
            Some(InTransit::Request(to, number, _)) => {
                self.handle(1 - to, Event::PeerReplyReceived(number, None));
            }
            Some(InTransit::Reply(to, number, text)) => {
                let answer = text
                    .filter(|_| arrives)
                    .map(|text| serde_json::from_str::<HubReply>(&text).unwrap());
                self.handle(to, Event::PeerReplyReceived(number, answer));
            }
            None => return false,
        }
        true
    }

    /// Restarts `node` with only its event log. The peer is not notified.
    pub(crate) fn crash_and_restart(&mut self, node: usize) {
        self.last_incarnation = self.last_incarnation.wrapping_add(1);
        self.hubs[node] = new_hub(node, self.last_incarnation, self.now);
        self.hubs[node].handle(Event::LogAppended(self.log.clone()), self.now);
        let unanswered = |in_transit| match in_transit {
            InTransit::Request(to, number, _) if to == node => {
                Some(InTransit::Reply(1 - node, number, None))
            }
            InTransit::Reply(to, number, _) if to != node => {
                Some(InTransit::Reply(to, number, None))
            }
            InTransit::Request(..) | InTransit::Reply(..) => None,
        };
        self.in_transit = std::mem::take(&mut self.in_transit)
            .into_iter()
            .filter_map(unanswered)
            .collect();
        self.sockets
            .values_mut()
            .filter(|it| it.node == node)
            .for_each(|it| it.close_code = Some(1006));
    }

    pub(crate) fn advance_time(&mut self, time: Duration) {
        let end = self.now.at + time;
        while self.now.at < end {
            self.now.at = (self.now.at + Duration::from_secs(1)).min(end);
            self.handle(A, Event::Tick);
            self.handle(B, Event::Tick);
        }
    }

    /// Runs the timers of node `A` for `time`, and returns the number of messages produced at each deadline.
    pub(crate) fn run_deadlines(&mut self, time: Duration) -> Vec<u64> {
        let (end, mut made) = (self.now.at + time, Vec::new());
        while let Some(at) = self.hubs[A].next_deadline().filter(|at| *at < end) {
            let before = self.message_count();
            self.now.at = at;
            self.handle(A, Event::Tick);
            made.push(self.message_count() - before);
            assert!(made.len() < 10_000, "the hub never becomes idle");
        }
        made
    }

    /// The total number of messages that the hub of node `A` has produced for its clients.
    pub(crate) fn message_count(&self) -> u64 {
        self.hubs[A].stats().counters.messages
    }

    /// Creates the next log entry of node `author`, without delivering it to either hub.
    pub(crate) fn new_log_entry(&mut self, author: usize) -> Entry {
        let offset = self.log.len() as u64 + 1;
        let position = Position {
            epoch: author.to_string(),
            offset,
        };
        let event_types = vec![(Channel::Events, "event.test".to_owned())];
        self.log
            .push_mut(Entry {
                position,
                event_types,
                min_role: Role::Viewer,
                data: json!({ "n": offset }),
            })
            .clone()
    }

    /// Logs `count` events and delivers them to both hubs.
    pub(crate) fn log_events(&mut self, count: usize) {
        let entries: Vec<_> = (0..count).map(|_| self.new_log_entry(A)).collect();
        self.handle(A, Event::LogAppended(entries.clone()));
        self.handle(B, Event::LogAppended(entries));
    }

    /// Opens a connection to `node` from 192.0.2.`host`. Host 1 is a trusted address.
    pub(crate) fn open_connection(&mut self, node: usize, host: u8) -> ConnectionId {
        let id = ConnectionId(self.sockets.len() as u64);
        self.sockets.insert(
            id,
            FakeSocket {
                node,
                ..FakeSocket::default()
            },
        );
        self.handle(node, Event::Opened(id, [192, 0, 2, host].into()));
        id
    }

    /// Sends `request` and returns the last message that the connection has received. Every API key except "revoked" is
    /// valid.
    pub(crate) fn send(&mut self, id: ConnectionId, request: &Value) -> Value {
        let key = request["api_key"].as_str().filter(|key| *key != "revoked");
        let ends_in = key
            .filter(|key| *key == "brief")
            .map(|_| Duration::from_secs(100));
        let principal = key.map(|key| Principal {
            id: key.to_owned(),
            name: key.to_owned(),
            role: Role::Admin,
            ends_in,
        });
        self.handle(
            self.sockets[&id].node,
            Event::ClientRequest(id, Request::parse(&request.to_string()), principal),
        );
        self.last_message(id)
    }

    pub(crate) fn last_message(&self, id: ConnectionId) -> Value {
        self.sockets[&id]
            .frames
            .last()
            .map(|text| text.parse().unwrap())
            .unwrap_or_default()
    }

    pub(crate) fn received(&self, id: ConnectionId) -> Vec<Value> {
        self.sockets[&id]
            .frames
            .iter()
            .map(|text| text.parse().unwrap())
            .collect()
    }

    /// Opens a recoverable session at node `A`, subscribed to `channel`, and returns its connection and token. Its last
    /// message before any snapshot has sequence number 3.
    pub(crate) fn open_session(&mut self, channel: &str) -> (ConnectionId, Value) {
        let id = self.open_connection(A, 1);
        self.send(id, &json!({ "type": "auth", "api_key": "key" }));
        let token =
            self.send(id, &json!({ "type": "enable_session_recovery" }))["recovery_token"].clone();
        self.send(
            id,
            &json!({ "type": "subscribe", "subscriptions": [{ "channel": channel }] }),
        );
        (id, token)
    }

    pub(crate) fn disconnect(&mut self, id: ConnectionId) {
        self.handle(self.sockets[&id].node, Event::Closed(id, None));
    }

    pub(crate) fn recover_on(&mut self, id: ConnectionId, token: &Value, last_seq: u64) -> Value {
        self.send(id, &json!({ "type": "recover_session", "recovery_token": token, "last_seq_id": last_seq, "api_key": "key" }))
    }

    pub(crate) fn recover(
        &mut self,
        node: usize,
        token: &Value,
        last_seq: u64,
    ) -> (ConnectionId, Value) {
        let id = self.open_connection(node, 1);
        (id, self.recover_on(id, token, last_seq))
    }

    /// Stalls the socket so that it accepts no data, or resumes it.
    pub(crate) fn set_stalled(&mut self, id: ConnectionId, is_stuck: bool) {
        let socket = self.sockets.get_mut(&id).unwrap();
        if let (node, Some(seq)) = (
            socket.node,
            std::mem::replace(&mut socket.stalled_at_seq, is_stuck.then_some(0)),
        ) {
            self.handle(node, Event::Flushed(id, seq));
        }
    }
}
