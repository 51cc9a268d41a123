//! Port forwarding on four shards. The LAN host `CLIENT` is the server.

use forwarding::Outcome;
use session::policy::{NatRules, Scope, ServiceInput};
use types::DropReason;

use crate::support::frames::{FrameBuilder, UDP, quoted};
use crate::support::rules::{REMOTE, forward, service, two_uplinks};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST_V6, DMZ_MAC, EXTERNAL_IP, LAN,
    LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6, SERVER, SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC,
    from_client, from_server, source_port,
};

/// Enough source ports to use every shard.
const PORTS: core::ops::Range<u16> = 40_000..40_016;
const NEIGHBOR: &str = "192.0.2.10";

fn services(port: u16, targets: &[&str]) -> Vec<ServiceInput> {
    vec![
        forward(EXTERNAL_IP, port, targets),
        service("203.0.113.0/24", Vec::new()),
    ]
}

fn bench() -> TestBench {
    let mut bench = TestBench::with_rules(services(8080, &[CLIENT]), two_uplinks());
    bench.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (1, NEIGHBOR, DMZ_MAC),
        (2, SERVER, SERVER_MAC),
    ]);
    bench.start_batch();
    bench
}

fn inbound() -> FrameBuilder {
    FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, REMOTE, EXTERNAL_IP)
}

fn delivered(source: &str) -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, source, CLIENT).ttl(63)
}

fn returned() -> FrameBuilder {
    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, EXTERNAL_IP, REMOTE).ttl(63)
}

#[track_caller]
fn exchange(bench: &mut TestBench, public: u16) {
    for port in PORTS {
        assert_eq!(
            bench.assert_forwarded(WAN, inbound().udp(port, public, b"q")),
            delivered(REMOTE).udp(port, 80, b"q")
        );
        assert_eq!(
            bench.assert_forwarded(LAN, from_client(REMOTE).udp(80, port, b"a")),
            returned().udp(public, port, b"a")
        );
    }
}

#[test]
fn sessions_survive_a_takeover_and_resharding() {
    let mut bench = bench();
    exchange(&mut bench, 8080);
    let mut next = bench.fail_over();
    assert_eq!(next.take_offloaded().len(), 2 * PORTS.len());
    exchange(&mut next, 8080);
    next.begin_resharding(3);
    exchange(&mut next, 8080);
    assert_eq!(next.sessions(), PORTS.len());
    assert!(next.counters.iter().all(|it| it.opened.get() == 0));
}

#[test]
fn other_ports_denied_senders_and_internal_sources_are_dropped() {
    let mut bench = bench();
    assert_eq!(
        bench.receive(WAN, inbound().udp(1, 8081, b"")),
        Err(DropReason::UnsolicitedInbound)
    );
    let spoofed = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, NEIGHBOR, EXTERNAL_IP);
    assert_eq!(
        bench.receive(WAN, spoofed.udp(1, 8080, b"")),
        Err(DropReason::MartianSource)
    );
    bench.commit(
        vec![ServiceInput {
            scope: Scope::Private,
            ..forward(EXTERNAL_IP, 8080, &[CLIENT])
        }],
        two_uplinks(),
    );
    assert_eq!(
        bench.receive(WAN, inbound().udp(1, 8080, b"")),
        Err(DropReason::AccessDenied)
    );
}

#[test]
fn a_reflected_session_comes_from_the_public_address() {
    for public in [EXTERNAL_IP, "203.0.113.80"] {
        let mut bench = bench();
        bench.commit(vec![forward(public, 8080, &[CLIENT])], two_uplinks());
        let request = FrameBuilder::new(DMZ_MAC, LAN_VIRTUAL_MAC, NEIGHBOR, public);
        let seen: Vec<_> = PORTS
            .map(|port| bench.assert_forwarded(LAN, request.udp(port, 8080, b"q")))
            .collect();
        for mut node in [bench.fail_over(), bench] {
            for (port, frame) in PORTS.zip(&seen) {
                let outside = source_port(frame);
                assert_eq!(*frame, delivered(public).udp(outside, 80, b"q"));
                let expected =
                    FrameBuilder::new(LAN_VIRTUAL_MAC, DMZ_MAC, public, NEIGHBOR).ttl(63);
                assert_eq!(
                    node.assert_forwarded(LAN, from_client(public).udp(80, outside, b"a")),
                    expected.udp(8080, port, b"a")
                );
            }
            assert_eq!(node.sessions_after(1_000), 0);
            assert_eq!(node.shared.nat.lock().ports_in_use(), 0);
        }
    }
}

#[test]
fn icmp_errors_are_translated_and_hide_inner_routers() {
    let mut bench = bench();
    for port in PORTS {
        let request = bench.assert_forwarded(WAN, inbound().udp(port, 8080, b"q"));
        let error = FrameBuilder::new(DMZ_MAC, LAN_VIRTUAL_MAC, NEIGHBOR, REMOTE).icmp(
            3,
            1,
            &quoted(&request),
        );
        assert_eq!(
            bench.assert_forwarded(LAN, error),
            returned().icmp(3, 1, &quoted(&inbound().ttl(63).udp(port, 8080, b"q")))
        );
        let reply = bench.assert_forwarded(LAN, from_client(REMOTE).udp(80, port, b"a"));
        let original = from_client(REMOTE).ttl(63).udp(80, port, b"a");
        assert_eq!(
            bench.assert_forwarded(WAN, from_server().icmp(3, 4, &quoted(&reply))),
            delivered(SERVER).icmp(3, 4, &quoted(&original))
        );
    }
}

#[test]
fn fragments_in_reverse_order_open_a_session() {
    let mut bench = bench();
    for port in PORTS {
        let pieces = |build: FrameBuilder, to| {
            let build = FrameBuilder { id: port, ..build };
            let datagram = build.datagram(port, to, &[3; 100]);
            [
                build.clone().fragment(0, true).ip(UDP, &datagram[..56]),
                build.fragment(56, false).ip(UDP, &datagram[56..]),
            ]
        };
        let [first, last] = pieces(inbound(), 8080);
        assert_eq!(bench.receive(WAN, last), Ok(Outcome::Waiting));
        bench.receive(WAN, first).unwrap();
        assert_eq!(
            bench.sent(),
            pieces(delivered(REMOTE), 80).map(|it| (LAN, it))
        );
    }
}

#[test]
fn a_new_forward_shares_its_port_with_an_existing_session() {
    let mut bench = bench();
    let port = bench.handshake(50_000);
    bench.commit(services(port, &[CLIENT]), two_uplinks());
    exchange(&mut bench, port);
    for mut node in [bench.fail_over(), bench] {
        exchange(&mut node, port);
        for source in PORTS {
            node.assert_forwarded(WAN, inbound().tcp((source, port), 0x02, 1, 0, b""));
            node.assert_forwarded(LAN, from_client(REMOTE).tcp((80, source), 0x12, 1, 2, b""));
        }
        let data = node.assert_forwarded(WAN, from_server().tcp((443, port), 0x10, 10, 2, b"x"));
        assert_eq!(
            data,
            delivered(SERVER).tcp((443, 50_000), 0x10, 10, 2, b"x")
        );
    }
}

#[test]
fn source_nat_takes_a_forwarded_port_only_if_no_other_is_left() {
    // The node's port block is 1536 to 2047.
    let mut bench = TestBench::with_rules(services(1600, &[NEIGHBOR]), two_uplinks());
    let outside = |bench: &mut TestBench, port| {
        source_port(&bench.assert_forwarded(LAN, from_client(SERVER).udp(port, 53, b"")))
    };
    assert_eq!(outside(&mut bench, 1601), 1601);
    assert_ne!(outside(&mut bench, 1600), 1600);
    bench.commit(
        (1500..2500)
            .flat_map(|port| services(port, &[CLIENT]))
            .collect(),
        two_uplinks(),
    );
    assert!((1536..2048).contains(&outside(&mut bench, 50_000)));
    exchange(&mut bench, 2499);
}

#[test]
fn two_sessions_between_the_same_ports_stay_apart() {
    let mut bench = bench();
    for port in PORTS {
        let outside =
            source_port(&bench.assert_forwarded(LAN, from_client(SERVER).udp(80, port, b"")));
        let seen = source_port(&bench.assert_forwarded(WAN, from_server().udp(port, 8080, b"")));
        for (to, from) in [(seen, 8080), (port, outside)] {
            let expected =
                FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, EXTERNAL_IP, SERVER).ttl(63);
            assert_eq!(
                bench.assert_forwarded(LAN, from_client(SERVER).udp(80, to, b"")),
                expected.udp(from, port, b"")
            );
        }
    }
}

#[test]
fn sessions_keep_their_target_until_it_is_removed() {
    let mut bench = bench();
    exchange(&mut bench, 8080);
    bench.commit(services(8080, &[NEIGHBOR, CLIENT]), two_uplinks());
    exchange(&mut bench, 8080);
    bench.commit(services(8080, &[NEIGHBOR]), two_uplinks());
    for port in PORTS {
        assert_eq!(
            bench.assert_forwarded(WAN, inbound().udp(port, 8080, b""))[..6],
            DMZ_MAC.0
        );
    }
    assert_eq!(bench.sessions(), PORTS.len());
    bench.commit(services(9, &[NEIGHBOR]), two_uplinks());
    for port in PORTS {
        assert_eq!(
            bench.receive(WAN, inbound().udp(port, 8080, b"")),
            Err(DropReason::UnsolicitedInbound)
        );
    }
    assert_eq!(bench.sessions(), 0);
}

#[test]
fn ipv6_ports_are_forwarded() {
    let public = "2001:db8:3::1";
    let mut bench = TestBench::with_rules(
        vec![forward(public, 8080, &[CLIENT_V6])],
        NatRules::default(),
    );
    for port in PORTS {
        bench.assert_forwarded(
            DMZ,
            FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST_V6, public).udp(port, 8080, b"q"),
        );
        let reply = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6)
            .udp(80, port, b"a");
        assert_eq!(
            bench.assert_forwarded(LAN, reply),
            FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, public, DMZ_HOST_V6)
                .ttl(63)
                .udp(8080, port, b"a")
        );
    }
}
