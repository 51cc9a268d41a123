//! Tests of protocols without ports, and of fragments, which are distinguished only by their IP identification.

use std::time::Duration;

use types::DropReason;

use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::{
    CLIENT, CLIENT_MAC, LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN,
    WAN_VIRTUAL_MAC, frame_from_client, frame_from_other_client, frame_from_server,
};

const ESP: u8 = 50;

#[test]
fn esp_is_source_translated_for_one_host_at_a_time_on_both_nodes() {
    let mut first = TestBench::with_edited_plan(4, |_| {});
    let sent = first.assert_forwarded(LAN, frame_from_client(SERVER).ip_frame(ESP, b"outbound"));
    assert_eq!(
        sent,
        FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER)
            .ttl(63)
            .ip_frame(ESP, b"outbound")
    );
    let mut second = first.peer_after_takeover();
    for bench in [&mut first, &mut second] {
        let to_client = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
        assert_eq!(
            bench.assert_forwarded(WAN, frame_from_server().ip_frame(ESP, b"in")),
            to_client.ip_frame(ESP, b"in")
        );
        let original =
            icmp_error_body(&frame_from_client(SERVER).ttl(63).ip_frame(ESP, b"outbound"));
        assert_eq!(
            bench.assert_forwarded(WAN, frame_from_server().icmp(3, 4, &icmp_error_body(&sent))),
            to_client.icmp(3, 4, &original)
        );
        assert_eq!(
            bench.receive(WAN, frame_from_server().ip_frame(47, b"in")),
            Err(DropReason::UnsolicitedInbound)
        );
        let other = frame_from_other_client().ip_frame(ESP, b"outbound");
        assert_eq!(
            bench.receive(LAN, other.clone()),
            Err(DropReason::NatConflict)
        );
        assert_eq!(
            [599, 2].map(|it| bench.session_count_after_seconds(it)),
            [1, 0]
        );
        bench.assert_forwarded(LAN, other);
    }
}

/// Checks that NAT gives different IP identifications to fragments from two inside hosts (RFC 6864 §5.3.1).
#[test]
fn nat_gives_distinct_ip_ids_to_fragments_of_two_hosts_with_the_same_id() {
    let mut bench = TestBench::active();
    let ids = [frame_from_client(SERVER), frame_from_other_client()].map(|host| {
        let datagram = host.udp_datagram(40_000, 500, &[7; 24]);
        let first = bench.assert_forwarded(
            LAN,
            host.clone().fragment(0, true).ip_frame(17, &datagram[..16]),
        );
        let last =
            bench.assert_forwarded(LAN, host.fragment(16, false).ip_frame(17, &datagram[16..]));
        assert_eq!(first[18..20], last[18..20]);
        first[18..20].to_vec()
    });
    assert_ne!(ids[0], ids[1]);
}

#[test]
fn ten_thousand_fragmented_esp_packets_per_second_are_all_forwarded() {
    let mut bench = TestBench::active();
    for id in 0..10_000 {
        let host = FrameBuilder {
            id,
            ..frame_from_client(SERVER)
        };
        bench.assert_forwarded(LAN, host.clone().fragment(0, true).ip_frame(ESP, &[1; 16]));
        bench.assert_forwarded(LAN, host.fragment(16, false).ip_frame(ESP, &[2; 8]));
        bench.advance(Duration::from_micros(100));
    }
}
