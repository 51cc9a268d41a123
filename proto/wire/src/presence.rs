//! Reachability probes and their replies: ARP or Neighbor Discovery on link, ICMP echo for remote hosts, a TCP
//! handshake for services, and an [`HttpProbe`] for web servers.

mod http;

use std::net::IpAddr;
use std::ops::RangeInclusive;

use types::MacAddr;

use crate::packet::{self, Frame, IpPacket, Payload};
use crate::{arp, build, ndp};

pub use http::HttpProbe;

/// The ICMP identifier of reachability pings. The data plane passes replies with this identifier to the prober.
pub const PING_IDENTIFIER: u16 = 0x7461;

/// The source ports of TCP probes, used in rotation because a host may keep state for the previous connection. The data
/// plane does not process replies to these ports, so that the prober receives them; the fast path passes them to the
/// kernel.
pub const PROBE_SOURCE_PORTS: RangeInclusive<u16> = 0x7440..=0x747f;

/// The source and target addresses of a probe are of different families.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{local_ip} cannot probe {target}: their address families differ")]
pub struct AddressFamilyMismatch {
    /// The source address of the probe.
    pub local_ip: IpAddr,
    /// The address to be probed.
    pub target: IpAddr,
}

/// Writes an ARP request or neighbour solicitation for `target` into `out`: unicast if its MAC address is `known` (RFC
/// 1122 §2.3.2.1, RFC 4861 §7.3.3), and otherwise broadcast or multicast. The source address may be unspecified (RFC
/// 5227 §2.1.1, RFC 4861 §4.3); an IPv6 request is then always multicast (RFC 4861 §7.1.1).
pub fn write_arp_or_ndp_request(
    out: &mut Vec<u8>,
    (mac, local_ip): (MacAddr, IpAddr),
    (known, target): (Option<MacAddr>, IpAddr),
) -> Result<(), AddressFamilyMismatch> {
    match (local_ip, target) {
        (IpAddr::V4(ip), IpAddr::V4(target)) => {
            let sender = arp::HostAddresses { mac, ip };
            match known.map(|mac| arp::HostAddresses { mac, ip: target }) {
                Some(neighbor) => build::unicast_arp_request(out, sender, neighbor),
                None => build::arp_request(out, sender, target),
            }
        }
        (IpAddr::V6(ip), IpAddr::V6(target)) => {
            let sender = ndp::HostAddresses { mac, ip };
            let known = known.filter(|_| !ip.is_unspecified());
            match known.map(|mac| ndp::HostAddresses { mac, ip: target }) {
                Some(neighbor) => build::unicast_neighbor_solicitation(out, sender, neighbor),
                None => build::neighbor_solicitation(out, sender, target),
            }
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => {
            return Err(AddressFamilyMismatch { local_ip, target });
        }
    }
    Ok(())
}

/// The MAC address of `target`, if `frame` is its ARP reply or neighbour advertisement.
pub fn mac_from_neighbor_reply(frame: &[u8], target: IpAddr) -> Option<MacAddr> {
    parse_neighbor_reply(frame).and_then(|(ip, mac)| (ip == target).then_some(mac))
}

/// The addresses in an ARP reply or neighbour advertisement; `None` for any other frame.
pub fn parse_neighbor_reply(frame: &[u8]) -> Option<(IpAddr, MacAddr)> {
    match packet::parse(frame).ok()? {
        Frame::Arp(packet) => {
            let is_answer = packet.operation == arp::Operation::Reply;
            is_answer.then_some((packet.sender.ip.into(), packet.sender.mac))
        }
        Frame::Ip(packet) => {
            let Payload::Ndp(ndp::Message::NeighborAdvertisement {
                target, target_mac, ..
            }) = packet.payload
            else {
                return None;
            };
            // The reply to a unicast solicitation may omit the link-layer address option.
            Some((target.into(), target_mac.unwrap_or(packet.src_mac)))
        }
    }
}

/// Writes a ping to `target` via the neighbour `via` into `out`. The low 16 bits of `number`, which differs for each
/// probe, are its sequence number.
pub fn write_ping(
    out: &mut Vec<u8>,
    (mac, local_ip): (MacAddr, IpAddr),
    (via, target): (MacAddr, IpAddr),
    number: u64,
) -> Result<(), AddressFamilyMismatch> {
    let sequence = u16::try_from(number & 0xffff).unwrap_or_default();
    let echo = (PING_IDENTIFIER, sequence);
    let written = build::echo_request(out, (mac, local_ip), (via, target), echo);
    written.ok_or(AddressFamilyMismatch { local_ip, target })
}

/// Whether `frame` is the reply from `host` to a [`write_ping`] sent from `local_ip`.
pub fn is_ping_reply(frame: &[u8], local_ip: IpAddr, host: IpAddr) -> bool {
    let Ok(Frame::Ip(packet)) = packet::parse(frame) else {
        return false;
    };
    let is_echo = matches!(packet.payload, Payload::Echo { .. });
    (packet.src, packet.dst) == (host, local_ip) && is_echo && is_ping_or_tcp_probe_reply(&packet)
}

/// Whether `packet`, from any source, is a reply to a local ping or [`write_tcp_syn_probe`] probe.
pub fn is_ping_or_tcp_probe_reply(packet: &IpPacket) -> bool {
    let is_answer = match packet.payload {
        Payload::Echo { request, id } => !request && id == PING_IDENTIFIER,
        Payload::Tcp {
            dst_port, flags, ..
        } => PROBE_SOURCE_PORTS.contains(&dst_port) && (flags.ack() || flags.rst()),
        Payload::Udp { .. }
        | Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp
        | Payload::Vrrp
        | Payload::LaterFragment
        | Payload::Other => false,
    };
    is_answer && packet.fragment.is_none()
}

/// Writes a TCP SYN to `port` of `target`, via the neighbour `via`, into `out`. `number` must differ for each probe.
pub fn write_tcp_syn_probe(
    out: &mut Vec<u8>,
    (mac, local_ip): (MacAddr, IpAddr),
    (via, target): (MacAddr, IpAddr),
    (port, number): (u16, u64),
) -> Result<(), AddressFamilyMismatch> {
    let (src_port, sequence) = tcp_probe_source_port_and_isn(number);
    let ports = (src_port, port);
    let written = build::tcp_syn(out, (mac, local_ip), (via, target), ports, sequence);
    written.ok_or(AddressFamilyMismatch { local_ip, target })
}

/// The source port and initial sequence number of the TCP probe with this `number`.
fn tcp_probe_source_port_and_isn(number: u64) -> (u16, u32) {
    let port_count = u64::from(PROBE_SOURCE_PORTS.end() - PROBE_SOURCE_PORTS.start()) + 1;
    let src_port =
        PROBE_SOURCE_PORTS.start() + u16::try_from(number % port_count).unwrap_or_default();
    // Spread the sequence numbers, so that each is far from the previous one of the same port.
    let sequence = u32::try_from(number & u64::from(u32::MAX)).unwrap_or_default();
    (src_port, sequence.wrapping_mul(0x0100_0193))
}

/// Whether `frame` is a SYN-ACK from `host` to `local_ip`. If so, writes the TCP reset that aborts the connection into
/// `reset`.
pub fn write_reset_if_syn_ack(
    frame: &[u8],
    (local_ip, host): (IpAddr, IpAddr),
    reset: &mut Vec<u8>,
) -> bool {
    let Ok(Frame::Ip(packet)) = packet::parse(frame) else {
        return false;
    };
    let accepts = matches!(packet.payload, Payload::Tcp { flags, .. } if flags.syn());
    let is_answer =
        (packet.src, packet.dst) == (host, local_ip) && is_ping_or_tcp_probe_reply(&packet);
    is_answer && accepts && build::tcp_reset(reset, &packet)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;
    use crate::ethernet;
    use crate::tcp::TcpFlags;

    const fn test_mac(last: u8) -> MacAddr {
        MacAddr([2, 0, 0, 0, 0, last])
    }

    const fn host_v4(last: u8) -> arp::HostAddresses {
        arp::HostAddresses {
            mac: test_mac(last),
            ip: Ipv4Addr::new(192, 0, 2, last),
        }
    }

    fn host_v6(last: u8) -> ndp::HostAddresses {
        ndp::HostAddresses {
            mac: test_mac(last),
            ip: Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, last.into()),
        }
    }

    #[test]
    fn neighbour_reply_for_another_address_is_ignored() {
        let mut reply = Vec::new();
        build::arp_reply(&mut reply, host_v4(1), host_v4(9));
        assert_eq!(
            mac_from_neighbor_reply(&reply, host_v4(1).ip.into()),
            Some(test_mac(1))
        );
        assert_eq!(mac_from_neighbor_reply(&reply, host_v4(2).ip.into()), None);

        build::neighbor_advertisement(&mut reply, host_v6(1), host_v6(9));
        assert_eq!(
            mac_from_neighbor_reply(&reply, host_v6(1).ip.into()),
            Some(test_mac(1))
        );
        assert_eq!(mac_from_neighbor_reply(&reply, host_v6(2).ip.into()), None);
        // A probe from the unspecified address is answered by an unsolicited advertisement.
        build::unsolicited_na(&mut reply, host_v6(1));
        assert_eq!(
            mac_from_neighbor_reply(&reply, host_v6(1).ip.into()),
            Some(test_mac(1))
        );
    }

    #[test]
    fn neighbour_request_is_not_a_reply_and_is_unicast_if_the_mac_is_known() {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (host_v4(1).ip.into(), host_v4(9).ip.into()),
            (host_v6(1).ip.into(), host_v6(9).ip.into()),
        ];
        let mut frame = Vec::new();
        for (local_ip, target) in pairs {
            for known in [None, Some(test_mac(9))] {
                write_arp_or_ndp_request(&mut frame, (test_mac(1), local_ip), (known, target))
                    .unwrap();
                assert_eq!(mac_from_neighbor_reply(&frame, local_ip), None);
                assert_eq!(mac_from_neighbor_reply(&frame, target), None);
                let (header, _) = ethernet::Header::parse(&frame).unwrap();
                assert_eq!(header.dst == test_mac(9), known.is_some(), "{}", header.dst);
            }
        }
    }

    #[test]
    fn solicitation_from_the_unspecified_address_is_multicast() {
        let mut frame = Vec::new();
        let nobody = (test_mac(1), Ipv6Addr::UNSPECIFIED.into());
        write_arp_or_ndp_request(
            &mut frame,
            nobody,
            (Some(test_mac(9)), host_v6(9).ip.into()),
        )
        .unwrap();
        let (header, _) = ethernet::Header::parse(&frame).unwrap();
        assert!(header.dst.is_multicast_or_broadcast(), "{}", header.dst);
    }

    #[test]
    fn ping_reply_must_match_both_addresses() {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (host_v4(1).ip.into(), "198.51.100.7".parse().unwrap()),
            (host_v6(1).ip.into(), "2001:db8:9::7".parse().unwrap()),
        ];
        for (local_ip, host) in pairs {
            let mut frame = Vec::new();
            write_ping(
                &mut frame,
                (test_mac(1), local_ip),
                (test_mac(9), host),
                65_537,
            )
            .unwrap();
            assert!(!is_ping_reply(&frame, local_ip, host), "a request");
            let Ok(Frame::Ip(packet)) = packet::parse(&frame) else {
                panic!("{frame:02x?}");
            };
            assert_eq!((packet.dst_mac, packet.dst), (test_mac(9), host));
            assert_eq!(frame[packet.layout.l4_offset + 6..][..2], [0, 1]);
            let message = &frame[packet.layout.l4_offset..packet.layout.ip_end];
            let sum = match host {
                IpAddr::V4(_) => crate::checksum::Sum::new(),
                IpAddr::V6(_) => crate::checksum::pseudo_header_sum(
                    local_ip,
                    host,
                    packet.protocol,
                    message.len(),
                )
                .unwrap(),
            };
            assert!(sum.add_bytes(message).is_intact());

            build::echo_reply_in_place(&mut frame, &packet).unwrap();
            assert!(is_ping_reply(&frame, local_ip, host));
            assert!(!is_ping_reply(&frame, host, host), "reply to another host");
            assert!(
                !is_ping_reply(&frame, local_ip, local_ip),
                "reply from another host"
            );
        }
        let mixed = write_ping(
            &mut Vec::new(),
            (test_mac(1), pairs[0].0),
            (test_mac(9), pairs[1].1),
            1,
        );
        assert!(mixed.is_err());
    }

    #[test]
    fn tcp_probe_answers_a_syn_ack_with_a_reset() {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (host_v4(1).ip.into(), "198.51.100.7".parse().unwrap()),
            (host_v6(1).ip.into(), "2001:db8:9::7".parse().unwrap()),
        ];
        for (local_ip, host) in pairs {
            let ends = (local_ip, host);
            let (mut frame, mut reset) = (Vec::new(), Vec::new());
            let (local, remote) = ((test_mac(1), local_ip), (test_mac(9), host));
            write_tcp_syn_probe(&mut frame, local, remote, (443, 70)).unwrap();
            assert!(
                !write_reset_if_syn_ack(&frame, ends, &mut reset),
                "a request"
            );
            let Ok(Frame::Ip(request)) = packet::parse(&frame) else {
                panic!("{frame:02x?}");
            };
            let Payload::Tcp { src_port, seq, .. } = request.payload else {
                panic!("{request:?}");
            };
            assert_eq!(src_port, PROBE_SOURCE_PORTS.start() + 6);

            let answer = |flags| IpPacket {
                src: host,
                dst: local_ip,
                src_mac: test_mac(9),
                dst_mac: test_mac(1),
                payload: Payload::Tcp {
                    src_port: 443,
                    dst_port: src_port,
                    flags,
                    seq: 9,
                    ack: seq.wrapping_add(1),
                    payload_len: 0,
                },
                ..request
            };
            let refused = answer(TcpFlags::RST.with(TcpFlags::ACK));
            assert!(is_ping_or_tcp_probe_reply(&refused));
            let mut refusal = Vec::new();
            assert!(build::tcp_reset(&mut refusal, &request));
            let is_reset = write_reset_if_syn_ack(&refusal, ends, &mut reset);
            assert!(!is_reset, "it is refused");
            let answers_ping = is_ping_reply(&refusal, local_ip, host);
            assert!(!answers_ping, "which is no answer to a ping");
            assert!(is_ping_or_tcp_probe_reply(&answer(
                TcpFlags::SYN.with(TcpFlags::ACK)
            )));
            let ack = answer(TcpFlags::ACK);
            assert!(is_ping_or_tcp_probe_reply(&ack), "part of an HTTP response");
            build::tcp_syn(&mut frame, remote, local, (443, src_port), 9).unwrap();
            let is_reset = write_reset_if_syn_ack(&frame, ends, &mut reset);
            assert!(!is_reset, "a SYN without ACK");
            frame[request.layout.l4_offset + 13] |= TcpFlags::ACK.0;
            assert!(write_reset_if_syn_ack(&frame, ends, &mut reset));
            let Ok(Frame::Ip(end)) = packet::parse(&reset) else {
                panic!("{reset:02x?}");
            };
            assert_eq!((end.dst_mac, end.dst), remote);
            assert_eq!(end.src, local_ip);
        }
    }

    #[test]
    fn probe_with_mixed_address_families_is_rejected() {
        let (local_ip, target) = (host_v4(1).ip.into(), host_v6(9).ip.into());
        let outcome =
            write_arp_or_ndp_request(&mut Vec::new(), (test_mac(1), local_ip), (None, target));
        assert_eq!(outcome, Err(AddressFamilyMismatch { local_ip, target }));
    }
}
