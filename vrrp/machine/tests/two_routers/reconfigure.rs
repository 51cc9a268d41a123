//! Tests of configuration changes that the two nodes apply at different moments.

use std::net::Ipv4Addr;
use std::time::Duration;

use vrrp_machine::KeptOrAddedMember::{Added, Kept};
use vrrp_machine::{
    Action, AdvertInterval, CONFIG_CHANGE_GRACE_PERIOD, GroupPlan, KeptOrAddedMember, MemberId,
};

use super::world::{PairSetup, Simulation, group_plan};

const UNCHANGED_MEMBERS: [KeptOrAddedMember; 2] = [Kept(MemberId(0)), Kept(MemberId(1))];
const CONFIG_APPLY_DELAY_BETWEEN_NODES: Duration = Duration::from_secs(2);

/// Runs one simulation for each order in which the two nodes can apply a configuration change.
fn reconfigure_in_both_node_orders(
    preempt: bool,
    changed: impl Fn(u8) -> GroupPlan,
    origins: &[KeptOrAddedMember],
) -> [Simulation; 2] {
    [[1, 2], [2, 1]].map(|order| {
        let mut world = Simulation::with_elected_active(&PairSetup {
            preempt,
            ..PairSetup::default()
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
            world.run_for(CONFIG_APPLY_DELAY_BETWEEN_NODES);
        }
        world.run_for(CONFIG_CHANGE_GRACE_PERIOD);
        world
    })
}

#[test]
fn priority_change_preempts_only_after_both_nodes_have_applied_it() {
    for (priorities, active) in [([250, 240], 0), ([60, 50], 0), ([50, 60], 1)] {
        for world in reconfigure_in_both_node_orders(
            true,
            |id| group_plan(id, priorities[usize::from(id - 1)]),
            &UNCHANGED_MEMBERS,
        ) {
            assert_eq!(world.active_nodes(), [active]);
            assert_eq!(world.transitions(0).len(), active, "{priorities:?}");
        }
    }
}

#[test]
fn replacing_a_member_keeps_the_active_role_and_failover_still_works() {
    for link_up in [true, false] {
        for mut world in reconfigure_in_both_node_orders(
            false,
            |id| group_plan(id, 100),
            &[UNCHANGED_MEMBERS[0], Added { link_up }],
        ) {
            assert!(world.transitions(0).is_empty());
            let announce = Action::Announce {
                member: MemberId(1),
            };
            assert_eq!(
                world.nodes[0]
                    .action_log
                    .iter()
                    .any(|(_, it)| *it == announce),
                link_up
            );
            world.kill(0);
            world.run_for(CONFIG_APPLY_DELAY_BETWEEN_NODES);
            assert_eq!(world.active_nodes(), [1]);
        }
    }
}

#[test]
fn a_new_interval_is_advertised_at_once() {
    let mut world = Simulation::with_elected_active(&PairSetup::default());
    world.reconfigure(
        0,
        GroupPlan {
            interval: AdvertInterval::DEFAULT,
            ..group_plan(1, 200)
        },
        &UNCHANGED_MEMBERS,
    );
    assert_eq!(world.nodes[0].group.next_deadline(), Some(world.now));
}

#[test]
fn a_member_without_advertisements_counts_for_link_tracking() {
    let following = |id| {
        let mut plan = group_plan(id, 100);
        plan.members[1].source = Ipv4Addr::UNSPECIFIED.into();
        plan
    };
    for mut world in reconfigure_in_both_node_orders(
        false,
        following,
        &[UNCHANGED_MEMBERS[0], Added { link_up: true }],
    ) {
        assert_eq!(world.active_nodes(), [0]);
        world.set_link(0, 1, false);
        world.run_for(CONFIG_APPLY_DELAY_BETWEEN_NODES);
        assert_eq!(world.active_nodes(), [1]);
    }
}
