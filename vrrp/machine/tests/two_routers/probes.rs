//! No heartbeats, and LANs that pass ARP but no VRRP.

use std::time::Duration;

use types::{Epoch, Instant, Probe, SwitchoverReason};
use vrrp_machine::{Action, Cause, DetectionSource, Event, MemberId};

use crate::two_routers::pace::{INTERVAL, last_cause};
use crate::two_routers::split::reports;
use crate::two_routers::world::{Setup, World, plan};

const SECOND: Duration = Duration::from_secs(1);

/// When either node has probed.
fn probes(world: &World) -> Vec<Instant> {
    let actions = world.nodes.iter().flat_map(|node| &node.actions);
    let probes = actions.filter(|(_, action)| matches!(action, Action::Probe(_)));
    probes.map(|(at, _)| *at).collect()
}

/// Both are Active, the second node under the higher epoch, and nothing passes.
fn apart() -> World {
    let mut world = World::settled(&Setup::default());
    (world.lan_cut, world.ha_cut, world.drops_adverts) = ([true; 2], true, true);
    world.run_for(SECOND);
    assert_eq!(world.active(), [0, 1]);
    world
}

#[test]
fn the_epoch_decides_within_an_interval_of_the_first_probe_and_the_loser_stays_away() {
    for phase in 0..20 {
        let mut world = apart();
        world.run_for(SECOND * phase / 20 + INTERVAL / 7);
        world.forget();
        world.lan_cut = [false, phase % 2 == 0];
        let healed = world.now;
        world.run_for(SECOND * 20);
        assert_eq!(world.active(), [1]);
        let winner = world.nodes[1].gate.unwrap();
        assert_eq!(last_cause(&world, 0), Cause::HigherEpoch(winner));
        let unnoticed = probes(&world).into_iter().min().unwrap() - healed;
        assert!(unnoticed <= SECOND);
        assert!(
            world.dual_active <= unnoticed + INTERVAL,
            "in phase {phase}"
        );
        assert_eq!(world.outage, Duration::ZERO);
        assert!(matches!(reports(&world)[..], [(DetectionSource::Probe, _)]));
        assert!(probes(&world).len() <= 20 + 6, "{:?}", probes(&world));
    }
}

#[test]
fn the_loser_takes_over_when_probes_stop_under_an_epoch_above_theirs() {
    let mut world = apart();
    world.give(1, Event::SeenEpoch(Epoch((40 << 8) | 2)));
    world.lan_cut = [false; 2];
    world.run_for(SECOND * 5);
    let winner = world.nodes[1].gate.unwrap();
    world.forget();
    world.kill(1);
    world.run_for(SECOND * 5);
    assert!(world.nodes[0].gate > Some(winner));
    assert!(world.outage <= SECOND * 7 / 2, "{:?}", world.outage);
}

#[test]
fn who_has_more_links_has_the_role_whatever_the_epochs_are() {
    let mut world = apart();
    world.link(1, 1, false);
    world.run_for(SECOND);
    world.lan_cut = [false; 2];
    let lost = world.nodes[1].gate;
    world.run_for(SECOND * 2);
    assert!(world.nodes[0].gate > lost);
    world.forget();
    world.run_for(SECOND * 10);
    assert_eq!(world.active(), [0]);
    assert_eq!(world.transitions(1), []);
}

#[test]
fn probes_delay_no_takeover_where_adverts_pass() {
    let mut world = World::settled(&Setup::default());
    world.ha_cut = true;
    world.run_for(SECOND * 3 / 2);
    assert_eq!(probes(&world).len(), 2);
    world.kill(0);
    world.run_for(SECOND);
    assert!(world.outage <= INTERVAL * 4, "{:?}", world.outage);
}

#[test]
fn nodes_that_hear_each_other_neither_probe_nor_believe_a_probe() {
    let mut world = World::settled(&Setup::default());
    let probe = Probe {
        epoch: Epoch((999 << 8) | 2),
        links_down: 0,
        hears_us: true,
    };
    for _ in 0..300 {
        let member = MemberId(0);
        world.give(0, Event::Probed { member, probe });
        world.run_for(INTERVAL);
    }
    assert_eq!((world.active(), probes(&world)), (vec![0], vec![]));
    assert!(world.nodes[0].group.highest_epoch() < probe.epoch);
}

/// It is right by its priority and is never heard, so the contest has no end.
#[test]
fn an_endless_contest_makes_five_probes_a_second() {
    let mut world = apart();
    (world.lan_cut, world.drops_adverts) = ([false; 2], false);
    world.lan_deaf = [[false, true]; 2];
    world.run_for(SECOND);
    world.forget();
    world.run_for(SECOND * 10);
    assert!(
        probes(&world).len() <= 10 * (5 + 1) + 2,
        "{}",
        probes(&world).len()
    );
}

#[test]
fn lost_frames_delay_the_end_and_do_not_prevent_it() {
    for seed in 1..200 {
        let mut world = apart();
        (world.lan_cut, world.drops_adverts) = ([false; 2], seed % 2 == 0);
        (world.loss, world.random) = (30, seed);
        world.run_for(SECOND * 2);
        world.loss = 0;
        world.run_for(SECOND * 4);
        world.forget();
        world.run_for(SECOND * 4);
        assert_eq!(
            world.dual_active + world.outage,
            Duration::ZERO,
            "seed {seed}"
        );
    }
}

#[test]
fn probes_also_hold_who_has_given_way_to_the_clusters_record_or_has_started_again() {
    let mut world = World::settled(&Setup::default());
    (world.ha_cut, world.drops_adverts) = (true, true);
    while world.active().len() < 2 {
        world.run_for(INTERVAL / 10);
    }
    world.run_for(INTERVAL / 10);
    world.give(0, Event::SeenEpoch(world.nodes[1].gate.unwrap()));
    world.run_for(SECOND * 10);
    assert!(matches!(
        reports(&world)[..],
        [(DetectionSource::Cluster, _)]
    ));
    world.forget();
    let mut again = plan(1, 200);
    again.start_hold = SECOND;
    world.restart(0, again);
    world.run_for(SECOND * 10);
    assert_eq!(
        (world.active(), world.dual_active),
        (vec![1], Duration::ZERO)
    );
}

#[test]
fn bfd_ends_the_hold_once_it_is_silent_on_every_link() {
    // Who is held has heard adverts in its time.
    let mut world = World::settled(&Setup::default());
    world.give(0, Event::Release(SwitchoverReason::Order));
    world.run_for(SECOND);
    (world.ha_cut, world.drops_adverts) = (true, true);
    world.run_for(SECOND * 2);
    assert_eq!(world.active(), [0]);
    world.kill(0);
    for (member, active) in [(0, vec![]), (1, vec![1])] {
        world.give(1, Event::RouterSilent(MemberId(member), INTERVAL * 3));
        world.run_for(INTERVAL * 2);
        assert_eq!(world.active(), active);
    }
}

#[test]
fn forged_probes_do_not_use_up_the_epochs() {
    let mut world = World::settled(&Setup::default());
    world.kill(1);
    world.run_for(SECOND);
    for links_down in [0].into_iter().chain([9; 500]) {
        let probe = Probe {
            epoch: Epoch((8_000_000 << 8) | 2),
            links_down,
            hears_us: true,
        };
        let member = MemberId(0);
        world.give(0, Event::Probed { member, probe });
        world.run_for(INTERVAL / 10);
    }
    assert_eq!((world.active(), world.outage), (vec![0], Duration::ZERO));
    assert!(world.nodes[0].group.highest_epoch().count() < 1_010);
}

#[test]
fn a_lost_link_of_the_winner_ends_the_hold_with_its_next_probe() {
    let mut world = apart();
    world.lan_cut = [false; 2];
    world.run_for(SECOND * 2);
    world.link(1, 1, false);
    world.run_for(SECOND + INTERVAL * 10);
    assert_eq!(world.active(), [0]);
}
