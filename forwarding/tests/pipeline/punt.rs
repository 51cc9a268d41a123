//! Tests of the punt path, and of link-local addresses on several interfaces.

use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{Outcome, PuntService, PuntVerdict, Subscription};
use types::{DropReason, InterfaceAddress, MacAddr};

use crate::support::frames::{FrameBuilder, icmp_error_body, neighbor_solicitation};
use crate::support::{
    CLIENT, CLIENT_MAC, LAN, LAN_GATEWAY_IP, LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6, PER_NODE_LAN_IP,
    SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, WAN_VIRTUAL_MAC_V6,
    frame_from_client, frame_from_server,
};

fn subscribe_local_service(bench: &TestBench, service: PuntService) -> Subscription {
    let subscription = bench.shared.punt_dispatcher.subscribe(service);
    subscription.set_filter(|candidate| candidate.is_local.into());
    subscription
}

fn send_from_local_service(
    bench: &mut TestBench,
    src: &str,
    dst: &str,
) -> Result<Outcome, DropReason> {
    let mut frame = FrameBuilder::new(MacAddr::PUNT_INTERFACE, MacAddr::PUNT_INTERFACE, src, dst)
        .udp(5_000, 53, b"query");
    let input = InputFrame {
        ingress: LAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::Outbound(forwarding::LocalFlowOrigin {
            service: PuntService::Dns,
            uplink: None,
        }),
    };
    bench.shards[0].process(input, &mut bench.outbox)
}

#[test]
fn punt_rate_limit_applies_separately_per_service_and_interface() {
    let mut bench = crate::routing::bench_with_bgp_and_ospf();
    let _host = subscribe_local_service(&bench, PuntService::Host);
    let ntp = frame_from_server().udp(123, 123, b"time");
    for (service, frame) in [
        (PuntService::Host, ntp.clone()),
        (
            PuntService::Ospf,
            frame_from_server().ip_frame(89, &[2; 44]),
        ),
    ] {
        let results = (0..2_000).map(|_| bench.receive(WAN, frame.clone()));
        assert_eq!(
            results.flatten().count(),
            service.rate_and_burst().1 as usize
        );
    }
    assert_eq!(bench.drop_count(DropReason::PuntRateLimited), 3_000);
    assert_eq!(
        bench.receive(WAN, frame_from_server().tcp((50_000, 179), 2, 1, 0, b"")),
        Ok(Outcome::Consumed)
    );
    assert_eq!(
        bench.receive(
            LAN,
            frame_from_client(LAN_GATEWAY_IP).udp(123, 123, b"time")
        ),
        Ok(Outcome::Consumed)
    );
    bench.advance(Duration::from_millis(1));
    assert_eq!(bench.receive(WAN, ntp), Ok(Outcome::Consumed));
}

#[test]
fn dhcp_broadcasts_are_punted_and_transit_renewals_are_forwarded() {
    let mut bench = TestBench::active();
    let mut server = subscribe_local_service(&bench, PuntService::DhcpServer);
    let discover = FrameBuilder::new(CLIENT_MAC, MacAddr::BROADCAST, "0.0.0.0", "255.255.255.255")
        .udp(68, 67, &[1; 300]);
    assert_eq!(bench.receive(LAN, discover.clone()), Ok(Outcome::Consumed));
    assert_eq!(server.try_next().unwrap().frame, discover);
    assert_eq!(
        bench.receive(LAN, frame_from_client(SERVER).udp(68, 67, &[1; 300])),
        Ok(Outcome::Sent)
    );
    drop(server);
    assert_eq!(bench.receive(LAN, discover), Err(DropReason::Multicast));
}

#[test]
fn host_stack_receives_fragments_and_icmp_errors_but_no_spoofed_or_denied_packets() {
    let mut bench = TestBench::active();
    let mut host = subscribe_local_service(&bench, PuntService::Host);
    let datagram = frame_from_client(LAN_GATEWAY_IP).udp_datagram(5_000, 53, &[0; 56]);
    let reply = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, LAN_GATEWAY_IP, CLIENT)
        .udp(53, 5_000, b"answer");
    for frame in [
        frame_from_client(LAN_GATEWAY_IP)
            .fragment(0, true)
            .ip_frame(17, &datagram[..32]),
        frame_from_client(LAN_GATEWAY_IP)
            .fragment(32, false)
            .ip_frame(17, &datagram[32..]),
        frame_from_client(LAN_GATEWAY_IP).icmp(3, 3, &icmp_error_body(&reply)),
    ] {
        assert_eq!(bench.receive(LAN, frame.clone()), Ok(Outcome::Consumed));
        assert_eq!(host.try_next().unwrap().frame, frame);
    }
    let spoofed =
        FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, CLIENT, SOURCE_NAT_IP).udp(1, 53, b"");
    assert_eq!(bench.receive(WAN, spoofed), Err(DropReason::MartianSource));
    host.set_filter(|_| PuntVerdict::Deny);
    assert_eq!(
        bench.receive(LAN, frame_from_client(LAN_GATEWAY_IP).udp(1, 53, b"")),
        Err(DropReason::HostServiceDenied)
    );
    assert!(host.try_next().is_none());
}

#[test]
fn local_service_packet_gets_the_egress_address_and_standby_cannot_use_the_virtual_ip() {
    let mut bench = TestBench::active();
    assert_eq!(
        send_from_local_service(&mut bench, "198.19.0.1", SERVER),
        Ok(Outcome::Sent)
    );
    assert_eq!(
        bench.take_single_sent_frame(),
        (
            WAN,
            FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER)
                .udp(5_000, 53, b"query")
        )
    );
    bench.become_standby();
    assert_eq!(
        send_from_local_service(&mut bench, LAN_GATEWAY_IP, CLIENT),
        Err(DropReason::Standby)
    );
    assert_eq!(
        send_from_local_service(&mut bench, PER_NODE_LAN_IP, CLIENT),
        Ok(Outcome::Sent)
    );
    assert_ne!(bench.take_single_sent_frame().1[6..12], LAN_VIRTUAL_MAC.0);
}

#[test]
fn one_link_local_address_answers_on_each_interface_that_has_it() {
    let address = InterfaceAddress {
        ip: "fe80::1".parse().unwrap(),
        prefix_len: 64,
        utility: None,
    };
    let mut bench = TestBench::with_edited_plan(1, |plan| {
        for interface in &mut plan.interfaces[..2] {
            interface.addresses.push(address);
        }
    });
    for (port, mac) in [(LAN, LAN_VIRTUAL_MAC_V6), (WAN, WAN_VIRTUAL_MAC_V6)] {
        let ping = FrameBuilder::new(CLIENT_MAC, mac, "fe80::9", "fe80::1").echo(true, 1, b"ping");
        for request in [
            neighbor_solicitation(CLIENT_MAC, "fe80::9", "fe80::1"),
            ping,
        ] {
            assert_eq!(bench.receive(port, request), Ok(Outcome::Sent));
            let (egress, reply) = bench.take_single_sent_frame();
            assert_eq!((egress, &reply[6..12]), (port, &mac.0[..]));
        }
    }
}
