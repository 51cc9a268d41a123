//! Tests of takeover and its timing after the loss of a node, a link or heartbeats.

use std::time::Duration;

use types::{NodeId, SwitchoverReason};
use vrrp_machine::{Action, Event, GroupState, MemberId, Priority, StateName, TransitionCause};

use crate::two_routers::fixtures::{
    ADVERT_INTERVAL, DOWN_INTERVAL, SKEW_TIME, last_transition_cause,
};
use crate::two_routers::world::{PairSetup, Simulation, at_ms};

#[test]
fn simultaneous_start_elects_exactly_one_active_node() {
    for priorities in [[200, 110], [110, 200], [100, 100]] {
        let mut world = Simulation::new(&PairSetup {
            priorities,
            ..PairSetup::default()
        });
        world.start(0);
        world.start(1);
        world.run_until(at_ms(500));
        let better = usize::from(priorities[1] >= priorities[0]);
        assert_eq!(world.active_nodes(), [better], "{priorities:?}");
        assert_eq!(world.dual_active_time, Duration::ZERO, "{priorities:?}");
        assert!(
            world.outage_time <= DOWN_INTERVAL * 2,
            "{:?}",
            world.outage_time
        );
    }
}

/// Without HA links both nodes become Active at once, and advertisements alone must leave one. The LAN and WAN
/// addresses would select different winners, so the group breaks the tie by node ID.
#[test]
fn simultaneous_start_at_equal_priority_without_ha_links_leaves_one_active() {
    let mut world = Simulation::new(&PairSetup {
        priorities: [100, 100],
        ..PairSetup::default()
    });
    world.start(0);
    world.start(1);
    // The nodes exchange heartbeats before the link fails, so each has the other's addresses.
    world.run_until(at_ms(20));
    world.are_ha_links_down = true;
    world.run_until(at_ms(500));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.dual_active_time <= ADVERT_INTERVAL * 2,
        "{:?}",
        world.dual_active_time
    );
}

#[test]
fn a_dead_node_is_replaced_within_the_down_interval_even_without_ha_links() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.are_ha_links_down = true;
    world.run_for(Duration::from_millis(100));
    assert_eq!(
        world.active_nodes(),
        [0],
        "the loss of the HA link alone does nothing"
    );
    world.reset_measurements();
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.outage_time <= Duration::from_millis(36),
        "{:?}",
        world.outage_time
    );
    assert_eq!(
        last_transition_cause(&world, 1),
        TransitionCause::ActiveDownTimer
    );
}

#[test]
fn heartbeat_timeout_speeds_up_takeover_from_a_dead_node() {
    for killed_at_us in [0, 1_300, 4_900, 7_500, 9_900] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.run_for(Duration::from_micros(killed_at_us));
        world.kill(0);
        world.run_for(Duration::from_millis(100));
        assert_eq!(world.active_nodes(), [1]);
        // 15 ms without heartbeat or 15 ms without advert, then the skew.
        let bound = Duration::from_millis(15) + crate::two_routers::world::LINK_LATENCY + SKEW_TIME;
        assert!(world.outage_time <= bound, "{:?}", world.outage_time);
        assert_eq!(
            last_transition_cause(&world, 1),
            TransitionCause::PeerSilent
        );
    }
}

#[test]
fn takeover_raises_the_epoch_and_enables_forwarding_before_advertising() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    let before = world.nodes[0].forwarding_epoch.unwrap();
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    let epoch = world.nodes[1].forwarding_epoch.unwrap();
    assert!(epoch > before);
    assert_eq!(epoch.owner(), Some(NodeId(2)));
    let priority = Priority::from_config(110).unwrap();
    let advertise = |member| Action::Advertise { member, priority };
    let announce = |member| Action::Announce { member };
    let first: Vec<_> = world.nodes[1]
        .action_log
        .iter()
        .take(6)
        .map(|(_, action)| action.clone())
        .collect();
    assert_eq!(
        first,
        [
            Action::OpenGate(epoch),
            advertise(MemberId(0)),
            advertise(MemberId(1)),
            announce(MemberId(0)),
            announce(MemberId(1)),
            Action::Heartbeat,
        ]
    );
}

#[test]
fn link_loss_fails_over_the_whole_redundancy_group_at_once() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.is_lan_partitioned[0] = true;
    world.set_link(0, 0, false);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.outage_time <= crate::two_routers::world::LINK_LATENCY * 2,
        "{:?}",
        world.outage_time
    );
    assert_eq!(
        last_transition_cause(&world, 1),
        TransitionCause::PeerReleased(Some(SwitchoverReason::OutOfReach))
    );
    assert_eq!(
        world.nodes[0].group.state(),
        GroupState::Fault {
            down: vec![MemberId(0)]
        }
    );
    assert_eq!(world.nodes[0].forwarding_epoch, None);
    // The node drains on its other link until the peer is Active. It sends priority 0 only on the working link.
    let actions_taken: Vec<_> = world.nodes[0]
        .action_log
        .iter()
        .map(|(_, a)| a.clone())
        .collect();
    assert_eq!(actions_taken[0], Action::Drain);
    assert_eq!(
        actions_taken[1],
        Action::Advertise {
            member: MemberId(1),
            priority: Priority::RELEASE_ACTIVE_ROLE
        }
    );
    assert_eq!(actions_taken[2], Action::Heartbeat);
}

#[test]
fn link_loss_fails_over_by_priority_zero_when_the_ha_links_are_down_too() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.are_ha_links_down = true;
    world.run_for(Duration::from_millis(50));
    world.reset_measurements();
    world.is_lan_partitioned[0] = true;
    world.set_link(0, 0, false);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.outage_time <= SKEW_TIME + crate::two_routers::world::LINK_LATENCY,
        "{:?}",
        world.outage_time
    );
    assert_eq!(
        last_transition_cause(&world, 1),
        TransitionCause::PriorityZero
    );
}

#[test]
fn late_thread_wakeup_delays_takeover_by_one_interval_only_once() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.kill(0);
    world.run_for(Duration::from_millis(20));
    let awake = world.now + Duration::from_millis(200);
    let group = &mut world.nodes[1].group;
    group.handle(Event::Late(Duration::from_millis(190)), awake);
    assert_eq!(group.handle(Event::Tick, awake), []);
    let again = awake + Duration::from_millis(9);
    group.handle(Event::Late(Duration::from_millis(50)), again);
    let granted = awake + ADVERT_INTERVAL;
    assert_eq!(group.next_deadline(), Some(granted));
    assert!(!group.handle(Event::Tick, granted).is_empty());
    assert_eq!(group.state_name(), StateName::Active);
}
