//! Encrypted sessions. `TestNetwork` checks that no frame between the routers contains `PRIVATE`.

use std::collections::BTreeSet;
use std::time::Duration;

use forwarding::{Outcome, PathCounter};
use svr::{Recovery, Resiliency};
use types::{DropReason, Endpoint};
use wire::Payload;
use wire::icmp::ErrorKind;
use wire::svr::payload::Header;
use wire::svr::{Attributes, Block, Capabilities, has_cookie};

use super::sites::{BRANCH, NAT, Sites};
use super::world::{
    ACK, LinkFrame, PRIVATE, SYN, TestNetwork, client, download, key, packet, path_counter,
    payload_of, server, single_frame, upload,
};
use crate::support::frames::{FrameBuilder, quoted};
use crate::support::{LAN, SERVER_MAC, WAN, WAN_VIRTUAL_MAC};

const PORT: u16 = 40_000;

fn encrypted() -> Sites {
    Sites {
        payload_secrets: vec!["one"],
        hub_source_nat: true,
        ..Sites::default()
    }
}

fn connected(sites: Sites) -> (TestNetwork, Endpoint) {
    let mut world = TestNetwork::new(sites);
    let seen = world.connect(PORT);
    (world, seen)
}

/// Delivers a segment, and returns it as it has crossed the WAN.
fn capture(world: &mut TestNetwork) -> LinkFrame {
    assert_eq!(
        payload_of(&single_frame(
            world.send_from_client(upload(PORT, ACK, PRIVATE))
        )),
        PRIVATE
    );
    world.waypoint_frames.last().unwrap().clone()
}

fn commit(world: &mut TestNetwork, at_hub: bool, secrets: &[&'static str]) {
    world.sites.payload_secrets = secrets.to_vec();
    if at_hub {
        world.hub.reconfigure(world.sites.hub());
    } else {
        world.branch.reconfigure(world.sites.branch(1));
    }
}

fn error_in(frame: &[u8]) -> ErrorKind {
    let Payload::IcmpError(error) = packet(frame).payload else {
        panic!("{frame:02x?}")
    };
    assert_eq!(error.embedded.key, key(&upload(PORT, ACK, b"")));
    error.kind
}

#[test]
fn no_node_offloads_an_encrypted_session() {
    for sites in [Sites::default(), encrypted()] {
        let (mut world, seen) = connected(sites);
        assert!((0..10).all(|_| world.connection_works(PORT, seen)));
        let active = [world.branch.take_offloaded(), world.hub.take_offloaded()];
        world.replace_branch("branch", 2);
        // The new node's clock is ahead, so it needs a hello to set its replay horizon.
        world.run(60);
        assert!((0..10).all(|_| world.connection_works(PORT, seen)));
        for flows in active.into_iter().chain([world.branch.take_offloaded()]) {
            assert_eq!(flows.is_empty(), !world.sites.payload_secrets.is_empty());
        }
    }
}

#[test]
fn altered_repeated_and_unencrypted_packets_are_dropped() {
    let (mut world, seen) = connected(encrypted());
    let sent = capture(&mut world);
    let (ip, flow, length) = (
        packet(&sent.frame),
        key(&sent.frame),
        payload_of(&sent.frame).len(),
    );
    for at in sent.frame.len() - length..sent.frame.len() {
        let mut altered = sent.clone();
        altered.frame[at] ^= 1;
        assert_eq!(world.inject(altered), Err(DropReason::PayloadForged));
    }
    for clear in [
        &[][..],
        PRIVATE,
        &[&wire::svr::EMPTY_METADATA[..], PRIVATE].concat(),
    ] {
        let frame = FrameBuilder::new(ip.src_mac, ip.dst_mac, NAT, &ip.dst.to_string()).udp(
            flow.src.port,
            flow.dst.port,
            clear,
        );
        assert_eq!(
            world.hub.receive(WAN, frame),
            Err(DropReason::PayloadForged)
        );
    }
    assert_eq!(world.inject(sent), Err(DropReason::PayloadReplayed));
    assert_eq!(
        world.hub.drops(DropReason::PayloadForged),
        length as u64 + 3
    );
    assert!(world.hub.sent().is_empty() && world.connection_works(PORT, seen));
}

#[test]
fn a_receiver_without_its_replay_window_refuses_earlier_packets() {
    for is_time_based in [true, false] {
        for lose in [TestNetwork::clear_hub_sessions, TestNetwork::restart_hub] {
            let (mut world, seen) = connected(Sites {
                is_time_based,
                ..encrypted()
            });
            let sent = capture(&mut world);
            lose(&mut world);
            world.send_from_client(upload(PORT, ACK, PRIVATE));
            world.run(1_500);
            assert_eq!(world.inject(sent), Err(DropReason::PayloadReplayed));

            single_frame(world.send_from_server(download(seen, ACK, PRIVATE)));
            let sent = world.waypoint_frames.last().unwrap().clone();
            world.run(50);
            world.replace_branch("branch", 2);
            for _ in 0..3 {
                assert_eq!(world.inject(sent.clone()), Err(DropReason::PayloadReplayed));
                world.run(20);
            }
            assert!(world.connection_works(PORT, seen));
        }
    }
}

#[test]
fn no_key_and_counter_repeat_across_takeover_dual_active_and_restart() {
    let (mut world, seen) = connected(encrypted());
    let mut other = world.replace_branch("branch", 2);
    // Both nodes send the same packets in the same session, at the same time of day.
    other.now = world.branch.now;
    other.start_batch();
    for _ in 0..20 {
        capture(&mut world);
        std::mem::swap(&mut world.branch, &mut other);
    }
    world.run(100);
    for restart in [TestNetwork::restart_hub, |it: &mut TestNetwork| {
        it.replace_branch("branch", 1);
        // A node asks for lost sessions only once its own table is complete.
        it.branch
            .shared
            .set_coverage(types::GroupId::First, types::SessionSyncState::Complete);
    }] {
        restart(&mut world);
        world.run(1_500);
        assert!((0..10).all(|_| world.connection_works(PORT, seen)));
    }
    let headers: Vec<_> = world
        .waypoint_frames
        .iter()
        .filter_map(|it| Header::read(payload_of(&it.frame)))
        .collect();
    let pairs: BTreeSet<_> = headers.iter().map(|it| (it.salt, it.counter)).collect();
    let keys: BTreeSet<_> = headers.iter().map(|it| it.salt).collect();
    assert_eq!((headers.len(), pairs.len(), keys.len()), (63, 63, 5));
}

#[test]
fn both_recovery_modes_rebuild_a_lost_session() {
    for recovery in [
        Recovery::PacketBased,
        Recovery::InactivityBased(Duration::from_secs(1)),
    ] {
        let (mut world, seen) = connected(Sites {
            recovery,
            ..encrypted()
        });
        world.clear_hub_sessions();
        world.run(1_500);
        world.send_from_client(upload(PORT, ACK, PRIVATE));
        assert_eq!(path_counter(&world.hub, PathCounter::SessionRebuilt), 1);
        assert!(world.connection_works(PORT, seen));
        capture(&mut world);
    }
}

#[test]
fn secrets_rotate_without_loss_and_a_deleted_one_stops_working() {
    let (mut world, seen) = connected(encrypted());
    for secrets in [&["one", "two"][..], &["two", "one"], &["two"]] {
        for at_hub in [true, false] {
            commit(&mut world, at_hub, secrets);
            assert!(world.connection_works(PORT, seen));
        }
    }
    commit(&mut world, true, &["three"]);
    assert!(
        world
            .send_from_client(upload(PORT, ACK, PRIVATE))
            .is_empty()
    );
    assert_eq!(world.hub.drops(DropReason::PayloadForged), 1);
}

#[test]
fn a_service_that_only_one_router_encrypts_is_refused() {
    for (at_hub, text) in [(true, &b"clear"[..]), (false, PRIVATE)] {
        let (mut world, _) = connected(Sites::default());
        commit(&mut world, at_hub, &["one"]);
        assert!(world.send_from_client(upload(PORT, ACK, text)).is_empty());
        world.run(100);
        assert!(
            world
                .send_from_client(upload(PORT + 1, SYN, text))
                .is_empty()
        );
        assert!(world.hub.drops(DropReason::EncryptionMismatch) > 0);

        commit(&mut world, !at_hub, &["one"]);
        world.run(100);
        world.at_client.clear();
        assert!(
            world
                .send_from_client(upload(PORT, ACK, PRIVATE))
                .is_empty()
        );
        let reset = packet(&single_frame(std::mem::take(&mut world.at_client))).payload;
        assert!(
            matches!(reset, Payload::Tcp { flags, seq: 900, .. } if flags.rst()),
            "{reset:?}"
        );
        world.connect(PORT + 2);
    }
}

#[test]
fn a_peer_without_the_capability_gets_nothing() {
    let mut world = TestNetwork::new(encrypted());
    let security = world.sites.hub().peers.paths[0].security.clone();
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
        let (bfd, metadata) = payload_of(&hello.frame).split_at(wire::bfd::LEN);
        let (mut payload, mut header) = (bfd.to_vec(), Block::read(metadata).unwrap().header);
        header.capabilities = Some(Capabilities::CBC_HMAC);
        header.sent_us = header.sent_us.map(|it| it + 1_000_000);
        security
            .seal(
                &mut payload,
                (&header, &Attributes::default()),
                &[],
                header.sent_us.unwrap() / 1_000,
                [0; 16],
            )
            .unwrap();
        hello
            .frame
            .splice(hello.frame.len() - payload.len().., payload);
        world.inject(hello).unwrap();
    }
    world.branch.sent();
    assert_eq!(
        world.branch.receive(LAN, upload(PORT, SYN, PRIVATE)),
        Err(DropReason::EncryptionMismatch)
    );
    assert!(world.branch.sent().is_empty());
}

#[test]
fn icmp_errors_from_the_far_site_return_encrypted() {
    let (mut world, seen) = connected(encrypted());
    let delivered = single_frame(world.send_from_client(upload(PORT, ACK, PRIVATE)));
    let body = quoted(&delivered);
    let error =
        single_frame(world.send_from_server(server(&seen.ip.to_string()).icmp(3, 3, &body)));
    assert_eq!(error_in(&error), ErrorKind::Unreachable { code: 3 });
    assert!(
        world
            .send_from_client(client().ttl(2).tcp((PORT, 443), ACK, 100, 900, PRIVATE))
            .is_empty()
    );
    assert_eq!(
        error_in(&single_frame(world.at_client)),
        ErrorKind::TimeExceeded { code: 0 }
    );
}

#[test]
fn the_path_mtu_follows_icmp_errors_down_to_a_minimum() {
    let (mut world, _) = connected(Sites {
        has_nat: false,
        ..encrypted()
    });
    let sent = capture(&mut world).frame;
    for (reported, mtu) in [
        (9_000_u16, 1_432_u16),
        (1_400, 1_332),
        (1_450, 1_332),
        (0, 576),
    ] {
        let mut body = quoted(&sent);
        body[2..4].copy_from_slice(&reported.to_be_bytes());
        let error = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, NAT, BRANCH).icmp(3, 4, &body);
        assert_eq!(world.branch.receive(WAN, error), Ok(Outcome::Consumed));
        let sized = |length: u16| {
            client().dont_fragment().tcp(
                (PORT, 443),
                ACK,
                100,
                900,
                &vec![0; usize::from(length) - 40],
            )
        };
        single_frame(world.send_from_client(sized(mtu)));
        assert!(world.send_from_client(sized(mtu + 1)).is_empty());
        assert_eq!(
            error_in(&world.at_client.remove(0)),
            ErrorKind::TooBig { mtu: mtu.into() }
        );
    }
}

#[test]
fn pings_are_duplicated_and_sessions_leave_a_failed_path() {
    let (mut world, seen) = connected(Sites {
        resiliency: Resiliency::PacketDuplication,
        ..encrypted()
    });
    for round in 0..6 {
        world.drop_filter = Box::new(move |it| round > 2 && !it.is_spare);
        assert!(
            single_frame(world.send_from_client(client().echo(true, 7, PRIVATE)))
                .ends_with(PRIVATE)
        );
    }
    assert_eq!(
        path_counter(&world.hub, PathCounter::DuplicateEliminated),
        2
    );
    world.run(1_000);
    assert!(world.connection_works(PORT, seen));
}
