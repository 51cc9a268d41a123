//! Tests that the remaining links are served when both nodes lose a link.

use std::time::Duration;

use types::{PeerState, SwitchoverReason};
use vrrp_machine::{Cause, Event, GroupState, MemberId};

use crate::two_routers::pace::{DOWN, INTERVAL, last_cause};
use crate::two_routers::world::{LATENCY, Setup, World, plan};

const SECOND: Duration = Duration::from_secs(1);

/// The WAN's switch restarts, and each node notices at another moment, or both at the same.
#[test]
fn a_switch_that_fails_for_both_nodes_ends_nothing_but_what_it_carried() {
    for (first, apart) in [(0, 0), (1, 0), (0, 50), (1, 50), (0, 3_000), (1, 3_000)] {
        let mut world = World::settled(&Setup::default());
        world.link(first, 1, false);
        world.run_for(Duration::from_micros(apart));
        world.link(1 - first, 1, false);
        world.run_for(SECOND);
        let [active] = world.active()[..] else {
            panic!("somebody serves the LAN");
        };
        assert!(world.outage <= LATENCY, "{:?}", world.outage);
        // It comes back, and whoever has the role serves it at once.
        world.forget();
        world.link(1 - first, 1, true);
        world.link(first, 1, true);
        world.run_for(SECOND);
        assert_eq!(world.active(), [active]);
        assert_eq!(world.outage + world.dual_active, Duration::ZERO);
        assert!(world.transitions(active).is_empty());
        let other = world.nodes[1 - active].group.state();
        assert_eq!(other, GroupState::Backup);
    }
}

#[test]
fn the_role_goes_to_the_node_with_more_links() {
    let mut world = World::settled(&Setup::default());
    world.link(1, 0, false);
    world.run_for(SECOND);
    world.link(0, 0, false);
    world.run_for(SECOND);
    assert_eq!(world.active(), [0], "the other one has no more");
    assert!(world.transitions(0).is_empty());
    world.link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active(), [1], "one is better than none");
    assert!(world.outage <= LATENCY, "{:?}", world.outage);
    assert_eq!(world.nodes[0].gate, None);
}

/// Without a word of the other node the role is offered, and packets pass meanwhile.
#[test]
fn a_node_that_is_alone_serves_what_it_has() {
    let mut world = World::settled(&Setup::default());
    world.kill(1);
    world.run_for(SECOND);
    world.forget();
    world.link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
    assert_eq!(world.outage, Duration::ZERO);
    let told = world.nodes[0].group.claim(false, world.now);
    assert_eq!((told.state, told.links_down()), (PeerState::Active, 1));
}

#[test]
fn who_lost_a_link_gives_way_to_a_whole_node_that_is_not_heard() {
    let mut world = World::settled(&Setup::default());
    world.ha_cut = true;
    world.run_for(SECOND);
    world.forget();
    world.link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active(), [1]);
    assert_eq!(last_cause(&world, 0), Cause::LinkDown(MemberId(1)));
    assert_eq!(world.outage, Duration::ZERO);
}

/// It reboots, and hears on the LAN that somebody is active; heartbeats do not reach it.
#[test]
fn a_whole_node_that_returns_replaces_one_without_a_link() {
    let mut world = World::settled(&Setup::default());
    world.ha_cut = true;
    world.kill(1);
    world.run_for(SECOND);
    world.link(0, 1, false);
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
    world.forget();
    world.restart(1, plan(2, 110));
    world.run_for(SECOND);
    assert_eq!(world.active(), [1]);
    assert_eq!(world.outage, Duration::ZERO);
}

#[test]
fn a_standby_without_a_link_takes_over_from_a_dead_node() {
    let mut world = World::settled(&Setup::default());
    world.link(1, 1, false);
    world.run_for(SECOND);
    assert_eq!(
        world.nodes[1].group.state(),
        GroupState::Fault {
            down: vec![MemberId(1)]
        }
    );
    world.forget();
    world.kill(0);
    world.run_for(SECOND);
    assert_eq!(world.active(), [1]);
    // A whole one would have gone first.
    assert!(world.outage <= (DOWN + INTERVAL) * 2, "{:?}", world.outage);
}

#[test]
fn two_nodes_that_start_without_a_link_serve_the_rest() {
    let mut world = World::new(&Setup::default());
    for node in [0, 1] {
        world.link(node, 1, false);
        world.start(node);
    }
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
    assert_eq!(world.dual_active, Duration::ZERO);
}

/// By nobody's heartbeats: the standby lacks a link, and the active node something less.
#[test]
fn a_role_that_is_offered_to_a_worse_node_comes_back() {
    let mut world = World::settled(&Setup::default());
    world.link(1, 1, false);
    world.run_for(SECOND);
    world.ha_cut = true;
    world.run_for(SECOND);
    world.forget();
    world.give(0, Event::Release(SwitchoverReason::OutOfReach));
    world.run_for(SECOND);
    assert_eq!(world.active(), [0]);
    assert_eq!(world.outage, Duration::ZERO);
    assert!(world.transitions(1).is_empty());
}
