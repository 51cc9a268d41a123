//! Tests node and link failures at chosen moments.

use std::time::Duration;

use recovery::{Event, Peer};
use serde_json::{Value, json};

use crate::harness::{A, B, Harness, UNKNOWN};

#[test]
fn nothing_is_written_before_the_other_node_has_it_or_is_late() {
    let mut world = Harness::pair();
    let (id, _) = world.session("events");
    world.is_slow = true;
    world.happen(1);
    world.pass(Duration::from_millis(249));
    assert_eq!(world.last(id)["seq_id"], 3);
    world.pass(Duration::from_millis(1));
    assert_eq!(world.last(id)["data"], json!({ "durability": "node" }));
    world.is_slow = false;
    world.pass(Duration::from_secs(1));
    assert_eq!(world.last(id)["data"], json!({ "durability": "cluster" }));
}

#[test]
fn c43_a_damaged_message_ends_the_replay_with_1011() {
    let mut world = Harness::pair();
    let (_, token) = world.session("events");
    world.tamper = |letter| letter.replace(r#"{\"seq_id\":10,"#, "{");
    world.happen(13);
    world.kill(A);
    world.handle(B, Event::Peer(Peer::Dead));
    let (id, last) = world.recover(B, &token, 3);
    assert_eq!(
        (
            world.got(id).len(),
            &last["seq_id"],
            world.sockets[&id].closed
        ),
        (6, &json!(9), Some(1011))
    );
    assert_eq!(world.recover(B, &token, 9).1["error"], UNKNOWN);
}

#[test]
fn c55_a_recovery_waits_for_the_verdict_and_the_window_counts_from_that() {
    let mut world = Harness::pair();
    let ((_, early), (_, late)) = (world.session("events"), world.session("events"));
    world.is_slow = true;
    world.kill(A);
    let (id, nothing) = world.recover(B, &early, 3);
    assert_eq!(nothing, Value::Null);
    world.handle(B, Event::Peer(Peer::Silent));
    world.pass(Duration::from_secs(1));
    world.handle(B, Event::Peer(Peer::Dead));
    assert_eq!(world.last(id)["previous_node"], "a");
    world.pass(Duration::from_millis(29_900));
    assert_eq!(world.recover(B, &late, 3).1["success"], true);
}

#[test]
fn a_client_that_has_seen_more_than_the_copy_is_told_so_whatever_has_happened_since() {
    let mut world = Harness::pair();
    let (id, token) = world.session("events");
    world.handle(A, Event::Peer(Peer::Silent));
    world.happen(2);
    let seen = world.last(id)["seq_id"].as_u64().unwrap();
    world.kill(A);
    world.happen(10);
    world.handle(B, Event::Peer(Peer::Dead));
    assert_eq!(
        world.recover(B, &token, seen).1["code"],
        "RECOVERY_SEQ_AHEAD"
    );
}

#[test]
fn a_node_that_is_back_before_it_was_missed_gets_its_sessions_from_the_other() {
    for node in [A, B] {
        let mut world = Harness::pair();
        let (_, token) = world.session("events");
        world.kill(A);
        world.is_slow = true;
        world.meet();
        let (id, _) = world.recover(node, &token, 3);
        while world.carry(true) {}
        assert!(
            world.got(id).iter().any(|it| it["recovered"] == true),
            "{:?}",
            world.got(id)
        );
    }
}

#[test]
fn a_session_that_was_given_and_did_not_arrive_goes_on_at_either_node() {
    for node in [A, B] {
        let mut world = Harness::pair();
        let (_, token) = world.session("events");
        world.is_slow = true;
        let (id, _) = world.recover(B, &token, 3);
        world.carry(true);
        world.carry(false);
        world.is_slow = false;
        world.pass(Duration::from_secs(2));
        assert_eq!(world.last(id)["retryable"], true);
        assert_eq!(world.recover(node, &token, 3).1["success"], true);
    }
}

#[test]
fn c57_a_client_is_told_to_come_back_while_a_quorum_may_form_and_not_for_ever() {
    let mut world = Harness::pair();
    let (_, token) = world.session("events");
    world.handle(B, Event::Peer(Peer::Silent));
    let codes = [0, 1, 2].map(|_| {
        let (id, _) = world.recover(B, &token, 3);
        world.pass(Duration::from_secs(2));
        world.last(id)["code"].clone()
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
fn c44_what_has_ended_has_ended_on_both() {
    let mut world = Harness::pair();
    let (id, token) = world.session("events");
    world.say(id, &json!({ "type": "logout" }));
    world.handle(B, Event::Peer(Peer::Dead));
    assert_eq!(world.recover(B, &token, 3).1["error"], UNKNOWN);
}

#[test]
fn c65_what_a_later_release_has_written_is_kept_and_no_secret_crosses_the_link() {
    let mut world = Harness::pair();
    world.tamper = |letter| {
        assert!(!letter.contains("recovery_token"), "{letter}");
        letter
            .replace(r#""generation":"#, r#""colour":"red","generation":"#)
            .replace(r#""number":"#, r#""more":1,"number":"#)
    };
    let (_, token) = world.session("events");
    world.kill(A);
    world.handle(B, Event::Peer(Peer::Dead));
    assert_eq!(world.recover(B, &token, 3).1["success"], true);
    world.tamper = |letter| {
        assert_eq!(
            letter.contains(r#""record""#),
            letter.contains(r#""colour":"red""#)
        );
        letter
    };
    world.meet();
    assert_eq!(world.hubs[A].census().copies, 1);
}

#[test]
fn c59_who_can_recover_follows_the_role_within_two_seconds() {
    let mut world = Harness::pair();
    let early: Vec<_> = (0..20).map(|_| world.session("events")).collect();
    let plain = world.open(A, 1);
    world.say(plain, &json!({ "type": "auth", "api_key": "key" }));
    world.pass(Duration::from_millis(10));
    let (at, (late, _)) = (world.now.at, world.session("events"));
    world.handle(A, Event::GivenWay(Some(at)));
    let is_sent = |world: &Harness, id| world.last(id)["reason"] == "switchover";
    world.pass(Duration::from_secs(1));
    let sent = early.iter().filter(|(id, _)| is_sent(&world, *id)).count();
    assert!((1..20).contains(&sent), "{sent}");
    world.pass(Duration::from_millis(1_250));
    assert!(!is_sent(&world, plain) && !is_sent(&world, late));
    world.happen(2);
    for (id, token) in early {
        assert!(is_sent(&world, id));
        let (there, _) = world.recover(B, &token, 3);
        let events = world
            .got(there)
            .into_iter()
            .filter(|it| it["subscription"].is_object());
        assert_eq!(events.count(), 2);
    }
}

#[test]
fn nobody_is_sent_to_a_silent_node_after_the_role_is_back_or_for_an_old_order() {
    for (age_s, then) in [
        (0, Event::Peer(Peer::Silent)),
        (0, Event::GivenWay(None)),
        (5, Event::Tick),
    ] {
        let mut world = Harness::pair();
        let (id, _) = world.session("events");
        world.pass(Duration::from_millis(10));
        let at = world.now.at;
        world.pass(Duration::from_secs(age_s));
        world.handle(A, Event::GivenWay(Some(at)));
        world.handle(A, then);
        world.pass(Duration::from_secs(3));
        assert!(world.got(id).iter().all(|it| it["type"] != "goaway"));
    }
}

#[test]
fn a_crowd_behind_one_address_is_sent_no_faster_than_it_may_recover() {
    let mut world = Harness::pair();
    let mut waiting = Vec::new();
    for _ in 0..5 {
        let id = world.open(A, 7);
        world.say(id, &json!({ "type": "auth", "api_key": "key" }));
        let terms = world.say(id, &json!({ "type": "enable_session_recovery" }));
        waiting.push((id, terms["recovery_token"].clone()));
    }
    world.pass(Duration::from_millis(10));
    world.handle(A, Event::GivenWay(Some(world.now.at)));
    for _ in 0..29 {
        world.pass(Duration::from_secs(1));
        waiting.retain(|(id, token)| {
            let stays = world.last(*id)["type"] != "goaway";
            if !stays {
                let there = world.open(B, 7);
                world.recover_on(there, token, 2);
                assert!(world.got(there).iter().any(|it| it["success"] == true));
            }
            stays
        });
    }
    assert_eq!(waiting, []);
}

#[test]
fn a_session_that_moves_is_told_of_a_gap_if_the_log_has_outrun_it_and_only_then() {
    for (owner_sees_them, gaps) in [(true, 0), (false, 1)] {
        let mut world = Harness::pair();
        world.happen(1);
        let (_, token) = world.session("events");
        if !owner_sees_them {
            world.kill(A);
        }
        for _ in 0..101 {
            let mut entries: Vec<_> = (0..100).map(|_| world.write(A)).collect();
            for entry in &mut entries {
                entry.types.clear();
            }
            world.handle(B, Event::Logged(entries.clone()));
            if owner_sees_them {
                world.handle(A, Event::Logged(entries));
            }
        }
        world.kill(A);
        world.handle(B, Event::Peer(Peer::Dead));
        let (id, _) = world.recover(B, &token, 3);
        let got = world.got(id);
        assert!(got.iter().any(|it| it["recovered"] == true));
        let told = got.iter().filter(|it| it["type"] == "log.gap");
        assert_eq!(told.count(), gaps);
    }
}
