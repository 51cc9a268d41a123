//! Tests of partitions and their recovery.

use std::time::Duration;

use types::{Epoch, NodeId};
use vrrp_machine::{Action, Cause, DetectionSource, Event, Report};

use crate::two_routers::pace::{INTERVAL, last_cause};
use crate::two_routers::world::{LATENCY, Setup, World};

/// What either node has said of two that were Active.
pub(crate) fn reports(world: &World) -> Vec<(DetectionSource, Duration)> {
    let actions = world.nodes.iter().flat_map(|node| &node.actions);
    let reports = actions.filter_map(|(_, action)| match action {
        Action::Report(Report::DualActive(it)) => Some((it.found_by, it.at_most)),
        _ => None,
    });
    reports.collect()
}

#[test]
fn each_time_is_reported_once_with_what_has_ended_it() {
    for (lan_cut, ha_cut, messenger) in [
        (true, false, DetectionSource::Heartbeat),
        (false, true, DetectionSource::Advertisement),
        (true, true, DetectionSource::Cluster),
    ] {
        let mut world = World::settled(&Setup::default());
        (world.lan_cut, world.ha_cut) = ([true; 2], true);
        world.run_for(Duration::from_millis(1_500));
        (world.lan_cut, world.ha_cut) = ([lan_cut; 2], ha_cut);
        if messenger == DetectionSource::Cluster {
            world.give(0, Event::SeenEpoch(world.nodes[1].gate.unwrap()));
        }
        world.run_for(INTERVAL * 2);
        let [(found_by, at_most)] = reports(&world)[..] else {
            panic!("{:?}", reports(&world));
        };
        assert_eq!(found_by, messenger);
        assert!((world.dual_active..world.dual_active + INTERVAL * 4).contains(&at_most));
    }
}

#[test]
fn who_wins_by_adverts_does_not_give_way_to_the_record_of_the_loser() {
    let mut world = World::settled(&Setup::default());
    (world.lan_cut, world.ha_cut) = ([true; 2], true);
    world.run_for(Duration::from_secs(1));
    let lost = world.nodes[1].gate.unwrap();
    world.drops_probes = true;
    world.lan_cut = [false; 2];
    world.run_for(INTERVAL * 5);
    world.give(0, Event::SeenEpoch(lost));
    assert_eq!(world.active(), [0]);
    assert!(world.nodes[0].gate > Some(lost));
}

#[test]
fn who_is_preempted_reports_nothing() {
    let mut world = World::new(&Setup {
        preempt: true,
        ..Setup::default()
    });
    for node in [1, 0] {
        world.start(node);
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.active(), [node]);
    }
    assert_eq!(reports(&world), []);
}

#[test]
fn a_split_of_the_lan_alone_makes_no_second_active() {
    let mut world = World::settled(&Setup::default());
    world.lan_cut[0] = true;
    world.ha_cut = true;
    world.run_for(Duration::from_secs(5));
    assert_eq!(world.active(), [0]);
    assert_eq!(world.dual_active, Duration::ZERO);
}

/// LAN and WAN are split, but the peer says that it is Active: a path is broken, no node.
#[test]
fn a_split_of_all_lans_is_reported_but_moves_nothing_while_the_peer_speaks() {
    let mut world = World::settled(&Setup::default());
    world.lan_cut = [true; 2];
    world.run_for(Duration::from_secs(2));
    assert_eq!(world.active(), [0]);
    let reports: Vec<_> = world.nodes[1]
        .actions
        .iter()
        .map(|(_, a)| a.clone())
        .collect();
    let unheard = Action::Report(Report::AdvertsUnheard { peer: NodeId(1) });
    assert_eq!(reports, [unheard]);
    // The peer's death is noticed all the same, and there is no skew left to wait for.
    world.forget();
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active(), [1]);
    assert!(
        world.outage <= Duration::from_millis(16),
        "{:?}",
        world.outage
    );
}

#[test]
fn a_complete_split_heals_by_epoch_within_one_interval() {
    let mut world = World::settled(&Setup::default());
    world.lan_cut = [true; 2];
    world.ha_cut = true;
    world.run_for(Duration::from_secs(1));
    assert_eq!(
        world.active(),
        [0, 1],
        "nobody can know better during the split"
    );
    let winner = world.nodes[1].gate.unwrap();
    assert!(winner > world.nodes[0].gate.unwrap());
    world.forget();
    world.lan_cut = [false; 2];
    world.ha_cut = false;
    world.run_for(Duration::from_secs(1));
    assert!(world.dual_active <= INTERVAL, "{:?}", world.dual_active);
    assert_eq!(world.outage, Duration::ZERO);
    assert_eq!(
        world.active(),
        [1],
        "the later claim wins against the better priority"
    );
    assert_eq!(world.nodes[1].gate, Some(winner));
    assert_eq!(last_cause(&world, 0), Cause::HigherEpoch(winner));
    let ended = world.transitions(0).last().unwrap().epoch;
    assert_eq!(
        ended.owner(),
        Some(NodeId(1)),
        "the report names the epoch that ended"
    );
    let announced = world.nodes[1]
        .actions
        .iter()
        .filter(|(_, action)| matches!(action, Action::Announce { .. }))
        .count();
    assert!(announced >= 2, "switches and neighbours are called back");
}

/// The HA link stays cut, and all members must agree on one winner: by epoch, or by priority where no probes tell that. It heals at each moment between two
/// adverts, whichever of the two speaks next.
#[test]
fn a_split_that_heals_without_ha_links_ends_within_an_interval_of_the_first_advert() {
    for (priorities, drops_probes, winner) in [
        ([100, 100], true, 1),
        ([110, 100], true, 0),
        ([100, 100], false, 0),
        ([110, 100], false, 1),
    ] {
        for phase in 0..20 {
            let mut world = World::settled(&Setup {
                priorities,
                ..Setup::default()
            });
            world.drops_probes = drops_probes;
            (world.lan_cut, world.ha_cut) = ([true; 2], true);
            world.run_for(Duration::from_secs(1) + INTERVAL * phase / 20);
            assert_eq!(world.active(), [0, 1]);
            world.forget();
            world.lan_cut = [false; 2];
            let healed = world.now;
            world.run_for(Duration::from_secs(1));
            assert_eq!(world.active(), [winner]);
            let actions = world.nodes.iter().flat_map(|node| &node.actions);
            let adverts = actions.filter(|(_, action)| matches!(action, Action::Advertise { .. }));
            let unnoticed = adverts.map(|(at, _)| *at - healed).min().unwrap() + LATENCY;
            let lasts = world.dual_active.saturating_sub(unnoticed);
            assert!(lasts <= INTERVAL, "{lasts:?} in phase {phase}");
            assert_eq!(world.outage, Duration::ZERO);
        }
    }
}

#[test]
fn an_epoch_from_the_cluster_log_ends_an_older_claim() {
    let mut world = World::settled(&Setup::default());
    let ours = world.nodes[0].gate.unwrap();
    world.give(0, Event::SeenEpoch(ours));
    assert_eq!(world.active(), [0], "our own epoch is no news");
    let newer = ours.next_for(NodeId(2));
    world.give(0, Event::SeenEpoch(newer));
    assert_eq!(world.active(), Vec::<usize>::new());
    assert_eq!(last_cause(&world, 0), Cause::HigherEpoch(newer));
    world.run_for(Duration::from_millis(500));
    let [active] = world.active()[..] else {
        panic!("exactly one");
    };
    assert!(world.nodes[active].gate.unwrap() > newer);
}

/// A node that lost its memory claims a low epoch; the standby remembers better.
#[test]
fn an_active_node_claims_anew_when_its_epoch_turns_out_to_be_old() {
    let mut world = World::settled(&Setup::default());
    let ours = world.nodes[0].gate.unwrap();
    let forgotten = Epoch(ours.0 + (5 << 8));
    world.give(1, Event::SeenEpoch(forgotten));
    world.run_for(Duration::from_millis(20));
    assert_eq!(world.active(), [0]);
    assert!(world.nodes[0].gate.unwrap() > forgotten);
    assert_eq!(world.outage + world.dual_active, Duration::ZERO);
}

#[test]
fn by_uptime_the_senior_of_two_equals_stays_whoever_took_the_role_last() {
    for (priorities, by_uptime, stays) in [
        ([100, 100], [true, true], 0),
        ([100, 100], [true, false], 0),
        ([100, 100], [false, true], 1),
        ([110, 100], [true, true], 1),
    ] {
        let mut world = World::new(&Setup {
            priorities,
            by_uptime,
            ..Setup::default()
        });
        for node in [0, 1] {
            world.start(node);
            world.run_for(Duration::from_secs(1));
        }
        for is_cut in [true, false] {
            world.forget();
            (world.lan_cut, world.ha_cut) = ([is_cut; 2], is_cut);
            world.run_for(Duration::from_secs(1));
        }
        assert_eq!(world.active(), [stays], "{priorities:?} {by_uptime:?}");
        assert!(world.dual_active <= INTERVAL, "{:?}", world.dual_active);
        assert_eq!(world.outage, Duration::ZERO);
    }
}
