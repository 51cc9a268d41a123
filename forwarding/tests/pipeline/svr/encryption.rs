//! Encrypted sessions. `TestNetwork` checks that no frame between the routers contains `MUST_BE_ENCRYPTED_PAYLOAD`.

use std::collections::BTreeSet;
use std::time::Duration;

use forwarding::{Outcome, PathCounter};
use svr::{LostSessionDetection, PathFailoverMode};
use types::{DropReason, Endpoint};
use wire::Payload;
use wire::icmp::ReceivedErrorKind;
use wire::svr::payload::Header;
use wire::svr::{Attributes, Capabilities, MetadataBlock, has_cookie};

use super::sites::{BRANCH_IP, NAT_PUBLIC_IP, SiteSettings};
use super::world::{
    ACK, InterRouterFrame, MUST_BE_ENCRYPTED_PAYLOAD, SYN, TestNetwork, client_segment,
    client_to_server, flow_key_of, from_server_to, parse_ip_packet, path_counter, payload_of,
    server_segment, single_frame,
};
use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::{LAN, SERVER_MAC, WAN, WAN_VIRTUAL_MAC};

const CLIENT_PORT: u16 = 40_000;

fn site_settings_with_encryption() -> SiteSettings {
    SiteSettings {
        payload_secrets: vec!["one"],
        hub_applies_source_nat: true,
        ..SiteSettings::default()
    }
}

fn network_with_connection(sites: SiteSettings) -> (TestNetwork, Endpoint) {
    let mut world = TestNetwork::new(sites);
    let seen = world.connect(CLIENT_PORT);
    (world, seen)
}

/// Sends a TCP segment from the client, and returns the frame that crossed the WAN.
fn capture_wan_frame(world: &mut TestNetwork) -> InterRouterFrame {
    assert_eq!(
        payload_of(&single_frame(world.send_from_client(client_segment(
            CLIENT_PORT,
            ACK,
            MUST_BE_ENCRYPTED_PAYLOAD
        )))),
        MUST_BE_ENCRYPTED_PAYLOAD
    );
    world.svr_session_frames.last().unwrap().clone()
}

fn commit_secrets(world: &mut TestNetwork, at_hub: bool, secrets: &[&'static str]) {
    world.sites.payload_secrets = secrets.to_vec();
    if at_hub {
        world.hub.reconfigure(world.sites.hub_plan());
    } else {
        world.branch.reconfigure(world.sites.branch_plan(1));
    }
}

fn icmp_error_kind(frame: &[u8]) -> ReceivedErrorKind {
    let Payload::IcmpError(error) = parse_ip_packet(frame).payload else {
        panic!("{frame:02x?}")
    };
    assert_eq!(
        error.quoted.key,
        flow_key_of(&client_segment(CLIENT_PORT, ACK, b""))
    );
    error.kind
}

#[test]
fn no_node_offloads_an_encrypted_session() {
    for sites in [SiteSettings::default(), site_settings_with_encryption()] {
        let (mut world, seen) = network_with_connection(sites);
        assert!((0..10).all(|_| world.connection_works(CLIENT_PORT, seen)));
        let active = [
            world.branch.take_offloaded_flows(),
            world.hub.take_offloaded_flows(),
        ];
        world.replace_branch("branch", 2);
        // The new node's clock is ahead, so it needs a hello to set its replay horizon.
        world.run_for_ms(60);
        assert!((0..10).all(|_| world.connection_works(CLIENT_PORT, seen)));
        for flows in active
            .into_iter()
            .chain([world.branch.take_offloaded_flows()])
        {
            assert_eq!(flows.is_empty(), !world.sites.payload_secrets.is_empty());
        }
    }
}

#[test]
fn altered_repeated_and_unencrypted_packets_are_dropped() {
    let (mut world, seen) = network_with_connection(site_settings_with_encryption());
    let sent = capture_wan_frame(&mut world);
    let (ip, flow, length) = (
        parse_ip_packet(&sent.frame),
        flow_key_of(&sent.frame),
        payload_of(&sent.frame).len(),
    );
    for at in sent.frame.len() - length..sent.frame.len() {
        let mut altered = sent.clone();
        altered.frame[at] ^= 1;
        assert_eq!(world.inject_frame(altered), Err(DropReason::PayloadForged));
    }
    for clear in [
        &[][..],
        MUST_BE_ENCRYPTED_PAYLOAD,
        &[&wire::svr::EMPTY_METADATA[..], MUST_BE_ENCRYPTED_PAYLOAD].concat(),
    ] {
        let frame = FrameBuilder::new(ip.src_mac, ip.dst_mac, NAT_PUBLIC_IP, &ip.dst.to_string())
            .udp(flow.src.port, flow.dst.port, clear);
        assert_eq!(
            world.hub.receive(WAN, frame),
            Err(DropReason::PayloadForged)
        );
    }
    assert_eq!(world.inject_frame(sent), Err(DropReason::PayloadReplayed));
    assert_eq!(
        world.hub.drop_count(DropReason::PayloadForged),
        length as u64 + 3
    );
    assert!(world.hub.take_sent_frames().is_empty() && world.connection_works(CLIENT_PORT, seen));
}

#[test]
fn receiver_that_lost_its_replay_window_drops_packets_sent_before_the_loss() {
    for signatures_expire in [true, false] {
        for lose in [TestNetwork::clear_hub_sessions, TestNetwork::restart_hub] {
            let (mut world, seen) = network_with_connection(SiteSettings {
                signatures_expire,
                ..site_settings_with_encryption()
            });
            let sent = capture_wan_frame(&mut world);
            lose(&mut world);
            world.send_from_client(client_segment(CLIENT_PORT, ACK, MUST_BE_ENCRYPTED_PAYLOAD));
            world.run_for_ms(1_500);
            assert_eq!(world.inject_frame(sent), Err(DropReason::PayloadReplayed));

            single_frame(world.send_from_server(server_segment(
                seen,
                ACK,
                MUST_BE_ENCRYPTED_PAYLOAD,
            )));
            let sent = world.svr_session_frames.last().unwrap().clone();
            world.run_for_ms(50);
            world.replace_branch("branch", 2);
            for _ in 0..3 {
                assert_eq!(
                    world.inject_frame(sent.clone()),
                    Err(DropReason::PayloadReplayed)
                );
                world.run_for_ms(20);
            }
            assert!(world.connection_works(CLIENT_PORT, seen));
        }
    }
}

#[test]
fn no_key_and_counter_repeat_across_takeover_dual_active_and_restart() {
    let (mut world, seen) = network_with_connection(site_settings_with_encryption());
    let mut other = world.replace_branch("branch", 2);
    // Both nodes send the same packets in the same session, at the same time of day.
    other.now = world.branch.now;
    other.start_batch();
    for _ in 0..20 {
        capture_wan_frame(&mut world);
        std::mem::swap(&mut world.branch, &mut other);
    }
    world.run_for_ms(100);
    for restart in [TestNetwork::restart_hub, |it: &mut TestNetwork| {
        it.replace_branch("branch", 1);
        // A node asks for lost sessions only once its own table is complete.
        it.branch
            .shared
            .set_sync_state(types::GroupId::First, types::SessionSyncState::Complete);
    }] {
        restart(&mut world);
        world.run_for_ms(1_500);
        assert!((0..10).all(|_| world.connection_works(CLIENT_PORT, seen)));
    }
    let headers: Vec<_> = world
        .svr_session_frames
        .iter()
        .filter_map(|it| Header::read(payload_of(&it.frame)))
        .collect();
    let pairs: BTreeSet<_> = headers
        .iter()
        .map(|it| (it.salt, it.packet_sequence))
        .collect();
    let keys: BTreeSet<_> = headers.iter().map(|it| it.salt).collect();
    assert_eq!((headers.len(), pairs.len(), keys.len()), (63, 63, 5));
}

#[test]
fn packet_and_inactivity_based_recovery_rebuild_a_lost_encrypted_session() {
    for lost_session_detection in [
        LostSessionDetection::PacketBased,
        LostSessionDetection::InactivityBased(Duration::from_secs(1)),
    ] {
        let (mut world, seen) = network_with_connection(SiteSettings {
            lost_session_detection,
            ..site_settings_with_encryption()
        });
        world.clear_hub_sessions();
        world.run_for_ms(1_500);
        world.send_from_client(client_segment(CLIENT_PORT, ACK, MUST_BE_ENCRYPTED_PAYLOAD));
        assert_eq!(path_counter(&world.hub, PathCounter::SessionRebuilt), 1);
        assert!(world.connection_works(CLIENT_PORT, seen));
        capture_wan_frame(&mut world);
    }
}

#[test]
fn secrets_rotate_without_loss_and_a_deleted_one_stops_working() {
    let (mut world, seen) = network_with_connection(site_settings_with_encryption());
    for secrets in [&["one", "two"][..], &["two", "one"], &["two"]] {
        for at_hub in [true, false] {
            commit_secrets(&mut world, at_hub, secrets);
            assert!(world.connection_works(CLIENT_PORT, seen));
        }
    }
    commit_secrets(&mut world, true, &["three"]);
    assert!(
        world
            .send_from_client(client_segment(CLIENT_PORT, ACK, MUST_BE_ENCRYPTED_PAYLOAD))
            .is_empty()
    );
    assert_eq!(world.hub.drop_count(DropReason::PayloadForged), 1);
}

#[test]
fn a_service_that_only_one_router_encrypts_is_refused() {
    for (at_hub, text) in [(true, &b"clear"[..]), (false, MUST_BE_ENCRYPTED_PAYLOAD)] {
        let (mut world, _) = network_with_connection(SiteSettings::default());
        commit_secrets(&mut world, at_hub, &["one"]);
        assert!(
            world
                .send_from_client(client_segment(CLIENT_PORT, ACK, text))
                .is_empty()
        );
        world.run_for_ms(100);
        assert!(
            world
                .send_from_client(client_segment(CLIENT_PORT + 1, SYN, text))
                .is_empty()
        );
        assert!(world.hub.drop_count(DropReason::EncryptionMismatch) > 0);

        commit_secrets(&mut world, !at_hub, &["one"]);
        world.run_for_ms(100);
        world.received_by_client.clear();
        assert!(
            world
                .send_from_client(client_segment(CLIENT_PORT, ACK, MUST_BE_ENCRYPTED_PAYLOAD))
                .is_empty()
        );
        let reset =
            parse_ip_packet(&single_frame(std::mem::take(&mut world.received_by_client))).payload;
        assert!(
            matches!(reset, Payload::Tcp { flags, seq: 900, .. } if flags.rst()),
            "{reset:?}"
        );
        world.connect(CLIENT_PORT + 2);
    }
}

#[test]
fn encrypted_service_is_not_sent_to_a_peer_without_encryption_support() {
    let mut world = TestNetwork::new(site_settings_with_encryption());
    let security = world.sites.hub_plan().svr_peers.paths[0].security.clone();
    let hellos = world
        .control_frames
        .iter()
        .filter(|it| !it.to_hub && !has_cookie(payload_of(&it.frame)));
    for mut hello in hellos
        .rev()
        .take(9)
        .cloned()
        .collect::<Vec<_>>()
        .into_iter()
        .rev()
    {
        let (bfd, metadata) = payload_of(&hello.frame).split_at(wire::bfd::PACKET_LEN);
        let (mut payload, mut header) =
            (bfd.to_vec(), MetadataBlock::read(metadata).unwrap().header);
        header.capabilities = Some(Capabilities::CBC_HMAC);
        header.sent_at_unix_us = header.sent_at_unix_us.map(|it| it + 1_000_000);
        security
            .write_signed(
                &mut payload,
                (&header, &Attributes::default()),
                &[],
                header.sent_at_unix_us.unwrap() / 1_000,
                [0; 16],
            )
            .unwrap();
        hello
            .frame
            .splice(hello.frame.len() - payload.len().., payload);
        world.inject_frame(hello).unwrap();
    }
    world.branch.take_sent_frames();
    assert_eq!(
        world.branch.receive(
            LAN,
            client_segment(CLIENT_PORT, SYN, MUST_BE_ENCRYPTED_PAYLOAD)
        ),
        Err(DropReason::EncryptionMismatch)
    );
    assert!(world.branch.take_sent_frames().is_empty());
}

#[test]
fn icmp_errors_from_the_remote_site_return_encrypted_to_the_client() {
    let (mut world, seen) = network_with_connection(site_settings_with_encryption());
    let delivered = single_frame(world.send_from_client(client_segment(
        CLIENT_PORT,
        ACK,
        MUST_BE_ENCRYPTED_PAYLOAD,
    )));
    let body = icmp_error_body(&delivered);
    let error = single_frame(
        world.send_from_server(from_server_to(&seen.ip.to_string()).icmp(3, 3, &body)),
    );
    assert_eq!(
        icmp_error_kind(&error),
        ReceivedErrorKind::Unreachable { code: 3 }
    );
    assert!(
        world
            .send_from_client(client_to_server().ttl(2).tcp(
                (CLIENT_PORT, 443),
                ACK,
                100,
                900,
                MUST_BE_ENCRYPTED_PAYLOAD
            ))
            .is_empty()
    );
    assert_eq!(
        icmp_error_kind(&single_frame(world.received_by_client)),
        ReceivedErrorKind::TimeExceeded { code: 0 }
    );
}

#[test]
fn the_path_mtu_follows_icmp_errors_down_to_a_minimum() {
    let (mut world, _) = network_with_connection(SiteSettings {
        first_path_has_nat: false,
        ..site_settings_with_encryption()
    });
    let sent = capture_wan_frame(&mut world).frame;
    for (reported, mtu) in [
        (9_000_u16, 1_432_u16),
        (1_400, 1_332),
        (1_450, 1_332),
        (0, 576),
    ] {
        let mut body = icmp_error_body(&sent);
        body[2..4].copy_from_slice(&reported.to_be_bytes());
        let error = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, NAT_PUBLIC_IP, BRANCH_IP)
            .icmp(3, 4, &body);
        assert_eq!(world.branch.receive(WAN, error), Ok(Outcome::Consumed));
        let sized = |length: u16| {
            client_to_server().dont_fragment().tcp(
                (CLIENT_PORT, 443),
                ACK,
                100,
                900,
                &vec![0; usize::from(length) - 40],
            )
        };
        single_frame(world.send_from_client(sized(mtu)));
        assert!(world.send_from_client(sized(mtu + 1)).is_empty());
        assert_eq!(
            icmp_error_kind(&world.received_by_client.remove(0)),
            ReceivedErrorKind::TooBig { mtu: mtu.into() }
        );
    }
}

#[test]
fn encrypted_pings_are_duplicated_and_encrypted_sessions_leave_a_failed_path() {
    let (mut world, seen) = network_with_connection(SiteSettings {
        resiliency: PathFailoverMode::PacketDuplication,
        ..site_settings_with_encryption()
    });
    for round in 0..6 {
        world.drop_filter = Box::new(move |it| round > 2 && !it.is_on_spare_path);
        assert!(
            single_frame(world.send_from_client(client_to_server().echo(
                true,
                7,
                MUST_BE_ENCRYPTED_PAYLOAD
            )))
            .ends_with(MUST_BE_ENCRYPTED_PAYLOAD)
        );
    }
    assert_eq!(
        path_counter(&world.hub, PathCounter::DuplicateEliminated),
        2
    );
    world.run_for_ms(1_000);
    assert!(world.connection_works(CLIENT_PORT, seen));
}
