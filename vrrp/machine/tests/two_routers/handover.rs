//! Tests of switchover and revert.

use std::time::Duration;

use types::{PeerState, SwitchoverReason};
use vrrp_machine::{
    Action, Advert, AdvertInterval, Cause, Event, GroupState, MemberId, Priority, REHEARSAL, Report,
};

use crate::two_routers::pace::{DOWN, INTERVAL};
use crate::two_routers::world::{MEMBERS, Setup, World, ms, plan};

/// Whether the first node has said so.
fn told_of(world: &World, report: &Report) -> bool {
    let mut actions = world.nodes[0].actions.iter();
    actions.any(|(_, action)| matches!(action, Action::Report(told) if told == report))
}

#[test]
fn a_restored_link_makes_a_backup_and_no_second_move() {
    let mut world = World::settled(&Setup::default());
    world.link(0, 0, false);
    world.run_for(Duration::from_millis(50));
    world.link(0, 0, true);
    world.forget();
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.active(), [1]);
    assert_eq!(world.nodes[0].group.state(), GroupState::Backup);
    assert_eq!(world.outage + world.dual_active, Duration::ZERO);
}

#[test]
fn a_planned_release_takes_one_message_and_does_not_come_back() {
    let mut world = World::settled(&Setup::default());
    world.give(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(5));
    assert_eq!(world.active(), [1]);
    assert!(world.nodes[0].lingers, "frames are under way to it");
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.active(), [1]);
    assert_eq!(world.outage + world.dual_active, Duration::ZERO);
    assert_eq!(world.nodes[0].gate, None);
    let farewell = INTERVAL + crate::two_routers::world::LATENCY;
    assert!(world.both_forward <= farewell, "{:?}", world.both_forward);
    assert_eq!(world.nodes[0].group.state(), GroupState::Backup);
    // By heartbeat, there and back.
    let after = crate::two_routers::world::LATENCY * 2;
    assert!(told_of(&world, &Report::HandedOver { after }));
}

#[test]
fn who_plays_dead_forwards_until_the_other_one_does() {
    let mut world = World::settled(&Setup::default());
    world.give(0, Event::PlayDead);
    let mut dead = World::settled(&Setup::default());
    dead.kill(0);
    for world in [&mut world, &mut dead] {
        world.run_for(DOWN);
        assert_eq!(world.active(), [1]);
    }
    assert_eq!(world.outage, Duration::ZERO);
    let [told, silent] = [0, 1].map(|node| {
        let last = world.transitions(node);
        last.last().map(|last| last.cause)
    });
    assert_eq!(told, Some(Cause::Release(SwitchoverReason::Drill)));
    assert_eq!(silent, Some(Cause::PeerSilent));
    // One message later than a dead one's hosts would have been served again.
    let after = dead.outage + crate::two_routers::world::LATENCY;
    let taken = Report::HandedOver { after };
    assert!(
        told_of(&world, &taken),
        "{after:?}: {:?}",
        world.nodes[0].actions
    );
    let claim = world.nodes[0].group.claim(true, world.now);
    assert_eq!(
        (claim.state, claim.parting),
        (PeerState::Backup, Some(SwitchoverReason::Drill))
    );
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.active(), [1]);
    assert!(
        world.dual_active <= crate::two_routers::world::LATENCY,
        "{:?}",
        world.dual_active
    );
}

#[test]
fn who_plays_dead_before_nobody_goes_on_and_says_so() {
    let mut world = World::settled(&Setup::default());
    world.lan_cut = [false, true];
    // The other one hears an Active router on the second LAN, and has nobody to take over from.
    let third = Advert {
        priority: Priority::received(250),
        interval: AdvertInterval::from_centiseconds(100).unwrap(),
        source: "203.0.113.99".parse().unwrap(),
    };
    let member = MemberId(1);
    world.give(
        1,
        Event::Heard {
            member,
            advert: third,
        },
    );
    world.give(0, Event::PlayDead);
    assert!(world.nodes[0].group.is_silent());
    world.run_for(INTERVAL * REHEARSAL);
    assert!(!world.nodes[0].group.is_silent());
    assert_eq!(world.active(), [0]);
    assert_eq!(world.outage + world.dual_active, Duration::ZERO);
    let said = world.nodes[0].actions.iter().map(|(_, action)| action);
    let said: Vec<_> = said
        .filter(|action| matches!(action, Action::Announce { .. }))
        .collect();
    assert_eq!(said.len(), usize::from(MEMBERS));
}

#[test]
fn who_plays_dead_speaks_again_when_the_other_one_falls_ill() {
    let ills: [fn(&mut World); 2] = [|world| world.link(1, 0, false), |world| world.kill(1)];
    for ill in ills {
        let mut world = World::settled(&Setup::default());
        world.give(0, Event::PlayDead);
        world.run_for(INTERVAL);
        ill(&mut world);
        world.run_for(INTERVAL * 2);
        assert!(!world.nodes[0].group.is_silent());
        world.run_for(INTERVAL * REHEARSAL * 2);
        assert_eq!(world.active(), [0]);
        assert_eq!(world.outage + world.dual_active, Duration::ZERO);
    }
}

#[test]
fn who_plays_dead_speaks_on_the_lan_when_the_ha_links_go() {
    for millis in 0..40 {
        let mut world = World::settled(&Setup::default());
        world.give(0, Event::PlayDead);
        world.run_for(Duration::from_millis(millis));
        world.ha_cut = true;
        world.run_for(INTERVAL * REHEARSAL * 2);
        assert_eq!(world.active().len(), 1, "{millis} ms");
        assert_eq!(world.outage, Duration::ZERO, "{millis} ms");
        let longest = crate::two_routers::world::LATENCY * 2;
        assert!(
            world.dual_active <= longest,
            "{millis} ms: {:?}",
            world.dual_active
        );
    }
}

#[test]
fn only_an_active_node_that_is_heard_plays_dead() {
    let mut world = World::settled(&Setup::default());
    world.give(1, Event::PlayDead);
    world.kill(1);
    world.run_for(DOWN);
    world.give(0, Event::PlayDead);
    assert!(!world.nodes.iter().any(|node| node.group.is_silent()));
}

#[test]
fn a_role_that_is_ordered_away_goes_to_a_node_without_a_link_at_once() {
    for reason in [
        SwitchoverReason::Order,
        SwitchoverReason::Stop,
        SwitchoverReason::Maintenance,
    ] {
        let mut world = World::settled(&Setup::default());
        world.link(1, 0, false);
        world.run_for(Duration::from_millis(20));
        world.forget();
        world.give(0, Event::Release(reason));
        world.run_for(Duration::from_millis(5));
        assert_eq!(world.active(), [1], "{reason:?}");
        world.run_for(Duration::from_millis(500));
        assert_eq!(world.active(), [1], "{reason:?}");
        assert_eq!(world.outage, Duration::ZERO);
    }
}

#[test]
fn a_node_in_maintenance_takes_the_role_from_nobody_but_a_dead_one() {
    let mut world = World::settled(&Setup {
        preempt: true,
        ..Setup::default()
    });
    world.give(0, Event::Maintenance(true));
    world.give(0, Event::Release(SwitchoverReason::Maintenance));
    world.run_for(Duration::from_secs(2));
    assert_eq!(world.active(), [1], "the better node does not preempt");
    world.forget();
    world.kill(1);
    world.run_for(DOWN);
    assert_eq!(world.active(), [0]);
    world.restart(1, plan(2, 110));
    world.run_for(Duration::from_millis(300));
    assert_eq!(world.active(), [0], "nor is it robbed");
    world.forget();
    world.give(0, Event::Maintenance(false));
    world.run_for(Duration::from_secs(2));
    assert_eq!(world.active(), [0]);
    assert_eq!(world.outage + world.dual_active, Duration::ZERO);
}

#[test]
fn who_has_handed_over_takes_the_role_back_from_a_dead_successor_at_once() {
    let mut world = World::settled(&Setup::default());
    world.give(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(5));
    assert_eq!(world.active(), [1]);
    world.kill(1);
    world.forget();
    world.run_for(DOWN);
    assert_eq!(world.active(), [0]);
}

/// What comes on the other links is still forwarded, and nothing without any.
#[test]
fn the_last_link_that_goes_down_ends_the_farewell() {
    let mut world = World::settled(&Setup::default());
    world.give(0, Event::Release(SwitchoverReason::Order));
    assert!(world.nodes[0].lingers);
    world.link(0, 1, false);
    assert!(world.nodes[0].lingers);
    world.link(0, 0, false);
    assert_eq!(world.nodes[0].gate, None);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active(), [1]);
}

#[test]
fn a_release_that_nobody_answers_is_taken_back() {
    let mut world = World::settled(&Setup::default());
    world.kill(1);
    world.run_for(Duration::from_millis(50));
    world.forget();
    world.give(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(300));
    assert_eq!(world.active(), [0]);
    assert_eq!(world.outage, Duration::ZERO, "packets went on meanwhile");
}

#[test]
fn an_orderly_shutdown_hands_over_at_once() {
    let mut world = World::settled(&Setup::default());
    world.give(0, Event::Shutdown);
    world.kill(0);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active(), [1]);
    assert!(
        world.outage <= crate::two_routers::world::LATENCY,
        "{:?}",
        world.outage
    );
}

#[test]
fn a_returned_node_stays_backup_and_learns_the_epoch() {
    let mut world = World::settled(&Setup::default());
    world.kill(0);
    world.run_for(Duration::from_millis(200));
    let epoch = world.nodes[1].gate.unwrap();
    world.forget();
    world.restart(0, plan(1, 200));
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.active(), [1]);
    assert_eq!(world.outage + world.dual_active, Duration::ZERO);
    assert_eq!(world.nodes[0].group.highest_epoch(), epoch);
    // And back again, under a yet higher epoch.
    world.kill(1);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.active(), [0]);
    assert!(world.nodes[0].gate.unwrap() > epoch);
}

#[test]
fn a_better_node_takes_the_role_back_only_when_it_may_preempt() {
    let mut world = World::settled(&Setup {
        preempt: true,
        ..Setup::default()
    });
    world.kill(0);
    world.run_for(Duration::from_millis(200));
    assert_eq!(world.active(), [1]);
    let mut better = plan(1, 200);
    better.preempt_mode = true;
    world.restart(0, better);
    world.forget();
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.active(), [0]);
    assert_eq!(world.outage, Duration::ZERO);
    assert!(
        world.dual_active <= crate::two_routers::world::LATENCY,
        "{:?}",
        world.dual_active
    );
}

#[test]
fn a_node_that_starts_leaves_the_role_to_others_for_its_start_hold() {
    let mut world = World::new(&Setup {
        start_hold: Duration::from_millis(300),
        ..Setup::default()
    });
    world.start(1);
    world.run_until(ms(299));
    assert_eq!(world.active(), Vec::<usize>::new());
    let told = world.nodes[1].group.claim(false, ms(299)).state;
    assert_eq!(told, PeerState::Initialize);
    world.run_until(ms(300));
    assert_eq!(world.active(), [1]);
}

#[test]
fn another_groups_epoch_moves_nothing_and_the_next_claim_is_above_it() {
    let mut world = World::settled(&Setup::default());
    let (before, elsewhere) = (world.nodes[0].gate, types::Epoch(0x902));
    for node in [0, 1] {
        world.give(node, Event::OtherGroupsEpoch(elsewhere));
    }
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.nodes[0].gate, before);
    world.give(0, Event::Release(SwitchoverReason::Order));
    world.run_for(Duration::from_millis(100));
    assert!(world.nodes[1].gate > Some(elsewhere));
}
