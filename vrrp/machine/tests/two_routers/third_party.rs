//! Tests with a third-party router on the shared interface.

use std::time::Duration;

use vrrp_machine::{Action, Event, MemberId, Priority, TransitionCause};

use crate::two_routers::fixtures::{ADVERT_INTERVAL, last_transition_cause, third_party_advert};
use crate::two_routers::world::{PairSetup, Simulation, at_ms};

#[test]
fn better_third_party_router_makes_all_members_step_down() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.kill(1);
    world.run_for(Duration::from_millis(50));
    world.reset_measurements();
    world.dispatch(0, third_party_advert(MemberId(0), 250));
    assert_eq!(world.active_nodes(), Vec::<usize>::new());
    assert_eq!(
        last_transition_cause(&world, 0),
        TransitionCause::BetterRouter("192.0.2.77".parse().unwrap())
    );
    let resigned: Vec<_> = world.nodes[0]
        .action_log
        .iter()
        .filter_map(|(_, action)| match action {
            Action::Advertise { member, priority } => Some((*member, *priority)),
            _ => None,
        })
        .collect();
    assert_eq!(resigned, [(MemberId(1), Priority::RELEASE_ACTIVE_ROLE)]);
}

#[test]
fn lower_priority_third_party_advert_triggers_an_advert_and_announcement() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    let epoch = world.nodes[0].forwarding_epoch;
    world.reset_measurements();
    world.dispatch(0, third_party_advert(MemberId(1), 20));
    assert_eq!(world.nodes[0].forwarding_epoch, epoch);
    let actions_taken: Vec<_> = world.nodes[0]
        .action_log
        .iter()
        .map(|(_, a)| a.clone())
        .collect();
    assert_eq!(
        actions_taken,
        [
            Action::Advertise {
                member: MemberId(1),
                priority: Priority::from_config(200).unwrap()
            },
            Action::Announce {
                member: MemberId(1)
            },
        ]
    );
}

/// A third-party router is Active on the LAN, so the peer's failure does not cause a takeover.
#[test]
fn active_third_party_router_keeps_the_group_backup_when_the_peer_dies() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.dispatch(0, third_party_advert(MemberId(0), 250));
    for _ in 0..50 {
        world.dispatch(0, third_party_advert(MemberId(0), 250));
        world.dispatch(1, third_party_advert(MemberId(0), 250));
        world.run_for(ADVERT_INTERVAL);
        if world.now > at_ms(1_200) {
            world.kill(0);
        }
        assert_eq!(world.active_nodes(), Vec::<usize>::new());
    }
}

/// The address owner becomes Active at startup (RFC 9568 §6.4.1), and preempts regardless of `Preempt_Mode` (§6.1).
#[test]
fn address_owner_is_active_at_startup_and_preempts_when_its_links_return() {
    let mut world = Simulation::new(&PairSetup {
        priorities: [255, 100],
        ..PairSetup::default()
    });
    world.start(0);
    world.dispatch(0, third_party_advert(MemberId(0), 254));
    world.run_for(Duration::ZERO);
    assert_eq!(world.active_nodes(), [0]);
    for up in [false, true] {
        world.set_link(0, 1, up);
        for _ in 0..10 {
            world.dispatch(0, third_party_advert(MemberId(0), 254));
            world.run_for(ADVERT_INTERVAL);
        }
        assert_eq!(world.active_nodes() == [0], up);
    }
    assert_eq!(
        world.nodes[0].group.effective_priority(),
        Priority::ADDRESS_OWNER
    );
}

#[test]
fn bfd_failure_causes_takeover_only_on_all_links_and_without_recent_adverts() {
    let silent =
        |member, millis| Event::RouterSilent(MemberId(member), Duration::from_millis(millis));
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.are_ha_links_down = true;
    world.run_for(Duration::from_secs(1));
    for member in [0, 1] {
        world.dispatch(1, silent(member, 30));
    }
    assert_eq!(world.active_nodes(), [0]);

    world.kill(0);
    world.run_for(Duration::from_millis(4));
    world.dispatch(1, silent(0, 6));
    assert_eq!(world.active_nodes(), Vec::<usize>::new());
    world.dispatch(1, silent(1, 6));
    assert_eq!(world.active_nodes(), [1]);
}
