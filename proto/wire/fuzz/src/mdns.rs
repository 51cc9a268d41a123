//! Fuzzes mDNS: a relayed message has a valid frame in both families, and a second relay does not change it.

use std::net::IpAddr;

use types::MacAddr;
use wire::mdns::{Message, is_multicast_dns};
use wire::packet::{Frame, parse};

/// Fuzzes the mDNS parser with one UDP payload.
pub fn run(data: &[u8]) {
    let Some(message) = Message::parse(data).filter(|_| data.len() < 9000) else {
        return;
    };
    let (mac, mut frame) = (MacAddr([2, 0, 0, 0, 0, 1]), Vec::new());
    for ip in [IpAddr::from([192, 0, 2, 1]), mac.link_local().into()] {
        wire::build::mdns_message(&mut frame, (mac, ip), &message).unwrap();
        let Ok(Frame::Ip(packet)) = parse(&frame) else {
            unreachable!("a built frame must parse");
        };
        assert!(is_multicast_dns(&packet) && packet.has_valid_checksum(&frame));
        let (_, payload) = packet.split_l4(&frame);
        assert_eq!(Message::parse(payload).as_ref(), Some(&message));
    }
}
