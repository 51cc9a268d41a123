//! Tests of packet duplication over two paths.

use forwarding::PathCounter;
use svr::PathFailoverMode;
use types::Endpoint;

use super::sites::{HUB_SPARE_PATH_IP, SiteSettings};
use super::world::{
    TestNetwork, client_to_server, flow_key_of, from_server_to, path_counter, payload_of,
    single_frame,
};
use crate::support::{CLIENT, CLIENT_MAC, DMZ_HOST, DMZ_MAC, LAN_VIRTUAL_MAC};

#[test]
fn duplicated_datagrams_arrive_once_while_either_path_fails_and_recovers() {
    for hub_source_nat in [false, true] {
        let (mut world, seen) = open_duplicated_session(hub_source_nat);
        for spare_fails in [false, true, true, false] {
            world.drop_filter = Box::new(move |it| it.is_on_spare_path == spare_fails);
            exchange_datagrams(&mut world, seen, 60);
            world.drop_filter = Box::new(|_| false);
            exchange_datagrams(&mut world, seen, 400);
        }
    }
}

#[test]
fn duplicated_session_is_offloaded_only_while_a_single_path_is_up() {
    let (mut world, seen) = open_duplicated_session(false);
    exchange_datagrams(&mut world, seen, 10);
    assert!(
        world.branch.take_offloaded_flows().is_empty()
            && world.hub.take_offloaded_flows().is_empty()
    );
    world.drop_filter = Box::new(|it| it.is_on_spare_path);
    world.run_for_ms(400);
    world.take_which_frames_had_metadata();
    exchange_datagrams(&mut world, seen, 2);
    assert_eq!(world.take_which_frames_had_metadata(), [false; 4]);
    assert_eq!(
        [
            world.branch.take_offloaded_flows().len(),
            world.hub.take_offloaded_flows().len()
        ],
        [2; 2]
    );
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(2_000);
    assert_eq!(
        [&world.branch, &world.hub].map(|it| it.outbox.evicted_flows.len()),
        [2; 2]
    );
}

#[test]
fn duplication_continues_after_a_takeover_or_hub_restart() {
    let faults: [fn(&mut TestNetwork); 3] = [
        |it| drop(it.replace_branch("branch", 2)),
        |it| drop(it.replace_branch("other", 1)),
        TestNetwork::restart_hub,
    ];
    for fault in faults {
        let (mut world, seen) = open_duplicated_session(true);
        exchange_datagrams(&mut world, seen, 10);
        fault(&mut world);
        world.run_for_ms(300);
        world.drop_filter = Box::new(|it| !it.is_on_spare_path);
        exchange_datagrams(&mut world, seen, 10);
    }
}

#[test]
fn commit_enables_and_disables_duplication_for_existing_sessions() {
    let (mut world, seen) = open_duplicated_session(false);
    for (resiliency, copies) in [
        (PathFailoverMode::Failover, 0),
        (PathFailoverMode::PacketDuplication, 5),
    ] {
        world.sites.resiliency = resiliency;
        world.branch.reconfigure(world.sites.branch_plan(1));
        world.run_for_ms(100);
        let before = path_counter(&world.branch, PathCounter::DuplicateEliminated);
        exchange_datagrams(&mut world, seen, 5);
        assert_eq!(
            path_counter(&world.branch, PathCounter::DuplicateEliminated) - before,
            copies
        );
    }
}

#[test]
fn pings_are_duplicated_but_tcp_and_large_datagrams_are_not() {
    let (mut world, _) = open_duplicated_session(false);
    let seen = world.connect(40_000);
    assert!(world.connection_works(40_000, seen));
    for length in [1_000, 1_400] {
        let text = vec![7; length];
        assert_eq!(
            payload_of(&single_frame(
                world.send_from_client(client_to_server().udp(5_000, 5_060, &text))
            )),
            text
        );
    }
    let counts = [PathCounter::Duplicated, PathCounter::TooBigToDuplicate];
    assert_eq!(counts.map(|it| path_counter(&world.branch, it)), [1, 1]);
    for _ in 0..2 {
        single_frame(world.send_from_client(client_to_server().echo(true, 9, b"ping")));
        single_frame(world.send_from_server(from_server_to(CLIENT).echo(false, 9, b"ping")));
        world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    }
}

#[test]
fn duplicates_queued_for_neighbor_resolution_are_delivered_once() {
    let (mut world, _) = open_duplicated_session(false);
    world.hub.shared.neighbors.store(std::sync::Arc::default());
    world.hub.start_batch();
    assert!(
        world
            .send_from_client(client_to_server().udp(5_000, 5_060, b"hello?"))
            .is_empty()
    );
    world.hub.set_neighbors(&[(3, DMZ_HOST, DMZ_MAC)]);
    world.run_for_ms(10);
    assert_eq!(world.received_by_server.len(), 1);
}

#[test]
fn duplicate_is_sent_while_the_primary_paths_neighbor_is_unresolved() {
    let (mut world, seen) = open_duplicated_session(false);
    world
        .branch
        .shared
        .neighbors
        .store(std::sync::Arc::default());
    world.branch.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (3, HUB_SPARE_PATH_IP, LAN_VIRTUAL_MAC),
    ]);
    world.branch.start_batch();
    exchange_datagrams(&mut world, seen, 60);
}

#[test]
fn datagram_replayed_after_an_idle_period_is_not_delivered_again() {
    let (mut world, seen) = open_duplicated_session(false);
    exchange_datagrams(&mut world, seen, 1);
    let (captured, before) = (
        world.svr_session_frames.pop().unwrap(),
        path_counter(&world.hub, PathCounter::DuplicateEliminated),
    );
    world.run_for_ms(2_500);
    world.inject_frame(captured).unwrap();
    assert_eq!(
        path_counter(&world.hub, PathCounter::DuplicateEliminated),
        before + 1
    );
}

/// Opens a duplicated UDP session with one packet in each direction. Also returns the client's endpoint as the server
/// sees it.
fn open_duplicated_session(hub_applies_source_nat: bool) -> (TestNetwork, Endpoint) {
    let mut world = TestNetwork::new(SiteSettings {
        resiliency: PathFailoverMode::PacketDuplication,
        hub_applies_source_nat,
        ..SiteSettings::default()
    });
    let seen = flow_key_of(&single_frame(
        world.send_from_client(client_to_server().udp(5_000, 5_060, b"ring")),
    ))
    .src;
    single_frame(
        world.send_from_server(from_server_to(&seen.ip.to_string()).udp(5_060, seen.port, b"yes?")),
    );
    (world, seen)
}

/// Sends the same datagram in each direction every 10 ms, `times` times, and asserts that each arrives exactly once.
#[track_caller]
fn exchange_datagrams(world: &mut TestNetwork, seen: Endpoint, times: usize) {
    for _ in 0..times {
        let down = from_server_to(&seen.ip.to_string()).udp(5_060, seen.port, b"down");
        assert_eq!(
            payload_of(&single_frame(world.send_from_server(down))),
            b"down"
        );
        assert_eq!(
            payload_of(&single_frame(
                world.send_from_client(client_to_server().udp(5_000, 5_060, b"up"))
            )),
            b"up"
        );
        world.run_for_ms(10);
    }
}
