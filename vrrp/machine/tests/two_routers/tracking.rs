//! Tests that lost neighbours never cause preemption within the pair.

use std::time::Duration;

use vrrp_machine::{Action, Event, MemberId, PriorityPenalty};

use crate::two_routers::fixtures::{INTERVAL, third_party_advert};
use crate::two_routers::world::{Setup, Simulation, plan};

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

/// A settled pair with preemption enabled. Node 0 has priority 200, and node 1 has 110.
fn preempting() -> Simulation {
    Simulation::settled(&Setup {
        preempt: true,
        ..Setup::default()
    })
}

#[test]
fn standby_does_not_preempt_an_active_node_that_lost_tracked_neighbors() {
    for mut world in [Simulation::settled(&Setup::default()), preempting()] {
        world.dispatch(0, lost(150));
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

/// Each time the gateway fails or recovers, one node detects that shortly before the other.
#[test]
fn neighbor_flapping_for_both_nodes_causes_no_failover_without_ha_links() {
    let mut world = preempting();
    world.ha_cut = true;
    world.run_for(SECOND);
    world.reset_measurements();
    for first in [0, 1, 0, 1] {
        for event in [lost(150), returning(150), lost(0)] {
            world.dispatch(first, event.clone());
            world.run_for(Duration::from_millis(90));
            world.dispatch(1 - first, event);
            world.run_for(SECOND * 2);
            assert_eq!(world.active(), [0]);
        }
    }
    assert!(world.transitions(0).is_empty() && world.transitions(1).is_empty());
}

#[test]
fn node_preempts_only_after_its_tracked_neighbors_have_fully_recovered() {
    let mut world = preempting();
    world.dispatch(0, lost(150));
    world.set_link(0, 0, false);
    world.run_for(SECOND);
    world.set_link(0, 0, true);
    world.dispatch(0, returning(150));
    world.run_for(SECOND);
    assert_eq!(world.active(), [1]);
    world.dispatch(0, lost(0));
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
}

/// The node has just restarted, and has no replies from its neighbours yet.
#[test]
fn node_does_not_preempt_while_its_tracked_neighbors_are_unconfirmed() {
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
    world.dispatch(0, Event::Tracked(doubts));
    world.run_for(SECOND * 3);
    assert_eq!(world.active(), [1]);
    world.dispatch(0, lost(0));
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
}

/// A router that reaches no tracked neighbour is still better than none.
#[test]
fn standby_that_lost_all_tracked_neighbors_still_replaces_a_dead_node() {
    let mut world = Simulation::settled(&Setup::default());
    world.dispatch(1, lost(250));
    world.kill(0);
    world.run_for(Duration::from_millis(50));
    assert_eq!(world.active(), [1]);
}

/// The advertised priority stays unchanged for one second, so that the pair can switch over first.
#[test]
fn tracking_penalty_lowers_the_advertised_priority_after_one_second() {
    let mut world = Simulation::settled(&Setup::default());
    world.dispatch(0, lost(150));
    world.run_for(Duration::from_millis(990));
    world.dispatch(0, third_party_advert(MemberId(0), 80));
    assert_eq!(world.active(), [0]);
    let advertised_priority = |world: &Simulation| {
        let mut actions = world.nodes[0].actions.iter().rev();
        actions.find_map(|(_, action)| match action {
            Action::Advertise { priority, .. } => Some(priority.get()),
            _ => None,
        })
    };
    assert_eq!(advertised_priority(&world), Some(200));
    world.run_for(INTERVAL * 3);
    assert_eq!(advertised_priority(&world), Some(50));
    world.dispatch(0, third_party_advert(MemberId(0), 80));
    assert_eq!(world.active(), Vec::<usize>::new());
}
