//! Tests the configurable settings.

use std::time::Duration;

use recovery::{Channel, Cursor, Event, PeerLiveness, ReplicationMode};
use serde_json::json;

use crate::harness::{
    Harness, MESSAGES_EVICTED_ERROR, NODE_A, NODE_B, TOKEN_UNKNOWN_ERROR, test_row,
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn disabling_recovery_stops_new_tokens_but_keeps_existing_ones_valid() {
    let mut world = Harness::new();
    let (old, token) = world.open_session("events");
    world.configure_limits(|it| it.offers_recovery = false);
    let (new, _) = world.open_session("events");
    assert_eq!(world.received_messages(new)[1]["code"], "RECOVERY_DISABLED");
    world.disconnect(old);
    assert_eq!(
        world.reconnect_and_recover(NODE_A, &token, 3).1["success"],
        true
    );
}

#[test]
fn resend_cache_respects_the_configured_message_and_byte_limits() {
    for (messages, bytes, kept) in [(100, 1 << 20, 100), (2_000, 1 << 20, 2_000), (1_000, 1, 0)] {
        let mut world = Harness::new();
        world.configure_limits(|it| {
            (it.buffers.max_messages, it.buffers.max_bytes) = (messages, bytes);
        });
        let (id, token) = world.open_session("events");
        assert_eq!(
            world.received_messages(id)[1]["max_buffered_messages"],
            messages
        );
        world.disconnect(id);
        world.append_event_log_entries(kept + 1);
        world.run_timers_counting_messages(Duration::from_millis(20));
        assert_eq!(
            world.reconnect_and_recover(NODE_A, &token, 3).1["error"],
            MESSAGES_EVICTED_ERROR
        );
        assert_eq!(
            world.reconnect_and_recover(NODE_A, &token, 4).1["buffered_messages_count"],
            kept
        );
    }
}

#[test]
fn async_replication_sends_immediately_and_still_replicates() {
    let mut world = Harness::connected_pair();
    let (id, token) = world.open_session("events");
    world.configure_limits(|it| it.replication = ReplicationMode::Async);
    assert_eq!(
        world.last_message(id)["data"],
        json!({ "durability": "node" })
    );
    world.delivers_peer_messages_manually = true;
    world.append_event_log_entries(1);
    assert_eq!(world.last_message(id)["seq_id"], 5);
    while world.deliver_or_drop_peer_message(true) {}
    world.crash_and_restart(NODE_A);
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    assert_eq!(
        world.reconnect_and_recover(NODE_B, &token, 5).1["recovered"],
        true
    );
}

#[test]
fn with_replication_off_session_replicas_expire_but_handover_to_the_peer_still_works() {
    let mut world = Harness::connected_pair();
    let (_, token) = world.open_session("events");
    world.configure_limits(|it| it.replication = ReplicationMode::Off);
    world.advance_time(32 * SECOND);
    assert_eq!(world.hubs[NODE_B].stats().peer_session_replicas, 0);
    assert_eq!(world.hubs[NODE_A].stats().unreplicated_sessions, 1);
    let (id, response) = world.reconnect_and_recover(NODE_B, &token, 4);
    assert_eq!(
        (&response["previous_node"], &response["durability"]),
        (&json!("a"), &json!("node"))
    );
    world.advance_time(32 * SECOND);
    assert_eq!(world.hubs[NODE_A].stats().peer_session_replicas, 0);
    world.configure_limits(|_| {});
    world.advance_time(2 * SECOND);
    assert_eq!(
        world.last_message(id)["data"],
        json!({ "durability": "cluster" })
    );
    assert_eq!(world.hubs[NODE_A].stats().peer_session_replicas, 1);
}

#[test]
fn recovery_waits_for_the_node_that_owns_the_session_for_the_configured_time() {
    let mut world = Harness::connected_pair();
    world.configure_limits(|it| it.session_handover_timeout = 3 * SECOND);
    let (_, token) = world.open_session("events");
    world.delivers_peer_messages_manually = true;
    let (id, _) = world.reconnect_and_recover(NODE_B, &token, 3);
    world.advance_time(2 * SECOND);
    assert!(world.received_messages(id).is_empty());
    world.advance_time(SECOND);
    assert_eq!(world.last_message(id)["code"], "RECOVERY_IN_USE");
}

#[test]
fn recoveries_per_address_are_limited_to_the_configured_number() {
    let mut world = Harness::new();
    world.configure_limits(|it| it.max_recoveries_per_address = 5);
    let guess = json!("1f0c7c5e-90bb-4d0e-9d37-0e6f1c2a4b55");
    for error in [TOKEN_UNKNOWN_ERROR; 5]
        .into_iter()
        .chain(["Rate limit exceeded"])
    {
        let id = world.open_connection(NODE_A, 2);
        assert_eq!(world.recover_on_connection(id, &guess, 0)["error"], error);
    }
}

#[test]
fn client_that_ignores_pings_is_closed_after_the_configured_timeout() {
    let mut world = Harness::new();
    let [unresponsive, good] = [(); 2].map(|()| world.open_session("events").0);
    world.advance_time(14 * SECOND);
    world.configure_limits(|it| (it.ping_interval, it.idle_timeout) = (SECOND, 3 * SECOND));
    world.sockets.get_mut(&unresponsive).unwrap().ignores_pings = true;
    world.advance_time(4 * SECOND);
    assert_eq!(
        [unresponsive, good].map(|id| world.sockets[&id].close_code),
        [Some(1001), None]
    );
}

#[test]
fn soft_send_queue_limit_merges_updates_and_hard_limit_disconnects() {
    for (soft, hard, is_conflated, closed) in [
        (1 << 20, 1 << 20, false, None),
        (1, 1 << 20, true, None),
        (1 << 20, 1_000, false, Some(4408)),
    ] {
        let mut world = Harness::new();
        let (id, _) = world.open_session("routes");
        let table_update = |value| {
            Event::ChannelState(
                Channel::Routes,
                vec![test_row("route", value, true)],
                Cursor::default(),
            )
        };
        world.handle_hub_event(NODE_A, table_update(0));
        world.configure_limits(|it| {
            (
                it.buffers.lag_threshold_bytes,
                it.buffers.disconnect_threshold_bytes,
                it.buffers.max_bytes,
            ) = (soft, hard, 1);
        });
        world.set_socket_stalled(id, true);
        (1..20).for_each(|value| world.handle_hub_event(NODE_A, table_update(value)));
        world.set_socket_stalled(id, false);
        assert_eq!(world.last_message(id)["conflated"].is_u64(), is_conflated);
        assert_eq!(world.sockets[&id].close_code, closed);
    }
}
