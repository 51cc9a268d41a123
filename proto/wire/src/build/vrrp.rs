//! Builds VRRP advertisements as whole frames from the virtual MAC (RFC 9568 §5.1, §7.2).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::{MacAddr, Protocol};

use super::OuterHeaders;
use crate::bytes::write_be16_at;
use crate::checksum::Sum;
use crate::packet::{self, Frame, Payload};
use crate::vrrp::{
    self, CHECKSUM_OFFSET, ChecksumForm, GROUP_V4, GROUP_V6, HEADER_LEN, Header, TTL,
};

/// There are more addresses than the 8-bit count field of an advertisement allows.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0} addresses, but an advertisement carries at most 255")]
pub struct TooManyAddresses(pub usize);

/// Writes an IPv4 VRRP advertisement for `addresses` from `src`, the primary address of the interface.
///
/// # Errors
/// More than 255 addresses; `out` is then empty.
pub fn vrrp_advertisement_v4(
    out: &mut Vec<u8>,
    src: Ipv4Addr,
    header: Header,
    addresses: &[Ipv4Addr],
    form: ChecksumForm,
) -> Result<(), TooManyAddresses> {
    let from = (MacAddr::vrrp_v4(header.vrid), IpAddr::V4(src));
    let to = (MacAddr::multicast_v4(GROUP_V4), IpAddr::V4(GROUP_V4));
    let headers = OuterHeaders::with_network_control_tos(from, to, Protocol::VRRP, TTL);
    let octets = addresses.iter().map(Ipv4Addr::octets);
    write_frame(out, &headers, header, octets, form)
}

/// Writes an IPv6 VRRP advertisement for `addresses`, the first of which must be link-local, from `src`, the link-local
/// address of the interface.
///
/// # Errors
/// More than 255 addresses; `out` is then empty.
pub fn vrrp_advertisement_v6(
    out: &mut Vec<u8>,
    src: Ipv6Addr,
    header: Header,
    addresses: &[Ipv6Addr],
) -> Result<(), TooManyAddresses> {
    let from = (MacAddr::vrrp_v6(header.vrid), IpAddr::V6(src));
    let to = (MacAddr::multicast_v6(GROUP_V6), IpAddr::V6(GROUP_V6));
    let headers = OuterHeaders::with_network_control_tos(from, to, Protocol::VRRP, TTL);
    let octets = addresses.iter().map(Ipv6Addr::octets);
    write_frame(out, &headers, header, octets, ChecksumForm::PseudoHeader)
}

/// Writes a well-formed advertisement for the reserved VRID 0, which every router discards, with `content` in place of
/// the addresses. The length of `content` must be a multiple of 16.
pub(crate) fn vrrp_message_without_vrid(
    out: &mut Vec<u8>,
    from: (MacAddr, IpAddr),
    content: &[u8],
) -> Option<()> {
    let (to, address_len) = match from.1 {
        IpAddr::V4(_) => ((MacAddr::multicast_v4(GROUP_V4), IpAddr::V4(GROUP_V4)), 4),
        IpAddr::V6(_) => ((MacAddr::multicast_v6(GROUP_V6), IpAddr::V6(GROUP_V6)), 16),
    };
    let headers = OuterHeaders::with_network_control_tos(from, to, Protocol::VRRP, TTL);
    headers.write(u16::try_from(HEADER_LEN + content.len()).ok()?, out)?;
    let count = u8::try_from(content.len() / address_len).ok()?;
    // Priority 1 and an interval of one second.
    out.extend([vrrp::VERSION_3_ADVERTISEMENT, 0, 1, count, 0, 100, 0, 0]);
    out.extend_from_slice(content);
    write_checksum(&headers, ChecksumForm::PseudoHeader, out)
}

/// Rewrites a multicast `advertisement` for one unicast peer, as keepalived's `unicast_peer` expects: only the
/// destination and the checksum change. `None` if the frame is not an advertisement or is of another family.
pub fn unicast_vrrp_advertisement(
    out: &mut Vec<u8>,
    advertisement: &[u8],
    (dst_mac, dst): (MacAddr, IpAddr),
    form: ChecksumForm,
) -> Option<()> {
    let Frame::Ip(packet) = packet::parse(advertisement).ok()? else {
        return None;
    };
    let message = advertisement.get(packet.layout.l4_offset..packet.layout.ip_end);
    let message = message.filter(|_| packet.payload == Payload::Vrrp)?;
    let from = (packet.src_mac, packet.src);
    let headers = OuterHeaders::with_network_control_tos(from, (dst_mac, dst), Protocol::VRRP, TTL);
    headers.write(u16::try_from(message.len()).ok()?, out)?;
    out.extend_from_slice(message);
    write_be16_at(out, headers.l4_offset() + CHECKSUM_OFFSET, 0)?;
    write_checksum(&headers, form, out)
}

/// Writes the VRRP checksum (RFC 9568 §5.2.8). Implementations differ only for IPv4, so IPv6 ignores `form`.
fn write_checksum(headers: &OuterHeaders, form: ChecksumForm, out: &mut [u8]) -> Option<()> {
    if headers.src.is_ipv6() || form == ChecksumForm::PseudoHeader {
        return headers.write_checksum(CHECKSUM_OFFSET, out);
    }
    let message = out.get_mut(headers.l4_offset()..)?;
    let checksum = Sum::new().add_bytes(message).checksum();
    write_be16_at(message, CHECKSUM_OFFSET, checksum)
}

fn write_frame<const N: usize>(
    out: &mut Vec<u8>,
    headers: &OuterHeaders,
    header: Header,
    addresses: impl ExactSizeIterator<Item = [u8; N]>,
    form: ChecksumForm,
) -> Result<(), TooManyAddresses> {
    let count = addresses.len();
    let written = u8::try_from(count).ok().and_then(|count| {
        let length = u16::try_from(HEADER_LEN + usize::from(count) * N).ok()?;
        headers.write(length, out)?;
        vrrp::write(header, count, addresses, out);
        write_checksum(headers, form, out)
    });
    written.ok_or_else(|| {
        out.clear();
        TooManyAddresses(count)
    })
}
