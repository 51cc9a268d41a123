//! Tests of packet duplication over two paths.

use forwarding::Count;
use svr::Resiliency;
use types::Endpoint;

use super::sites::{HUB_SPARE, Sites};
use super::world::{World, client, counted, data, key, only, server};
use crate::support::{CLIENT, CLIENT_MAC, DMZ_HOST, DMZ_MAC, LAN_VIRTUAL};

#[test]
fn each_datagram_arrives_once_while_either_path_fails_and_comes_back() {
    for hides in [false, true] {
        let (mut world, seen) = call(hides);
        for spare_fails in [false, true, true, false] {
            world.loses = Box::new(move |it| it.is_spare == spare_fails);
            talk(&mut world, seen, 60);
            world.loses = Box::new(|_| false);
            talk(&mut world, seen, 400);
        }
    }
}

#[test]
fn a_session_with_one_path_left_is_plain_and_the_fast_paths_until_there_are_two() {
    let (mut world, seen) = call(false);
    talk(&mut world, seen, 10);
    assert!(world.branch.offloaded().is_empty() && world.hub.offloaded().is_empty());
    world.loses = Box::new(|it| it.is_spare);
    world.run(400);
    world.signed();
    talk(&mut world, seen, 2);
    assert_eq!(world.signed(), [false; 4]);
    assert_eq!(
        [world.branch.offloaded().len(), world.hub.offloaded().len()],
        [2; 2]
    );
    world.loses = Box::new(|_| false);
    world.run(2_000);
    assert_eq!(
        [&world.branch, &world.hub].map(|it| it.out.evicted_flows.len()),
        [2; 2]
    );
}

#[test]
fn copies_go_on_after_a_takeover_and_after_the_hub_has_lost_its_state() {
    let troubles: [fn(&mut World); 3] = [
        |it| drop(it.replace_branch("branch", 2)),
        |it| drop(it.replace_branch("other", 1)),
        World::restart_hub,
    ];
    for trouble in troubles {
        let (mut world, seen) = call(true);
        talk(&mut world, seen, 10);
        trouble(&mut world);
        world.run(300);
        world.loses = Box::new(|it| !it.is_spare);
        talk(&mut world, seen, 10);
    }
}

#[test]
fn a_commit_begins_and_ends_it_for_sessions_that_are_there() {
    let (mut world, seen) = call(false);
    for (resiliency, copies) in [
        (Resiliency::Failover, 0),
        (Resiliency::PacketDuplication, 5),
    ] {
        world.sites.resiliency = resiliency;
        world.branch.reconfigure(world.sites.branch(1));
        world.run(100);
        let before = counted(&world.branch, Count::Eliminated);
        talk(&mut world, seen, 5);
        assert_eq!(counted(&world.branch, Count::Eliminated) - before, copies);
    }
}

#[test]
fn tcp_and_large_datagrams_go_one_way_and_pings_two() {
    let (mut world, _) = call(false);
    let seen = world.connect(40_000);
    assert!(world.works(40_000, seen));
    for length in [1_000, 1_400] {
        let said = vec![7; length];
        assert_eq!(
            data(&only(world.ask(client().udp(5_000, 5_060, &said)))),
            said
        );
    }
    let counts = [Count::Duplicated, Count::TooBigToDuplicate];
    assert_eq!(counts.map(|it| counted(&world.branch, it)), [1, 1]);
    for _ in 0..2 {
        only(world.ask(client().echo(true, 9, b"ping")));
        only(world.answer(server(CLIENT).echo(false, 9, b"ping")));
        world.loses = Box::new(|it| !it.is_spare);
    }
}

#[test]
fn of_two_that_have_waited_for_the_servers_address_one_goes_on() {
    let (mut world, _) = call(false);
    world.hub.shared.neighbors.store(std::sync::Arc::default());
    world.hub.begin();
    assert!(world.ask(client().udp(5_000, 5_060, b"hello?")).is_empty());
    world.hub.know(&[(3, DMZ_HOST, DMZ_MAC)]);
    world.run(10);
    assert_eq!(world.at_server.len(), 1);
}

#[test]
fn the_copy_does_not_wait_for_the_first_paths_neighbour() {
    let (mut world, seen) = call(false);
    world
        .branch
        .shared
        .neighbors
        .store(std::sync::Arc::default());
    world
        .branch
        .know(&[(1, CLIENT, CLIENT_MAC), (3, HUB_SPARE, LAN_VIRTUAL)]);
    world.branch.begin();
    talk(&mut world, seen, 60);
}

#[test]
fn one_that_is_repeated_after_a_silence_is_not_delivered_again() {
    let (mut world, seen) = call(false);
    talk(&mut world, seen, 1);
    let (overheard, before) = (
        world.crossed.pop().unwrap(),
        counted(&world.hub, Count::Eliminated),
    );
    world.run(2_500);
    world.inject(overheard).unwrap();
    assert_eq!(counted(&world.hub, Count::Eliminated), before + 1);
}

/// A session whose peer has answered; gives the client as the server sees it.
fn call(hides: bool) -> (World, Endpoint) {
    let mut world = World::new(Sites {
        resiliency: Resiliency::PacketDuplication,
        hides,
        ..Sites::default()
    });
    let seen = key(&only(world.ask(client().udp(5_000, 5_060, b"ring")))).src;
    only(world.answer(server(&seen.ip.to_string()).udp(5_060, seen.port, b"yes?")));
    (world, seen)
}

/// Both say the same every ten milliseconds, and are heard once each time.
#[track_caller]
fn talk(world: &mut World, seen: Endpoint, times: usize) {
    for _ in 0..times {
        let down = server(&seen.ip.to_string()).udp(5_060, seen.port, b"down");
        assert_eq!(data(&only(world.answer(down))), b"down");
        assert_eq!(
            data(&only(world.ask(client().udp(5_000, 5_060, b"up")))),
            b"up"
        );
        world.run(10);
    }
}
