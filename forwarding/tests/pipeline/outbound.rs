//! Flows that the router itself opens, on four shards. The DMZ is a second uplink, without source NAT.

use std::sync::Arc;

use forwarding::io::port::Offload;
use forwarding::model::plan::PortIndex;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{NextHops, Outbound, Outcome, PuntService, Routing, Subscription};
use session::policy::{Scope, ServiceInput, ServiceRoute, Transport};
use types::{DropReason, Giid, Hop, MacAddr, Protocol};

use crate::support::frames::{FrameBuilder, UDP, icmp_error_body};
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, EXTERNAL_IP, GATEWAY, LAN, SERVER, SERVER_MAC,
    TestBench, WAN, WAN_VIRTUAL_MAC, from_client, from_server, source_port,
};

/// The internal address from which the local service sends.
const INTERNAL_IP: &str = "198.19.239.253";
const DMZ_IP: &str = "198.51.100.1";
const WAN_RESOLVER: &str = "198.18.201.1";
const DMZ_RESOLVER: &str = "198.18.202.1";
/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 50_000..50_016;
const FORWARDER: Outbound = Outbound {
    service: PuntService::Dns,
    uplink: None,
};

fn internet() -> ServiceInput {
    let routes = vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 2, 1)];
    public_service("0.0.0.0/0", routes)
}

/// A router with two uplinks and `services`, and the packets that its DNS forwarder receives.
fn router(mut services: Vec<ServiceInput>) -> (TestBench, Subscription) {
    services.push(internet());
    let bench = TestBench::with_rules(services, multi_wan_rules());
    let forwarder = subscribe(&bench);
    (bench, forwarder)
}

fn subscribe(bench: &TestBench) -> Subscription {
    let forwarder = bench.shared.punt.subscribe(PuntService::Dns);
    forwarder.set_filter(|candidate| candidate.is_local.into());
    forwarder
}

fn lease_resolvers(bench: &mut TestBench, leases: &[(PortIndex, &str)]) {
    let mut plan = bench.topology.plan.clone();
    for (uplink, resolver) in leases {
        plan.interfaces[uplink.0].leased_resolvers = vec![resolver.parse().unwrap()];
    }
    bench.reconfigure(plan);
}

fn fail_wan_probes(bench: &mut TestBench) {
    let hop = Hop {
        interface: Giid(2),
        neighbor: SERVER.parse().unwrap(),
    };
    let next_hops = Arc::new(NextHops {
        failed_paths: [uplink_route(SERVER, 1, 1).path_id(hop)].into(),
        ..NextHops::default()
    });
    bench.shared.routing.store(Arc::new(Routing {
        next_hops,
        ..Routing::default()
    }));
    bench.start_batch();
}

fn from_service(dst: &str) -> FrameBuilder {
    let mac = MacAddr::PUNT_INTERFACE;
    FrameBuilder::new(mac, mac, INTERNAL_IP, dst)
}

fn send(
    bench: &mut TestBench,
    sender: Outbound,
    mut frame: Vec<u8>,
) -> Result<Outcome, DropReason> {
    let input = InputFrame {
        ingress: LAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::Outbound(sender),
    };
    let result = bench.shards[0].process(input, &mut bench.out);
    bench.deliver_hand_overs().unwrap_or(result)
}

/// Sends a DNS query from `port`, and returns its egress interface and frame.
#[track_caller]
fn query(bench: &mut TestBench, port: u16, server: &str) -> (PortIndex, Vec<u8>) {
    let frame = from_service(server).udp(port, 53, b"q");
    assert_eq!(send(bench, FORWARDER, frame), Ok(Outcome::Sent));
    bench.only_sent()
}

#[track_caller]
fn assert_answered(bench: &mut TestBench, forwarder: &mut Subscription, ports: (u16, u16)) {
    let (outside, inside) = ports;
    let answer = from_server().udp(53, outside, b"a");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Consumed));
    let expected = from_server().udp(53, inside, b"a");
    assert_eq!(forwarder.try_next().unwrap().frame, expected);
}

#[test]
fn a_forward_of_all_ports_takes_no_reply_of_the_router() {
    let (mut bench, mut forwarder) = router(vec![ServiceInput {
        transports: Vec::new(),
        ..port_forward_service(EXTERNAL_IP, 0, &[CLIENT])
    }]);
    for port in SOURCE_PORTS {
        let (egress, frame) = query(&mut bench, port, SERVER);
        let outside = source_port(&frame);
        let expected = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, EXTERNAL_IP, SERVER);
        assert_eq!((egress, frame), (WAN, expected.udp(outside, 53, b"q")));
        assert_answered(&mut bench, &mut forwarder, (outside, port));
    }
    assert_eq!(bench.session_count(), SOURCE_PORTS.len());
    assert!(bench.take_offloaded().is_empty());
    assert_eq!(bench.sessions_after_seconds(1_000), 0);
    assert_eq!(bench.shared.nat.lock().ports_in_use(), 0);
}

#[test]
fn the_router_and_a_host_with_the_same_port_each_get_their_replies_and_errors() {
    let (mut bench, mut forwarder) = router(Vec::new());
    for port in SOURCE_PORTS {
        let taken = bench.assert_forwarded(LAN, from_client(SERVER).udp(port, 53, b"q"));
        let taken = source_port(&taken);
        let (_, frame) = query(&mut bench, taken, SERVER);
        assert_ne!(source_port(&frame), taken);
        assert_answered(&mut bench, &mut forwarder, (source_port(&frame), taken));
        bench.assert_forwarded(WAN, from_server().udp(53, taken, b"a"));
        assert!(forwarder.try_next().is_none());

        let error = |about: &[u8]| from_server().icmp(3, 3, &icmp_error_body(about));
        assert_eq!(bench.receive(WAN, error(&frame)), Ok(Outcome::Consumed));
        let untranslated = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, EXTERNAL_IP, SERVER);
        let expected = error(&untranslated.udp(taken, 53, b"q"));
        assert_eq!(forwarder.try_next().unwrap().frame, expected);
    }
}

#[test]
fn fragments_of_the_router_share_one_session() {
    let (mut bench, _forwarder) = router(Vec::new());
    let datagram = from_service(SERVER).udp_datagram(50_000, 53, &[0; 56]);
    for (offset, more, part) in [(0, true, &datagram[..32]), (32, false, &datagram[32..])] {
        let fragment = from_service(SERVER).fragment(offset, more);
        let result = send(&mut bench, FORWARDER, fragment.ip_frame(UDP, part));
        assert_eq!(result, Ok(Outcome::Sent));
        assert_eq!(bench.only_sent().1[26..30], [203, 0, 113, 1]);
    }
    assert_eq!(bench.session_count(), 1);
}

#[test]
fn sessions_of_the_router_survive_a_takeover_and_admit_no_forged_packet() {
    let (mut bench, _forwarder) = router(Vec::new());
    let outside = source_port(&query(&mut bench, 50_000, SERVER).1);
    let mut next = bench.fail_over();
    let mut forwarder = subscribe(&next);
    next.revalidate();
    assert!(next.take_offloaded().is_empty());
    assert_answered(&mut next, &mut forwarder, (outside, 50_000));
    assert_eq!(source_port(&query(&mut next, 50_000, SERVER).1), outside);
    let mut plan = next.topology.plan.clone();
    plan.fib = Arc::new(crate::support::plan::fib_with_routes(&[(
        "0.0.0.0/0",
        2,
        SERVER,
    )]));
    next.reconfigure(plan);
    let forged = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, INTERNAL_IP, SERVER);
    let result = next.receive(WAN, forged.udp(50_000, 53, b"q"));
    assert_eq!(result, Err(DropReason::MartianSource));
    assert_eq!(next.session_count(), 1);
}

#[test]
fn a_bound_flow_uses_only_its_uplink() {
    let (mut bench, mut forwarder) = router(Vec::new());
    let bound_to = |giid| Outbound {
        uplink: Some(Giid(giid)),
        ..FORWARDER
    };
    let request = |port| from_service(UNROUTED_HOST).udp(port, 4_500, b"q");
    for port in SOURCE_PORTS {
        assert_eq!(
            send(&mut bench, FORWARDER, request(port)),
            Ok(Outcome::Sent)
        );
        assert_eq!(bench.only_sent().0, WAN);
        assert_eq!(
            send(&mut bench, bound_to(3), request(port)),
            Ok(Outcome::Sent)
        );
        let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, DMZ_IP, UNROUTED_HOST);
        assert_eq!(bench.only_sent(), (DMZ, expected.udp(port, 4_500, b"q")));
        let reply = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, UNROUTED_HOST, DMZ_IP);
        let reply = reply.udp(4_500, port, b"a");
        assert_eq!(bench.receive(DMZ, reply.clone()), Ok(Outcome::Consumed));
        assert_eq!(forwarder.try_next().unwrap().frame, reply);
    }
    fail_wan_probes(&mut bench);
    assert_eq!(send(&mut bench, bound_to(2), request(1)), Ok(Outcome::Sent));
    assert_eq!(bench.only_sent().0, WAN);
    let result = send(&mut bench, bound_to(1), request(2));
    assert_eq!(result, Err(DropReason::NoRoute));
}

#[test]
fn each_leased_resolver_is_asked_only_through_its_own_uplink() {
    let (mut bench, mut forwarder) = router(Vec::new());
    lease_resolvers(&mut bench, &[(WAN, WAN_RESOLVER), (DMZ, DMZ_RESOLVER)]);
    assert_eq!(query(&mut bench, 50_000, WAN_RESOLVER).0, WAN);
    assert_eq!(query(&mut bench, 50_000, DMZ_RESOLVER).0, DMZ);
    fail_wan_probes(&mut bench);
    assert_eq!(query(&mut bench, 50_000, DMZ_RESOLVER).0, DMZ);
    let to_failed = from_service(WAN_RESOLVER);
    let syn = to_failed.tcp((50_001, 53), 0x02, 1, 0, b"");
    for frame in [to_failed.udp(50_000, 53, b"q"), syn] {
        assert_eq!(send(&mut bench, FORWARDER, frame), Err(DropReason::NoRoute));
    }
    let reset = forwarder.try_next().unwrap().frame;
    assert_eq!((source_port(&reset), reset[47] & 0x04), (53, 0x04));
    assert!(forwarder.try_next().is_none());
}

#[test]
fn a_leased_resolver_moves_if_it_is_the_only_one_or_both_uplinks_name_it() {
    for leases in [
        &[(WAN, WAN_RESOLVER)][..],
        &[(WAN, WAN_RESOLVER), (DMZ, WAN_RESOLVER)],
    ] {
        let (mut bench, _forwarder) = router(Vec::new());
        lease_resolvers(&mut bench, leases);
        assert_eq!(query(&mut bench, 50_000, WAN_RESOLVER).0, WAN);
        fail_wan_probes(&mut bench);
        assert_eq!(query(&mut bench, 50_000, WAN_RESOLVER).0, DMZ);
    }
}

#[test]
fn a_standby_sends_from_its_own_addresses_without_a_session() {
    let (mut bench, mut forwarder) = router(Vec::new());
    bench.become_standby();
    let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, DMZ_IP, DMZ_HOST);
    let sent = query(&mut bench, 50_000, DMZ_HOST);
    assert_eq!(sent, (DMZ, expected.udp(50_000, 53, b"q")));
    let answer = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_IP).udp(53, 50_000, b"a");
    assert_eq!(bench.receive(DMZ, answer.clone()), Ok(Outcome::Consumed));
    assert_eq!(forwarder.try_next().unwrap().frame, answer);
    assert_eq!(query(&mut bench, 50_000, CLIENT).1[26..30], [192, 0, 2, 2]);
    let result = send(&mut bench, FORWARDER, from_service(SERVER).udp(1, 53, b""));
    assert_eq!(result, Err(DropReason::Standby));
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn neither_the_host_limit_nor_a_table_that_one_host_fills_stops_the_router() {
    let mut bench = TestBench::with_edited_plan(1, |plan| {
        plan.limits = types::SessionLimits::with_capacity(16);
    });
    for port in SOURCE_PORTS {
        bench.open_tcp_connection(port);
    }
    let mut plan = bench.topology.plan.clone();
    plan.limits.max_per_host = Some(2);
    bench.reconfigure(plan);
    for port in 40_000..40_040 {
        assert_eq!(query(&mut bench, port, SERVER).0, WAN);
    }
    assert_eq!(bench.session_count(), 16);
}

/// Redirects the DNS of the tenant `iot` to the DMZ host. `others` are the routes of all other tenants.
fn dns_redirect(others: Option<ServiceRoute>) -> ServiceInput {
    let forced = ServiceRoute {
        tenants: vec!["iot".into()],
        target: DMZ_HOST.parse().ok(),
        ..ServiceRoute::new("forced".into())
    };
    ServiceInput {
        name: "dns".into(),
        transports: vec![Transport {
            protocol: Protocol::UDP,
            ports: 53..=53,
        }],
        ..public_service("0.0.0.0/0", others.into_iter().chain([forced]).collect())
    }
}

#[test]
fn a_redirect_takes_requests_to_the_router_only_from_its_own_tenant() {
    let direct = Some(uplink_route(SERVER, 1, 1));
    let denying = ServiceInput {
        scope: Scope::Private,
        ..dns_redirect(None)
    };
    for (service, tenant, expected) in [
        (dns_redirect(direct.clone()), "lan", Ok(Outcome::Consumed)),
        (dns_redirect(None), "lan", Ok(Outcome::Consumed)),
        (dns_redirect(direct), "iot", Ok(Outcome::Sent)),
        (denying, "lan", Err(DropReason::AccessDenied)),
    ] {
        let (mut bench, mut forwarder) = router(vec![service]);
        let mut plan = bench.topology.plan.clone();
        plan.interfaces[0].tenant = Some(tenant.into());
        bench.reconfigure(plan);
        let result = bench.receive(LAN, from_client(GATEWAY).udp(50_000, 53, b"q"));
        assert_eq!(result, expected);
        let is_punted = forwarder.try_next().is_some();
        assert_eq!(is_punted, expected == Ok(Outcome::Consumed));
    }
}

#[test]
fn a_redirect_does_not_keep_the_router_on_a_failed_uplink() {
    let (mut bench, _forwarder) = router(vec![dns_redirect(None)]);
    assert_eq!(query(&mut bench, 50_000, UNROUTED_HOST).0, WAN);
    fail_wan_probes(&mut bench);
    assert_eq!(query(&mut bench, 50_000, UNROUTED_HOST).0, DMZ);
}
