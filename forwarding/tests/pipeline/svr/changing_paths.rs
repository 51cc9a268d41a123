//! Tests of learned paths, changing addresses and lost carriers.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use forwarding::{PathCounter, Plan};
use svr::{PathPlan, Status};
use types::peering::PeerConnectivity;
use types::{DropReason, Endpoint, Epoch, Giid, NodeId};
use wire::rewrite;
use wire::svr::{HELLO_REQUEST, PORT, is_peer_bfd_hello};

use super::sites::{BRANCH_IP, HUB_IP, NAT_PUBLIC_IP, SiteSettings};
use super::world::{
    ACK, InterRouterFrame, TestNetwork, client_segment, flow_key_of, parse_ip_packet, path_counter,
    path_statuses, payload_of, server_segment, uses_spare_path,
};
use crate::support::frames::FrameBuilder;
use crate::support::{SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC};

/// Applies `edit` to each adjacency of `plan`.
fn with_adjacencies(mut plan: Plan, edit: impl Fn(&mut PathPlan)) -> Plan {
    for adjacency in &mut Arc::make_mut(&mut plan.svr_peers).paths {
        edit(Arc::make_mut(adjacency));
    }
    plan
}

/// The hub's plan with `adjacency 0.0.0.0` and `adjacency ::` in place of the branch's addresses.
fn learning_hub_plan(sites: &SiteSettings) -> Plan {
    with_adjacencies(sites.hub_plan(), |it| {
        it.remote_ip = match it.remote_ip {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
    })
}

fn network_with_learning_hub(sites: SiteSettings) -> TestNetwork {
    let mut world = TestNetwork::new(sites);
    restart_learning_hub(&mut world);
    world.run_for_ms(3_000);
    assert_eq!(path_statuses(&world.hub), [Status::Up; 3]);
    world
}

fn restart_learning_hub(world: &mut TestNetwork) {
    world.restart_hub();
    world.hub.take_sent_frames();
    world.hub.reconfigure(learning_hub_plan(&world.sites));
    world.hub.start_batch();
    assert_eq!(path_statuses(&world.hub), []);
}

fn stable_ids(bench: &TestBench) -> BTreeSet<u64> {
    let peers = bench.shared.svr_peers.load();
    peers
        .paths
        .iter()
        .map(forwarding::PathSnapshot::stable_id)
        .collect()
}

/// The source of the branch's IPv4 hellos on the hub's WAN.
fn branch_endpoint(hub: &TestBench) -> Endpoint {
    let peers = hub.shared.svr_peers.load();
    let mut paths = peers.paths.iter();
    let path = paths.find(|it| it.plan.local_ip.to_string() == HUB_IP);
    path.unwrap().state.peer_endpoint
}

fn last_hello_through_nat(world: &TestNetwork) -> InterRouterFrame {
    let mut frames = world
        .control_frames
        .iter()
        .filter(|it| is_peer_bfd_hello(&it.frame));
    let hello = frames.rfind(|it| flow_key_of(&it.frame).src.ip.to_string() == NAT_PUBLIC_IP);
    hello.unwrap().clone()
}

fn with_source(mut crossing: InterRouterFrame, source: Endpoint) -> InterRouterFrame {
    let (ip, key) = (
        parse_ip_packet(&crossing.frame),
        flow_key_of(&crossing.frame),
    );
    rewrite::translate(&mut crossing.frame, &ip, source, key.dst).unwrap();
    crossing
}

/// Replaces the hub with its other node, which has its sessions and, if `has_records`, its paths.
fn take_over_hub(world: &mut TestNetwork, has_records: bool) {
    let former = &mut world.hub;
    let mut next = TestBench::with_plan(Plan {
        node: NodeId(2),
        ..former.topology.plan.clone()
    });
    next.now = former.now;
    next.shared
        .neighbors
        .store(former.shared.neighbors.load_full());
    if has_records {
        let records = former.shared.svr_path_exchange.own_records.get();
        next.shared
            .svr_path_exchange
            .inherited_records
            .store(records);
    }
    next.start_batch();
    next.shards[0].install_replicated_changes(&former.take_session_changes(), &mut next.outbox);
    next.become_active(Epoch(0x202));
    world.hub = next;
}

fn set_wan_carrier(bench: &TestBench, has_carrier: bool) {
    let down = (!has_carrier).then_some(Giid(2)).into_iter().collect();
    let exchange = &bench.shared.svr_path_exchange;
    exchange.interfaces_without_carrier.store(Arc::new(down));
}

fn one_worker() -> SiteSettings {
    SiteSettings {
        workers: 1,
        ..SiteSettings::default()
    }
}

#[test]
fn restarted_hub_learns_the_same_paths_and_recovers_their_sessions() {
    let mut world = network_with_learning_hub(SiteSettings::default());
    let (seen, ids) = (world.connect(40_000), stable_ids(&world.hub));
    world.nat_port_xor = 0x8003;
    world.run_for_ms(300);
    world.send_from_client(client_segment(40_000, ACK, b"lost"));
    assert!(world.connection_works(40_000, seen));
    restart_learning_hub(&mut world);
    world.run_for_ms(500);
    assert!(world.connection_works(40_000, seen));
    assert_eq!((stable_ids(&world.hub), ids.len()), (ids, 3));
}

#[test]
fn node_that_takes_over_knows_the_learned_paths_before_any_hello() {
    let mut world = network_with_learning_hub(one_worker());
    let seen = world.connect(40_000);
    let known = (stable_ids(&world.hub), branch_endpoint(&world.hub));
    world.drop_filter = Box::new(|it| is_peer_bfd_hello(&it.frame));
    take_over_hub(&mut world, true);
    assert_eq!((stable_ids(&world.hub), branch_endpoint(&world.hub)), known);
    let state = world.hub.shared.svr_peers.load().paths[0].state;
    assert!(state.supports_health_checks() && state.probed_mtu == Some(1_500));
    assert!(world.connection_works(40_000, seen));
    // The hub's clock is ahead, and it refuses contexts from before its takeover.
    world.run_for_ms(20);
    world.connect(40_001);
}

#[test]
fn node_that_takes_over_without_the_paths_keeps_their_sessions() {
    let mut world = network_with_learning_hub(one_worker());
    let seen = world.connect(40_000);
    take_over_hub(&mut world, false);
    world.hub.reconfigure(learning_hub_plan(&world.sites));
    world.drop_filter = Box::new(|_| true);
    world.run_for_ms(100);
    assert_eq!(
        (path_statuses(&world.hub).len(), world.hub.session_count()),
        (0, 1)
    );
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(500);
    assert!(world.connection_works(40_000, seen));
    assert_eq!(path_counter(&world.hub, PathCounter::SessionRebuilt), 0);
}

#[test]
fn each_uplink_of_the_peer_gets_a_path_up_to_the_limit_and_a_silent_one_is_removed() {
    let mut world = network_with_learning_hub(one_worker());
    for number in 1..=12_u16 {
        // A new interface ID makes the branch start a new path, as for another uplink.
        let name = format!("lte{number}");
        let plan = with_adjacencies(world.sites.branch_plan(1), |it| {
            it.interface_name = name.as_str().into();
            it.timers.hold_down += Duration::from_millis(number.into());
        });
        world.branch.reconfigure(plan);
        world.nat_port_xor = 0x8000 + 2 * number;
        world.run_for_ms(1_500);
    }
    let learned_on_wan = |world: &TestNetwork| {
        let peers = world.hub.shared.svr_peers.load();
        let paths = peers
            .paths
            .iter()
            .filter(|it| it.plan.local_ip.to_string() == HUB_IP);
        paths.map(|it| it.state.status).collect::<Vec<_>>()
    };
    let statuses = learned_on_wan(&world);
    assert_eq!((statuses.len(), statuses.last()), (8, Some(&Status::Up)));
    world.hub.advance(Duration::from_hours(1));
    world.branch.advance(Duration::from_hours(1));
    world.run_for_ms(5_000);
    assert_eq!(learned_on_wan(&world), [Status::Up]);
}

#[test]
fn two_peers_behind_one_nat_address_have_separate_paths() {
    let mut world = network_with_learning_hub(one_worker());
    let mut plan = learning_hub_plan(&world.sites);
    let adjacencies = &mut Arc::make_mut(&mut plan.svr_peers).paths;
    adjacencies.push(Arc::new(PathPlan {
        peer: "shop".into(),
        ..PathPlan::clone(&adjacencies[0])
    }));
    world.hub.reconfigure(plan);
    let first = branch_endpoint(&world.hub);
    let mut plan = world.sites.branch_plan(1);
    Arc::make_mut(&mut plan.svr_peers).peering_name = "shop".into();
    world.replace_branch("shop", 1);
    world.branch.reconfigure(plan);
    world.nat_port_xor = 0x8003;
    world.run_for_ms(100);
    let peers = world.hub.shared.svr_peers.load_full();
    let [branch, shop] = ["branch", "shop"].map(|peer| {
        let mut paths = peers.paths_to(peer);
        paths
            .find(|it| it.state.peer_endpoint.ip == first.ip)
            .unwrap()
            .state
    });
    assert_eq!((branch.peer_endpoint, shop.status), (first, Status::Up));
    assert_ne!(shop.peer_endpoint, first);
    world.connect(40_000);
}

#[test]
fn peer_that_restarts_at_another_port_is_followed_before_bfd_times_out() {
    let mut world = network_with_learning_hub(SiteSettings::default());
    let flaps = path_counter(&world.hub, PathCounter::Flap);
    world.replace_branch("branch", 1);
    world.nat_port_xor = 0x8003;
    world.run_for_ms(30);
    assert_eq!(branch_endpoint(&world.hub).port, PORT ^ 0x8003);
    assert_eq!(path_statuses(&world.hub), [Status::Up; 3]);
    assert_eq!(path_counter(&world.hub, PathCounter::Flap), flaps);
}

#[test]
fn copied_hello_moves_no_path_even_on_a_node_that_has_not_seen_it() {
    let mut world = network_with_learning_hub(one_worker());
    let (known, thief) = (
        branch_endpoint(&world.hub),
        Endpoint::new([203, 0, 113, 66].into(), 6_666),
    );
    let copy = with_source(last_hello_through_nat(&world), thief);
    assert_eq!(
        world.inject_frame(copy.clone()),
        Err(DropReason::MetadataStale)
    );
    take_over_hub(&mut world, true);
    let _challenged = world.inject_frame(copy);
    assert_eq!(
        (branch_endpoint(&world.hub), stable_ids(&world.hub).len()),
        (known, 3)
    );
}

#[test]
fn first_multiplexed_packet_from_a_new_endpoint_moves_the_path() {
    let mut world = network_with_learning_hub(SiteSettings {
        connectivity: PeerConnectivity::Auto,
        payload_secrets: vec!["one"],
        ..SiteSettings::default()
    });
    let seen = world.connect(40_000);
    world.nat_port_xor = 0x8003;
    assert!(
        world
            .send_from_client(client_segment(40_000, ACK, b"lost"))
            .is_empty()
    );
    assert!(world.connection_works(40_000, seen));
    let branch = world.branch.shared.svr_peers.load().paths[0].clone();
    assert!(branch.is_outbound_only() && branch.state.own_address_changed_at.is_some());
}

#[test]
fn hello_requests_and_their_answers_are_short_and_rate_limited() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let unknown_host = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, "203.0.113.66", HUB_IP);
    let request = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, HUB_IP, BRANCH_IP);
    for _ in 0..100 {
        for payload in [&[0xe2; 60][..], &HELLO_REQUEST] {
            let result = world
                .hub
                .receive(WAN, unknown_host.udp(6_666, PORT, payload));
            assert_eq!(result, Err(DropReason::UnknownPeer));
        }
        world
            .branch
            .receive(WAN, request.udp(PORT, PORT, &HELLO_REQUEST))
            .unwrap();
    }
    let requests = world.hub.take_sent_frames();
    assert!(
        requests
            .iter()
            .all(|(_, it)| payload_of(it) == HELLO_REQUEST)
    );
    let hellos = world.branch.take_sent_frames();
    assert!(hellos.iter().all(|(_, it)| is_peer_bfd_hello(it)));
    assert_eq!((requests.len(), hellos.len()), (2, 2));
}

#[test]
fn new_lease_keeps_the_path_its_counters_and_its_sessions() {
    let mut world = network_with_learning_hub(SiteSettings {
        first_path_has_nat: false,
        resiliency: svr::PathFailoverMode::None,
        ..SiteSettings::default()
    });
    let (seen, ids) = (world.connect(40_000), stable_ids(&world.branch));
    let hellos = path_counter(&world.branch, PathCounter::SentHello);
    let old: IpAddr = BRANCH_IP.parse().unwrap();
    for new in [Ipv4Addr::UNSPECIFIED.into(), NAT_PUBLIC_IP.parse().unwrap()] {
        let mut plan = with_adjacencies(world.sites.branch_plan(1), |it| {
            it.local_ip = if it.local_ip == old { new } else { it.local_ip };
        });
        plan.interfaces[1].addresses[0].ip = new;
        plan.interfaces[1]
            .addresses
            .retain(|it| !it.ip.is_unspecified());
        world.branch.reconfigure(plan);
        world.run_for_ms(20);
        assert_eq!(
            path_statuses(&world.branch)[0] == Status::Down,
            new.is_unspecified()
        );
        world.run_for_ms(3_000);
        assert_eq!(
            (world.branch.session_count(), world.hub.session_count()),
            (1, 1)
        );
    }
    world.send_from_server(server_segment(seen, ACK, b"lost"));
    assert!(world.connection_works(40_000, seen) && !uses_spare_path(&mut world, 40_000));
    assert_eq!(stable_ids(&world.branch), ids);
    assert!(path_counter(&world.branch, PathCounter::SentHello) > hellos);
}

#[test]
fn lost_carrier_takes_the_paths_down_at_both_ends_without_waiting_for_bfd() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let seen = world.connect(40_000);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    set_wan_carrier(&world.branch, false);
    world.run_for_ms(20);
    for bench in [&world.branch, &world.hub] {
        assert_eq!(
            path_statuses(bench),
            [Status::Down, Status::Down, Status::Up]
        );
    }
    assert!(uses_spare_path(&mut world, 40_000) && world.connection_works(40_000, seen));

    let is_report = |it: &&InterRouterFrame| {
        let block = wire::svr::MetadataBlock::read(payload_of(&it.frame));
        block.is_ok_and(|it| it.header.carrier_lost_flag.is_some())
    };
    let report = world
        .control_frames
        .iter()
        .rfind(is_report)
        .unwrap()
        .clone();
    world.drop_filter = Box::new(|_| false);
    set_wan_carrier(&world.branch, true);
    world.run_for_ms(20);
    world.inject_frame(report).unwrap();
    for bench in [&world.branch, &world.hub] {
        assert_eq!(
            path_statuses(bench),
            [Status::HoldDown, Status::HoldDown, Status::Up]
        );
    }
}

#[test]
fn link_test_results_are_published_at_most_once_a_second() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let mut probes = 0;
    world.drop_filter = Box::new(move |it| {
        let is_probe = !is_peer_bfd_hello(&it.frame) && payload_of(&it.frame).len() < 200;
        probes += u32::from(is_probe);
        is_probe && probes % 7 == 0
    });
    let (mut last, mut snapshots) = (world.hub.shared.svr_peers.load_full(), 0);
    for _ in 0..1_000 {
        world.run_for_ms(10);
        let now = world.hub.shared.svr_peers.load_full();
        snapshots += u32::from(!Arc::ptr_eq(&now, &last));
        last = now;
    }
    assert!((3..=10).contains(&snapshots), "{snapshots}");
}
