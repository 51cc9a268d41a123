//! Tests of which flows are offloaded to the fast path.

use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::{FlowEntry, NeighborKey, Outcome};
use types::{Epoch, FlowKey, Giid, NodeId, Protocol};

use crate::support::{
    CLIENT, EXTERNAL_IP, GATEWAY, LAN, LAN_VIRTUAL_MAC, SERVER, TestBench, WAN, from_client,
    from_server, plan, source_port,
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
fn send_two_requests(bench: &mut TestBench) -> u16 {
    for _ in 0..2 {
        let frame = from_client(SERVER).udp(40_000, 53, b"question");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    }
    let (_, sent) = bench.take_sent().remove(0);
    source_port(&sent)
}

#[test]
fn offloaded_flow_entry_matches_the_sessions_translation_and_next_hop() {
    let mut bench = TestBench::active();
    let external = send_two_requests(&mut bench);
    let forward = FlowEntry {
        waypoint: None,
        ingress: Giid(1),
        groups: xdp::FlowGroups::default(),
        mac: LAN_VIRTUAL_MAC,
        ingress_key: udp_flow_key((CLIENT, 40_000), (SERVER, 53)),
        egress_key: udp_flow_key((EXTERNAL_IP, external), (SERVER, 53)),
        neighbor: NeighborKey {
            interface: Giid(2),
            ip: SERVER.parse().unwrap(),
        },
    };
    assert_eq!(bench.take_offloaded(), [forward]);

    for _ in 0..2 {
        let answer = from_server().udp(53, external, b"answer");
        assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    }
    let [reverse] = bench.take_offloaded()[..] else {
        panic!("only the reverse flow is offloaded");
    };
    assert_eq!(reverse.ingress_key, forward.egress_key.reversed());
    assert_eq!(reverse.egress_key, forward.ingress_key.reversed());
    assert_eq!(bench.out.evicted_flows, []);
}

#[test]
fn slow_path_packets_keep_a_correct_flow_entry_and_restore_a_missing_one() {
    let mut bench = TestBench::active();
    for _ in 0..8 {
        send_two_requests(&mut bench);
    }
    assert_eq!(bench.out.evicted_flows, []);
    // This also removes the entry from the fake fast path.
    let installed = bench.take_offloaded();
    assert_eq!(installed.len(), 1);
    for _ in 0..32 {
        send_two_requests(&mut bench);
    }
    assert_eq!(bench.take_offloaded(), installed);
}

#[test]
fn flow_with_partial_checksums_is_offloaded_to_the_fast_path() {
    let mut bench = TestBench::active();
    for _ in 0..2 {
        let frame = from_client(SERVER).udp(40_000, 53, b"question");
        let sent = bench.receive_on_shard(0, LAN, frame, Offload::ChecksumMissing);
        assert_eq!(sent, Ok(Outcome::Sent));
    }
    assert_eq!(bench.take_offloaded().len(), 1);
}

#[test]
fn hairpinned_and_local_flows_are_never_offloaded() {
    let mut bench = TestBench::active();
    let external = send_two_requests(&mut bench);
    bench.take_offloaded();
    for _ in 0..4 {
        let frame = from_client(EXTERNAL_IP).udp(50_000, external, b"to another inside");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::HandedOver));
    }
    assert_eq!(bench.take_offloaded(), []);
    let frame = from_client(GATEWAY).udp(1, 2, b"for us");
    assert!(bench.receive(LAN, frame).is_err());
    assert_eq!(bench.take_offloaded(), []);
}

#[test]
fn fast_path_traffic_keeps_a_session_alive() {
    let mut bench = TestBench::active();
    send_two_requests(&mut bench);
    let step = |bench: &mut TestBench, seen| {
        bench.advance(Duration::from_secs(100));
        bench.out.fast_path_usage.last_packet_at = seen;
        while bench.shards[0].expire(&mut bench.out) {}
        bench.session_count()
    };
    let now = bench.now + Duration::from_secs(99);
    assert_eq!(step(&mut bench, Some(now)), 1);
    assert_eq!(bench.out.evicted_flows, []);
    assert_eq!(step(&mut bench, Some(now)), 0);
    assert_eq!(
        bench.out.evicted_flows,
        [udp_flow_key((CLIENT, 40_000), (SERVER, 53))]
    );
}

/// Invariant 4: the standby's fast path holds the flows before a takeover.
#[test]
fn standby_offloads_sessions_replicated_from_the_active_node() {
    let mut first = TestBench::active();
    let external = send_two_requests(&mut first);
    let answer = from_server().udp(53, external, b"answer");
    assert_eq!(first.receive(WAN, answer), Ok(Outcome::Sent));
    let changes = first.take_changes();

    let mut second = TestBench::with_plan(plan(NodeId(2), 1));
    second.shards[0].install(&changes, &mut second.out);
    let offloaded = second.take_offloaded();
    let arrives: Vec<_> = offloaded.iter().map(|flow| flow.ingress_key).collect();
    let forward = udp_flow_key((CLIENT, 40_000), (SERVER, 53));
    let reverse = udp_flow_key((SERVER, 53), (EXTERNAL_IP, external));
    assert_eq!(arrives, [forward, reverse]);
    assert_eq!(
        first.take_offloaded()[0],
        offloaded[0],
        "both nodes decide alike"
    );

    second.become_active(Epoch(0x202));
    let frame = from_client(SERVER).udp(40_000, 53, b"question");
    assert_eq!(second.receive(LAN, frame), Ok(Outcome::Sent));
    assert_eq!(second.take_offloaded(), [], "it is known");
}

/// A new fast path configuration generation invalidates all flows, and with them their last-packet timestamps.
#[test]
fn fast_path_generation_change_restarts_the_idle_timeout() {
    let mut bench = TestBench::active();
    send_two_requests(&mut bench);
    let mut sessions_after = |seconds, generation| {
        bench.generation = generation;
        bench.advance(Duration::from_secs(seconds));
        while bench.shards[0].expire(&mut bench.out) {}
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
