//! Tests in which one SVR router loses its sessions and recovers them from its peer.

use std::time::Duration;

use forwarding::PathCounter;
use svr::{LostSessionDetection, Status};
use types::{DropReason, Endpoint};
use wire::Payload;

use super::sites::SiteSettings;
use super::world::{
    ACK, TestNetwork, client_segment, flow_key_of, parse_ip_packet, path_counter, path_statuses,
    payload_of, server_segment, single_frame,
};

const DETECT_LOSS_BY_INACTIVITY: LostSessionDetection =
    LostSessionDetection::InactivityBased(Duration::from_secs(1));

fn network_with_connections(
    lost_session_detection: LostSessionDetection,
    count: u16,
) -> (TestNetwork, Vec<(u16, Endpoint)>) {
    let mut world = TestNetwork::new(SiteSettings {
        lost_session_detection,
        hub_applies_source_nat: true,
        ..SiteSettings::default()
    });
    let all = (40_000..40_000 + count)
        .map(|port| (port, world.connect(port)))
        .collect();
    world.take_which_frames_had_metadata();
    (world, all)
}

#[test]
fn restarted_hub_recovers_all_sessions_without_data_traffic() {
    for recovery in [LostSessionDetection::PacketBased, DETECT_LOSS_BY_INACTIVITY] {
        let (mut world, all) = network_with_connections(recovery, 300);
        world.restart_hub();
        // The hub cannot reach a branch behind NAT until the branch sends a hello.
        world.run_for_ms(150);
        assert_eq!(
            (
                world.hub.session_count(),
                path_counter(&world.branch, PathCounter::SessionRecovered)
            ),
            (300, 300)
        );
        assert!(
            all.iter()
                .all(|(port, seen)| world.connection_works(*port, *seen))
        );
    }
}

#[test]
fn sessions_stay_lost_when_recovery_is_disabled() {
    let (mut world, all) = network_with_connections(LostSessionDetection::Disabled, 3);
    world.restart_hub();
    world.run_for_ms(3_000);
    assert!(
        all.iter()
            .all(|(port, seen)| !world.connection_works(*port, *seen))
    );
    assert_eq!(
        (
            world.hub.session_count(),
            world.hub.drop_count(DropReason::UnknownWaypoint)
        ),
        (0, 3)
    );
}

#[test]
fn lost_session_recovery_metadata_is_retransmitted() {
    let (mut world, _) = network_with_connections(LostSessionDetection::PacketBased, 20);
    let mut left = 30;
    world.drop_filter = Box::new(move |it| {
        let is_context = it.to_hub && payload_of(&it.frame).len() > 200;
        left -= i32::from(is_context);
        is_context && left >= 0
    });
    world.restart_hub();
    world.run_for_ms(1_500);
    assert_eq!(
        (
            world.hub.session_count(),
            path_counter(&world.branch, PathCounter::SessionLost)
        ),
        (20, 0)
    );
}

#[test]
fn packet_based_recovery_loses_one_packet_and_takes_one_round_trip() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 1);
    world.clear_hub_sessions();
    assert!(
        world
            .send_from_client(client_segment(40_000, ACK, b"lost"))
            .is_empty()
    );
    // Segments that the routers generate carry the sequence numbers that a firewall on the path expects.
    let numbers =
        world
            .svr_session_frames
            .iter()
            .map(|it| match parse_ip_packet(&it.frame).payload {
                Payload::Tcp { seq, ack, .. } => (it.to_hub, seq, ack),
                _ => panic!(),
            });
    let (up, down) = ((true, 100, 900), (false, 900, 100));
    assert_eq!(numbers.collect::<Vec<_>>(), [up, down, up, down]);
    assert!(world.connection_works(all[0].0, all[0].1));
    assert_eq!(
        world.take_which_frames_had_metadata(),
        [false, true, true, true, false, false]
    );
    assert_eq!(
        [
            PathCounter::ReceivedEnableMetadata,
            PathCounter::SessionRecovered
        ]
        .map(|it| path_counter(&world.branch, it)),
        [1, 1]
    );
    assert_eq!(
        [PathCounter::SentEnableMetadata, PathCounter::SessionRebuilt]
            .map(|it| path_counter(&world.hub, it)),
        [1, 1]
    );
}

#[test]
fn inactivity_based_recovery_starts_only_with_a_health_check() {
    let (mut world, all) = network_with_connections(DETECT_LOSS_BY_INACTIVITY, 1);
    world.clear_hub_sessions();
    let mut lost = 0;
    while world
        .send_from_client(client_segment(40_000, ACK, &[1; 1_460]))
        .is_empty()
    {
        assert!(
            lost < 13 && (lost > 9 || world.svr_session_frames.iter().all(|it| it.to_hub)),
            "{lost}"
        );
        lost += 1;
        world.run_for_ms(100);
    }
    assert!(
        lost >= 10 && world.connection_works(all[0].0, all[0].1),
        "{lost}"
    );
    let counts = [
        PathCounter::SessionSuspect,
        PathCounter::SessionProbed,
        PathCounter::SessionRecovered,
    ];
    assert_eq!(counts.map(|it| path_counter(&world.branch, it)), [1; 3]);
}

#[test]
fn health_checks_come_from_the_sending_side_and_do_not_disrupt_a_live_session() {
    let (mut world, all) = network_with_connections(DETECT_LOSS_BY_INACTIVITY, 1);
    for _ in 0..30 {
        assert_eq!(
            payload_of(&single_frame(
                world.send_from_server(server_segment(all[0].1, ACK, b"down"))
            )),
            b"down"
        );
        world.run_for_ms(100);
    }
    assert_eq!(
        [&world.hub, &world.branch].map(|it| path_counter(it, PathCounter::SessionProbed)),
        [2, 0]
    );
    assert_eq!(
        world
            .take_which_frames_had_metadata()
            .iter()
            .filter(|it| **it)
            .count(),
        4
    );
    assert_eq!(
        path_counter(&world.hub, PathCounter::ReceivedEnableMetadata),
        0
    );
}

#[test]
fn fast_path_traffic_resets_the_inactivity_timer() {
    let (mut world, all) = network_with_connections(DETECT_LOSS_BY_INACTIVITY, 1);
    assert!(world.connection_works(all[0].0, all[0].1));
    for _ in 0..30 {
        world.branch.outbox.fast_path_traffic.last_packet_at = Some(world.branch.now);
        world.run_for_ms(100);
    }
    assert_eq!(
        [&world.branch, &world.hub].map(|it| path_counter(it, PathCounter::SessionSuspect)),
        [0, 1]
    );
}

#[test]
fn session_counts_as_lost_until_the_peer_acknowledges_its_resent_metadata() {
    let (mut world, _) = network_with_connections(LostSessionDetection::PacketBased, 1);
    world.clear_hub_sessions();
    world.drop_filter = Box::new(|it| it.to_hub && payload_of(&it.frame).len() > 200);
    world.send_from_client(client_segment(40_000, ACK, b"lost"));
    world.run_for_ms(3_000);
    assert_eq!(
        [PathCounter::SessionRecovered, PathCounter::SessionLost]
            .map(|it| path_counter(&world.branch, it)),
        [0, 1]
    );
    world.drop_filter = Box::new(|_| false);
    assert_eq!(
        payload_of(&single_frame(
            world.send_from_client(client_segment(40_000, ACK, b"again"))
        )),
        b"again"
    );
    assert_eq!(
        path_counter(&world.branch, PathCounter::SessionRecovered),
        1
    );
}

#[test]
fn takeover_within_a_cluster_needs_no_session_metadata() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 50);
    world.replace_branch("branch", 2);
    assert!(
        world.branch.take_offloaded_flows().len() >= 100,
        "the standby is hot"
    );
    for _ in 0..5 {
        assert!(
            all.iter()
                .all(|(port, seen)| world.connection_works(*port, *seen))
        );
        world.run_for_ms(200);
        assert_eq!(path_statuses(&world.hub), [Status::Up; 3]);
    }
    assert!(
        world
            .svr_session_frames
            .iter()
            .all(|it| !it.is_on_spare_path)
    );
    assert_eq!(world.take_which_frames_had_metadata(), [false; 500]);
    assert_eq!(path_counter(&world.hub, PathCounter::PeerRestart), 0);
    assert_eq!(
        path_counter(&world.branch, PathCounter::SessionRecovered),
        0
    );
    // The new node's waypoint ports do not collide with those of inherited sessions.
    let seen = world.connect(41_000);
    assert_eq!(
        flow_key_of(&world.svr_session_frames[0].frame).src.port % 4,
        1,
        "translated from a multiple of 4"
    );
    assert!(world.connection_works(41_000, seen));
}

#[test]
fn node_that_takes_over_without_sessions_recovers_them_from_the_hub() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 50);
    let _never_replicated = world.branch.take_session_changes();
    world.replace_branch("branch", 2);
    world.run_for_ms(100);
    assert_eq!(path_counter(&world.branch, PathCounter::SessionRebuilt), 50);
    assert!(
        all.iter()
            .all(|(port, seen)| world.connection_works(*port, *seen))
    );
}

#[test]
fn hub_restart_during_a_branch_takeover_recovers_each_session_once() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 50);
    world.drop_filter = Box::new(|_| true);
    world.replace_branch("branch", 2);
    world.run_for_ms(100);
    world.restart_hub();
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(1_100);
    assert_eq!(path_counter(&world.hub, PathCounter::SessionRebuilt), 50);
    assert!(
        all.iter()
            .all(|(port, seen)| world.connection_works(*port, *seen))
    );
    world.run_for_ms(5_000);
    assert_eq!(
        path_counter(&world.branch, PathCounter::SessionRecovered),
        50
    );
}

#[test]
fn hole_punching_lets_a_restarted_hub_reach_a_branch_behind_nat_at_once() {
    // The longer outages take BFD down, after which it sends only one packet per second.
    for away in [120, 170, 450, 2_200, 50_000] {
        let (mut world, _) = network_with_connections(LostSessionDetection::PacketBased, 1);
        world.drop_filter = Box::new(|it| !it.is_on_spare_path);
        world.sites.resiliency = svr::PathFailoverMode::None;
        world.branch.reconfigure(world.sites.branch_plan(1));
        world.run_for_ms(away);
        world.restart_hub();
        world.drop_filter = Box::new(|_| false);
        world.run_for_ms(50);
        assert_eq!(world.hub.session_count(), 1, "{away}");
    }
}

#[test]
fn only_a_router_behind_nat_hole_punches_and_for_a_limited_time() {
    let hellos = |world: &mut TestNetwork, ms| {
        let before = path_counter(&world.branch, PathCounter::SentHello);
        world.run_for_ms(ms);
        path_counter(&world.branch, PathCounter::SentHello) - before
    };
    for first_path_has_nat in [true, false] {
        let mut world = TestNetwork::new(SiteSettings {
            first_path_has_nat,
            ..SiteSettings::default()
        });
        assert!(hellos(&mut world, 1_000) <= 3 * 14);
        world.drop_filter = Box::new(|_| true);
        world.run_for_ms(1_000);
        assert_eq!(hellos(&mut world, 1_000) >= 50, first_path_has_nat);
        world.run_for_ms(60_000);
        assert!(hellos(&mut world, 1_000) <= 3 * 2);
    }
}

#[test]
fn replacement_branch_router_recovers_sessions_from_the_hub() {
    for recovery in [LostSessionDetection::PacketBased, DETECT_LOSS_BY_INACTIVITY] {
        let (mut world, all) = network_with_connections(recovery, 50);
        world.replace_branch("second", 1);
        world.run_for_ms(100);
        assert_eq!(path_counter(&world.branch, PathCounter::SessionRebuilt), 50);
        assert!(
            all.iter()
                .all(|(port, seen)| world.connection_works(*port, *seen))
        );
    }
}

#[test]
fn midstream_packet_recovers_a_connection_known_to_the_hub_and_resets_others() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 1);
    world.replace_branch("second", 1);
    world.branch.take_sent_frames();
    assert_eq!(
        flow_key_of(&single_frame(
            world.send_from_client(client_segment(40_000, ACK, b"first"))
        ))
        .src,
        all[0].1
    );
    world.run_for_ms(1_500);
    assert!(world.connection_works(all[0].0, all[0].1));
    assert_eq!(
        (world.branch.session_count(), world.hub.session_count()),
        (1, 1)
    );

    assert!(
        world
            .send_from_client(client_segment(41_000, ACK, b"never begun"))
            .is_empty()
    );
    let reset =
        parse_ip_packet(&single_frame(std::mem::take(&mut world.received_by_client))).payload;
    assert!(
        matches!(reset, Payload::Tcp { flags, seq: 900, .. } if flags.rst()),
        "{reset:?}"
    );
}

#[test]
fn nat_rebinding_loses_only_one_packet() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 1);
    world.nat_port_xor = 0x8003;
    assert!(
        world
            .send_from_client(client_segment(40_000, ACK, b"lost"))
            .is_empty()
    );
    assert!(world.connection_works(all[0].0, all[0].1));
    assert_eq!(path_counter(&world.hub, PathCounter::SessionMoved), 1);
    world.run_for_ms(1_000);
    assert_eq!(
        (path_statuses(&world.hub)[0], world.hub.session_count()),
        (Status::Up, 1)
    );
}

#[test]
fn download_continues_after_a_nat_changes_the_branchs_ports() {
    for recovery in [LostSessionDetection::PacketBased, DETECT_LOSS_BY_INACTIVITY] {
        let (mut world, all) = network_with_connections(recovery, 1);
        let (port, seen) = all[0];
        world.nat_port_xor = 0x8003;
        world.run_for_ms(300);
        assert!(
            world
                .send_from_server(server_segment(seen, ACK, b"lost"))
                .is_empty()
        );
        assert!(world.connection_works(port, seen), "{recovery:?}");
        world.run_for_ms(300);
        world.take_which_frames_had_metadata();
        assert!(world.connection_works(port, seen));
        assert_eq!(world.take_which_frames_had_metadata(), [false; 2]);
    }
}

#[test]
fn unanswered_health_checks_make_the_initiator_reopen_firewall_state() {
    let (mut world, all) = network_with_connections(DETECT_LOSS_BY_INACTIVITY, 1);
    let (port, seen) = all[0];
    let mut is_open = false;
    world.drop_filter = Box::new(move |it| {
        let is_session = flow_key_of(&it.frame).protocol == types::Protocol::TCP;
        is_open |= is_session && it.to_hub;
        is_session && !is_open
    });
    for _ in 0..2 {
        world.run_for_ms(1_300);
        assert!(
            world
                .send_from_server(server_segment(seen, ACK, b"lost"))
                .is_empty()
        );
    }
    assert!(world.connection_works(port, seen));
}

#[test]
fn recovered_session_keeps_its_established_idle_timeout() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 1);
    world.restart_hub();
    world.run_for_ms(15_000);
    world.replace_branch("second", 1);
    world.run_for_ms(15_000);
    world.take_which_frames_had_metadata();
    assert!(world.connection_works(all[0].0, all[0].1));
    assert_eq!(world.take_which_frames_had_metadata(), [false; 2]);
}

#[test]
fn download_recovers_when_the_hub_restarts_during_a_path_move() {
    for is_spare in [false, true] {
        let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 1);
        if !is_spare {
            world.drop_filter = Box::new(|it| !it.is_on_spare_path);
            world.run_for_ms(400);
            assert_eq!(
                world
                    .send_from_client(client_segment(40_000, ACK, b"by the spare"))
                    .len(),
                1
            );
            world.drop_filter = Box::new(|_| false);
            world.run_for_ms(4_000);
        }
        world.drop_filter = Box::new(move |it| it.is_on_spare_path != is_spare);
        world.run_for_ms(400);
        world.drop_filter = Box::new(|_| true);
        world.run_for_ms(400);
        world.restart_hub();
        world.drop_filter = Box::new(move |it| it.is_on_spare_path != is_spare);
        world.run_for_ms(1_500);
        world.send_from_server(server_segment(all[0].1, ACK, b"perhaps lost in the NAT"));
        assert!(world.connection_works(all[0].0, all[0].1), "{is_spare}");
    }
}

#[test]
fn session_metadata_is_retransmitted_until_the_restarted_hub_has_a_route() {
    let (mut world, all) = network_with_connections(LostSessionDetection::PacketBased, 1);
    world.restart_hub();
    world.hub.reconfigure(forwarding::Plan {
        fib: std::sync::Arc::default(),
        ..world.sites.hub_plan()
    });
    world.run_for_ms(20_000);
    assert_eq!(world.hub.session_count(), 0);
    world.hub.reconfigure(world.sites.hub_plan());
    world.run_for_ms(7_000);
    assert!(world.connection_works(all[0].0, all[0].1));
}

#[test]
fn reopened_tcp_connection_resends_its_session_metadata() {
    let (mut world, _) = network_with_connections(LostSessionDetection::Disabled, 1);
    single_frame(world.send_from_client(client_segment(40_000, 0x04, b"")));
    world.clear_hub_sessions();
    let seen = world.connect(40_000);
    assert!(world.connection_works(40_000, seen));
}
