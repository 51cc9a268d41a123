//! Port forwarding on four shards. The LAN host `CLIENT` is the server.

use forwarding::{Outcome, PuntService};
use session::policy::{DefaultAccess, NatRules, ServiceInput, ServiceRouting};
use types::DropReason;

use crate::support::frames::{FrameBuilder, UDP, icmp_error_body};
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST_V6, DMZ_MAC, LAN, LAN_VIRTUAL_MAC,
    LAN_VIRTUAL_MAC_V6, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC,
    frame_from_client, frame_from_server, source_port,
};

/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 40_000..40_016;
const OTHER_LAN_HOST: &str = "192.0.2.10";

fn port_forward_services(port: u16, targets: &[&str]) -> Vec<ServiceInput> {
    vec![
        port_forward_service(SOURCE_NAT_IP, port, targets),
        public_service("203.0.113.0/24", Vec::new()),
    ]
}

fn port_forward_bench() -> TestBench {
    let mut bench =
        TestBench::with_rules(port_forward_services(8080, &[CLIENT]), multi_wan_rules());
    bench.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (1, OTHER_LAN_HOST, DMZ_MAC),
        (2, SERVER, SERVER_MAC),
    ]);
    bench.start_batch();
    bench
}

fn from_remote_host() -> FrameBuilder {
    FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, UNROUTED_HOST, SOURCE_NAT_IP)
}

fn as_received_by_target(source: &str) -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, source, CLIENT).ttl(63)
}

fn as_received_by_remote() -> FrameBuilder {
    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, UNROUTED_HOST).ttl(63)
}

#[track_caller]
fn assert_udp_round_trips(bench: &mut TestBench, public: u16) {
    for port in SOURCE_PORTS {
        assert_eq!(
            bench.assert_forwarded(WAN, from_remote_host().udp(port, public, b"q")),
            as_received_by_target(UNROUTED_HOST).udp(port, 80, b"q")
        );
        assert_eq!(
            bench.assert_forwarded(LAN, frame_from_client(UNROUTED_HOST).udp(80, port, b"a")),
            as_received_by_remote().udp(public, port, b"a")
        );
    }
}

#[test]
fn port_forwarded_sessions_survive_a_takeover_and_resharding() {
    let mut bench = port_forward_bench();
    assert_udp_round_trips(&mut bench, 8080);
    let mut next = bench.peer_after_takeover();
    assert_eq!(next.take_offloaded_flows().len(), 2 * SOURCE_PORTS.len());
    assert_udp_round_trips(&mut next, 8080);
    next.begin_resharding(3);
    assert_udp_round_trips(&mut next, 8080);
    assert_eq!(next.session_count(), SOURCE_PORTS.len());
    assert!(next.counters.iter().all(|it| it.sessions_opened.get() == 0));
}

#[test]
fn port_forward_drops_other_ports_denied_senders_and_spoofed_lan_sources() {
    let mut bench = port_forward_bench();
    assert_eq!(
        bench.receive(WAN, from_remote_host().udp(1, 8081, b"")),
        Err(DropReason::UnsolicitedInbound)
    );
    let spoofed = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, OTHER_LAN_HOST, SOURCE_NAT_IP);
    assert_eq!(
        bench.receive(WAN, spoofed.udp(1, 8080, b"")),
        Err(DropReason::MartianSource)
    );
    bench.commit_policy(
        vec![ServiceInput {
            default_access: DefaultAccess::Private,
            ..port_forward_service(SOURCE_NAT_IP, 8080, &[CLIENT])
        }],
        multi_wan_rules(),
    );
    assert_eq!(
        bench.receive(WAN, from_remote_host().udp(1, 8080, b"")),
        Err(DropReason::AccessDenied)
    );
}

#[test]
fn nat_reflection_translates_the_lan_source_to_the_public_address() {
    for public in [SOURCE_NAT_IP, "203.0.113.80"] {
        let mut bench = port_forward_bench();
        bench.commit_policy(
            vec![port_forward_service(public, 8080, &[CLIENT])],
            multi_wan_rules(),
        );
        let request = FrameBuilder::new(DMZ_MAC, LAN_VIRTUAL_MAC, OTHER_LAN_HOST, public);
        let seen: Vec<_> = SOURCE_PORTS
            .map(|port| bench.assert_forwarded(LAN, request.udp(port, 8080, b"q")))
            .collect();
        for mut node in [bench.peer_after_takeover(), bench] {
            for (port, frame) in SOURCE_PORTS.zip(&seen) {
                let outside = source_port(frame);
                assert_eq!(*frame, as_received_by_target(public).udp(outside, 80, b"q"));
                let expected =
                    FrameBuilder::new(LAN_VIRTUAL_MAC, DMZ_MAC, public, OTHER_LAN_HOST).ttl(63);
                assert_eq!(
                    node.assert_forwarded(LAN, frame_from_client(public).udp(80, outside, b"a")),
                    expected.udp(8080, port, b"a")
                );
            }
            assert_eq!(node.session_count_after_seconds(1_000), 0);
            assert_eq!(node.shared.nat.lock().ports_in_use(), 0);
        }
    }
}

#[test]
fn icmp_errors_are_translated_and_hide_inner_routers() {
    let mut bench = port_forward_bench();
    for port in SOURCE_PORTS {
        let request = bench.assert_forwarded(WAN, from_remote_host().udp(port, 8080, b"q"));
        let error = FrameBuilder::new(DMZ_MAC, LAN_VIRTUAL_MAC, OTHER_LAN_HOST, UNROUTED_HOST)
            .icmp(3, 1, &icmp_error_body(&request));
        assert_eq!(
            bench.assert_forwarded(LAN, error),
            as_received_by_remote().icmp(
                3,
                1,
                &icmp_error_body(&from_remote_host().ttl(63).udp(port, 8080, b"q"))
            )
        );
        let reply =
            bench.assert_forwarded(LAN, frame_from_client(UNROUTED_HOST).udp(80, port, b"a"));
        let original = frame_from_client(UNROUTED_HOST).ttl(63).udp(80, port, b"a");
        assert_eq!(
            bench.assert_forwarded(
                WAN,
                frame_from_server().icmp(3, 4, &icmp_error_body(&reply))
            ),
            as_received_by_target(SERVER).icmp(3, 4, &icmp_error_body(&original))
        );
    }
}

#[test]
fn fragments_in_reverse_order_open_a_port_forwarded_session() {
    let mut bench = port_forward_bench();
    for port in SOURCE_PORTS {
        let pieces = |build: FrameBuilder, to| {
            let build = FrameBuilder { id: port, ..build };
            let datagram = build.udp_datagram(port, to, &[3; 100]);
            [
                build
                    .clone()
                    .fragment(0, true)
                    .ip_frame(UDP, &datagram[..56]),
                build.fragment(56, false).ip_frame(UDP, &datagram[56..]),
            ]
        };
        let [first, last] = pieces(from_remote_host(), 8080);
        assert_eq!(bench.receive(WAN, last), Ok(Outcome::Waiting));
        bench.receive(WAN, first).unwrap();
        assert_eq!(
            bench.take_sent_frames(),
            pieces(as_received_by_target(UNROUTED_HOST), 80).map(|it| (LAN, it))
        );
    }
}

#[test]
fn new_port_forward_coexists_with_a_source_nat_session_on_the_same_port() {
    let mut bench = port_forward_bench();
    let port = bench.open_tcp_connection(50_000);
    bench.commit_policy(port_forward_services(port, &[CLIENT]), multi_wan_rules());
    assert_udp_round_trips(&mut bench, port);
    for mut node in [bench.peer_after_takeover(), bench] {
        assert_udp_round_trips(&mut node, port);
        for source in SOURCE_PORTS {
            node.assert_forwarded(WAN, from_remote_host().tcp((source, port), 0x02, 1, 0, b""));
            node.assert_forwarded(
                LAN,
                frame_from_client(UNROUTED_HOST).tcp((80, source), 0x12, 1, 2, b""),
            );
        }
        let data =
            node.assert_forwarded(WAN, frame_from_server().tcp((443, port), 0x10, 10, 2, b"x"));
        assert_eq!(
            data,
            as_received_by_target(SERVER).tcp((443, 50_000), 0x10, 10, 2, b"x")
        );
    }
}

#[test]
fn source_nat_takes_a_forwarded_port_only_if_no_other_is_left() {
    // The node's port block is 1536 to 2047.
    let mut bench = TestBench::with_rules(
        port_forward_services(1600, &[OTHER_LAN_HOST]),
        multi_wan_rules(),
    );
    let outside = |bench: &mut TestBench, port| {
        source_port(&bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(port, 53, b"")))
    };
    assert_eq!(outside(&mut bench, 1601), 1601);
    assert_ne!(outside(&mut bench, 1600), 1600);
    bench.commit_policy(
        (1500..2500)
            .flat_map(|port| port_forward_services(port, &[CLIENT]))
            .collect(),
        multi_wan_rules(),
    );
    assert!((1536..2048).contains(&outside(&mut bench, 2_400)));
    assert_udp_round_trips(&mut bench, 2499);
}

#[test]
fn inbound_and_outbound_sessions_between_the_same_endpoints_keep_separate_translations() {
    let mut bench = port_forward_bench();
    // The server sends from the lower of its two forwarded ports.
    let services = [8000, 8080].map(|it| port_forward_services(it, &[CLIENT]));
    bench.commit_policy(services.concat(), multi_wan_rules());
    for port in SOURCE_PORTS {
        let outside =
            source_port(&bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(80, port, b"")));
        let seen =
            source_port(&bench.assert_forwarded(WAN, frame_from_server().udp(port, 8080, b"")));
        assert!(outside == 8000 && seen != port);
        for (to, from) in [(seen, 8080), (port, outside)] {
            let expected =
                FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63);
            assert_eq!(
                bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(80, to, b"")),
                expected.udp(from, port, b"")
            );
        }
    }
}

#[test]
fn port_forwarded_session_keeps_its_target_host_until_that_is_unconfigured() {
    let mut bench = port_forward_bench();
    assert_udp_round_trips(&mut bench, 8080);
    bench.commit_policy(
        port_forward_services(8080, &[OTHER_LAN_HOST, CLIENT]),
        multi_wan_rules(),
    );
    assert_udp_round_trips(&mut bench, 8080);
    bench.commit_policy(
        port_forward_services(8080, &[OTHER_LAN_HOST]),
        multi_wan_rules(),
    );
    for port in SOURCE_PORTS {
        assert_eq!(
            bench.assert_forwarded(WAN, from_remote_host().udp(port, 8080, b""))[..6],
            DMZ_MAC.0
        );
    }
    assert_eq!(bench.session_count(), SOURCE_PORTS.len());
    bench.commit_policy(
        port_forward_services(9, &[OTHER_LAN_HOST]),
        multi_wan_rules(),
    );
    for port in SOURCE_PORTS {
        assert_eq!(
            bench.receive(WAN, from_remote_host().udp(port, 8080, b"")),
            Err(DropReason::UnsolicitedInbound)
        );
    }
    assert_eq!(bench.session_count(), 0);
}

/// Opens a TCP connection from each source port to `public`, commits `services`, and returns the number of frames that
/// the commit sends and the number of resets that answer the clients' next segments.
fn count_syns_and_resets_after_commit(public: &str, services: Vec<ServiceInput>) -> (usize, usize) {
    let mut bench = port_forward_bench();
    let forward = port_forward_service(public, 8080, &[CLIENT]);
    bench.commit_policy(vec![forward], multi_wan_rules());
    let remote = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, UNROUTED_HOST, public);
    let ack = |port| remote.tcp((port, 8080), 0x10, 2, 10, b"");
    for port in SOURCE_PORTS {
        bench.assert_forwarded(WAN, remote.tcp((port, 8080), 0x02, 1, 0, b""));
        let syn_ack = frame_from_client(UNROUTED_HOST).tcp((80, port), 0x12, 9, 2, b"");
        bench.assert_forwarded(LAN, syn_ack);
        bench.assert_forwarded(WAN, ack(port));
    }
    bench.commit_policy(services, multi_wan_rules());
    bench.revalidate();
    assert_eq!(bench.session_count(), 0);
    let syns = bench.take_sent_frames().len();
    // The first of these ports had no connection.
    for port in SOURCE_PORTS.start - 1..SOURCE_PORTS.end {
        bench.receive(WAN, ack(port)).unwrap_err();
    }
    let replies = bench.take_sent_frames();
    let is_reset = |(port, frame): &(_, Vec<u8>)| *port == WAN && frame[47] & 0x04 != 0;
    assert!(replies.iter().all(is_reset));
    (syns, replies.len())
}

#[test]
fn removing_a_port_forward_resets_its_clients_but_denying_them_is_silent() {
    for public in [SOURCE_NAT_IP, "203.0.113.80"] {
        assert_eq!(
            count_syns_and_resets_after_commit(public, Vec::new()),
            (SOURCE_PORTS.len(), SOURCE_PORTS.len())
        );
        let denying = ServiceInput {
            default_access: DefaultAccess::Private,
            ..port_forward_service(public, 8080, &[CLIENT])
        };
        assert_eq!(
            count_syns_and_resets_after_commit(public, vec![denying]),
            (0, 0)
        );
    }
}

#[test]
fn port_forward_for_one_tenant_does_not_expose_the_routers_port_to_other_senders() {
    for others in [None, Some(uplink_route(SERVER, 1, 1))] {
        let mut service = port_forward_service(SOURCE_NAT_IP, 8080, &[CLIENT]);
        if let ServiceRouting::ServiceRoutes(set) = &mut service.routing {
            set.routes[0].tenants = vec!["partner".into()];
            set.routes.extend(others);
        }
        let mut bench = port_forward_bench();
        bench.commit_policy(vec![service], multi_wan_rules());
        let mut host = bench.shared.punt_dispatcher.subscribe(PuntService::Host);
        host.set_filter(|candidate| candidate.is_local.into());
        for (port, reaches_router) in [(8080, false), (8081, true)] {
            let lan = frame_from_client(SOURCE_NAT_IP);
            for (ingress, sender) in [(WAN, from_remote_host()), (LAN, lan)] {
                let _any_outcome = bench.receive(ingress, sender.tcp((9, port), 0x02, 1, 0, b""));
                assert_eq!(host.try_next().is_some(), reaches_router);
            }
        }
    }
}

#[test]
fn port_forward_translates_ipv6_destinations() {
    let public = "2001:db8:3::1";
    let mut bench = TestBench::with_rules(
        vec![port_forward_service(public, 8080, &[CLIENT_V6])],
        NatRules::default(),
    );
    for port in SOURCE_PORTS {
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
