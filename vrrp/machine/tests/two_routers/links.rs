//! Tests that the remaining links are served when both nodes lose a link.

use std::time::Duration;

use types::{PeerState, SwitchoverReason};
use vrrp_machine::{Event, GroupState, MemberId, TransitionCause};

use crate::two_routers::fixtures::{ADVERT_INTERVAL, DOWN_INTERVAL, last_transition_cause};
use crate::two_routers::world::{LINK_LATENCY, PairSetup, Simulation, group_plan};

const SECOND: Duration = Duration::from_secs(1);

/// The LAN keeps forwarding while the WAN switch restarts, whether the nodes lose that link together or one after the
/// other.
#[test]
fn switch_failure_on_both_nodes_does_not_interrupt_the_other_links() {
    for (first, apart) in [(0, 0), (1, 0), (0, 50), (1, 50), (0, 3_000), (1, 3_000)] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.set_link(first, 1, false);
        world.run_for(Duration::from_micros(apart));
        world.set_link(1 - first, 1, false);
        world.run_for(SECOND);
        let [active] = world.active_nodes()[..] else {
            panic!("exactly one node serves the LAN");
        };
        assert!(world.outage_time <= LINK_LATENCY, "{:?}", world.outage_time);
        // The switch comes back, and the Active node serves its link at once.
        world.reset_measurements();
        world.set_link(1 - first, 1, true);
        world.set_link(first, 1, true);
        world.run_for(SECOND);
        assert_eq!(world.active_nodes(), [active]);
        assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
        assert!(world.transitions(active).is_empty());
        let other = world.nodes[1 - active].group.state();
        assert_eq!(other, GroupState::Backup);
    }
}

#[test]
fn node_with_more_links_up_becomes_active() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.set_link(1, 0, false);
    world.run_for(SECOND);
    world.set_link(0, 0, false);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0], "the other one has no more");
    assert!(world.transitions(0).is_empty());
    world.set_link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1], "one is better than none");
    assert!(world.outage_time <= LINK_LATENCY, "{:?}", world.outage_time);
    assert_eq!(world.nodes[0].forwarding_epoch, None);
}

/// Without heartbeats from the peer the role is offered through VRRP, and forwarding continues meanwhile.
#[test]
fn node_without_a_peer_stays_active_on_its_remaining_links() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.kill(1);
    world.run_for(SECOND);
    world.reset_measurements();
    world.set_link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.outage_time, Duration::ZERO);
    let claim = world.nodes[0].group.state_for_heartbeat(false, world.now);
    assert_eq!((claim.state, claim.links_down()), (PeerState::Active, 1));
}

#[test]
fn node_with_a_link_down_yields_to_a_healthy_peer_without_heartbeats() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.are_ha_links_down = true;
    world.run_for(SECOND);
    world.reset_measurements();
    world.set_link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1]);
    assert_eq!(
        last_transition_cause(&world, 0),
        TransitionCause::LinkDown(MemberId(1))
    );
    assert_eq!(world.outage_time, Duration::ZERO);
}

/// A node that restarts with all links up, and receives advertisements but no heartbeats, preempts an Active node with
/// a link down.
#[test]
fn restarted_node_with_all_links_preempts_a_node_with_a_link_down() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.are_ha_links_down = true;
    world.kill(1);
    world.run_for(SECOND);
    world.set_link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
    world.reset_measurements();
    world.restart(1, group_plan(2, 110));
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1]);
    assert_eq!(world.outage_time, Duration::ZERO);
}

#[test]
fn standby_with_a_link_down_takes_over_from_a_dead_node() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.set_link(1, 1, false);
    world.run_for(SECOND);
    assert_eq!(
        world.nodes[1].group.state(),
        GroupState::Fault {
            down: vec![MemberId(1)]
        }
    );
    world.reset_measurements();
    world.kill(0);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1]);
    // The node waits longer, so that a router with all links could take over first.
    assert!(
        world.outage_time <= (DOWN_INTERVAL + ADVERT_INTERVAL) * 2,
        "{:?}",
        world.outage_time
    );
}

#[test]
fn two_nodes_starting_with_a_link_down_elect_one_active() {
    let mut world = Simulation::new(&PairSetup::default());
    for node in [0, 1] {
        world.set_link(node, 1, false);
        world.start(node);
    }
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.dual_active_time, Duration::ZERO);
}

/// Without heartbeats, an Active node that releases the role for lost neighbours takes it back if the standby has a
/// link down.
#[test]
fn role_offered_to_a_node_with_fewer_links_is_reclaimed() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.set_link(1, 1, false);
    world.run_for(SECOND);
    world.are_ha_links_down = true;
    world.run_for(SECOND);
    world.reset_measurements();
    world.dispatch(0, Event::Release(SwitchoverReason::OutOfReach));
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.outage_time, Duration::ZERO);
    assert!(world.transitions(1).is_empty());
}
