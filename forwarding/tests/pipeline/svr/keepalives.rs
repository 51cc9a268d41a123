//! Replayed first packets, NAT keepalives and the inventory after a takeover.

use std::time::Duration;

use forwarding::PathCounter;
use svr::Recovery;
use types::DropReason;

use super::sites::Sites;
use super::world::{TestNetwork, client, key, path_counter, server, single_frame};

#[test]
fn a_replayed_first_packet_is_refused_in_every_hmac_mode() {
    let changes: [fn(&mut TestNetwork); 3] = [
        |_| (),
        TestNetwork::clear_hub_sessions,
        TestNetwork::restart_hub,
    ];
    for (is_time_based, change) in changes.into_iter().flat_map(|it| [(true, it), (false, it)]) {
        let mut world = TestNetwork::new(Sites {
            is_time_based,
            recovery: Recovery::Disabled,
            ..Sites::default()
        });
        for _ in 0..2 {
            single_frame(world.send_from_client(client().udp(40_000, 53, b"once")));
        }
        let first = std::mem::take(&mut world.waypoint_frames);
        world.run(50);
        change(&mut world);
        for wait_ms in [0, 500, 12_000] {
            world.run(wait_ms);
            let is_expired = is_time_based && wait_ms > 6_000;
            let reason = if is_expired {
                DropReason::MetadataForged
            } else {
                DropReason::MetadataStale
            };
            for packet in &first {
                assert_eq!(world.inject(packet.clone()), Err(reason));
            }
        }
        world.connect(40_001);
    }
}

#[test]
fn regular_mode_works_with_any_clock() {
    let mut world = TestNetwork::new(Sites {
        is_time_based: false,
        payload_secrets: vec!["one"],
        ..Sites::default()
    });
    let (seen, origin_ms) = (world.connect(40_000), world.branch.origin_ms);
    for (ports, hours) in [(41_000..41_009, 5), (42_000..42_009, 2)] {
        world.branch.origin_ms = origin_ms + hours * 3_600_000;
        world.run(7_000);
        for port in ports {
            world.connect(port);
        }
    }
    world.replace_branch("branch", 2);
    world.run(50);
    assert!(world.connection_works(40_000, seen));
}

#[test]
fn keepalives_refresh_a_nat_binding_but_not_the_session() {
    for (has_nat, payload_secrets, expected) in [
        (true, vec![], 3),
        (false, vec!["one"], 3),
        (false, vec![], 0),
    ] {
        let keepalive = Some(Duration::from_secs(2));
        let mut world = TestNetwork::new(Sites {
            has_nat,
            keepalive,
            payload_secrets,
            ..Sites::default()
        });
        let seen = key(&single_frame(
            world.send_from_client(client().udp(40_000, 5_060, b"?")),
        ))
        .src;
        single_frame(
            world.send_from_server(server(&seen.ip.to_string()).udp(5_060, seen.port, b"!")),
        );
        let binding = key(&std::mem::take(&mut world.waypoint_frames)[0].frame);
        world.run(7_500);
        assert_eq!(
            world
                .waypoint_frames
                .iter()
                .filter(|it| key(&it.frame) == binding)
                .count(),
            expected
        );
        assert!(world.at_server.is_empty() && world.at_client.is_empty());
        if has_nat {
            world.run(310_000);
            assert_eq!((world.branch.sessions(), world.hub.sessions()), (0, 0));
        }
    }
}

#[test]
fn a_standby_with_some_sessions_gets_exactly_the_others() {
    for payload_secrets in [vec![], vec!["one"]] {
        let mut world = TestNetwork::new(Sites {
            payload_secrets,
            ..Sites::default()
        });
        let mut all: Vec<_> = (40_000..40_030)
            .map(|port| (port, world.connect(port)))
            .collect();
        let _never_replicated = world.branch.changes();
        all.extend((41_000..41_200).map(|port| (port, world.connect(port))));
        world.run(50);
        world.replace_branch("branch", 2);
        assert_eq!(world.branch.sessions(), 200);
        for wait_ms in [2_000, 12_000] {
            world.run(wait_ms);
            assert_eq!(
                (
                    world.branch.sessions(),
                    path_counter(&world.hub, PathCounter::SessionRecovered)
                ),
                (230, 30)
            );
        }
        assert!(
            all.iter()
                .all(|(port, seen)| world.connection_works(*port, *seen))
        );
    }
}
