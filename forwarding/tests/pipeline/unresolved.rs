//! Tests of packets that are queued until their next hop's MAC address is resolved.

use std::time::Duration;

use forwarding::{NeighborKey, Outcome};
use neighbor::Event;
use types::{DropReason, Giid};

use crate::support::frames::icmp_error_body;
use crate::support::{
    CLIENT, CLIENT_MAC, LAN, SERVER, SERVER_MAC, TestBench, WAN, frame_from_client, source_port,
};

fn server_neighbor_key() -> NeighborKey {
    NeighborKey {
        interface: Giid(2),
        ip: SERVER.parse().unwrap(),
    }
}

/// An active test node whose neighbour table lacks the server.
fn bench_without_server_mac() -> TestBench {
    let mut bench = TestBench::active();
    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC)]);
    bench.start_batch();
    bench
}

#[test]
fn packets_are_queued_until_neighbor_resolution_and_sent_in_order() {
    let mut bench = bench_without_server_mac();
    for mark in [b"1", b"2", b"3"] {
        let frame = frame_from_client(SERVER).udp(40_000, 53, mark);
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Waiting));
    }
    let needed = Event::Needed {
        interface: Giid(2),
        ip: SERVER.parse().unwrap(),
    };
    assert_eq!(
        bench.outbox.neighbor_events,
        [needed],
        "one resolution request for all packets"
    );
    assert!(bench.take_sent_frames().is_empty());

    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC), (2, SERVER, SERVER_MAC)]);
    bench.start_batch();
    let marks: Vec<_> = bench
        .take_sent_frames()
        .into_iter()
        .map(|(port, frame)| (port, frame[42]))
        .collect();
    assert_eq!(marks, [(WAN, b'1'), (WAN, b'2'), (WAN, b'3')]);
    assert_eq!(bench.session_count(), 1);
}

#[test]
fn failed_neighbor_resolution_returns_icmp_host_unreachable() {
    let mut bench = bench_without_server_mac();
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(LAN, frame.clone()), Ok(Outcome::Waiting));
    bench.shards[0].on_neighbor_resolution_failed(server_neighbor_key(), &mut bench.outbox);

    assert_eq!(bench.drop_count(DropReason::NeighborUnreachable), 1);
    let (port, sent) = bench.take_single_sent_frame();
    assert_eq!((port, sent[34], sent[35]), (LAN, 3, 1));
    assert_eq!(
        sent[42..],
        icmp_error_body(&frame)[4..],
        "quoted as it was sent"
    );
}

#[test]
fn queued_packets_time_out_if_neighbor_resolution_never_completes() {
    let mut bench = bench_without_server_mac();
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Waiting));
    bench.advance(Duration::from_secs(1));
    bench.shards[0].expire_sessions_and_frames(&mut bench.outbox);
    assert_eq!(
        bench.outbox.neighbor_events.len(),
        2,
        "resolution is requested again"
    );
    bench.advance(Duration::from_secs(10));
    bench.shards[0].expire_sessions_and_frames(&mut bench.outbox);
    assert_eq!(bench.drop_count(DropReason::NeighborUnreachable), 1);
}

#[test]
fn packets_beyond_the_neighbor_queue_limit_are_dropped_and_counted() {
    let mut bench = bench_without_server_mac();
    let mut dropped = 0;
    for _ in 0..100 {
        let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
        if bench.receive(LAN, frame) == Err(DropReason::NeighborPending) {
            dropped += 1;
        }
    }
    assert_eq!(dropped, 36);
    assert_eq!(bench.drop_count(DropReason::NeighborPending), 36);
}

#[test]
fn packets_queued_for_a_neighbor_are_dropped_after_becoming_standby() {
    let mut bench = bench_without_server_mac();
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Waiting));
    bench.become_standby();
    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC), (2, SERVER, SERVER_MAC)]);
    bench.start_batch();
    assert!(bench.take_sent_frames().is_empty());
    assert_eq!(bench.drop_count(DropReason::Standby), 1);
}

#[test]
fn resolved_neighbor_triggers_no_resolution_request() {
    let mut bench = TestBench::active();
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    assert!(bench.outbox.neighbor_events.is_empty());
    assert_ne!(source_port(&bench.take_single_sent_frame().1), 0);
}
