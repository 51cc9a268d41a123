//! Property tests that compare parsing and rewriting with a reference model.
//!
//! A translated packet must equal, byte for byte, the packet that the model builds for the new endpoints.

#![expect(clippy::panic, reason = "a test fails loudly")]

use std::net::IpAddr;

use crate::naive::{
    PacketSpec, Transport, any_packet_and_nat_endpoints, any_packet_spec, ethernet_frame,
    icmp_error_frame,
};
use proptest::collection::vec;
use proptest::prelude::*;
use types::{DropReason, Endpoint};
use wire::packet::{IpPacket, Payload, parse};
use wire::{Frame, build, icmp, rewrite};

fn parse_ip(frame: &[u8]) -> IpPacket {
    match parse(frame) {
        Ok(Frame::Ip(packet)) => packet,
        other => panic!("{other:?} from {frame:02x?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn parsed_fields_match_the_reference_model(spec in any_packet_spec(), padding in 0_usize..20) {
        let mut frame = spec.frame();
        let end = frame.len();
        frame.resize(end + padding, 0xee);
        let packet = parse_ip(&frame);
        prop_assert_eq!(packet.flow_key(), Some(spec.key()));
        prop_assert_eq!((packet.src, packet.dst, packet.ttl), (spec.src.ip, spec.dst.ip, spec.ttl));
        prop_assert_eq!((packet.src_mac, packet.dst_mac), (crate::naive::SRC_MAC, crate::naive::DST_MAC));
        prop_assert_eq!((packet.layout.l3, packet.layout.l4_offset, packet.layout.ip_end), (14, spec.l4_offset(), end));
        prop_assert_eq!(packet.l4(&frame), &spec.l4_bytes()[..]);
        prop_assert_eq!(packet.fragment, None);
        prop_assert_eq!(packet.dont_fragment, spec.src.ip.is_ipv6());
        match (packet.payload, &spec.transport) {
            (
                Payload::Tcp { flags, seq, ack, payload_len, .. },
                Transport::Tcp { flags: f, seq: s, ack: a, .. },
            ) => {
                prop_assert_eq!((flags.0, seq, ack), (*f, *s, *a));
                prop_assert_eq!(usize::from(payload_len), spec.data.len());
            }
            (Payload::Udp { payload_len, .. }, Transport::Udp { .. }) => {
                prop_assert_eq!(usize::from(payload_len), spec.data.len());
            }
            (Payload::Echo { request, .. }, transport) => {
                prop_assert_eq!(request, matches!(transport, Transport::EchoRequest));
            }
            (payload, transport) => prop_assert!(false, "{payload:?} for {transport:?}"),
        }
    }

    #[test]
    fn a_frame_cut_short_anywhere_is_malformed(spec in any_packet_spec(), cut in any::<prop::sample::Index>()) {
        let frame = spec.frame();
        let cut = cut.index(frame.len());
        prop_assert_eq!(parse(&frame[..cut]), Err(DropReason::Malformed));
    }

    #[test]
    fn translation_matches_the_reference_model_and_is_reversible((spec, src, dst) in any_packet_and_nat_endpoints()) {
        let original = spec.frame();
        let mut frame = original.clone();
        rewrite::translate(&mut frame, &parse_ip(&original), src, dst).unwrap();
        let expected = spec.with_endpoints(src, dst);
        prop_assert_eq!(&frame, &expected.frame());
        let translated = parse_ip(&frame);
        prop_assert_eq!(translated.flow_key(), Some(expected.key()));
        rewrite::translate(&mut frame, &translated, spec.src, spec.dst).unwrap();
        prop_assert_eq!(&frame, &original);
    }

    /// Applies the pipeline's whole sequence of rewrites after parsing only once.
    #[test]
    fn rewrites_can_be_chained_without_reparsing((spec, src, dst) in any_packet_and_nat_endpoints()) {
        let mut frame = spec.frame();
        let packet = parse_ip(&frame);
        let half_way = Endpoint::new(dst.ip, src.port);
        rewrite::translate(&mut frame, &packet, half_way, src).unwrap();
        let counted = rewrite::decrement_ttl(&mut frame, &packet);
        rewrite::translate(&mut frame, &packet, src, dst).unwrap();
        rewrite::set_macs(&mut frame, crate::naive::DST_MAC, crate::naive::SRC_MAC);
        let ttl = if spec.ttl > 1 { spec.ttl - 1 } else { spec.ttl };
        let reached = if spec.ttl > 1 { Ok(()) } else { Err(DropReason::TtlExceeded) };
        prop_assert_eq!(counted, reached);
        prop_assert_eq!(frame, PacketSpec { ttl, ..spec }.with_endpoints(src, dst).frame());
    }

    /// Compares translated ICMP errors with the reference model, including quotations that end inside the TCP header.
    #[test]
    fn translated_icmp_error_matches_the_reference_model(
        (spec, src, dst) in any_packet_and_nat_endpoints(),
        quoted in any::<prop::sample::Index>(),
    ) {
        let shortest = spec.l4_offset() - 14 + 8;
        let (before, after) = (spec.packet(), spec.with_endpoints(src, dst).packet());
        let mut length = shortest + quoted.index(before.len() - shortest + 1);
        if matches!(spec.transport, Transport::Tcp { .. }) && length == shortest + 9 {
            // A partly quoted checksum can be neither updated nor verified.
            length += 1;
        }
        // Any router on the path may send the error; here the destination does.
        let (reporter, reporter_after) = (spec.dst.ip, dst.ip);
        let original = icmp_error_frame(reporter, spec.src.ip, &before[..length]);
        let mut frame = original.clone();
        let packet = parse_ip(&original);
        let Payload::IcmpError(error) = packet.payload else {
            panic!("{:?}", packet.payload);
        };
        prop_assert_eq!(error.kind, icmp::ReceivedErrorKind::TimeExceeded { code: 0 });
        prop_assert_eq!(error.quoted.key, spec.key());
        let outer = (reporter_after, src.ip);
        rewrite::translate_icmp_error(&mut frame, &packet, outer, (src, dst)).unwrap();
        prop_assert_eq!(&frame, &icmp_error_frame(reporter_after, src.ip, &after[..length]));
        let outer = (reporter, spec.src.ip);
        let packet = parse_ip(&frame);
        rewrite::translate_icmp_error(&mut frame, &packet, outer, (spec.src, spec.dst)).unwrap();
        prop_assert_eq!(&frame, &original);
    }

    #[test]
    fn offloaded_l4_checksum_is_completed_correctly(mut spec in any_packet_spec(), garbage: u16) {
        if let Transport::Udp { checksum } = &mut spec.transport {
            *checksum = true;
        }
        let expected = spec.frame();
        let at = spec.l4_offset() + match spec.transport {
            Transport::Tcp { .. } => 16,
            Transport::Udp { .. } => 6,
            Transport::EchoRequest | Transport::EchoReply => 2,
        };
        let mut frame = expected.clone();
        frame[at..at + 2].copy_from_slice(&garbage.to_be_bytes());
        let packet = parse_ip(&frame);
        rewrite::complete_l4_checksum(&mut frame, &packet).unwrap();
        prop_assert_eq!(frame, expected);
    }

    /// Compares MSS clamping with the reference model, with the option at both even and odd offsets.
    #[test]
    fn mss_clamping_matches_the_reference_model(
        mut spec in any_packet_spec(), padding in 0_usize..20, announced: u16, limit: u16, flags: u8,
    ) {
        let options = |mss: u16| {
            let mut options = vec![1; padding];
            options.extend([2, 4, mss.to_be_bytes()[0], mss.to_be_bytes()[1]]);
            options.resize(options.len().next_multiple_of(4), 0);
            options
        };
        let mut with = |mss| {
            let options = options(mss);
            spec.transport = Transport::Tcp { seq: 1, ack: 0, flags, options };
            spec.frame()
        };
        let (mut frame, expected) = (with(announced), with(announced.min(limit)));
        let packet = parse_ip(&frame);
        let clamped = rewrite::clamp_mss(&mut frame, &packet, limit);
        if flags & 2 == 0 {
            prop_assert!(!clamped);
            prop_assert_eq!(frame, with(announced));
        } else {
            prop_assert_eq!(clamped, announced > limit);
            prop_assert_eq!(frame, expected);
        }
    }

    #[test]
    fn echo_reply_matches_the_reference_model(mut spec in any_packet_spec()) {
        spec.transport = Transport::EchoRequest;
        let mut frame = spec.frame();
        let packet = parse_ip(&frame);
        let answered = build::echo_reply_in_place(&mut frame, &packet);
        if spec.dst.ip.is_multicast() {
            prop_assert_eq!(answered, Err(rewrite::RewriteError::UnsupportedPayload));
            return Ok(());
        }
        // The reply carries the identifier where a flow key has its destination port.
        let (src, dst) = (spec.dst, spec.src);
        let reply = PacketSpec { src, dst, ttl: 64, transport: Transport::EchoReply, ..spec };
        let mut expected = reply.frame();
        expected[..6].copy_from_slice(&crate::naive::SRC_MAC.0);
        expected[6..12].copy_from_slice(&crate::naive::DST_MAC.0);
        prop_assert_eq!(answered, Ok(()));
        prop_assert_eq!(frame, expected);
    }

    /// Parsing arbitrary bytes never panics, nor does a rewrite of a frame that does not match its parsed packet.
    #[test]
    fn corrupt_or_mismatched_frames_never_cause_a_panic(
        (spec, src, dst) in any_packet_and_nat_endpoints(),
        quote in any::<bool>(),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        foreign in vec(any::<u8>(), 0..128),
    ) {
        let mut frame = if quote {
            icmp_error_frame(spec.dst.ip, spec.src.ip, &spec.packet())
        } else {
            spec.frame()
        };
        for (at, value) in damage {
            let at = at.index(frame.len());
            frame[at] = value;
        }
        let _verdict = parse(&foreign);
        if let Ok(Frame::Ip(packet)) = parse(&frame) {
            run_all_rewrites(&packet, &mut foreign.clone(), src, dst);
            run_all_rewrites(&packet, &mut frame, src, dst);
        }
    }
}

/// Runs every rewrite and reply builder on the packet, and ignores the results.
fn run_all_rewrites(packet: &IpPacket, frame: &mut [u8], src: Endpoint, dst: Endpoint) {
    let mut out = Vec::new();
    let source = packet.dst;
    let mtu = 1_000;
    let _built = build::icmp_error(
        &mut out,
        frame,
        packet,
        icmp::ErrorCause::TtlExceeded,
        source,
    );
    let _reset = build::tcp_reset(&mut out, packet);
    let _count = build::fragment_ipv4(&mut out, frame, packet, mtu, |_| ());
    let _done = rewrite::translate(frame, packet, src, dst);
    let _done = rewrite::translate_icmp_error(frame, packet, (src.ip, dst.ip), (src, dst));
    let _done = rewrite::decrement_ttl(frame, packet);
    let _done = rewrite::clamp_mss(frame, packet, 1_000);
    let _done = rewrite::complete_l4_checksum(frame, packet);
    let _done = build::echo_reply_in_place(frame, packet);
}

/// Checks that an all-zero IPv4 echo reply gets the checksum 0xffff. It is the only message with this edge case,
/// because every other one has a non-zero field.
#[test]
fn all_zero_echo_reply_keeps_checksum_0xffff() {
    let (client, server) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
    let frame_of = |kind: u8, id: u16, src, dst| {
        let [high, low] = id.to_be_bytes();
        let mut message = [kind, 0, 0, 0, high, low, 0, 0, 0, 0];
        let sum = crate::naive::checksum(&message).to_be_bytes();
        message[2..4].copy_from_slice(&sum);
        ethernet_frame(&crate::naive::ip_packet(src, dst, 1, 64, 0, &message))
    };
    let zeros = frame_of(0, 0, server, client);
    assert_eq!(zeros[36..38], [0xff, 0xff]);
    let to = |id| (Endpoint::new(server, 0), Endpoint::new(client, id));
    for id in [1, 0x1234, 0xffff] {
        let mut frame = zeros.clone();
        let packet = parse_ip(&frame);
        rewrite::translate(&mut frame, &packet, to(id).0, to(id).1).unwrap();
        assert_eq!(frame, frame_of(0, id, server, client));
        rewrite::translate(&mut frame, &packet, to(0).0, to(0).1).unwrap();
        assert_eq!(frame, zeros);
    }
    let mut frame = frame_of(8, 0, client, server);
    let packet = parse_ip(&frame);
    build::echo_reply_in_place(&mut frame, &packet).unwrap();
    assert_eq!(frame[14..], zeros[14..]);
}

#[test]
fn every_tcp_and_udp_checksum_value_survives_translation_there_and_back() {
    // One data word takes every value, so the checksum does too, 0x0000 and 0xffff included.
    let end = |a, b, port| Endpoint::new(IpAddr::from([192, 0, a, b]), port);
    for transport in [
        Transport::Udp { checksum: true },
        Transport::Tcp {
            seq: 0,
            ack: 0,
            flags: 0x10,
            options: vec![],
        },
    ] {
        for word in 0..=u16::MAX {
            let spec = PacketSpec {
                src: end(2, 1, 1_000),
                dst: end(2, 2, 53),
                ttl: 64,
                transport: transport.clone(),
                option_or_extension_count: 0,
                data: word.to_be_bytes().to_vec(),
            };
            let (src, dst) = (end(0, 0, 0), end(255, 255, 65_535));
            let original = ethernet_frame(&spec.packet());
            let mut frame = original.clone();
            let packet = parse_ip(&frame);
            rewrite::translate(&mut frame, &packet, src, dst).unwrap();
            assert_eq!(frame, spec.with_endpoints(src, dst).frame());
            rewrite::translate(&mut frame, &packet, spec.src, spec.dst).unwrap();
            assert_eq!(frame, original);
        }
    }
}
