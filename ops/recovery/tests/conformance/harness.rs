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

pub(crate) const NODE_A: usize = 0;
pub(crate) const NODE_B: usize = 1;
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
enum InTransitPeerMessage {
    Request(usize, u64, String),
    Reply(usize, u64, Option<String>),
}

pub(crate) struct Harness {
    pub(crate) hubs: [Hub; 2],
    pub(crate) now: ClockReading,
    pub(crate) sockets: BTreeMap<ConnectionId, FakeSocket>,
    in_transit: VecDeque<InTransitPeerMessage>,
    /// Whether peer messages stay queued until the test calls [`Harness::deliver_or_drop_peer_message`].
    pub(crate) delivers_peer_messages_manually: bool,
    /// Modifies each peer request in transit.
    pub(crate) rewrite_request: fn(String) -> String,
    pub(crate) event_log: Vec<Entry>,
    pub(crate) backfill_queries: Vec<BackfillQuery>,
    last_incarnation: u8,
}

fn hub_config(node: usize) -> HubConfig {
    let limits = Limits {
        max_connections_per_principal: 1_000,
        limit_exempt_prefixes: vec!["192.0.2.1/32".parse().unwrap()],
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

pub(crate) fn test_row(key: &str, value: impl Into<Value>, sends_only_latest_change: bool) -> Row {
    let event_types = RowEventTypes {
        added: "added",
        changed: "changed",
        removed: "removed",
        sends_only_latest_change,
    };
    Row {
        key: key.to_owned(),
        event_types,
        data: json!({ "value": value.into() }),
    }
}

impl Harness {
    /// Creates two hubs that are not connected, for tests of node `NODE_A` alone.
    pub(crate) fn new() -> Self {
        let now = ClockReading {
            at: Instant::START,
            unix_ms: 1_000_000,
        };
        let hubs = [new_hub(NODE_A, 1, now), new_hub(NODE_B, 2, now)];
        Self {
            hubs,
            now,
            sockets: BTreeMap::new(),
            in_transit: VecDeque::new(),
            delivers_peer_messages_manually: false,
            rewrite_request: |it| it,
            event_log: Vec::new(),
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
    pub(crate) fn configure_limits(&mut self, change: impl Fn(&mut Limits)) {
        for node in [NODE_A, NODE_B] {
            let mut site = hub_config(node);
            change(&mut site.limits);
            self.handle_hub_event(node, Event::Configured(site));
        }
    }

    pub(crate) fn connect_peers(&mut self) {
        self.handle_hub_event(NODE_A, Event::Peer(PeerLiveness::Reachable));
        self.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Reachable));
    }

    pub(crate) fn handle_hub_event(&mut self, node: usize, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for action in self.hubs[node].handle(event, self.now) {
                events.extend(self.perform_action(node, action));
            }
        }
        while !self.delivers_peer_messages_manually && self.deliver_or_drop_peer_message(true) {}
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
            Action::SendPeerRequest(number, request) => {
                self.in_transit.push_back(InTransitPeerMessage::Request(
                    1 - node,
                    number,
                    serde_json::to_string(&request).unwrap(),
                ));
            }
            Action::SendPeerReply(number, answer) => self.in_transit.push_back(
                InTransitPeerMessage::Reply(1 - node, number, serde_json::to_string(&answer).ok()),
            ),
            Action::QueryBackfill(recall) => self.backfill_queries.push(recall),
            Action::AuditRecovery(_) => {}
        }
        None
    }

    /// Delivers the oldest peer message, or drops it unless `arrives`. Returns whether there was one.
    pub(crate) fn deliver_or_drop_peer_message(&mut self, arrives: bool) -> bool {
        match self.in_transit.pop_front() {
            Some(InTransitPeerMessage::Request(to, number, text)) if arrives => {
                self.handle_hub_event(
                    to,
                    Event::PeerRequestReceived(
                        number,
                        serde_json::from_str::<PeerRequest>(&(self.rewrite_request)(text)).unwrap(),
                    ),
                );
            }
            Some(InTransitPeerMessage::Request(to, number, _)) => {
                self.handle_hub_event(1 - to, Event::PeerReplyReceived(number, None));
            }
            Some(InTransitPeerMessage::Reply(to, number, text)) => {
                let answer = text
                    .filter(|_| arrives)
                    .map(|text| serde_json::from_str::<HubReply>(&text).unwrap());
                self.handle_hub_event(to, Event::PeerReplyReceived(number, answer));
            }
            None => return false,
        }
        true
    }

    /// Restarts `node` with only its event log. The peer is not notified.
    pub(crate) fn crash_and_restart(&mut self, node: usize) {
        self.last_incarnation = self.last_incarnation.wrapping_add(1);
        self.hubs[node] = new_hub(node, self.last_incarnation, self.now);
        self.hubs[node].handle(Event::LogAppended(self.event_log.clone()), self.now);
        let unanswered = |in_transit| match in_transit {
            InTransitPeerMessage::Request(to, number, _) if to == node => {
                Some(InTransitPeerMessage::Reply(1 - node, number, None))
            }
            InTransitPeerMessage::Reply(to, number, _) if to != node => {
                Some(InTransitPeerMessage::Reply(to, number, None))
            }
            InTransitPeerMessage::Request(..) | InTransitPeerMessage::Reply(..) => None,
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
            self.handle_hub_event(NODE_A, Event::Tick);
            self.handle_hub_event(NODE_B, Event::Tick);
        }
    }

    /// Runs the timers of node `NODE_A` for `time`, and returns the number of messages produced at each deadline.
    pub(crate) fn run_timers_counting_messages(&mut self, time: Duration) -> Vec<u64> {
        let (end, mut made) = (self.now.at + time, Vec::new());
        while let Some(at) = self.hubs[NODE_A].next_deadline().filter(|at| *at < end) {
            let before = self.produced_message_count();
            self.now.at = at;
            self.handle_hub_event(NODE_A, Event::Tick);
            made.push(self.produced_message_count() - before);
            assert!(made.len() < 10_000, "the hub never becomes idle");
        }
        made
    }

    /// The total number of messages that the hub of node `NODE_A` has produced for its clients.
    pub(crate) fn produced_message_count(&self) -> u64 {
        self.hubs[NODE_A].stats().counters.sequenced_messages
    }

    /// Creates the next log entry of node `author`, without delivering it to either hub.
    pub(crate) fn new_log_entry(&mut self, author: usize) -> Entry {
        let offset = self.event_log.len() as u64 + 1;
        let position = Position {
            epoch: author.to_string(),
            offset,
        };
        let event_types = vec![(Channel::Events, "event.test".to_owned())];
        self.event_log
            .push_mut(Entry {
                position,
                event_types,
                min_role: Role::Viewer,
                data: json!({ "n": offset }),
            })
            .clone()
    }

    /// Logs `count` events and delivers them to both hubs.
    pub(crate) fn append_event_log_entries(&mut self, count: usize) {
        let entries: Vec<_> = (0..count).map(|_| self.new_log_entry(NODE_A)).collect();
        self.handle_hub_event(NODE_A, Event::LogAppended(entries.clone()));
        self.handle_hub_event(NODE_B, Event::LogAppended(entries));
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
        self.handle_hub_event(node, Event::Opened(id, [192, 0, 2, host].into()));
        id
    }

    /// Sends `request` and returns the last message that the connection has received. Every API key except "revoked" is
    /// valid.
    pub(crate) fn send_request(&mut self, id: ConnectionId, request: &Value) -> Value {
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
        self.handle_hub_event(
            self.sockets[&id].node,
            Event::ClientRequest(id, Request::parse(&request.to_string()), principal),
        );
        self.last_message(id)
    }

    pub(crate) fn last_message(&self, id: ConnectionId) -> Value {
        self.sockets[&id]
            .frames
            .last()
            .map_or_default(|text| text.parse().unwrap())
    }

    pub(crate) fn received_messages(&self, id: ConnectionId) -> Vec<Value> {
        self.sockets[&id]
            .frames
            .iter()
            .map(|text| text.parse().unwrap())
            .collect()
    }

    /// Opens a recoverable session at node `NODE_A`, subscribed to `channel`, and returns its connection and token. Its last
    /// message before any snapshot has sequence number 3.
    pub(crate) fn open_session(&mut self, channel: &str) -> (ConnectionId, Value) {
        let id = self.open_connection(NODE_A, 1);
        self.send_request(id, &json!({ "type": "auth", "api_key": "key" }));
        let token =
            self.send_request(id, &json!({ "type": "enable_session_recovery" }))["recovery_token"]
                .clone();
        self.send_request(
            id,
            &json!({ "type": "subscribe", "subscriptions": [{ "channel": channel }] }),
        );
        (id, token)
    }

    pub(crate) fn disconnect(&mut self, id: ConnectionId) {
        self.handle_hub_event(self.sockets[&id].node, Event::Closed(id, None));
    }

    pub(crate) fn recover_on_connection(
        &mut self,
        id: ConnectionId,
        token: &Value,
        last_seq: u64,
    ) -> Value {
        self.send_request(id, &json!({ "type": "recover_session", "recovery_token": token, "last_seq_id": last_seq, "api_key": "key" }))
    }

    pub(crate) fn reconnect_and_recover(
        &mut self,
        node: usize,
        token: &Value,
        last_seq: u64,
    ) -> (ConnectionId, Value) {
        let id = self.open_connection(node, 1);
        (id, self.recover_on_connection(id, token, last_seq))
    }

    /// Stalls the socket so that it accepts no data, or resumes it.
    pub(crate) fn set_socket_stalled(&mut self, id: ConnectionId, is_stuck: bool) {
        let socket = self.sockets.get_mut(&id).unwrap();
        if let (node, Some(seq)) = (
            socket.node,
            std::mem::replace(&mut socket.stalled_at_seq, is_stuck.then_some(0)),
        ) {
            self.handle_hub_event(node, Event::Flushed(id, seq));
        }
    }
}
