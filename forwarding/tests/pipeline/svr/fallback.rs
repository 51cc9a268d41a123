//! Services that have both a peer and a local next hop.

use std::collections::BTreeMap;
use std::sync::Arc;

use forwarding::model::trace::TraceRoute;
use session::policy::{NextHop, PeerAndLocalOrder, PeerRoutes, ServiceInput, ServiceRoute};
use svr::PathPreference;
use types::{DropReason, Giid};

use super::three_routers::{
    EAST, FAR_HOST, HUB, NAMES, Setup, ThreeRouters, WAN_GATEWAY, from_host, policy_with_peers,
    trace,
};
use super::world::flow_key_of;
use crate::support::DMZ_HOST;
use crate::support::rules::public_service;

const LOCAL_PRIORITY: u32 = 100;
const DMZ_NEXT_HOP: (Giid, &str) = (Giid(3), DMZ_HOST);

/// Routes the service of [`FAR_HOST`] on `site` to a local next hop, and to `peer` in the given `order`.
fn route_far_host(
    world: &mut ThreeRouters,
    (site, peer): (usize, usize),
    (interface, gateway): (Giid, &str),
    order: PeerAndLocalOrder,
) {
    let local = ServiceRoute {
        priority: LOCAL_PRIORITY,
        next_hops: Some(vec![NextHop {
            interface,
            gateway_v4: gateway.parse().ok(),
            dhcp_lease_routes: BTreeMap::new(),
            gateway_v6: None,
            pool: None,
        }]),
        ..ServiceRoute::new("local".into())
    };
    let service = ServiceInput {
        name: "files".into(),
        ..public_service("198.19.0.0/16", vec![local])
    };
    let preference = PathPreference {
        peers: vec![NAMES[peer].into()],
        ..PathPreference::default()
    };
    let routes = PeerRoutes::new(&preference, |_| &[], order);
    world.commit(site, |plan| {
        plan.policy = Arc::new(policy_with_peers(service, routes));
    });
}

fn peer_at(peer_priority: u32) -> PeerAndLocalOrder {
    PeerAndLocalOrder {
        peer_priority,
        ..PeerAndLocalOrder::default()
    }
}

/// The hub prefers its own next hop, and the east router ranks the hub by `order`.
fn two_routers(order: PeerAndLocalOrder) -> ThreeRouters {
    let mut world = ThreeRouters::new(Setup::PLAIN);
    route_far_host(&mut world, (HUB, EAST), DMZ_NEXT_HOP, peer_at(200));
    route_far_host(&mut world, (EAST, HUB), DMZ_NEXT_HOP, order);
    world
}

/// Asserts that a datagram from the east host's `port` leaves at the router `exit`, and that a trace predicts it.
#[track_caller]
fn assert_leaves_at(world: &mut ThreeRouters, port: u16, exit: usize) {
    let datagram = from_host(EAST, FAR_HOST).udp(port, 53, b"which way?");
    let route = trace(&mut world.routers[EAST], flow_key_of(&datagram)).route;
    assert_eq!(
        matches!(route, Some(TraceRoute::Peer { .. })),
        exit == HUB,
        "{route:?}"
    );
    world.delivered = Default::default();
    world.pass(EAST, exit, datagram);
}

#[test]
fn peer_takes_over_from_a_failed_next_hop_and_keeps_its_sessions() {
    let mut world = two_routers(peer_at(200));
    assert_leaves_at(&mut world, 5_000, EAST);
    world.set_dmz_link(EAST, false);
    assert_leaves_at(&mut world, 5_000, HUB);
    world.set_dmz_link(EAST, true);
    assert_leaves_at(&mut world, 5_000, HUB);
    assert_leaves_at(&mut world, 5_001, EAST);
    world.is_cut_off[HUB] = true;
    world.run_for_ms(1_000);
    assert_leaves_at(&mut world, 5_000, EAST);
}

#[test]
fn routers_whose_next_hops_have_both_failed_do_not_return_a_session() {
    let mut world = two_routers(peer_at(200));
    world.set_dmz_link(EAST, false);
    world.set_dmz_link(HUB, false);
    assert_leaves_at(&mut world, 5_000, HUB);
    assert_eq!(
        [EAST, HUB].map(|it| world.routers[it].session_count()),
        [1, 1]
    );
}

#[test]
fn next_hop_takes_over_from_a_failed_peer_until_its_hold_down_ends() {
    for has_failback in [false, true] {
        let mut world = two_routers(PeerAndLocalOrder {
            routes_with_failback: Vec::from_iter(has_failback.then(|| "local".into())),
            ..peer_at(LOCAL_PRIORITY)
        });
        assert_leaves_at(&mut world, 5_000, HUB);
        world.is_cut_off[HUB] = true;
        world.run_for_ms(1_000);
        assert_leaves_at(&mut world, 5_000, EAST);
        world.is_cut_off[HUB] = false;
        world.run_for_ms(1_500);
        assert_leaves_at(&mut world, 5_001, EAST);
        world.run_for_ms(3_000);
        assert_leaves_at(&mut world, 5_002, HUB);
        assert_leaves_at(&mut world, 5_000, if has_failback { HUB } else { EAST });
    }
}

#[test]
fn session_on_the_fallback_peer_survives_a_restart_of_its_router() {
    let mut world = two_routers(peer_at(200));
    world.set_dmz_link(EAST, false);
    for _ in 0..12 {
        assert_leaves_at(&mut world, 5_000, HUB);
        world.run_for_ms(100);
    }
    world.restart(EAST);
    route_far_host(&mut world, (EAST, HUB), DMZ_NEXT_HOP, peer_at(200));
    world.run_for_ms(3_000);
    assert_leaves_at(&mut world, 5_000, HUB);
    assert_leaves_at(&mut world, 5_001, EAST);
}

#[test]
fn encrypted_service_does_not_fall_back_to_the_wan() {
    let mut world = ThreeRouters::new(Setup::ENCRYPTED_BEHIND_NATS);
    route_far_host(&mut world, (HUB, EAST), DMZ_NEXT_HOP, peer_at(200));
    route_far_host(&mut world, (EAST, HUB), (Giid(2), WAN_GATEWAY), peer_at(10));
    assert_leaves_at(&mut world, 5_000, HUB);
    world.is_cut_off[HUB] = true;
    world.run_for_ms(1_000);
    let datagram = from_host(EAST, FAR_HOST).udp(5_001, 53, b"private");
    let router = &mut world.routers[EAST];
    assert_eq!(
        router.receive(crate::support::LAN, datagram),
        Err(DropReason::PeerDown)
    );
    assert_eq!(router.session_count(), 1);
}
