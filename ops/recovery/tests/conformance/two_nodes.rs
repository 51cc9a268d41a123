//! Tests node and link failures at chosen moments.

use std::time::Duration;

use recovery::{Event, PeerLiveness};
use serde_json::{Value, json};

use crate::harness::{Harness, NODE_A, NODE_B, TOKEN_UNKNOWN_ERROR};

#[test]
fn message_to_a_client_waits_until_the_peer_acknowledges_its_replica_or_times_out() {
    let mut world = Harness::connected_pair();
    let (id, _) = world.open_session("events");
    world.delivers_peer_messages_manually = true;
    world.append_event_log_entries(1);
    world.advance_time(Duration::from_millis(249));
    assert_eq!(world.last_message(id)["seq_id"], 3);
    world.advance_time(Duration::from_millis(1));
    assert_eq!(
        world.last_message(id)["data"],
        json!({ "durability": "node" })
    );
    world.delivers_peer_messages_manually = false;
    world.advance_time(Duration::from_secs(1));
    assert_eq!(
        world.last_message(id)["data"],
        json!({ "durability": "cluster" })
    );
}

#[test]
fn c43_corrupt_cached_message_ends_the_replay_with_close_code_1011() {
    let mut world = Harness::connected_pair();
    let (_, token) = world.open_session("events");
    world.rewrite_request = |request| request.replace(r#"{\"seq_id\":10,"#, "{");
    world.append_event_log_entries(13);
    world.crash_and_restart(NODE_A);
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    let (id, last) = world.reconnect_and_recover(NODE_B, &token, 3);
    assert_eq!(
        (
            world.received_messages(id).len(),
            &last["seq_id"],
            world.sockets[&id].close_code
        ),
        (6, &json!(9), Some(1011))
    );
    assert_eq!(
        world.reconnect_and_recover(NODE_B, &token, 9).1["error"],
        TOKEN_UNKNOWN_ERROR
    );
}

#[test]
fn c55_recovery_waits_until_the_owner_is_declared_dead_and_the_ttl_starts_then() {
    let mut world = Harness::connected_pair();
    let ((_, early), (_, late)) = (world.open_session("events"), world.open_session("events"));
    world.delivers_peer_messages_manually = true;
    world.crash_and_restart(NODE_A);
    let (id, nothing) = world.reconnect_and_recover(NODE_B, &early, 3);
    assert_eq!(nothing, Value::Null);
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Unreachable));
    world.advance_time(Duration::from_secs(1));
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    assert_eq!(world.last_message(id)["previous_node"], "a");
    world.advance_time(Duration::from_millis(29_900));
    assert_eq!(
        world.reconnect_and_recover(NODE_B, &late, 3).1["success"],
        true
    );
}

#[test]
fn recovery_fails_if_the_client_is_ahead_of_the_replica_even_after_later_events() {
    let mut world = Harness::connected_pair();
    let (id, token) = world.open_session("events");
    world.handle_hub_event(NODE_A, Event::Peer(PeerLiveness::Unreachable));
    world.append_event_log_entries(2);
    let seen = world.last_message(id)["seq_id"].as_u64().unwrap();
    world.crash_and_restart(NODE_A);
    world.append_event_log_entries(10);
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    assert_eq!(
        world.reconnect_and_recover(NODE_B, &token, seen).1["code"],
        "RECOVERY_SEQ_AHEAD"
    );
}

#[test]
fn session_is_recoverable_on_either_node_after_an_undetected_owner_restart() {
    for node in [NODE_A, NODE_B] {
        let mut world = Harness::connected_pair();
        let (_, token) = world.open_session("events");
        world.crash_and_restart(NODE_A);
        world.delivers_peer_messages_manually = true;
        world.connect_peers();
        let (id, _) = world.reconnect_and_recover(node, &token, 3);
        while world.deliver_or_drop_peer_message(true) {}
        assert!(
            world
                .received_messages(id)
                .iter()
                .any(|it| it["recovered"] == true),
            "{:?}",
            world.received_messages(id)
        );
    }
}

#[test]
fn session_is_recoverable_on_either_node_after_a_lost_handover_reply() {
    for node in [NODE_A, NODE_B] {
        let mut world = Harness::connected_pair();
        let (_, token) = world.open_session("events");
        world.delivers_peer_messages_manually = true;
        let (id, _) = world.reconnect_and_recover(NODE_B, &token, 3);
        world.deliver_or_drop_peer_message(true);
        world.deliver_or_drop_peer_message(false);
        world.delivers_peer_messages_manually = false;
        world.advance_time(Duration::from_secs(2));
        assert_eq!(world.last_message(id)["retryable"], true);
        assert_eq!(
            world.reconnect_and_recover(node, &token, 3).1["success"],
            true
        );
    }
}

#[test]
fn c57_recovery_error_is_retryable_only_while_a_quorum_may_be_forming() {
    let mut world = Harness::connected_pair();
    let (_, token) = world.open_session("events");
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Unreachable));
    let codes = [0, 1, 2].map(|_| {
        let (id, _) = world.reconnect_and_recover(NODE_B, &token, 3);
        world.advance_time(Duration::from_secs(2));
        world.last_message(id)["code"].clone()
    });
    assert_eq!(
        codes,
        [
            "RECOVERY_IN_USE",
            "RECOVERY_IN_USE",
            "RECOVERY_TOKEN_UNKNOWN"
        ]
    );
}

#[test]
fn c44_logout_ends_the_session_on_both_nodes() {
    let mut world = Harness::connected_pair();
    let (id, token) = world.open_session("events");
    world.send_request(id, &json!({ "type": "logout" }));
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    assert_eq!(
        world.reconnect_and_recover(NODE_B, &token, 3).1["error"],
        TOKEN_UNKNOWN_ERROR
    );
}

#[test]
fn c65_replication_preserves_unknown_fields_and_sends_no_token() {
    let mut world = Harness::connected_pair();
    world.rewrite_request = |request| {
        assert!(!request.contains("recovery_token"), "{request}");
        request
            .replace(r#""generation":"#, r#""colour":"red","generation":"#)
            .replace(r#""number":"#, r#""more":1,"number":"#)
    };
    let (_, token) = world.open_session("events");
    world.crash_and_restart(NODE_A);
    world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
    assert_eq!(
        world.reconnect_and_recover(NODE_B, &token, 3).1["success"],
        true
    );
    world.rewrite_request = |request| {
        assert_eq!(
            request.contains(r#""record""#),
            request.contains(r#""colour":"red""#)
        );
        request
    };
    world.connect_peers();
    assert_eq!(world.hubs[NODE_A].stats().peer_session_replicas, 1);
}

#[test]
fn c59_recoverable_clients_are_redirected_within_two_seconds_of_a_switchover() {
    let mut world = Harness::connected_pair();
    let early: Vec<_> = (0..20).map(|_| world.open_session("events")).collect();
    let plain = world.open_connection(NODE_A, 1);
    world.send_request(plain, &json!({ "type": "auth", "api_key": "key" }));
    world.advance_time(Duration::from_millis(10));
    let (at, (late, _)) = (world.now.at, world.open_session("events"));
    world.handle_hub_event(NODE_A, Event::SwitchedOver(Some(at)));
    let is_sent = |world: &Harness, id| world.last_message(id)["reason"] == "switchover";
    world.advance_time(Duration::from_secs(1));
    let sent = early.iter().filter(|(id, _)| is_sent(&world, *id)).count();
    assert!((1..20).contains(&sent), "{sent}");
    world.advance_time(Duration::from_millis(1_250));
    assert!(!is_sent(&world, plain) && !is_sent(&world, late));
    world.append_event_log_entries(2);
    for (id, token) in early {
        assert!(is_sent(&world, id));
        let (there, _) = world.reconnect_and_recover(NODE_B, &token, 3);
        let events = world
            .received_messages(there)
            .into_iter()
            .filter(|it| it["subscription"].is_object());
        assert_eq!(events.count(), 2);
    }
}

#[test]
fn clients_are_not_redirected_if_the_peer_is_down_or_the_switchover_is_reverted_or_old() {
    for (age_s, then) in [
        (0, Event::Peer(PeerLiveness::Unreachable)),
        (0, Event::SwitchedOver(None)),
        (5, Event::Tick),
    ] {
        let mut world = Harness::connected_pair();
        let (id, _) = world.open_session("events");
        world.advance_time(Duration::from_millis(10));
        let at = world.now.at;
        world.advance_time(Duration::from_secs(age_s));
        world.handle_hub_event(NODE_A, Event::SwitchedOver(Some(at)));
        world.handle_hub_event(NODE_A, then);
        world.advance_time(Duration::from_secs(3));
        assert!(
            world
                .received_messages(id)
                .iter()
                .all(|it| it["type"] != "goaway")
        );
    }
}

#[test]
fn redirects_of_clients_behind_one_address_respect_the_recovery_rate_limit() {
    let mut world = Harness::connected_pair();
    let mut waiting = Vec::new();
    for _ in 0..5 {
        let id = world.open_connection(NODE_A, 7);
        world.send_request(id, &json!({ "type": "auth", "api_key": "key" }));
        let terms = world.send_request(id, &json!({ "type": "enable_session_recovery" }));
        waiting.push((id, terms["recovery_token"].clone()));
    }
    world.advance_time(Duration::from_millis(10));
    world.handle_hub_event(NODE_A, Event::SwitchedOver(Some(world.now.at)));
    for _ in 0..29 {
        world.advance_time(Duration::from_secs(1));
        waiting.retain(|(id, token)| {
            let stays = world.last_message(*id)["type"] != "goaway";
            if !stays {
                let there = world.open_connection(NODE_B, 7);
                world.recover_on_connection(there, token, 2);
                assert!(
                    world
                        .received_messages(there)
                        .iter()
                        .any(|it| it["success"] == true)
                );
            }
            stays
        });
    }
    assert_eq!(waiting, []);
}

#[test]
fn session_moved_to_the_peer_reports_an_event_log_gap_only_if_unread_entries_were_evicted() {
    for (owner_sees_them, gaps) in [(true, 0), (false, 1)] {
        let mut world = Harness::connected_pair();
        world.append_event_log_entries(1);
        let (_, token) = world.open_session("events");
        if !owner_sees_them {
            world.crash_and_restart(NODE_A);
        }
        for _ in 0..101 {
            let mut entries: Vec<_> = (0..100).map(|_| world.new_log_entry(NODE_A)).collect();
            for entry in &mut entries {
                entry.event_types.clear();
            }
            world.handle_hub_event(NODE_B, Event::LogAppended(entries.clone()));
            if owner_sees_them {
                world.handle_hub_event(NODE_A, Event::LogAppended(entries));
            }
        }
        world.crash_and_restart(NODE_A);
        world.handle_hub_event(NODE_B, Event::Peer(PeerLiveness::Dead));
        let (id, _) = world.reconnect_and_recover(NODE_B, &token, 3);
        let got = world.received_messages(id);
        assert!(got.iter().any(|it| it["recovered"] == true));
        let gap_events = got.iter().filter(|it| it["type"] == "log.gap");
        assert_eq!(gap_events.count(), gaps);
    }
}
