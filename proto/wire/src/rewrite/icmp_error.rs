//! Translates the addresses of an ICMP error and of the packet that it quotes.
//!
//! The receiver finds its connection by the quoted packet, so the quotation must be restored to what the receiver sent
//! (RFC 5508 §4.2). Quoted checksums are updated too.

use std::net::IpAddr;

use types::{Endpoint, Protocol};

use super::{RewriteError, network, patch_checksum, recompute_checksum, set_echo_id, set_ports};
use crate::checksum::ChecksumDelta;
use crate::packet::{IpPacket, Payload, QuotedPacket};
use crate::{icmp, tcp, udp};

/// Rewrites an ICMP error's addresses to `outer` and its quoted packet's endpoints to `embedded`, and recomputes the
/// error's checksum.
///
/// For a quoted echo, the identifier is taken from the same endpoint as in [`super::translate`].
///
/// # Errors
/// `UnsupportedPayload` if the packet is not an ICMP error about a packet with a flow key.
pub fn translate_icmp_error(
    frame: &mut [u8],
    packet: &IpPacket,
    outer: (IpAddr, IpAddr),
    embedded: (Endpoint, Endpoint),
) -> Result<(), RewriteError> {
    let Payload::IcmpError(error) = packet.payload else {
        return Err(RewriteError::UnsupportedPayload);
    };
    let (src, dst) = embedded;
    let inner = &error.quoted;
    let change = network::set_addresses(frame, inner.layout.l3, src.ip, dst.ip)?;
    let quoted = frame
        .get_mut(..inner.layout.ip_end)
        .ok_or(RewriteError::FrameTooShort)?;
    match inner.is_echo_request {
        Some(request) => {
            let id = if request { src.port } else { dst.port };
            set_echo_id(quoted, inner.layout, inner.key.src.ip, id, change)?;
        }
        None if inner.key.protocol.is_portless() => {}
        None => rewrite_quoted_ports(quoted, inner, (src.port, dst.port), change)?,
    }
    let (src, dst) = outer;
    network::set_addresses(frame, packet.layout.l3, src, dst).map(|_| ())?;
    let renewed = IpPacket {
        src,
        dst,
        ..*packet
    };
    recompute_checksum(frame, &renewed, icmp::CHECKSUM_OFFSET).ok_or(RewriteError::FrameTooShort)
}

fn rewrite_quoted_ports(
    quoted: &mut [u8],
    inner: &QuotedPacket,
    (src, dst): (u16, u16),
    addresses: ChecksumDelta,
) -> Result<(), RewriteError> {
    let l4 = inner.layout.l4_offset;
    let change = set_ports(quoted, l4, src, dst, addresses)?;
    if inner.key.protocol == Protocol::UDP {
        let at = l4 + udp::CHECKSUM_OFFSET;
        patch_checksum(quoted, at, |sum| change.apply_udp(sum))
    } else if quoted.len() >= l4 + tcp::CHECKSUM_OFFSET + 2 {
        patch_checksum(quoted, l4 + tcp::CHECKSUM_OFFSET, |sum| change.apply(sum))
    } else {
        // A minimal quotation ends before the TCP checksum.
        Ok(())
    }
}
