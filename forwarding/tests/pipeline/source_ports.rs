//! Which source port a translated session gets, on four shards and on both nodes.

use session::policy::{
    InterfaceRules, NatRules, PortMode, ServiceInput, ServiceRoute, SourceAddress, Transport,
    transport_key,
};
use types::{Epoch, Giid, NodeId, Protocol};

use crate::support::frames::FrameBuilder;
use crate::support::ordered_nat::{set_nat_rules, source_rule};
use crate::support::rules::{port_forward_service, public_service};
use crate::support::{
    CLIENT, CLIENT_MAC, EXTERNAL_IP, LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, TestBench, WAN,
    from_server, plan, source_port,
};

const OTHER_HOST: &str = "192.0.2.10";

fn bench_with(mut services: Vec<ServiceInput>, nat: NatRules) -> TestBench {
    services.push(public_service("203.0.113.0/24", Vec::new()));
    let mut bench = TestBench::with_rules(services, nat);
    let hosts = [CLIENT, OTHER_HOST].map(|it| (1, it, CLIENT_MAC));
    bench.set_neighbors(&[hosts[0], hosts[1], (2, SERVER, SERVER_MAC)]);
    bench.start_batch();
    bench
}

/// Sends a datagram from `host` to port `to` of the server, checks that the reply returns, and returns the outside port.
#[track_caller]
fn exchange(bench: &mut TestBench, (host, port): (&str, u16), to: u16) -> u16 {
    let request = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, host, SERVER);
    let outside = source_port(&bench.assert_forwarded(LAN, request.udp(port, to, b"q")));
    let reply = bench.assert_forwarded(WAN, from_server().udp(to, outside, b"a"));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, host).ttl(63);
    assert_eq!(reply, expected.udp(to, port, b"a"));
    outside
}

/// Forwards the UDP `ports` of the WAN address to the client.
fn range_forward(ports: std::ops::RangeInclusive<u16>) -> ServiceInput {
    let route = ServiceRoute {
        target: CLIENT.parse().ok(),
        ..ServiceRoute::new("pbx".into())
    };
    let protocol = Protocol::UDP;
    ServiceInput {
        transports: vec![Transport { protocol, ports }],
        ..public_service(&format!("{EXTERNAL_IP}/32"), vec![route])
    }
}

#[test]
fn free_ports_are_kept_on_both_nodes_and_taken_ones_stay_with_their_host() {
    let ports = [123, 500, 1_600, 2_100, 5_060, 16_384, 65_535];
    let mut first = bench_with(Vec::new(), NatRules::default());
    for port in ports {
        assert_eq!(exchange(&mut first, (CLIENT, port), 7_000), port);
    }
    for mut node in [first.fail_over(), first] {
        for port in ports {
            assert_ne!(exchange(&mut node, (OTHER_HOST, port), 7_001), port);
            assert_eq!(exchange(&mut node, (CLIENT, port), 7_000), port);
            assert_eq!(exchange(&mut node, (OTHER_HOST, port - 1), 7_000), port - 1);
        }
        assert_eq!(node.sessions_after_seconds(1_000), 0);
        assert_eq!(node.shared.nat.lock().ports_in_use(), 0);
    }
}

#[test]
fn ports_of_the_routers_services_are_not_kept() {
    let key = transport_key(Protocol::UDP, 51_820);
    let wan = InterfaceRules {
        service_ports: (key, key).into(),
        ..InterfaceRules::default()
    };
    let mut bench = bench_with(Vec::new(), NatRules::new([(Giid(2), wan)].into(), &[]));
    for port in [53, 67, 68, 51_820] {
        assert!((1_536..2_048).contains(&exchange(&mut bench, (CLIENT, port), 7_000)));
    }
}

#[test]
fn only_a_forwards_target_sends_from_the_forwarded_port() {
    let services = vec![
        range_forward(10_000..=10_100),
        port_forward_service(EXTERNAL_IP, 8080, &[CLIENT]),
    ];
    let mut first = bench_with(services, NatRules::default());
    let check = |node: &mut TestBench, to| {
        for (inside, public) in [(10_000, 10_000), (10_100, 10_100), (80, 8080)] {
            assert_ne!(exchange(node, (OTHER_HOST, public), to), public);
            assert_eq!(exchange(node, (CLIENT, inside), to), public);
        }
    };
    check(&mut first, 7_000);
    let mut second = first.fail_over();
    check(&mut second, 7_000);
    assert_eq!(second.session_count(), 6);
    check(&mut second, 7_001);
}

#[test]
fn target_gets_a_forwarded_port_that_another_host_took_before_the_commit() {
    let mut bench = bench_with(Vec::new(), NatRules::default());
    assert_eq!(exchange(&mut bench, (OTHER_HOST, 5_060), 7_000), 5_060);
    let outside = public_service("203.0.113.0/24", Vec::new());
    bench.commit_policy(
        vec![range_forward(5_060..=5_060), outside],
        NatRules::default(),
    );
    assert_eq!(exchange(&mut bench, (CLIENT, 5_060), 7_001), 5_060);
    assert_ne!(exchange(&mut bench, (CLIENT, 5_060), 7_000), 5_060);
    assert_eq!(exchange(&mut bench, (OTHER_HOST, 5_060), 7_000), 5_060);
}

#[test]
fn static_ports_are_shared_between_hosts_except_for_the_same_destination() {
    let mut first = bench_with(Vec::new(), NatRules::default());
    let mut plan = first.topology.plan.clone();
    let rule = source_rule(2, SourceAddress::Egress, PortMode::Static);
    set_nat_rules(&mut plan, vec![rule], Vec::new());
    first.reconfigure(plan);
    let check = |node: &mut TestBench| {
        for to in 7_000..7_100 {
            assert_eq!(exchange(node, (CLIENT, 3_074), to), 3_074);
            assert_eq!(exchange(node, (OTHER_HOST, 3_074), to + 100), 3_074);
        }
        assert_ne!(exchange(node, (OTHER_HOST, 3_074), 7_000), 3_074);
    };
    check(&mut first);
    check(&mut first.fail_over());
}

/// While both nodes are active, each keeps port 5060 for another host.
#[test]
fn port_kept_by_two_active_nodes_ends_only_the_earlier_session_to_the_same_destination() {
    let [mut earlier, mut later] = [1, 2].map(|node| {
        let mut bench = TestBench::with_plan(plan(NodeId(node), 1));
        let hosts = [CLIENT, OTHER_HOST].map(|it| (1, it, CLIENT_MAC));
        bench.set_neighbors(&[hosts[0], hosts[1], (2, SERVER, SERVER_MAC)]);
        bench.become_active(Epoch(0x101 * u64::from(node)));
        bench
    });
    for to in [7_000, 7_001] {
        assert_eq!(exchange(&mut earlier, (CLIENT, 5_060), to), 5_060);
        assert_eq!(exchange(&mut later, (OTHER_HOST, 5_060), to + 1), 5_060);
    }
    later.shards[0].install(&earlier.take_changes(), &mut later.out);
    assert_eq!(later.session_count(), 3);
    for (host, to) in [(CLIENT, 7_000), (OTHER_HOST, 7_001), (OTHER_HOST, 7_002)] {
        assert_eq!(exchange(&mut later, (host, 5_060), to), 5_060);
    }
    assert_ne!(exchange(&mut later, (CLIENT, 5_060), 7_001), 5_060);
}
