//! Tests with a third-party router on the shared interface.

use std::time::Duration;

use vrrp_machine::{Action, Cause, Event, MemberId, Priority};

use crate::two_routers::pace::{INTERVAL, foreign, last_cause};
use crate::two_routers::world::{Setup, World, ms};

#[test]
fn a_third_party_that_is_better_gets_the_whole_group_and_resignations_elsewhere() {
    let mut world = World::settled(&Setup::default());
    world.kill(1);
    world.run_for(Duration::from_millis(50));
    world.forget();
    world.give(0, foreign(MemberId(0), 250));
    assert_eq!(world.active(), Vec::<usize>::new());
    assert_eq!(
        last_cause(&world, 0),
        Cause::BetterRouter("192.0.2.77".parse().unwrap())
    );
    let resigned: Vec<_> = world.nodes[0]
        .actions
        .iter()
        .filter_map(|(_, action)| match action {
            Action::Advertise { member, priority } => Some((*member, *priority)),
            _ => None,
        })
        .collect();
    assert_eq!(resigned, [(MemberId(1), Priority::RELEASE)]);
}

#[test]
fn a_worse_third_party_is_told_at_once_and_the_switches_are_called_back() {
    let mut world = World::settled(&Setup::default());
    let epoch = world.nodes[0].gate;
    world.forget();
    world.give(0, foreign(MemberId(1), 20));
    assert_eq!(world.nodes[0].gate, epoch);
    let said: Vec<_> = world.nodes[0]
        .actions
        .iter()
        .map(|(_, a)| a.clone())
        .collect();
    assert_eq!(
        said,
        [
            Action::Advertise {
                member: MemberId(1),
                priority: Priority::configured(200).unwrap()
            },
            Action::Announce {
                member: MemberId(1)
            },
        ]
    );
}

/// A third party is Active on the LAN. That our peer dies does not make us Active there.
#[test]
fn a_living_third_party_keeps_the_group_backup_when_the_peer_goes_silent() {
    let mut world = World::settled(&Setup::default());
    world.give(0, foreign(MemberId(0), 250));
    for _ in 0..50 {
        world.give(0, foreign(MemberId(0), 250));
        world.give(1, foreign(MemberId(0), 250));
        world.run_for(INTERVAL);
        if world.now > ms(1_200) {
            world.kill(0);
        }
        assert_eq!(world.active(), Vec::<usize>::new());
    }
}

/// RFC 9568 §6.4.1, and §6.1: the owner preempts whatever the mode is.
#[test]
fn an_owner_takes_its_addresses_at_once_and_again_when_its_links_return() {
    let mut world = World::new(&Setup {
        priorities: [255, 100],
        ..Setup::default()
    });
    world.start(0);
    world.give(0, foreign(MemberId(0), 254));
    world.run_for(Duration::ZERO);
    assert_eq!(world.active(), [0]);
    for up in [false, true] {
        world.link(0, 1, up);
        for _ in 0..10 {
            world.give(0, foreign(MemberId(0), 254));
            world.run_for(INTERVAL);
        }
        assert_eq!(world.active() == [0], up);
    }
    assert_eq!(world.nodes[0].group.effective_priority(), Priority::OWNER);
}

#[test]
fn silence_of_bfd_ends_the_wait_on_all_links_or_on_none_and_a_fresh_advert_refutes_it() {
    let silent =
        |member, millis| Event::RouterSilent(MemberId(member), Duration::from_millis(millis));
    let mut world = World::settled(&Setup::default());
    world.ha_cut = true;
    world.run_for(Duration::from_secs(1));
    for member in [0, 1] {
        world.give(1, silent(member, 30));
    }
    assert_eq!(world.active(), [0]);

    world.kill(0);
    world.run_for(Duration::from_millis(4));
    world.give(1, silent(0, 6));
    assert_eq!(world.active(), Vec::<usize>::new());
    world.give(1, silent(1, 6));
    assert_eq!(world.active(), [1]);
}
