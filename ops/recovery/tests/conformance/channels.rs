//! Tests snapshot positions, backfill and query filters.

use recovery::{Backfill, Channel, ConnectionId, Cursor, Event, Names, Peer, Row};
use serde_json::{Value, json};

use crate::harness::{A, B, Harness, row};

const ID: &str = "/stats/vrrp/active";

fn subscribe(world: &mut Harness, subscription: &Value) -> (ConnectionId, Value) {
    let (id, token) = world.session("system");
    world.say(
        id,
        &json!({ "type": "subscribe", "subscriptions": [subscription] }),
    );
    (id, token)
}

/// Of what has come behind the response to [`subscribe`].
fn each(world: &Harness, id: ConnectionId, pointer: &str) -> Vec<Value> {
    let got = world.got(id).into_iter().skip(4);
    got.filter_map(|it| it.pointer(pointer).cloned()).collect()
}

/// Logs a transition of the virtual router `vrid`, and gives the cursor behind it.
fn transition(world: &mut Harness, vrid: u8) -> Cursor {
    let (mut entry, mut cursor) = (world.write(A), Cursor::default());
    entry.types = vec![(Channel::Vrrp, "vrrp.transition".to_owned())];
    entry.data["virtual_routers"] = json!([{ "vrid": 99 }, { "vrid": vrid }]);
    cursor.pass(&entry.position);
    world.handle(A, Event::Logged(vec![entry]));
    cursor
}

fn series(world: &mut Harness, node: usize, count: usize) {
    let row = |n: usize| Row {
        key: n.to_string(),
        names: Names::default(),
        data: json!({ "id": ID, "value": 1 }),
    };
    let rows = (0..count).map(row).collect();
    world.handle(
        node,
        Event::Looked(Channel::Metrics, rows, Cursor::default()),
    );
}

fn backfill() -> Value {
    json!({ "channel": "metrics", "query": { "ids": [ID], "backfill": "1h" } })
}

#[test]
fn what_was_logged_behind_the_last_look_follows_its_snapshot_and_its_position() {
    let mut world = Harness::new();
    world.session("vrrp");
    let as_of = transition(&mut world, 1);
    world.handle(
        A,
        Event::Looked(Channel::Vrrp, vec![row("state", 1, false)], as_of),
    );
    transition(&mut world, 1);
    let (id, _) = subscribe(&mut world, &json!({ "channel": "vrrp" }));
    assert_eq!(
        each(&world, id, "/type"),
        ["vrrp.snapshot", "vrrp.transition"]
    );

    transition(&mut world, 2);
    let since = each(&world, id, "/snapshot/as_of").remove(0);
    let (all, _) = subscribe(&mut world, &json!({ "channel": "vrrp", "since": since }));
    let (one, _) = subscribe(
        &mut world,
        &json!({ "channel": "vrrp", "query": { "vrid": 2 }, "since": since }),
    );
    assert_eq!(each(&world, all, "/data/n"), [2, 3]);
    assert_eq!(each(&world, one, "/data/n"), [3]);
}

#[test]
fn a_first_snapshot_waits_for_the_past_and_one_question_is_under_way_at_a_time() {
    let mut world = Harness::new();
    let [(first, _), (second, _)] = [(); 2].map(|()| subscribe(&mut world, &backfill()));
    series(&mut world, A, 2);
    assert!(each(&world, first, "/type").is_empty());
    assert!(matches!(&world.recalls[..], [it] if it.ids == [ID] && it.points == 720));

    let past = Backfill::from([("1".to_owned(), vec![(5_000, 0.5)])]);
    world.handle(A, Event::Recalled(Some(past)));
    world.handle(A, Event::Recalled(None));
    assert_eq!(
        each(&world, first, "/data/items/1/points"),
        [json!([[5_000, 0.5]])]
    );
    assert_eq!(each(&world, first, "/snapshot/backfill"), ["complete"]);
    assert_eq!(each(&world, second, "/snapshot/backfill"), ["unavailable"]);
    assert_eq!(world.recalls.len(), 2);
}

#[test]
fn many_series_get_fewer_points_also_at_the_node_that_goes_on_with_the_session() {
    let mut world = Harness::pair();
    let (_, token) = subscribe(&mut world, &backfill());
    world.kill(A);
    world.handle(B, Event::Peer(Peer::Dead));
    series(&mut world, B, 100);
    let (id, _) = world.recover(B, &token, 4);
    world.handle(B, Event::Recalled(Some(Backfill::new())));
    assert_eq!(world.recalls[0].points, 200);
    assert_eq!(world.last(id)["snapshot"]["backfill"], "thinned");
}

#[test]
fn the_busiest_sessions_are_ranked_only_for_who_asks() {
    let mut world = Harness::new();
    let (plain, _) = subscribe(&mut world, &json!({ "channel": "sessions" }));
    assert!(!world.hubs[A].wanted().has_top);
    let (two, _) = subscribe(
        &mut world,
        &json!({ "channel": "sessions", "query": { "top": 2, "summary": false } }),
    );
    assert!(world.hubs[A].wanted().has_top);
    let data = [
        json!({ "rank": 1 }),
        json!({ "rank": 2 }),
        json!({ "rank": 3 }),
        json!({ "total": 3 }),
    ];
    let rows = data.map(|data| Row {
        key: data.to_string(),
        names: Names::default(),
        data,
    });
    world.handle(
        A,
        Event::Looked(Channel::Sessions, rows.into(), Cursor::default()),
    );
    let count = |id| world.last(id)["data"]["items"].as_array().unwrap().len();
    assert_eq!([count(plain), count(two)], [1, 2]);
}

#[test]
fn a_row_that_leaves_a_query_is_removed_and_one_that_enters_it_is_added() {
    let mut world = Harness::new();
    let look = |world: &mut Harness, service: &str, value: u8| {
        let mut row = row("top/01", value, true);
        row.data["service"] = json!(service);
        world.handle(
            A,
            Event::Looked(Channel::Sessions, vec![row], Cursor::default()),
        );
    };
    let (id, _) = subscribe(
        &mut world,
        &json!({ "channel": "sessions", "query": { "service": "web" } }),
    );
    for (value, service) in (1..).zip(["web", "mail", "mail", "web", "web"]) {
        look(&mut world, service, value);
    }
    assert_eq!(
        each(&world, id, "/type"),
        ["sessions.snapshot", "removed", "added", "changed"]
    );
    assert_eq!(each(&world, id, "/data/removed"), [true]);
    assert_eq!(each(&world, id, "/data/value"), [1, 4, 5]);
}

#[test]
fn what_was_logged_during_a_failover_comes_before_the_fresh_snapshot_and_the_response() {
    let mut world = Harness::pair();
    let (id, token) = world.session("vrrp");
    let look = || Event::Looked(Channel::Vrrp, vec![row("1", 1, false)], Cursor::default());
    world.handle(A, look());
    world.handle(B, look());
    let last_seq = world.last(id)["seq_id"].as_u64().unwrap();
    world.kill(A);
    let mut entry = world.write(B);
    entry.types = vec![(Channel::Vrrp, "vrrp.transition".to_owned())];
    world.handle(B, Event::Logged(vec![entry]));
    world.handle(B, Event::Peer(Peer::Dead));

    let (id, response) = world.recover(B, &token, last_seq);
    let types: Vec<_> = world.got(id).iter().map(|it| it["type"].clone()).collect();
    assert_eq!(
        types,
        ["vrrp.transition", "vrrp.snapshot", "recover_session"]
    );
    assert_eq!(response["buffered_messages_count"], 1);
}
