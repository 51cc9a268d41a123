//! Tests of SVR paths that fail, degrade and recover.

use std::time::Duration;

use forwarding::PathCounter;
use forwarding::stats::sessions::Modification;
use session::table::OffloadUsage;
use svr::{LostSessionDetection, PathFailoverMode, Sla, Status};
use types::{Direction, DropReason, TrafficCounts};
use wire::svr::{PORT, is_peer_bfd_hello};

use super::sites::SiteSettings;
use super::world::{
    ACK, SYN, TestNetwork, client_segment, client_to_server, flow_key_of, from_server_to,
    path_counter, path_statuses, payload_of, server_segment, single_frame, uses_spare_path,
};
use crate::support::CLIENT;

fn network_with_resiliency(resiliency: PathFailoverMode) -> TestNetwork {
    TestNetwork::new(SiteSettings {
        resiliency,
        ..SiteSettings::default()
    })
}

#[test]
fn sessions_fail_over_from_a_dead_path_and_do_not_revert() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    let seen = [world.connect(40_000), world.connect(40_001)];
    single_frame(world.send_from_client(client_to_server().udp(5_000, 554, b"play")));
    single_frame(world.send_from_server(from_server_to(CLIENT).udp(554, 5_000, b"video")));
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    assert_eq!(
        path_statuses(&world.branch),
        [Status::Down, Status::Down, Status::Up]
    );
    assert_eq!(path_counter(&world.branch, PathCounter::SessionMoved), 3);
    let moves = world.branch.counters.iter().map(|it| {
        it.session_stats
            .modified_session_count(Modification::PathMove)
    });
    assert_eq!(moves.sum::<u64>(), 3);
    let [sent, received, missed, flaps] = [
        PathCounter::SentHello,
        PathCounter::ReceivedHello,
        PathCounter::MissedHello,
        PathCounter::Flap,
    ]
    .map(|it| path_counter(&world.branch, it));
    assert!(
        sent > received && received > 0 && (missed, flaps) == (6, 2),
        "{sent} {received} {missed} {flaps}"
    );
    let paths = &world.branch.shared.svr_peers.load().paths.clone();
    assert!(
        paths
            .iter()
            .all(|it| it.counters.one_way_latency_histogram.get().count() > 0)
    );

    single_frame(world.send_from_server(from_server_to(CLIENT).udp(554, 5_000, b"video")));
    assert!(uses_spare_path(&mut world, 40_000));
    // The server's segment is lost, but triggers the move, so that the next one arrives.
    assert!(
        world
            .send_from_server(server_segment(seen[1], ACK, b"lost"))
            .is_empty()
    );
    assert!(world.connection_works(40_001, seen[1]) && world.connection_works(40_000, seen[0]));
    assert_eq!(
        (
            path_counter(&world.hub, PathCounter::SessionMoved),
            world.hub.session_count()
        ),
        (3, 3)
    );

    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(5_000);
    assert!(uses_spare_path(&mut world, 40_000));
    world.connect(40_002);
    assert!(!uses_spare_path(&mut world, 40_002));
}

#[test]
fn fast_path_counters_are_kept_when_a_session_changes_path() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    let seen = world.connect(40_000);
    assert!(world.connection_works(40_000, seen) && world.connection_works(40_000, seen));
    world.branch.outbox.fast_path_traffic = OffloadUsage {
        volume: TrafficCounts::single_packet(1_000_000),
        last_packet_at: Some(world.branch.now),
    };
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    let mut sessions = world.branch.shards.iter().flat_map(|it| it.table().iter());
    let (_, session) = sessions.next().unwrap();
    let megabytes = |direction| session.traffic_counts(direction).bytes / 1_000_000;
    assert_eq!(
        [Direction::Forward, Direction::Reverse].map(megabytes),
        [1, 1]
    );
}

#[test]
fn revertible_failover_moves_sessions_back_after_the_hold_down() {
    let mut world = network_with_resiliency(PathFailoverMode::RevertibleFailover);
    let seen = world.connect(40_000);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(1_500);
    assert_eq!(path_statuses(&world.branch)[0], Status::HoldDown);
    assert!(uses_spare_path(&mut world, 40_000));
    world.run_for_ms(2_000);
    assert!(!uses_spare_path(&mut world, 40_000) && world.connection_works(40_000, seen));
}

#[test]
fn server_traffic_follows_a_session_that_moves_off_a_working_path() {
    // The branch notifies the hub of the move. If that message is lost, session recovery detects the move.
    for (lost_session_detection, is_notified) in [
        (LostSessionDetection::Disabled, true),
        (LostSessionDetection::PacketBased, false),
    ] {
        let resiliency = PathFailoverMode::RevertibleFailover;
        let mut world = TestNetwork::new(SiteSettings {
            lost_session_detection,
            resiliency,
            ..SiteSettings::default()
        });
        let seen = world.connect(40_000);
        world.drop_filter = Box::new(|it| !it.is_on_spare_path);
        world.run_for_ms(400);
        assert!(uses_spare_path(&mut world, 40_000));
        world.drop_filter = Box::new(move |it| !is_notified && payload_of(&it.frame).len() > 150);
        world.run_for_ms(4_000);
        world.drop_filter = Box::new(|_| false);
        world.send_from_server(server_segment(seen, ACK, b"on the former waypoints"));
        single_frame(world.send_from_server(server_segment(seen, ACK, b"on the new ones")));
        assert!(!world.svr_session_frames.last().unwrap().is_on_spare_path);
    }
}

#[test]
fn without_resiliency_sessions_stay_on_a_failed_path_until_it_recovers() {
    let mut world = network_with_resiliency(PathFailoverMode::None);
    let seen = world.connect(40_000);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    assert!(!world.connection_works(40_000, seen));
    world.drop_filter = Box::new(|_| true);
    world.run_for_ms(400);
    world.send_from_client(client_segment(40_001, SYN, b""));
    assert_eq!(world.branch.drop_count(DropReason::PeerDown), 1);
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(1_500);
    assert!(world.connection_works(40_000, seen) && !uses_spare_path(&mut world, 40_000));
}

#[test]
fn session_leaves_a_path_whose_loss_exceeds_the_sla() {
    let sla = Some(Sla {
        max_latency: Duration::from_millis(250),
        max_jitter: Duration::from_millis(100),
        max_loss_basis_points: 500,
        allows_noncompliant_fallback: true,
    });
    let mut world = TestNetwork::new(SiteSettings {
        sla,
        ..SiteSettings::default()
    });
    world.connect(40_000);
    let mut count = 0;
    world.drop_filter = Box::new(move |it| {
        let is_probe = flow_key_of(&it.frame).src.ip.is_ipv4()
            && flow_key_of(&it.frame).dst.port == 1_280
            && payload_of(&it.frame)[0] == 0x4c;
        count += u32::from(is_probe && it.to_hub && !it.is_on_spare_path);
        is_probe && it.to_hub && !it.is_on_spare_path && count % 3 == 0
    });
    assert!(!uses_spare_path(&mut world, 40_000));
    world.run_for_ms(6_000);
    let state = world.branch.shared.svr_peers.load().paths[0].state;
    assert!(
        state.status == Status::Up && state.quality.unwrap().loss_basis_points > 500,
        "{state:?}"
    );
    assert!(uses_spare_path(&mut world, 40_000));
}

#[test]
fn key_rotation_causes_no_outage() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    let mut port = 40_000;
    for keys in [vec![1, 2], vec![2, 1], vec![2]] {
        world.sites.metadata_key_ids = keys;
        for is_hub in [true, false] {
            if is_hub {
                world.hub.reconfigure(world.sites.hub_plan());
            } else {
                world.branch.reconfigure(world.sites.branch_plan(1));
            }
            world.run_for_ms(500);
            assert_eq!(path_statuses(&world.branch), [Status::Up; 3]);
            port += 1;
            world.connect(port);
        }
    }
    assert_eq!(
        (world.branch.session_count(), world.hub.session_count()),
        (6, 6)
    );
    assert_eq!(
        [&world.branch, &world.hub].map(|it| path_counter(it, PathCounter::Forged)),
        [0; 2]
    );
}

#[test]
fn removing_a_hub_adjacency_moves_sessions_without_leaking_metadata() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    let seen = world.connect(40_000);
    let mut plan = world.sites.hub_plan();
    std::sync::Arc::make_mut(&mut plan.svr_peers)
        .paths
        .drain(..2);
    world.hub.reconfigure(plan);
    world.run_for_ms(500);
    world.send_from_server(server_segment(seen, ACK, b"lost"));
    assert!(world.received_by_server.is_empty() && world.connection_works(40_000, seen));
}

#[test]
fn sessions_survive_removal_of_an_adjacency_added_at_runtime() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    let keep = |world: &mut TestNetwork, paths: core::ops::Range<usize>| {
        let plans = [world.sites.branch_plan(1), world.sites.hub_plan()];
        for (bench, mut plan) in [&mut world.branch, &mut world.hub].into_iter().zip(plans) {
            let peers = std::sync::Arc::make_mut(&mut plan.svr_peers);
            peers.paths = peers.paths[paths.clone()].to_vec();
            bench.reconfigure(plan);
        }
        world.run_for_ms(2_000);
    };
    keep(&mut world, 2..3);
    keep(&mut world, 0..3);
    let seen = world.connect(40_000);
    assert!(!uses_spare_path(&mut world, 40_000));
    keep(&mut world, 2..3);
    assert!(uses_spare_path(&mut world, 40_000) && world.connection_works(40_000, seen));
    world.take_which_frames_had_metadata();
    assert!(world.connection_works(40_000, seen));
    assert_eq!(world.take_which_frames_had_metadata(), [false; 2]);
}

#[test]
fn session_survives_a_change_of_the_branchs_public_address() {
    let mut world = network_with_resiliency(PathFailoverMode::None);
    let seen = world.connect(40_000);
    // Removing the NAT also changes the branch's public address.
    world.sites.first_path_has_nat = false;
    world.drop_filter =
        Box::new(|it| flow_key_of(&it.frame).dst.ip.to_string() == super::sites::NAT_PUBLIC_IP);
    world.run_for_ms(500);
    world.send_from_server(server_segment(seen, ACK, b"lost"));
    assert!(world.connection_works(40_000, seen));
}

#[test]
fn session_moves_between_paths_that_detected_the_peers_takeover_at_different_times() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    world.replace_branch("branch", 2);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(50);
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(6_000);
    let seen = world.connect(40_000);
    assert!(!uses_spare_path(&mut world, 40_000));
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    assert!(uses_spare_path(&mut world, 40_000) && world.connection_works(40_000, seen));
}

#[test]
fn connection_idle_since_a_path_move_survives_a_takeover() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    let seen = world.connect(40_000);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    world.replace_branch("branch", 2);
    world.run_for_ms(200);
    assert!(
        world
            .send_from_client(client_segment(40_000, ACK, b"lost"))
            .is_empty()
    );
    assert!(world.connection_works(40_000, seen));
}

#[test]
fn unacknowledged_path_moves_are_throttled_and_retransmitted() {
    let mut world = TestNetwork::new(SiteSettings {
        lost_session_detection: LostSessionDetection::Disabled,
        ..SiteSettings::default()
    });
    for port in 1..=6_000 {
        single_frame(world.send_from_client(client_to_server().udp(port, 554, b"play")));
    }
    world.drop_filter =
        Box::new(|it| !it.is_on_spare_path || flow_key_of(&it.frame).dst.port != 1_280);
    while path_statuses(&world.branch)[0] != Status::Down {
        world.run_for_ms(10);
    }
    world.run_for_ms(150);
    let moved = path_counter(&world.branch, PathCounter::SessionMoved);
    assert!((4_096..5_000).contains(&moved), "{moved}");
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    // A packet moves the last session at once, ahead of the throttled ones.
    single_frame(world.send_from_client(client_to_server().udp(6_000, 554, b"play")));
    world.run_for_ms(1_000);
    assert_eq!(path_counter(&world.hub, PathCounter::SessionMoved), 6_000);
}

#[test]
fn move_to_a_path_without_nat_replicates_a_single_change() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let seen = flow_key_of(&single_frame(
        world.send_from_client(client_to_server().udp(40_000, 53, b"question")),
    ))
    .src;
    single_frame(
        world.send_from_server(from_server_to(&seen.ip.to_string()).udp(53, seen.port, b"answer")),
    );
    world.drop_filter = Box::new(|it| {
        !it.is_on_spare_path || !it.to_hub && flow_key_of(&it.frame).dst.port != PORT
    });
    world.branch.take_session_changes();
    while path_counter(&world.hub, PathCounter::SessionMoved) == 0 {
        world.run_for_ms(10);
    }
    assert_eq!(world.branch.take_session_changes().len(), 1);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.svr_session_frames.clear();
    world.run_for_ms(1_000);
    assert!(
        world.svr_session_frames.iter().any(|it| !it.to_hub),
        "the hub has not acknowledged it"
    );
    assert_eq!(world.branch.take_session_changes(), []);
}

#[test]
fn flows_on_a_failed_path_are_temporarily_diverted_from_the_fast_path() {
    let mut world = network_with_resiliency(PathFailoverMode::None);
    let seen = world.connect(40_000);
    assert!(world.connection_works(40_000, seen) && world.connection_works(40_000, seen));
    let waypoints = [
        world.branch.take_offloaded_flows(),
        world.hub.take_offloaded_flows(),
    ]
    .map(|offloaded| {
        let waypoints = offloaded
            .iter()
            .filter_map(|it| Some((it.neighbor.interface, it.svr_peer_address?)));
        waypoints.collect::<Vec<_>>()
    });
    assert!(waypoints.iter().all(|it| !it.is_empty()));
    let are_diverted = |world: &TestNetwork| {
        let both = [&world.branch, &world.hub].into_iter().zip(&waypoints);
        both.map(|(bench, waypoints)| {
            waypoints
                .iter()
                .all(|it| bench.outbox.paths_bypassing_fast_path.contains(it))
        })
        .collect::<Vec<_>>()
    };
    world.drop_filter = Box::new(|it| it.is_on_spare_path);
    world.run_for_ms(400);
    assert_eq!(are_diverted(&world), [false; 2]);
    world.drop_filter = Box::new(|_| true);
    world.run_for_ms(400);
    assert_eq!(are_diverted(&world), [true; 2]);
    world.run_for_ms(5_000);
    assert_eq!(are_diverted(&world), [false; 2]);
}

#[test]
fn is_hello_distinguishes_hellos_from_other_peer_messages() {
    let mut world = network_with_resiliency(PathFailoverMode::Failover);
    world.connect(40_000);
    world.control_frames.clear();
    let sent = |world: &TestNetwork| path_counter(&world.branch, PathCounter::SentHello);
    let before = sent(&world);
    world.restart_hub();
    world.run_for_ms(2_000);
    let hellos = sent(&world) - before;
    let all = world
        .control_frames
        .iter()
        .chain(&world.svr_session_frames)
        .filter(|it| it.to_hub);
    let (found, others): (Vec<_>, Vec<_>) = all.partition(|it| is_peer_bfd_hello(&it.frame));
    assert_eq!(found.len() as u64, hellos);
    assert!(
        others
            .iter()
            .any(|it| flow_key_of(&it.frame).dst.port == PORT)
    );
}
