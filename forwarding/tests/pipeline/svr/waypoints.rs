//! Tests of paths with a restricted port range or a session limit.

use types::DropReason;

use super::sites::SiteSettings;
use super::world::{SYN, TestNetwork, client_segment, flow_key_of, uses_spare_path};

#[test]
fn sessions_and_their_recovery_stay_within_the_configured_port_range() {
    let mut world = TestNetwork::new(SiteSettings {
        waypoint_ports: 2_000..=2_511,
        ..SiteSettings::default()
    });
    world.drop_filter = Box::new(|it| {
        it.to_hub && !matches!(flow_key_of(&it.frame).dst.port, 1_280 | 2_000..=2_511)
    });
    let all: Vec<_> = (40_000..40_050).map(|it| (it, world.connect(it))).collect();
    world.restart_hub();
    world.run_for_ms(500);
    assert!(
        all.into_iter()
            .all(|(port, seen)| world.connection_works(port, seen))
    );
}

#[test]
fn new_sessions_use_the_next_path_while_one_is_at_its_session_limit() {
    let mut world = TestNetwork::new(SiteSettings {
        workers: 1,
        max_sessions_per_path: 2,
        ..SiteSettings::default()
    });
    for _ in 0..2 {
        let paths_taken = [1, 2, 3, 4, 5, 6, 7].map(|port| {
            let delivered = world.send_from_client(client_segment(port, SYN, b""));
            let crossed = world.svr_session_frames.drain(..).next();
            match (delivered.len(), crossed.map(|it| it.is_on_spare_path)) {
                (0, _) => "none",
                (_, Some(false)) => "first",
                (_, Some(true)) => "spare",
                (_, None) => "tunnel",
            }
        });
        assert_eq!(
            paths_taken,
            [
                "first", "first", "spare", "spare", "tunnel", "tunnel", "none"
            ]
        );
        world.run_for_ms(15_000);
    }
    assert_eq!(world.branch.drop_count(DropReason::WaypointConflict), 2);
}

#[test]
fn failover_may_exceed_the_target_paths_session_limit() {
    let mut world = TestNetwork::new(SiteSettings {
        workers: 1,
        max_sessions_per_path: 1,
        ..SiteSettings::default()
    });
    let all = [1, 2].map(|port| (port, world.connect(port)));
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.run_for_ms(400);
    for (port, seen) in all {
        assert!(uses_spare_path(&mut world, port) && world.connection_works(port, seen));
    }
}
