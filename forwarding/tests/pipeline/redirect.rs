//! Flows that a NAT rule redirects to a service of the router, on four shards.

use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{Outcome, PuntService, Subscription};
use session::policy::{FlowMatch, NatRule, RedirectAction};
use types::{DropReason, MacAddr};

use crate::support::frames::{FrameBuilder, UDP, icmp_error_body};
use crate::support::ordered_nat::set_nat_rules;
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_HOST, LAN, LAN_GATEWAY_IP, LAN_VIRTUAL_MAC, SERVER, TestBench, WAN,
    frame_from_client, source_port,
};

/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 40_000..40_016;
const SERVICE_PORT: u16 = 5_353;

/// A router that redirects every flow to `SERVICE_PORT`.
fn redirecting_router() -> TestBench {
    let port = Some(SERVICE_PORT);
    let rule = NatRule::new(10, FlowMatch::default(), RedirectAction { port });
    TestBench::with_edited_plan(4, |plan| set_nat_rules(plan, Vec::new(), vec![rule]))
}

fn subscribe_host_stack(bench: &TestBench) -> Subscription {
    let service = bench.shared.punt_dispatcher.subscribe(PuntService::Host);
    service.set_filter(|candidate| candidate.is_local.into());
    service
}

fn frame_from_local_service() -> FrameBuilder {
    let mac = MacAddr::PUNT_INTERFACE;
    FrameBuilder::new(mac, mac, LAN_GATEWAY_IP, CLIENT)
}

fn frame_to_client(source: &str) -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, source, CLIENT)
}

/// Passes a client's frame to the router, and returns it as the service receives it.
#[track_caller]
fn deliver_to_local_service(
    bench: &mut TestBench,
    service: &mut Subscription,
    frame: Vec<u8>,
) -> Vec<u8> {
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
    service.try_next().unwrap().frame
}

/// Passes the service's frame to the router, and returns it as it is sent.
#[track_caller]
fn send_local_service_reply(bench: &mut TestBench, mut frame: Vec<u8>) -> Vec<u8> {
    let input = InputFrame {
        ingress: LAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::LocalPacket,
    };
    let result = bench.shards[0].process(input, &mut bench.outbox);
    let result = bench.deliver_hand_overs().unwrap_or(result);
    assert_eq!(result, Ok(Outcome::Sent));
    bench.take_single_sent_frame().1
}

#[test]
fn replies_to_redirected_flows_come_from_the_original_destination_on_either_node() {
    let mut bench = redirecting_router();
    let mut service = subscribe_host_stack(&bench);
    let mut flows = Vec::new();
    for port in SOURCE_PORTS {
        for server in [SERVER, DMZ_HOST, LAN_GATEWAY_IP] {
            let asked = if server == LAN_GATEWAY_IP {
                SERVICE_PORT
            } else {
                53
            };
            let request = frame_from_client(server).udp(port, asked, b"q");
            let seen = deliver_to_local_service(&mut bench, &mut service, request);
            let seen_port = source_port(&seen);
            assert_eq!(
                seen,
                frame_from_client(LAN_GATEWAY_IP).udp(seen_port, SERVICE_PORT, b"q")
            );
            flows.push((seen_port, frame_to_client(server).udp(asked, port, b"a")));
        }
    }
    for mut node in [bench.peer_after_takeover(), bench] {
        for (seen_port, expected) in &flows {
            let answer = frame_from_local_service().udp(SERVICE_PORT, *seen_port, b"a");
            assert_eq!(send_local_service_reply(&mut node, answer), *expected);
        }
        assert!(node.take_offloaded_flows().is_empty());
        assert_eq!(node.session_count_after_seconds(1_000), 0);
    }
}

#[test]
fn redirect_translates_tcp_fragments_and_icmp_errors() {
    let mut bench = redirecting_router();
    let mut service = subscribe_host_stack(&bench);
    let syn = frame_from_client(SERVER).tcp((40_000, 53), 0x02, 1, 0, b"");
    let seen_port = source_port(&deliver_to_local_service(&mut bench, &mut service, syn));
    let accept = |from: FrameBuilder, ports| from.tcp(ports, 0x12, 9, 2, b"");
    let sent = send_local_service_reply(
        &mut bench,
        accept(frame_from_local_service(), (SERVICE_PORT, seen_port)),
    );
    assert_eq!(sent, accept(frame_to_client(SERVER), (53, 40_000)));
    let error = frame_from_client(SERVER).icmp(3, 3, &icmp_error_body(&sent));
    let original = accept(frame_to_client(LAN_GATEWAY_IP), (SERVICE_PORT, seen_port));
    assert_eq!(
        deliver_to_local_service(&mut bench, &mut service, error),
        frame_from_client(LAN_GATEWAY_IP).icmp(3, 3, &icmp_error_body(&original))
    );

    let request = frame_from_client(SERVER).udp(40_000, 53, b"q");
    let seen_port = source_port(&deliver_to_local_service(&mut bench, &mut service, request));
    let datagram = frame_from_local_service().udp_datagram(SERVICE_PORT, seen_port, &[0; 56]);
    let translated = frame_to_client(SERVER).udp_datagram(53, 40_000, &[0; 56]);
    for (offset, more, part) in [(0, true, 0..32), (32, false, 32..64)] {
        let fragment = |from: FrameBuilder, whole: &[u8]| {
            from.fragment(offset, more)
                .ip_frame(UDP, &whole[part.clone()])
        };
        let sent =
            send_local_service_reply(&mut bench, fragment(frame_from_local_service(), &datagram));
        assert_eq!(sent, fragment(frame_to_client(SERVER), &translated));
    }
}

#[test]
fn redirected_session_rejects_forged_replies_and_ends_when_its_rule_is_deleted() {
    let mut bench = redirecting_router();
    let mut service = subscribe_host_stack(&bench);
    let request = frame_from_client(SERVER).udp(40_000, 53, b"q");
    let seen_port = source_port(&deliver_to_local_service(
        &mut bench,
        &mut service,
        request.clone(),
    ));
    let forged = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, LAN_GATEWAY_IP, CLIENT);
    let result = bench.receive(LAN, forged.udp(SERVICE_PORT, seen_port, b"a"));
    assert_eq!(result, Err(DropReason::MartianSource));

    let mut plan = bench.topology.plan.clone();
    set_nat_rules(&mut plan, Vec::new(), Vec::new());
    bench.reconfigure(plan);
    bench.revalidate();
    assert_eq!(bench.session_count(), 0);
    assert_eq!(bench.receive(LAN, request), Ok(Outcome::Sent));
    assert_eq!(bench.take_single_sent_frame().0, WAN);
    assert!(service.try_next().is_none());
}
