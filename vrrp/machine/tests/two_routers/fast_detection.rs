//! Fast failure detection at the default advertisement interval.

use std::time::Duration;

use proptest::prelude::*;
use vrrp_machine::AdvertInterval;
use vrrp_machine::fast_detection::Evidence::{CarrierLost, PortUnreachable};

use crate::two_routers::world::{PairSetup, Simulation, at_ms};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A pair whose first node is Active, `phase_ms` after a routine liveness probe.
fn pair_at_default_timers(phase_ms: u64) -> Simulation {
    let mut world = Simulation::with_elected_active(&PairSetup {
        advert_interval: AdvertInterval::DEFAULT,
        ..PairSetup::default()
    });
    world.run_until(at_ms(4_000));
    world.send_routine_liveness_probe(1);
    world.run_for(ms(phase_ms));
    assert_eq!(world.active_nodes(), [0]);
    world.reset_measurements();
    world
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn failed_node_is_replaced_within_31_ms(phase_ms in 1..1_000_u64, has_power: bool) {
        let mut world = pair_at_default_timers(phase_ms);
        world.kill(0);
        world.run_for(ms(1));
        world.suspect_peer(1, if has_power { PortUnreachable } else { CarrierLost });
        world.run_for(ms(100));
        prop_assert_eq!(world.active_nodes(), [1]);
        prop_assert_eq!(world.outage_time, ms(if has_power { 16 } else { 31 }));
    }

    #[test]
    fn silent_machine_is_replaced_within_50_ms(phase_ms in 1..1_000_u64) {
        let mut world = pair_at_default_timers(phase_ms);
        world.kill(0);
        world.run_for(ms(100));
        prop_assert_eq!(world.active_nodes(), [1]);
        prop_assert!(world.outage_time <= ms(50), "{:?}", world.outage_time);
    }

    #[test]
    fn stalled_process_is_not_taken_for_a_silent_machine(stall_ms in 1..1_000_u64, drops_pings: bool) {
        let mut world = pair_at_default_timers(1);
        world.drops_pings = drops_pings;
        for _ in 0..2 {
            world.send_routine_liveness_probe(1);
            world.run_for(ms(1_000));
        }
        world.stall(0, ms(stall_ms));
        world.run_for(ms(4_000));
        prop_assert!(world.transitions(1).is_empty());
    }

    #[test]
    fn flapping_ha_cable_causes_no_takeover_while_both_nodes_stall(
        is_lan_partitioned: bool,
        flaps in prop::collection::vec((1..30_u64, 1..200_u64, 0..300_u64, 1..300_u64), 1..10),
    ) {
        let mut world = pair_at_default_timers(1);
        world.is_lan_partitioned[0] = is_lan_partitioned;
        for (active_stall, standby_stall, down, up) in flaps {
            world.are_ha_links_down = true;
            world.stall(0, ms(active_stall));
            world.run_for(ms(1));
            world.suspect_peer(1, CarrierLost);
            world.run_for(ms(down % 30));
            world.stall(1, ms(standby_stall));
            world.run_for(ms(30 + standby_stall + down));
            world.are_ha_links_down = false;
            world.run_for(ms(up));
        }
        prop_assert!(world.transitions(1).is_empty());
    }

    #[test]
    fn stall_as_long_as_a_recent_one_causes_no_takeover(stall_ms in 30..400_u64) {
        let mut world = pair_at_default_timers(1);
        world.stall(0, ms(stall_ms));
        world.run_for(ms(2_000));
        world.are_ha_links_down = true;
        world.stall(0, ms(stall_ms));
        world.run_for(ms(1));
        world.suspect_peer(1, CarrierLost);
        world.run_for(ms(4_000));
        prop_assert!(world.transitions(1).is_empty());
    }
}

#[test]
fn false_evidence_causes_no_takeover_while_heartbeats_arrive_even_if_no_probe_passes() {
    let mut world = pair_at_default_timers(1);
    world.is_lan_partitioned = [true; 2];
    for _ in 0..5_000 {
        world.suspect_peer(1, PortUnreachable);
        world.run_for(ms(1));
    }
    assert!(world.transitions(1).is_empty());
}
