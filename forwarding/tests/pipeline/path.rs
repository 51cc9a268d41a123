//! Tests of normal forwarding, and of drops due to TTL, MTU, routes and policy.

use forwarding::Outcome;
use forwarding::io::port::{Offload, VnetHeader};
use types::{DropReason, MacAddr};

use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_HOST_V6, DMZ_MAC, LAN,
    LAN_DEVICE_MAC, LAN_GATEWAY_IP, LAN_GATEWAY_IPV6, LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6, SERVER,
    TestBench, frame_from_client,
};

fn from_client_v6() -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6)
}

/// A builder for the gateway's ICMP errors to the client, with the Internetwork Control precedence of RFC 1812
/// §4.3.2.5.
fn gateway_icmp_error_builder(src: &str, dst: &str, mac: MacAddr) -> FrameBuilder {
    let mut build = FrameBuilder::new(mac, CLIENT_MAC, src, dst);
    build.tos = 0xc0;
    build.id = 0;
    build.dont_fragment = true;
    build
}

/// The ICMP message in `frame`, starting at the ICMP header.
fn icmp_message(frame: &[u8]) -> &[u8] {
    match frame[12] {
        0x08 => &frame[34..],
        _ => &frame[54..],
    }
}

/// Asserts that `sent` is an ICMP error from `src` to the client about `original`, with the type `kind`, the `code`,
/// and `word` as the rest of its header.
fn assert_icmp_error(sent: &[u8], src: &str, kind: u8, code: u8, word: [u8; 4], original: &[u8]) {
    let dst = if src.contains(':') { CLIENT_V6 } else { CLIENT };
    let mac = if src.contains(':') {
        LAN_VIRTUAL_MAC_V6
    } else {
        LAN_VIRTUAL_MAC
    };
    let mut body = icmp_error_body(original);
    body[..4].copy_from_slice(&word);
    let limit = if src.contains(':') {
        1280 - 44
    } else {
        576 - 24
    };
    body.truncate(limit);
    let expected = gateway_icmp_error_builder(src, dst, mac).icmp(kind, code, &body);
    assert_eq!(sent[..12], expected[..12], "addressed to the client");
    assert_eq!(icmp_message(sent), icmp_message(&expected));
    let addresses = if src.contains(':') { 22..54 } else { 26..34 };
    assert_eq!(sent[addresses.clone()], expected[addresses]);
}

#[test]
fn ipv6_is_forwarded_with_the_hop_limit_decremented() {
    let mut bench = TestBench::active();
    let frame = from_client_v6().udp(40_000, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, CLIENT_V6, DMZ_HOST_V6).ttl(63);
    assert_eq!(
        bench.take_single_sent_frame(),
        (DMZ, expected.udp(40_000, 53, b"question"))
    );

    let answer = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST_V6, CLIENT_V6);
    let answer = answer.udp(53, 40_000, b"answer");
    assert_eq!(bench.receive(DMZ, answer), Ok(Outcome::Sent));
    let expected =
        FrameBuilder::new(LAN_VIRTUAL_MAC_V6, CLIENT_MAC, DMZ_HOST_V6, CLIENT_V6).ttl(63);
    assert_eq!(
        bench.take_single_sent_frame(),
        (LAN, expected.udp(53, 40_000, b"answer"))
    );
}

#[test]
fn ethernet_padding_is_not_forwarded() {
    let mut bench = TestBench::active();
    let mut frame = frame_from_client(DMZ_HOST).udp(1, 2, b"");
    frame.resize(60, 0xee);
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    assert_eq!(bench.take_single_sent_frame().1.len(), 42);
}

#[test]
fn partial_checksum_from_checksum_offload_is_completed() {
    let mut bench = TestBench::active();
    let complete = frame_from_client(DMZ_HOST).udp(40_000, 53, b"question");
    let mut partial = complete.clone();
    partial[40..42].copy_from_slice(&[0x12, 0x34]);
    let result = bench.receive_on_shard(0, LAN, partial, Offload::ChecksumMissing);
    assert_eq!(result, Ok(Outcome::Sent));
    let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, CLIENT, DMZ_HOST).ttl(63);
    assert_eq!(
        bench.take_single_sent_frame().1,
        expected.udp(40_000, 53, b"question")
    );
}

#[test]
fn expired_ttl_returns_icmp_time_exceeded() {
    for ttl in [0, 1] {
        let mut bench = TestBench::active();
        let frame = frame_from_client(DMZ_HOST)
            .ttl(ttl)
            .udp(40_000, 53, b"question");
        assert_eq!(
            bench.receive(LAN, frame.clone()),
            Err(DropReason::TtlExceeded)
        );
        let (port, sent) = bench.take_single_sent_frame();
        assert_eq!(port, LAN);
        assert_icmp_error(&sent, LAN_GATEWAY_IP, 11, 0, [0; 4], &frame);
    }
}

#[test]
fn expired_hop_limit_returns_icmpv6_time_exceeded() {
    let mut bench = TestBench::active();
    let frame = from_client_v6().ttl(1).udp(40_000, 53, b"question");
    assert_eq!(
        bench.receive(LAN, frame.clone()),
        Err(DropReason::TtlExceeded)
    );
    assert_icmp_error(
        &bench.take_single_sent_frame().1,
        LAN_GATEWAY_IPV6,
        3,
        0,
        [0; 4],
        &frame,
    );
}

/// Checks that the ICMP error for an oversized packet carries the MTU of the next link (RFC 1191 §4).
#[test]
fn oversized_packet_with_df_returns_fragmentation_needed_with_the_mtu() {
    let mut bench = TestBench::active();
    let fits = frame_from_client(DMZ_HOST)
        .dont_fragment()
        .udp(1, 2, &[7; 1000 - 28]);
    assert_eq!(bench.receive(LAN, fits), Ok(Outcome::Sent));
    bench.take_sent_frames();

    let frame = frame_from_client(DMZ_HOST)
        .dont_fragment()
        .udp(1, 2, &[7; 1000 - 27]);
    assert_eq!(bench.receive(LAN, frame.clone()), Err(DropReason::TooBig));
    assert_icmp_error(
        &bench.take_single_sent_frame().1,
        LAN_GATEWAY_IP,
        3,
        4,
        [0, 0, 0x03, 0xe8],
        &frame,
    );
}

/// RFC 8200 §5: routers do not fragment IPv6.
#[test]
fn oversized_ipv6_packet_returns_packet_too_big() {
    let mut bench = TestBench::active();
    let frame = from_client_v6().udp(1, 2, &[7; 1400]);
    assert_eq!(bench.receive(LAN, frame.clone()), Err(DropReason::TooBig));
    assert_icmp_error(
        &bench.take_single_sent_frame().1,
        LAN_GATEWAY_IPV6,
        2,
        0,
        [0, 0, 0x03, 0xe8],
        &frame,
    );
}

#[test]
fn oversized_packet_without_df_is_fragmented() {
    let mut bench = TestBench::active();
    let data: Vec<u8> = (0..1400).map(|n: u16| n.to_be_bytes()[1]).collect();
    let frame = frame_from_client(DMZ_HOST).udp(1, 2, &data);
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));

    let sent = bench.take_sent_frames();
    let build = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, CLIENT, DMZ_HOST).ttl(63);
    let datagram = build.udp_datagram(1, 2, &data);
    let first = build
        .clone()
        .fragment(0, true)
        .ip_frame(17, &datagram[..976]);
    let second = build.fragment(976, false).ip_frame(17, &datagram[976..]);
    assert_eq!(sent, [(DMZ, first), (DMZ, second)]);
}

#[test]
fn destinations_without_a_route_are_unreachable() {
    let mut bench = TestBench::active();
    let frame = frame_from_client("198.18.0.9").udp(1, 2, b"x");
    assert_eq!(bench.receive(LAN, frame.clone()), Err(DropReason::NoRoute));
    assert_icmp_error(
        &bench.take_single_sent_frame().1,
        LAN_GATEWAY_IP,
        3,
        0,
        [0; 4],
        &frame,
    );
}

#[test]
fn policy_drops_send_no_icmp_error() {
    let mut bench = TestBench::active();
    for (dst, reason) in [
        ("198.18.200.9", DropReason::NoRoute),
        ("198.19.0.9", DropReason::NoService),
        ("198.51.100.66", DropReason::AccessDenied),
    ] {
        let frame = frame_from_client(dst).udp(1, 2, b"x");
        assert_eq!(bench.receive(LAN, frame), Err(reason), "{dst}");
    }
    assert_eq!(
        bench.take_sent_frames().len(),
        1,
        "only the missing route causes an ICMP error"
    );
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn frames_for_other_mac_addresses_are_dropped() {
    let mut bench = TestBench::active();
    let mut build = frame_from_client(SERVER);
    build.dst_mac = MacAddr([2, 9, 9, 9, 9, 9]);
    assert_eq!(
        bench.receive(LAN, build.udp(1, 2, b"x")),
        Err(DropReason::NotForUs)
    );
    build.dst_mac = MacAddr::BROADCAST;
    assert_eq!(
        bench.receive(LAN, build.udp(1, 2, b"x")),
        Err(DropReason::Multicast)
    );
    // The active node accepts the device's own MAC address as well as the virtual one.
    build.dst_mac = LAN_DEVICE_MAC;
    assert_eq!(bench.receive(LAN, build.udp(1, 2, b"x")), Ok(Outcome::Sent));
}

#[test]
fn martian_and_multicast_addresses_are_dropped() {
    let mut bench = TestBench::active();
    for (src, dst, reason) in [
        ("127.0.0.1", DMZ_HOST, DropReason::MartianSource),
        ("224.0.0.1", DMZ_HOST, DropReason::MartianSource),
        (LAN_GATEWAY_IP, DMZ_HOST, DropReason::MartianSource),
        // Fails the reverse path check: the route to this source uses another interface.
        ("198.51.100.77", SERVER, DropReason::MartianSource),
        (CLIENT, "127.0.0.1", DropReason::MartianDestination),
        (CLIENT, "169.254.0.1", DropReason::MartianDestination),
        (CLIENT, "239.1.1.1", DropReason::Multicast),
        (CLIENT, "198.51.100.255", DropReason::Multicast),
    ] {
        let frame = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, src, dst).udp(1, 2, b"x");
        assert_eq!(bench.receive(LAN, frame), Err(reason), "{src} -> {dst}");
    }
    assert!(bench.take_sent_frames().is_empty());
}

#[test]
fn transit_vrrp_and_unsolicited_echo_replies_are_dropped() {
    let mut bench = TestBench::active();
    let frame = frame_from_client(DMZ_HOST).ip_frame(112, &[0; 16]);
    assert_eq!(
        bench.receive(LAN, frame),
        Err(DropReason::UnsupportedProtocol)
    );
    let reply = frame_from_client(DMZ_HOST).echo(false, 5, b"x");
    assert_eq!(bench.receive(LAN, reply), Err(DropReason::UnsolicitedIcmp));
}

/// RFC 1812 §4.3.2.8: ICMP errors are rate limited, and the suppressed ones are counted.
#[test]
fn icmp_errors_are_rate_limited() {
    let mut bench = TestBench::active();
    for _ in 0..250 {
        let frame = frame_from_client(DMZ_HOST).ttl(1).udp(1, 2, b"x");
        assert_eq!(bench.receive(LAN, frame), Err(DropReason::TtlExceeded));
    }
    assert_eq!(bench.take_sent_frames().len(), 100);
    assert_eq!(bench.drop_count(DropReason::IcmpRateLimited), 150);
    assert_eq!(bench.drop_count(DropReason::TtlExceeded), 250);
}

/// The offload information that the kernel attaches to a TCP GSO frame with segment size `size`.
fn gso_with_segment_size(size: u16) -> Offload {
    let [size, start, offset] = [size, 34, 16].map(u16::to_ne_bytes);
    VnetHeader::from_bytes([
        1, 1, 54, 0, size[0], size[1], start[0], start[1], offset[0], offset[1],
    ])
    .offload()
}

#[test]
fn gso_frame_is_forwarded_unsegmented_if_its_segments_fit_the_mtu() {
    let mut bench = TestBench::active();
    let client = frame_from_client(DMZ_HOST).dont_fragment();
    let syn = client.tcp((40_000, 443), 0x02, 1, 0, b"");
    assert_eq!(bench.receive(LAN, syn), Ok(Outcome::Sent));
    bench.take_sent_frames();
    let large = client.tcp((40_000, 443), 0x10, 2, 1, &[5; 4000]);

    let fits = gso_with_segment_size(960);
    let result = bench.receive_on_shard(0, LAN, large.clone(), fits);
    assert_eq!(result, Ok(Outcome::Sent));
    assert_eq!(bench.take_single_sent_frame().1.len(), large.len());
    assert_eq!(bench.outbox.sent_frame_offloads.last(), Some(&fits));

    let result = bench.receive_on_shard(0, LAN, large, gso_with_segment_size(961));
    assert_eq!(result, Err(DropReason::TooBig));
}
