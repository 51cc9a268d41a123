//! Describes a captured frame in one line of text. The line has only header fields, and never payload.

use std::net::SocketAddr;

use wire::capture::pcapng::{Direction, Packet};
use wire::ethernet::{self, EtherType};
use wire::icmp::ReceivedErrorKind;
use wire::{Frame, IpPacket, Payload, arp, ndp};

/// The time of day in UTC, the interface, the direction, the headers and the comment of `packet`.
pub(super) fn packet_line(packet: &Packet<'_>, interface: &str) -> String {
    let (seconds, micros) = (
        packet.unix_ns / 1_000_000_000,
        packet.unix_ns / 1_000 % 1_000_000,
    );
    let [hour, minute, second] = [seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60];
    let direction = match packet.direction {
        Direction::Inbound => "in",
        Direction::Outbound => "out",
        Direction::Unknown => "-",
    };
    // The parser checks the length fields, so a truncated frame gets its original length back.
    let mut frame = packet.frame.to_vec();
    frame.resize(packet.original_len, 0);
    let comment = match packet.comment {
        "" => String::new(),
        comment => format!(" [{comment}]"),
    };
    let headers = describe_frame(&frame);
    format!(
        "{hour:02}:{minute:02}:{second:02}.{micros:06} {interface} {direction:3} {headers}{comment}\n"
    )
}

fn describe_frame(frame: &[u8]) -> String {
    match wire::packet::parse(frame) {
        Ok(Frame::Ip(ip)) => describe_ip(&ip, frame),
        Ok(Frame::Arp(arp::Packet {
            operation,
            sender,
            target,
        })) => match operation {
            arp::Operation::Request => format!(
                "ARP who-has {} tell {} ({})",
                target.ip, sender.ip, sender.mac
            ),
            arp::Operation::Reply => format!("ARP {} is-at {}", sender.ip, sender.mac),
        },
        Err(reason) => {
            let length = frame.len();
            let Some((header, _)) = ethernet::Header::parse(frame) else {
                return format!("{reason}, length {length}");
            };
            let kind = match header.ether_type {
                EtherType::PPPOE_DISCOVERY => "PPPoE discovery".to_owned(),
                EtherType::PPPOE_SESSION => "PPPoE session".to_owned(),
                EtherType::IPV4 | EtherType::IPV6 => format!("IP, {reason}"),
                wire::liveness::ETHER_TYPE => "link check between the nodes".to_owned(),
                EtherType(other) => format!("EtherType {other:#06x}"),
            };
            format!("{} > {} {kind}, length {length}", header.src, header.dst)
        }
    }
}

fn describe_ip(ip: &IpPacket, frame: &[u8]) -> String {
    let sockets = |from, to| {
        format!(
            "{} > {}",
            SocketAddr::new(ip.src, from),
            SocketAddr::new(ip.dst, to)
        )
    };
    let message = ip.l4(frame);
    let details = match ip.payload {
        Payload::Tcp {
            src_port,
            dst_port,
            flags,
            seq,
            ack,
            payload_len,
        } => {
            let sockets = sockets(src_port, dst_port);
            return format!("{sockets} TCP {flags}, seq {seq}, ack {ack}, length {payload_len}");
        }
        Payload::Udp {
            src_port,
            dst_port,
            payload_len,
        } => {
            return format!("{} UDP, length {payload_len}", sockets(src_port, dst_port));
        }
        Payload::Echo { request: true, id } => format!(" echo request, id {id}"),
        Payload::Echo { request: false, id } => format!(" echo reply, id {id}"),
        Payload::IcmpError(error) => {
            let kind = match error.kind {
                ReceivedErrorKind::Unreachable { code } => format!("unreachable (code {code})"),
                ReceivedErrorKind::TooBig { mtu } => format!("too big (MTU {mtu})"),
                ReceivedErrorKind::TimeExceeded { .. } => "time exceeded".to_owned(),
                ReceivedErrorKind::ParameterProblem { .. } => "parameter problem".to_owned(),
            };
            format!(
                " {kind} for {} {}",
                error.quoted.key.protocol, error.quoted.key.dst
            )
        }
        Payload::Ndp(ndp::Message::NeighborSolicitation { target, .. }) => {
            format!(" neighbor solicitation for {target}")
        }
        Payload::Ndp(ndp::Message::NeighborAdvertisement { target, .. }) => {
            format!(" neighbor advertisement of {target}")
        }
        Payload::Ndp(ndp::Message::RouterSolicitation { .. }) => " router solicitation".to_owned(),
        Payload::OtherIcmp => format!(" type {}", message.first().unwrap_or(&0)),
        Payload::LaterFragment => format!(" fragment at {}", ip.fragment.map_or(0, |it| it.offset)),
        Payload::Vrrp | Payload::Other => String::new(),
    };
    format!(
        "{} > {} {}{details}, length {}",
        ip.src,
        ip.dst,
        ip.protocol,
        message.len()
    )
}

#[cfg(test)]
mod tests {
    use types::MacAddr;
    use wire::build::{PingOptions, echo_request_with_options};

    use super::*;

    #[test]
    fn truncated_frame_is_described_by_its_headers_and_any_damaged_frame_gives_one_line() {
        let host = |last| (MacAddr([2, 0, 0, 0, 0, last]), [192, 0, 2, last].into());
        let options = PingOptions {
            ttl: 64,
            payload_len: 56,
            dont_fragment: false,
        };
        let mut frame = Vec::new();
        echo_request_with_options(&mut frame, host(7), host(9), (5, 1), options).unwrap();
        let line = |frame: &[u8], original_len| {
            let packet = Packet {
                interface_index: 0,
                unix_ns: 90_061_000_002_000,
                direction: Direction::Inbound,
                frame,
                original_len,
                comment: "dropped: no-route",
            };
            packet_line(&packet, "lan")
        };
        assert_eq!(
            line(&frame[..42], frame.len()),
            "01:01:01.000002 lan in  192.0.2.7 > 192.0.2.9 ICMP echo request, id 5, length 64 [dropped: no-route]\n"
        );
        for position in 0..frame.len() {
            let mut damaged = frame.clone();
            damaged[position] = b'\n';
            for frame in [&damaged[..], &frame[..position]] {
                assert_eq!(line(frame, frame.len()).lines().count(), 1);
            }
        }
    }
}
