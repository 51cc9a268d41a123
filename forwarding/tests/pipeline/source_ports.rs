//! Which source port a translated session gets, on four shards and on both nodes.

use session::policy::{
    InterfaceNatRules, NatRules, PortMode, ServiceInput, ServiceRoute, SourceNatAddress, Transport,
    transport_key,
};
use types::{Epoch, Giid, NodeId, Protocol};

use crate::support::frames::FrameBuilder;
use crate::support::ordered_nat::{set_nat_rules, source_rule};
use crate::support::rules::{port_forward_service, public_service};
use crate::support::{
    CLIENT, CLIENT_MAC, LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN,
    frame_from_server, plan, source_port,
};

const OTHER_HOST: &str = "192.0.2.10";

fn bench_with_services_and_nat(mut services: Vec<ServiceInput>, nat: NatRules) -> TestBench {
    services.push(public_service("203.0.113.0/24", Vec::new()));
    let mut bench = TestBench::with_rules(services, nat);
    let hosts = [CLIENT, OTHER_HOST].map(|it| (1, it, CLIENT_MAC));
    bench.set_neighbors(&[hosts[0], hosts[1], (2, SERVER, SERVER_MAC)]);
    bench.start_batch();
    bench
}

/// Sends a datagram from `host` to port `to` of the server, checks that the reply returns, and returns the outside port.
#[track_caller]
fn exchange_udp_returning_nat_port(
    bench: &mut TestBench,
    (host, port): (&str, u16),
    to: u16,
) -> u16 {
    let request = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, host, SERVER);
    let outside = source_port(&bench.assert_forwarded(LAN, request.udp(port, to, b"q")));
    let reply = bench.assert_forwarded(WAN, frame_from_server().udp(to, outside, b"a"));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, host).ttl(63);
    assert_eq!(reply, expected.udp(to, port, b"a"));
    outside
}

/// Forwards the UDP `ports` of the WAN address to the client.
fn port_range_forward_service(ports: std::ops::RangeInclusive<u16>) -> ServiceInput {
    let route = ServiceRoute {
        target: CLIENT.parse().ok(),
        ..ServiceRoute::new("pbx".into())
    };
    let protocol = Protocol::UDP;
    ServiceInput {
        transports: vec![Transport { protocol, ports }],
        ..public_service(&format!("{SOURCE_NAT_IP}/32"), vec![route])
    }
}

#[test]
fn nat_preserves_free_source_ports_on_both_nodes_and_never_reassigns_used_ones() {
    let ports = [123, 500, 1_600, 2_100, 5_060, 16_384, 65_535];
    let mut first = bench_with_services_and_nat(Vec::new(), NatRules::default());
    for port in ports {
        assert_eq!(
            exchange_udp_returning_nat_port(&mut first, (CLIENT, port), 7_000),
            port
        );
    }
    for mut node in [first.peer_after_takeover(), first] {
        for port in ports {
            assert_ne!(
                exchange_udp_returning_nat_port(&mut node, (OTHER_HOST, port), 7_001),
                port
            );
            assert_eq!(
                exchange_udp_returning_nat_port(&mut node, (CLIENT, port), 7_000),
                port
            );
            assert_eq!(
                exchange_udp_returning_nat_port(&mut node, (OTHER_HOST, port - 1), 7_000),
                port - 1
            );
        }
        assert_eq!(node.session_count_after_seconds(1_000), 0);
        assert_eq!(node.shared.nat.lock().ports_in_use(), 0);
    }
}

#[test]
fn nat_does_not_preserve_a_source_port_that_a_router_service_listens_on() {
    let key = transport_key(Protocol::UDP, 51_820);
    let wan = InterfaceNatRules {
        host_service_ports: (key, key).into(),
        ..InterfaceNatRules::default()
    };
    let mut bench =
        bench_with_services_and_nat(Vec::new(), NatRules::new([(Giid(2), wan)].into(), &[]));
    for port in [53, 67, 68, 51_820] {
        assert!((1_536..2_048).contains(&exchange_udp_returning_nat_port(
            &mut bench,
            (CLIENT, port),
            7_000
        )));
    }
}

#[test]
fn only_the_port_forward_target_gets_the_forwarded_port_as_nat_source_port() {
    let services = vec![
        port_range_forward_service(10_000..=10_100),
        port_forward_service(SOURCE_NAT_IP, 8080, &[CLIENT]),
    ];
    let mut first = bench_with_services_and_nat(services, NatRules::default());
    let check = |node: &mut TestBench, to| {
        for (inside, public) in [(10_000, 10_000), (10_100, 10_100), (80, 8080)] {
            assert_ne!(
                exchange_udp_returning_nat_port(node, (OTHER_HOST, public), to),
                public
            );
            assert_eq!(
                exchange_udp_returning_nat_port(node, (CLIENT, inside), to),
                public
            );
        }
    };
    check(&mut first, 7_000);
    let mut second = first.peer_after_takeover();
    check(&mut second, 7_000);
    assert_eq!(second.session_count(), 6);
    check(&mut second, 7_001);
}

#[test]
fn new_port_forward_target_gets_its_nat_port_even_if_another_host_already_uses_it() {
    let mut bench = bench_with_services_and_nat(Vec::new(), NatRules::default());
    assert_eq!(
        exchange_udp_returning_nat_port(&mut bench, (OTHER_HOST, 5_060), 7_000),
        5_060
    );
    let outside = public_service("203.0.113.0/24", Vec::new());
    bench.commit_policy(
        vec![port_range_forward_service(5_060..=5_060), outside],
        NatRules::default(),
    );
    assert_eq!(
        exchange_udp_returning_nat_port(&mut bench, (CLIENT, 5_060), 7_001),
        5_060
    );
    assert_ne!(
        exchange_udp_returning_nat_port(&mut bench, (CLIENT, 5_060), 7_000),
        5_060
    );
    assert_eq!(
        exchange_udp_returning_nat_port(&mut bench, (OTHER_HOST, 5_060), 7_000),
        5_060
    );
}

#[test]
fn static_ports_are_shared_between_hosts_except_for_the_same_destination() {
    let mut first = bench_with_services_and_nat(Vec::new(), NatRules::default());
    let mut plan = first.topology.plan.clone();
    let rule = source_rule(2, SourceNatAddress::Egress, PortMode::Static);
    set_nat_rules(&mut plan, vec![rule], Vec::new());
    first.reconfigure(plan);
    let check = |node: &mut TestBench| {
        for to in 7_000..7_100 {
            assert_eq!(
                exchange_udp_returning_nat_port(node, (CLIENT, 3_074), to),
                3_074
            );
            assert_eq!(
                exchange_udp_returning_nat_port(node, (OTHER_HOST, 3_074), to + 100),
                3_074
            );
        }
        assert_ne!(
            exchange_udp_returning_nat_port(node, (OTHER_HOST, 3_074), 7_000),
            3_074
        );
    };
    check(&mut first);
    check(&mut first.peer_after_takeover());
}

/// While both nodes are active, each assigns the NAT port 5060 to a different host. Checks that replication then ends
/// only the earlier session whose destination is also the same.
#[test]
fn dual_active_nat_port_collision_ends_only_the_earlier_session_to_the_same_destination() {
    let [mut earlier, mut later] = [1, 2].map(|node| {
        let mut bench = TestBench::with_plan(plan(NodeId(node), 1));
        let hosts = [CLIENT, OTHER_HOST].map(|it| (1, it, CLIENT_MAC));
        bench.set_neighbors(&[hosts[0], hosts[1], (2, SERVER, SERVER_MAC)]);
        bench.become_active(Epoch(0x101 * u64::from(node)));
        bench
    });
    for to in [7_000, 7_001] {
        assert_eq!(
            exchange_udp_returning_nat_port(&mut earlier, (CLIENT, 5_060), to),
            5_060
        );
        assert_eq!(
            exchange_udp_returning_nat_port(&mut later, (OTHER_HOST, 5_060), to + 1),
            5_060
        );
    }
    later.shards[0].install_replicated_changes(&earlier.take_session_changes(), &mut later.outbox);
    assert_eq!(later.session_count(), 3);
    for (host, to) in [(CLIENT, 7_000), (OTHER_HOST, 7_001), (OTHER_HOST, 7_002)] {
        assert_eq!(
            exchange_udp_returning_nat_port(&mut later, (host, 5_060), to),
            5_060
        );
    }
    assert_ne!(
        exchange_udp_returning_nat_port(&mut later, (CLIENT, 5_060), 7_001),
        5_060
    );
}
