//! Fuzzes IGMP and MLD: every parsed message round-trips, and a changed checksum is refused.

use std::net::IpAddr;
use std::time::Duration;

use types::{DropReason, MacAddr};
use wire::membership::{Message, MessageBuilder};
use wire::packet::{Frame, parse};

/// Fuzzes the IGMP and MLD codec with one input.
pub fn run(data: &[u8]) {
    let Some(message) = Message::decode(data).filter(|_| data.len() < 9000) else {
        return;
    };
    let mac = MacAddr([2, 0, 0, 0, 0, 1]);
    let ip = if data[0] < 128 {
        IpAddr::from([192, 0, 2, 1])
    } else {
        mac.link_local().into()
    };
    let sender = MessageBuilder { mac, ip };
    let mut frame = match &message {
        Message::Query { group, interval } => {
            sender.query(*group, None, Duration::from_secs(1), *interval)
        }
        Message::Report(records) => sender.report(records),
    };
    let Ok(Frame::Ip(packet)) = parse(&frame) else {
        unreachable!("a built frame must parse");
    };
    assert_eq!(Message::parse(&frame, &packet), Ok(message));
    frame[packet.layout.l4 + 2] ^= 1;
    assert_eq!(
        Message::parse(&frame, &packet),
        Err(DropReason::BadChecksum)
    );
}
