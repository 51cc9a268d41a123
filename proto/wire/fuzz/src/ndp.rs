//! Fuzzes the Neighbor Discovery parser, with bare messages and with frames that have a valid checksum.

use std::net::Ipv6Addr;

use super::shared::{take_array, transport_checksum};
use types::DropReason;
use wire::Frame;
use wire::ndp::{IpHeaderFields, Message, NdpError};
use wire::packet::{Payload, parse};

/// Fuzzes the Neighbor Discovery parser with one input.
pub fn run(data: &[u8]) {
    let mut data = data;
    let Some([choice, hop_limit]) = take_array(&mut data) else {
        return;
    };
    let Some(dst) = take_array::<16>(&mut data) else {
        return;
    };
    let src = if choice & 1 == 0 { [0; 16] } else { [0x20; 16] };
    let hop_limit = if hop_limit < 250 { 255 } else { hop_limit };
    let carrier = IpHeaderFields {
        src: src.into(),
        dst: Ipv6Addr::from(dst),
        hop_limit,
    };
    let verdict = Message::parse(carrier, data);
    let Ok(length) = u16::try_from(data.len()) else {
        return;
    };
    let mut frame = vec![2; 12];
    frame.extend([0x86, 0xdd, 0x60, 0, 0, 0]);
    frame.extend(length.to_be_bytes());
    frame.extend([58, hop_limit]);
    frame.extend(src);
    frame.extend(dst);
    let mut message = data.to_vec();
    if let Some(field) = message.get_mut(2..4) {
        field.fill(0);
        let sum =
            transport_checksum(carrier.src.into(), carrier.dst.into(), 58, &message).to_be_bytes();
        message[2..4].copy_from_slice(&sum);
    }
    frame.extend(&message);
    match (parse(&frame), verdict) {
        (Ok(Frame::Ip(packet)), Ok(message)) => assert_eq!(packet.payload, Payload::Ndp(message)),
        (Ok(Frame::Ip(packet)), Err(NdpError::OtherType(_))) => {
            assert!(!matches!(packet.payload, Payload::Ndp(_)));
        }
        (Err(reason), Err(_)) => assert_eq!(reason, DropReason::Malformed),
        (parsed, verdict) => panic!("{parsed:?} although {verdict:?}"),
    }
}
