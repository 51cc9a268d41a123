//! 1:1 NAT, source NAT pools and ARP for their addresses, on four shards.

use std::sync::Arc;

use forwarding::Outcome;
use session::policy::{InterfaceRules, NatPool, NatRules, PoolEntry, StaticMapping};
use types::{DropReason, Giid, MacAddr};

use crate::support::frames::{FrameBuilder, arp};
use crate::support::rules::{service, uplink};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC, SERVER,
    SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC, from_client, from_other_client, source_port,
};

const PREFIX: &str = "203.0.113.64/28";
/// The address of `CLIENT` in it.
const PUBLIC: &str = "203.0.113.73";

fn one_to_one() -> NatRules {
    let remote = PREFIX.parse().unwrap();
    let wan = InterfaceRules {
        proxied: vec![remote],
        ..InterfaceRules::default()
    };
    NatRules::new(
        [(Giid(2), wan)].into(),
        &[StaticMapping {
            inner: Giid(1),
            outer: Some(Giid(2)),
            local: "192.0.2.0/28".parse().unwrap(),
            remote,
        }],
    )
}

fn pool(prefix: &str, is_dynamic: bool, tenants: &[&str]) -> NatRules {
    let prefix = prefix.parse().unwrap();
    let pool = Arc::new(NatPool(vec![PoolEntry {
        prefix,
        is_dynamic,
        tenants: tenants.iter().map(|it| (*it).into()).collect(),
    }]));
    let wan = InterfaceRules {
        proxied: vec![prefix],
        pools: vec![Arc::clone(&pool)],
        default_pool: Some(pool),
        ..InterfaceRules::default()
    };
    NatRules::new([(Giid(2), wan)].into(), &[])
}

fn bench(rules: NatRules) -> TestBench {
    TestBench::with_rules(vec![service("0.0.0.0/0", Vec::new())], rules)
}

fn to_public() -> FrameBuilder {
    FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, PUBLIC)
}

fn from_public() -> FrameBuilder {
    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, PUBLIC, SERVER).ttl(63)
}

fn delivered() -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63)
}

#[test]
fn replies_find_their_session_on_both_nodes() {
    for (rules, keeps_port) in [
        (one_to_one(), true),
        (pool(PREFIX, false, &[]), true),
        (pool(PREFIX, true, &[]), false),
    ] {
        let mut bench = bench(rules);
        let sent: Vec<_> = (500..516)
            .map(|port| {
                (
                    port,
                    bench.assert_forwarded(LAN, from_client(SERVER).udp(port, 53, b"q")),
                )
            })
            .collect();
        assert_eq!(
            bench.assert_forwarded(LAN, from_client(SERVER).ip(47, &[0; 8])),
            from_public().ip(47, &[0; 8])
        );
        for mut node in [bench.fail_over(), bench] {
            for (port, frame) in &sent {
                let outside = source_port(frame);
                assert_eq!(outside == *port, keeps_port);
                assert_eq!(*frame, from_public().udp(outside, 53, b"q"));
                assert_eq!(
                    node.assert_forwarded(WAN, to_public().udp(53, outside, b"a")),
                    delivered().udp(53, *port, b"a")
                );
            }
            assert_eq!(
                node.assert_forwarded(WAN, to_public().ip(47, &[0; 8])),
                delivered().ip(47, &[0; 8])
            );
            assert_eq!(node.sessions(), 17);
        }
    }
}

#[test]
fn a_mapped_host_is_reachable_only_through_a_service_for_its_local_address() {
    let mut bench = bench(one_to_one());
    assert_eq!(
        bench.assert_forwarded(WAN, to_public().echo(true, 7, b"")),
        delivered().echo(true, 7, b"")
    );
    assert_eq!(
        bench.assert_forwarded(LAN, from_client(SERVER).echo(false, 7, b"")),
        from_public().echo(false, 7, b"")
    );
    bench.commit(
        vec![
            service("0.0.0.0/0", vec![uplink(SERVER, 1, 1)]),
            service(PREFIX, Vec::new()),
        ],
        one_to_one(),
    );
    assert_eq!(
        bench.receive(WAN, to_public().echo(true, 7, b"")),
        Err(DropReason::NoService)
    );
}

#[test]
fn a_mapping_translates_sources_only_on_its_outer_interface() {
    let sent = bench(one_to_one()).assert_forwarded(LAN, from_client(DMZ_HOST).udp(1, 2, b""));
    assert_eq!(
        sent,
        FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, CLIENT, DMZ_HOST)
            .ttl(63)
            .udp(1, 2, b"")
    );
}

#[test]
fn hosts_that_share_a_static_address_get_different_ports_until_one_is_free() {
    let mut bench = bench(pool("203.0.113.73/32", false, &[]));
    let port = |bench: &mut TestBench, host: FrameBuilder| {
        source_port(&bench.assert_forwarded(LAN, host.udp(5060, 5060, b"")))
    };
    assert_eq!(port(&mut bench, from_other_client()), 5060);
    let second = port(&mut bench, from_client(SERVER));
    assert_eq!(
        bench.assert_forwarded(WAN, to_public().udp(5060, second, b"")),
        delivered().udp(5060, 5060, b"")
    );
    assert_eq!(bench.sessions_after(1_000), 0);
    assert_eq!(
        bench.receive(WAN, to_public().udp(5060, second, b"")),
        Err(DropReason::UnsolicitedInbound)
    );
    assert_eq!(port(&mut bench, from_client(SERVER)), 5060);
}

#[test]
fn a_tenant_without_a_pool_entry_is_dropped() {
    let result =
        bench(pool(PREFIX, true, &["guest"])).receive(LAN, from_client(SERVER).udp(1, 2, b""));
    assert_eq!(result, Err(DropReason::NatNoPool));
}

#[test]
fn only_the_active_node_answers_arp_and_only_on_the_outer_interface() {
    for rules in [one_to_one(), pool(PREFIX, true, &[])] {
        let mut bench = bench(rules);
        let request = |target| {
            arp(
                1,
                MacAddr::BROADCAST,
                (SERVER_MAC, SERVER),
                (MacAddr::ZERO, target),
            )
        };
        assert_eq!(
            bench.assert_forwarded(WAN, request(PUBLIC))[..42],
            arp(
                2,
                SERVER_MAC,
                (WAN_VIRTUAL_MAC, PUBLIC),
                (SERVER_MAC, SERVER)
            )
        );
        assert_eq!(
            bench.receive(WAN, request("203.0.113.80")),
            Ok(Outcome::Consumed)
        );
        assert_eq!(bench.receive(LAN, request(PUBLIC)), Ok(Outcome::Consumed));
        bench.become_standby();
        assert_eq!(bench.receive(WAN, request(PUBLIC)), Ok(Outcome::Consumed));
    }
}
