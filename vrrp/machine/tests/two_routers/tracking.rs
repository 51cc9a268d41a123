//! Tests that lost neighbours never cause preemption within the pair.

use std::time::Duration;

use vrrp_machine::{Action, Event, MemberId, PriorityPenalty};

use crate::two_routers::pace::{INTERVAL, foreign};
use crate::two_routers::world::{Setup, World, plan};

const SECOND: Duration = Duration::from_secs(1);

fn lost(weight: u16) -> Event {
    Event::Tracked(PriorityPenalty {
        lost: weight,
        ..PriorityPenalty::default()
    })
}

fn returning(weight: u16) -> Event {
    Event::Tracked(PriorityPenalty {
        returning: weight,
        ..PriorityPenalty::default()
    })
}

/// Node 0 has 200, node 1 has 110.
fn preempting() -> World {
    World::settled(&Setup {
        preempt: true,
        ..Setup::default()
    })
}

#[test]
fn the_peer_leaves_the_role_to_who_has_lost_more() {
    for mut world in [World::settled(&Setup::default()), preempting()] {
        world.give(0, lost(150));
        world.run_for(SECOND * 5);
        assert_eq!(world.active(), [0]);
        assert!(
            world.transitions(1).is_empty(),
            "{:?}",
            world.transitions(1)
        );
        assert_eq!(world.outage + world.dual_active, Duration::ZERO);
    }
}

/// One node notices a moment before the other one, each time that the gateway comes and goes.
#[test]
fn without_ha_links_a_neighbour_that_comes_and_goes_for_both_moves_nothing() {
    let mut world = preempting();
    world.ha_cut = true;
    world.run_for(SECOND);
    world.forget();
    for first in [0, 1, 0, 1] {
        for event in [lost(150), returning(150), lost(0)] {
            world.give(first, event.clone());
            world.run_for(Duration::from_millis(90));
            world.give(1 - first, event);
            world.run_for(SECOND * 2);
            assert_eq!(world.active(), [0]);
        }
    }
    assert!(world.transitions(0).is_empty() && world.transitions(1).is_empty());
}

#[test]
fn a_node_that_may_preempt_comes_back_when_it_is_sure_of_its_neighbours() {
    let mut world = preempting();
    world.give(0, lost(150));
    world.link(0, 0, false);
    world.run_for(SECOND);
    world.link(0, 0, true);
    world.give(0, returning(150));
    world.run_for(SECOND);
    assert_eq!(world.active(), [1]);
    world.give(0, lost(0));
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
}

/// Its process has just started, and has not heard of its neighbours yet.
#[test]
fn a_node_that_may_preempt_does_not_while_it_doubts() {
    let mut world = preempting();
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    let mut again = plan(1, 200);
    again.preempt_mode = true;
    world.restart(0, again);
    let doubts = PriorityPenalty {
        doubtful: 150,
        ..PriorityPenalty::default()
    };
    world.give(0, Event::Tracked(doubts));
    world.run_for(SECOND * 3);
    assert_eq!(world.active(), [1]);
    world.give(0, lost(0));
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
}

/// A router that reaches nothing is still better than none.
#[test]
fn who_has_lost_everything_takes_over_from_a_dead_node_all_the_same() {
    let mut world = World::settled(&Setup::default());
    world.give(1, lost(250));
    world.kill(0);
    world.run_for(Duration::from_millis(50));
    assert_eq!(world.active(), [1]);
}

/// The pair has the first second for itself.
#[test]
fn a_third_router_hears_of_it_after_a_second() {
    let mut world = World::settled(&Setup::default());
    world.give(0, lost(150));
    world.run_for(Duration::from_millis(990));
    world.give(0, foreign(MemberId(0), 80));
    assert_eq!(world.active(), [0]);
    let said = |world: &World| {
        let mut actions = world.nodes[0].actions.iter().rev();
        actions.find_map(|(_, action)| match action {
            Action::Advertise { priority, .. } => Some(priority.get()),
            _ => None,
        })
    };
    assert_eq!(said(&world), Some(200));
    world.run_for(INTERVAL * 3);
    assert_eq!(said(&world), Some(50));
    world.give(0, foreign(MemberId(0), 80));
    assert_eq!(world.active(), Vec::<usize>::new());
}
