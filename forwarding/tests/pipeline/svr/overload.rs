//! The paths of an overloaded hub. The routers' detection time is 300 ms.

use std::time::Duration;

use forwarding::PathCounter;
use svr::Status;
use types::DropReason;
use types::digest::splitmix64;

use super::key_settings::sites_with_key_pairs;
use super::sites::SiteSettings;
use super::world::{TestNetwork, path_counter, path_statuses};

const DETECTION_TIME_MS: u64 = 300;
const MAX_DELAY_MS: u64 = 10_000;

/// Runs the routers while the hub's last processor counts drops for `reason`.
fn run_overloaded(world: &mut TestNetwork, reason: DropReason, ms: u64) {
    for _ in 0..ms / 10 {
        let counters = world.hub.counters.last().unwrap();
        counters.drops.add(reason, 1_000);
        world.run_for_ms(10);
    }
}

fn lose_19_of_20_frames_to_the_hub(world: &mut TestNetwork) {
    let mut count = 0;
    world.drop_filter = Box::new(move |it| {
        count += 1;
        it.to_hub && !splitmix64(count).is_multiple_of(20)
    });
}

fn flaps(world: &TestNetwork) -> [u64; 2] {
    [&world.branch, &world.hub].map(|it| path_counter(it, PathCounter::Flap))
}

#[test]
fn hellos_that_the_router_drops_itself_take_no_path_down() {
    for reason in [
        DropReason::ReceiveOverrun,
        DropReason::QueueFull,
        DropReason::QueueTimeout,
    ] {
        let mut world = TestNetwork::new(sites_with_key_pairs());
        lose_19_of_20_frames_to_the_hub(&mut world);
        run_overloaded(&mut world, reason, 60_000);
        assert_eq!(flaps(&world), [0; 2], "{reason:?}");
        assert_eq!(path_statuses(&world.hub), [Status::Up; 3]);
    }
}

#[test]
fn router_that_starts_under_a_flood_waits_for_its_paths() {
    let mut world = TestNetwork::new(SiteSettings::default());
    world.drop_filter = Box::new(|it| it.to_hub);
    world.restart_hub();
    run_overloaded(&mut world, DropReason::ReceiveOverrun, 5_000);
    assert_eq!(path_statuses(&world.hub), [Status::Unknown; 3]);
    run_overloaded(&mut world, DropReason::ReceiveOverrun, 8_100);
    assert_eq!(path_statuses(&world.hub), [Status::Down; 3]);
}

#[test]
fn flood_delays_the_detection_of_a_dead_path_by_ten_seconds_at_most() {
    // If only the way to the branch is dead, its hellos still arrive, without the hub's discriminator.
    for loses_both_ways in [true, false] {
        let mut world = TestNetwork::new(SiteSettings::default());
        world.drop_filter =
            Box::new(move |it| !it.is_on_spare_path && (loses_both_ways || !it.to_hub));
        let bound_ms = DETECTION_TIME_MS * (2 - u64::from(loses_both_ways)) + MAX_DELAY_MS;
        run_overloaded(&mut world, DropReason::ReceiveOverrun, bound_ms + 10);
        assert_eq!(
            path_statuses(&world.hub),
            [Status::Down, Status::Down, Status::Up]
        );
    }
}

#[test]
fn dead_path_is_found_one_detection_time_after_the_last_overload_drop() {
    let mut world = TestNetwork::new(SiteSettings::default());
    world.drop_filter = Box::new(|_| true);
    run_overloaded(&mut world, DropReason::ReceiveOverrun, 2_000);
    assert_eq!(path_statuses(&world.hub), [Status::Up; 3]);
    run_overloaded(&mut world, DropReason::AccessDenied, DETECTION_TIME_MS + 10);
    assert_eq!(path_statuses(&world.hub), [Status::Down; 3]);
}

#[test]
fn late_processor_first_reads_the_hellos_that_wait_for_it() {
    let mut world = TestNetwork::new(SiteSettings::default());
    world.hub.advance(Duration::from_millis(DETECTION_TIME_MS));
    world.hub.shards[0].expire_sessions_and_frames(&mut world.hub.outbox);
    world.run_for_ms(1_000);
    assert_eq!(flaps(&world), [0; 2]);
}

#[test]
fn hellos_overtake_forwarded_traffic_and_probes_do_not() {
    let world = TestNetwork::new(SiteSettings::default());
    assert_eq!(
        world.hub.outbox.control_frame_count,
        path_counter(&world.hub, PathCounter::SentHello)
    );
}
