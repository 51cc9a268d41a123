//! Test harness: two hubs, their link, and clients with scriptable sockets.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use recovery::{
    Action, Answer, BackfillQuery, Channel, ConnectionId, Entry, Event, Hub, Limits, Moment, Names,
    Peer, PeerRequest, Position, Principal, Request, Role, Row, Site,
};
use serde_json::{Value, json};
use types::Instant;

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const UNKNOWN: &str = "Recovery token not found or expired";
pub(crate) const GAP: &str = "Recovery gap expired from resend cache";

#[derive(Default)]
pub(crate) struct Socket {
    pub(crate) node: usize,
    /// What the server has written.
    pub(crate) texts: Vec<String>,
    pub(crate) closed: Option<u16>,
    /// It takes nothing; up to which number it would have.
    pub(crate) stuck: Option<u64>,
    /// It answers no pings.
    pub(crate) is_deaf: bool,
}

/// An encoded message in transit to a node.
enum InTransit {
    Letter(usize, u64, String),
    Answer(usize, u64, Option<String>),
}

pub(crate) struct Harness {
    pub(crate) hubs: [Hub; 2],
    pub(crate) now: Moment,
    pub(crate) sockets: BTreeMap<ConnectionId, Socket>,
    mail: VecDeque<InTransit>,
    /// Mail waits for [`Harness::carry`].
    pub(crate) is_slow: bool,
    /// What the link does to a letter.
    pub(crate) tamper: fn(String) -> String,
    pub(crate) log: Vec<Entry>,
    pub(crate) recalls: Vec<BackfillQuery>,
    lives: u8,
}

fn site(node: usize) -> Site {
    let limits = Limits {
        connections_per_key: 1_000,
        trusted: vec!["192.0.2.1/32".parse().unwrap()],
        ..Limits::default()
    };
    Site {
        node: ["a", "b"][node].to_owned(),
        limits,
        ..Site::default()
    }
}

fn hub(node: usize, life: u8, now: Moment) -> Hub {
    Hub::new(site(node), &[life; 32], now)
}

pub(crate) fn row(key: &str, value: impl Into<Value>, is_conflated: bool) -> Row {
    let names = Names {
        added: "added",
        changed: "changed",
        removed: "removed",
        is_conflated,
    };
    Row {
        key: key.to_owned(),
        names,
        data: json!({ "value": value.into() }),
    }
}

impl Harness {
    /// Node a alone.
    pub(crate) fn new() -> Self {
        let now = Moment {
            at: Instant::START,
            unix_ms: 1_000_000,
        };
        let hubs = [hub(A, 1, now), hub(B, 2, now)];
        Self {
            hubs,
            now,
            sockets: BTreeMap::new(),
            mail: VecDeque::new(),
            is_slow: false,
            tamper: |it| it,
            log: Vec::new(),
            recalls: Vec::new(),
            lives: 2,
        }
    }

    pub(crate) fn pair() -> Self {
        let mut world = Self::new();
        world.meet();
        world
    }

    /// Both nodes get the usual limits with this `change`.
    pub(crate) fn configure(&mut self, change: impl Fn(&mut Limits)) {
        for node in [A, B] {
            let mut site = site(node);
            change(&mut site.limits);
            self.handle(node, Event::Configured(site));
        }
    }

    pub(crate) fn meet(&mut self) {
        self.handle(A, Event::Peer(Peer::Heard));
        self.handle(B, Event::Peer(Peer::Heard));
    }

    pub(crate) fn handle(&mut self, node: usize, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for action in self.hubs[node].handle(event, self.now) {
                events.extend(self.perform(node, action));
            }
        }
        while !self.is_slow && self.carry(true) {}
    }

    fn perform(&mut self, node: usize, action: Action) -> Option<Event> {
        match action {
            Action::Send(id, seq, text) => {
                let socket = self.sockets.get_mut(&id).unwrap();
                socket.texts.push(text.to_string());
                socket.stuck = socket.stuck.map(|before| seq.unwrap_or(before));
                return seq
                    .filter(|_| socket.stuck.is_none())
                    .map(|seq| Event::Flushed(id, seq));
            }
            Action::Ping(id, number) => {
                return (!self.sockets[&id].is_deaf).then_some(Event::Pong(id, number));
            }
            Action::Close(id, close) => {
                self.sockets.get_mut(&id).unwrap().closed = Some(close.code);
            }
            Action::Ask(number, letter) => self.mail.push_back(InTransit::Letter(
                1 - node,
                number,
                serde_json::to_string(&letter).unwrap(),
            )),
            Action::Answer(number, answer) => self.mail.push_back(InTransit::Answer(
                1 - node,
                number,
                serde_json::to_string(&answer).ok(),
            )),
            Action::Recall(recall) => self.recalls.push(recall),
            Action::Record(_) => {}
        }
        None
    }

    /// Delivers or loses the oldest mail; whether there was any.
    pub(crate) fn carry(&mut self, arrives: bool) -> bool {
        match self.mail.pop_front() {
            Some(InTransit::Letter(to, number, text)) if arrives => {
                self.handle(
                    to,
                    Event::Asked(
                        number,
                        serde_json::from_str::<PeerRequest>(&(self.tamper)(text)).unwrap(),
                    ),
                );
            }
            Some(InTransit::Letter(to, number, _)) => {
                self.handle(1 - to, Event::Answered(number, None));
            }
            Some(InTransit::Answer(to, number, text)) => {
                let answer = text
                    .filter(|_| arrives)
                    .map(|text| serde_json::from_str::<Answer>(&text).unwrap());
                self.handle(to, Event::Answered(number, answer));
            }
            None => return false,
        }
        true
    }

    /// The node starts anew, with the log and without anything else; the other one is not told.
    pub(crate) fn kill(&mut self, node: usize) {
        self.lives = self.lives.wrapping_add(1);
        self.hubs[node] = hub(node, self.lives, self.now);
        self.hubs[node].handle(Event::Logged(self.log.clone()), self.now);
        let unanswered = |mail| match mail {
            InTransit::Letter(to, number, _) if to == node => {
                Some(InTransit::Answer(1 - node, number, None))
            }
            InTransit::Answer(to, number, _) if to != node => {
                Some(InTransit::Answer(to, number, None))
            }
            InTransit::Letter(..) | InTransit::Answer(..) => None,
        };
        self.mail = std::mem::take(&mut self.mail)
            .into_iter()
            .filter_map(unanswered)
            .collect();
        self.sockets
            .values_mut()
            .filter(|it| it.node == node)
            .for_each(|it| it.closed = Some(1006));
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now.at + time;
        while self.now.at < end {
            self.now.at = (self.now.at + Duration::from_secs(1)).min(end);
            self.handle(A, Event::Tick);
            self.handle(B, Event::Tick);
        }
    }

    /// Follows the deadlines of node a for so long, and gives how many messages each one has brought.
    pub(crate) fn take_turns(&mut self, time: Duration) -> Vec<u64> {
        let (end, mut made) = (self.now.at + time, Vec::new());
        while let Some(at) = self.hubs[A].next_deadline().filter(|at| *at < end) {
            let before = self.messages();
            self.now.at = at;
            self.handle(A, Event::Tick);
            made.push(self.messages() - before);
            assert!(made.len() < 10_000, "it does not rest");
        }
        made
    }

    /// That node a has numbered.
    pub(crate) fn messages(&self) -> u64 {
        self.hubs[A].census().counts.messages
    }

    /// One more entry of the log, written by `author`, which no node has heard of yet.
    pub(crate) fn write(&mut self, author: usize) -> Entry {
        let offset = self.log.len() as u64 + 1;
        let position = Position {
            epoch: author.to_string(),
            offset,
        };
        let types = vec![(Channel::Events, "event.test".to_owned())];
        self.log
            .push_mut(Entry {
                position,
                types,
                role: Role::Viewer,
                data: json!({ "n": offset }),
            })
            .clone()
    }

    /// So many things happen, and both nodes hear of them.
    pub(crate) fn happen(&mut self, count: usize) {
        let entries: Vec<_> = (0..count).map(|_| self.write(A)).collect();
        self.handle(A, Event::Logged(entries.clone()));
        self.handle(B, Event::Logged(entries));
    }

    /// From 192.0.2.`host`; the first is trusted.
    pub(crate) fn open(&mut self, node: usize, host: u8) -> ConnectionId {
        let id = ConnectionId(self.sockets.len() as u64);
        self.sockets.insert(
            id,
            Socket {
                node,
                ..Socket::default()
            },
        );
        self.handle(node, Event::Opened(id, [192, 0, 2, host].into()));
        id
    }

    /// Any key is good but "revoked". Gives the last message that the connection has got.
    pub(crate) fn say(&mut self, id: ConnectionId, request: &Value) -> Value {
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
            Event::Said(id, Request::read(&request.to_string()), principal),
        );
        self.last(id)
    }

    pub(crate) fn last(&self, id: ConnectionId) -> Value {
        self.sockets[&id]
            .texts
            .last()
            .map(|text| text.parse().unwrap())
            .unwrap_or_default()
    }

    pub(crate) fn got(&self, id: ConnectionId) -> Vec<Value> {
        self.sockets[&id]
            .texts
            .iter()
            .map(|text| text.parse().unwrap())
            .collect()
    }

    /// A recoverable session at node a with `channel`, and its token. Its last message is number 3, before any snapshot.
    pub(crate) fn session(&mut self, channel: &str) -> (ConnectionId, Value) {
        let id = self.open(A, 1);
        self.say(id, &json!({ "type": "auth", "api_key": "key" }));
        let token =
            self.say(id, &json!({ "type": "enable_session_recovery" }))["recovery_token"].clone();
        self.say(
            id,
            &json!({ "type": "subscribe", "subscriptions": [{ "channel": channel }] }),
        );
        (id, token)
    }

    pub(crate) fn cut(&mut self, id: ConnectionId) {
        self.handle(self.sockets[&id].node, Event::Closed(id, None));
    }

    pub(crate) fn recover_on(&mut self, id: ConnectionId, token: &Value, last_seq: u64) -> Value {
        self.say(id, &json!({ "type": "recover_session", "recovery_token": token, "last_seq_id": last_seq, "api_key": "key" }))
    }

    pub(crate) fn recover(
        &mut self,
        node: usize,
        token: &Value,
        last_seq: u64,
    ) -> (ConnectionId, Value) {
        let id = self.open(node, 1);
        (id, self.recover_on(id, token, last_seq))
    }

    /// Makes the socket take nothing, or all again.
    pub(crate) fn stall(&mut self, id: ConnectionId, is_stuck: bool) {
        let socket = self.sockets.get_mut(&id).unwrap();
        if let (node, Some(seq)) = (
            socket.node,
            std::mem::replace(&mut socket.stuck, is_stuck.then_some(0)),
        ) {
            self.handle(node, Event::Flushed(id, seq));
        }
    }
}
