//! Fuzzes ICMP error translation: the result is valid, quotes the new flow key and is reversible.

use std::net::IpAddr;

use super::shared::{fix_ipv4_checksum, take_array, take_endpoint, transport_checksum};
use types::{Endpoint, FlowKey};
use wire::packet::{IcmpError, IpPacket, Payload, parse};
use wire::{Frame, rewrite};

/// Fuzzes ICMP error translation with one input.
pub fn run(data: &[u8]) {
    let mut data = data;
    let Some(frame) = icmp_error_frame(&mut data) else {
        return;
    };
    let Some((packet, error)) = parse_icmp_error(&frame) else {
        return;
    };
    let old = error.quoted.key;
    let mut tail = [0x55; 36].as_slice();
    let Some(src) = take_endpoint(&mut tail, packet.src) else {
        return;
    };
    let Some(dst) = take_endpoint(&mut tail, packet.dst) else {
        return;
    };
    let mut changed = frame.clone();
    let outer = (dst.ip, src.ip);
    rewrite::translate_icmp_error(&mut changed, &packet, outer, (src, dst)).unwrap();
    let Some((translated, about)) = parse_icmp_error(&changed) else {
        panic!("the translated error is refused");
    };
    assert_eq!((translated.src, translated.dst), outer);
    assert_eq!(about.kind, error.kind);
    assert_eq!(
        about.quoted.key,
        expected_translated_flow_key(&error, FlowKey { src, dst, ..old })
    );
    let sum = transport_checksum(
        translated.src,
        translated.dst,
        translated.protocol.0,
        translated.l4(&changed),
    );
    assert_eq!(sum, 0);
    let outer = (packet.src, packet.dst);
    rewrite::translate_icmp_error(&mut changed, &translated, outer, (old.src, old.dst)).unwrap();
    // A quoted checksum may change between 0x0000 and 0xffff; everything else is restored.
    let Some((_, about)) = parse_icmp_error(&changed) else {
        panic!("the restored error is refused");
    };
    assert_eq!(about.quoted, error.quoted);
}

fn parse_icmp_error(frame: &[u8]) -> Option<(IpPacket, IcmpError)> {
    match parse(frame) {
        Ok(Frame::Ip(packet)) => match packet.payload {
            Payload::IcmpError(error) => Some((packet, error)),
            _ => None,
        },
        Ok(Frame::Arp(_)) | Err(_) => None,
    }
}

fn expected_translated_flow_key(error: &IcmpError, mut key: FlowKey) -> FlowKey {
    if key.protocol.is_portless() {
        (key.src.port, key.dst.port) = (0, 0);
    }
    match error.quoted.is_echo_request {
        Some(true) => key.dst = Endpoint::new(key.dst.ip, 0),
        Some(false) => key.src = Endpoint::new(key.src.ip, 0),
        None => {}
    }
    key
}

/// Builds an ICMP error frame with valid checksums from the fuzzer's type, code and quoted packet.
fn icmp_error_frame(data: &mut &[u8]) -> Option<Vec<u8>> {
    let [family, kind, code] = take_array(data)?;
    let rest: [u8; 4] = take_array(data)?;
    let mut message = [&[kind, code, 0, 0], &rest[..], data].concat();
    let length = u16::try_from(message.len()).ok()?;
    let mut frame = vec![2; 12];
    let (src, dst): (IpAddr, IpAddr) = if family & 1 == 0 {
        let total = length.checked_add(20)?.to_be_bytes();
        frame.extend([8, 0, 0x45, 0, total[0], total[1], 0, 0, 0, 0, 64, 1, 0, 0]);
        frame.extend([192, 0, 2, 1, 192, 0, 2, 2]);
        ([192, 0, 2, 1].into(), [192, 0, 2, 2].into())
    } else {
        let length = length.to_be_bytes();
        frame.extend([0x86, 0xdd, 0x60, 0, 0, 0, length[0], length[1], 58, 64]);
        frame.extend([0x20; 16]);
        frame.extend([0x21; 16]);
        ([0x20; 16].into(), [0x21; 16].into())
    };
    let protocol = if family & 1 == 0 { 1 } else { 58 };
    let sum = transport_checksum(src, dst, protocol, &message).to_be_bytes();
    message[2..4].copy_from_slice(&sum);
    frame.extend(message);
    fix_ipv4_checksum(&mut frame);
    Some(frame)
}
