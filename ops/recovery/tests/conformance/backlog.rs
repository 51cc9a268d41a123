//! Tests that a session with a large backlog does not delay others.

use std::time::Duration;

use recovery::{Channel, ConnectionId, Cursor, Event};
use serde_json::{Value, json};

use crate::harness::{Harness, NODE_A, test_row};

/// Number of log entries after the position from which [`connect_stalled_bulk_subscriber`] subscribes.
const BACKLOG_LOG_ENTRY_COUNT: u64 = 500;
/// Number of responses to the requests that `connect_stalled_bulk_subscriber` sends.
const SUBSCRIBER_SETUP_RESPONSE_COUNT: u64 = 5;

/// Returns a node whose log has `BACKLOG_LOG_ENTRY_COUNT` entries after a position, and that position.
fn harness_with_event_log_backlog() -> (Harness, Value) {
    let mut world = Harness::new();
    let (id, _) = world.open_session("events");
    world.append_event_log_entries(1);
    let since = world.last_message(id)["position"].clone();
    world.send_request(id, &json!({ "type": "logout" }));
    for _ in 0..BACKLOG_LOG_ENTRY_COUNT {
        let mut entry = world.new_log_entry(NODE_A);
        entry.data["topic"] = json!("ha");
        world.handle_hub_event(NODE_A, Event::LogAppended(vec![entry]));
    }
    (world, since)
}

/// Connects a client that reads nothing and has 100 subscriptions to `topic` from position `since`.
fn connect_stalled_bulk_subscriber(
    world: &mut Harness,
    topic: &str,
    since: &Value,
) -> ConnectionId {
    let (id, _) = world.open_session("system");
    world.send_request(id, &json!({ "type": "unsubscribe", "all": true }));
    world.set_socket_stalled(id, true);
    let subscription = |n: u8| {
        let query = json!({ "types": [topic], "node": n.to_string() });
        json!({ "channel": "events", "query": query, "since": since })
    };
    let subscriptions: Vec<_> = (0..100).map(subscription).collect();
    world.send_request(
        id,
        &json!({ "type": "subscribe", "subscriptions": subscriptions }),
    );
    id
}

#[test]
fn log_backlog_of_a_disconnected_client_is_processed_in_batches_and_delays_no_other_client() {
    let (mut world, since) = harness_with_event_log_backlog();
    let (good, _) = world.open_session("events");
    let baseline = world.produced_message_count() + SUBSCRIBER_SETUP_RESPONSE_COUNT;
    let id = connect_stalled_bulk_subscriber(&mut world, "ha", &since);
    let before = world.produced_message_count();
    world.disconnect(id);
    assert!(world.produced_message_count() - before <= 1_200);
    world.append_event_log_entries(1);
    assert_eq!(
        world.last_message(good)["data"]["n"],
        BACKLOG_LOG_ENTRY_COUNT + 2
    );

    let made = world.run_timers_counting_messages(Duration::from_secs(1));
    assert!(made.iter().all(|it| *it <= 1_200), "{made:?}");
    assert!(
        !made.windows(2).any(|it| it[0] > 0 && it[1] > 0),
        "{made:?}"
    );
    // The healthy client also gets the last entry, which has no topic.
    assert_eq!(
        world.produced_message_count() - baseline,
        100 * BACKLOG_LOG_ENTRY_COUNT + 1
    );
}

#[test]
fn filtered_out_log_entries_count_against_the_work_budget() {
    let (mut world, since) = harness_with_event_log_backlog();
    let mut wanted = world.new_log_entry(NODE_A);
    wanted.data["topic"] = json!("alarm");
    world.handle_hub_event(NODE_A, Event::LogAppended(vec![wanted]));
    let baseline = world.produced_message_count() + SUBSCRIBER_SETUP_RESPONSE_COUNT;
    connect_stalled_bulk_subscriber(&mut world, "alarm", &since);
    assert!(world.produced_message_count() - baseline < 50);
    world.run_timers_counting_messages(Duration::from_secs(1));
    assert_eq!(world.produced_message_count() - baseline, 100);
}

#[test]
fn client_with_a_small_log_backlog_is_not_blocked_by_one_with_a_large_backlog() {
    let (mut world, since) = harness_with_event_log_backlog();
    let (modest, token) = world.open_session("events");
    world.disconnect(modest);
    let id = connect_stalled_bulk_subscriber(&mut world, "ha", &since);
    world.disconnect(id);
    world.append_event_log_entries(300);
    world.run_timers_counting_messages(Duration::from_millis(30));
    let (_, response) = world.reconnect_and_recover(NODE_A, &token, 3);
    assert_eq!(response["buffered_messages_count"], 300);
}

/// Updates the `sessions` table of node `NODE_A` to 400 rows of service `web`, each with `value`. Returns the number of
/// messages produced immediately.
fn update_table_and_count_messages(world: &mut Harness, value: u8, is_conflated: bool) -> u64 {
    let rows = (0..400).map(|key| {
        let mut row = test_row(&key.to_string(), value, is_conflated);
        row.data["service"] = json!("web");
        row
    });
    let before = world.produced_message_count();
    world.handle_hub_event(
        NODE_A,
        Event::ChannelState(Channel::Sessions, rows.collect(), Cursor::default()),
    );
    world.produced_message_count() - before
}

/// A request for 99 subscriptions to the sessions of `service`.
fn bulk_subscribe_request(service: &str) -> Value {
    let query = |n: u8| json!({ "service": service, "tenant": n.to_string() });
    let subscription = |n| json!({ "channel": "sessions", "query": query(n) });
    json!({ "type": "subscribe", "subscriptions": (0..99).map(subscription).collect::<Vec<_>>() })
}

#[test]
fn snapshots_and_changes_for_a_disconnected_client_are_limited_by_the_work_budget() {
    for is_conflated in [true, false] {
        let mut world = Harness::new();
        let (id, _) = world.open_session("sessions");
        update_table_and_count_messages(&mut world, 1, is_conflated);
        world.send_request(id, &json!({ "type": "unsubscribe", "all": true }));
        world.set_socket_stalled(id, true);
        let before = world.produced_message_count() + 1;
        world.send_request(id, &bulk_subscribe_request("web"));
        world.disconnect(id);
        assert!(world.produced_message_count() - before < 10);
        world.run_timers_counting_messages(Duration::from_secs(1));
        assert_eq!(world.produced_message_count() - before, 99);

        let at_once = update_table_and_count_messages(&mut world, 2, is_conflated);
        let later: u64 = world
            .run_timers_counting_messages(Duration::from_secs(1))
            .iter()
            .sum();
        // Three subscriptions get the changes, and the others a snapshot if the client returns.
        assert_eq!(at_once + later, 3 * 400);
    }
}

#[test]
fn queries_that_match_no_row_count_against_the_work_budget() {
    let mut world = Harness::new();
    let (id, token) = world.open_session("system");
    world.send_request(id, &bulk_subscribe_request("mail"));
    update_table_and_count_messages(&mut world, 1, true);
    world.run_timers_counting_messages(Duration::from_secs(1));
    let before = world.produced_message_count();
    update_table_and_count_messages(&mut world, 2, true);
    world.run_timers_counting_messages(Duration::from_secs(1));
    // Half of the subscriptions have processed the changes; the others get a snapshot.
    assert_eq!(world.produced_message_count() - before, 51);
    assert_eq!(world.last_message(id)["type"], "sessions.snapshot");

    // While detached, the other half adds nothing to the cache. Its snapshots precede the recovery response.
    let last_seq = world.last_message(id)["seq_id"].as_u64().unwrap();
    world.disconnect(id);
    for value in 3..25 {
        update_table_and_count_messages(&mut world, value, true);
        world.run_timers_counting_messages(Duration::from_secs(1));
    }
    let (id, response) = world.reconnect_and_recover(NODE_A, &token, last_seq);
    assert_eq!(response["buffered_messages_count"], 0);
    assert!(world.received_messages(id).len() > 51);
    assert_eq!(world.last_message(id)["type"], "recover_session");
}

#[test]
fn all_filtered_snapshots_of_a_large_table_precede_the_recovery_response() {
    let mut world = Harness::new();
    let (id, token) = world.open_session("system");
    world.send_request(id, &bulk_subscribe_request("mail"));
    let last_seq = world.last_message(id)["seq_id"].as_u64().unwrap();
    update_table_and_count_messages(&mut world, 1, true);
    world.disconnect(id);
    let (id, _) = world.reconnect_and_recover(NODE_A, &token, last_seq);
    world.run_timers_counting_messages(Duration::from_secs(1));
    // The replay has the missed snapshots, and fresh ones follow.
    assert_eq!(world.received_messages(id).len(), 2 * 99 + 1);
    assert_eq!(world.last_message(id)["type"], "recover_session");
}
