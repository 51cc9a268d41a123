//! Tests of switchover and revert.

use std::time::Duration;

use types::{PeerState, SwitchoverReason};
use vrrp_machine::{
    Action, Advert, AdvertInterval, Event, GroupReport, GroupState,
    MAX_SIMULATED_FAILURE_ADVERT_INTERVALS, MemberId, Priority, TransitionCause,
};

use crate::two_routers::fixtures::{ADVERT_INTERVAL, DOWN_INTERVAL};
use crate::two_routers::world::{MEMBER_COUNT, PairSetup, Simulation, at_ms, group_plan};

/// Whether node 0 has emitted `report`.
fn has_reported(world: &Simulation, report: &GroupReport) -> bool {
    let mut actions = world.nodes[0].action_log.iter();
    actions.any(|(_, action)| matches!(action, Action::Report(reported) if reported == report))
}

#[test]
fn restored_link_returns_the_node_to_backup_without_a_second_failover() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.set_link(0, 0, false);
    world.run_for(Duration::from_millis(50));
    world.set_link(0, 0, true);
    world.reset_measurements();
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.active_nodes(), [1]);
    assert_eq!(world.nodes[0].group.state(), GroupState::Backup);
    assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
}

#[test]
fn planned_switchover_takes_one_heartbeat_and_does_not_revert() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(5));
    assert_eq!(world.active_nodes(), [1]);
    assert!(world.nodes[0].is_draining, "frames are under way to it");
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.active_nodes(), [1]);
    assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
    assert_eq!(world.nodes[0].forwarding_epoch, None);
    let max_drain = ADVERT_INTERVAL + crate::two_routers::world::LINK_LATENCY;
    assert!(
        world.dual_forwarding_time <= max_drain,
        "{:?}",
        world.dual_forwarding_time
    );
    assert_eq!(world.nodes[0].group.state(), GroupState::Backup);
    // One heartbeat in each direction.
    let after = crate::two_routers::world::LINK_LATENCY * 2;
    assert!(has_reported(&world, &GroupReport::HandedOver { after }));
}

#[test]
fn node_simulating_failure_forwards_until_the_peer_takes_over() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, Event::PlayDead);
    let mut dead = Simulation::with_elected_active(&PairSetup::default());
    dead.kill(0);
    for world in [&mut world, &mut dead] {
        world.run_for(DOWN_INTERVAL);
        assert_eq!(world.active_nodes(), [1]);
    }
    assert_eq!(world.outage_time, Duration::ZERO);
    let [reported, silent] = [0, 1].map(|node| {
        let last = world.transitions(node);
        last.last().map(|last| last.cause)
    });
    assert_eq!(
        reported,
        Some(TransitionCause::Release(SwitchoverReason::Drill))
    );
    assert_eq!(silent, Some(TransitionCause::PeerSilent));
    // The handover is reported one link latency after a real failure's outage would have ended.
    let after = dead.outage_time + crate::two_routers::world::LINK_LATENCY;
    let taken = GroupReport::HandedOver { after };
    assert!(
        has_reported(&world, &taken),
        "{after:?}: {:?}",
        world.nodes[0].action_log
    );
    let claim = world.nodes[0].group.state_for_heartbeat(true, world.now);
    assert_eq!(
        (claim.state, claim.parting),
        (PeerState::Backup, Some(SwitchoverReason::Drill))
    );
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.dual_active_time <= crate::two_routers::world::LINK_LATENCY,
        "{:?}",
        world.dual_active_time
    );
}

#[test]
fn simulated_failure_times_out_and_reannounces_if_the_peer_does_not_take_over() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.is_lan_partitioned = [false, true];
    // The peer receives a third-party Active router on the second LAN, and so does not take over.
    let third = Advert {
        priority: Priority::from_advert(250),
        interval: AdvertInterval::from_centiseconds(100).unwrap(),
        source: "203.0.113.99".parse().unwrap(),
    };
    let member = MemberId(1);
    world.dispatch(
        1,
        Event::Heard {
            member,
            advert: third,
        },
    );
    world.dispatch(0, Event::PlayDead);
    assert!(world.nodes[0].group.is_simulating_failure());
    world.run_for(ADVERT_INTERVAL * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS);
    assert!(!world.nodes[0].group.is_simulating_failure());
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
    let announcements = world.nodes[0].action_log.iter().map(|(_, action)| action);
    let announcements: Vec<_> = announcements
        .filter(|action| matches!(action, Action::Announce { .. }))
        .collect();
    assert_eq!(announcements.len(), usize::from(MEMBER_COUNT));
}

#[test]
fn simulated_failure_ends_when_the_peer_dies_or_loses_a_link() {
    let faults: [fn(&mut Simulation); 2] =
        [|world| world.set_link(1, 0, false), |world| world.kill(1)];
    for fault in faults {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.dispatch(0, Event::PlayDead);
        world.run_for(ADVERT_INTERVAL);
        fault(&mut world);
        world.run_for(ADVERT_INTERVAL * 2);
        assert!(!world.nodes[0].group.is_simulating_failure());
        world.run_for(ADVERT_INTERVAL * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS * 2);
        assert_eq!(world.active_nodes(), [0]);
        assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
    }
}

#[test]
fn simulated_failure_causes_no_outage_when_the_ha_links_fail() {
    for millis in 0..40 {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.dispatch(0, Event::PlayDead);
        world.run_for(Duration::from_millis(millis));
        world.are_ha_links_down = true;
        world.run_for(ADVERT_INTERVAL * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS * 2);
        assert_eq!(world.active_nodes().len(), 1, "{millis} ms");
        assert_eq!(world.outage_time, Duration::ZERO, "{millis} ms");
        let longest = crate::two_routers::world::LINK_LATENCY * 2;
        assert!(
            world.dual_active_time <= longest,
            "{millis} ms: {:?}",
            world.dual_active_time
        );
    }
}

#[test]
fn simulated_failure_requires_an_active_node_with_a_live_peer() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(1, Event::PlayDead);
    world.kill(1);
    world.run_for(DOWN_INTERVAL);
    world.dispatch(0, Event::PlayDead);
    assert!(
        !world
            .nodes
            .iter()
            .any(|node| node.group.is_simulating_failure())
    );
}

#[test]
fn forced_switchover_moves_the_role_at_once_even_to_a_node_with_a_link_down() {
    for reason in [
        SwitchoverReason::Order,
        SwitchoverReason::Stop,
        SwitchoverReason::Maintenance,
    ] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        world.set_link(1, 0, false);
        world.run_for(Duration::from_millis(20));
        world.reset_measurements();
        world.dispatch(0, Event::Release(reason));
        world.run_for(Duration::from_millis(5));
        assert_eq!(world.active_nodes(), [1], "{reason:?}");
        world.run_for(Duration::from_millis(500));
        assert_eq!(world.active_nodes(), [1], "{reason:?}");
        assert_eq!(world.outage_time, Duration::ZERO);
    }
}

#[test]
fn node_in_maintenance_takes_over_only_from_a_dead_peer() {
    let mut world = Simulation::with_elected_active(&PairSetup {
        preempt: true,
        ..PairSetup::default()
    });
    world.dispatch(0, Event::Maintenance(true));
    world.dispatch(0, Event::Release(SwitchoverReason::Maintenance));
    world.run_for(Duration::from_secs(2));
    assert_eq!(
        world.active_nodes(),
        [1],
        "the better node does not preempt"
    );
    world.reset_measurements();
    world.kill(1);
    world.run_for(DOWN_INTERVAL);
    assert_eq!(world.active_nodes(), [0]);
    world.restart(1, group_plan(2, 110));
    world.run_for(Duration::from_millis(300));
    assert_eq!(world.active_nodes(), [0], "nor is it preempted");
    world.reset_measurements();
    world.dispatch(0, Event::Maintenance(false));
    world.run_for(Duration::from_secs(2));
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
}

#[test]
fn node_retakes_the_role_at_once_if_its_successor_dies_after_a_switchover() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(5));
    assert_eq!(world.active_nodes(), [1]);
    world.kill(1);
    world.reset_measurements();
    world.run_for(DOWN_INTERVAL);
    assert_eq!(world.active_nodes(), [0]);
}

/// Draining continues while any link is up, and ends when the last one goes down.
#[test]
fn forwarding_after_a_switchover_ends_when_the_last_link_goes_down() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, Event::Release(SwitchoverReason::Order));
    assert!(world.nodes[0].is_draining);
    world.set_link(0, 1, false);
    assert!(world.nodes[0].is_draining);
    world.set_link(0, 0, false);
    assert_eq!(world.nodes[0].forwarding_epoch, None);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [1]);
}

#[test]
fn released_role_is_reclaimed_if_no_router_takes_over() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.kill(1);
    world.run_for(Duration::from_millis(50));
    world.reset_measurements();
    world.dispatch(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(300));
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(
        world.outage_time,
        Duration::ZERO,
        "packets went on meanwhile"
    );
}

#[test]
fn graceful_shutdown_hands_the_active_role_to_the_peer_at_once() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, Event::Shutdown);
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.outage_time <= crate::two_routers::world::LINK_LATENCY,
        "{:?}",
        world.outage_time
    );
}

#[test]
fn restarted_node_stays_backup_and_learns_the_epoch() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.kill(0);
    world.run_for(Duration::from_millis(200));
    let epoch = world.nodes[1].forwarding_epoch.unwrap();
    world.reset_measurements();
    world.restart(0, group_plan(1, 200));
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.active_nodes(), [1]);
    assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
    assert_eq!(world.nodes[0].group.highest_epoch(), epoch);
    // And back again, under a yet higher epoch.
    world.kill(1);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [0]);
    assert!(world.nodes[0].forwarding_epoch.unwrap() > epoch);
}

#[test]
fn higher_priority_node_takes_the_role_back_with_preemption() {
    let mut world = Simulation::with_elected_active(&PairSetup {
        preempt: true,
        ..PairSetup::default()
    });
    world.kill(0);
    world.run_for(Duration::from_millis(200));
    assert_eq!(world.active_nodes(), [1]);
    let mut better = group_plan(1, 200);
    better.preempt_mode = true;
    world.restart(0, better);
    world.reset_measurements();
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.outage_time, Duration::ZERO);
    assert!(
        world.dual_active_time <= crate::two_routers::world::LINK_LATENCY,
        "{:?}",
        world.dual_active_time
    );
}

#[test]
fn node_does_not_take_over_during_its_startup_takeover_delay() {
    let mut world = Simulation::new(&PairSetup {
        startup_takeover_delay: Duration::from_millis(300),
        ..PairSetup::default()
    });
    world.start(1);
    world.run_until(at_ms(299));
    assert_eq!(world.active_nodes(), Vec::<usize>::new());
    let reported = world.nodes[1]
        .group
        .state_for_heartbeat(false, at_ms(299))
        .state;
    assert_eq!(reported, PeerState::Initialize);
    world.run_until(at_ms(300));
    assert_eq!(world.active_nodes(), [1]);
}

#[test]
fn higher_epoch_in_another_group_keeps_the_role_but_raises_the_next_epoch() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    let (before, elsewhere) = (world.nodes[0].forwarding_epoch, types::Epoch(0x902));
    for node in [0, 1] {
        world.dispatch(node, Event::OtherGroupsEpoch(elsewhere));
    }
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.nodes[0].forwarding_epoch, before);
    world.dispatch(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(100));
    assert!(world.nodes[1].forwarding_epoch > Some(elsewhere));
}
