//! Tests snapshot positions, backfill and query filters.

use recovery::{Backfill, Channel, ConnectionId, Cursor, Event, PeerLiveness, Row, RowEventTypes};
use serde_json::{Value, json};

use crate::harness::{A, B, Harness, test_row};

const METRIC_ID: &str = "/stats/vrrp/active";

fn open_and_subscribe(world: &mut Harness, subscription: &Value) -> (ConnectionId, Value) {
    let (id, token) = world.open_session("system");
    world.send(
        id,
        &json!({ "type": "subscribe", "subscriptions": [subscription] }),
    );
    (id, token)
}

/// The values at the JSON `pointer` in all messages received after the response to [`open_and_subscribe`].
fn values_at(world: &Harness, id: ConnectionId, pointer: &str) -> Vec<Value> {
    let got = world.received(id).into_iter().skip(4);
    got.filter_map(|it| it.pointer(pointer).cloned()).collect()
}

/// Logs a transition of the virtual router `vrid`, and returns the cursor after it.
fn log_vrrp_transition(world: &mut Harness, vrid: u8) -> Cursor {
    let (mut entry, mut cursor) = (world.new_log_entry(A), Cursor::default());
    entry.event_types = vec![(Channel::Vrrp, "vrrp.transition".to_owned())];
    entry.data["virtual_routers"] = json!([{ "vrid": 99 }, { "vrid": vrid }]);
    cursor.advance(&entry.position);
    world.handle(A, Event::LogAppended(vec![entry]));
    cursor
}

fn set_metric_series(world: &mut Harness, node: usize, count: usize) {
    let row = |n: usize| Row {
        key: n.to_string(),
        event_types: RowEventTypes::default(),
        data: json!({ "id": METRIC_ID, "value": 1 }),
    };
    let rows = (0..count).map(row).collect();
    world.handle(
        node,
        Event::ChannelState(Channel::Metrics, rows, Cursor::default()),
    );
}

fn backfill_subscription() -> Value {
    json!({ "channel": "metrics", "query": { "ids": [METRIC_ID], "backfill": "1h" } })
}

#[test]
fn log_entries_newer_than_a_snapshot_are_sent_after_it_and_on_resume() {
    let mut world = Harness::new();
    world.open_session("vrrp");
    let as_of = log_vrrp_transition(&mut world, 1);
    world.handle(
        A,
        Event::ChannelState(Channel::Vrrp, vec![test_row("state", 1, false)], as_of),
    );
    log_vrrp_transition(&mut world, 1);
    let (id, _) = open_and_subscribe(&mut world, &json!({ "channel": "vrrp" }));
    assert_eq!(
        values_at(&world, id, "/type"),
        ["vrrp.snapshot", "vrrp.transition"]
    );

    log_vrrp_transition(&mut world, 2);
    let since = values_at(&world, id, "/snapshot/as_of").remove(0);
    let (all, _) = open_and_subscribe(&mut world, &json!({ "channel": "vrrp", "since": since }));
    let (one, _) = open_and_subscribe(
        &mut world,
        &json!({ "channel": "vrrp", "query": { "vrid": 2 }, "since": since }),
    );
    assert_eq!(values_at(&world, all, "/data/n"), [2, 3]);
    assert_eq!(values_at(&world, one, "/data/n"), [3]);
}

#[test]
fn first_snapshot_waits_for_backfill_and_queries_run_one_at_a_time() {
    let mut world = Harness::new();
    let [(first, _), (second, _)] =
        [(); 2].map(|()| open_and_subscribe(&mut world, &backfill_subscription()));
    set_metric_series(&mut world, A, 2);
    assert!(values_at(&world, first, "/type").is_empty());
    assert!(
        matches!(&world.backfill_queries[..], [it] if it.metric_ids == [METRIC_ID] && it.max_points == 720)
    );

    let past = Backfill::from([("1".to_owned(), vec![(5_000, 0.5)])]);
    world.handle(A, Event::BackfillResult(Some(past)));
    world.handle(A, Event::BackfillResult(None));
    assert_eq!(
        values_at(&world, first, "/data/items/1/points"),
        [json!([[5_000, 0.5]])]
    );
    assert_eq!(values_at(&world, first, "/snapshot/backfill"), ["complete"]);
    assert_eq!(
        values_at(&world, second, "/snapshot/backfill"),
        ["unavailable"]
    );
    assert_eq!(world.backfill_queries.len(), 2);
}

#[test]
fn backfill_of_many_series_is_downsampled_after_failover() {
    let mut world = Harness::connected_pair();
    let (_, token) = open_and_subscribe(&mut world, &backfill_subscription());
    world.crash_and_restart(A);
    world.handle(B, Event::Peer(PeerLiveness::Dead));
    set_metric_series(&mut world, B, 100);
    let (id, _) = world.recover(B, &token, 4);
    world.handle(B, Event::BackfillResult(Some(Backfill::new())));
    assert_eq!(world.backfill_queries[0].max_points, 200);
    assert_eq!(world.last_message(id)["snapshot"]["backfill"], "thinned");
}

#[test]
fn top_session_ranking_is_sent_only_to_subscriptions_that_request_it() {
    let mut world = Harness::new();
    let (plain, _) = open_and_subscribe(&mut world, &json!({ "channel": "sessions" }));
    assert!(!world.hubs[A].subscribed_channels().needs_top_sessions);
    let (two, _) = open_and_subscribe(
        &mut world,
        &json!({ "channel": "sessions", "query": { "top": 2, "summary": false } }),
    );
    assert!(world.hubs[A].subscribed_channels().needs_top_sessions);
    let data = [
        json!({ "rank": 1 }),
        json!({ "rank": 2 }),
        json!({ "rank": 3 }),
        json!({ "total": 3 }),
    ];
    let rows = data.map(|data| Row {
        key: data.to_string(),
        event_types: RowEventTypes::default(),
        data,
    });
    world.handle(
        A,
        Event::ChannelState(Channel::Sessions, rows.into(), Cursor::default()),
    );
    let count = |id| {
        world.last_message(id)["data"]["items"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!([count(plain), count(two)], [1, 2]);
}

#[test]
fn a_row_that_leaves_a_query_is_removed_and_one_that_enters_it_is_added() {
    let mut world = Harness::new();
    let look = |world: &mut Harness, service: &str, value: u8| {
        let mut row = test_row("top/01", value, true);
        row.data["service"] = json!(service);
        world.handle(
            A,
            Event::ChannelState(Channel::Sessions, vec![row], Cursor::default()),
        );
    };
    let (id, _) = open_and_subscribe(
        &mut world,
        &json!({ "channel": "sessions", "query": { "service": "web" } }),
    );
    for (value, service) in (1..).zip(["web", "mail", "mail", "web", "web"]) {
        look(&mut world, service, value);
    }
    assert_eq!(
        values_at(&world, id, "/type"),
        ["sessions.snapshot", "removed", "added", "changed"]
    );
    assert_eq!(values_at(&world, id, "/data/removed"), [true]);
    assert_eq!(values_at(&world, id, "/data/value"), [1, 4, 5]);
}

#[test]
fn events_logged_during_failover_precede_the_snapshot_and_recovery_response() {
    let mut world = Harness::connected_pair();
    let (id, token) = world.open_session("vrrp");
    let look = || {
        Event::ChannelState(
            Channel::Vrrp,
            vec![test_row("1", 1, false)],
            Cursor::default(),
        )
    };
    world.handle(A, look());
    world.handle(B, look());
    let last_seq = world.last_message(id)["seq_id"].as_u64().unwrap();
    world.crash_and_restart(A);
    let mut entry = world.new_log_entry(B);
    entry.event_types = vec![(Channel::Vrrp, "vrrp.transition".to_owned())];
    world.handle(B, Event::LogAppended(vec![entry]));
    world.handle(B, Event::Peer(PeerLiveness::Dead));

    let (id, response) = world.recover(B, &token, last_seq);
    let types: Vec<_> = world
        .received(id)
        .iter()
        .map(|it| it["type"].clone())
        .collect();
    assert_eq!(
        types,
        ["vrrp.transition", "vrrp.snapshot", "recover_session"]
    );
    assert_eq!(response["buffered_messages_count"], 1);
}
