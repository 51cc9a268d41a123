//! Tests of partitions and their recovery.

use std::time::Duration;

use types::{Epoch, NodeId};
use vrrp_machine::{Action, DetectionSource, Event, GroupReport, TransitionCause};

use crate::two_routers::fixtures::{ADVERT_INTERVAL, last_transition_cause};
use crate::two_routers::world::{LINK_LATENCY, PairSetup, Simulation};

/// The dual-active reports of both nodes: how each incident was detected, and its maximum duration.
pub(crate) fn dual_active_reports(world: &Simulation) -> Vec<(DetectionSource, Duration)> {
    let actions = world.nodes.iter().flat_map(|node| &node.action_log);
    let reports = actions.filter_map(|(_, action)| match action {
        Action::Report(GroupReport::DualActive(it)) => Some((it.found_by, it.at_most)),
        _ => None,
    });
    reports.collect()
}

#[test]
fn dual_active_incident_is_reported_once_with_its_detection_source() {
    for (lan_cut, ha_cut, expected_source) in [
        (true, false, DetectionSource::Heartbeat),
        (false, true, DetectionSource::Advertisement),
        (true, true, DetectionSource::Cluster),
    ] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        (world.is_lan_partitioned, world.are_ha_links_down) = ([true; 2], true);
        world.run_for(Duration::from_millis(1_500));
        (world.is_lan_partitioned, world.are_ha_links_down) = ([lan_cut; 2], ha_cut);
        if expected_source == DetectionSource::Cluster {
            world.dispatch(
                0,
                Event::SeenEpoch(world.nodes[1].forwarding_epoch.unwrap()),
            );
        }
        world.run_for(ADVERT_INTERVAL * 2);
        let [(found_by, at_most)] = dual_active_reports(&world)[..] else {
            panic!("{:?}", dual_active_reports(&world));
        };
        assert_eq!(found_by, expected_source);
        assert!(
            (world.dual_active_time..world.dual_active_time + ADVERT_INTERVAL * 4)
                .contains(&at_most)
        );
    }
}

#[test]
fn dual_active_winner_does_not_yield_to_the_losers_committed_epoch() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    (world.is_lan_partitioned, world.are_ha_links_down) = ([true; 2], true);
    world.run_for(Duration::from_secs(1));
    let lost = world.nodes[1].forwarding_epoch.unwrap();
    world.drops_conflict_probes = true;
    world.is_lan_partitioned = [false; 2];
    world.run_for(ADVERT_INTERVAL * 5);
    world.dispatch(0, Event::SeenEpoch(lost));
    assert_eq!(world.active_nodes(), [0]);
    assert!(world.nodes[0].forwarding_epoch > Some(lost));
}

#[test]
fn preemption_is_not_reported_as_dual_active() {
    let mut world = Simulation::new(&PairSetup {
        preempt: true,
        ..PairSetup::default()
    });
    for node in [1, 0] {
        world.start(node);
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.active_nodes(), [node]);
    }
    assert_eq!(dual_active_reports(&world), []);
}

#[test]
fn partition_of_only_one_lan_does_not_cause_dual_active() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.is_lan_partitioned[0] = true;
    world.are_ha_links_down = true;
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.dual_active_time, Duration::ZERO);
}

/// A partition of LAN and WAN causes no takeover while the peer's heartbeats report Active, because a path has failed
/// rather than a node.
#[test]
fn partition_of_all_lans_is_reported_without_takeover_while_heartbeats_arrive() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.is_lan_partitioned = [true; 2];
    world.run_for(Duration::from_secs(2));
    assert_eq!(world.active_nodes(), [0]);
    let reports: Vec<_> = world.nodes[1]
        .action_log
        .iter()
        .map(|(_, a)| a.clone())
        .collect();
    let unheard = Action::Report(GroupReport::AdvertsUnheard { peer: NodeId(1) });
    assert_eq!(reports, [unheard]);
    // The peer's failure is still detected, and the skew time has already elapsed.
    world.reset_measurements();
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active_nodes(), [1]);
    assert!(
        world.outage_time <= Duration::from_millis(16),
        "{:?}",
        world.outage_time
    );
}

#[test]
fn dual_active_after_a_full_partition_is_resolved_by_epoch_within_one_interval() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.is_lan_partitioned = [true; 2];
    world.are_ha_links_down = true;
    world.run_for(Duration::from_secs(1));
    assert_eq!(
        world.active_nodes(),
        [0, 1],
        "both are Active during the partition"
    );
    let winner = world.nodes[1].forwarding_epoch.unwrap();
    assert!(winner > world.nodes[0].forwarding_epoch.unwrap());
    world.reset_measurements();
    world.is_lan_partitioned = [false; 2];
    world.are_ha_links_down = false;
    world.run_for(Duration::from_secs(1));
    assert!(
        world.dual_active_time <= ADVERT_INTERVAL,
        "{:?}",
        world.dual_active_time
    );
    assert_eq!(world.outage_time, Duration::ZERO);
    assert_eq!(
        world.active_nodes(),
        [1],
        "the later claim wins against the better priority"
    );
    assert_eq!(world.nodes[1].forwarding_epoch, Some(winner));
    assert_eq!(
        last_transition_cause(&world, 0),
        TransitionCause::HigherEpoch(winner)
    );
    let ended = world.transitions(0).last().unwrap().epoch;
    assert_eq!(
        ended.owner(),
        Some(NodeId(1)),
        "the report names the epoch that ended"
    );
    let announced = world.nodes[1]
        .action_log
        .iter()
        .filter(|(_, action)| matches!(action, Action::Announce { .. }))
        .count();
    assert!(announced >= 2, "the addresses are announced again");
}

/// The loser steps down on the first heartbeat or Raft record, so none of its heartbeats as Active reaches the winner.
#[test]
fn dual_active_winner_announces_although_it_never_heard_the_loser_as_active() {
    for is_told_by_raft in [false, true] {
        let mut world = Simulation::with_elected_active(&PairSetup::default());
        (world.is_lan_partitioned, world.are_ha_links_down) = ([true; 2], true);
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.active_nodes(), [0, 1]);
        if is_told_by_raft {
            let winner = world.nodes[1].forwarding_epoch.unwrap();
            world.dispatch(0, Event::SeenEpoch(winner));
        }
        (world.are_ha_links_down, world.ha_rx_blocked) = (false, [false, true]);
        world.run_for(ADVERT_INTERVAL * 2);
        assert_eq!(world.active_nodes(), [1]);

        world.reset_measurements();
        (world.is_lan_partitioned, world.ha_rx_blocked) = ([false; 2], [false; 2]);
        world.run_for(Duration::from_secs(1));
        let actions = world.nodes[1].action_log.iter();
        let announced = actions.filter(|(_, action)| matches!(action, Action::Announce { .. }));
        assert_eq!(announced.count(), 2, "once for each member");
    }
}

/// Without an HA link, all members select the same winner: by epoch, or by priority if probes are dropped. The test
/// heals the partition at 20 phases of the advertisement interval.
#[test]
fn dual_active_without_ha_links_ends_within_an_interval_of_the_first_advert() {
    for (priorities, drops_probes, winner) in [
        ([100, 100], true, 1),
        ([110, 100], true, 0),
        ([100, 100], false, 0),
        ([110, 100], false, 1),
    ] {
        for phase in 0..20 {
            let mut world = Simulation::with_elected_active(&PairSetup {
                priorities,
                ..PairSetup::default()
            });
            world.drops_conflict_probes = drops_probes;
            (world.is_lan_partitioned, world.are_ha_links_down) = ([true; 2], true);
            world.run_for(Duration::from_secs(1) + ADVERT_INTERVAL * phase / 20);
            assert_eq!(world.active_nodes(), [0, 1]);
            world.reset_measurements();
            world.is_lan_partitioned = [false; 2];
            let healed = world.now;
            world.run_for(Duration::from_secs(1));
            assert_eq!(world.active_nodes(), [winner]);
            let actions = world.nodes.iter().flat_map(|node| &node.action_log);
            let adverts = actions.filter(|(_, action)| matches!(action, Action::Advertise { .. }));
            let unnoticed = adverts.map(|(at, _)| *at - healed).min().unwrap() + LINK_LATENCY;
            let lasts = world.dual_active_time.saturating_sub(unnoticed);
            assert!(lasts <= ADVERT_INTERVAL, "{lasts:?} in phase {phase}");
            assert_eq!(world.outage_time, Duration::ZERO);
        }
    }
}

#[test]
fn higher_epoch_in_the_raft_log_makes_the_active_node_step_down() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    let ours = world.nodes[0].forwarding_epoch.unwrap();
    world.dispatch(0, Event::SeenEpoch(ours));
    assert_eq!(
        world.active_nodes(),
        [0],
        "the node's own epoch changes nothing"
    );
    let newer = ours.next_claimable_by(NodeId(2));
    world.dispatch(0, Event::SeenEpoch(newer));
    assert_eq!(world.active_nodes(), Vec::<usize>::new());
    assert_eq!(
        last_transition_cause(&world, 0),
        TransitionCause::HigherEpoch(newer)
    );
    world.run_for(Duration::from_millis(500));
    let [active] = world.active_nodes()[..] else {
        panic!("exactly one");
    };
    assert!(world.nodes[active].forwarding_epoch.unwrap() > newer);
}

/// An Active node that has lost its stored epoch and claimed a low one raises it above the epoch that the standby has
/// seen.
#[test]
fn active_node_raises_its_epoch_when_the_standby_reports_a_higher_one() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    let ours = world.nodes[0].forwarding_epoch.unwrap();
    let forgotten = Epoch(ours.0 + (5 << 8));
    world.dispatch(1, Event::SeenEpoch(forgotten));
    world.run_for(Duration::from_millis(20));
    assert_eq!(world.active_nodes(), [0]);
    assert!(world.nodes[0].forwarding_epoch.unwrap() > forgotten);
    assert_eq!(world.outage_time + world.dual_active_time, Duration::ZERO);
}

#[test]
fn uptime_tiebreaker_keeps_the_older_node_active_at_equal_priority() {
    for (priorities, uptime_tiebreaker, stays) in [
        ([100, 100], [true, true], 0),
        ([100, 100], [true, false], 0),
        ([100, 100], [false, true], 1),
        ([110, 100], [true, true], 1),
    ] {
        let mut world = Simulation::new(&PairSetup {
            priorities,
            uptime_tiebreaker,
            ..PairSetup::default()
        });
        for node in [0, 1] {
            world.start(node);
            world.run_for(Duration::from_secs(1));
        }
        for is_cut in [true, false] {
            world.reset_measurements();
            (world.is_lan_partitioned, world.are_ha_links_down) = ([is_cut; 2], is_cut);
            world.run_for(Duration::from_secs(1));
        }
        assert_eq!(
            world.active_nodes(),
            [stays],
            "{priorities:?} {uptime_tiebreaker:?}"
        );
        assert!(
            world.dual_active_time <= ADVERT_INTERVAL,
            "{:?}",
            world.dual_active_time
        );
        assert_eq!(world.outage_time, Duration::ZERO);
    }
}
