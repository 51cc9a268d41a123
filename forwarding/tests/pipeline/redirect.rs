//! Flows that a NAT rule redirects to a service of the router, on four shards.

use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{Outcome, PuntService, Subscription};
use session::policy::{FlowMatch, NatRule, RedirectAction};
use types::{DropReason, MacAddr};

use crate::support::frames::{FrameBuilder, UDP, icmp_error_body};
use crate::support::ordered_nat::set_nat_rules;
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_HOST, GATEWAY, LAN, LAN_VIRTUAL_MAC, SERVER, TestBench, WAN,
    from_client, source_port,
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

fn subscribe(bench: &TestBench) -> Subscription {
    let service = bench.shared.punt.subscribe(PuntService::Host);
    service.set_filter(|candidate| candidate.is_local.into());
    service
}

fn from_service() -> FrameBuilder {
    let mac = MacAddr::PUNT_INTERFACE;
    FrameBuilder::new(mac, mac, GATEWAY, CLIENT)
}

fn to_client(source: &str) -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, source, CLIENT)
}

/// Passes a client's frame to the router, and returns it as the service receives it.
#[track_caller]
fn deliver(bench: &mut TestBench, service: &mut Subscription, frame: Vec<u8>) -> Vec<u8> {
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
    service.try_next().unwrap().frame
}

/// Passes the service's frame to the router, and returns it as it is sent.
#[track_caller]
fn reply(bench: &mut TestBench, mut frame: Vec<u8>) -> Vec<u8> {
    let input = InputFrame {
        ingress: LAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::LocalPacket,
    };
    let result = bench.shards[0].process(input, &mut bench.out);
    let result = bench.deliver_hand_overs().unwrap_or(result);
    assert_eq!(result, Ok(Outcome::Sent));
    bench.only_sent().1
}

#[test]
fn each_reply_comes_from_the_address_that_the_client_asked_on_either_node() {
    let mut bench = redirecting_router();
    let mut service = subscribe(&bench);
    let mut flows = Vec::new();
    for port in SOURCE_PORTS {
        for server in [SERVER, DMZ_HOST, GATEWAY] {
            let asked = if server == GATEWAY { SERVICE_PORT } else { 53 };
            let request = from_client(server).udp(port, asked, b"q");
            let seen = deliver(&mut bench, &mut service, request);
            let seen_port = source_port(&seen);
            assert_eq!(
                seen,
                from_client(GATEWAY).udp(seen_port, SERVICE_PORT, b"q")
            );
            flows.push((seen_port, to_client(server).udp(asked, port, b"a")));
        }
    }
    for mut node in [bench.fail_over(), bench] {
        for (seen_port, expected) in &flows {
            let answer = from_service().udp(SERVICE_PORT, *seen_port, b"a");
            assert_eq!(reply(&mut node, answer), *expected);
        }
        assert!(node.take_offloaded().is_empty());
        assert_eq!(node.sessions_after_seconds(1_000), 0);
    }
}

#[test]
fn tcp_fragments_and_icmp_errors_are_translated() {
    let mut bench = redirecting_router();
    let mut service = subscribe(&bench);
    let syn = from_client(SERVER).tcp((40_000, 53), 0x02, 1, 0, b"");
    let seen_port = source_port(&deliver(&mut bench, &mut service, syn));
    let accept = |from: FrameBuilder, ports| from.tcp(ports, 0x12, 9, 2, b"");
    let sent = reply(
        &mut bench,
        accept(from_service(), (SERVICE_PORT, seen_port)),
    );
    assert_eq!(sent, accept(to_client(SERVER), (53, 40_000)));
    let error = from_client(SERVER).icmp(3, 3, &icmp_error_body(&sent));
    let original = accept(to_client(GATEWAY), (SERVICE_PORT, seen_port));
    assert_eq!(
        deliver(&mut bench, &mut service, error),
        from_client(GATEWAY).icmp(3, 3, &icmp_error_body(&original))
    );

    let request = from_client(SERVER).udp(40_000, 53, b"q");
    let seen_port = source_port(&deliver(&mut bench, &mut service, request));
    let datagram = from_service().udp_datagram(SERVICE_PORT, seen_port, &[0; 56]);
    let translated = to_client(SERVER).udp_datagram(53, 40_000, &[0; 56]);
    for (offset, more, part) in [(0, true, 0..32), (32, false, 32..64)] {
        let fragment = |from: FrameBuilder, whole: &[u8]| {
            from.fragment(offset, more)
                .ip_frame(UDP, &whole[part.clone()])
        };
        let sent = reply(&mut bench, fragment(from_service(), &datagram));
        assert_eq!(sent, fragment(to_client(SERVER), &translated));
    }
}

#[test]
fn a_host_cannot_forge_a_reply_and_the_session_ends_with_its_rule() {
    let mut bench = redirecting_router();
    let mut service = subscribe(&bench);
    let request = from_client(SERVER).udp(40_000, 53, b"q");
    let seen_port = source_port(&deliver(&mut bench, &mut service, request.clone()));
    let forged = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, GATEWAY, CLIENT);
    let result = bench.receive(LAN, forged.udp(SERVICE_PORT, seen_port, b"a"));
    assert_eq!(result, Err(DropReason::MartianSource));

    let mut plan = bench.topology.plan.clone();
    set_nat_rules(&mut plan, Vec::new(), Vec::new());
    bench.reconfigure(plan);
    bench.revalidate();
    assert_eq!(bench.session_count(), 0);
    assert_eq!(bench.receive(LAN, request), Ok(Outcome::Sent));
    assert_eq!(bench.only_sent().0, WAN);
    assert!(service.try_next().is_none());
}
