//! Runs random event sequences against a conforming client.

use std::time::Duration;

use proptest::prelude::*;
use recovery::{ConnectionId, Entry, Event, PeerLiveness, Request};
use serde_json::{Value, json};

use crate::harness::{Harness, NODE_A, NODE_B};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A node logs entries, which its peer receives later. The fields are the node's index and the number of entries.
    LogEvents(usize, usize),
    /// The nodes exchange their log entries.
    ExchangeLogs,
    DeliverPeerMessage,
    ReadMessages(usize),
    SetStalled(bool),
    /// The client sends a request, which confirms that it has its new token.
    SendPing,
    /// The client loses its connection with any unread messages, and reconnects to the node with the given index. The
    /// flag is whether the old node detects the loss.
    Reconnect(usize, bool),
    /// The node that owns the session dies. The flag is whether a quorum declares it dead before it restarts.
    KillOwner(bool),
}

/// The state of one random test run: the harness, a model client, and the log entries that each node has yet to
/// receive.
struct Scenario {
    harness: Harness,
    connection: ConnectionId,
    frames_read: usize,
    token: Value,
    last_seq: u64,
    /// The `last_seq_id` of the client's latest `recover_session` request.
    resumed_from: u64,
    events: Vec<(String, u64)>,
    undelivered: [Vec<Entry>; 2],
}

impl Scenario {
    fn new(mut harness: Harness) -> Self {
        let (connection, token) = harness.open_session("events");
        harness.delivers_peer_messages_manually = true;
        Self {
            harness,
            connection,
            frames_read: 3,
            token,
            last_seq: 3,
            resumed_from: 0,
            events: Vec::new(),
            undelivered: Default::default(),
        }
    }

    fn connected_node(&self) -> usize {
        self.harness.sockets[&self.connection].node
    }

    fn apply_step(&mut self, step: Step) {
        match step {
            Step::LogEvents(node, count) => {
                let entries: Vec<_> = (0..count)
                    .map(|_| self.harness.new_log_entry(node))
                    .collect();
                self.undelivered[1 - node].extend(entries.clone());
                self.harness
                    .handle_hub_event(node, Event::LogAppended(entries));
            }
            Step::ExchangeLogs => [NODE_A, NODE_B].into_iter().for_each(|node| {
                self.harness.handle_hub_event(
                    node,
                    Event::LogAppended(std::mem::take(&mut self.undelivered[node])),
                );
            }),
            Step::DeliverPeerMessage => drop(self.harness.deliver_or_drop_peer_message(true)),
            Step::ReadMessages(max_count) => self.read_messages(max_count),
            Step::SetStalled(is_stuck) => {
                self.harness.set_socket_stalled(self.connection, is_stuck);
            }
            Step::SendPing => {
                self.run_until_idle();
                self.harness.now.at += Duration::from_millis(50);
                self.harness
                    .send_request(self.connection, &json!({ "type": "ping" }));
            }
            Step::Reconnect(node, is_noticed) => {
                // Catch up first: a client that is silently disconnected during a recovery must wait for the ping
                // timeout.
                if is_noticed {
                    self.harness.disconnect(self.connection);
                } else {
                    self.run_until_idle();
                }
                self.reconnect_to(node);
            }
            Step::KillOwner(is_noticed) => {
                // Only one failure at a time: let the previous one be repaired first.
                self.run_until_idle();
                let node = self.connected_node();
                self.apply_step(Step::LogEvents(node, 3));
                (0..self.harness.event_log.len() % 4)
                    .for_each(|_| self.apply_step(Step::DeliverPeerMessage));
                self.read_messages(self.harness.event_log.len() % 3);
                self.crash_session_owner_node(is_noticed);
            }
        }
    }

    fn crash_session_owner_node(&mut self, is_noticed: bool) {
        let node = self.connected_node();
        self.harness.crash_and_restart(node);
        self.undelivered[node].clear();
        if is_noticed {
            self.harness
                .handle_hub_event(1 - node, Event::Peer(PeerLiveness::Dead));
        }
        self.reconnect_to(1 - node);
        self.harness.connect_peers();
    }

    fn reconnect_to(&mut self, node: usize) {
        (self.connection, self.frames_read, self.resumed_from) =
            (self.harness.open_connection(node, 1), 0, self.last_seq);
        self.harness
            .recover_on_connection(self.connection, &self.token, self.last_seq);
    }

    fn read_messages(&mut self, max_count: usize) {
        for _ in 0..max_count {
            let Some(text) = self.harness.sockets[&self.connection]
                .frames
                .get(self.frames_read)
            else {
                return;
            };
            let message: Value = text.parse().unwrap();
            self.frames_read += 1;
            if message["retryable"] == true {
                self.harness.disconnect(self.connection);
                return self.reconnect_to(self.connected_node());
            }
            assert_ne!(message["success"], false, "{message}");
            if let Some(seq) = message["seq_id"].as_u64() {
                assert_eq!(seq, std::mem::replace(&mut self.last_seq, seq) + 1);
            }
            if let Some(replayed) = message["buffered_messages_count"].as_u64() {
                assert_eq!(message["last_seq_id"], self.resumed_from + replayed + 1);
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

    /// Runs until no message is in transit and the client has read everything.
    fn run_until_idle(&mut self) {
        for _ in 0..3 {
            self.harness.set_socket_stalled(self.connection, false);
            while self.harness.deliver_or_drop_peer_message(true) {}
            self.read_messages(usize::MAX);
            while self.harness.deliver_or_drop_peer_message(true) {}
            self.harness.advance_time(Duration::from_secs(1));
        }
        while self.harness.deliver_or_drop_peer_message(true) {}
        self.read_messages(usize::MAX);
    }

    /// Asserts that the client received each entry exactly once, and each node's entries in order.
    fn assert_each_event_received_once(mut self) {
        self.apply_step(Step::ExchangeLogs);
        self.run_until_idle();
        let mut all: Vec<_> = self
            .harness
            .event_log
            .iter()
            .map(|it| (it.position.epoch.clone(), it.position.offset))
            .collect();
        all.sort();
        self.events.sort_by(|one, other| one.0.cmp(&other.0));
        assert_eq!(self.events, all);
        assert_eq!(
            self.harness
                .hubs
                .iter()
                .map(|hub| hub.stats().attached_sessions + hub.stats().detached_sessions)
                .sum::<usize>(),
            1
        );
    }
}

fn step_strategy(nodes: usize, max_count: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..2_usize, 1..max_count).prop_map(|(node, count)| Step::LogEvents(node, count)),
        1 => Just(Step::ExchangeLogs),
        4 => Just(Step::DeliverPeerMessage),
        3 => (1..max_count).prop_map(Step::ReadMessages),
        1 => any::<bool>().prop_map(Step::SetStalled),
        1 => Just(Step::SendPing),
        2 => (0..nodes, any::<bool>()).prop_map(|(node, is_noticed)| Step::Reconnect(node, is_noticed)),
        1 => any::<bool>().prop_map(move |is_noticed| if nodes > 1 { Step::KillOwner(is_noticed) } else { Step::ExchangeLogs }),
    ]
}

/// A strategy for JSON objects that resemble requests, with random fields and values.
fn request_strategy() -> impl Strategy<Value = Value> {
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
    fn c30_sequence_numbers_and_replay_count_are_consistent_in_every_recovery(steps in proptest::collection::vec(step_strategy(1, 4), 0..8)) {
        let mut scenario = Scenario::new(Harness::new());
        for step in steps {
            scenario.apply_step(step);
        }
        scenario.assert_each_event_received_once();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn c54_client_gets_each_event_once_whenever_the_owner_node_dies(steps in proptest::collection::vec(step_strategy(2, 30), 0..50)) {
        let mut scenario = Scenario::new(Harness::connected_pair());
        for step in steps {
            scenario.apply_step(step);
        }
        scenario.assert_each_event_received_once();
    }

    #[test]
    fn c64_random_requests_cause_no_sequence_gap_and_no_recovery_on_a_used_connection(requests in proptest::collection::vec(request_strategy(), 0..40), text in ".*") {
        let mut world = Harness::connected_pair();
        let id = world.open_connection(NODE_A, 1);
        world.handle_hub_event(NODE_A, Event::ClientRequest(id, Request::parse(&text), None));
        for request in &requests {
            world.send_request(id, request);
            world.append_event_log_entries(1);
        }
        let got = world.received_messages(id);
        let numbers: Vec<_> = got.iter().filter_map(|it| it["seq_id"].as_u64()).collect();
        prop_assert!(numbers.iter().zip(1..).all(|(seq, due)| *seq == due));
        let mut recoveries = got.iter().filter(|it| it["type"] == "recover_session");
        prop_assert!(recoveries.all(|it| it["error"].as_str().unwrap().starts_with("Cannot recover session")));
    }
}

proptest! {
    // `.ci/run nightly` runs 500 cases.
    #![proptest_config(ProptestConfig::with_cases(std::env::var("TANDEM_STREAMS").map_or(4, |it| it.parse().unwrap())))]

    #[test]
    fn c54_owner_failure_anywhere_in_ten_thousand_messages_loses_no_event(
        bursts in proptest::collection::vec((0..2_usize, 0..6, 0..60_usize), 200),
        (fatal, is_noticed) in (0..200_usize, any::<bool>()),
    ) {
        let mut scenario = Scenario::new(Harness::connected_pair());
        for (number, (node, deliveries, read)) in bursts.into_iter().enumerate() {
            scenario.apply_step(Step::LogEvents(node, 50));
            scenario.apply_step(Step::ExchangeLogs);
            (0..deliveries).for_each(|_| scenario.apply_step(Step::DeliverPeerMessage));
            scenario.read_messages(read);
            if number == fatal {
                scenario.crash_session_owner_node(is_noticed);
            }
            // Otherwise the client would soon lag by more than the cache holds.
            if number % 8 == 7 {
                scenario.run_until_idle();
            }
        }
        scenario.assert_each_event_received_once();
    }
}

/// Tries every combination of failing recovery checks, from check 2 on. The first failing check must determine the
/// error.
#[test]
fn c64_first_failing_recovery_check_determines_the_error() {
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
        let (old, token) = world.open_session("events");
        world.send_request(old, &json!({ "type": "ack", "last_seq_id": 2 }));
        if fails(6) {
            let other = world.open_connection(NODE_A, 1);
            world.set_socket_stalled(other, true);
            world.recover_on_connection(other, &token, 3);
        }
        let id = world.open_connection(NODE_A, 1);
        let before = [
            json!({ "type": "auth", "api_key": "key" }),
            json!({ "type": "subscribe", "subscriptions": [{ "channel": "system" }] }),
            json!({ "type": "ping" }),
        ];
        for (request, _) in before.iter().zip(0..).filter(|(_, check)| fails(*check)) {
            world.send_request(id, request);
        }
        let request = json!({
            "type": "recover_session", "recovery_token": token, "on_gap": if fails(3) { "guess" } else { "error" },
            "api_key": if fails(4) { "revoked" } else if fails(5) { "other" } else { "key" },
            "last_seq_id": if fails(7) { 99 } else if fails(8) { 1 } else { 3 },
        });
        assert_eq!(
            world.send_request(id, &request)["code"],
            codes[failing.trailing_zeros() as usize],
            "{failing:b}"
        );
    }
}
