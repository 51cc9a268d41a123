//! Tests of conflict probes, without heartbeats and on LANs that pass ARP but not VRRP.

use std::time::Duration;

use types::{ConflictProbe, Epoch, Instant, SwitchoverReason};
use vrrp_machine::{Action, DetectionSource, Event, MemberId, TransitionCause};

use crate::two_routers::fixtures::{ADVERT_INTERVAL, last_transition_cause};
use crate::two_routers::split::dual_active_reports;
use crate::two_routers::world::{PairSetup, Simulation, group_plan};

const SECOND: Duration = Duration::from_secs(1);

/// The times at which either node sent a conflict probe.
fn probe_times(world: &Simulation) -> Vec<Instant> {
    let actions = world.nodes.iter().flat_map(|node| &node.action_log);
    let probes = actions.filter(|(_, action)| matches!(action, Action::Probe(_)));
    probes.map(|(at, _)| *at).collect()
}

/// A fully partitioned pair in which both nodes are Active, the second under the higher epoch.
fn partitioned_pair() -> Simulation {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    (
        world.is_lan_partitioned,
        world.are_ha_links_down,
        world.drops_adverts,
    ) = ([true; 2], true, true);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0, 1]);
    world
}

#[test]
fn probes_resolve_dual_active_by_epoch_in_one_interval_and_keep_the_loser_backup() {
    for phase in 0..20 {
        let mut world = partitioned_pair();
        world.run_for(SECOND * phase / 20 + ADVERT_INTERVAL / 7);
        world.reset_measurements();
        world.is_lan_partitioned = [false, phase % 2 == 0];
        let healed = world.now;
        world.run_for(SECOND * 20);
        assert_eq!(world.active_nodes(), [1]);
        let winner = world.nodes[1].forwarding_epoch.unwrap();
        assert_eq!(
            last_transition_cause(&world, 0),
            TransitionCause::HigherEpoch(winner)
        );
        let unnoticed = probe_times(&world).into_iter().min().unwrap() - healed;
        assert!(unnoticed <= SECOND);
        assert!(
            world.dual_active_time <= unnoticed + ADVERT_INTERVAL,
            "in phase {phase}"
        );
        assert_eq!(world.outage_time, Duration::ZERO);
        assert!(matches!(
            dual_active_reports(&world)[..],
            [(DetectionSource::Probe, _)]
        ));
        assert!(
            probe_times(&world).len() <= 20 + 6,
            "{:?}",
            probe_times(&world)
        );
    }
}

#[test]
fn backup_takes_over_with_a_higher_epoch_when_the_peers_conflict_probes_stop() {
    let mut world = partitioned_pair();
    world.dispatch(1, Event::SeenEpoch(Epoch((40 << 8) | 2)));
    world.is_lan_partitioned = [false; 2];
    world.run_for(SECOND * 5);
    let winner = world.nodes[1].forwarding_epoch.unwrap();
    world.reset_measurements();
    world.kill(1);
    world.run_for(SECOND * 5);
    assert!(world.nodes[0].forwarding_epoch > Some(winner));
    assert!(
        world.outage_time <= SECOND * 7 / 2,
        "{:?}",
        world.outage_time
    );
}

#[test]
fn node_with_more_links_wins_dual_active_regardless_of_epoch() {
    let mut world = partitioned_pair();
    world.set_link(1, 1, false);
    world.run_for(SECOND);
    world.is_lan_partitioned = [false; 2];
    let lost = world.nodes[1].forwarding_epoch;
    world.run_for(SECOND * 2);
    assert!(world.nodes[0].forwarding_epoch > lost);
    world.reset_measurements();
    world.run_for(SECOND * 10);
    assert_eq!(world.active_nodes(), [0]);
    assert_eq!(world.transitions(1), []);
}

#[test]
fn probes_do_not_delay_a_takeover_when_adverts_are_delivered() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.are_ha_links_down = true;
    world.run_for(SECOND * 3 / 2);
    assert_eq!(probe_times(&world).len(), 2);
    world.kill(0);
    world.run_for(SECOND);
    assert!(
        world.outage_time <= ADVERT_INTERVAL * 4,
        "{:?}",
        world.outage_time
    );
}

#[test]
fn nodes_with_two_way_heartbeats_neither_send_nor_accept_probes() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    let probe = ConflictProbe {
        epoch: Epoch((999 << 8) | 2),
        links_down: 0,
        hears_us: true,
    };
    for _ in 0..300 {
        let member = MemberId(0);
        world.dispatch(0, Event::Probed { member, probe });
        world.run_for(ADVERT_INTERVAL);
    }
    assert_eq!(
        (world.active_nodes(), probe_times(&world)),
        (vec![0], vec![])
    );
    assert!(world.nodes[0].group.highest_epoch() < probe.epoch);
}

/// Conflict probes stay rate limited when a conflict never resolves, because the winner's frames do not reach the other
/// node.
#[test]
fn unresolved_dual_active_sends_at_most_five_probes_a_second() {
    let mut world = partitioned_pair();
    (world.is_lan_partitioned, world.drops_adverts) = ([false; 2], false);
    world.lan_rx_blocked = [[false, true]; 2];
    world.run_for(SECOND);
    world.reset_measurements();
    world.run_for(SECOND * 10);
    assert!(
        probe_times(&world).len() <= 10 * (5 + 1) + 2,
        "{}",
        probe_times(&world).len()
    );
}

#[test]
fn dual_active_is_resolved_despite_frame_loss() {
    for seed in 1..200 {
        let mut world = partitioned_pair();
        (world.is_lan_partitioned, world.drops_adverts) = ([false; 2], seed % 2 == 0);
        (world.loss_percent, world.rng_state) = (30, seed);
        world.run_for(SECOND * 2);
        world.loss_percent = 0;
        world.run_for(SECOND * 4);
        world.reset_measurements();
        world.run_for(SECOND * 4);
        assert_eq!(
            world.dual_active_time + world.outage_time,
            Duration::ZERO,
            "seed {seed}"
        );
    }
}

#[test]
fn conflict_probes_keep_a_node_backup_after_it_steps_down_or_restarts() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    (world.are_ha_links_down, world.drops_adverts) = (true, true);
    while world.active_nodes().len() < 2 {
        world.run_for(ADVERT_INTERVAL / 10);
    }
    world.run_for(ADVERT_INTERVAL / 10);
    world.dispatch(
        0,
        Event::SeenEpoch(world.nodes[1].forwarding_epoch.unwrap()),
    );
    world.run_for(SECOND * 10);
    assert!(matches!(
        dual_active_reports(&world)[..],
        [(DetectionSource::Cluster, _)]
    ));
    world.reset_measurements();
    let mut again = group_plan(1, 200);
    again.start_hold = SECOND;
    world.restart(0, again);
    world.run_for(SECOND * 10);
    assert_eq!(
        (world.active_nodes(), world.dual_active_time),
        (vec![1], Duration::ZERO)
    );
}

#[test]
fn bfd_failure_on_every_link_triggers_takeover_despite_recent_conflict_probes() {
    // The Backup that the probes hold back has received advertisements earlier.
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, Event::Release(SwitchoverReason::Order));
    world.run_for(SECOND);
    (world.are_ha_links_down, world.drops_adverts) = (true, true);
    world.run_for(SECOND * 2);
    assert_eq!(world.active_nodes(), [0]);
    world.kill(0);
    for (member, active) in [(0, vec![]), (1, vec![1])] {
        world.dispatch(
            1,
            Event::RouterSilent(MemberId(member), ADVERT_INTERVAL * 3),
        );
        world.run_for(ADVERT_INTERVAL * 2);
        assert_eq!(world.active_nodes(), active);
    }
}

#[test]
fn forged_probes_cannot_exhaust_the_epoch_counter() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.kill(1);
    world.run_for(SECOND);
    for links_down in [0].into_iter().chain([9; 500]) {
        let probe = ConflictProbe {
            epoch: Epoch((8_000_000 << 8) | 2),
            links_down,
            hears_us: true,
        };
        let member = MemberId(0);
        world.dispatch(0, Event::Probed { member, probe });
        world.run_for(ADVERT_INTERVAL / 10);
    }
    assert_eq!(
        (world.active_nodes(), world.outage_time),
        (vec![0], Duration::ZERO)
    );
    assert!(world.nodes[0].group.highest_epoch().takeover_count() < 1_010);
}

#[test]
fn conflict_probe_reporting_a_link_down_lets_the_backup_take_over() {
    let mut world = partitioned_pair();
    world.is_lan_partitioned = [false; 2];
    world.run_for(SECOND * 2);
    world.set_link(1, 1, false);
    world.run_for(SECOND + ADVERT_INTERVAL * 10);
    assert_eq!(world.active_nodes(), [0]);
}
