//! Tests of which flows are offloaded to the fast path.

mod reporting;

use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::{FlowEntry, NeighborKey, Outcome};
use types::{Epoch, FlowKey, Giid, NodeId, Protocol};

use crate::support::{
    CLIENT, LAN, LAN_GATEWAY_IP, LAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP, TestBench, WAN,
    frame_from_client, frame_from_server, plan, source_port,
};

fn udp_flow_key(src: (&str, u16), dst: (&str, u16)) -> FlowKey {
    let endpoint = |(ip, port): (&str, u16)| types::Endpoint::new(ip.parse().unwrap(), port);
    FlowKey {
        src: endpoint(src),
        dst: endpoint(dst),
        protocol: Protocol::UDP,
    }
}

/// Sends two requests from the client, which offloads the flow. Returns the translated port.
fn offload_flow_returning_nat_port(bench: &mut TestBench) -> u16 {
    for _ in 0..2 {
        let frame = frame_from_client(SERVER).udp(40_000, 53, b"question");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    }
    let (_, sent) = bench.take_sent_frames().remove(0);
    source_port(&sent)
}

#[test]
fn offloaded_flow_entry_matches_the_sessions_translation_and_next_hop() {
    let mut bench = TestBench::active();
    let external = offload_flow_returning_nat_port(&mut bench);
    let forward = FlowEntry {
        marking: types::shaping::Marking::default(),
        svr_peer_address: None,
        ingress: Giid(1),
        required_active_groups: xdp::FlowRedundancyGroups::default(),
        ingress_destination_mac: LAN_VIRTUAL_MAC,
        ingress_key: udp_flow_key((CLIENT, 40_000), (SERVER, 53)),
        egress_key: udp_flow_key((SOURCE_NAT_IP, external), (SERVER, 53)),
        neighbor: NeighborKey {
            interface: Giid(2),
            ip: SERVER.parse().unwrap(),
        },
    };
    assert_eq!(bench.take_offloaded_flows(), [forward]);

    for _ in 0..2 {
        let answer = frame_from_server().udp(53, external, b"answer");
        assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    }
    let [reverse] = bench.take_offloaded_flows()[..] else {
        panic!("only the reverse flow is offloaded");
    };
    assert_eq!(reverse.ingress_key, forward.egress_key.reversed());
    assert_eq!(reverse.egress_key, forward.ingress_key.reversed());
    assert_eq!(bench.outbox.evicted_flows, []);
}

#[test]
fn slow_path_packets_keep_a_correct_flow_entry_and_restore_a_missing_one() {
    let mut bench = TestBench::active();
    for _ in 0..8 {
        offload_flow_returning_nat_port(&mut bench);
    }
    assert_eq!(bench.outbox.evicted_flows, []);
    // This also removes the entry from the fake fast path.
    let installed = bench.take_offloaded_flows();
    assert_eq!(installed.len(), 1);
    for _ in 0..32 {
        offload_flow_returning_nat_port(&mut bench);
    }
    assert_eq!(bench.take_offloaded_flows(), installed);
}

#[test]
fn flow_with_partial_checksums_is_offloaded_to_the_fast_path() {
    let mut bench = TestBench::active();
    for _ in 0..2 {
        let frame = frame_from_client(SERVER).udp(40_000, 53, b"question");
        let sent = bench.receive_on_shard(0, LAN, frame, Offload::ChecksumMissing);
        assert_eq!(sent, Ok(Outcome::Sent));
    }
    assert_eq!(bench.take_offloaded_flows().len(), 1);
}

#[test]
fn hairpinned_and_local_flows_are_never_offloaded() {
    let mut bench = TestBench::active();
    let external = offload_flow_returning_nat_port(&mut bench);
    bench.take_offloaded_flows();
    for _ in 0..4 {
        let frame = frame_from_client(SOURCE_NAT_IP).udp(50_000, external, b"to another inside");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::HandedOver));
    }
    assert_eq!(bench.take_offloaded_flows(), []);
    let frame = frame_from_client(LAN_GATEWAY_IP).udp(1, 2, b"for us");
    assert!(bench.receive(LAN, frame).is_err());
    assert_eq!(bench.take_offloaded_flows(), []);
}

#[test]
fn fast_path_traffic_keeps_a_session_alive() {
    let mut bench = TestBench::active();
    offload_flow_returning_nat_port(&mut bench);
    let step = |bench: &mut TestBench, seen| {
        bench.advance(Duration::from_secs(100));
        bench.outbox.fast_path_traffic.last_packet_at = seen;
        while bench.shards[0].expire_sessions_and_frames(&mut bench.outbox) {}
        bench.session_count()
    };
    let now = bench.now + Duration::from_secs(99);
    assert_eq!(step(&mut bench, Some(now)), 1);
    assert_eq!(bench.outbox.evicted_flows, []);
    assert_eq!(step(&mut bench, Some(now)), 0);
    assert_eq!(
        bench.outbox.evicted_flows,
        [udp_flow_key((CLIENT, 40_000), (SERVER, 53))]
    );
}

/// Checks that the standby's fast path already holds the replicated flows before a takeover.
#[test]
fn standby_offloads_sessions_replicated_from_the_active_node() {
    let mut first = TestBench::active();
    let external = offload_flow_returning_nat_port(&mut first);
    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(first.receive(WAN, answer), Ok(Outcome::Sent));
    let changes = first.take_session_changes();

    let mut second = TestBench::with_plan(plan(NodeId(2), 1));
    second.shards[0].install_replicated_changes(&changes, &mut second.outbox);
    let offloaded = second.take_offloaded_flows();
    let arrives: Vec<_> = offloaded.iter().map(|flow| flow.ingress_key).collect();
    let forward = udp_flow_key((CLIENT, 40_000), (SERVER, 53));
    let reverse = udp_flow_key((SERVER, 53), (SOURCE_NAT_IP, external));
    assert_eq!(arrives, [forward, reverse]);
    assert_eq!(
        first.take_offloaded_flows()[0],
        offloaded[0],
        "both nodes decide alike"
    );

    second.become_active(Epoch(0x202));
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"question");
    assert_eq!(second.receive(LAN, frame), Ok(Outcome::Sent));
    assert_eq!(second.take_offloaded_flows(), [], "it is known");
}

/// A new fast path configuration generation invalidates all flows, and with them their last-packet timestamps.
#[test]
fn replacing_the_fast_path_restarts_the_idle_timeout() {
    let mut bench = TestBench::active();
    offload_flow_returning_nat_port(&mut bench);
    let mut sessions_after = |seconds, generation| {
        bench.fast_path_generation = generation;
        bench.advance(Duration::from_secs(seconds));
        while bench.shards[0].expire_sessions_and_frames(&mut bench.outbox) {}
        bench.session_count()
    };
    assert_eq!(sessions_after(8, 2), 1);
    assert_eq!(
        sessions_after(8, 2),
        1,
        "the idle timeout restarts at the generation change"
    );
    assert_eq!(sessions_after(8, 2), 0);
}
