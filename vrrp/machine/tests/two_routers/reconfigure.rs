//! Changes that the two nodes apply at different moments.

use std::net::Ipv4Addr;
use std::time::Duration;

use vrrp_machine::MemberOrigin::{Added, Kept};
use vrrp_machine::{Action, AdvertInterval, GroupPlan, MemberId, MemberOrigin, SETTLE_TIME};

use super::world::{Setup, Simulation, plan};

const SAME: [MemberOrigin; 2] = [Kept(MemberId(0)), Kept(MemberId(1))];
const APART: Duration = Duration::from_secs(2);

/// Runs one world for each order in which the nodes can apply a change.
fn in_both_orders(
    preempt: bool,
    changed: impl Fn(u8) -> GroupPlan,
    origins: &[MemberOrigin],
) -> [Simulation; 2] {
    [[1, 2], [2, 1]].map(|order| {
        let mut world = Simulation::settled(&Setup {
            preempt,
            ..Setup::default()
        });
        for id in order {
            world.reconfigure(
                usize::from(id - 1),
                GroupPlan {
                    preempt_mode: preempt,
                    ..changed(id)
                },
                origins,
            );
            world.run_for(APART);
        }
        world.run_for(SETTLE_TIME);
        world
    })
}

#[test]
fn only_the_final_priorities_preempt() {
    for (priorities, active) in [([250, 240], 0), ([60, 50], 0), ([50, 60], 1)] {
        for world in in_both_orders(true, |id| plan(id, priorities[usize::from(id - 1)]), &SAME) {
            assert_eq!(world.active(), [active]);
            assert_eq!(world.transitions(0).len(), active, "{priorities:?}");
        }
    }
}

#[test]
fn replacing_a_member_keeps_the_role_and_the_protection() {
    for link_up in [true, false] {
        for mut world in in_both_orders(false, |id| plan(id, 100), &[SAME[0], Added { link_up }]) {
            assert!(world.transitions(0).is_empty());
            let announce = Action::Announce {
                member: MemberId(1),
            };
            assert_eq!(
                world.nodes[0].actions.iter().any(|(_, it)| *it == announce),
                link_up
            );
            world.kill(0);
            world.run_for(APART);
            assert_eq!(world.active(), [1]);
        }
    }
}

#[test]
fn a_new_interval_is_advertised_at_once() {
    let mut world = Simulation::settled(&Setup::default());
    world.reconfigure(
        0,
        GroupPlan {
            interval: AdvertInterval::DEFAULT,
            ..plan(1, 200)
        },
        &SAME,
    );
    assert_eq!(world.nodes[0].group.next_deadline(), Some(world.now));
}

#[test]
fn a_member_without_advertisements_counts_for_link_tracking() {
    let following = |id| {
        let mut plan = plan(id, 100);
        plan.members[1].source = Ipv4Addr::UNSPECIFIED.into();
        plan
    };
    for mut world in in_both_orders(false, following, &[SAME[0], Added { link_up: true }]) {
        assert_eq!(world.active(), [0]);
        world.set_link(0, 1, false);
        world.run_for(APART);
        assert_eq!(world.active(), [1]);
    }
}
