//! Tests exact timeouts and limits on one node.

use std::time::Duration;

use recovery::{Channel, Cursor, Event};
use serde_json::{Value, json};

use crate::harness::{
    Harness, MESSAGES_EVICTED_ERROR, NODE_A, NODE_B, TOKEN_UNKNOWN_ERROR, test_row,
};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn sequence_numbers(messages: &[Value]) -> Vec<u64> {
    messages
        .iter()
        .filter_map(|it| it["seq_id"].as_u64())
        .collect()
}

#[test]
fn c10_enabling_recovery_is_rate_limited_to_once_in_ten_seconds() {
    let mut world = Harness::new();
    let ((id, token), enable) = (
        world.open_session("events"),
        json!({ "type": "enable_session_recovery" }),
    );
    world.advance_time(ms(9_900));
    assert_eq!(world.send_request(id, &enable)["retry_after_ms"], 100);
    world.advance_time(ms(100));
    assert_eq!(world.send_request(id, &enable)["recovery_token"], token);
}

#[test]
fn c22_replayed_messages_recovery_response_and_live_events_are_numbered_consecutively() {
    let mut world = Harness::new();
    let (id, token) = world.open_session("events");
    world.append_event_log_entries(8);
    world.disconnect(id);
    world.append_event_log_entries(2);
    let (id, response) = world.reconnect_and_recover(NODE_A, &token, 11);
    world.append_event_log_entries(1);
    assert_eq!(
        sequence_numbers(&world.received_messages(id)),
        [12, 13, 14, 15]
    );
    assert_eq!(
        [
            &response["last_seq_id"],
            &response["buffered_messages_count"]
        ],
        [14, 2]
    );
}

#[test]
fn c25_c66_recovery_succeeds_after_an_idle_day_and_a_wall_clock_jump() {
    let mut world = Harness::new();
    let (id, token) = world.open_session("events");
    world.advance_time(Duration::from_hours(24));
    world.disconnect(id);
    world.now.unix_ms += 3_600_000;
    world.advance_time(ms(1_000));
    assert_eq!(
        world.reconnect_and_recover(NODE_A, &token, 3).1["success"],
        true
    );
}

#[test]
fn c32_c39_c46_replay_blocks_a_second_recovery_and_precedes_new_messages() {
    let mut world = Harness::new();
    let (id, token) = world.open_session("events");
    world.disconnect(id);
    world.append_event_log_entries(100);
    let [first, second] = [
        world.open_connection(NODE_A, 1),
        world.open_connection(NODE_A, 1),
    ];
    for id in [first, second] {
        world.set_socket_stalled(id, true);
    }
    world.recover_on_connection(first, &token, 3);
    assert_eq!(
        world.reconnect_and_recover(NODE_A, &token, 3).1["error"],
        "Recovery token is already in use"
    );
    world.disconnect(first);
    world.recover_on_connection(second, &token, 3);
    world.append_event_log_entries(100);
    world.set_socket_stalled(second, false);
    let got = world.received_messages(second);
    assert_eq!(sequence_numbers(&got), (4..=205).collect::<Vec<_>>());
    assert!(
        world.sockets[&second]
            .frames
            .starts_with(&world.sockets[&first].frames)
    );
    assert_eq!(
        [&got[100]["type"], &got[101]["type"]],
        ["superseded", "recover_session"]
    );
}

#[test]
fn c34_detached_session_expires_after_30_seconds() {
    for (away, error) in [(29_900, Value::Null), (30_100, TOKEN_UNKNOWN_ERROR.into())] {
        let mut world = Harness::new();
        let (id, token) = world.open_session("events");
        world.disconnect(id);
        world.advance_time(ms(away));
        assert_eq!(
            world.reconnect_and_recover(NODE_A, &token, 3).1["error"],
            error
        );
    }
}

#[test]
fn c36_recovery_replays_1000_missed_messages_but_fails_at_1001() {
    for (missed, error) in [(1_000, Value::Null), (1_001, MESSAGES_EVICTED_ERROR.into())] {
        let mut world = Harness::new();
        let (id, token) = world.open_session("events");
        world.disconnect(id);
        world.append_event_log_entries(missed);
        assert_eq!(
            world.reconnect_and_recover(NODE_A, &token, 3).1["error"],
            error
        );
    }
}

#[test]
fn c42_rate_limited_clients_behind_one_address_all_recover_in_order() {
    let mut world = Harness::new();
    let mut waiting: Vec<_> = (0..21)
        .map(|_| (world.open_session("events"), world.now.at))
        .collect();
    for ((id, _), _) in &waiting {
        world.disconnect(*id);
    }
    let mut tries = 0;
    while !waiting.is_empty() {
        let ((old, token), at) = waiting.remove(0);
        world.advance_time(at.saturating_since(world.now.at));
        let id = world.open_connection(NODE_A, 9);
        let response = world.recover_on_connection(id, &token, 3);
        if let Some(after) = response["retry_after_ms"].as_u64() {
            world.disconnect(id);
            waiting.push(((old, token), world.now.at + ms(after)));
        } else {
            assert_eq!(response["success"], true, "{response}");
        }
        tries += 1;
    }
    assert_eq!(tries, 3 + 2 * 18);
}

#[test]
fn c47_c48_partly_received_snapshot_is_resent_after_recovery() {
    for handled in [0, 4] {
        let mut world = Harness::new();
        let (id, token) = world.open_session("routes");
        let rows = (0..10).map(|key| test_row(&key.to_string(), "x".repeat(100_000), true));
        world.handle_hub_event(
            NODE_A,
            Event::ChannelState(Channel::Routes, rows.collect(), Cursor::default()),
        );
        world.disconnect(id);
        let (id, response) = world.reconnect_and_recover(NODE_A, &token, 3 + handled);
        let parts: Vec<_> = world
            .received_messages(id)
            .iter()
            .filter_map(|it| it["snapshot"]["part"].as_u64())
            .collect();
        assert_eq!(parts, (handled + 1..=10).chain(1..=10).collect::<Vec<_>>());
        assert_eq!(
            [
                &response["buffered_messages_count"],
                &response["resent_snapshot_messages_count"]
            ],
            [10 - handled, 10]
        );
    }
}

#[test]
fn c60_lagging_client_gets_latest_state_and_all_transitions_and_stalled_client_is_closed() {
    let mut world = Harness::new();
    let ((slow, token), (quick, _)) = (world.open_session("vrrp"), world.open_session("vrrp"));
    let update_table = |world: &mut Harness, n: u64| {
        world.handle_hub_event(
            NODE_A,
            Event::ChannelState(
                Channel::Vrrp,
                vec![
                    test_row("timers", n, true),
                    test_row("state", n / 100, false),
                ],
                Cursor::default(),
            ),
        );
    };
    world.set_socket_stalled(slow, true);
    (0..=1_000).for_each(|n| update_table(&mut world, n));
    world.set_socket_stalled(slow, false);
    let states = |id| {
        world
            .received_messages(id)
            .iter()
            .filter(|it| it["data"]["key"] == "state")
            .count()
    };
    assert_eq!(
        [
            states(slow),
            states(quick),
            world.received_messages(quick).len()
        ],
        [10, 10, 1_014]
    );
    assert!(
        world.received_messages(slow).len() < 220
            && world.last_message(slow)["conflated"].as_u64() > Some(700)
    );
    assert_eq!(world.last_message(slow)["data"]["value"], 1_000);

    let handled = world.last_message(slow)["seq_id"].as_u64().unwrap();
    world.set_socket_stalled(slow, true);
    update_table(&mut world, 1_001);
    world.advance_time(ms(10_000));
    assert_eq!(
        [
            world.sockets[&slow].close_code,
            world.sockets[&quick].close_code
        ],
        [Some(4408), None]
    );
    assert_eq!(
        world.reconnect_and_recover(NODE_A, &token, handled).1["buffered_messages_count"],
        1
    );
}

#[test]
fn c63_500_full_resend_caches_fit_the_memory_limit_and_are_freed_after_the_ttl() {
    let mut world = Harness::new();
    for _ in 0..500 {
        let (id, _) = world.open_session("events");
        world.disconnect(id);
    }
    world.append_event_log_entries(1_010);
    world.run_timers_counting_messages(ms(5_000));
    let full = world.hubs[NODE_A].stats();
    assert!(
        full.detached_sessions == 500 && (100 << 20..256 << 20).contains(&full.cached_bytes),
        "{full:?}"
    );
    world.advance_time(ms(30_000));
    let empty = world.hubs[NODE_A].stats();
    assert_eq!((empty.detached_sessions, empty.cached_bytes), (0, 0));
}

#[test]
fn a_client_that_answers_no_ping_is_detached_after_35_seconds() {
    let mut world = Harness::new();
    let (id, token) = world.open_session("events");
    world.sockets.get_mut(&id).unwrap().ignores_pings = true;
    world.advance_time(ms(34_000));
    assert_eq!(world.sockets[&id].close_code, None);
    world.advance_time(ms(1_000));
    assert_eq!(world.sockets[&id].close_code, Some(1001));
    assert_eq!(
        world.reconnect_and_recover(NODE_A, &token, 3).1["success"],
        true
    );
}

#[test]
fn client_is_warned_one_minute_before_its_credential_expires() {
    let mut world = Harness::new();
    let id = world.open_connection(NODE_A, 1);
    world.send_request(id, &json!({ "type": "auth", "api_key": "brief" }));
    world.advance_time(ms(40_000));
    assert_eq!(world.last_message(id)["reason"], "credential_expiry");
    world.advance_time(ms(60_000));
    assert_eq!(
        (
            world.received_messages(id).len(),
            world.sockets[&id].close_code
        ),
        (2, Some(4401))
    );
}

#[test]
fn oldest_unauthenticated_connection_is_evicted_at_the_connection_limit() {
    let mut world = Harness::new();
    let (known, _) = world.open_session("events");
    let unauthenticated: Vec<_> = (1..500).map(|_| world.open_connection(NODE_A, 1)).collect();
    let (late, token) = world.open_session("events");
    assert_eq!(
        [known, unauthenticated[0], unauthenticated[1], late]
            .map(|id| world.sockets[&id].close_code),
        [None, Some(1013), None, None]
    );
    assert!(token.is_string());
}

#[test]
fn resuming_the_event_log_includes_peer_entries_that_arrived_late() {
    let mut world = Harness::new();
    let (id, _) = world.open_session("events");
    let late = world.new_log_entry(NODE_B);
    world.append_event_log_entries(1);
    let position = world.last_message(id)["position"].clone();
    world.handle_hub_event(NODE_A, Event::LogAppended(vec![late]));
    let (id, _) = world.open_session("system");
    let event = world.send_request(id, &json!({ "type": "subscribe", "subscriptions": [{ "channel": "events", "since": position }] }));
    assert_eq!(
        (world.received_messages(id).len(), &event["data"]["n"]),
        (5, &json!(1))
    );
}

#[test]
fn oversized_event_log_resume_position_is_rejected() {
    let mut world = Harness::new();
    let (id, _) = world.open_session("events");
    world.append_event_log_entries(1);
    let mut since = world.last_message(id)["position"].clone();
    for (beside, is_taken) in [
        (json!({ "1": 1, "2": 1, "3": 1, "4": 1 }), true),
        (json!({ "1": 1, "2": 1, "3": 1, "4": 1, "5": 1 }), false),
        (json!({ "n".repeat(129): 1 }), false),
    ] {
        since["beside"] = beside;
        let response = world.send_request(id, &json!({ "type": "subscribe", "subscriptions": [{ "channel": "events", "since": since }] }));
        assert_eq!(response["success"], is_taken, "{response}");
    }
}

#[test]
fn c52_duplicate_request_gets_the_stored_response_or_an_error_once_it_is_evicted() {
    let mut world = Harness::new();
    let (id, _) = world.open_session("events");
    let mut ask = |number: u64| {
        world.send_request(id, &json!({ "type": if number == 3 { "dance" } else { "list_subscriptions" }, "client_seq": number }))
    };
    let codes = [1, 2, 3, 4, 5, 4, 3, 1].map(|number| ask(number)["code"].clone());
    assert_eq!(
        codes[5..],
        [
            Value::Null,
            "PAYLOAD_VALIDATION_ERROR".into(),
            "RESPONSE_FORGOTTEN".into()
        ]
    );
}
