//! Rebuilds a packet with another payload or transport, for changes that alter its length.

use types::{FlowKey, MacAddr, Protocol};

use super::OuterHeaders;
use crate::bytes::{be16, be32, byte_at, write_at, write_be16_at};
use crate::svr::TcpSeqAck;
use crate::tcp::{self, TcpFlags};
use crate::{icmp, udp};

/// The header fields and payload from which [`rebuild_frame`] builds a frame.
#[derive(Clone, Copy, Debug)]
pub struct FrameParts<'a> {
    /// The destination MAC address.
    pub dst_mac: MacAddr,
    /// The source MAC address.
    pub src_mac: MacAddr,
    /// Addresses, ports and the protocol.
    pub key: FlowKey,
    /// Type of service or traffic class.
    pub tos: u8,
    /// TTL or hop limit.
    pub ttl: u8,
    /// The origin of the TCP header fields other than the ports; unused for other protocols.
    pub tcp_header: TcpHeaderSource<'a>,
    /// The TCP or UDP payload, or a whole ICMP echo message, whose identifier is replaced from `key`.
    pub data: &'a [u8],
}

/// The origin of a rebuilt frame's TCP header: the router itself or an original segment.
#[derive(Clone, Copy, Debug)]
pub enum TcpHeaderSource<'a> {
    /// A header that the router originates, with sequence numbers that a firewall on the path has already seen.
    Generated(TcpSeqAck),
    /// The header of an original TCP segment, whose data is sent whole or split over several frames.
    Original {
        /// The original TCP header, with its options.
        header: &'a [u8],
        /// The offset of this frame's data in the original segment's data.
        data_offset: usize,
        /// Whether this frame carries the end of the original segment's data.
        is_last: bool,
    },
}

/// Writes a frame with the given headers and payload into `out`; `None` if they are inconsistent.
pub fn rebuild_frame(out: &mut Vec<u8>, parts: &FrameParts<'_>) -> Option<()> {
    let FrameParts { key, data, .. } = *parts;
    let headers = OuterHeaders {
        dst_mac: parts.dst_mac,
        src_mac: parts.src_mac,
        src: key.src.ip,
        dst: key.dst.ip,
        protocol: key.protocol,
        tos: parts.tos,
        ttl: parts.ttl,
    };
    let header_len = match (key.protocol, parts.tcp_header) {
        (Protocol::TCP, TcpHeaderSource::Generated(_)) => tcp::HEADER_LEN,
        (Protocol::TCP, TcpHeaderSource::Original { header, .. }) => header.len(),
        (Protocol::UDP, _) => udp::HEADER_LEN,
        _ => 0,
    };
    let length = u16::try_from(header_len + data.len()).ok()?;
    headers.write(length.checked_add(20).map(|_| length)?, out)?;
    let at = out.len();
    let port_pair = [key.src.port, key.dst.port];
    let checksum = match key.protocol {
        Protocol::TCP => {
            out.extend(port_pair.into_iter().flat_map(u16::to_be_bytes));
            write_tcp_header(out, at, parts.tcp_header)?;
            tcp::CHECKSUM_OFFSET
        }
        Protocol::UDP => {
            let words = port_pair.into_iter().chain([length, 0]);
            out.extend(words.flat_map(u16::to_be_bytes));
            udp::CHECKSUM_OFFSET
        }
        Protocol::ICMP | Protocol::ICMPV6 => icmp::CHECKSUM_OFFSET,
        _ => return None,
    };
    out.extend(data);
    if key.protocol.is_icmp() {
        let id = key.src.port | key.dst.port;
        write_be16_at(out, at + icmp::IDENTIFIER_OFFSET, id)?;
    }
    write_be16_at(out, at + checksum, 0)?;
    headers.write_checksum(checksum, out)?;
    // A UDP checksum of 0 would mean that there is none (RFC 768).
    if key.protocol == Protocol::UDP && be16(out, at + checksum)? == 0 {
        write_be16_at(out, at + checksum, 0xffff)?;
    }
    Some(())
}

/// Appends the TCP header fields after the ports. The header starts at offset `at`.
fn write_tcp_header(out: &mut Vec<u8>, at: usize, segment: TcpHeaderSource<'_>) -> Option<()> {
    const SEQ_OFFSET: usize = 4;
    const FLAGS_OFFSET: usize = 13;
    const CWR: u8 = 0x80;
    match segment {
        TcpHeaderSource::Generated(TcpSeqAck { seq, ack }) => {
            out.extend([seq, ack].into_iter().flat_map(u32::to_be_bytes));
            let flags = TcpFlags::ACK.with(TcpFlags::PSH);
            out.extend([5 << 4, flags.0, 0xff, 0xff, 0, 0, 0, 0]);
            Some(())
        }
        TcpHeaderSource::Original {
            header,
            data_offset,
            is_last,
        } => {
            out.extend(header.get(SEQ_OFFSET..)?);
            let mut flags = byte_at(header, FLAGS_OFFSET)?;
            let mut seq = be32(header, SEQ_OFFSET)?;
            if data_offset > 0 {
                let before = u32::try_from(data_offset).ok()? + u32::from(TcpFlags(flags).syn());
                seq = seq.wrapping_add(before);
                flags &= !(CWR | TcpFlags::SYN.0);
            }
            if !is_last {
                flags &= !TcpFlags::FIN.with(TcpFlags::PSH).0;
            }
            write_at(out, at + SEQ_OFFSET, seq.to_be_bytes())?;
            write_at(out, at + FLAGS_OFFSET, [flags])
        }
    }
}
