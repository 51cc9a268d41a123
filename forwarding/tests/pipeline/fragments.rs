//! Tests that fragments are matched by their first fragment and translated consistently, in any order of arrival.

use std::time::Duration;

use forwarding::Outcome;
use types::DropReason;

use crate::first_packets::process_queued_packets;
use crate::support::frames::FrameBuilder;
use crate::support::{
    LAN, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client,
    source_port,
};

/// Three fragments of one datagram from the client to the server.
fn client_fragments() -> [Vec<u8>; 3] {
    let build = frame_from_client(SERVER);
    let datagram = build.udp_datagram(40_000, 53, &[9; 100]);
    [
        build
            .clone()
            .fragment(0, true)
            .ip_frame(17, &datagram[..40]),
        build
            .clone()
            .fragment(40, true)
            .ip_frame(17, &datagram[40..80]),
        build.fragment(80, false).ip_frame(17, &datagram[80..]),
    ]
}

/// The three fragments of the client's datagram as expected after source NAT to port `external`.
fn translated_fragments(external: u16) -> [Vec<u8>; 3] {
    // The client's identification plus its offset.
    let build = FrameBuilder {
        id: 0x5023,
        ..FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63)
    };
    let datagram = build.udp_datagram(external, 53, &[9; 100]);
    [
        build
            .clone()
            .fragment(0, true)
            .ip_frame(17, &datagram[..40]),
        build
            .clone()
            .fragment(40, true)
            .ip_frame(17, &datagram[40..80]),
        build.fragment(80, false).ip_frame(17, &datagram[80..]),
    ]
}

#[test]
fn later_fragments_are_translated_like_the_first() {
    let mut bench = TestBench::active();
    for fragment in client_fragments() {
        assert_eq!(bench.receive(LAN, fragment), Ok(Outcome::Sent));
    }
    let sent = bench.take_sent_frames();
    let external = source_port(&sent[0].1);
    assert_eq!(
        sent,
        translated_fragments(external).map(|frame| (WAN, frame))
    );
}

#[test]
fn later_fragments_are_held_until_the_first_fragment_arrives() {
    let mut bench = TestBench::active();
    let [first, second, third] = client_fragments();
    assert_eq!(bench.receive(LAN, third), Ok(Outcome::Waiting));
    assert_eq!(bench.receive(LAN, second), Ok(Outcome::Waiting));
    assert!(bench.take_sent_frames().is_empty());
    assert_eq!(bench.receive(LAN, first), Ok(Outcome::Sent));

    let sent = bench.take_sent_frames();
    let [first, second, third] = translated_fragments(source_port(&sent[0].1));
    assert_eq!(sent, [(WAN, first), (WAN, third), (WAN, second)]);
}

#[test]
fn fragments_without_a_first_fragment_are_counted_as_drops() {
    let mut bench = TestBench::active();
    let [_, second, third] = client_fragments();
    for fragment in [second, third] {
        assert_eq!(bench.receive(LAN, fragment), Ok(Outcome::Waiting));
    }
    bench.advance(Duration::from_mins(1));
    bench.shards[0].expire_sessions_and_frames(&mut bench.outbox);
    assert_eq!(bench.drop_count(DropReason::FragmentWithoutFirst), 2);
    assert!(bench.outbox.sent_frames.is_empty());
}

#[test]
fn later_fragments_are_dropped_if_policy_denies_the_first() {
    let mut bench = TestBench::active();
    let build = frame_from_client("198.51.100.66");
    let datagram = build.udp_datagram(1, 2, &[0; 64]);
    let first = build
        .clone()
        .fragment(0, true)
        .ip_frame(17, &datagram[..40]);
    let last = build.fragment(40, false).ip_frame(17, &datagram[40..]);
    assert_eq!(bench.receive(LAN, first), Err(DropReason::AccessDenied));
    assert_eq!(
        bench.receive(LAN, last),
        Err(DropReason::FragmentWithoutFirst)
    );
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn later_fragments_queue_behind_a_queued_first_fragment() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    for fragment in client_fragments() {
        assert_eq!(bench.receive(LAN, fragment), Ok(Outcome::Waiting));
    }
    assert_eq!(process_queued_packets(&mut bench), [Ok(Outcome::Sent); 3]);
    let sent = bench.take_sent_frames();
    let external = source_port(&sent[0].1);
    assert_eq!(
        sent,
        translated_fragments(external).map(|frame| (WAN, frame))
    );
}

#[test]
fn a_queued_later_fragment_opens_no_session() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    for fragment in client_fragments() {
        assert_eq!(bench.receive(LAN, fragment), Ok(Outcome::Waiting));
    }
    bench.shards[0].pop_first_packet().unwrap();
    assert_eq!(
        process_queued_packets(&mut bench),
        [Err(DropReason::FragmentWithoutFirst); 2]
    );
    assert_eq!(bench.session_count(), 0);
}
