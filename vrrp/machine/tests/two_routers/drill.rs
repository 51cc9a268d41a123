//! Tests of simulated link failures and of reclaiming the role after a drill.

use std::time::Duration;

use types::SwitchoverReason;
use vrrp_machine::{Event, MemberId};

use crate::two_routers::world::{Setup, World, ms};

fn parting(world: &World) -> Option<SwitchoverReason> {
    world.nodes[0].group.claim(true, ms(0)).parting
}

#[test]
fn a_feint_moves_the_role_as_a_lost_link_does_and_costs_no_packet() {
    for members in [&[0][..], &[0, 1]] {
        let mut world = World::settled(&Setup::default());
        world.give(0, Event::InjectedFault(true));
        for member in members {
            world.give(0, Event::LinkDown(MemberId(*member)));
        }
        assert!(world.nodes[0].lingers && world.nodes[0].gate.is_some());
        world.run_for(Duration::from_millis(100));
        assert_eq!(world.active(), [1]);
        assert_eq!(world.outage, Duration::ZERO);
        assert_eq!(
            parting(&world),
            Some(SwitchoverReason::Drill),
            "it is wanted back"
        );
    }
}

#[test]
fn only_what_was_lent_is_called_back() {
    for (given, told) in [
        (SwitchoverReason::Drill, SwitchoverReason::Recall),
        (SwitchoverReason::Order, SwitchoverReason::Order),
    ] {
        let mut world = World::settled(&Setup::default());
        world.give(0, Event::Release(given));
        world.run_for(Duration::from_millis(100));
        world.give(0, Event::Recall);
        assert_eq!(parting(&world), Some(told));
    }
}
