//! Clamps TCP's maximum segment size (RFC 9293 §3.7.1), for paths that drop ICMP "too big" errors.

use crate::bytes::{be16, write_be16_at};
use crate::checksum::ChecksumDelta;
use crate::packet::{IpPacket, Payload};
use crate::tcp;

/// Lowers the MSS option of a SYN to `mss` if it is larger, and returns whether it did.
///
/// Segments without SYN or without the option are left unchanged.
pub fn clamp_mss(frame: &mut [u8], packet: &IpPacket, mss: u16) -> bool {
    let is_syn = matches!(packet.payload, Payload::Tcp { flags, .. } if flags.syn());
    is_syn && lower_mss_option(frame, packet, mss).is_some()
}

fn lower_mss_option(frame: &mut [u8], packet: &IpPacket, mss: u16) -> Option<()> {
    let segment = frame.get_mut(packet.layout.l4_offset..packet.layout.ip_end)?;
    let header_len = tcp::Header::parse(segment)?.header_len;
    let at = tcp::mss_offset(segment.get(..header_len)?)?;
    let old = be16(segment, at)?;
    if old <= mss {
        return None;
    }
    // At an odd offset the value straddles two checksum words, so its bytes count swapped.
    let change = if at.is_multiple_of(2) {
        ChecksumDelta::none().replace_u16(old, mss)
    } else {
        ChecksumDelta::none().replace_u16(old.swap_bytes(), mss.swap_bytes())
    };
    let checksum = be16(segment, tcp::CHECKSUM_OFFSET)?;
    write_be16_at(segment, tcp::CHECKSUM_OFFSET, change.apply(checksum))?;
    write_be16_at(segment, at, mss)
}
