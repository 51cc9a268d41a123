//! Reachability probes and their replies: ARP or Neighbor Discovery on link, ICMP echo for remote hosts, a
//! TCP handshake for services, and a request for a [`Page`] for web servers.

mod page;

use std::net::IpAddr;
use std::ops::RangeInclusive;

use types::MacAddr;

use crate::packet::{self, Frame, IpPacket, Payload};
use crate::{arp, build, ethernet, ndp};

pub use page::Page;

/// The identifier of our own pings. Whoever forwards leaves their answers to whoever has asked.
pub const PING: u16 = 0x7461;

/// From where our own connections are opened, one after the other: a host may remember the last one. Whoever forwards leaves
/// what comes back to whoever has asked; the fast path's program lets it pass to the kernel.
pub const CALLERS: RangeInclusive<u16> = 0x7440..=0x747f;

/// The two addresses are of two families, so neither can ask the other.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{asker} cannot probe {target}: their address families differ")]
pub struct Mixed {
    /// Who asks.
    pub asker: IpAddr,
    /// Who is asked.
    pub target: IpAddr,
}

/// Writes into `out` what asks `target` whether it is there. A neighbour whose MAC address is known is asked alone
/// (RFC 1122 §2.3.2.1, RFC 4861 §7.3.3), else everybody on the link hears it. An unspecified `asker` asks as nobody, which
/// is answered (RFC 5227 §2.1.1, RFC 4861 §4.3), over IPv6 only if everybody hears it (RFC 4861 §7.1.1).
pub fn question(
    out: &mut Vec<u8>,
    (mac, asker): (MacAddr, IpAddr),
    (known, target): (Option<MacAddr>, IpAddr),
) -> Result<(), Mixed> {
    match (asker, target) {
        (IpAddr::V4(ip), IpAddr::V4(target)) => {
            let asker = arp::Station { mac, ip };
            match known {
                Some(mac) => build::arp_request_to(out, asker, arp::Station { mac, ip: target }),
                None => build::arp_request(out, asker, target),
            }
        }
        (IpAddr::V6(ip), IpAddr::V6(target)) => {
            let asker = ndp::Station { mac, ip };
            match known.filter(|_| !ip.is_unspecified()) {
                Some(mac) => {
                    build::neighbor_solicitation_to(out, asker, ndp::Station { mac, ip: target });
                }
                None => build::neighbor_solicitation(out, asker, target),
            }
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => {
            return Err(Mixed { asker, target });
        }
    }
    Ok(())
}

/// The MAC address under which `target` says in `frame` that it is there; `None` for every other frame.
pub fn answer(frame: &[u8], target: IpAddr) -> Option<MacAddr> {
    responder(frame).and_then(|(ip, mac)| (ip == target).then_some(mac))
}

/// The addresses in an ARP reply or neighbour advertisement; `None` for any other frame.
pub fn responder(frame: &[u8]) -> Option<(IpAddr, MacAddr)> {
    match packet::parse(frame).ok()? {
        Frame::Arp(packet) => {
            let is_answer = packet.operation == arp::Operation::Reply;
            is_answer.then_some((packet.sender.ip.into(), packet.sender.mac))
        }
        Frame::Ip(packet) => {
            let Payload::Ndp(ndp::Message::NeighborAdvertisement {
                target: found,
                target_mac,
                ..
            }) = packet.payload
            else {
                return None;
            };
            // It may be left out where the question came to the sender alone.
            let sender = || ethernet::Header::parse(frame).map(|(header, _)| header.src);
            Some((found.into(), target_mac.or_else(sender)?))
        }
    }
}

/// Writes into `out` what asks `host`, which is behind the neighbour `via`, whether it is there. Each question has another
/// `number`, of which 16 bits travel.
pub fn ping(
    out: &mut Vec<u8>,
    (mac, asker): (MacAddr, IpAddr),
    (via, host): (MacAddr, IpAddr),
    number: u64,
) -> Result<(), Mixed> {
    let sequence = u16::try_from(number & 0xffff).unwrap_or_default();
    let written = build::echo_request(out, (mac, asker), (via, host), (PING, sequence));
    written.ok_or(Mixed {
        asker,
        target: host,
    })
}

/// Whether `host` answers a [`ping`] of `asker` in `frame`.
pub fn is_echo(frame: &[u8], asker: IpAddr, host: IpAddr) -> bool {
    let Ok(Frame::Ip(packet)) = packet::parse(frame) else {
        return false;
    };
    let is_echo = matches!(packet.payload, Payload::Echo { .. });
    (packet.src, packet.dst) == (host, asker) && is_echo && is_ours(&packet)
}

/// Whether `packet` answers a ping or a [`connect`] of ours, whoever sends it.
pub fn is_ours(packet: &IpPacket) -> bool {
    let is_answer = match packet.payload {
        Payload::Echo { request, id } => !request && id == PING,
        Payload::Tcp {
            dst_port, flags, ..
        } => CALLERS.contains(&dst_port) && (flags.ack() || flags.rst()),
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

/// Writes into `out` what asks for a connection to `port` of `host`, which is at the neighbour `via` or behind it. Each
/// question has another `number`.
pub fn connect(
    out: &mut Vec<u8>,
    (mac, asker): (MacAddr, IpAddr),
    (via, host): (MacAddr, IpAddr),
    (port, number): (u16, u64),
) -> Result<(), Mixed> {
    let (caller, sequence) = beginning(number);
    let ports = (caller, port);
    build::tcp_syn(out, (mac, asker), (via, host), ports, sequence).ok_or(Mixed {
        asker,
        target: host,
    })
}

/// Port and initial sequence number of the connection with this `number`.
fn beginning(number: u64) -> (u16, u32) {
    let callers = u64::from(CALLERS.end() - CALLERS.start()) + 1;
    let caller = CALLERS.start() + u16::try_from(number % callers).unwrap_or_default();
    // Far from the last one of the same port, as after a restart of the host that asks.
    let sequence = u32::try_from(number & u64::from(u32::MAX)).unwrap_or_default();
    (caller, sequence.wrapping_mul(0x0100_0193))
}

/// Whether `host` accepts a connection of `asker` in `frame`; `reset` is what gives it up then.
pub fn is_accepted(frame: &[u8], (asker, host): (IpAddr, IpAddr), reset: &mut Vec<u8>) -> bool {
    let Ok(Frame::Ip(packet)) = packet::parse(frame) else {
        return false;
    };
    let accepts = matches!(packet.payload, Payload::Tcp { flags, .. } if flags.syn());
    let is_answer = (packet.src, packet.dst) == (host, asker) && is_ours(&packet);
    is_answer && accepts && build::tcp_reset(reset, &packet)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;
    use crate::tcp::TcpFlags;

    const fn mac(last: u8) -> MacAddr {
        MacAddr([2, 0, 0, 0, 0, last])
    }

    const fn v4(last: u8) -> arp::Station {
        arp::Station {
            mac: mac(last),
            ip: Ipv4Addr::new(192, 0, 2, last),
        }
    }

    fn v6(last: u8) -> ndp::Station {
        ndp::Station {
            mac: mac(last),
            ip: Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, last.into()),
        }
    }

    #[test]
    fn the_answer_to_another_question_is_none() {
        let mut reply = Vec::new();
        build::arp_reply(&mut reply, v4(1), v4(9));
        assert_eq!(answer(&reply, v4(1).ip.into()), Some(mac(1)));
        assert_eq!(answer(&reply, v4(2).ip.into()), None);

        build::neighbor_advertisement(&mut reply, v6(1), v6(9));
        assert_eq!(answer(&reply, v6(1).ip.into()), Some(mac(1)));
        assert_eq!(answer(&reply, v6(2).ip.into()), None);
        // To one that asks as nobody everybody is told.
        build::unsolicited_na(&mut reply, v6(1));
        assert_eq!(answer(&reply, v6(1).ip.into()), Some(mac(1)));
    }

    #[test]
    fn a_question_is_no_answer_and_goes_to_one_who_is_known_alone() {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (v4(1).ip.into(), v4(9).ip.into()),
            (v6(1).ip.into(), v6(9).ip.into()),
        ];
        let mut frame = Vec::new();
        for (asker, target) in pairs {
            for known in [None, Some(mac(9))] {
                question(&mut frame, (mac(1), asker), (known, target)).unwrap();
                assert_eq!(answer(&frame, asker), None);
                assert_eq!(answer(&frame, target), None);
                let (header, _) = ethernet::Header::parse(&frame).unwrap();
                assert_eq!(header.dst == mac(9), known.is_some(), "{}", header.dst);
            }
        }
    }

    #[test]
    fn nobody_asks_everybody() {
        let mut frame = Vec::new();
        let nobody = (mac(1), Ipv6Addr::UNSPECIFIED.into());
        question(&mut frame, nobody, (Some(mac(9)), v6(9).ip.into())).unwrap();
        let (header, _) = ethernet::Header::parse(&frame).unwrap();
        assert!(header.dst.is_group(), "{}", header.dst);
    }

    #[test]
    fn a_ping_is_answered_by_its_host_alone() {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (v4(1).ip.into(), "198.51.100.7".parse().unwrap()),
            (v6(1).ip.into(), "2001:db8:9::7".parse().unwrap()),
        ];
        for (asker, host) in pairs {
            let mut frame = Vec::new();
            ping(&mut frame, (mac(1), asker), (mac(9), host), 65_537).unwrap();
            assert!(!is_echo(&frame, asker, host), "a question");
            let Ok(Frame::Ip(packet)) = packet::parse(&frame) else {
                panic!("{frame:02x?}");
            };
            assert_eq!((packet.dst_mac, packet.dst), (mac(9), host));
            assert_eq!(frame[packet.layout.l4 + 6..][..2], [0, 1]);
            let message = &frame[packet.layout.l4..packet.layout.end];
            let sum = match host {
                IpAddr::V4(_) => crate::checksum::Sum::new(),
                IpAddr::V6(_) => {
                    crate::checksum::pseudo(asker, host, packet.protocol, message.len()).unwrap()
                }
            };
            assert!(sum.bytes(message).is_intact());

            build::echo_reply_in_place(&mut frame, &packet).unwrap();
            assert!(is_echo(&frame, asker, host));
            assert!(!is_echo(&frame, host, host), "another's answer");
            assert!(!is_echo(&frame, asker, asker), "another answers");
        }
        let mixed = ping(
            &mut Vec::new(),
            (mac(1), pairs[0].0),
            (mac(9), pairs[1].1),
            1,
        );
        assert!(mixed.is_err());
    }

    #[test]
    fn a_service_that_accepts_is_told_that_nothing_follows() {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (v4(1).ip.into(), "198.51.100.7".parse().unwrap()),
            (v6(1).ip.into(), "2001:db8:9::7".parse().unwrap()),
        ];
        for (asker, host) in pairs {
            let ends = (asker, host);
            let (mut frame, mut reset) = (Vec::new(), Vec::new());
            connect(&mut frame, (mac(1), asker), (mac(9), host), (443, 70)).unwrap();
            assert!(!is_accepted(&frame, ends, &mut reset), "a question");
            let Ok(Frame::Ip(question)) = packet::parse(&frame) else {
                panic!("{frame:02x?}");
            };
            let Payload::Tcp { src_port, seq, .. } = question.payload else {
                panic!("{question:?}");
            };
            assert_eq!(src_port, CALLERS.start() + 6);

            let answer = |flags| IpPacket {
                src: host,
                dst: asker,
                src_mac: mac(9),
                dst_mac: mac(1),
                payload: Payload::Tcp {
                    src_port: 443,
                    dst_port: src_port,
                    flags,
                    seq: 9,
                    ack: seq.wrapping_add(1),
                    payload_len: 0,
                },
                ..question
            };
            let refused = answer(TcpFlags::RST.with(TcpFlags::ACK));
            assert!(is_ours(&refused));
            let mut refusal = Vec::new();
            assert!(build::tcp_reset(&mut refusal, &question));
            assert!(!is_accepted(&refusal, ends, &mut reset), "it is refused");
            assert!(
                !is_echo(&refusal, asker, host),
                "which is no answer to a ping"
            );
            assert!(is_ours(&answer(TcpFlags::SYN.with(TcpFlags::ACK))));
            assert!(is_ours(&answer(TcpFlags::ACK)), "part of a page");
            let from = (mac(9), host);
            build::tcp_syn(&mut frame, from, (mac(1), asker), (443, src_port), 9).unwrap();
            assert!(
                !is_accepted(&frame, ends, &mut reset),
                "it asks for one itself"
            );
            frame[question.layout.l4 + 13] |= TcpFlags::ACK.0;
            assert!(is_accepted(&frame, ends, &mut reset));
            let Ok(Frame::Ip(end)) = packet::parse(&reset) else {
                panic!("{reset:02x?}");
            };
            assert_eq!((end.dst_mac, end.dst, end.src), (mac(9), host, asker));
        }
    }

    #[test]
    fn one_family_cannot_ask_the_other() {
        let (asker, target) = (v4(1).ip.into(), v6(9).ip.into());
        let outcome = question(&mut Vec::new(), (mac(1), asker), (None, target));
        assert_eq!(outcome, Err(Mixed { asker, target }));
    }
}
