//! One of the two routers loses its sessions, and gets them back from the other.

use std::time::Duration;

use forwarding::Count;
use svr::{Recovery, Status};
use types::{DropReason, Endpoint};
use wire::Payload;

use super::sites::Sites;
use super::world::{ACK, World, counted, data, download, key, only, packet, statuses, upload};

const INACTIVITY: Recovery = Recovery::InactivityBased(Duration::from_secs(1));

fn connected(recovery: Recovery, count: u16) -> (World, Vec<(u16, Endpoint)>) {
    let mut world = World::new(Sites {
        recovery,
        hides: true,
        ..Sites::default()
    });
    let all = (40_000..40_000 + count)
        .map(|port| (port, world.connect(port)))
        .collect();
    world.signed();
    (world, all)
}

#[test]
fn a_hub_that_starts_anew_has_all_sessions_back_before_any_of_them_speaks() {
    for recovery in [Recovery::PacketBased, INACTIVITY] {
        let (mut world, all) = connected(recovery, 300);
        world.restart_hub();
        // Behind a NAT the branch is not found until it says hello.
        world.run(150);
        assert_eq!(
            (
                world.hub.sessions(),
                counted(&world.branch, Count::Recovered)
            ),
            (300, 300)
        );
        assert!(all.iter().all(|(port, seen)| world.works(*port, *seen)));
    }
}

#[test]
fn without_recovery_they_stay_lost() {
    let (mut world, all) = connected(Recovery::Disabled, 3);
    world.restart_hub();
    world.run(3_000);
    assert!(all.iter().all(|(port, seen)| !world.works(*port, *seen)));
    assert_eq!(
        (
            world.hub.sessions(),
            world.hub.drops(DropReason::UnknownWaypoint)
        ),
        (0, 3)
    );
}

#[test]
fn what_is_lost_of_the_telling_is_told_again() {
    let (mut world, _) = connected(Recovery::PacketBased, 20);
    let mut left = 30;
    world.loses = Box::new(move |it| {
        let is_context = it.to_hub && data(&it.frame).len() > 200;
        left -= i32::from(is_context);
        is_context && left >= 0
    });
    world.restart_hub();
    world.run(1_500);
    assert_eq!(
        (world.hub.sessions(), counted(&world.branch, Count::Lost)),
        (20, 0)
    );
}

#[test]
fn packet_based_one_packet_is_lost_and_one_round_trip_later_the_session_is_back() {
    let (mut world, all) = connected(Recovery::PacketBased, 1);
    world.forget();
    assert!(world.ask(upload(40_000, ACK, b"lost")).is_empty());
    // Each of the routers' own segments has the numbers that a firewall on the way expects.
    let numbers = world
        .crossed
        .iter()
        .map(|it| match packet(&it.frame).payload {
            Payload::Tcp { seq, ack, .. } => (it.to_hub, seq, ack),
            _ => panic!(),
        });
    let (up, down) = ((true, 100, 900), (false, 900, 100));
    assert_eq!(numbers.collect::<Vec<_>>(), [up, down, up, down]);
    assert!(world.works(all[0].0, all[0].1));
    assert_eq!(world.signed(), [false, true, true, true, false, false]);
    assert_eq!(
        [Count::ReceivedEnable, Count::Recovered].map(|it| counted(&world.branch, it)),
        [1, 1]
    );
    assert_eq!(
        [Count::SentEnable, Count::Rebuilt].map(|it| counted(&world.hub, it)),
        [1, 1]
    );
}

#[test]
fn inactivity_based_nothing_is_answered_until_it_is_asked() {
    let (mut world, all) = connected(INACTIVITY, 1);
    world.forget();
    let mut lost = 0;
    while world.ask(upload(40_000, ACK, &[1; 1_460])).is_empty() {
        assert!(
            lost < 13 && (lost > 9 || world.crossed.iter().all(|it| it.to_hub)),
            "{lost}"
        );
        lost += 1;
        world.run(100);
    }
    assert!(lost >= 10 && world.works(all[0].0, all[0].1), "{lost}");
    let counts = [Count::Suspect, Count::Probing, Count::Recovered];
    assert_eq!(counts.map(|it| counted(&world.branch, it)), [1; 3]);
}

#[test]
fn inactivity_based_each_direction_is_checked_by_its_sender_and_a_session_that_exists_goes_on() {
    let (mut world, all) = connected(INACTIVITY, 1);
    for _ in 0..30 {
        assert_eq!(
            data(&only(world.answer(download(all[0].1, ACK, b"down")))),
            b"down"
        );
        world.run(100);
    }
    assert_eq!(
        [&world.hub, &world.branch].map(|it| counted(it, Count::Probing)),
        [2, 0]
    );
    assert_eq!(world.signed().iter().filter(|it| **it).count(), 4);
    assert_eq!(counted(&world.hub, Count::ReceivedEnable), 0);
}

#[test]
fn what_the_fast_path_has_seen_is_no_silence() {
    let (mut world, all) = connected(INACTIVITY, 1);
    assert!(world.works(all[0].0, all[0].1));
    for _ in 0..30 {
        world.branch.out.repeated.last = Some(world.branch.now);
        world.run(100);
    }
    assert_eq!(
        [&world.branch, &world.hub].map(|it| counted(it, Count::Suspect)),
        [0, 1]
    );
}

#[test]
fn a_peer_that_asks_and_never_confirms_is_not_believed_to_listen() {
    let (mut world, _) = connected(Recovery::PacketBased, 1);
    world.forget();
    world.loses = Box::new(|it| it.to_hub && data(&it.frame).len() > 200);
    world.ask(upload(40_000, ACK, b"lost"));
    world.run(3_000);
    assert_eq!(
        [Count::Recovered, Count::Lost].map(|it| counted(&world.branch, it)),
        [0, 1]
    );
    world.loses = Box::new(|_| false);
    assert_eq!(
        data(&only(world.ask(upload(40_000, ACK, b"again")))),
        b"again"
    );
    assert_eq!(counted(&world.branch, Count::Recovered), 1);
}

#[test]
fn the_other_node_of_a_pair_goes_on_without_a_word_about_any_session() {
    let (mut world, all) = connected(Recovery::PacketBased, 50);
    world.replace_branch("branch", 2);
    assert!(world.branch.offloaded().len() >= 100, "the standby is hot");
    for _ in 0..5 {
        assert!(all.iter().all(|(port, seen)| world.works(*port, *seen)));
        world.run(200);
        assert_eq!(statuses(&world.hub), [Status::Up; 3]);
    }
    assert!(world.crossed.iter().all(|it| !it.is_spare));
    assert_eq!(world.signed(), [false; 500]);
    assert_eq!(counted(&world.hub, Count::PeerLost), 0);
    assert_eq!(counted(&world.branch, Count::Recovered), 0);
    // Its own sessions meet none of those that it has inherited.
    let seen = world.connect(41_000);
    assert_eq!(
        key(&world.crossed[0].frame).src.port % 4,
        1,
        "translated from a multiple of 4"
    );
    assert!(world.works(41_000, seen));
}

#[test]
fn a_pair_that_comes_back_empty_on_its_other_node_is_told() {
    let (mut world, all) = connected(Recovery::PacketBased, 50);
    let _never_replicated = world.branch.changes();
    world.replace_branch("branch", 2);
    world.run(100);
    assert_eq!(counted(&world.branch, Count::Rebuilt), 50);
    assert!(all.iter().all(|(port, seen)| world.works(*port, *seen)));
}

#[test]
fn a_hub_that_starts_while_the_branch_changes_its_node_is_told_once() {
    let (mut world, all) = connected(Recovery::PacketBased, 50);
    world.loses = Box::new(|_| true);
    world.replace_branch("branch", 2);
    world.run(100);
    world.restart_hub();
    world.loses = Box::new(|_| false);
    world.run(1_100);
    assert_eq!(counted(&world.hub, Count::Rebuilt), 50);
    assert!(all.iter().all(|(port, seen)| world.works(*port, *seen)));
    world.run(5_000);
    assert_eq!(counted(&world.branch, Count::Recovered), 50);
}

#[test]
fn a_branch_behind_a_nat_is_found_at_once_by_a_hub_that_was_away_for_longer_than_a_hello() {
    // Also when BFD has given up, and says a word a second.
    for away in [120, 170, 450, 2_200, 50_000] {
        let (mut world, _) = connected(Recovery::PacketBased, 1);
        world.loses = Box::new(|it| !it.is_spare);
        world.sites.resiliency = svr::Resiliency::None;
        world.branch.reconfigure(world.sites.branch(1));
        world.run(away);
        world.restart_hub();
        world.loses = Box::new(|_| false);
        world.run(50);
        assert_eq!(world.hub.sessions(), 1, "{away}");
    }
}

#[test]
fn only_a_hidden_router_knocks_and_not_for_long() {
    let hellos = |world: &mut World, ms| {
        let before = counted(&world.branch, Count::SentHello);
        world.run(ms);
        counted(&world.branch, Count::SentHello) - before
    };
    for has_nat in [true, false] {
        let mut world = World::new(Sites {
            has_nat,
            ..Sites::default()
        });
        assert!(hellos(&mut world, 1_000) <= 3 * 14);
        world.loses = Box::new(|_| true);
        world.run(1_000);
        assert_eq!(hellos(&mut world, 1_000) >= 50, has_nat);
        world.run(60_000);
        assert!(hellos(&mut world, 1_000) <= 3 * 2);
    }
}

#[test]
fn the_other_of_two_routers_gets_them_from_the_hub() {
    for recovery in [Recovery::PacketBased, INACTIVITY] {
        let (mut world, all) = connected(recovery, 50);
        world.replace_branch("second", 1);
        world.run(100);
        assert_eq!(counted(&world.branch, Count::Rebuilt), 50);
        assert!(all.iter().all(|(port, seen)| world.works(*port, *seen)));
    }
}

#[test]
fn a_connection_that_speaks_first_is_known_again_by_the_hub_and_a_strange_one_is_reset() {
    let (mut world, all) = connected(Recovery::PacketBased, 1);
    world.replace_branch("second", 1);
    world.branch.sent();
    assert_eq!(
        key(&only(world.ask(upload(40_000, ACK, b"first")))).src,
        all[0].1
    );
    world.run(1_500);
    assert!(world.works(all[0].0, all[0].1));
    assert_eq!((world.branch.sessions(), world.hub.sessions()), (1, 1));

    assert!(world.ask(upload(41_000, ACK, b"never begun")).is_empty());
    let reset = packet(&only(std::mem::take(&mut world.at_client))).payload;
    assert!(
        matches!(reset, Payload::Tcp { flags, seq: 900, .. } if flags.rst()),
        "{reset:?}"
    );
}

#[test]
fn a_nat_that_forgets_its_mapping_costs_one_packet() {
    let (mut world, all) = connected(Recovery::PacketBased, 1);
    world.mask = 0x8003;
    assert!(world.ask(upload(40_000, ACK, b"lost")).is_empty());
    assert!(world.works(all[0].0, all[0].1));
    assert_eq!(counted(&world.hub, Count::Moved), 1);
    world.run(1_000);
    assert_eq!(
        (statuses(&world.hub)[0], world.hub.sessions()),
        (Status::Up, 1)
    );
}

#[test]
fn a_download_goes_on_when_a_nat_gives_the_branch_other_ports() {
    for recovery in [Recovery::PacketBased, INACTIVITY] {
        let (mut world, all) = connected(recovery, 1);
        let (port, seen) = all[0];
        world.mask = 0x8003;
        world.run(300);
        assert!(world.answer(download(seen, ACK, b"lost")).is_empty());
        assert!(world.works(port, seen), "{recovery:?}");
        world.run(300);
        world.signed();
        assert!(world.works(port, seen));
        assert_eq!(world.signed(), [false; 2]);
    }
}

#[test]
fn unanswered_checks_make_the_initiator_open_a_firewall_that_has_forgotten() {
    let (mut world, all) = connected(INACTIVITY, 1);
    let (port, seen) = all[0];
    let mut is_open = false;
    world.loses = Box::new(move |it| {
        let is_session = key(&it.frame).protocol == types::Protocol::TCP;
        is_open |= is_session && it.to_hub;
        is_session && !is_open
    });
    for _ in 0..2 {
        world.run(1_300);
        assert!(world.answer(download(seen, ACK, b"lost")).is_empty());
    }
    assert!(world.works(port, seen));
}

#[test]
fn what_is_rebuilt_may_be_as_idle_as_it_was() {
    let (mut world, all) = connected(Recovery::PacketBased, 1);
    world.restart_hub();
    world.run(15_000);
    world.replace_branch("second", 1);
    world.run(15_000);
    world.signed();
    assert!(world.works(all[0].0, all[0].1));
    assert_eq!(world.signed(), [false; 2]);
}

#[test]
fn a_download_that_was_between_two_paths_when_the_hub_went_comes_back_too() {
    for is_spare in [false, true] {
        let (mut world, all) = connected(Recovery::PacketBased, 1);
        if !is_spare {
            world.loses = Box::new(|it| !it.is_spare);
            world.run(400);
            assert!(world.ask(upload(40_000, ACK, b"by the spare")).len() == 1);
            world.loses = Box::new(|_| false);
            world.run(4_000);
        }
        world.loses = Box::new(move |it| it.is_spare != is_spare);
        world.run(400);
        world.loses = Box::new(|_| true);
        world.run(400);
        world.restart_hub();
        world.loses = Box::new(move |it| it.is_spare != is_spare);
        world.run(1_500);
        world.answer(download(all[0].1, ACK, b"perhaps lost in the NAT"));
        assert!(world.works(all[0].0, all[0].1), "{is_spare}");
    }
}

#[test]
fn a_hub_that_has_no_route_at_first_is_told_until_it_has() {
    let (mut world, all) = connected(Recovery::PacketBased, 1);
    world.restart_hub();
    world.hub.reconfigure(forwarding::Plan {
        fib: std::sync::Arc::default(),
        ..world.sites.hub()
    });
    world.run(20_000);
    assert_eq!(world.hub.sessions(), 0);
    world.hub.reconfigure(world.sites.hub());
    world.run(7_000);
    assert!(world.works(all[0].0, all[0].1));
}

#[test]
fn a_connection_that_begins_again_says_its_context_again() {
    let (mut world, _) = connected(Recovery::Disabled, 1);
    only(world.ask(upload(40_000, 0x04, b"")));
    world.forget();
    let seen = world.connect(40_000);
    assert!(world.works(40_000, seen));
}
