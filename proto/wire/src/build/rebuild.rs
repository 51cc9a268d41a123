//! Rebuilds a packet with another payload or transport, for changes that alter its length.

use types::{FlowKey, MacAddr, Protocol};

use super::{ChecksumScope, OuterHeaders};
use crate::bytes::{be16, be32, byte, put, put16};
use crate::svr::TcpNumbers;
use crate::tcp::{self, TcpFlags};
use crate::{icmp, udp};

/// The fields of a frame to be rebuilt by `remake`.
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
    /// For TCP, the source of the header fields other than the ports.
    pub segment: Segment<'a>,
    /// The TCP or UDP payload, or a whole ICMP echo message, whose identifier is replaced from `key`.
    pub data: &'a [u8],
}

/// Where a TCP header comes from.
#[derive(Clone, Copy, Debug)]
pub enum Segment<'a> {
    /// A header that the router originates, with sequence numbers that a firewall on the path has already seen.
    Own(TcpNumbers),
    /// The header of an original segment whose data is sent whole or in pieces.
    Piece {
        /// The original TCP header, with its options.
        header: &'a [u8],
        /// The offset of this piece in the original segment's data.
        skipped: usize,
        /// Whether this is the last piece.
        is_last: bool,
    },
}

/// Writes the frame into `out`; `None` if its parts are inconsistent.
pub fn remake(out: &mut Vec<u8>, remade: &FrameParts<'_>) -> Option<()> {
    let FrameParts { key, data, .. } = *remade;
    let envelope = OuterHeaders {
        dst_mac: remade.dst_mac,
        src_mac: remade.src_mac,
        src: key.src.ip,
        dst: key.dst.ip,
        protocol: key.protocol,
        tos: remade.tos,
        ttl: remade.ttl,
    };
    let header_len = match (key.protocol, remade.segment) {
        (Protocol::TCP, Segment::Own(_)) => tcp::HEADER_LEN,
        (Protocol::TCP, Segment::Piece { header, .. }) => header.len(),
        (Protocol::UDP, _) => udp::HEADER_LEN,
        _ => 0,
    };
    let length = u16::try_from(header_len + data.len()).ok()?;
    envelope.write(length.checked_add(20).map(|_| length)?, out)?;
    let at = out.len();
    let ports = [key.src.port, key.dst.port];
    let checksum = match key.protocol {
        Protocol::TCP => {
            out.extend(ports.into_iter().flat_map(u16::to_be_bytes));
            write_tcp(out, at, remade.segment)?;
            tcp::CHECKSUM
        }
        Protocol::UDP => {
            let words = ports.into_iter().chain([length, 0]);
            out.extend(words.flat_map(u16::to_be_bytes));
            udp::CHECKSUM
        }
        Protocol::ICMP | Protocol::ICMPV6 => icmp::CHECKSUM,
        _ => return None,
    };
    out.extend(data);
    if key.protocol.is_icmp() {
        put16(out, at + icmp::IDENTIFIER, key.src.port | key.dst.port)?;
    }
    put16(out, at + checksum, 0)?;
    let covers = match key.protocol {
        Protocol::ICMP => ChecksumScope::Message,
        _ => ChecksumScope::PseudoHeader,
    };
    envelope.write_checksum(checksum, covers, out)?;
    // A UDP checksum of 0 would mean that there is none (RFC 768).
    if key.protocol == Protocol::UDP && be16(out, at + checksum)? == 0 {
        put16(out, at + checksum, 0xffff)?;
    }
    Some(())
}

/// Appends the TCP header fields after the ports. The header starts at offset `at`.
fn write_tcp(out: &mut Vec<u8>, at: usize, segment: Segment<'_>) -> Option<()> {
    const SEQ: usize = 4;
    const FLAGS: usize = 13;
    const CWR: u8 = 0x80;
    match segment {
        Segment::Own(TcpNumbers { seq, ack }) => {
            out.extend([seq, ack].into_iter().flat_map(u32::to_be_bytes));
            let flags = TcpFlags::ACK.with(TcpFlags::PSH);
            out.extend([5 << 4, flags.0, 0xff, 0xff, 0, 0, 0, 0]);
            Some(())
        }
        Segment::Piece {
            header,
            skipped,
            is_last,
        } => {
            out.extend(header.get(SEQ..)?);
            let mut flags = byte(header, FLAGS)?;
            let mut seq = be32(header, SEQ)?;
            if skipped > 0 {
                let before = u32::try_from(skipped).ok()? + u32::from(TcpFlags(flags).syn());
                seq = seq.wrapping_add(before);
                flags &= !(CWR | TcpFlags::SYN.0);
            }
            if !is_last {
                flags &= !TcpFlags::FIN.with(TcpFlags::PSH).0;
            }
            put(out, at + SEQ, seq.to_be_bytes())?;
            put(out, at + FLAGS, [flags])
        }
    }
}
