//! A path has only some ports, or room for only so many sessions.

use types::DropReason;

use super::sites::Sites;
use super::world::{SYN, World, is_on_the_spare, key, upload};

#[test]
fn sessions_pass_a_firewall_that_knows_only_the_port_range_and_are_recovered_there() {
    let mut world = World::new(Sites {
        ports: 2_000..=2_511,
        ..Sites::default()
    });
    world.loses =
        Box::new(|it| it.to_hub && !matches!(key(&it.frame).dst.port, 1_280 | 2_000..=2_511));
    let all: Vec<_> = (40_000..40_050).map(|it| (it, world.connect(it))).collect();
    world.restart_hub();
    world.run(500);
    assert!(all.into_iter().all(|(port, seen)| world.works(port, seen)));
}

#[test]
fn a_full_path_leaves_sessions_to_the_next_one_until_some_have_ended() {
    let mut world = World::new(Sites {
        workers: 1,
        max_waypoints: 2,
        ..Sites::default()
    });
    for _ in 0..2 {
        let ways = [1, 2, 3, 4, 5].map(|port| {
            world.ask(upload(port, SYN, b""));
            world.crossed.drain(..).next().map(|it| it.is_spare)
        });
        assert_eq!(
            ways,
            [Some(false), Some(false), Some(true), Some(true), None]
        );
        world.run(15_000);
    }
    assert_eq!(world.branch.drops(DropReason::WaypointConflict), 2);
}

#[test]
fn a_full_path_takes_the_sessions_of_one_that_fails() {
    let mut world = World::new(Sites {
        workers: 1,
        max_waypoints: 1,
        ..Sites::default()
    });
    let all = [1, 2].map(|port| (port, world.connect(port)));
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    for (port, seen) in all {
        assert!(is_on_the_spare(&mut world, port) && world.works(port, seen));
    }
}
