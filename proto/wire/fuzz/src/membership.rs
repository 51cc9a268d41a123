//! Fuzzes IGMP and MLD: every parsed message round-trips, and a changed checksum is refused.

use std::net::IpAddr;
use std::time::Duration;

use types::{DropReason, MacAddr};
use wire::membership::{Message, MessageBuilder, ROBUSTNESS_VARIABLE};
use wire::packet::{Frame, parse};

/// Fuzzes the IGMP and MLD codec with one input.
pub fn run(data: &[u8]) {
    let Some(mut message) = Message::decode(data).filter(|_| data.len() < 9000) else {
        return;
    };
    let mac = MacAddr([2, 0, 0, 0, 0, 1]);
    let ip = if data[0] < 128 {
        IpAddr::from([192, 0, 2, 1])
    } else {
        mac.link_local().into()
    };
    let sender = MessageBuilder { mac, ip };
    let mut frame = match &mut message {
        Message::Query(query) => {
            // The builder writes one source at most, and its own timer settings.
            query.sources.truncate(1);
            (query.max_response_time, query.suppress_router_processing) =
                (Duration::from_secs(1), false);
            query.robustness = query.interval.map_or(0, |_| ROBUSTNESS_VARIABLE);
            let source = query.sources.first().copied();
            sender.query(query.group, source, query.max_response_time, query.interval)
        }
        Message::Report(records) => sender.report(records),
    };
    let Ok(Frame::Ip(packet)) = parse(&frame) else {
        unreachable!("a built frame must parse");
    };
    assert_eq!(Message::parse(&frame, &packet), Ok(message));
    frame[packet.layout.l4_offset + 2] ^= 1;
    assert_eq!(
        Message::parse(&frame, &packet),
        Err(DropReason::BadChecksum)
    );
}
