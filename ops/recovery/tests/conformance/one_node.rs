//! Tests exact timeouts and limits on one node.

use std::time::Duration;

use recovery::{Channel, Cursor, Event};
use serde_json::{Value, json};

use crate::harness::{A, B, GAP, Harness, UNKNOWN, row};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn numbers(messages: &[Value]) -> Vec<u64> {
    messages
        .iter()
        .filter_map(|it| it["seq_id"].as_u64())
        .collect()
}

#[test]
fn c10_enabling_again_after_9_9_seconds_is_early_by_100_ms() {
    let mut world = Harness::new();
    let ((id, token), enable) = (
        world.session("events"),
        json!({ "type": "enable_session_recovery" }),
    );
    world.pass(ms(9_900));
    assert_eq!(world.say(id, &enable)["retry_after_ms"], 100);
    world.pass(ms(100));
    assert_eq!(world.say(id, &enable)["recovery_token"], token);
}

#[test]
fn c22_the_seed_s_picture_has_its_numbers() {
    let mut world = Harness::new();
    let (id, token) = world.session("events");
    world.happen(8);
    world.cut(id);
    world.happen(2);
    let (id, response) = world.recover(A, &token, 11);
    world.happen(1);
    assert_eq!(numbers(&world.got(id)), [12, 13, 14, 15]);
    assert_eq!(
        [
            &response["last_seq_id"],
            &response["buffered_messages_count"]
        ],
        [14, 2]
    );
}

#[test]
fn c25_c66_a_day_of_silence_and_a_leap_of_the_wall_clock_cost_nothing() {
    let mut world = Harness::new();
    let (id, token) = world.session("events");
    world.pass(Duration::from_hours(24));
    world.cut(id);
    world.now.unix_ms += 3_600_000;
    world.pass(ms(1_000));
    assert_eq!(world.recover(A, &token, 3).1["success"], true);
}

#[test]
fn c32_c39_c46_a_replay_holds_its_token_and_all_that_is_new() {
    let mut world = Harness::new();
    let (id, token) = world.session("events");
    world.cut(id);
    world.happen(100);
    let [first, second] = [world.open(A, 1), world.open(A, 1)];
    for id in [first, second] {
        world.stall(id, true);
    }
    world.recover_on(first, &token, 3);
    assert_eq!(
        world.recover(A, &token, 3).1["error"],
        "Recovery token is already in use"
    );
    world.cut(first);
    world.recover_on(second, &token, 3);
    world.happen(100);
    world.stall(second, false);
    let got = world.got(second);
    assert_eq!(numbers(&got), (4..=205).collect::<Vec<_>>());
    assert!(
        world.sockets[&second]
            .texts
            .starts_with(&world.sockets[&first].texts)
    );
    assert_eq!(
        [&got[100]["type"], &got[101]["type"]],
        ["superseded", "recover_session"]
    );
}

#[test]
fn c34_the_window_ends_between_29_9_and_30_1_seconds() {
    for (away, error) in [(29_900, Value::Null), (30_100, UNKNOWN.into())] {
        let mut world = Harness::new();
        let (id, token) = world.session("events");
        world.cut(id);
        world.pass(ms(away));
        assert_eq!(world.recover(A, &token, 3).1["error"], error);
    }
}

#[test]
fn c36_a_thousand_may_be_missed_and_not_one_more() {
    for (missed, error) in [(1_000, Value::Null), (1_001, GAP.into())] {
        let mut world = Harness::new();
        let (id, token) = world.session("events");
        world.cut(id);
        world.happen(missed);
        assert_eq!(world.recover(A, &token, 3).1["error"], error);
    }
}

#[test]
fn c42_a_crowd_behind_one_address_drains_in_order_and_loses_no_session() {
    let mut world = Harness::new();
    let mut waiting: Vec<_> = (0..21)
        .map(|_| (world.session("events"), world.now.at))
        .collect();
    for ((id, _), _) in &waiting {
        world.cut(*id);
    }
    let mut tries = 0;
    while !waiting.is_empty() {
        let ((old, token), at) = waiting.remove(0);
        world.pass(at.saturating_since(world.now.at));
        let id = world.open(A, 9);
        let response = world.recover_on(id, &token, 3);
        if let Some(after) = response["retry_after_ms"].as_u64() {
            world.cut(id);
            waiting.push(((old, token), world.now.at + ms(after)));
        } else {
            assert_eq!(response["success"], true, "{response}");
        }
        tries += 1;
    }
    assert_eq!(tries, 3 + 2 * 18);
}

#[test]
fn c47_c48_a_snapshot_of_ten_parts_that_is_not_whole_comes_again() {
    for handled in [0, 4] {
        let mut world = Harness::new();
        let (id, token) = world.session("routes");
        let rows = (0..10).map(|key| row(&key.to_string(), "x".repeat(100_000), true));
        world.handle(
            A,
            Event::Looked(Channel::Routes, rows.collect(), Cursor::default()),
        );
        world.cut(id);
        let (id, response) = world.recover(A, &token, 3 + handled);
        let parts: Vec<_> = world
            .got(id)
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
fn c60_who_is_behind_gets_the_last_state_and_every_transition_and_who_is_stuck_is_closed() {
    let mut world = Harness::new();
    let ((slow, token), (quick, _)) = (world.session("vrrp"), world.session("vrrp"));
    let look = |world: &mut Harness, n: u64| {
        world.handle(
            A,
            Event::Looked(
                Channel::Vrrp,
                vec![row("timers", n, true), row("state", n / 100, false)],
                Cursor::default(),
            ),
        );
    };
    world.stall(slow, true);
    (0..=1_000).for_each(|n| look(&mut world, n));
    world.stall(slow, false);
    let states = |id| {
        world
            .got(id)
            .iter()
            .filter(|it| it["data"]["key"] == "state")
            .count()
    };
    assert_eq!(
        [states(slow), states(quick), world.got(quick).len()],
        [10, 10, 1_014]
    );
    assert!(world.got(slow).len() < 220 && world.last(slow)["conflated"].as_u64() > Some(700));
    assert_eq!(world.last(slow)["data"]["value"], 1_000);

    let handled = world.last(slow)["seq_id"].as_u64().unwrap();
    world.stall(slow, true);
    look(&mut world, 1_001);
    world.pass(ms(10_000));
    assert_eq!(
        [world.sockets[&slow].closed, world.sockets[&quick].closed],
        [Some(4408), None]
    );
    assert_eq!(
        world.recover(A, &token, handled).1["buffered_messages_count"],
        1
    );
}

#[test]
fn c63_five_hundred_full_caches_are_within_the_limit_and_gone_after_their_time() {
    let mut world = Harness::new();
    for _ in 0..500 {
        let (id, _) = world.session("events");
        world.cut(id);
    }
    world.happen(1_010);
    world.take_turns(ms(5_000));
    let full = world.hubs[A].census();
    assert!(
        full.detached == 500 && (100 << 20..256 << 20).contains(&full.bytes),
        "{full:?}"
    );
    world.pass(ms(30_000));
    let empty = world.hubs[A].census();
    assert_eq!((empty.detached, empty.bytes), (0, 0));
}

#[test]
fn a_client_that_answers_no_ping_is_detached_after_35_seconds() {
    let mut world = Harness::new();
    let (id, token) = world.session("events");
    world.sockets.get_mut(&id).unwrap().is_deaf = true;
    world.pass(ms(34_000));
    assert_eq!(world.sockets[&id].closed, None);
    world.pass(ms(1_000));
    assert_eq!(world.sockets[&id].closed, Some(1001));
    assert_eq!(world.recover(A, &token, 3).1["success"], true);
}

#[test]
fn the_end_of_a_credential_is_told_a_minute_ahead() {
    let mut world = Harness::new();
    let id = world.open(A, 1);
    world.say(id, &json!({ "type": "auth", "api_key": "brief" }));
    world.pass(ms(40_000));
    assert_eq!(world.last(id)["reason"], "credential_expiry");
    world.pass(ms(60_000));
    assert_eq!(
        (world.got(id).len(), world.sockets[&id].closed),
        (2, Some(4401))
    );
}

#[test]
fn strangers_make_room_for_who_has_a_key() {
    let mut world = Harness::new();
    let (known, _) = world.session("events");
    let strangers: Vec<_> = (1..500).map(|_| world.open(A, 1)).collect();
    let (late, token) = world.session("events");
    assert_eq!(
        [known, strangers[0], strangers[1], late].map(|id| world.sockets[&id].closed),
        [None, Some(1013), None, None]
    );
    assert!(token.is_string());
}

#[test]
fn a_position_finds_what_the_other_node_wrote_earlier_and_told_later() {
    let mut world = Harness::new();
    let (id, _) = world.session("events");
    let late = world.write(B);
    world.happen(1);
    let position = world.last(id)["position"].clone();
    world.handle(A, Event::Logged(vec![late]));
    let (id, _) = world.session("system");
    let event = world.say(id, &json!({ "type": "subscribe", "subscriptions": [{ "channel": "events", "since": position }] }));
    assert_eq!((world.got(id).len(), &event["data"]["n"]), (5, &json!(1)));
}

#[test]
fn a_position_is_no_larger_than_those_that_are_given_out() {
    let mut world = Harness::new();
    let (id, _) = world.session("events");
    world.happen(1);
    let mut since = world.last(id)["position"].clone();
    for (beside, is_taken) in [
        (json!({ "1": 1, "2": 1, "3": 1, "4": 1 }), true),
        (json!({ "1": 1, "2": 1, "3": 1, "4": 1, "5": 1 }), false),
        (json!({ "n".repeat(129): 1 }), false),
    ] {
        since["beside"] = beside;
        let response = world.say(id, &json!({ "type": "subscribe", "subscriptions": [{ "channel": "events", "since": since }] }));
        assert_eq!(response["success"], is_taken, "{response}");
    }
}

#[test]
fn c52_a_repetition_gets_its_own_response_or_hears_that_it_is_forgotten() {
    let mut world = Harness::new();
    let (id, _) = world.session("events");
    let mut ask = |number: u64| {
        world.say(id, &json!({ "type": if number == 3 { "dance" } else { "list_subscriptions" }, "client_seq": number }))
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
