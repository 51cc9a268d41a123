//! Tests of a node that starts while its switch ports have a carrier but do not forward yet.

use std::time::Duration;

use types::{Epoch, NodeId};
use vrrp_machine::{Action, Event, GroupPlan, MemberId, Standing};

use crate::two_routers::fixtures::DOWN_INTERVAL;
use crate::two_routers::split::dual_active_reports;
use crate::two_routers::world::{PairSetup, Simulation, group_plan};

const SECOND: Duration = Duration::from_secs(1);
const HA_LINK: usize = 2;
const LINK_ORDERS: [[usize; 3]; 6] = [
    [0, 1, 2],
    [0, 2, 1],
    [1, 0, 2],
    [1, 2, 0],
    [2, 0, 1],
    [2, 1, 0],
];

/// The second node's plan for a new start. Its priority, node ID and stored epoch would all win a conflict.
fn newcomer_plan() -> GroupPlan {
    GroupPlan {
        initial_epoch: Epoch::new(9, NodeId(2)),
        boot: 1_000,
        peer_sources: group_plan(1, 1)
            .members
            .iter()
            .map(|it| it.source)
            .collect(),
        ..group_plan(2, 250)
    }
}

fn restart_behind_blocked_ports(world: &mut Simulation, plan: GroupPlan) {
    world.kill(1);
    (world.lan_rx_blocked, world.ha_rx_blocked) = ([[true; 2]; 2], [true; 2]);
    world.run_for(SECOND);
    world.reset_measurements();
    world.restart(1, plan);
}

/// Lets `node` receive on `link`.
fn unblock(world: &mut Simulation, link: usize, node: usize) {
    match link {
        HA_LINK => world.ha_rx_blocked[node] = false,
        lan => world.lan_rx_blocked[lan][node] = false,
    }
}

fn serve(world: &mut Simulation, node: usize, seconds: u32) {
    for _ in 0..seconds {
        world.dispatch(node, Event::SecondWithTraffic);
    }
}

/// A first node that serves: with its peer as the standby, or alone for this many seconds since its own start.
fn serving_node(alone_for: Option<u32>) -> Simulation {
    let Some(seconds) = alone_for else {
        return Simulation::with_elected_active(&PairSetup::default());
    };
    let mut world = Simulation::new(&PairSetup::default());
    world.start(0);
    world.run_for(SECOND);
    serve(&mut world, 0, seconds);
    world
}

#[test]
fn newcomer_never_displaces_the_serving_node_in_any_order_of_links_and_directions() {
    let directions = [[0, 1], [1, 0]];
    for (alone_for, newcomer_traffic) in [(None, 0), (None, 50), (Some(5), 0), (Some(60), 50)] {
        for (order, nodes) in LINK_ORDERS
            .iter()
            .flat_map(|it| directions.map(|n| (it, n)))
        {
            for (drops_adverts, drops_probes) in [(false, false), (true, false), (false, true)] {
                let mut world = serving_node(alone_for);
                (world.drops_adverts, world.drops_conflict_probes) = (drops_adverts, drops_probes);
                restart_behind_blocked_ports(&mut world, newcomer_plan());
                world.run_for(SECOND);
                assert_eq!(world.active_nodes(), [0, 1]);
                serve(&mut world, 1, newcomer_traffic);
                let claimed = world.nodes[1].forwarding_epoch;
                let case = format!("{alone_for:?} {order:?} {nodes:?} {drops_adverts}");
                for link in order {
                    for node in nodes {
                        unblock(&mut world, *link, node);
                        world.run_for(SECOND * 5 / 4);
                    }
                    assert_eq!(world.active_nodes(), [0], "{case}");
                }
                assert_eq!(world.transitions(0), [], "{case}");
                assert!(world.nodes[0].forwarding_epoch > claimed, "{case}");
                assert_eq!(
                    dual_active_reports(&world).is_empty(),
                    newcomer_traffic == 0
                );
            }
        }
    }
}

#[test]
fn newcomer_steps_down_without_another_frame_on_the_shared_links() {
    let mut world = serving_node(None);
    restart_behind_blocked_ports(&mut world, newcomer_plan());
    world.run_for(SECOND);
    world.reset_measurements();
    unblock(&mut world, 0, 1);
    world.run_for(SECOND);
    let actions = world.nodes[1].action_log.iter().map(|(_, it)| it);
    let after: Vec<_> = actions.skip_while(|it| **it != Action::CloseGate).collect();
    assert!(!after.is_empty());
    assert!(
        after[1..]
            .iter()
            .all(|it| matches!(it, Action::Heartbeat | Action::Report(_)))
    );
}

#[test]
fn probes_on_a_link_without_advertisements_keep_a_newcomer_in_standby() {
    let mut world = serving_node(None);
    let mut plan = newcomer_plan();
    plan.members[1].source = std::net::Ipv4Addr::UNSPECIFIED.into();
    world.drops_adverts = true;
    restart_behind_blocked_ports(&mut world, plan);
    world.run_for(SECOND);
    world.lan_rx_blocked[1] = [false; 2];
    world.run_for(SECOND);
    world.reset_measurements();
    world.run_for(SECOND * 10);
    assert_eq!(
        (world.active_nodes(), world.transitions(1)),
        (vec![0], vec![])
    );
    world.kill(0);
    world.run_for(SECOND * 4);
    assert_eq!(world.active_nodes(), [1]);
}

#[test]
fn newcomer_with_a_late_carrier_does_not_displace_the_serving_node() {
    let mut world = serving_node(None);
    world.nodes[1].has_carrier = [false; 2];
    restart_behind_blocked_ports(&mut world, newcomer_plan());
    for lan in [1, 0] {
        world.run_for(SECOND);
        world.set_link(1, lan, true);
    }
    world.run_for(SECOND);
    world.lan_rx_blocked = [[false; 2]; 2];
    world.run_for(SECOND);
    assert_eq!(
        (world.active_nodes(), world.transitions(0)),
        (vec![0], vec![])
    );
}

#[test]
fn preemption_waits_until_the_peer_is_heard_on_every_link() {
    for order in LINK_ORDERS {
        let mut world = serving_node(None);
        let plan = GroupPlan {
            preempt_mode: true,
            ..newcomer_plan()
        };
        restart_behind_blocked_ports(&mut world, plan);
        for link in order {
            let has_both_lans = world.lan_rx_blocked == [[false; 2]; 2];
            world.run_for(SECOND);
            assert!(
                has_both_lans || world.transitions(0).is_empty(),
                "{order:?}"
            );
            unblock(&mut world, link, 0);
            unblock(&mut world, link, 1);
        }
        world.run_for(SECOND);
        assert_eq!(world.active_nodes(), [1], "{order:?}");
    }
}

#[test]
fn link_hello_confirms_a_link_for_preemption() {
    let mut world = serving_node(None);
    let plan = GroupPlan {
        preempt_mode: true,
        ..newcomer_plan()
    };
    restart_behind_blocked_ports(&mut world, plan);
    (world.lan_rx_blocked[0], world.ha_rx_blocked) = ([false; 2], [false; 2]);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [0]);
    world.dispatch(1, Event::PeerOnLink(MemberId(1)));
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1]);
}

#[test]
fn cluster_connection_keeps_a_newcomer_in_standby_only_while_it_shows_the_peer() {
    let mut world = serving_node(None);
    restart_behind_blocked_ports(&mut world, newcomer_plan());
    for _ in 0..10 {
        world.run_for(SECOND);
        world.dispatch(1, Event::PeerServes(NodeId(1)));
        assert_eq!(world.active_nodes(), [0]);
    }
    assert_eq!(world.transitions(1).len(), 3, "start, takeover, step down");
    world.kill(0);
    world.run_for(SECOND * 4);
    assert_eq!(world.active_nodes(), [1]);
}

#[test]
fn lone_node_serves_after_one_down_interval_and_outranks_an_isolated_peer_after_a_minute() {
    let mut world = serving_node(None);
    restart_behind_blocked_ports(&mut world, newcomer_plan());
    world.run_for(DOWN_INTERVAL);
    assert_eq!(world.active_nodes(), [0, 1]);
    serve(&mut world, 1, 60);
    assert_eq!(world.nodes[1].group.standing(), Standing::Established);
    (world.lan_rx_blocked, world.ha_rx_blocked) = ([[false; 2]; 2], [false; 2]);
    world.run_for(SECOND);
    assert_eq!(world.active_nodes(), [1]);
}

#[test]
fn separate_router_behind_blocked_ports_does_not_displace_the_serving_one() {
    let separate = |plan| GroupPlan {
        has_other_router: true,
        peer_sources: Vec::new(),
        ..plan
    };
    for (first, node) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut world = Simulation::new(&PairSetup::default());
        world.is_pair = false;
        world.restart(0, separate(group_plan(1, 100)));
        world.run_for(SECOND);
        serve(&mut world, 0, 3);
        restart_behind_blocked_ports(&mut world, separate(newcomer_plan()));
        for (lan, node) in [
            (first, node),
            (first, 1 - node),
            (1 - first, 0),
            (1 - first, 1),
        ] {
            world.run_for(SECOND);
            unblock(&mut world, lan, node);
        }
        world.run_for(SECOND);
        assert_eq!(
            (world.active_nodes(), world.transitions(0)),
            (vec![0], vec![])
        );
    }
}
