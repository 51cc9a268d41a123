//! Tests snapshot positions, backfill and query filters.

use recovery::{
    Channel, ConnectionId, Cursor, Event, MetricBackfill, PeerLiveness, Row, RowEventTypes,
};
use serde_json::{Value, json};

use crate::harness::{Harness, NODE_A, NODE_B, test_row};

const METRIC_ID: &str = "/stats/vrrp/active";

fn open_and_subscribe(world: &mut Harness, subscription: &Value) -> (ConnectionId, Value) {
    let (id, token) = world.open_session("system");
    world.send_request(
        id,
        &json!({ "type": "subscribe", "subscriptions": [subscription] }),
    );
    (id, token)
}

/// The values at the JSON `pointer` in all messages received after the response to [`open_and_subscribe`].
fn received_values_at_pointer(world: &Harness, id: ConnectionId, pointer: &str) -> Vec<Value> {
    let got = world.received_messages(id).into_iter().skip(4);
    got.filter_map(|it| it.pointer(pointer).cloned()).collect()
}

/// Logs a transition of the virtual router `vrid`, and returns the cursor after it.
fn log_vrrp_transition(world: &mut Harness, vrid: u8) -> Cursor {
    let (mut entry, mut cursor) = (world.new_log_entry(NODE_A), Cursor::default());
    entry.event_types = vec![(Channel::Vrrp, "vrrp.transition".to_owned())];
    entry.data["virtual_routers"] = json!([{ "vrid": 99 }, { "vrid": vrid }]);
    cursor.advance(&entry.position);
    world.handle_hub_event(NODE_A, Event::LogAppended(vec![entry]));
    cursor
}

fn set_metric_series(world: &mut Harness, node: usize, count: usize) {
    let row = |n: usize| Row {
        key: n.to_string(),
        event_types: RowEventTypes::default(),
        data: json!({ "id": METRIC_ID, "value": 1 }),
    };
    let rows = (0..count).map(row).collect();
    world.handle_hub_event(
        node,
        Event::ChannelState(Channel::Metrics, rows, Cursor::default()),
    );
}

fn metrics_backfill_subscription() -> Value {
    json!({ "channel": "metrics", "query": { "ids": [METRIC_ID], "backfill": "1h" } })
}

#[test]
fn log_entries_newer_than_a_snapshot_are_sent_after_it_and_on_resume() {
    let mut world = Harness::new();
    world.open_session("vrrp");
    let as_of = log_vrrp_transition(&mut world, 1);
    world.handle_hub_event(
        NODE_A,
        Event::ChannelState(Channel::Vrrp, vec![test_row("state", 1, false)], as_of),
    );
    log_vrrp_transition(&mut world, 1);
    let (id, _) = open_and_subscribe(&mut world, &json!({ "channel": "vrrp" }));
    assert_eq!(
        received_values_at_pointer(&world, id, "/type"),
        ["vrrp.snapshot", "vrrp.transition"]
    );

    log_vrrp_transition(&mut world, 2);
    let since = received_values_at_pointer(&world, id, "/snapshot/as_of").remove(0);
    let (all, _) = open_and_subscribe(&mut world, &json!({ "channel": "vrrp", "since": since }));
    let (one, _) = open_and_subscribe(
        &mut world,
        &json!({ "channel": "vrrp", "query": { "vrid": 2 }, "since": since }),
    );
    assert_eq!(received_values_at_pointer(&world, all, "/data/n"), [2, 3]);
    assert_eq!(received_values_at_pointer(&world, one, "/data/n"), [3]);
}

#[test]
fn first_metrics_snapshot_waits_for_history_and_history_queries_run_one_at_a_time() {
    let mut world = Harness::new();
    let [(first, _), (second, _)] =
        [(); 2].map(|()| open_and_subscribe(&mut world, &metrics_backfill_subscription()));
    set_metric_series(&mut world, NODE_A, 2);
    assert!(received_values_at_pointer(&world, first, "/type").is_empty());
    assert!(
        matches!(&world.backfill_queries[..], [it] if it.metric_ids == [METRIC_ID] && it.max_points == 720)
    );

    let past = MetricBackfill::from([("1".to_owned(), vec![(5_000, 0.5)])]);
    world.handle_hub_event(NODE_A, Event::BackfillResult(Some(past)));
    world.handle_hub_event(NODE_A, Event::BackfillResult(None));
    assert_eq!(
        received_values_at_pointer(&world, first, "/data/items/1/points"),
        [json!([[5_000, 0.5]])]
    );
    assert_eq!(
        received_values_at_pointer(&world, first, "/snapshot/backfill"),
        ["complete"]
    );
    assert_eq!(
        received_values_at_pointer(&world, second, "/snapshot/backfill"),
        ["unavailable"]
    );
    assert_eq!(world.backfill_queries.len(), 2);
}

#[test]
fn metric_history_of_many_series_is_downsampled_after_failover() {
    let mut world = Harness::connected_pair();
    let (_, token) = open_and_subscribe(&mut world, &metrics_backfill_subscription());
    world.crash_and_restart(NODE_A);
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    set_metric_series(&mut world, NODE_B, 100);
    let (id, _) = world.reconnect_and_recover(NODE_B, &token, 4);
    world.handle_hub_event(NODE_B, Event::BackfillResult(Some(MetricBackfill::new())));
    assert_eq!(world.backfill_queries[0].max_points, 200);
    assert_eq!(world.last_message(id)["snapshot"]["backfill"], "thinned");
}

#[test]
fn top_session_ranking_is_sent_only_to_subscriptions_that_request_it() {
    let mut world = Harness::new();
    let (plain, _) = open_and_subscribe(&mut world, &json!({ "channel": "sessions" }));
    assert!(!world.hubs[NODE_A].subscribed_channels().needs_top_sessions);
    let (two, _) = open_and_subscribe(
        &mut world,
        &json!({ "channel": "sessions", "query": { "top": 2, "summary": false } }),
    );
    assert!(world.hubs[NODE_A].subscribed_channels().needs_top_sessions);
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
    world.handle_hub_event(
        NODE_A,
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
        world.handle_hub_event(
            NODE_A,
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
        received_values_at_pointer(&world, id, "/type"),
        ["sessions.snapshot", "removed", "added", "changed"]
    );
    assert_eq!(
        received_values_at_pointer(&world, id, "/data/removed"),
        [true]
    );
    assert_eq!(
        received_values_at_pointer(&world, id, "/data/value"),
        [1, 4, 5]
    );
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
    world.handle_hub_event(NODE_A, look());
    world.handle_hub_event(NODE_B, look());
    let last_seq = world.last_message(id)["seq_id"].as_u64().unwrap();
    world.crash_and_restart(NODE_A);
    let mut entry = world.new_log_entry(NODE_B);
    entry.event_types = vec![(Channel::Vrrp, "vrrp.transition".to_owned())];
    world.handle_hub_event(NODE_B, Event::LogAppended(vec![entry]));
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));

    let (id, response) = world.reconnect_and_recover(NODE_B, &token, last_seq);
    let types: Vec<_> = world
        .received_messages(id)
        .iter()
        .map(|it| it["type"].clone())
        .collect();
    assert_eq!(
        types,
        ["vrrp.transition", "vrrp.snapshot", "recover_session"]
    );
    assert_eq!(response["buffered_messages_count"], 1);
}
