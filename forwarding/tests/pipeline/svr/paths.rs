//! Paths fail, get worse and come back.

use std::time::Duration;

use forwarding::Count;
use forwarding::stats::sessions::Modification;
use session::table::OffloadUsage;
use svr::{Recovery, Resiliency, Sla, Status};
use types::{Direction, DropReason, Volume};
use wire::svr::{PORT, is_hello};

use super::sites::Sites;
use super::world::{
    ACK, SYN, World, client, counted, data, download, is_on_the_spare, key, only, server, statuses,
    upload,
};
use crate::support::CLIENT;

fn with(resiliency: Resiliency) -> World {
    World::new(Sites {
        resiliency,
        ..Sites::default()
    })
}

#[test]
fn sessions_leave_a_dead_path_whichever_side_speaks_and_stay_where_they_have_gone() {
    let mut world = with(Resiliency::Failover);
    let seen = [world.connect(40_000), world.connect(40_001)];
    only(world.ask(client().udp(5_000, 554, b"play")));
    only(world.answer(server(CLIENT).udp(554, 5_000, b"video")));
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    assert_eq!(
        statuses(&world.branch),
        [Status::Down, Status::Down, Status::Up]
    );
    assert_eq!(counted(&world.branch, Count::Moved), 3);
    let moves = world
        .branch
        .counters
        .iter()
        .map(|it| it.session_stats.modified(Modification::PathMove));
    assert_eq!(moves.sum::<u64>(), 3);
    let [sent, heard, missed, flaps] = [
        Count::SentHello,
        Count::HeardHello,
        Count::MissedHello,
        Count::Flap,
    ]
    .map(|it| counted(&world.branch, it));
    assert!(
        sent > heard && heard > 0 && (missed, flaps) == (6, 2),
        "{sent} {heard} {missed} {flaps}"
    );
    let paths = &world.branch.shared.peers.load().paths.clone();
    assert!(paths.iter().all(|it| it.tally.latencies.get().count() > 0));

    only(world.answer(server(CLIENT).udp(554, 5_000, b"video")));
    assert!(is_on_the_spare(&mut world, 40_000));
    // The server's segment is lost, and brings the session over for the next one.
    assert!(world.answer(download(seen[1], ACK, b"lost")).is_empty());
    assert!(world.works(40_001, seen[1]) && world.works(40_000, seen[0]));
    assert_eq!(
        (counted(&world.hub, Count::Moved), world.hub.sessions()),
        (3, 3)
    );

    world.loses = Box::new(|_| false);
    world.run(5_000);
    assert!(is_on_the_spare(&mut world, 40_000));
    world.connect(40_002);
    assert!(!is_on_the_spare(&mut world, 40_002));
}

#[test]
fn what_the_fast_path_has_counted_between_former_waypoints_stays_the_sessions() {
    let mut world = with(Resiliency::Failover);
    let seen = world.connect(40_000);
    assert!(world.works(40_000, seen) && world.works(40_000, seen));
    world.branch.out.repeated = OffloadUsage {
        volume: Volume::packet(1_000_000),
        last: Some(world.branch.now),
    };
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    let mut sessions = world.branch.shards.iter().flat_map(|it| it.table().iter());
    let (_, session) = sessions.next().unwrap();
    let megabytes = |direction| session.volume(direction).bytes / 1_000_000;
    assert_eq!(
        [Direction::Forward, Direction::Reverse].map(megabytes),
        [1, 1]
    );
}

#[test]
fn they_go_back_after_the_hold_down_if_that_is_wanted() {
    let mut world = with(Resiliency::RevertibleFailover);
    let seen = world.connect(40_000);
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    world.loses = Box::new(|_| false);
    world.run(1_500);
    assert_eq!(statuses(&world.branch)[0], Status::Held);
    assert!(is_on_the_spare(&mut world, 40_000));
    world.run(2_000);
    assert!(!is_on_the_spare(&mut world, 40_000) && world.works(40_000, seen));
}

#[test]
fn a_download_follows_a_move_away_from_a_path_that_works() {
    // The hub is told; and if that gets lost, recovery finds it out.
    for (recovery, is_told) in [(Recovery::Disabled, true), (Recovery::PacketBased, false)] {
        let resiliency = Resiliency::RevertibleFailover;
        let mut world = World::new(Sites {
            recovery,
            resiliency,
            ..Sites::default()
        });
        let seen = world.connect(40_000);
        world.loses = Box::new(|it| !it.is_spare);
        world.run(400);
        assert!(is_on_the_spare(&mut world, 40_000));
        world.loses = Box::new(move |it| !is_told && data(&it.frame).len() > 150);
        world.run(4_000);
        world.loses = Box::new(|_| false);
        world.answer(download(seen, ACK, b"on the former waypoints"));
        only(world.answer(download(seen, ACK, b"on the new ones")));
        assert!(!world.crossed.last().unwrap().is_spare);
    }
}

#[test]
fn without_resiliency_they_wait_for_their_path() {
    let mut world = with(Resiliency::None);
    let seen = world.connect(40_000);
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    assert!(!world.works(40_000, seen));
    world.loses = Box::new(|_| true);
    world.run(400);
    world.ask(upload(40_001, SYN, b""));
    assert_eq!(world.branch.drops(DropReason::PeerDown), 1);
    world.loses = Box::new(|_| false);
    world.run(1_500);
    assert!(world.works(40_000, seen) && !is_on_the_spare(&mut world, 40_000));
}

#[test]
fn a_path_that_loses_too_much_is_left() {
    let sla = Some(Sla {
        max_latency: Duration::from_millis(250),
        max_jitter: Duration::from_millis(100),
        max_loss: 500,
        is_best_effort: true,
    });
    let mut world = World::new(Sites {
        sla,
        ..Sites::default()
    });
    world.connect(40_000);
    let mut count = 0;
    world.loses = Box::new(move |it| {
        let is_probe = key(&it.frame).src.ip.is_ipv4()
            && key(&it.frame).dst.port == 1_280
            && data(&it.frame)[0] == 0x4c;
        count += u32::from(is_probe && it.to_hub && !it.is_spare);
        is_probe && it.to_hub && !it.is_spare && count % 3 == 0
    });
    assert!(!is_on_the_spare(&mut world, 40_000));
    world.run(6_000);
    let state = world.branch.shared.peers.load().paths[0].state;
    assert!(
        state.status == Status::Up && state.quality.unwrap().loss > 500,
        "{state:?}"
    );
    assert!(is_on_the_spare(&mut world, 40_000));
}

#[test]
fn a_key_is_changed_without_a_gap() {
    let mut world = with(Resiliency::Failover);
    let mut port = 40_000;
    for keys in [vec![1, 2], vec![2, 1], vec![2]] {
        world.sites.keys = keys;
        for is_hub in [true, false] {
            if is_hub {
                world.hub.reconfigure(world.sites.hub());
            } else {
                world.branch.reconfigure(world.sites.branch(1));
            }
            world.run(500);
            assert_eq!(statuses(&world.branch), [Status::Up; 3]);
            port += 1;
            world.connect(port);
        }
    }
    assert_eq!((world.branch.sessions(), world.hub.sessions()), (6, 6));
    assert_eq!(
        [&world.branch, &world.hub].map(|it| counted(it, Count::Forged)),
        [0; 2]
    );
}

#[test]
fn sessions_of_an_adjacency_that_the_hub_gives_up_move_and_no_metadata_reaches_the_server() {
    let mut world = with(Resiliency::Failover);
    let seen = world.connect(40_000);
    let mut plan = world.sites.hub();
    std::sync::Arc::make_mut(&mut plan.peers).paths.drain(..2);
    world.hub.reconfigure(plan);
    world.run(500);
    world.answer(download(seen, ACK, b"lost"));
    assert!(world.at_server.is_empty() && world.works(40_000, seen));
}

#[test]
fn sessions_of_an_adjacency_that_came_later_outlive_its_removal() {
    let mut world = with(Resiliency::Failover);
    let keep = |world: &mut World, paths: core::ops::Range<usize>| {
        let plans = [world.sites.branch(1), world.sites.hub()];
        for (bench, mut plan) in [&mut world.branch, &mut world.hub].into_iter().zip(plans) {
            let peers = std::sync::Arc::make_mut(&mut plan.peers);
            peers.paths = peers.paths[paths.clone()].to_vec();
            bench.reconfigure(plan);
        }
        world.run(2_000);
    };
    keep(&mut world, 2..3);
    keep(&mut world, 0..3);
    let seen = world.connect(40_000);
    assert!(!is_on_the_spare(&mut world, 40_000));
    keep(&mut world, 2..3);
    assert!(is_on_the_spare(&mut world, 40_000) && world.works(40_000, seen));
    world.signed();
    assert!(world.works(40_000, seen));
    assert_eq!(world.signed(), [false; 2]);
}

#[test]
fn a_download_follows_the_branch_to_another_public_address() {
    let mut world = with(Resiliency::None);
    let seen = world.connect(40_000);
    // No NAT any more is another address too.
    world.sites.has_nat = false;
    world.loses = Box::new(|it| key(&it.frame).dst.ip.to_string() == super::sites::NAT);
    world.run(500);
    world.answer(download(seen, ACK, b"lost"));
    assert!(world.works(40_000, seen));
}

#[test]
fn a_session_moves_to_a_path_that_has_met_the_peers_new_node_before_its_own() {
    let mut world = with(Resiliency::Failover);
    world.replace_branch("branch", 2);
    world.loses = Box::new(|it| !it.is_spare);
    world.run(50);
    world.loses = Box::new(|_| false);
    world.run(6_000);
    let seen = world.connect(40_000);
    assert!(!is_on_the_spare(&mut world, 40_000));
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    assert!(is_on_the_spare(&mut world, 40_000) && world.works(40_000, seen));
}

#[test]
fn a_connection_that_was_idle_since_it_moved_goes_on_after_a_takeover() {
    let mut world = with(Resiliency::Failover);
    let seen = world.connect(40_000);
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    world.replace_branch("branch", 2);
    world.run(200);
    assert!(world.ask(upload(40_000, ACK, b"lost")).is_empty());
    assert!(world.works(40_000, seen));
}

#[test]
fn moves_wait_for_a_peer_that_does_not_answer_and_are_told_again() {
    let mut world = World::new(Sites {
        recovery: Recovery::Disabled,
        ..Sites::default()
    });
    for port in 1..=6_000 {
        only(world.ask(client().udp(port, 554, b"play")));
    }
    world.loses = Box::new(|it| !it.is_spare || key(&it.frame).dst.port != 1_280);
    while statuses(&world.branch)[0] != Status::Down {
        world.run(10);
    }
    world.run(150);
    let moved = counted(&world.branch, Count::Moved);
    assert!((4_096..5_000).contains(&moved), "{moved}");
    world.loses = Box::new(|it| !it.is_spare);
    // The last one of all does not wait for its turn when it has a packet.
    only(world.ask(client().udp(6_000, 554, b"play")));
    world.run(1_000);
    assert_eq!(counted(&world.hub, Count::Moved), 6_000);
}

#[test]
fn a_move_is_one_change_for_the_other_node_where_nothing_translates() {
    let mut world = World::new(Sites::default());
    let seen = key(&only(world.ask(client().udp(40_000, 53, b"question")))).src;
    only(world.answer(server(&seen.ip.to_string()).udp(53, seen.port, b"answer")));
    world.loses = Box::new(|it| !it.is_spare || !it.to_hub && key(&it.frame).dst.port != PORT);
    world.branch.changes();
    while counted(&world.hub, Count::Moved) == 0 {
        world.run(10);
    }
    assert_eq!(world.branch.changes().len(), 1);
    world.loses = Box::new(|it| !it.is_spare);
    world.crossed.clear();
    world.run(1_000);
    assert!(
        world.crossed.iter().any(|it| !it.to_hub),
        "the hub has not acknowledged it"
    );
    assert_eq!(world.branch.changes(), []);
}

#[test]
fn the_fast_path_is_taken_off_a_failed_path_at_once_and_for_a_while() {
    let mut world = with(Resiliency::None);
    let seen = world.connect(40_000);
    assert!(world.works(40_000, seen) && world.works(40_000, seen));
    let ways = [world.branch.offloaded(), world.hub.offloaded()].map(|offloaded| {
        let ways = offloaded
            .iter()
            .filter_map(|it| Some((it.neighbor.interface, it.waypoint?)));
        ways.collect::<Vec<_>>()
    });
    assert!(ways.iter().all(|it| !it.is_empty()));
    let are_diverted = |world: &World| {
        let both = [&world.branch, &world.hub].into_iter().zip(&ways);
        both.map(|(bench, ways)| ways.iter().all(|it| bench.out.diverted.contains(it)))
            .collect::<Vec<_>>()
    };
    world.loses = Box::new(|it| it.is_spare);
    world.run(400);
    assert_eq!(are_diverted(&world), [false; 2]);
    world.loses = Box::new(|_| true);
    world.run(400);
    assert_eq!(are_diverted(&world), [true; 2]);
    world.run(5_000);
    assert_eq!(are_diverted(&world), [false; 2]);
}

#[test]
fn hellos_are_told_from_all_else_that_peers_say() {
    let mut world = with(Resiliency::Failover);
    world.connect(40_000);
    world.beside.clear();
    let sent = |world: &World| counted(&world.branch, Count::SentHello);
    let before = sent(&world);
    world.restart_hub();
    world.run(2_000);
    let hellos = sent(&world) - before;
    let all = world
        .beside
        .iter()
        .chain(&world.crossed)
        .filter(|it| it.to_hub);
    let (found, others): (Vec<_>, Vec<_>) = all.partition(|it| is_hello(&it.frame));
    assert_eq!(found.len() as u64, hellos);
    assert!(others.iter().any(|it| key(&it.frame).dst.port == PORT));
}
