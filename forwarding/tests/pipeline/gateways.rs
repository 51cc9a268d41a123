//! Gateways outside the subnet, and failback from a backup uplink.

use std::sync::Arc;

use forwarding::{NextHopLiveness, Routing};
use session::policy::{NatRules, NextHop, ServiceRoute};
use types::{Giid, Hop, InterfaceAddress};

use crate::support::frames::FrameBuilder;
use crate::support::rules::{UNROUTED_HOST, multi_wan_rules, public_service, uplink_route};
use crate::support::{
    CLIENT_MAC, CLIENT_V6, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC_V6, SERVER, SERVER_MAC,
    TestBench, frame_from_client,
};

/// Creates a node with the additional WAN `addresses`, and a service that routes `prefix` through `gateway`. `owner`,
/// if given, is the WAN address that is configured as the source address for that gateway.
fn bench_with_gateway(
    prefix: &str,
    gateway: &str,
    owner: Option<&str>,
    addresses: &[(&str, u8)],
) -> TestBench {
    let mut bench = TestBench::with_edited_plan(1, |plan| {
        let wan = &mut plan.interfaces[1];
        for &(ip, prefix_len) in addresses {
            wan.addresses.push(InterfaceAddress {
                ip: ip.parse().unwrap(),
                prefix_len,
                utility: None,
            });
        }
        let source = owner.map(|it| (gateway.parse().unwrap(), it.parse().unwrap()));
        wan.gateway_sources.extend(source);
    });
    let route = ServiceRoute {
        next_hops: Some(vec![NextHop {
            interface: Giid(2),
            gateway_v4: gateway.parse().ok(),
            gateway_v6: gateway.parse().ok(),
            dhcp_lease_routes: std::collections::BTreeMap::new(),
            pool: None,
        }]),
        ..ServiceRoute::new("out".into())
    };
    bench.set_neighbors(&[(2, gateway, SERVER_MAC)]);
    bench.start_batch();
    bench.commit_policy(
        vec![public_service(prefix, vec![route])],
        NatRules::default(),
    );
    bench
}

#[test]
fn source_nat_via_an_off_subnet_gateway_uses_the_address_configured_with_it() {
    let addresses = [("198.18.9.7", 32)];
    let mut bench = bench_with_gateway("0.0.0.0/0", "198.18.8.1", Some("198.18.9.7"), &addresses);
    let sent = bench.assert_forwarded(LAN, frame_from_client(UNROUTED_HOST).udp(40_000, 53, b""));
    assert_eq!(sent[..6], SERVER_MAC.0);
    assert_eq!(sent[26..30], [198, 18, 9, 7]);
}

#[test]
fn source_nat_behind_a_link_local_gateway_uses_a_routable_address() {
    let addresses = [
        ("2001:db8:2::1", 64),
        ("2001:db8:4::1", 64),
        ("fe80::7", 64),
    ];
    for (owner, expected) in [
        (None, "2001:db8:2::1"),
        (Some("2001:db8:4::1"), "2001:db8:4::1"),
    ] {
        let mut bench = bench_with_gateway("::/0", "fe80::1", owner, &addresses);
        let client = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, "2001:db8:9::1");
        let sent = bench.assert_forwarded(LAN, client.udp(40_000, 53, b""));
        assert_eq!(sent[..6], SERVER_MAC.0);
        assert_eq!(
            sent[22..38],
            expected.parse::<std::net::Ipv6Addr>().unwrap().octets()
        );
    }
}

/// A node whose preferred uplink is the DMZ, and whose backup is the WAN with source NAT.
fn bench_on_backup_uplink() -> TestBench {
    let routes = vec![uplink_route(DMZ_HOST, 1, 1), uplink_route(SERVER, 2, 1)];
    let mut bench =
        TestBench::with_rules(vec![public_service("0.0.0.0/0", routes)], multi_wan_rules());
    set_path_states(&mut bench, false, false);
    bench
}

fn set_path_states(bench: &mut TestBench, is_preferred_up: bool, is_failback_due: bool) {
    let id = |giid, gateway: &str| {
        uplink_route(gateway, 1, 1).path_id(Hop {
            interface: Giid(giid),
            neighbor: gateway.parse().unwrap(),
        })
    };
    let mut next_hops = NextHopLiveness::default();
    next_hops
        .failed_paths
        .extend((!is_preferred_up).then(|| id(3, DMZ_HOST)));
    next_hops
        .paths_to_leave_for_failback
        .extend(is_failback_due.then(|| id(2, SERVER)));
    bench.shared.routing.store(Arc::new(Routing {
        next_hops: Arc::new(next_hops),
        ..Routing::default()
    }));
    bench.start_batch();
}

#[test]
fn flow_fails_back_from_the_backup_uplink_only_when_due_and_the_primary_is_up() {
    let mut bench = bench_on_backup_uplink();
    let frame = frame_from_client(UNROUTED_HOST).udp(40_000, 5060, b"");
    for (is_preferred_up, is_failback_due, expected) in [
        (false, false, SERVER_MAC),
        (true, false, SERVER_MAC),
        (false, true, SERVER_MAC),
        (true, true, DMZ_MAC),
    ] {
        set_path_states(&mut bench, is_preferred_up, is_failback_due);
        assert_eq!(bench.assert_forwarded(LAN, frame.clone())[..6], expected.0);
    }
}

#[test]
fn failback_resets_an_idle_connection() {
    let mut bench = bench_on_backup_uplink();
    bench.open_tcp_connection(50_000);
    set_path_states(&mut bench, true, true);
    bench.revalidate();
    assert_eq!(
        (bench.session_count(), bench.take_single_sent_frame().0),
        (0, LAN)
    );
}
