//! Parses the packet quoted in an ICMP error, which may be truncated and have stale checksums.
//!
//! Eight bytes of the transport header suffice (RFC 792); they hold both ports or the identifier.

use std::net::IpAddr;

use types::{DropReason, Endpoint, FlowKey, Protocol};

use super::{HeaderOffsets, QuotedPacket, flow_key_ports_for_echo};
use crate::bytes::{array_at, be16};
use crate::{icmp, ipv4, ipv6};

/// Parses the IPv4 packet quoted in an ICMP error, at offset `l3` of the frame. `None` if it has no flow key: a
/// non-first fragment, or ICMP other than echo.
pub(super) fn parse_v4(quotation: &[u8], l3: usize) -> Result<Option<QuotedPacket>, DropReason> {
    let header = ipv4::Header::parse_quoted(quotation).ok_or(DropReason::Malformed)?;
    if header.fragment_offset > 0 {
        return Ok(None);
    }
    // Exclude extensions (RFC 4884) and padding after the quoted packet's length. Some routers quote a modified length,
    // so always keep the ports.
    let claimed_len = header.total_len.max(header.header_len + 8);
    let end = claimed_len.min(quotation.len());
    let transport = quotation
        .get(header.header_len..end)
        .ok_or(DropReason::Malformed)?;
    let layout = HeaderOffsets {
        l3,
        l4_offset: l3 + header.header_len,
        ip_end: l3 + end,
    };
    let ends = (IpAddr::V4(header.src), IpAddr::V4(header.dst));
    parse_transport(ends, header.protocol, transport, layout)
}

/// Parses the IPv6 packet quoted in an ICMPv6 error, at offset `l3` of the frame.
pub(super) fn parse_v6(quotation: &[u8], l3: usize) -> Result<Option<QuotedPacket>, DropReason> {
    let header = ipv6::Header::parse(quotation).ok_or(DropReason::Malformed)?;
    let end = (ipv6::HEADER_LEN + header.payload_len).min(quotation.len());
    let extended = quotation
        .get(ipv6::HEADER_LEN..end)
        .ok_or(DropReason::Malformed)?;
    // An unsupported or truncated extension header chain matches no session.
    let Ok(upper) = ipv6::find_upper_layer(header.next_header, extended) else {
        return Ok(None);
    };
    if upper.fragment.is_some_and(|fragment| fragment.offset > 0) {
        return Ok(None);
    }
    let transport = extended.get(upper.offset..).ok_or(DropReason::Malformed)?;
    let layout = HeaderOffsets {
        l3,
        l4_offset: l3 + ipv6::HEADER_LEN + upper.offset,
        ip_end: l3 + end,
    };
    let ends = (IpAddr::V6(header.src), IpAddr::V6(header.dst));
    parse_transport(ends, upper.protocol, transport, layout)
}

fn parse_transport(
    (src, dst): (IpAddr, IpAddr),
    protocol: Protocol,
    transport: &[u8],
    layout: HeaderOffsets,
) -> Result<Option<QuotedPacket>, DropReason> {
    let with_ports = |(src_port, dst_port), is_echo_request| {
        let (src, dst) = (Endpoint::new(src, src_port), Endpoint::new(dst, dst_port));
        let key = FlowKey { src, dst, protocol };
        Some(QuotedPacket {
            key,
            layout,
            is_echo_request,
        })
    };
    if protocol.is_portless() {
        return Ok(with_ports((0, 0), None));
    }
    if !has_ports_or_echo_id(protocol, src) {
        return Ok(None);
    }
    let first @ [kind, ..] = array_at::<8>(transport, 0).ok_or(DropReason::Malformed)?;
    let is_echo_request = icmp::is_echo_request(protocol, kind);
    if protocol.is_icmp() && is_echo_request.is_none() {
        return Ok(None);
    }
    let word = |at| be16(&first, at).ok_or(DropReason::Malformed);
    let ports = match is_echo_request {
        None => (word(0)?, word(2)?),
        Some(request) => flow_key_ports_for_echo(request, word(icmp::IDENTIFIER_OFFSET)?),
    };
    Ok(with_ports(ports, is_echo_request))
}

/// Whether `protocol` is TCP, UDP or the ICMP version of the address `family`.
fn has_ports_or_echo_id(protocol: Protocol, family: IpAddr) -> bool {
    match protocol {
        Protocol::TCP | Protocol::UDP => true,
        Protocol::ICMP => family.is_ipv4(),
        Protocol::ICMPV6 => family.is_ipv6(),
        _ => false,
    }
}
