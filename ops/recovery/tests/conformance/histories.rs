//! Runs random event sequences against a conforming client.

use std::time::Duration;

use proptest::prelude::*;
use recovery::{ConnectionId, Entry, Event, Peer, Request};
use serde_json::{Value, json};

use crate::harness::{A, B, Harness};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// That node writes entries, which the other one hears of later.
    Happen(usize, usize),
    /// The nodes exchange their entries.
    Exchange,
    Carry,
    Read(usize),
    Stall(bool),
    /// The client says something, and so shows that it has its token.
    Speak,
    /// It loses its connection and what is unread in it, and goes to that node; whether the old one notices.
    Move(usize, bool),
    /// The node that has it dies; whether a quorum says so before it is back.
    Kill(bool),
}

/// The client, and the entries that each node has yet to receive.
struct Scenario {
    world: Harness,
    connection: ConnectionId,
    read: usize,
    token: Value,
    last_seq: u64,
    /// What its `recover_session` has said.
    asked: u64,
    events: Vec<(String, u64)>,
    unheard: [Vec<Entry>; 2],
}

impl Scenario {
    fn new(mut world: Harness) -> Self {
        let (connection, token) = world.session("events");
        world.is_slow = true;
        Self {
            world,
            connection,
            read: 3,
            token,
            last_seq: 3,
            asked: 0,
            events: Vec::new(),
            unheard: Default::default(),
        }
    }

    fn node(&self) -> usize {
        self.world.sockets[&self.connection].node
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Happen(node, count) => {
                let entries: Vec<_> = (0..count).map(|_| self.world.write(node)).collect();
                self.unheard[1 - node].extend(entries.clone());
                self.world.handle(node, Event::Logged(entries));
            }
            Step::Exchange => [A, B].into_iter().for_each(|node| {
                self.world
                    .handle(node, Event::Logged(std::mem::take(&mut self.unheard[node])));
            }),
            Step::Carry => drop(self.world.carry(true)),
            Step::Read(most) => self.read(most),
            Step::Stall(is_stuck) => self.world.stall(self.connection, is_stuck),
            Step::Speak => {
                self.catch_up();
                self.world.now.at += Duration::from_millis(50);
                self.world.say(self.connection, &json!({ "type": "ping" }));
            }
            Step::Move(node, is_noticed) => {
                // One that is cut off unnoticed in the middle of a recovery has to wait for the pings to fail.
                if is_noticed {
                    self.world.cut(self.connection);
                } else {
                    self.catch_up();
                }
                self.connect(node);
            }
            Step::Kill(is_noticed) => {
                // One failure at a time: the last one is mended.
                self.catch_up();
                let node = self.node();
                self.step(Step::Happen(node, 3));
                (0..self.world.log.len() % 4).for_each(|_| self.step(Step::Carry));
                self.read(self.world.log.len() % 3);
                self.kill(is_noticed);
            }
        }
    }

    fn kill(&mut self, is_noticed: bool) {
        let node = self.node();
        self.world.kill(node);
        self.unheard[node].clear();
        if is_noticed {
            self.world.handle(1 - node, Event::Peer(Peer::Dead));
        }
        self.connect(1 - node);
        self.world.meet();
    }

    fn connect(&mut self, node: usize) {
        (self.connection, self.read, self.asked) = (self.world.open(node, 1), 0, self.last_seq);
        self.world
            .recover_on(self.connection, &self.token, self.last_seq);
    }

    fn read(&mut self, most: usize) {
        for _ in 0..most {
            let Some(text) = self.world.sockets[&self.connection].texts.get(self.read) else {
                return;
            };
            let message: Value = text.parse().unwrap();
            self.read += 1;
            if message["retryable"] == true {
                self.world.cut(self.connection);
                return self.connect(self.node());
            }
            assert_ne!(message["success"], false, "{message}");
            if let Some(seq) = message["seq_id"].as_u64() {
                assert_eq!(seq, std::mem::replace(&mut self.last_seq, seq) + 1);
            }
            if let Some(replayed) = message["buffered_messages_count"].as_u64() {
                assert_eq!(message["last_seq_id"], self.asked + replayed + 1);
                self.token = message["recovery_token"].clone();
            }
            self.events.extend(
                message["position"]["epoch"]
                    .as_str()
                    .map(str::to_owned)
                    .zip(message["data"]["n"].as_u64()),
            );
        }
    }

    /// Until nothing is under way, and the client has read all.
    fn catch_up(&mut self) {
        for _ in 0..3 {
            self.world.stall(self.connection, false);
            while self.world.carry(true) {}
            self.read(usize::MAX);
            while self.world.carry(true) {}
            self.world.pass(Duration::from_secs(1));
        }
        while self.world.carry(true) {}
        self.read(usize::MAX);
    }

    /// Each entry has come once, and each node's in their order.
    fn check(mut self) {
        self.step(Step::Exchange);
        self.catch_up();
        let mut all: Vec<_> = self
            .world
            .log
            .iter()
            .map(|it| (it.position.epoch.clone(), it.position.offset))
            .collect();
        all.sort();
        self.events.sort_by(|one, other| one.0.cmp(&other.0));
        assert_eq!(self.events, all);
        assert_eq!(
            self.world
                .hubs
                .iter()
                .map(|hub| hub.census().attached + hub.census().detached)
                .sum::<usize>(),
            1
        );
    }
}

fn step(nodes: usize, most: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..2_usize, 1..most).prop_map(|(node, count)| Step::Happen(node, count)),
        1 => Just(Step::Exchange),
        4 => Just(Step::Carry),
        3 => (1..most).prop_map(Step::Read),
        1 => any::<bool>().prop_map(Step::Stall),
        1 => Just(Step::Speak),
        2 => (0..nodes, any::<bool>()).prop_map(|(node, is_noticed)| Step::Move(node, is_noticed)),
        1 => any::<bool>().prop_map(move |is_noticed| if nodes > 1 { Step::Kill(is_noticed) } else { Step::Exchange }),
    ]
}

/// Any JSON that looks a little like a request.
fn request() -> impl Strategy<Value = Value> {
    let kinds = "auth enable_session_recovery disable_session_recovery recover_session subscribe unsubscribe list_subscriptions snapshot ping ack logout";
    let names = [
        "id",
        "api_key",
        "client_seq",
        "last_seq_id",
        "recovery_token",
        "subscriptions",
        "subscription",
        "all",
        "on_gap",
    ];
    let values = json!([null, true, 0, 1, 5, -1, 1.5, u64::MAX, "key", "resync", "1f0c7c5e-90bb-4d0e-9d37-0e6f1c2a4b55", {}, [], [{}],
        { "channel": "system" }, [{ "channel": "system" }], [{ "channel": "events", "since": { "epoch": "0", "offset": 1 } }]]);
    let field = (
        proptest::sample::select(names.to_vec()),
        proptest::sample::select(values.as_array().unwrap().clone()),
    );
    (
        proptest::sample::select(kinds.split(' ').collect::<Vec<_>>()),
        proptest::collection::vec(field, 0..6),
    )
        .prop_map(|(kind, fields)| fields.into_iter().chain([("type", kind.into())]).collect())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(10_000))]

    #[test]
    fn c30_the_numbers_of_every_recovery_add_up(steps in proptest::collection::vec(step(1, 4), 0..8)) {
        let mut story = Scenario::new(Harness::new());
        for step in steps {
            story.step(step);
        }
        story.check();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn c54_wherever_the_owner_dies_the_client_has_each_event_once(steps in proptest::collection::vec(step(2, 30), 0..50)) {
        let mut story = Scenario::new(Harness::pair());
        for step in steps {
            story.step(step);
        }
        story.check();
    }

    #[test]
    fn c64_no_sequence_of_requests_makes_a_hole_or_recovers_a_used_connection(requests in proptest::collection::vec(request(), 0..40), text in ".*") {
        let mut world = Harness::pair();
        let id = world.open(A, 1);
        world.handle(A, Event::Said(id, Request::read(&text), None));
        for request in &requests {
            world.say(id, request);
            world.happen(1);
        }
        let got = world.got(id);
        let numbers: Vec<_> = got.iter().filter_map(|it| it["seq_id"].as_u64()).collect();
        prop_assert!(numbers.iter().zip(1..).all(|(seq, due)| *seq == due));
        let mut recoveries = got.iter().filter(|it| it["type"] == "recover_session");
        prop_assert!(recoveries.all(|it| it["error"].as_str().unwrap().starts_with("Cannot recover session")));
    }
}

proptest! {
    // `.ci/run nightly` has 500.
    #![proptest_config(ProptestConfig::with_cases(std::env::var("TANDEM_STREAMS").map_or(4, |it| it.parse().unwrap())))]

    #[test]
    fn c54_the_owner_dies_anywhere_in_ten_thousand_messages(
        bursts in proptest::collection::vec((0..2_usize, 0..6, 0..60_usize), 200),
        (fatal, is_noticed) in (0..200_usize, any::<bool>()),
    ) {
        let mut story = Scenario::new(Harness::pair());
        for (number, (node, letters, read)) in bursts.into_iter().enumerate() {
            story.step(Step::Happen(node, 50));
            story.step(Step::Exchange);
            (0..letters).for_each(|_| story.step(Step::Carry));
            story.read(read);
            if number == fatal {
                story.kill(is_noticed);
            }
            // Else the client would soon be further behind than a cache is long.
            if number % 8 == 7 {
                story.catch_up();
            }
        }
        story.check();
    }
}

/// Each check from 2 on is made to fail or not, in every combination: the first that fails gives the error.
#[test]
fn c64_the_checks_have_their_order() {
    let codes = [
        "RECOVERY_ALREADY_AUTHORIZED",
        "RECOVERY_HAS_SUBSCRIPTIONS",
        "RECOVERY_NOT_PRISTINE",
        "PAYLOAD_VALIDATION_ERROR",
        "API_KEY_VERIFICATION_FAILED",
        "RECOVERY_TOKEN_UNKNOWN",
        "RECOVERY_IN_USE",
        "RECOVERY_SEQ_AHEAD",
        "RECOVERY_GAP",
    ];
    for failing in 1..1_u32 << codes.len() {
        let (mut world, fails) = (Harness::new(), |check: u32| failing >> check & 1 == 1);
        let (old, token) = world.session("events");
        world.say(old, &json!({ "type": "ack", "last_seq_id": 2 }));
        if fails(6) {
            let other = world.open(A, 1);
            world.stall(other, true);
            world.recover_on(other, &token, 3);
        }
        let id = world.open(A, 1);
        let before = [
            json!({ "type": "auth", "api_key": "key" }),
            json!({ "type": "subscribe", "subscriptions": [{ "channel": "system" }] }),
            json!({ "type": "ping" }),
        ];
        for (request, _) in before.iter().zip(0..).filter(|(_, check)| fails(*check)) {
            world.say(id, request);
        }
        let request = json!({
            "type": "recover_session", "recovery_token": token, "on_gap": if fails(3) { "guess" } else { "error" },
            "api_key": if fails(4) { "revoked" } else if fails(5) { "other" } else { "key" },
            "last_seq_id": if fails(7) { 99 } else if fails(8) { 1 } else { 3 },
        });
        assert_eq!(
            world.say(id, &request)["code"],
            codes[failing.trailing_zeros() as usize],
            "{failing:b}"
        );
    }
}
