//! Tests of forged, replayed and reflected packets.

use forwarding::PathCounter;
use svr::Status;
use types::{DropReason, Endpoint};
use wire::rewrite;
use wire::svr::has_cookie;

use super::sites::SiteSettings;
use super::world::{
    ACK, InterRouterFrame, SYN, TestNetwork, client_segment, client_to_server, flow_key_of,
    parse_ip_packet, path_counter, path_statuses, payload_of, server_segment, single_frame,
};
use crate::support::DMZ;
use crate::support::frames::FrameBuilder;

/// Opens two connections, and captures the *enable metadata* request that the hub sends after losing the first one's
/// session.
fn capture_enable_metadata_request() -> (TestNetwork, InterRouterFrame) {
    let mut world = TestNetwork::new(SiteSettings::default());
    world.connect(40_000);
    world.connect(40_001);
    world.clear_hub_sessions();
    world.svr_session_frames.clear();
    world.send_from_client(client_segment(40_000, ACK, b"lost"));
    world.send_from_client(client_segment(40_001, ACK, b"lost"));
    let enable = world.svr_session_frames[1].clone();
    assert!(!enable.to_hub && has_cookie(payload_of(&enable.frame)));
    (world, enable)
}

fn with_endpoints(crossing: &InterRouterFrame, src: Endpoint, dst: Endpoint) -> InterRouterFrame {
    let mut changed = crossing.clone();
    rewrite::translate(
        &mut changed.frame,
        &parse_ip_packet(&crossing.frame),
        src,
        dst,
    )
    .unwrap();
    changed
}

/// A builder for frames with the same MAC and IP addresses as `crossing`.
fn builder_with_addresses_of(crossing: &InterRouterFrame) -> FrameBuilder {
    let ip = parse_ip_packet(&crossing.frame);
    FrameBuilder::new(
        ip.src_mac,
        ip.dst_mac,
        &ip.src.to_string(),
        &ip.dst.to_string(),
    )
}

#[test]
fn enable_metadata_request_is_accepted_once_and_only_unmodified() {
    let (mut world, enable) = capture_enable_metadata_request();
    let (flow, other) = (
        flow_key_of(&enable.frame),
        flow_key_of(&world.svr_session_frames[5].frame),
    );
    assert_ne!(flow, other);
    let mut forged = enable.clone();
    *forged.frame.last_mut().unwrap() ^= 1;
    let attacker = Endpoint::new([203, 0, 113, 66].into(), flow.src.port);
    let reflected = InterRouterFrame {
        to_hub: true,
        ..with_endpoints(
            &enable,
            flow_key_of(&world.svr_session_frames[0].frame).src,
            flow.src,
        )
    };
    world.take_which_frames_had_metadata();
    for (attack, reason) in [
        (forged, DropReason::MetadataForged),
        (enable.clone(), DropReason::MetadataStale),
        (
            with_endpoints(&enable, attacker, flow.dst),
            DropReason::MetadataStale,
        ),
        (
            with_endpoints(&enable, other.src, other.dst),
            DropReason::MetadataStale,
        ),
        (reflected, DropReason::UnknownPeer),
    ] {
        assert_eq!(world.inject_frame(attack), Err(reason));
    }
    world.run_for_ms(5_000);
    assert_eq!(world.inject_frame(enable), Err(DropReason::MetadataForged));
    single_frame(world.send_from_client(client_segment(40_000, ACK, b"plain")));
    assert_eq!(world.take_which_frames_had_metadata(), [false]);
    let counts = [
        PathCounter::ReceivedEnableMetadata,
        PathCounter::Forged,
        PathCounter::Stale,
    ];
    assert_eq!(counts.map(|it| path_counter(&world.branch, it)), [2, 2, 3]);
}

#[test]
fn enable_metadata_request_for_another_flow_on_the_same_port_is_rejected() {
    for first_path_has_nat in [true, false] {
        let mut world = TestNetwork::new(SiteSettings {
            first_path_has_nat,
            ..SiteSettings::default()
        });
        let seen = world.connect(40_000);
        let (plain, back) = (
            world.svr_session_frames[2].clone(),
            world.svr_session_frames[1].clone(),
        );
        let (flow, to_branch) = (flow_key_of(&plain.frame), flow_key_of(&back.frame));
        let src = Endpoint {
            port: 6_666,
            ..flow.src
        };
        let same_ports = InterRouterFrame {
            frame: builder_with_addresses_of(&plain).udp(flow.src.port, flow.dst.port, b"junk"),
            ..plain.clone()
        };
        for junk in [with_endpoints(&plain, src, flow.dst), same_ports] {
            let _unknown = world.inject_frame(junk);
            let (_, request) = world.hub.take_single_sent_frame();
            let ports = (to_branch.src.port, to_branch.dst.port);
            let replayed = InterRouterFrame {
                frame: builder_with_addresses_of(&back).tcp(
                    ports,
                    ACK,
                    900,
                    100,
                    payload_of(&request),
                ),
                ..back.clone()
            };
            assert_eq!(world.inject_frame(replayed), Err(DropReason::MetadataStale));
            // The request might be genuine, so the branch sends the context, and the hub acknowledges it.
            world.take_which_frames_had_metadata();
            world.deliver_all();
            assert_eq!(world.take_which_frames_had_metadata(), [true; 2]);
            world.run_for_ms(1_000);
        }
        let counts = [
            PathCounter::ReceivedEnableMetadata,
            PathCounter::SessionRecovered,
            PathCounter::Stale,
        ];
        assert_eq!(counts.map(|it| path_counter(&world.branch, it)), [0, 0, 2]);
        assert!(world.connection_works(40_000, seen));
        assert_eq!(world.take_which_frames_had_metadata(), [false; 2]);
    }
}

#[test]
fn out_of_band_message_copied_to_another_source_address_is_rejected() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let seen = world.connect(40_000);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    world
        .hub
        .receive(DMZ, server_segment(seen, ACK, b"stranded"))
        .unwrap();
    let mut sent = world
        .hub
        .take_sent_frames()
        .into_iter()
        .map(|(_, frame)| frame);
    let enable = InterRouterFrame {
        to_hub: false,
        is_on_spare_path: true,
        frame: sent.find(|it| flow_key_of(it).dst.port == 1_280).unwrap(),
    };
    let attacker = Endpoint::new([198, 19, 0, 66].into(), 1_280);
    let copy = with_endpoints(&enable, attacker, flow_key_of(&enable.frame).dst);
    assert_eq!(world.inject_frame(copy), Err(DropReason::UnknownPeer));
    assert!(world.branch.take_sent_frames().is_empty());
    assert!(world.inject_frame(enable).is_ok());
}

#[test]
fn first_packet_replayed_from_another_endpoint_does_not_hijack_the_session() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let seen = world.connect(40_000);
    let first = world.svr_session_frames[0].clone();
    let thief = Endpoint::new([203, 0, 113, 66].into(), 6_666);
    let stolen = with_endpoints(&first, thief, flow_key_of(&first.frame).dst);
    let neighbour = with_endpoints(
        &first,
        Endpoint {
            port: 6_666,
            ..flow_key_of(&first.frame).src
        },
        flow_key_of(&first.frame).dst,
    );
    assert_eq!(
        world.inject_frame(neighbour),
        Err(DropReason::MetadataStale)
    );
    assert!(world.connection_works(40_000, seen));
    world.restart_hub();
    assert_eq!(world.inject_frame(stolen), Err(DropReason::UnknownPeer));
}

#[test]
fn replayed_hello_neither_keeps_a_path_up_nor_changes_its_endpoint() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let is_hello = |it: &&InterRouterFrame| {
        it.to_hub && !has_cookie(payload_of(&it.frame)) && flow_key_of(&it.frame).src.ip.is_ipv4()
    };
    let last = |is_spare| {
        world
            .control_frames
            .iter()
            .filter(is_hello)
            .rfind(|it| it.is_on_spare_path == is_spare)
            .unwrap()
            .clone()
    };
    let (hello, flow) = (last(false), flow_key_of(&last(false).frame));
    let thief = Endpoint::new([203, 0, 113, 66].into(), 6_666);
    assert_eq!(
        world.inject_frame(with_endpoints(&hello, thief, flow.dst)),
        Err(DropReason::MetadataStale)
    );
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    for _ in 0..12 {
        world.run_for_ms(100);
        assert_eq!(
            world.inject_frame(hello.clone()),
            Err(DropReason::MetadataStale)
        );
        // Inject a fresh hello of the other path on this path.
        let fresh = world.control_frames.iter().rfind(is_hello).unwrap();
        let mut moved = InterRouterFrame {
            is_on_spare_path: false,
            ..with_endpoints(fresh, thief, flow.dst)
        };
        moved.frame[..6].copy_from_slice(&hello.frame[..6]);
        assert!(world.inject_frame(moved).is_err());
    }
    let state = world.hub.shared.svr_peers.load().paths[0].state;
    assert_eq!(
        (state.status, state.peer_endpoint),
        (Status::Down, flow.src)
    );
}

#[test]
fn metadata_requests_go_only_to_known_peers_and_are_rate_limited() {
    let (mut world, _) = capture_enable_metadata_request();
    let plain = world.svr_session_frames[0].clone();
    let flow = flow_key_of(&plain.frame);
    world.run_for_ms(2_000);
    let attacker = Endpoint::new([203, 0, 113, 66].into(), 6_666);
    assert!(
        world
            .inject_frame(with_endpoints(&plain, attacker, flow.dst))
            .is_err()
    );
    assert!(world.hub.take_sent_frames().is_empty());
    for (ports, expected) in [(vec![2_000; 50], 1), ((2_001..4_000).collect(), 999)] {
        for port in ports {
            let unknown = with_endpoints(&plain, Endpoint { port, ..flow.src }, flow.dst);
            assert_eq!(
                world.inject_frame(unknown),
                Err(DropReason::UnknownWaypoint)
            );
        }
        assert_eq!(world.hub.take_sent_frames().len(), expected);
    }
}

#[test]
fn wrong_key_or_clock_skew_blocks_all_peer_traffic() {
    let changes: [fn(&mut TestNetwork); 2] = [
        |world| world.hub.start_unix_ms += 5_000,
        |world| {
            world.sites.metadata_key_ids = vec![9];
            world.hub.reconfigure(world.sites.hub_plan());
        },
    ];
    for change in changes {
        let mut world = TestNetwork::new(SiteSettings::default());
        change(&mut world);
        world.run_for_ms(10);
        assert!(
            world
                .send_from_client(client_segment(40_000, SYN, b""))
                .is_empty()
        );
        assert!(
            world
                .send_from_client(client_to_server().udp(5_000, 53, &[0; 1_400]))
                .is_empty()
        );
        world.run_for_ms(500);
        assert_eq!(
            (path_statuses(&world.hub), world.hub.session_count()),
            (vec![Status::Down; 3], 0)
        );
    }
}

#[test]
fn metadata_signed_for_another_router_is_rejected_despite_a_shared_key() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let mut plan = world.sites.hub_plan();
    let peers = std::sync::Arc::make_mut(&mut plan.svr_peers);
    peers.peering_name = "other".into();
    world.hub.reconfigure(plan);
    world.run_for_ms(10);
    assert!(
        world
            .send_from_client(client_segment(40_000, SYN, b""))
            .is_empty()
    );
    world.run_for_ms(500);
    assert_eq!(path_statuses(&world.hub), [Status::Down; 3]);
}

#[test]
fn nat_mapping_on_the_hello_port_does_not_capture_hellos() {
    let mut world = TestNetwork::new(SiteSettings {
        first_path_has_nat: false,
        ..SiteSettings::default()
    });
    let frame = crate::support::frame_from_client(super::sites::HUB_IP).udp(1_280, 1_280, b"mine");
    world.branch.receive(crate::support::LAN, frame).unwrap();
    assert_eq!(
        flow_key_of(&world.branch.take_single_sent_frame().1)
            .src
            .port,
        1_280
    );
    world.run_for_ms(1_000);
    assert_eq!(
        (
            path_statuses(&world.branch)[0],
            world.received_by_client.len()
        ),
        (Status::Up, 0)
    );
}

#[test]
fn replayed_probe_gets_no_reply() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let is_probe = |it: &&InterRouterFrame| {
        let block = wire::svr::MetadataBlock::read(payload_of(&it.frame));
        it.to_hub && block.is_ok_and(|it| it.header.path_probe_request.is_some())
    };
    let probe = world.control_frames.iter().rfind(is_probe).unwrap().clone();
    let before = path_counter(&world.hub, PathCounter::Stale);
    assert_eq!(world.inject_frame(probe), Err(DropReason::MetadataStale));
    assert!(world.hub.take_sent_frames().is_empty());
    assert_eq!(path_counter(&world.hub, PathCounter::Stale), before + 1);
}
