//! Tests that only the first packets of an SVR session carry metadata, and that payloads arrive unchanged.

use forwarding::PathCounter;
use types::{DropReason, Protocol};
use wire::Payload;
use wire::svr::METADATA_MAGIC_COOKIE;

use super::sites::{HUB_IP, NAT_PUBLIC_IP, SiteSettings};
use super::world::{
    ACK, SYN, TestNetwork, client_segment, client_to_server, client_to_server_v6, flow_key_of,
    from_server_to, parse_ip_packet, path_counter, payload_of, server_segment, single_frame,
};
use crate::support::{CLIENT, CLIENT_V6, frame_from_client};

#[test]
fn tcp_carries_metadata_only_in_syn_and_syn_ack() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let syn = client_segment(40_000, SYN, b"");
    let arrived = single_frame(world.send_from_client(syn.clone()));
    assert_eq!(arrived[34..], syn[34..]);
    assert_eq!(
        (flow_key_of(&arrived), parse_ip_packet(&arrived).ttl),
        (flow_key_of(&syn), 62)
    );
    let between = flow_key_of(&world.svr_session_frames[0].frame);
    assert_eq!(
        [between.src.ip, between.dst.ip].map(|it| it.to_string()),
        [NAT_PUBLIC_IP, HUB_IP]
    );
    assert!(
        !world.svr_session_frames[0]
            .frame
            .windows(5)
            .any(|it| it == b"staff")
    );
    single_frame(world.send_from_server(server_segment(flow_key_of(&syn).src, SYN | ACK, b"")));
    single_frame(world.send_from_client(client_segment(40_000, ACK, b"")));
    assert_eq!(world.take_which_frames_had_metadata(), [true, true, false]);

    let full = client_segment(40_000, ACK, &[7; 1_460]);
    assert_eq!(
        single_frame(world.send_from_client(full.clone()))[34..],
        full[34..]
    );
    assert_eq!(world.svr_session_frames[0].frame.len(), full.len());
    assert!(
        world.connection_works(40_000, flow_key_of(&syn).src)
            && world.connection_works(40_000, flow_key_of(&syn).src)
    );
    assert_eq!(world.take_which_frames_had_metadata(), [false; 5]);
    for bench in [&mut world.branch, &mut world.hub] {
        let offloaded = bench.take_offloaded_flows();
        let is_offloaded = |key| {
            offloaded
                .iter()
                .any(|it| it.ingress_key == key || it.egress_key == key)
        };
        assert!(is_offloaded(flow_key_of(&syn)) && is_offloaded(flow_key_of(&syn).reversed()));
        let sessions = bench.shards.iter().flat_map(|it| it.table().iter());
        let tenants: Vec<_> = sessions
            .map(|(_, it)| it.tenant().unwrap().as_str())
            .collect();
        assert_eq!(tenants, ["staff"]);
    }
}

#[test]
fn udp_and_echo_of_any_size_and_address_family_arrive_unchanged() {
    let mut world = TestNetwork::new(SiteSettings::default());
    for (client, server, at) in [
        (client_to_server(), from_server_to(CLIENT), 34),
        (client_to_server_v6(), from_server_to(CLIENT_V6), 54),
    ] {
        for (port, length) in (5_000..).zip([0, 1, 900, 1_000, 1_100, 1_444]) {
            let bytes = vec![0xd7; length];
            for (there, back) in [
                (client.udp(port, 53, &bytes), server.udp(53, port, &bytes)),
                (
                    client.echo(true, port, &bytes),
                    server.echo(false, port, &bytes),
                ),
            ] {
                for _ in 0..3 {
                    world.svr_session_frames.clear();
                    assert_eq!(
                        single_frame(world.send_from_client(there.clone()))[at..],
                        there[at..],
                        "{length}"
                    );
                    assert_eq!(
                        single_frame(world.send_from_server(back.clone()))[at..],
                        back[at..],
                        "{length}"
                    );
                }
                assert!(
                    world
                        .svr_session_frames
                        .iter()
                        .all(|it| flow_key_of(&it.frame).protocol == Protocol::UDP)
                );
                assert_eq!(
                    world.take_which_frames_had_metadata(),
                    [false; 2],
                    "{length}"
                );
            }
        }
    }
    assert!(
        world
            .branch
            .take_offloaded_flows()
            .iter()
            .all(|it| it.ingress_key.protocol == it.egress_key.protocol)
    );
}

#[test]
fn fragments_are_delivered_with_metadata_in_a_separate_packet() {
    let mut world = TestNetwork::new(SiteSettings {
        first_path_has_nat: false,
        ..SiteSettings::default()
    });
    let datagram = client_to_server().udp_datagram(5_000, 53, &[3; 2_000]);
    let (first, last) = datagram.split_at(1_480);
    for (offset, more, piece) in [(0, true, first), (1_480, false, last)] {
        let fragment = client_to_server()
            .fragment(offset, more)
            .ip_frame(17, piece);
        assert_eq!(
            single_frame(world.send_from_client(fragment.clone()))[26..],
            fragment[26..]
        );
    }
}

#[test]
fn datagram_that_overtakes_its_metadata_is_queued_until_a_timeout() {
    let mut world = TestNetwork::new(SiteSettings {
        lost_session_detection: svr::LostSessionDetection::Disabled,
        ..SiteSettings::default()
    });
    let late = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
    let kept = std::rc::Rc::clone(&late);
    world.drop_filter = Box::new(move |it| {
        let is_metadata = flow_key_of(&it.frame).dst.port > 16_384
            && payload_of(&it.frame).starts_with(&METADATA_MAGIC_COOKIE)
            && it.to_hub;
        kept.borrow_mut().extend(is_metadata.then(|| it.clone()));
        is_metadata
    });
    for port in [5_000, 5_001] {
        assert!(
            world
                .send_from_client(client_to_server().udp(port, 443, &[9; 1_350]))
                .is_empty()
        );
    }
    world.inject_frame(late.borrow()[0].clone()).unwrap();
    world.run_for_ms(1_500);
    assert_eq!(
        flow_key_of(&single_frame(std::mem::take(&mut world.received_by_server)))
            .src
            .port,
        5_000
    );
    assert_eq!(world.hub.drop_count(DropReason::UnknownWaypoint), 1);
}

#[test]
fn echo_too_big_for_udp_encapsulation_returns_fragmentation_needed() {
    let mut world = TestNetwork::new(SiteSettings::default());
    assert!(
        world
            .send_from_client(
                client_to_server()
                    .dont_fragment()
                    .echo(true, 1, &[0; 1_472])
            )
            .is_empty()
    );
    let error = single_frame(std::mem::take(&mut world.received_by_client));
    assert_eq!(
        (&error[34..36], &error[40..42]),
        (&[3, 4][..], &1_492_u16.to_be_bytes()[..])
    );
}

#[test]
fn metadata_handshake_completes_for_one_way_traffic() {
    let mut world = TestNetwork::new(SiteSettings::default());
    for _ in 0..12 {
        single_frame(world.send_from_client(client_to_server().udp(5_000, 514, b"log")));
    }
    let up = world.take_which_frames_had_metadata();
    assert_eq!(
        (up[..9] == [true; 9], up[9..] == [false; 4]),
        (true, true),
        "{up:?}"
    );

    single_frame(world.send_from_client(client_to_server().udp(5_001, 554, b"play")));
    for _ in 0..12 {
        single_frame(world.send_from_server(from_server_to(CLIENT).udp(554, 5_001, b"video")));
    }
    assert!(
        world
            .take_which_frames_had_metadata()
            .ends_with(&[true, false, false, false, false])
    );
}

#[test]
fn payload_starting_with_the_cookie_is_not_parsed_as_metadata() {
    let mut world = TestNetwork::new(SiteSettings::default());
    world.connect(40_000);
    let captured = payload_of(&world.svr_session_frames[0].frame).to_vec();
    for payload in [
        &METADATA_MAGIC_COOKIE[..],
        &captured,
        &[METADATA_MAGIC_COOKIE; 182].concat(),
    ] {
        let mut stream = Vec::<u8>::new();
        for segment in world.send_from_client(client_segment(40_000, ACK, payload)) {
            let Payload::Tcp { seq, .. } = parse_ip_packet(&segment).payload else {
                panic!()
            };
            assert_eq!(seq as usize, 100 + stream.len());
            stream.extend(payload_of(&segment));
        }
        assert_eq!(stream, payload);
        for _ in 0..2 {
            assert_eq!(
                payload_of(&single_frame(
                    world.send_from_client(client_to_server().udp(5_000, 53, payload))
                )),
                payload
            );
            assert_eq!(
                payload_of(&single_frame(
                    world.send_from_server(from_server_to(CLIENT).udp(53, 5_000, payload))
                )),
                payload
            );
        }
    }
    assert_eq!(path_counter(&world.branch, PathCounter::FalsePositive), 8);
}

#[test]
fn packet_with_a_bad_checksum_is_dropped_before_metadata_is_added() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let mut frame = client_to_server().udp(5_000, 53, b"query");
    *frame.last_mut().unwrap() ^= 1;
    assert!(world.send_from_client(frame).is_empty());
    assert_eq!(world.branch.drop_count(DropReason::BadChecksum), 1);
}

#[test]
fn hub_enforces_its_own_access_policy() {
    let mut world = TestNetwork::new(SiteSettings {
        allowed_tenant: "board",
        ..SiteSettings::default()
    });
    assert!(
        world
            .send_from_client(client_segment(40_000, SYN, b""))
            .is_empty()
    );
    assert_eq!(
        (
            world.hub.drop_count(DropReason::AccessDenied),
            world.hub.session_count()
        ),
        (1, 0)
    );
}

#[test]
fn icmp_errors_from_the_hub_and_the_server_reach_the_client() {
    let mut world = TestNetwork::new(SiteSettings {
        first_path_has_nat: false,
        ..SiteSettings::default()
    });
    let probe = client_to_server().ttl(2).udp(5_000, 53, b"far?");
    assert!(world.send_from_client(probe.clone()).is_empty());
    let expired = single_frame(std::mem::take(&mut world.received_by_client));
    let arrived =
        single_frame(world.send_from_client(client_to_server().udp(5_000, 53, b"there?")));
    let refused = single_frame(world.send_from_server(from_server_to(CLIENT).icmp(
        3,
        3,
        &[&[0; 4], &arrived[14..]].concat(),
    )));
    for (error, kind) in [(expired, 11), (refused, 3)] {
        let Payload::IcmpError(about) = parse_ip_packet(&error).payload else {
            panic!()
        };
        assert_eq!((error[34], about.quoted.key), (kind, flow_key_of(&probe)));
    }
}

#[test]
fn nat_sessions_to_the_peers_address_are_not_mistaken_for_svr_sessions() {
    let mut world = TestNetwork::new(SiteSettings {
        first_path_has_nat: false,
        ..SiteSettings::default()
    });
    let mut plan = world.sites.branch_plan(1);
    plan.svr_peers = std::sync::Arc::clone(&world.branch.topology.plan.svr_peers);
    world.branch.reconfigure(plan);
    // These source ports are in the range of waypoint ports.
    for port in 20_000..20_040 {
        world
            .branch
            .receive(
                crate::support::LAN,
                frame_from_client(HUB_IP).udp(port, 30_001, b"?"),
            )
            .unwrap();
        let outside = flow_key_of(&world.branch.take_single_sent_frame().1).src;
        let mut back = crate::support::frame_from_server();
        back.src = HUB_IP.parse().unwrap();
        world
            .branch
            .receive(crate::support::WAN, back.udp(30_001, outside.port, b"!"))
            .unwrap();
        assert_eq!(
            flow_key_of(&world.branch.take_single_sent_frame().1)
                .dst
                .port,
            port
        );
    }
}

#[test]
fn svr_sessions_keep_working_during_resharding() {
    let mut world = TestNetwork::new(SiteSettings {
        hub_applies_source_nat: true,
        ..SiteSettings::default()
    });
    let all: Vec<_> = (40_000..40_050)
        .map(|port| (port, world.connect(port)))
        .collect();
    world.take_which_frames_had_metadata();
    world.branch.begin_resharding(5);
    world.hub.begin_resharding(2);
    assert!(
        all.iter()
            .all(|(port, seen)| world.connection_works(*port, *seen))
    );
    assert_eq!(world.take_which_frames_had_metadata(), [false; 100]);
}

#[test]
fn unresolvable_server_behind_the_hub_returns_host_unreachable() {
    // The simulated NAT does not translate ICMP errors.
    let mut world = TestNetwork::new(SiteSettings {
        first_path_has_nat: false,
        ..SiteSettings::default()
    });
    let mut absent = client_to_server();
    absent.dst = "198.51.100.77".parse().unwrap();
    assert!(
        world
            .send_from_client(absent.udp(5_000, 53, b"anybody?"))
            .is_empty()
    );
    world.run_for_ms(10_000);
    assert_eq!(world.hub.drop_count(DropReason::NeighborUnreachable), 1);
    assert_eq!(
        single_frame(std::mem::take(&mut world.received_by_client))[34..36],
        [3, 1]
    );
}
