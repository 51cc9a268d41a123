//! Fuzzes frame parsing and rewriting: offsets stay in bounds, and a rewrite yields the new flow key,
//! preserves checksum validity and is reversible.

use super::shared::{fix_ipv4_checksum, take_endpoint, transport_checksum};
use types::{FlowKey, MacAddr, Protocol};
use wire::packet::{IpPacket, Payload, parse};
use wire::presence::{HttpProbe, PROBE_SOURCE_PORTS};
use wire::{Frame, build, icmp, probe, rewrite};

/// Fuzzes frame parsing and rewriting with one input.
pub fn run(data: &[u8]) {
    check_vlan_round_trip(data);
    if let Some((macs, rest)) = data.split_at_checked(12) {
        check_vlan_round_trip(&[macs, &[0x81, 0], rest].concat());
    }
    let mut data = data;
    let tail = data
        .split_off(data.len().saturating_sub(36)..)
        .unwrap_or_default();
    let mut frame = data.to_vec();
    let _verdict = parse(&frame);
    check_ospf_liveness_and_link_hellos(&frame);
    fix_ipv4_checksum(&mut frame);
    let Ok(Frame::Ip(packet)) = parse(&frame) else {
        return;
    };
    let layout = packet.layout;
    assert!(
        layout.l3 < layout.l4_offset
            && layout.l4_offset <= layout.ip_end
            && layout.ip_end <= frame.len()
    );
    check_error_and_fragment_frames_parse(&frame, &packet);
    check_http_probe(&frame, &packet);
    assert!(!wire::membership::is_query(&frame, &packet) || packet.ttl == 1);
    check_nat_round_trip(frame, packet, tail);
}

/// Translates the packet to the endpoints in `tail` and back, and checks its flow key and checksums after each rewrite.
fn check_nat_round_trip(mut frame: Vec<u8>, packet: IpPacket, mut tail: &[u8]) {
    let Some(src) = take_endpoint(&mut tail, packet.src) else {
        return;
    };
    let Some(dst) = take_endpoint(&mut tail, packet.dst) else {
        return;
    };
    let Some(old) = packet.flow_key() else {
        let _refused = rewrite::translate(&mut frame, &packet, src, dst);
        return;
    };
    if packet.fragment.is_none() {
        rewrite::complete_l4_checksum(&mut frame, &packet).unwrap();
        assert_valid_checksum(&frame);
    }
    let original = frame.clone();
    rewrite::translate(&mut frame, &packet, src, dst).unwrap();
    let Ok(Frame::Ip(translated)) = parse(&frame) else {
        panic!("the translated frame is refused");
    };
    assert_eq!(
        translated.flow_key(),
        Some(expected_translated_flow_key(
            &packet,
            FlowKey { src, dst, ..old }
        ))
    );
    if packet.fragment.is_none() {
        assert_valid_checksum(&frame);
        rewrite::translate(&mut frame, &translated, old.src, old.dst).unwrap();
        // A checksum from the input may change between 0x0000 and 0xffff.
        assert!(frame == original || packet.protocol == Protocol(33));
    }
    if rewrite::decrement_ttl(&mut frame, &packet).is_ok() {
        assert!(parse(&frame).is_ok());
    }
    let _clamped = rewrite::clamp_mss(&mut frame, &packet, 1_000);
    if packet.fragment.is_none() {
        assert_valid_checksum(&frame);
    }
    if build::echo_reply_in_place(&mut frame, &packet).is_ok() {
        assert_valid_checksum(&frame);
    }
}

/// The expected flow key after translation: no ports for portless protocols, and only the identifier for an ICMP echo.
fn expected_translated_flow_key(packet: &IpPacket, mut key: FlowKey) -> FlowKey {
    if key.protocol.is_portless() {
        (key.src.port, key.dst.port) = (0, 0);
    }
    if let Payload::Echo { request, .. } = packet.payload {
        if request {
            key.dst.port = 0;
        } else {
            key.src.port = 0;
        }
    }
    key
}

/// Checks that the ICMP error, TCP reset and fragments built from `packet` can be parsed.
fn check_error_and_fragment_frames_parse(frame: &[u8], packet: &IpPacket) {
    let mut out = Vec::new();
    if build::icmp_error(
        &mut out,
        frame,
        packet,
        icmp::ErrorCause::TtlExceeded,
        packet.dst,
    )
    .is_ok()
    {
        assert!(parse(&out).is_ok());
        assert!(out.len() <= 1294);
    }
    if build::tcp_reset(&mut out, packet) {
        assert_valid_checksum(&out);
    }
    let mut total = 0;
    let each = |piece: &[u8]| match parse(piece) {
        Ok(Frame::Ip(part)) => total += part.l4(piece).len(),
        // A transport header is split if it does not fit into the first fragment.
        other => assert!(
            packet.layout.l4_offset - packet.layout.l3 + 64 > 100,
            "{other:?}"
        ),
    };
    if build::fragment_ipv4(&mut out, frame, packet, 100, each).is_ok_and(|count| count == 1) {
        assert_eq!(total, packet.l4(frame).len());
    }
}

/// Asserts that the transport checksum of an unfragmented packet is valid, by recomputing it.
fn assert_valid_checksum(frame: &[u8]) {
    let Ok(Frame::Ip(packet)) = parse(frame) else {
        panic!("the frame is refused");
    };
    let message = packet.l4(frame);
    let message = match packet.payload {
        Payload::Other => return,
        Payload::Udp { .. } if message[6..8] == [0, 0] => return,
        Payload::Udp { payload_len, .. } => &message[..8 + usize::from(payload_len)],
        _ => message,
    };
    let Protocol(protocol) = packet.protocol;
    assert_eq!(
        transport_checksum(packet.src, packet.dst, protocol, message),
        0
    );
}

/// Feeds a TCP segment to the HTTP probe as the server's first data after the handshake, and checks that any reply
/// parses.
fn check_http_probe(frame: &[u8], packet: &IpPacket) {
    let Payload::Tcp { src_port, seq, .. } = packet.payload else {
        return;
    };
    let l4 = packet.layout.l4_offset;
    let mut answer = frame.to_vec();
    answer[l4 + 2..l4 + 4].copy_from_slice(&PROBE_SOURCE_PORTS.start().to_be_bytes());
    let mut accepted = answer.clone();
    accepted[l4 + 4..l4 + 8].copy_from_slice(&seq.wrapping_sub(1).to_be_bytes());
    accepted[l4 + 8..l4 + 12].copy_from_slice(&1_u32.to_be_bytes());
    accepted[l4 + 13] = 0x12;
    let mut page = HttpProbe::new(packet.dst, (packet.src, src_port).into(), "/");
    let mut reply = Vec::new();
    page.expect_syn_ack_of_probe(0);
    for frame in [accepted, answer] {
        page.receive(&frame, &mut reply);
        assert!(reply.is_empty() || parse(&reply).is_ok());
    }
}

/// Checks that removing a VLAN tag and inserting it again changes only the priority bits.
fn check_vlan_round_trip(data: &[u8]) {
    let mut frame = data.to_vec();
    let Some(id) = wire::vlan::pop(&mut frame) else {
        return assert_eq!(frame, data);
    };
    let (mut again, mut expected) = (Vec::new(), data.to_vec());
    wire::vlan::push(&mut again, &frame[4..], id);
    expected[14] &= 0x0f;
    if !id.is_tagged() {
        expected.drain(12..16);
    }
    assert_eq!(again, expected);
}

fn check_ospf_liveness_and_link_hellos(frame: &[u8]) {
    if let Some((packet, trailer)) = wire::ospf::split_trailer(frame) {
        assert_eq!(packet.len() + trailer.len(), frame.len());
        assert!(!wire::ospf::is_hello_without_neighbors(frame) || matches!(packet.len(), 36 | 44));
        let restart = wire::ospf::AnnouncedRestart {
            ends_at: types::Instant::START,
            md5_sequence: 1 << 31,
        };
        assert!(!restart.is_acceptable_hello(frame) || packet[1] == 1);
        assert!(!wire::ospf::is_database_description(frame) || packet[1] == 2);
    }
    if let Some((src, message)) = wire::liveness::parse(frame) {
        let mut again = Vec::new();
        wire::liveness::write(&mut again, MacAddr::BROADCAST, src, message);
        assert_eq!(wire::liveness::parse(&again), Some((src, message)));
    }
    let hellos = wire::link_hello::Codec::new("site", "pair", wire::SharedHmacKey::default());
    if let Some((src, hello)) = hellos.parse(frame) {
        let again = hellos.write(MacAddr::BROADCAST, src, &hello);
        assert_eq!(hellos.parse(&again), Some((src, hello)));
    }
    let signed = wire::signed_vrrp::Codec::new("site", "pair", wire::SharedHmacKey::default());
    if let Some(advert) = signed.parse_advert(frame) {
        let mut again = Vec::new();
        assert!(
            signed
                .write_advert(&mut again, MacAddr::ZERO, &advert)
                .is_some()
        );
        assert!(signed.parse_advert(&again).is_none_or(|it| it == advert));
    }
    let probed = signed.parse_probe(frame).map(|it| (it.0, it.1));
    assert_eq!(probed, probe::parse(frame));
    if let Some((address, text)) = probed {
        let mut again = Vec::new();
        probe::write(&mut again, MacAddr::ZERO, address, text);
        assert_eq!(probe::parse(&again), Some((address, text)));
    }
}
