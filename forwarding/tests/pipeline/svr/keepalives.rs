//! Tests of replayed first packets, NAT keepalives, and the session inventory that a node sends after a takeover.

use std::time::Duration;

use forwarding::PathCounter;
use svr::LostSessionDetection;
use types::DropReason;

use super::sites::SiteSettings;
use super::world::{
    TestNetwork, client_to_server, flow_key_of, from_server_to, path_counter, single_frame,
};

#[test]
fn a_replayed_first_packet_is_refused_in_every_hmac_mode() {
    let changes: [fn(&mut TestNetwork); 3] = [
        |_| (),
        TestNetwork::clear_hub_sessions,
        TestNetwork::restart_hub,
    ];
    for (signatures_expire, change) in changes.into_iter().flat_map(|it| [(true, it), (false, it)])
    {
        let mut world = TestNetwork::new(SiteSettings {
            signatures_expire,
            lost_session_detection: LostSessionDetection::Disabled,
            ..SiteSettings::default()
        });
        for _ in 0..2 {
            single_frame(world.send_from_client(client_to_server().udp(40_000, 53, b"once")));
        }
        let first = std::mem::take(&mut world.svr_session_frames);
        world.run_for_ms(50);
        change(&mut world);
        for wait_ms in [0, 500, 12_000] {
            world.run_for_ms(wait_ms);
            let is_expired = signatures_expire && wait_ms > 6_000;
            let reason = if is_expired {
                DropReason::MetadataForged
            } else {
                DropReason::MetadataStale
            };
            for packet in &first {
                assert_eq!(world.inject_frame(packet.clone()), Err(reason));
            }
        }
        world.connect(40_001);
    }
}

#[test]
fn sessions_work_despite_clock_skew_when_signatures_are_not_time_based() {
    let mut world = TestNetwork::new(SiteSettings {
        signatures_expire: false,
        payload_secrets: vec!["one"],
        ..SiteSettings::default()
    });
    let (seen, origin_ms) = (world.connect(40_000), world.branch.start_unix_ms);
    for (ports, hours) in [(41_000..41_009, 5), (42_000..42_009, 2)] {
        world.branch.start_unix_ms = origin_ms + hours * 3_600_000;
        world.run_for_ms(7_000);
        for port in ports {
            world.connect(port);
        }
    }
    world.replace_branch("branch", 2);
    world.run_for_ms(50);
    assert!(world.connection_works(40_000, seen));
}

#[test]
fn keepalives_refresh_a_nat_binding_but_not_the_session() {
    for (first_path_has_nat, payload_secrets, expected) in [
        (true, vec![], 3),
        (false, vec!["one"], 3),
        (false, vec![], 0),
    ] {
        let keepalive_interval = Some(Duration::from_secs(2));
        let mut world = TestNetwork::new(SiteSettings {
            first_path_has_nat,
            keepalive_interval,
            payload_secrets,
            ..SiteSettings::default()
        });
        let seen = flow_key_of(&single_frame(
            world.send_from_client(client_to_server().udp(40_000, 5_060, b"?")),
        ))
        .src;
        single_frame(
            world
                .send_from_server(from_server_to(&seen.ip.to_string()).udp(5_060, seen.port, b"!")),
        );
        let binding = flow_key_of(&std::mem::take(&mut world.svr_session_frames)[0].frame);
        world.run_for_ms(7_500);
        assert_eq!(
            world
                .svr_session_frames
                .iter()
                .filter(|it| flow_key_of(&it.frame) == binding)
                .count(),
            expected
        );
        assert!(world.received_by_server.is_empty() && world.received_by_client.is_empty());
        if first_path_has_nat {
            world.run_for_ms(310_000);
            assert_eq!(
                (world.branch.session_count(), world.hub.session_count()),
                (0, 0)
            );
        }
    }
}

#[test]
fn takeover_recovers_only_the_unreplicated_sessions_from_the_svr_peer() {
    for payload_secrets in [vec![], vec!["one"]] {
        let mut world = TestNetwork::new(SiteSettings {
            payload_secrets,
            ..SiteSettings::default()
        });
        let mut all: Vec<_> = (40_000..40_030)
            .map(|port| (port, world.connect(port)))
            .collect();
        let _never_replicated = world.branch.take_session_changes();
        all.extend((41_000..41_200).map(|port| (port, world.connect(port))));
        world.run_for_ms(50);
        world.replace_branch("branch", 2);
        assert_eq!(world.branch.session_count(), 200);
        for wait_ms in [2_000, 12_000] {
            world.run_for_ms(wait_ms);
            assert_eq!(
                (
                    world.branch.session_count(),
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
