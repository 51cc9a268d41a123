//! Parses bytes into a [`Frame`].

use std::net::IpAddr;

use types::{DropReason, Protocol};

use super::{Fragment, Frame, HeaderOffsets, IcmpError, IpPacket, Payload, quoted};
use crate::bytes::array_at;
use crate::ethernet::{self, EtherType};
use crate::{arp, checksum, icmp, ipv4, ipv6, ndp, tcp, udp};

/// Parses an Ethernet frame. Bytes after the IP packet are padding and ignored.
///
/// # Errors
/// `UnknownEtherType`; `Malformed` for anything truncated or inconsistent, including fragments that hide part of their
/// transport header (RFC 1858, RFC 3128, RFC 7112) or reach beyond 65 535 bytes; `BadChecksum` for an IPv4 header, ICMP
/// error or Neighbor Discovery message whose checksum is wrong; `UnsupportedExtension` for source routes and over-long
/// chains of extension headers.
#[inline]
pub fn parse(frame: &[u8]) -> Result<Frame, DropReason> {
    let (ethernet, packet) = ethernet::Header::parse(frame).ok_or(DropReason::Malformed)?;
    match ethernet.ether_type {
        EtherType::IPV4 => parse_v4(&ethernet, packet).map(Frame::Ip),
        EtherType::IPV6 => parse_v6(&ethernet, packet).map(Frame::Ip),
        EtherType::ARP => arp::Packet::parse(packet)
            .map(Frame::Arp)
            .ok_or(DropReason::Malformed),
        _ => Err(DropReason::UnknownEtherType),
    }
}

#[inline]
fn parse_v4(ethernet: &ethernet::Header, packet: &[u8]) -> Result<IpPacket, DropReason> {
    let header = ipv4::Header::parse(packet)?;
    let message = packet
        .get(header.header_len..header.total_len)
        .ok_or(DropReason::Malformed)?;
    let is_fragment = header.more_fragments || header.fragment_offset > 0;
    let fragment = is_fragment.then_some(Fragment {
        id: u32::from(header.id),
        offset: header.fragment_offset,
        more: header.more_fragments,
    });
    let upper = TransportBytes {
        src: IpAddr::V4(header.src),
        dst: IpAddr::V4(header.dst),
        ttl: header.ttl,
        protocol: header.protocol,
        fragment,
        frame_offset: ethernet::HEADER_LEN + header.header_len,
        message,
    };
    let payload = upper.parse_payload()?;
    Ok(IpPacket {
        src_mac: ethernet.src,
        dst_mac: ethernet.dst,
        src: upper.src,
        dst: upper.dst,
        tos: header.tos,
        ttl: header.ttl,
        protocol: header.protocol,
        fragment,
        dont_fragment: header.dont_fragment,
        layout: HeaderOffsets {
            l3: ethernet::HEADER_LEN,
            l4_offset: upper.frame_offset,
            ip_end: ethernet::HEADER_LEN + header.total_len,
        },
        payload,
    })
}

#[inline]
fn parse_v6(ethernet: &ethernet::Header, packet: &[u8]) -> Result<IpPacket, DropReason> {
    let header = ipv6::Header::parse(packet).ok_or(DropReason::Malformed)?;
    let total_len = ipv6::HEADER_LEN + header.payload_len;
    let extended = packet
        .get(ipv6::HEADER_LEN..total_len)
        .ok_or(DropReason::Malformed)?;
    let found = ipv6::find_upper_layer(header.next_header, extended)?;
    let message = extended.get(found.offset..).ok_or(DropReason::Malformed)?;
    let upper = TransportBytes {
        src: IpAddr::V6(header.src),
        dst: IpAddr::V6(header.dst),
        ttl: header.hop_limit,
        protocol: found.protocol,
        fragment: found.fragment.filter(|it| it.more || it.offset > 0),
        frame_offset: ethernet::HEADER_LEN + ipv6::HEADER_LEN + found.offset,
        message,
    };
    let payload = upper.parse_payload()?;
    Ok(IpPacket {
        src_mac: ethernet.src,
        dst_mac: ethernet.dst,
        src: upper.src,
        dst: upper.dst,
        tos: header.traffic_class,
        ttl: header.hop_limit,
        protocol: found.protocol,
        fragment: upper.fragment,
        dont_fragment: true,
        layout: HeaderOffsets {
            l3: ethernet::HEADER_LEN,
            l4_offset: upper.frame_offset,
            ip_end: ethernet::HEADER_LEN + total_len,
        },
        payload,
    })
}

/// The bytes after the IP header, with the IP fields needed to parse them.
struct TransportBytes<'a> {
    src: IpAddr,
    dst: IpAddr,
    ttl: u8,
    protocol: Protocol,
    fragment: Option<Fragment>,
    /// The offset of `message` in the frame.
    frame_offset: usize,
    message: &'a [u8],
}

impl TransportBytes<'_> {
    #[inline]
    fn parse_payload(&self) -> Result<Payload, DropReason> {
        if let Some(fragment) = self.fragment {
            self.check_fragment(fragment)?;
            if fragment.offset > 0 {
                return Ok(Payload::LaterFragment);
            }
        }
        match (self.protocol, self.src) {
            (Protocol::TCP, _) => self.parse_tcp(),
            (Protocol::UDP, _) => self.parse_udp(),
            (Protocol::ICMP, IpAddr::V4(_)) | (Protocol::ICMPV6, IpAddr::V6(_)) => {
                self.parse_icmp()
            }
            (Protocol::VRRP, _) => Ok(Payload::Vrrp),
            _ => Ok(Payload::Other),
        }
    }

    /// Rejects fragments that are empty, misaligned, too long, or overlap the TCP flags.
    #[cold]
    fn check_fragment(&self, fragment: Fragment) -> Result<(), DropReason> {
        let length = self.message.len();
        let empty = length == 0;
        // All fragments but the last must end on an 8-byte boundary.
        let uneven = fragment.more && !length.is_multiple_of(8);
        let too_far = usize::from(fragment.offset) + length > usize::from(u16::MAX);
        // This offset would overwrite the TCP flags that were checked in the first fragment (RFC 3128).
        let overlaps_flags = self.protocol == Protocol::TCP && fragment.offset == 8;
        if empty || uneven || too_far || overlaps_flags {
            return Err(DropReason::Malformed);
        }
        Ok(())
    }

    #[inline]
    fn parse_tcp(&self) -> Result<Payload, DropReason> {
        let header = tcp::Header::parse(self.message).ok_or(DropReason::Malformed)?;
        let data = self.message.len().saturating_sub(header.header_len);
        Ok(Payload::Tcp {
            src_port: header.src_port,
            dst_port: header.dst_port,
            flags: header.flags,
            seq: header.seq,
            ack: header.ack,
            payload_len: u16::try_from(data).map_err(|_| DropReason::Malformed)?,
        })
    }

    #[inline]
    fn parse_udp(&self) -> Result<Payload, DropReason> {
        let header = udp::Header::parse(self.message).ok_or(DropReason::Malformed)?;
        // In a first fragment, the UDP length includes the later fragments.
        let overlong = usize::from(header.length) > self.message.len() && self.fragment.is_none();
        if overlong {
            return Err(DropReason::Malformed);
        }
        Ok(Payload::Udp {
            src_port: header.src_port,
            dst_port: header.dst_port,
            payload_len: header.length - 8,
        })
    }

    fn parse_icmp(&self) -> Result<Payload, DropReason> {
        let [kind, code, _, _, rest @ ..] =
            array_at::<{ icmp::HEADER_LEN }>(self.message, 0).ok_or(DropReason::Malformed)?;
        if let (Some(request), 0) = (icmp::is_echo_request(self.protocol, kind), code) {
            let [id @ .., _, _] = rest;
            let id = u16::from_be_bytes(id);
            return Ok(Payload::Echo { request, id });
        }
        let error = match self.src {
            // Fragmented errors are ignored, as is fragmented neighbour discovery (RFC 6980).
            _ if self.fragment.is_some() => return Ok(Payload::OtherIcmp),
            IpAddr::V4(_) => icmp::ReceivedErrorKind::from_v4(kind, code, rest),
            IpAddr::V6(_) => icmp::ReceivedErrorKind::from_v6(kind, code, rest),
        };
        error.map_or_else(|| self.parse_ndp(), |kind| self.parse_icmp_error(kind))
    }

    fn parse_icmp_error(&self, kind: icmp::ReceivedErrorKind) -> Result<Payload, DropReason> {
        self.verify_checksum()?;
        let quotation = self.message.get(icmp::HEADER_LEN..).unwrap_or(&[]);
        let at = self.frame_offset + icmp::HEADER_LEN;
        let quoted = match self.src {
            IpAddr::V4(_) => quoted::parse_v4(quotation, at)?,
            IpAddr::V6(_) => quoted::parse_v6(quotation, at)?,
        };
        Ok(quoted.map_or(Payload::OtherIcmp, |quoted| {
            Payload::IcmpError(IcmpError { kind, quoted })
        }))
    }

    /// Parses an ICMP message that is neither an echo nor an error. Only ICMPv6 has Neighbor Discovery.
    fn parse_ndp(&self) -> Result<Payload, DropReason> {
        let (IpAddr::V6(src), IpAddr::V6(dst)) = (self.src, self.dst) else {
            return Ok(Payload::OtherIcmp);
        };
        let ip_header = ndp::IpHeaderFields {
            src,
            dst,
            hop_limit: self.ttl,
        };
        match ndp::Message::parse(ip_header, self.message) {
            Ok(message) => self.verify_checksum().map(|()| Payload::Ndp(message)),
            Err(ndp::NdpError::OtherType(_)) => Ok(Payload::OtherIcmp),
            Err(ndp::NdpError::Invalid) => Err(DropReason::Malformed),
        }
    }

    fn verify_checksum(&self) -> Result<(), DropReason> {
        let start = checksum::pseudo_header_sum_if_required(
            self.src,
            self.dst,
            self.protocol,
            self.message.len(),
        );
        match start {
            Some(sum) if sum.add_bytes(self.message).is_intact() => Ok(()),
            Some(_) | None => Err(DropReason::BadChecksum),
        }
    }
}
