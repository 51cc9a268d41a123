//! Tests of dynamic routes and routing protocol packets.

use std::sync::Arc;
use std::time::Duration;

use fib::{Fib, Origin, Path, Target};
use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{FrrPacketFilter, Outcome, Routing};
use types::{DropReason, Giid, Instant, MacAddr};
use wire::ospf::AnnouncedRestart;

use crate::support::frames::FrameBuilder;
use crate::support::{
    LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC,
    frame_from_client, frame_from_server, source_port,
};

const REMOTE_HOST: &str = "198.18.0.7";
const ALL_SPF_ROUTERS_MAC: MacAddr = MacAddr([1, 0, 0x5e, 0, 0, 5]);
const TCP_SYN: u8 = 2;
const OSPF_PROTOCOL: u8 = 89;

#[test]
fn session_keeps_its_nat_port_across_a_route_withdrawal() {
    let mut bench = TestBench::active();
    assert_eq!(send_request(&mut bench), Err(DropReason::NoRoute));
    set_learned_routes(&mut bench, &["198.18.0.0/15"]);
    assert_eq!(send_request(&mut bench), Ok(Outcome::Sent));
    let port = source_port(&bench.take_single_sent_frame().1);
    set_learned_routes(&mut bench, &[]);
    assert_eq!(send_request(&mut bench), Err(DropReason::NoRoute));
    assert_eq!(
        (bench.take_single_sent_frame().0, bench.session_count()),
        (LAN, 1),
        "the client gets an ICMP error"
    );
    set_learned_routes(&mut bench, &["198.18.0.0/24"]);
    assert_eq!(send_request(&mut bench), Ok(Outcome::Sent));
    assert_eq!(source_port(&bench.take_single_sent_frame().1), port);
}

#[test]
fn continuous_route_changes_do_not_starve_session_revalidation() {
    let mut bench = TestBench::active();
    set_learned_routes(&mut bench, &["198.18.0.0/15"]);
    for service in 1..=1_000 {
        let request = frame_from_client(REMOTE_HOST).udp(40_000, service, b"question");
        assert_eq!(bench.receive(LAN, request), Ok(Outcome::Sent));
    }
    for prefix in ["198.19.0.0/24", "198.19.1.0/24"].repeat(2) {
        set_learned_routes(&mut bench, &[prefix]);
        let due = bench.shards[0].next_revalidation_at().unwrap();
        bench.advance(due.saturating_since(bench.now));
        bench.shards[0].revalidate_next_batch(&mut bench.outbox);
    }
    assert_eq!(bench.counters[0].sessions_rerouted_or_ended.get(), 1_000);
    assert!(
        bench.shards[0].next_revalidation_at().is_some(),
        "the first sessions are revalidated again"
    );
}

#[test]
fn only_configured_bgp_and_ospf_traffic_is_punted_to_frr() {
    let mut bench = bench_with_bgp_and_ospf();
    let other_host = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, "203.0.113.66", SOURCE_NAT_IP);
    let hello = |src| {
        FrameBuilder::new(SERVER_MAC, ALL_SPF_ROUTERS_MAC, src, "224.0.0.5")
            .ip_frame(OSPF_PROTOCOL, &[2; 44])
    };
    let through = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, "192.0.2.9");
    let forged = FrameBuilder::new(SERVER_MAC, LAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP);
    for (port, frame, is_punted) in [
        (
            WAN,
            frame_from_server().tcp((50_000, 179), TCP_SYN, 1, 0, b""),
            true,
        ),
        (
            WAN,
            frame_from_server().tcp((179, 50_000), 0x12, 1, 1, b""),
            true,
        ),
        (WAN, hello(SERVER), true),
        (
            WAN,
            frame_from_server().tcp((50_000, 22), TCP_SYN, 1, 0, b""),
            false,
        ),
        (WAN, frame_from_server().udp(50_000, 3784, &[0; 24]), false),
        (
            WAN,
            other_host.tcp((50_000, 179), TCP_SYN, 1, 0, b""),
            false,
        ),
        (WAN, through.tcp((50_000, 179), TCP_SYN, 1, 0, b""), false),
        (LAN, hello("192.0.2.9"), false),
        (LAN, forged.tcp((50_000, 179), TCP_SYN, 1, 0, b""), false),
    ] {
        let _whatever = bench.receive(port, frame.clone());
        assert_eq!(
            bench.outbox.frames_punted_to_frr.pop().is_some(),
            is_punted,
            "{frame:?}"
        );
    }
}

#[test]
fn frr_packets_use_the_virtual_mac_and_are_dropped_after_a_switchover() {
    let mut bench = bench_with_bgp_and_ospf();
    let from_frr = |dst| {
        FrameBuilder::new(
            MacAddr::PUNT_INTERFACE,
            MacAddr::PUNT_INTERFACE,
            SOURCE_NAT_IP,
            dst,
        )
        .ttl(1)
    };
    for (frame, mac) in [
        (
            from_frr(SERVER).tcp((50_000, 179), TCP_SYN, 1, 0, b""),
            SERVER_MAC,
        ),
        (
            from_frr("224.0.0.5").ip_frame(OSPF_PROTOCOL, &[2; 44]),
            ALL_SPF_ROUTERS_MAC,
        ),
    ] {
        assert_eq!(send_from_frr(&mut bench, frame.clone()), Ok(Outcome::Sent));
        assert_eq!(
            bench.take_single_sent_frame(),
            (WAN, [&mac.0, &WAN_VIRTUAL_MAC.0, &frame[12..]].concat())
        );
    }
    let unknown = from_frr("203.0.113.77").tcp((50_000, 179), TCP_SYN, 1, 0, b"");
    assert_eq!(
        send_from_frr(&mut bench, unknown.clone()),
        Ok(Outcome::Waiting)
    );
    bench.start_draining();
    assert_eq!(send_from_frr(&mut bench, unknown), Err(DropReason::Standby));
}

#[test]
fn restarting_ospf_exchanges_databases_only_after_a_hello_that_neighbours_accept() {
    // Each packet's type and length.
    const EMPTY_HELLO: (u8, u8) = (1, 44);
    const HELLO: (u8, u8) = (1, 48);
    const DESCRIPTION: (u8, u8) = (2, 32);
    let is_sent = |bench: &mut TestBench, (kind, len): (u8, u8), md5_sequence: Option<u8>| {
        let mut message = vec![2, kind, 0, len];
        message.resize(len.into(), 0);
        if let Some(sequence) = md5_sequence {
            (message[15], message[23]) = (2, sequence);
            message.extend([0; 16]);
        }
        let mac = MacAddr::PUNT_INTERFACE;
        let builder = FrameBuilder::new(mac, mac, SOURCE_NAT_IP, "224.0.0.5");
        send_from_frr(bench, builder.ip_frame(OSPF_PROTOCOL, &message)).unwrap() == Outcome::Sent
    };
    let mut bench = bench_with_bgp_and_ospf();
    assert!(is_sent(&mut bench, EMPTY_HELLO, None));
    assert!(is_sent(&mut bench, DESCRIPTION, None));

    for (end_s, accepted) in [(120, Some(100)), (130, None)] {
        let restart = AnnouncedRestart {
            ends_at: Instant::START + Duration::from_secs(end_s),
            md5_sequence: 100,
        };
        let filter = FrrPacketFilter {
            restarting_ospf_links: [((Giid(2), SOURCE_NAT_IP.parse().unwrap()), restart)].into(),
            ..FrrPacketFilter::default()
        };
        bench.shared.routing.store(Arc::new(Routing {
            frr_packet_filter: Some(Arc::new(filter)),
            ..Routing::default()
        }));
        bench.start_batch();
        assert!(!is_sent(&mut bench, EMPTY_HELLO, accepted));
        assert!(is_sent(&mut bench, HELLO, Some(99)));
        assert!(!is_sent(&mut bench, DESCRIPTION, accepted));
        assert!(is_sent(&mut bench, HELLO, accepted));
        assert!(is_sent(&mut bench, DESCRIPTION, accepted));
    }
}

pub(crate) fn bench_with_bgp_and_ospf() -> TestBench {
    let mut bench = TestBench::active();
    let speaker = FrrPacketFilter {
        bgp_neighbors: [SERVER.parse().unwrap()].into(),
        ospf_interfaces: [Giid(2)].into(),
        ..FrrPacketFilter::default()
    };
    bench.shared.routing.store(Arc::new(Routing {
        learned_tunnel_networks: Fib::default(),
        next_hops: Arc::default(),
        fib: Fib::default(),
        frr_packet_filter: Some(Arc::new(speaker)),
    }));
    bench.start_batch();
    bench
}

fn send_from_frr(bench: &mut TestBench, mut frame: Vec<u8>) -> Result<Outcome, DropReason> {
    let input = InputFrame {
        ingress: WAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::FromFrr,
    };
    bench.shards[0].process(input, &mut bench.outbox)
}

/// Replaces all learned routes with `prefixes`, each with the server as next hop.
fn set_learned_routes(bench: &mut TestBench, prefixes: &[&str]) {
    let mut fib = Fib::default();
    for prefix in prefixes {
        let target = Target::single_hop(Giid(2), SERVER.parse().ok());
        fib.insert_if_better(prefix.parse().unwrap(), Path::new(Origin::Bgp, 20, target));
    }
    bench.shared.routing.store(Arc::new(Routing {
        learned_tunnel_networks: Fib::default(),
        next_hops: Arc::default(),
        fib,
        frr_packet_filter: None,
    }));
    bench.start_batch();
    bench.take_sent_frames();
}

fn send_request(bench: &mut TestBench) -> Result<Outcome, DropReason> {
    bench.receive(
        LAN,
        frame_from_client(REMOTE_HOST).udp(40_000, 53, b"question"),
    )
}
