//! Flows that the router itself opens, on four shards. The DMZ is a second uplink, without source NAT.

use std::sync::Arc;

use forwarding::io::port::Offload;
use forwarding::model::plan::PortIndex;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{LocalFlowOrigin, NextHopLiveness, Outcome, PuntService, Routing, Subscription};
use session::policy::{DefaultAccess, ServiceInput, ServiceRoute, Transport};
use types::{DropReason, Giid, Hop, MacAddr, Protocol};

use crate::support::frames::{FrameBuilder, UDP, icmp_error_body};
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_GATEWAY_IP, SERVER, SERVER_MAC,
    SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client, frame_from_server,
    source_port,
};

/// The internal address from which the local service sends.
const LOCAL_SERVICE_SOURCE_IP: &str = "198.19.239.253";
const DMZ_IP: &str = "198.51.100.1";
const WAN_RESOLVER: &str = "198.18.201.1";
const DMZ_RESOLVER: &str = "198.18.202.1";
/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 50_000..50_016;
const DNS_FORWARDER_FLOW_ORIGIN: LocalFlowOrigin = LocalFlowOrigin {
    service: PuntService::Dns,
    uplink: None,
};

fn internet_service() -> ServiceInput {
    let routes = vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 2, 1)];
    public_service("0.0.0.0/0", routes)
}

/// Creates a router with two uplinks and `services`. Also returns the subscription on which its DNS forwarder receives
/// packets.
fn bench_with_dns_forwarder(mut services: Vec<ServiceInput>) -> (TestBench, Subscription) {
    services.push(internet_service());
    let bench = TestBench::with_rules(services, multi_wan_rules());
    let forwarder = subscribe_dns_forwarder(&bench);
    (bench, forwarder)
}

pub(crate) fn subscribe_dns_forwarder(bench: &TestBench) -> Subscription {
    let forwarder = bench.shared.punt_dispatcher.subscribe(PuntService::Dns);
    forwarder.set_filter(|candidate| candidate.is_local.into());
    forwarder
}

pub(crate) fn set_dhcp_leased_resolvers(bench: &mut TestBench, leases: &[(PortIndex, &str)]) {
    let mut plan = bench.topology.plan.clone();
    for (uplink, resolver) in leases {
        plan.interfaces[uplink.0].dhcp_dns_resolvers = vec![resolver.parse().unwrap()];
    }
    bench.reconfigure(plan);
}

fn fail_wan_probes(bench: &mut TestBench) {
    let hop = Hop {
        interface: Giid(2),
        neighbor: SERVER.parse().unwrap(),
    };
    let next_hops = Arc::new(NextHopLiveness {
        failed_paths: [uplink_route(SERVER, 1, 1).path_id(hop)].into(),
        ..NextHopLiveness::default()
    });
    bench.shared.routing.store(Arc::new(Routing {
        next_hops,
        ..Routing::default()
    }));
    bench.start_batch();
}

pub(crate) fn from_local_service(dst: &str) -> FrameBuilder {
    let mac = MacAddr::PUNT_INTERFACE;
    FrameBuilder::new(mac, mac, LOCAL_SERVICE_SOURCE_IP, dst)
}

pub(crate) fn send_router_packet(
    bench: &mut TestBench,
    sender: LocalFlowOrigin,
    mut frame: Vec<u8>,
) -> Result<Outcome, DropReason> {
    let input = InputFrame {
        ingress: LAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::Outbound(sender),
    };
    let result = bench.shards[0].process(input, &mut bench.outbox);
    bench.deliver_hand_overs().unwrap_or(result)
}

/// Sends a DNS query from `port`, and returns its egress interface and frame.
#[track_caller]
pub(crate) fn send_dns_query(
    bench: &mut TestBench,
    port: u16,
    server: &str,
) -> (PortIndex, Vec<u8>) {
    let frame = from_local_service(server).udp(port, 53, b"q");
    assert_eq!(
        send_router_packet(bench, DNS_FORWARDER_FLOW_ORIGIN, frame),
        Ok(Outcome::Sent)
    );
    bench.take_single_sent_frame()
}

#[track_caller]
fn assert_dns_reply_is_delivered(
    bench: &mut TestBench,
    forwarder: &mut Subscription,
    ports: (u16, u16),
) {
    let (outside, inside) = ports;
    let answer = frame_from_server().udp(53, outside, b"a");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Consumed));
    let expected = frame_from_server().udp(53, inside, b"a");
    assert_eq!(forwarder.try_next().unwrap().frame, expected);
}

#[test]
fn all_ports_port_forward_does_not_capture_replies_to_the_routers_own_flows() {
    let (mut bench, mut forwarder) = bench_with_dns_forwarder(vec![ServiceInput {
        transports: Vec::new(),
        ..port_forward_service(SOURCE_NAT_IP, 0, &[CLIENT])
    }]);
    for port in SOURCE_PORTS {
        let (egress, frame) = send_dns_query(&mut bench, port, SERVER);
        let outside = source_port(&frame);
        let expected = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER);
        assert_eq!((egress, frame), (WAN, expected.udp(outside, 53, b"q")));
        assert_dns_reply_is_delivered(&mut bench, &mut forwarder, (outside, port));
    }
    assert_eq!(bench.session_count(), SOURCE_PORTS.len());
    assert!(bench.take_offloaded_flows().is_empty());
    assert_eq!(bench.session_count_after_seconds(1_000), 0);
    assert_eq!(bench.shared.nat.lock().ports_in_use(), 0);
}

#[test]
fn router_and_nat_host_with_the_same_source_port_get_their_own_replies_and_icmp_errors() {
    let (mut bench, mut forwarder) = bench_with_dns_forwarder(Vec::new());
    for port in SOURCE_PORTS {
        let taken = bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(port, 53, b"q"));
        let taken = source_port(&taken);
        let (_, frame) = send_dns_query(&mut bench, taken, SERVER);
        assert_ne!(source_port(&frame), taken);
        assert_dns_reply_is_delivered(&mut bench, &mut forwarder, (source_port(&frame), taken));
        bench.assert_forwarded(WAN, frame_from_server().udp(53, taken, b"a"));
        assert!(forwarder.try_next().is_none());

        let error = |about: &[u8]| frame_from_server().icmp(3, 3, &icmp_error_body(about));
        assert_eq!(bench.receive(WAN, error(&frame)), Ok(Outcome::Consumed));
        let untranslated = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER);
        let expected = error(&untranslated.udp(taken, 53, b"q"));
        assert_eq!(forwarder.try_next().unwrap().frame, expected);
    }
}

#[test]
fn fragments_sent_by_the_router_share_one_session() {
    let (mut bench, _forwarder) = bench_with_dns_forwarder(Vec::new());
    let datagram = from_local_service(SERVER).udp_datagram(50_000, 53, &[0; 56]);
    for (offset, more, part) in [(0, true, &datagram[..32]), (32, false, &datagram[32..])] {
        let fragment = from_local_service(SERVER).fragment(offset, more);
        let result = send_router_packet(
            &mut bench,
            DNS_FORWARDER_FLOW_ORIGIN,
            fragment.ip_frame(UDP, part),
        );
        assert_eq!(result, Ok(Outcome::Sent));
        assert_eq!(bench.take_single_sent_frame().1[26..30], [203, 0, 113, 1]);
    }
    assert_eq!(bench.session_count(), 1);
}

#[test]
fn sessions_of_the_router_survive_a_takeover_and_admit_no_forged_packet() {
    let (mut bench, _forwarder) = bench_with_dns_forwarder(Vec::new());
    let outside = source_port(&send_dns_query(&mut bench, 50_000, SERVER).1);
    let mut next = bench.peer_after_takeover();
    let mut forwarder = subscribe_dns_forwarder(&next);
    next.revalidate();
    assert!(next.take_offloaded_flows().is_empty());
    assert_dns_reply_is_delivered(&mut next, &mut forwarder, (outside, 50_000));
    assert_eq!(
        source_port(&send_dns_query(&mut next, 50_000, SERVER).1),
        outside
    );
    let mut plan = next.topology.plan.clone();
    plan.fib = Arc::new(crate::support::plan::fib_with_routes(&[(
        "0.0.0.0/0",
        2,
        SERVER,
    )]));
    next.reconfigure(plan);
    let forged = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, LOCAL_SERVICE_SOURCE_IP, SERVER);
    let result = next.receive(WAN, forged.udp(50_000, 53, b"q"));
    assert_eq!(result, Err(DropReason::MartianSource));
    assert_eq!(next.session_count(), 1);
}

#[test]
fn router_flow_bound_to_an_uplink_uses_only_that_uplink() {
    let (mut bench, mut forwarder) = bench_with_dns_forwarder(Vec::new());
    let bound_to = |giid| LocalFlowOrigin {
        uplink: Some(Giid(giid)),
        ..DNS_FORWARDER_FLOW_ORIGIN
    };
    let request = |port| from_local_service(UNROUTED_HOST).udp(port, 4_500, b"q");
    for port in SOURCE_PORTS {
        assert_eq!(
            send_router_packet(&mut bench, DNS_FORWARDER_FLOW_ORIGIN, request(port)),
            Ok(Outcome::Sent)
        );
        assert_eq!(bench.take_single_sent_frame().0, WAN);
        assert_eq!(
            send_router_packet(&mut bench, bound_to(3), request(port)),
            Ok(Outcome::Sent)
        );
        let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, DMZ_IP, UNROUTED_HOST);
        assert_eq!(
            bench.take_single_sent_frame(),
            (DMZ, expected.udp(port, 4_500, b"q"))
        );
        let reply = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, UNROUTED_HOST, DMZ_IP);
        let reply = reply.udp(4_500, port, b"a");
        assert_eq!(bench.receive(DMZ, reply.clone()), Ok(Outcome::Consumed));
        assert_eq!(forwarder.try_next().unwrap().frame, reply);
    }
    fail_wan_probes(&mut bench);
    assert_eq!(
        send_router_packet(&mut bench, bound_to(2), request(1)),
        Ok(Outcome::Sent)
    );
    assert_eq!(bench.take_single_sent_frame().0, WAN);
    let result = send_router_packet(&mut bench, bound_to(1), request(2));
    assert_eq!(result, Err(DropReason::NoRoute));
}

#[test]
fn dns_server_learned_by_dhcp_is_queried_only_through_the_uplink_of_its_lease() {
    let (mut bench, mut forwarder) = bench_with_dns_forwarder(Vec::new());
    set_dhcp_leased_resolvers(&mut bench, &[(WAN, WAN_RESOLVER), (DMZ, DMZ_RESOLVER)]);
    assert_eq!(send_dns_query(&mut bench, 50_000, WAN_RESOLVER).0, WAN);
    assert_eq!(send_dns_query(&mut bench, 50_000, DMZ_RESOLVER).0, DMZ);
    fail_wan_probes(&mut bench);
    assert_eq!(send_dns_query(&mut bench, 50_000, DMZ_RESOLVER).0, DMZ);
    let to_failed = from_local_service(WAN_RESOLVER);
    let syn = to_failed.tcp((50_001, 53), 0x02, 1, 0, b"");
    for frame in [to_failed.udp(50_000, 53, b"q"), syn] {
        assert_eq!(
            send_router_packet(&mut bench, DNS_FORWARDER_FLOW_ORIGIN, frame),
            Err(DropReason::NoRoute)
        );
    }
    let reset = forwarder.try_next().unwrap().frame;
    assert_eq!((source_port(&reset), reset[47] & 0x04), (53, 0x04));
    assert!(forwarder.try_next().is_none());
}

#[test]
fn queries_to_a_dhcp_resolver_fail_over_if_it_is_the_only_one_or_leased_on_both_uplinks() {
    for leases in [
        &[(WAN, WAN_RESOLVER)][..],
        &[(WAN, WAN_RESOLVER), (DMZ, WAN_RESOLVER)],
    ] {
        let (mut bench, _forwarder) = bench_with_dns_forwarder(Vec::new());
        set_dhcp_leased_resolvers(&mut bench, leases);
        assert_eq!(send_dns_query(&mut bench, 50_000, WAN_RESOLVER).0, WAN);
        fail_wan_probes(&mut bench);
        assert_eq!(send_dns_query(&mut bench, 50_000, WAN_RESOLVER).0, DMZ);
    }
}

#[test]
fn a_standby_sends_from_its_own_addresses_without_a_session() {
    let (mut bench, mut forwarder) = bench_with_dns_forwarder(Vec::new());
    bench.become_standby();
    let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, DMZ_IP, DMZ_HOST);
    let sent = send_dns_query(&mut bench, 50_000, DMZ_HOST);
    assert_eq!(sent, (DMZ, expected.udp(50_000, 53, b"q")));
    let answer = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_IP).udp(53, 50_000, b"a");
    assert_eq!(bench.receive(DMZ, answer.clone()), Ok(Outcome::Consumed));
    assert_eq!(forwarder.try_next().unwrap().frame, answer);
    assert_eq!(
        send_dns_query(&mut bench, 50_000, CLIENT).1[26..30],
        [192, 0, 2, 2]
    );
    let result = send_router_packet(
        &mut bench,
        DNS_FORWARDER_FLOW_ORIGIN,
        from_local_service(SERVER).udp(1, 53, b""),
    );
    assert_eq!(result, Err(DropReason::Standby));
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn router_opens_own_sessions_despite_the_per_host_limit_or_a_full_table() {
    let mut bench = TestBench::with_edited_plan(1, |plan| {
        plan.limits = types::SessionLimits::with_capacity(16);
    });
    for port in SOURCE_PORTS {
        bench.open_tcp_connection(port);
    }
    let mut plan = bench.topology.plan.clone();
    plan.limits.max_sessions_per_host = Some(2);
    bench.reconfigure(plan);
    for port in 40_000..40_040 {
        assert_eq!(send_dns_query(&mut bench, port, SERVER).0, WAN);
    }
    assert_eq!(bench.session_count(), 16);
}

/// Redirects the DNS of the tenant `iot` to the DMZ host. `others` are the routes of all other tenants.
fn dns_redirect_service(others: Option<ServiceRoute>) -> ServiceInput {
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
fn dns_redirect_captures_queries_to_the_router_only_from_its_own_tenant() {
    let direct = Some(uplink_route(SERVER, 1, 1));
    let denying = ServiceInput {
        default_access: DefaultAccess::Private,
        ..dns_redirect_service(None)
    };
    for (service, tenant, expected) in [
        (
            dns_redirect_service(direct.clone()),
            "lan",
            Ok(Outcome::Consumed),
        ),
        (
            dns_redirect_service(None),
            "lan",
            Err(DropReason::InnerDestination),
        ),
        (dns_redirect_service(direct), "iot", Ok(Outcome::Sent)),
        (denying, "lan", Err(DropReason::AccessDenied)),
    ] {
        let (mut bench, mut forwarder) = bench_with_dns_forwarder(vec![service]);
        let mut plan = bench.topology.plan.clone();
        plan.interfaces[0].tenant = Some(tenant.into());
        bench.reconfigure(plan);
        let result = bench.receive(LAN, frame_from_client(LAN_GATEWAY_IP).udp(50_000, 53, b"q"));
        assert_eq!(result, expected);
        let is_punted = forwarder.try_next().is_some();
        assert_eq!(is_punted, expected == Ok(Outcome::Consumed));
    }
}

#[test]
fn routers_own_queries_fail_over_to_the_backup_uplink_despite_a_dns_redirect() {
    let (mut bench, _forwarder) = bench_with_dns_forwarder(vec![dns_redirect_service(None)]);
    assert_eq!(send_dns_query(&mut bench, 50_000, UNROUTED_HOST).0, WAN);
    fail_wan_probes(&mut bench);
    assert_eq!(send_dns_query(&mut bench, 50_000, UNROUTED_HOST).0, DMZ);
}

#[test]
fn linux_sends_no_private_address_to_an_uplink() {
    let (mut bench, _forwarder) = bench_with_dns_forwarder(Vec::new());
    let mut plan = bench.topology.plan.clone();
    Arc::make_mut(&mut plan.site_networks).uplinks = [Giid(2), Giid(3)].into();
    bench.reconfigure(plan);
    for (service, server, is_sent) in [
        (PuntService::Linux, "198.18.201.1", true),
        (PuntService::Linux, "10.0.0.5", false),
        (PuntService::OutboundClient, "10.0.0.5", true),
    ] {
        let frame = from_local_service(server).udp(50_000, 514, b"record");
        let result = send_router_packet(
            &mut bench,
            LocalFlowOrigin {
                service,
                uplink: None,
            },
            frame,
        );
        assert_eq!(
            result.is_ok(),
            is_sent,
            "{service:?} to {server}: {result:?}"
        );
    }
}
