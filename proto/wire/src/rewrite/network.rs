//! Rewrites the addresses and TTL of an IP header at any offset in a frame.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::RewriteError;
use crate::bytes::{array_at, be16, write_at, write_be16_at};
use crate::checksum::ChecksumDelta;
use crate::{ipv4, ipv6};

/// Rewrites both addresses of the IP header at `l3`, and the IPv4 header checksum. Returns the update for checksums
/// that cover a pseudo-header.
#[inline]
pub(super) fn set_addresses(
    frame: &mut [u8],
    l3: usize,
    src: IpAddr,
    dst: IpAddr,
) -> Result<ChecksumDelta, RewriteError> {
    let header = frame.get_mut(l3..).ok_or(RewriteError::FrameTooShort)?;
    let version = header.first().ok_or(RewriteError::FrameTooShort)? >> 4;
    match (version, src, dst) {
        (4, IpAddr::V4(src), IpAddr::V4(dst)) => {
            set_addresses_v4(header, src, dst).ok_or(RewriteError::FrameTooShort)
        }
        (6, IpAddr::V6(src), IpAddr::V6(dst)) => {
            set_addresses_v6(header, src, dst).ok_or(RewriteError::FrameTooShort)
        }
        _ => Err(RewriteError::FamilyMismatch),
    }
}

#[inline]
fn set_addresses_v4(header: &mut [u8], src: Ipv4Addr, dst: Ipv4Addr) -> Option<ChecksumDelta> {
    let header = header.first_chunk_mut::<{ ipv4::HEADER_LEN }>()?;
    let old_src = Ipv4Addr::from_octets(array_at(header, ipv4::offset::SOURCE)?);
    let old_dst = Ipv4Addr::from_octets(array_at(header, ipv4::offset::DESTINATION)?);
    let change = ChecksumDelta::none()
        .replace_ipv4(old_src, src)
        .replace_ipv4(old_dst, dst);
    let checksum = be16(header, ipv4::offset::CHECKSUM)?;
    write_be16_at(header, ipv4::offset::CHECKSUM, change.apply(checksum))?;
    write_at(header, ipv4::offset::SOURCE, src.octets())?;
    write_at(header, ipv4::offset::DESTINATION, dst.octets())?;
    Some(change)
}

#[inline]
fn set_addresses_v6(header: &mut [u8], src: Ipv6Addr, dst: Ipv6Addr) -> Option<ChecksumDelta> {
    let header = header.first_chunk_mut::<{ ipv6::HEADER_LEN }>()?;
    let old_src = Ipv6Addr::from_octets(array_at(header, ipv6::offset::SOURCE)?);
    let old_dst = Ipv6Addr::from_octets(array_at(header, ipv6::offset::DESTINATION)?);
    write_at(header, ipv6::offset::SOURCE, src.octets())?;
    write_at(header, ipv6::offset::DESTINATION, dst.octets())?;
    let change = ChecksumDelta::none().replace_ipv6(old_src, src);
    Some(change.replace_ipv6(old_dst, dst))
}

/// Sets the TTL of the IPv4 header at `l3`, and updates the header checksum.
#[inline]
pub(crate) fn set_ttl(frame: &mut [u8], l3: usize, ttl: u8) -> Option<()> {
    let header = frame
        .get_mut(l3..)?
        .first_chunk_mut::<{ ipv4::HEADER_LEN }>()?;
    let [old, protocol] = array_at(header, ipv4::offset::TTL)?;
    let word = |ttl| u16::from_be_bytes([ttl, protocol]);
    let checksum = be16(header, ipv4::offset::CHECKSUM)?;
    let change = ChecksumDelta::none().replace_u16(word(old), word(ttl));
    write_be16_at(header, ipv4::offset::CHECKSUM, change.apply(checksum))?;
    write_at(header, ipv4::offset::TTL, [ttl])
}
