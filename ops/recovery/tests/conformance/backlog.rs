//! Tests that a session with a large backlog does not delay others.

use std::time::Duration;

use recovery::{Channel, ConnectionId, Cursor, Event};
use serde_json::{Value, json};

use crate::harness::{A, Harness, row};

/// Entries behind the place that [`greedy`] begins at.
const LOGGED: u64 = 500;
/// To the requests of that.
const RESPONSES: u64 = 5;

/// A node with such a log, and that place.
fn logged() -> (Harness, Value) {
    let mut world = Harness::new();
    let (id, _) = world.session("events");
    world.happen(1);
    let since = world.last(id)["position"].clone();
    world.say(id, &json!({ "type": "logout" }));
    for _ in 0..LOGGED {
        let mut entry = world.write(A);
        entry.data["topic"] = json!("ha");
        world.handle(A, Event::Logged(vec![entry]));
    }
    (world, since)
}

/// A client that reads nothing, with a hundred subscriptions to `topic` from `since` on.
fn greedy(world: &mut Harness, topic: &str, since: &Value) -> ConnectionId {
    let (id, _) = world.session("system");
    world.say(id, &json!({ "type": "unsubscribe", "all": true }));
    world.stall(id, true);
    let wish = |n: u8| {
        let query = json!({ "types": [topic], "node": n.to_string() });
        json!({ "channel": "events", "query": query, "since": since })
    };
    let wishes: Vec<_> = (0..100).map(wish).collect();
    world.say(id, &json!({ "type": "subscribe", "subscriptions": wishes }));
    id
}

#[test]
fn what_a_dead_client_has_asked_for_is_made_in_turns_and_delays_no_other() {
    let (mut world, since) = logged();
    let (good, _) = world.session("events");
    let begun = world.messages() + RESPONSES;
    let id = greedy(&mut world, "ha", &since);
    let before = world.messages();
    world.cut(id);
    assert!(world.messages() - before <= 1_200);
    world.happen(1);
    assert_eq!(world.last(good)["data"]["n"], LOGGED + 2);

    let made = world.take_turns(Duration::from_secs(1));
    assert!(made.iter().all(|it| *it <= 1_200), "{made:?}");
    assert!(
        !made.windows(2).any(|it| it[0] > 0 && it[1] > 0),
        "{made:?}"
    );
    // The good one has the last entry too, which is of no topic.
    assert_eq!(world.messages() - begun, 100 * LOGGED + 1);
}

#[test]
fn entries_that_are_not_wanted_take_turns_too() {
    let (mut world, since) = logged();
    let mut wanted = world.write(A);
    wanted.data["topic"] = json!("alarm");
    world.handle(A, Event::Logged(vec![wanted]));
    let begun = world.messages() + RESPONSES;
    greedy(&mut world, "alarm", &since);
    assert!(world.messages() - begun < 50);
    world.take_turns(Duration::from_secs(1));
    assert_eq!(world.messages() - begun, 100);
}

#[test]
fn who_has_little_to_read_does_not_wait_until_who_has_much_is_through() {
    let (mut world, since) = logged();
    let (modest, token) = world.session("events");
    world.cut(modest);
    let id = greedy(&mut world, "ha", &since);
    world.cut(id);
    world.happen(300);
    world.take_turns(Duration::from_millis(30));
    let (_, response) = world.recover(A, &token, 3);
    assert_eq!(response["buffered_messages_count"], 300);
}

/// Node a sees 400 sessions of the service `web`, each with this `value`. Gives how many messages it makes of that at once.
fn look(world: &mut Harness, value: u8, is_conflated: bool) -> u64 {
    let rows = (0..400).map(|key| {
        let mut row = row(&key.to_string(), value, is_conflated);
        row.data["service"] = json!("web");
        row
    });
    let before = world.messages();
    world.handle(
        A,
        Event::Looked(Channel::Sessions, rows.collect(), Cursor::default()),
    );
    world.messages() - before
}

/// A request for 99 subscriptions to the sessions of `service`.
fn many(service: &str) -> Value {
    let query = |n: u8| json!({ "service": service, "tenant": n.to_string() });
    let wish = |n| json!({ "channel": "sessions", "query": query(n) });
    json!({ "type": "subscribe", "subscriptions": (0..99).map(wish).collect::<Vec<_>>() })
}

#[test]
fn a_dead_client_gets_the_snapshots_and_changes_of_many_subscriptions_in_turns() {
    for is_conflated in [true, false] {
        let mut world = Harness::new();
        let (id, _) = world.session("sessions");
        look(&mut world, 1, is_conflated);
        world.say(id, &json!({ "type": "unsubscribe", "all": true }));
        world.stall(id, true);
        let before = world.messages() + 1;
        world.say(id, &many("web"));
        world.cut(id);
        assert!(world.messages() - before < 10);
        world.take_turns(Duration::from_secs(1));
        assert_eq!(world.messages() - before, 99);

        let at_once = look(&mut world, 2, is_conflated);
        let later: u64 = world.take_turns(Duration::from_secs(1)).iter().sum();
        // Three subscriptions get the changes, and the others a snapshot if the client returns.
        assert_eq!(at_once + later, 3 * 400);
    }
}

#[test]
fn queries_that_admit_nothing_take_turns_too() {
    let mut world = Harness::new();
    let (id, token) = world.session("system");
    world.say(id, &many("mail"));
    look(&mut world, 1, true);
    world.take_turns(Duration::from_secs(1));
    let before = world.messages();
    look(&mut world, 2, true);
    world.take_turns(Duration::from_secs(1));
    // Half of them have gone through the changes.
    assert_eq!(world.messages() - before, 51);
    assert_eq!(world.last(id)["type"], "sessions.snapshot");

    // Without a client the other half fills no cache, and has its snapshots before the response.
    let last_seq = world.last(id)["seq_id"].as_u64().unwrap();
    world.cut(id);
    for value in 3..25 {
        look(&mut world, value, true);
        world.take_turns(Duration::from_secs(1));
    }
    let (id, response) = world.recover(A, &token, last_seq);
    assert_eq!(response["buffered_messages_count"], 0);
    assert!(world.got(id).len() > 51);
    assert_eq!(world.last(id)["type"], "recover_session");
}

#[test]
fn small_snapshots_of_a_large_table_all_come_before_the_response() {
    let mut world = Harness::new();
    let (id, token) = world.session("system");
    world.say(id, &many("mail"));
    let last_seq = world.last(id)["seq_id"].as_u64().unwrap();
    look(&mut world, 1, true);
    world.cut(id);
    let (id, _) = world.recover(A, &token, last_seq);
    world.take_turns(Duration::from_secs(1));
    // The replay has those that the client has missed, and fresh ones follow.
    assert_eq!(world.got(id).len(), 2 * 99 + 1);
    assert_eq!(world.last(id)["type"], "recover_session");
}
