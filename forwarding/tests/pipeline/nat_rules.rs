//! 1:1 NAT, source NAT pools and ARP for their addresses, on four shards.

use std::sync::Arc;

use forwarding::Outcome;
use session::policy::{InterfaceNatRules, NatPool, NatRules, PoolEntry, StaticMapping};
use types::{DropReason, Giid, MacAddr};

use crate::support::frames::{FrameBuilder, arp_frame};
use crate::support::rules::{public_service, uplink_route};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC, SERVER,
    SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client, frame_from_other_client,
    source_port,
};

const PUBLIC_PREFIX: &str = "203.0.113.64/28";
/// The public address to which `CLIENT` is translated.
const CLIENT_PUBLIC_IP: &str = "203.0.113.73";

fn one_to_one_nat_rules() -> NatRules {
    let public_prefix = PUBLIC_PREFIX.parse().unwrap();
    let wan = InterfaceNatRules {
        proxy_arp_and_ndp_prefixes: vec![public_prefix],
        ..InterfaceNatRules::default()
    };
    NatRules::new(
        [(Giid(2), wan)].into(),
        &[StaticMapping {
            inside_interface: Giid(1),
            outside_interface: Some(Giid(2)),
            inside_prefix: "192.0.2.0/28".parse().unwrap(),
            public_prefix,
        }],
    )
}

fn nat_pool_rules(prefix: &str, is_endpoint_independent: bool, tenants: &[&str]) -> NatRules {
    let prefix = prefix.parse().unwrap();
    let pool = Arc::new(NatPool(vec![PoolEntry {
        prefix,
        is_endpoint_independent,
        tenants: tenants.iter().map(|it| (*it).into()).collect(),
    }]));
    let wan = InterfaceNatRules {
        proxy_arp_and_ndp_prefixes: vec![prefix],
        pools: vec![Arc::clone(&pool)],
        default_pool: Some(pool),
        ..InterfaceNatRules::default()
    };
    NatRules::new([(Giid(2), wan)].into(), &[])
}

fn bench_with_nat_rules(rules: NatRules) -> TestBench {
    // Unlike an Internet service, these also lead to the inner networks.
    let prefixes = ["192.0.0.0/8", "198.0.0.0/8", "203.0.0.0/8"];
    TestBench::with_rules(
        prefixes.map(|it| public_service(it, Vec::new())).into(),
        rules,
    )
}

fn frame_to_clients_public_ip() -> FrameBuilder {
    FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, CLIENT_PUBLIC_IP)
}

fn frame_from_clients_public_ip() -> FrameBuilder {
    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, CLIENT_PUBLIC_IP, SERVER).ttl(63)
}

fn as_received_by_client() -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63)
}

#[test]
fn replies_to_one_to_one_and_pool_addresses_are_translated_on_both_nodes() {
    for rules in [
        one_to_one_nat_rules(),
        nat_pool_rules(PUBLIC_PREFIX, false, &[]),
        nat_pool_rules(PUBLIC_PREFIX, true, &[]),
    ] {
        let mut bench = bench_with_nat_rules(rules);
        let sent: Vec<_> = (500..516)
            .map(|port| {
                (
                    port,
                    bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(port, 53, b"q")),
                )
            })
            .collect();
        assert_eq!(
            bench.assert_forwarded(LAN, frame_from_client(SERVER).ip_frame(47, &[0; 8])),
            frame_from_clients_public_ip().ip_frame(47, &[0; 8])
        );
        for mut node in [bench.peer_after_takeover(), bench] {
            for (port, frame) in &sent {
                let outside = source_port(frame);
                assert_eq!(outside, *port);
                assert_eq!(
                    *frame,
                    frame_from_clients_public_ip().udp(outside, 53, b"q")
                );
                assert_eq!(
                    node.assert_forwarded(WAN, frame_to_clients_public_ip().udp(53, outside, b"a")),
                    as_received_by_client().udp(53, *port, b"a")
                );
            }
            assert_eq!(
                node.assert_forwarded(WAN, frame_to_clients_public_ip().ip_frame(47, &[0; 8])),
                as_received_by_client().ip_frame(47, &[0; 8])
            );
            assert_eq!(node.session_count(), 17);
        }
    }
}

#[test]
fn one_to_one_nat_host_is_reachable_only_if_a_service_covers_its_inside_address() {
    let mut bench = bench_with_nat_rules(one_to_one_nat_rules());
    assert_eq!(
        bench.assert_forwarded(WAN, frame_to_clients_public_ip().echo(true, 7, b"")),
        as_received_by_client().echo(true, 7, b"")
    );
    assert_eq!(
        bench.assert_forwarded(LAN, frame_from_client(SERVER).echo(false, 7, b"")),
        frame_from_clients_public_ip().echo(false, 7, b"")
    );
    bench.commit_policy(
        vec![
            public_service("0.0.0.0/0", vec![uplink_route(SERVER, 1, 1)]),
            public_service(PUBLIC_PREFIX, Vec::new()),
        ],
        one_to_one_nat_rules(),
    );
    assert_eq!(
        bench.receive(WAN, frame_to_clients_public_ip().echo(true, 7, b"")),
        Err(DropReason::NoService)
    );
}

#[test]
fn one_to_one_nat_translates_sources_only_on_its_outside_interface() {
    let sent = bench_with_nat_rules(one_to_one_nat_rules())
        .assert_forwarded(LAN, frame_from_client(DMZ_HOST).udp(1, 2, b""));
    assert_eq!(
        sent,
        FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, CLIENT, DMZ_HOST)
            .ttl(63)
            .udp(1, 2, b"")
    );
}

#[test]
fn shared_static_nat_address_keeps_a_source_port_only_while_no_other_host_uses_it() {
    let mut bench = bench_with_nat_rules(nat_pool_rules("203.0.113.73/32", false, &[]));
    let port = |bench: &mut TestBench, host: FrameBuilder| {
        source_port(&bench.assert_forwarded(LAN, host.udp(5060, 5060, b"")))
    };
    assert_eq!(port(&mut bench, frame_from_other_client()), 5060);
    let second = port(&mut bench, frame_from_client(SERVER));
    assert_eq!(
        bench.assert_forwarded(WAN, frame_to_clients_public_ip().udp(5060, second, b"")),
        as_received_by_client().udp(5060, 5060, b"")
    );
    assert_eq!(bench.session_count_after_seconds(1_000), 0);
    assert_eq!(
        bench.receive(WAN, frame_to_clients_public_ip().udp(5060, second, b"")),
        Err(DropReason::UnsolicitedInbound)
    );
    assert_eq!(port(&mut bench, frame_from_client(SERVER)), 5060);
}

#[test]
fn packet_of_a_tenant_without_a_nat_pool_entry_is_dropped() {
    let result = bench_with_nat_rules(nat_pool_rules(PUBLIC_PREFIX, true, &["guest"]))
        .receive(LAN, frame_from_client(SERVER).udp(1, 2, b""));
    assert_eq!(result, Err(DropReason::NatNoPool));
}

#[test]
fn arp_for_nat_addresses_is_answered_only_by_the_active_node_on_the_wan() {
    for rules in [
        one_to_one_nat_rules(),
        nat_pool_rules(PUBLIC_PREFIX, true, &[]),
    ] {
        let mut bench = bench_with_nat_rules(rules);
        let request = |target| {
            arp_frame(
                1,
                MacAddr::BROADCAST,
                (SERVER_MAC, SERVER),
                (MacAddr::ZERO, target),
            )
        };
        assert_eq!(
            bench.assert_forwarded(WAN, request(CLIENT_PUBLIC_IP))[..42],
            arp_frame(
                2,
                SERVER_MAC,
                (WAN_VIRTUAL_MAC, CLIENT_PUBLIC_IP),
                (SERVER_MAC, SERVER)
            )
        );
        assert_eq!(
            bench.receive(WAN, request("203.0.113.80")),
            Ok(Outcome::Consumed)
        );
        assert_eq!(
            bench.receive(LAN, request(CLIENT_PUBLIC_IP)),
            Ok(Outcome::Consumed)
        );
        bench.become_standby();
        assert_eq!(
            bench.receive(WAN, request(CLIENT_PUBLIC_IP)),
            Ok(Outcome::Consumed)
        );
    }
}
