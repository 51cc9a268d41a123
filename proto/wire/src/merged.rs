//! Restores the packets that GRO has merged into one frame, or that a sender has left to GSO.
//!
//! The packets are TCP or UDP, directly or inside one tunnel: IP in IP, GRE or any tunnel over UDP. The kernel reports
//! only where the innermost transport header starts. The inner IP header is the one that ends there and whose length
//! covers the rest of the frame, so the tunnel's own header is copied without being understood.

use std::net::IpAddr;

use types::Protocol;

use crate::bytes::{be16, be32, byte_at, write_at, write_be16_at};
use crate::checksum::{Sum, pseudo_header_sum};
use crate::packet::IpPacket;
use crate::tcp::TcpFlags;
use crate::{ipv4, ipv6, tcp, udp};

const IPV4_IN_IP: Protocol = Protocol(4);
const IPV6_IN_IP: Protocol = Protocol(41);
const GRE: Protocol = Protocol(47);
const GRE_HAS_CHECKSUM: u16 = 0x8000;
/// The GRE Key Present flag (RFC 2890). It and the checksum flag are the only GRE flags that a GSO frame can have.
const GRE_HAS_KEY: u16 = 0x2000;
const TCP_CWR: u8 = 0x80;
/// The longest inner IP header that is searched for, with its options or extension headers.
const MAX_INNER_HEADER_LEN: usize = 256;
/// The maximum number of packets into which one GSO frame is split. It bounds the work for a frame with a tiny segment
/// size, but still allows 64 KiB at the smallest segment size that Linux uses.
const MAX_SEGMENTS_PER_FRAME: usize = 8_192;

/// The offsets, addresses and protocol of one IP header in a GSO frame: the outer header of a tunnel, or the inner one.
#[derive(Clone, Copy, Debug)]
struct IpLayer {
    l3: usize,
    l4: usize,
    src: IpAddr,
    dst: IpAddr,
    protocol: Protocol,
}

/// A GSO (generic segmentation offload) frame: the data of several packets behind a single copy of their headers.
#[derive(Clone, Copy, Debug)]
pub struct GsoFrame<'a> {
    headers: &'a [u8],
    data: &'a [u8],
    segment_size: usize,
    /// The outer layer, if the packets are in a tunnel.
    tunnel: Option<IpLayer>,
    inner: IpLayer,
}

impl<'a> GsoFrame<'a> {
    /// Locates the headers of `frame`, from which `packet` was parsed. The innermost TCP or UDP header is at `transport`,
    /// and each packet but the last has `segment_size` bytes of data. Returns `None` if the frame does not match that.
    pub fn parse(
        frame: &'a [u8],
        packet: &IpPacket,
        transport: usize,
        segment_size: usize,
    ) -> Option<Self> {
        let frame = frame.get(..packet.layout.ip_end)?;
        let outer = IpLayer {
            l3: packet.layout.l3,
            l4: packet.layout.l4_offset,
            src: packet.src,
            dst: packet.dst,
            protocol: packet.protocol,
        };
        let (tunnel, inner) = if transport == outer.l4 {
            (None, outer)
        } else {
            let earliest = outer.l4 + outer.tunnel_header_len(frame)?;
            (
                Some(outer),
                IpLayer::find_header_ending_at(frame, earliest, transport)?,
            )
        };
        let header_len = match inner.protocol {
            Protocol::TCP => tcp::Header::parse(frame.get(transport..)?)?.header_len,
            Protocol::UDP => udp::HEADER_LEN,
            _ => return None,
        };
        let (headers, data) = frame.split_at_checked(transport + header_len)?;
        let is_valid = packet.fragment.is_none()
            && segment_size > 0
            && data.len().div_ceil(segment_size) <= MAX_SEGMENTS_PER_FRAME;
        is_valid.then_some(Self {
            headers,
            data,
            segment_size,
            tunnel,
            inner,
        })
    }

    /// The number of packets in the frame: at least one.
    pub fn packet_count(&self) -> usize {
        self.data.len().div_ceil(self.segment_size).max(1)
    }

    /// Builds the packet `index` in `out` as a whole frame with complete checksums. Returns `None` if there is no such
    /// packet.
    pub fn write_packet(&self, index: usize, out: &mut Vec<u8>) -> Option<()> {
        (index < self.packet_count()).then_some(())?;
        let offset = index * self.segment_size;
        let rest = self.data.get(offset..)?;
        out.clear();
        out.extend_from_slice(self.headers);
        out.extend_from_slice(rest.get(..self.segment_size).unwrap_or(rest));
        let (inner, number) = (self.inner, u16::try_from(index).ok()?);
        inner.update_ip_header(out, number)?;
        if inner.protocol == Protocol::TCP {
            update_tcp_header_for_segment(
                out.get_mut(inner.l4..)?,
                offset,
                rest.len() <= self.segment_size,
            )?;
            inner.write_checksum(out, tcp::CHECKSUM_OFFSET)?;
        } else {
            inner.update_udp_header(out)?;
        }
        // The tunnel's checksum covers the inner packet, so it comes last.
        self.tunnel
            .map_or(Some(()), |it| it.update_tunnel_headers(out, number))
    }
}

impl IpLayer {
    /// The minimum length of the tunnel header at `l4`; `None` if this is not a tunnel whose packets can be merged.
    fn tunnel_header_len(self, frame: &[u8]) -> Option<usize> {
        match self.protocol {
            IPV4_IN_IP | IPV6_IN_IP => Some(0),
            Protocol::UDP => Some(udp::HEADER_LEN),
            GRE => {
                let flags = be16(frame, self.l4)?;
                let length = 4 + 4 * flags.count_ones() as usize;
                (flags & !(GRE_HAS_CHECKSUM | GRE_HAS_KEY) == 0).then_some(length)
            }
            _ => None,
        }
    }

    /// Finds the IP header that starts at or after `earliest` and ends at `l4`.
    fn find_header_ending_at(frame: &[u8], earliest: usize, l4: usize) -> Option<Self> {
        let longest = l4.checked_sub(earliest)?.min(MAX_INNER_HEADER_LEN);
        let mut lengths = (ipv4::HEADER_LEN..=longest).step_by(4);
        lengths.find_map(|length| Self::parse_at(frame, l4 - length).filter(|it| it.l4 == l4))
    }

    /// Parses an unfragmented IP packet that starts at `l3` and ends with the frame.
    fn parse_at(frame: &[u8], l3: usize) -> Option<Self> {
        let packet = frame.get(l3..)?;
        if let Ok(header) = ipv4::Header::parse(packet) {
            let is_fragment = header.more_fragments || header.fragment_offset > 0;
            return (header.total_len == packet.len() && !is_fragment).then_some(Self {
                l3,
                l4: l3 + header.header_len,
                src: header.src.into(),
                dst: header.dst.into(),
                protocol: header.protocol,
            });
        }
        let header = ipv6::Header::parse(packet)?;
        let payload = packet.get(ipv6::HEADER_LEN..)?;
        let upper = ipv6::find_upper_layer(header.next_header, payload).ok()?;
        (header.payload_len == payload.len() && upper.fragment.is_none()).then_some(Self {
            l3,
            l4: l3 + ipv6::HEADER_LEN + upper.offset,
            src: header.src.into(),
            dst: header.dst.into(),
            protocol: upper.protocol,
        })
    }

    /// Sets the length in the IP header. In IPv4, also adds `number` to the identification, as GSO does.
    fn update_ip_header(self, frame: &mut [u8], number: u16) -> Option<()> {
        let length = frame.len().checked_sub(self.l3)?;
        let header = frame.get_mut(self.l3..self.l4)?;
        if self.src.is_ipv6() {
            let length = length.checked_sub(ipv6::HEADER_LEN)?;
            return write_be16_at(header, 4, u16::try_from(length).ok()?);
        }
        let id = be16(header, 4)?.wrapping_add(number);
        write_be16_at(header, 2, u16::try_from(length).ok()?)?;
        write_be16_at(header, 4, id)?;
        write_be16_at(header, ipv4::offset::CHECKSUM, 0)?;
        let checksum = Sum::new().add_bytes(header).checksum();
        write_be16_at(header, ipv4::offset::CHECKSUM, checksum)
    }

    /// Sets the UDP length, and the checksum unless the sender uses none.
    fn update_udp_header(self, frame: &mut [u8]) -> Option<()> {
        let length = u16::try_from(frame.len().checked_sub(self.l4)?).ok()?;
        write_be16_at(frame, self.l4 + 4, length)?;
        if be16(frame, self.l4 + udp::CHECKSUM_OFFSET)? == 0 {
            return Some(());
        }
        self.write_checksum(frame, udp::CHECKSUM_OFFSET)
    }

    fn update_tunnel_headers(self, frame: &mut [u8], number: u16) -> Option<()> {
        self.update_ip_header(frame, number)?;
        match self.protocol {
            Protocol::UDP => self.update_udp_header(frame),
            GRE if be16(frame, self.l4)? & GRE_HAS_CHECKSUM != 0 => {
                let message = frame.get_mut(self.l4..)?;
                write_be16_at(message, 4, 0)?;
                let checksum = Sum::new().add_bytes(message).checksum();
                write_be16_at(message, 4, checksum)
            }
            _ => Some(()),
        }
    }

    /// Computes the TCP or UDP checksum, whose field is at offset `at` of the header.
    fn write_checksum(self, frame: &mut [u8], at: usize) -> Option<()> {
        let message = frame.get_mut(self.l4..)?;
        write_be16_at(message, at, 0)?;
        let start = pseudo_header_sum(self.src, self.dst, self.protocol, message.len())?;
        let checksum = match (start.add_bytes(message).checksum(), self.protocol) {
            (0, Protocol::UDP) => 0xffff,
            (checksum, _) => checksum,
        };
        write_be16_at(message, at, checksum)
    }
}

/// Adapts a TCP header to the segment whose data starts at `offset`. Only the first segment keeps CWR, and only the
/// last keeps FIN and PSH.
fn update_tcp_header_for_segment(header: &mut [u8], offset: usize, is_last: bool) -> Option<()> {
    let seq = be32(header, 4)?.wrapping_add(u32::try_from(offset).ok()?);
    let mut flags = byte_at(header, 13)?;
    if offset > 0 {
        flags &= !TCP_CWR;
    }
    if !is_last {
        flags &= !TcpFlags::FIN.with(TcpFlags::PSH).0;
    }
    write_at(header, 4, seq.to_be_bytes())?;
    write_at(header, 13, [flags])
}
