//! Tests of simulated link failures and of reclaiming the role after a drill.

use std::time::Duration;

use types::SwitchoverReason;
use vrrp_machine::{Event, MemberId};

use crate::two_routers::world::{PairSetup, Simulation, at_ms};

fn switchover_reason(world: &Simulation) -> Option<SwitchoverReason> {
    world.nodes[0]
        .group
        .state_for_heartbeat(true, at_ms(0))
        .parting
}

#[test]
fn injected_link_failure_moves_the_role_without_packet_loss() {
    for members in [&[0][..], &[0, 1]] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.dispatch(0, Event::InjectedFault(true));
        for member in members {
            world.dispatch(0, Event::LinkDown(MemberId(*member)));
        }
        assert!(world.nodes[0].is_draining && world.nodes[0].forwarding_epoch.is_some());
        world.run_for(Duration::from_millis(100));
        assert_eq!(world.active_nodes(), [1]);
        assert_eq!(world.outage_time, Duration::ZERO);
        assert_eq!(
            switchover_reason(&world),
            Some(SwitchoverReason::Drill),
            "it is wanted back"
        );
    }
}

#[test]
fn active_role_is_requested_back_only_if_released_for_a_failover_drill() {
    for (given, reported) in [
        (SwitchoverReason::Drill, SwitchoverReason::Recall),
        (SwitchoverReason::Order, SwitchoverReason::Order),
    ] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.dispatch(0, Event::Release(given));
        world.run_for(Duration::from_millis(100));
        world.dispatch(0, Event::Recall);
        assert_eq!(switchover_reason(&world), Some(reported));
    }
}
