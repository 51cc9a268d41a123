//! Tests of session listings and traffic volumes.

use std::collections::HashSet;

use forwarding::Outcome;
use session::table::OffloadUsage;
use types::{SessionId, TrafficCounts};

use crate::support::{DMZ_HOST, LAN, SERVER, TestBench, frame_from_client};

fn send_udp_request(bench: &mut TestBench, port: u16) {
    let frame = frame_from_client(SERVER).udp(port, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
}

#[test]
fn long_session_listing_is_paginated_and_complete() {
    let mut bench = TestBench::active();
    // Avoid NAT, whose port range is too small for this many sessions.
    for port in 1..=600 {
        let frame = frame_from_client(DMZ_HOST).udp(port, 53, b"question");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    }
    let (mut ids, mut pieces, mut next) = (HashSet::new(), 0, Some(0));
    while let Some(from) = next {
        let (records, rest) = bench.shards[0].table_reader().list_chunk(from);
        assert!(records.len() <= 512);
        ids.extend(records.iter().map(|it| it.record.id));
        (pieces, next) = (pieces + 1, rest);
    }
    assert_eq!((ids.len(), pieces), (600, 2));
}

/// Checks that the traffic counters shown to operators cover both the fast path and the session processor.
#[test]
fn packets_are_counted_once_across_fast_and_slow_path() {
    let mut bench = TestBench::active();
    for _ in 0..2 {
        send_udp_request(&mut bench, 40_000);
    }
    let (records, rest) = bench.shards[0].table_reader().list_chunk(0);
    assert_eq!((records.len(), rest), (1, None));
    let ids = [records[0].record.id, SessionId(0)];
    let forward = |bench: &TestBench| {
        let volumes = bench.shards[0]
            .table_reader()
            .session_traffic(&ids, &bench.outbox);
        assert_eq!(volumes.len(), 1, "the second ID is unknown");
        assert_eq!(volumes[0].1.reverse, TrafficCounts::default());
        (volumes[0].1.forward.packets, volumes[0].1.forward.bytes)
    };
    let request = 28 + 8;
    assert_eq!(forward(&bench), (2, 2 * request));
    bench.outbox.fast_path_traffic = OffloadUsage {
        volume: TrafficCounts {
            packets: 10,
            bytes: 10 * request,
        },
        last_packet_at: Some(bench.now),
    };
    assert_eq!(forward(&bench), (12, 12 * request));

    // A correct entry keeps its counters.
    for _ in 0..2 {
        send_udp_request(&mut bench, 40_000);
    }
    assert_eq!(forward(&bench), (14, 14 * request));

    // An outdated entry is replaced, and its counters move to the session.
    bench.outbox.offloaded_flows[0].ingress_destination_mac = types::MacAddr::ZERO;
    for _ in 0..4 {
        send_udp_request(&mut bench, 40_000);
    }
    assert_eq!(bench.outbox.fast_path_traffic, OffloadUsage::default());
    assert_eq!(forward(&bench), (18, 18 * request));
}
