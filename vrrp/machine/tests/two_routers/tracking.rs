//! Tests that lost neighbours never cause preemption within the pair.

use std::time::Duration;

use vrrp_machine::{Action, Event, MemberId, PriorityPenalty};

use crate::two_routers::fixtures::{ADVERT_INTERVAL, third_party_advert};
use crate::two_routers::world::{PairSetup, Simulation, group_plan};

const SECOND: Duration = Duration::from_secs(1);

fn lost_neighbor_penalty_event(weight: u16) -> Event {
    Event::Tracked(PriorityPenalty {
        lost: weight,
        ..PriorityPenalty::default()
    })
}

fn recovering_neighbor_penalty_event(weight: u16) -> Event {
    Event::Tracked(PriorityPenalty {
        returning: weight,
        ..PriorityPenalty::default()
    })
}

/// A settled pair with preemption enabled. Node 0 has priority 200, and node 1 has 110.
fn preempting_pair() -> Simulation {
    Simulation::with_elected_active(&PairSetup {
        preempt: true,
        ..PairSetup::default()
    })
}

#[test]
fn standby_does_not_preempt_an_active_node_that_lost_tracked_neighbors() {
    for mut world in [
        Simulation::with_elected_active(&PairSetup::default()),
        preempting_pair(),
    ] {
        world.dispatch(0, lost_neighbor_penalty_event(150));
        world.run_for(SECOND * 5);
        assert_eq!(world.active_nodes(), [0]);
        assert!(
            world.transitions(1).is_empty(),
            "{:?}",
            world.transitions(1)
        );
        assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
    }
}

/// A tracked gateway that flaps for both nodes causes no failover, although one node always detects each change first.
#[test]
fn neighbor_flapping_for_both_nodes_causes_no_failover_without_ha_links() {
    let mut world = preempting_pair();
    world.are_ha_links_down = true;
    world.run_for(SECOND);
    world.reset_measurements();
    for first in [0, 1, 0, 1] {
        for event in [
            lost_neighbor_penalty_event(150),
            recovering_neighbor_penalty_event(150),
            lost_neighbor_penalty_event(0),
        ] {
            world.dispatch(first, event.clone());
            world.run_for(Duration::from_millis(90));
            world.dispatch(1 - first, event);
            world.run_for(SECOND * 2);
            assert_eq!(world.active_nodes(), [0]);
        }
    }
    assert!(world.transitions(0).is_empty() && world.transitions(1).is_empty());
}

#[test]
fn node_preempts_only_after_its_tracked_neighbors_have_fully_recovered() {
    let mut world = preempting_pair();
    world.dispatch(0, lost_neighbor_penalty_event(150));
    world.set_link(0, 0, false);
    world.run_for(SECOND);
    world.set_link(0, 0, true);
    world.dispatch(0, recovering_neighbor_penalty_event(150));
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1]);
    world.dispatch(0, lost_neighbor_penalty_event(0));
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
}

/// A restarted node does not preempt until its tracked neighbours have replied.
#[test]
fn node_does_not_preempt_while_its_tracked_neighbors_are_unconfirmed() {
    let mut world = preempting_pair();
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    let mut again = group_plan(1, 200);
    again.preempt_mode = true;
    world.restart(0, again);
    let doubts = PriorityPenalty {
        doubtful: 150,
        ..PriorityPenalty::default()
    };
    world.dispatch(0, Event::Tracked(doubts));
    world.run_for(SECOND * 3);
    assert_eq!(world.active_nodes(), [1]);
    world.dispatch(0, lost_neighbor_penalty_event(0));
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
}

/// A standby takes over from a dead node even if it reaches no tracked neighbour, because it is still better than no
/// router.
#[test]
fn standby_that_lost_all_tracked_neighbors_still_replaces_a_dead_node() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(1, lost_neighbor_penalty_event(250));
    world.kill(0);
    world.run_for(Duration::from_millis(50));
    assert_eq!(world.active_nodes(), [1]);
}

/// The advertised priority stays unchanged for one second, so that the pair can switch over first.
#[test]
fn tracking_penalty_lowers_the_advertised_priority_after_one_second() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, lost_neighbor_penalty_event(150));
    world.run_for(Duration::from_millis(990));
    world.dispatch(0, third_party_advert(MemberId(0), 80));
    assert_eq!(world.active_nodes(), [0]);
    let advertised_priority = |world: &Simulation| {
        let mut actions = world.nodes[0].action_log.iter().rev();
        actions.find_map(|(_, action)| match action {
            Action::Advertise { priority, .. } => Some(priority.get()),
            _ => None,
        })
    };
    assert_eq!(advertised_priority(&world), Some(200));
    world.run_for(ADVERT_INTERVAL * 3);
    assert_eq!(advertised_priority(&world), Some(50));
    world.dispatch(0, third_party_advert(MemberId(0), 80));
    assert_eq!(world.active_nodes(), Vec::<usize>::new());
}
