//! Tests the configurable settings.

use std::time::Duration;

use recovery::{Channel, Cursor, Event, Peer, Replication};
use serde_json::json;

use crate::harness::{A, B, GAP, Harness, UNKNOWN, row};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn without_recovery_no_token_is_given_and_those_that_were_are_good() {
    let mut world = Harness::new();
    let (old, token) = world.session("events");
    world.configure(|it| it.offers_recovery = false);
    let (new, _) = world.session("events");
    assert_eq!(world.got(new)[1]["code"], "RECOVERY_DISABLED");
    world.cut(old);
    assert_eq!(world.recover(A, &token, 3).1["success"], true);
}

#[test]
fn the_cache_has_as_many_messages_and_bytes_as_are_set() {
    for (messages, bytes, kept) in [(100, 1 << 20, 100), (2_000, 1 << 20, 2_000), (1_000, 1, 0)] {
        let mut world = Harness::new();
        world.configure(|it| (it.room.messages, it.room.bytes) = (messages, bytes));
        let (id, token) = world.session("events");
        assert_eq!(world.got(id)[1]["max_buffered_messages"], messages);
        world.cut(id);
        world.happen(kept + 1);
        world.take_turns(Duration::from_millis(20));
        assert_eq!(world.recover(A, &token, 3).1["error"], GAP);
        assert_eq!(
            world.recover(A, &token, 4).1["buffered_messages_count"],
            kept
        );
    }
}

#[test]
fn asynchronous_messages_do_not_wait_and_are_copied_all_the_same() {
    let mut world = Harness::pair();
    let (id, token) = world.session("events");
    world.configure(|it| it.replication = Replication::Async);
    assert_eq!(world.last(id)["data"], json!({ "durability": "node" }));
    world.is_slow = true;
    world.happen(1);
    assert_eq!(world.last(id)["seq_id"], 5);
    while world.carry(true) {}
    world.kill(A);
    world.handle(B, Event::Peer(Peer::Dead));
    assert_eq!(world.recover(B, &token, 5).1["recovered"], true);
}

#[test]
fn without_replication_copies_end_and_a_living_owner_still_gives_its_session() {
    let mut world = Harness::pair();
    let (_, token) = world.session("events");
    world.configure(|it| it.replication = Replication::Off);
    world.pass(32 * SECOND);
    assert_eq!(world.hubs[B].census().copies, 0);
    assert_eq!(world.hubs[A].census().unreplicated, 1);
    let (id, response) = world.recover(B, &token, 4);
    assert_eq!(
        (&response["previous_node"], &response["durability"]),
        (&json!("a"), &json!("node"))
    );
    world.pass(32 * SECOND);
    assert_eq!(world.hubs[A].census().copies, 0);
    world.configure(|_| {});
    world.pass(2 * SECOND);
    assert_eq!(world.last(id)["data"], json!({ "durability": "cluster" }));
    assert_eq!(world.hubs[A].census().copies, 1);
}

#[test]
fn a_claim_waits_as_long_as_is_set() {
    let mut world = Harness::pair();
    world.configure(|it| it.claim_wait = 3 * SECOND);
    let (_, token) = world.session("events");
    world.is_slow = true;
    let (id, _) = world.recover(B, &token, 3);
    world.pass(2 * SECOND);
    assert!(world.got(id).is_empty());
    world.pass(SECOND);
    assert_eq!(world.last(id)["code"], "RECOVERY_IN_USE");
}

#[test]
fn an_address_has_as_many_recoveries_as_are_set() {
    let mut world = Harness::new();
    world.configure(|it| it.recoveries = 5);
    let guess = json!("1f0c7c5e-90bb-4d0e-9d37-0e6f1c2a4b55");
    for error in [UNKNOWN; 5].into_iter().chain(["Rate limit exceeded"]) {
        let id = world.open(A, 2);
        assert_eq!(world.recover_on(id, &guess, 0)["error"], error);
    }
}

#[test]
fn who_answers_no_ping_is_closed_as_soon_as_is_set() {
    let mut world = Harness::new();
    let [deaf, good] = [(); 2].map(|()| world.session("events").0);
    world.pass(14 * SECOND);
    world.configure(|it| (it.ping_interval, it.dead_after) = (SECOND, 3 * SECOND));
    world.sockets.get_mut(&deaf).unwrap().is_deaf = true;
    world.pass(4 * SECOND);
    assert_eq!(
        [deaf, good].map(|id| world.sockets[&id].closed),
        [Some(1001), None]
    );
}

#[test]
fn a_client_is_behind_and_given_up_with_as_much_as_is_set() {
    for (soft, hard, is_conflated, closed) in [
        (1 << 20, 1 << 20, false, None),
        (1, 1 << 20, true, None),
        (1 << 20, 1_000, false, Some(4408)),
    ] {
        let mut world = Harness::new();
        let (id, _) = world.session("routes");
        let look = |value| {
            Event::Looked(
                Channel::Routes,
                vec![row("route", value, true)],
                Cursor::default(),
            )
        };
        world.handle(A, look(0));
        world.configure(|it| (it.room.soft, it.room.hard, it.room.bytes) = (soft, hard, 1));
        world.stall(id, true);
        (1..20).for_each(|value| world.handle(A, look(value)));
        world.stall(id, false);
        assert_eq!(world.last(id)["conflated"].is_u64(), is_conflated);
        assert_eq!(world.sockets[&id].closed, closed);
    }
}
