//! Several routes for one service. The DMZ is the second uplink, without source NAT.

use std::sync::Arc;

use forwarding::{NextHopLiveness, Routing};
use session::policy::{ServiceRoute, ServiceRouting};
use types::{DropReason, Giid, Hop};

use crate::support::frames::FrameBuilder;
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, SERVER, SERVER_MAC, TestBench,
    frame_from_client,
};

fn multi_wan_bench(routes: [ServiceRoute; 2]) -> TestBench {
    let services = vec![
        public_service("0.0.0.0/0", routes.into()),
        public_service("192.0.2.0/24", Vec::new()),
        port_forward_service("198.51.100.1", 8080, &[CLIENT]),
    ];
    TestBench::with_rules(services, multi_wan_rules())
}

fn bench_with_backup_uplink() -> TestBench {
    multi_wan_bench([uplink_route(DMZ_HOST, 2, 1), uplink_route(SERVER, 1, 1)])
}

/// Sends 400 UDP flows, and returns how many leave by the WAN.
fn count_flows_on_wan(bench: &mut TestBench) -> usize {
    (20_000..20_400)
        .filter(|port| {
            bench.assert_forwarded(LAN, frame_from_client(UNROUTED_HOST).udp(*port, 53, b""))[..6]
                == SERVER_MAC.0
        })
        .count()
}

pub(crate) fn mark_paths_failed(bench: &mut TestBench, paths: &[(u16, &str)]) {
    let id = |(giid, gateway): &(u16, &str)| {
        uplink_route(gateway, 1, 1).path_id(Hop {
            interface: Giid(*giid),
            neighbor: gateway.parse().unwrap(),
        })
    };
    let next_hops = Arc::new(NextHopLiveness {
        failed_paths: paths.iter().map(id).collect(),
        ..NextHopLiveness::default()
    });
    bench.shared.routing.store(Arc::new(Routing {
        next_hops,
        ..Routing::default()
    }));
    bench.start_batch();
}

#[test]
fn equal_priority_uplinks_share_flows_by_weight_and_reweighting_moves_no_session() {
    let mut bench = multi_wan_bench([uplink_route(SERVER, 1, 3), uplink_route(DMZ_HOST, 1, 1)]);
    let share = count_flows_on_wan(&mut bench);
    assert!((270..330).contains(&share), "{share}");
    bench.commit_policy(
        vec![public_service(
            "0.0.0.0/0",
            vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 1, 9)],
        )],
        multi_wan_rules(),
    );
    assert_eq!(count_flows_on_wan(&mut bench), share);
}

#[test]
fn source_affinity_keeps_all_flows_of_a_host_on_one_uplink() {
    let mut internet = public_service(
        "0.0.0.0/0",
        vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 1, 1)],
    );
    if let ServiceRouting::ServiceRoutes(set) = &mut internet.routing {
        set.keeps_host_on_one_path = true;
    }
    assert!(matches!(
        count_flows_on_wan(&mut TestBench::with_rules(
            vec![internet],
            multi_wan_rules()
        )),
        0 | 400
    ));
}

#[test]
fn flows_leave_a_failed_path_only_for_a_live_one() {
    let mut bench = bench_with_backup_uplink();
    assert_eq!(count_flows_on_wan(&mut bench), 400);
    mark_paths_failed(&mut bench, &[(2, SERVER), (3, DMZ_HOST)]);
    assert_eq!(count_flows_on_wan(&mut bench), 400);
    mark_paths_failed(&mut bench, &[(2, SERVER)]);
    assert_eq!(count_flows_on_wan(&mut bench), 0);
}

#[test]
fn an_idle_connection_on_a_failed_path_is_reset() {
    let mut bench = bench_with_backup_uplink();
    bench.open_tcp_connection(50_000);
    mark_paths_failed(&mut bench, &[(2, SERVER)]);
    bench.revalidate();
    assert_eq!(
        (bench.session_count(), bench.take_single_sent_frame().0),
        (0, LAN)
    );
    let challenge_ack = frame_from_client(SERVER).tcp((50_000, 443), 0x10, 2, 10, b"");
    assert_eq!(
        bench.receive(LAN, challenge_ack),
        Err(DropReason::MidFlowTcp)
    );
    assert_ne!(bench.take_single_sent_frame().1[47] & 0x04, 0);
}

#[test]
fn an_uplink_that_loses_its_address_is_not_used() {
    let mut bench = bench_with_backup_uplink();
    assert_eq!(count_flows_on_wan(&mut bench), 400);
    let mut plan = bench.topology.plan.clone();
    plan.interfaces[1].addresses.clear();
    bench.reconfigure(plan);
    assert_eq!(count_flows_on_wan(&mut bench), 0);
}

#[test]
fn a_named_tenant_uses_only_its_own_routes_even_when_they_fail() {
    for (tenant, expected) in [("staff", 400), ("guest", 0), ("lobby.guest", 0)] {
        let mut bench = multi_wan_bench([
            uplink_route(SERVER, 1, 1),
            ServiceRoute {
                tenants: vec!["guest".into()],
                ..uplink_route(DMZ_HOST, 1, 1)
            },
        ]);
        let mut plan = bench.topology.plan.clone();
        plan.interfaces[0].tenant = Some(tenant.into());
        bench.reconfigure(plan);
        assert_eq!(count_flows_on_wan(&mut bench), expected);
        mark_paths_failed(&mut bench, &[(3, DMZ_HOST)]);
        assert_eq!(count_flows_on_wan(&mut bench), expected);
    }
}

#[test]
fn replies_leave_by_the_uplink_of_the_request() {
    for (public, port) in [("198.51.100.1", 8080), (CLIENT, 80)] {
        let mut bench = bench_with_backup_uplink();
        bench.assert_forwarded(
            DMZ,
            FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, UNROUTED_HOST, public).udp(9, port, b""),
        );
        let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, public, UNROUTED_HOST).ttl(63);
        assert_eq!(
            bench.assert_forwarded(LAN, frame_from_client(UNROUTED_HOST).udp(80, 9, b"")),
            expected.udp(port, 9, b"")
        );
    }
}

#[test]
fn public_service_does_not_forward_from_one_uplink_to_another() {
    for (source, reason) in [
        (UNROUTED_HOST, DropReason::MartianSource),
        (DMZ_HOST, DropReason::RelayDenied),
    ] {
        let frame = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, source, "198.19.0.8").udp(1, 2, b"");
        assert_eq!(bench_with_backup_uplink().receive(DMZ, frame), Err(reason));
    }
}
