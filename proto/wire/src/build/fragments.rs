//! Fragmenting IPv4 for a smaller link (RFC 791 §3.2).

use std::net::IpAddr;

use crate::bytes::{array_at, be16, write_be16_at};
use crate::checksum::Sum;
use crate::ipv4;
use crate::packet::IpPacket;

/// The minimum MTU of an IPv4 link (RFC 791 §3.2).
const MIN_MTU: u16 = 68;
const MORE_FRAGMENTS: u16 = 0x2000;
/// The flag of IPv4 options that appear in every fragment, not only in the first (RFC 791 §3.1).
const OPTION_COPIED_FLAG: u8 = 0x80;

/// Why a packet was not fragmented.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FragmentError {
    /// The packet has the DF bit or is IPv6; the sender should get a "too big" ICMP error.
    #[error("the packet must not be fragmented")]
    DontFragment,
    /// The MTU cannot hold a header with all options and eight bytes of data.
    #[error("an MTU of {0} is below IPv4's minimum of 68")]
    MtuTooSmall(u16),
    /// The frame is not the one that the packet was parsed from.
    #[error("the frame is shorter than its packet")]
    FrameTooShort,
}

/// Splits an IPv4 packet into fragments that fit `mtu`, and passes each to `each` as a whole frame built in `scratch`.
/// Returns their number. A packet that fits is passed unchanged.
///
/// The packet may itself be a fragment. Its transport checksum must be complete; see
/// [`crate::rewrite::complete_l4_checksum`].
pub fn fragment_ipv4(
    scratch: &mut Vec<u8>,
    frame: &[u8],
    packet: &IpPacket,
    mtu: u16,
    mut each: impl FnMut(&[u8]),
) -> Result<usize, FragmentError> {
    scratch.clear();
    let too_short = FragmentError::FrameTooShort;
    let whole = frame.get(..packet.layout.ip_end).ok_or(too_short)?;
    if packet.ip_len() <= usize::from(mtu) {
        each(whole);
        return Ok(1);
    }
    if packet.dont_fragment || matches!(packet.src, IpAddr::V6(_)) {
        return Err(FragmentError::DontFragment);
    }
    if mtu < MIN_MTU {
        return Err(FragmentError::MtuTooSmall(mtu));
    }
    let mut rest = packet.l4(frame);
    let header = whole.get(..packet.layout.l4_offset).ok_or(too_short)?;
    let mut header = HeaderTemplate::new(header, packet.layout.l3).ok_or(too_short)?;
    let mut count = 0;
    while !rest.is_empty() {
        let (data, following) = rest.split_at(rest.len().min(header.max_data_len(mtu)));
        let more = !following.is_empty();
        header.write(scratch, data, more).ok_or(too_short)?;
        each(scratch);
        header
            .advance_to_next_fragment(data.len())
            .ok_or(too_short)?;
        rest = following;
        count += 1;
    }
    Ok(count)
}

/// The Ethernet and IP headers of the next fragment, without the final length and checksum.
struct HeaderTemplate {
    /// The header bytes: at most 14 for Ethernet and 60 for IPv4.
    bytes: [u8; 74],
    len: usize,
    ip_offset: usize,
    /// The fragment offset of the next fragment, in bytes.
    offset: usize,
    has_more_fragments: bool,
}

impl HeaderTemplate {
    fn new(header: &[u8], ip_offset: usize) -> Option<Self> {
        let mut bytes = [0; 74];
        bytes.get_mut(..header.len())?.copy_from_slice(header);
        let flags = be16(header, ip_offset + 6)?;
        Some(Self {
            bytes,
            len: header.len(),
            ip_offset,
            offset: usize::from(flags & 0x1fff) * 8,
            has_more_fragments: flags & MORE_FRAGMENTS != 0,
        })
    }

    /// The maximum data length of a fragment, rounded down to a multiple of 8 as fragment offsets require.
    fn max_data_len(&self, mtu: u16) -> usize {
        usize::from(mtu).saturating_sub(self.len - self.ip_offset) & !7
    }

    fn write(&self, out: &mut Vec<u8>, data: &[u8], more: bool) -> Option<()> {
        out.clear();
        out.extend_from_slice(self.bytes.get(..self.len)?);
        let header = out.get_mut(self.ip_offset..)?;
        write_be16_at(header, 2, u16::try_from(header.len() + data.len()).ok()?)?;
        let more = u16::from(more || self.has_more_fragments) * MORE_FRAGMENTS;
        write_be16_at(header, 6, u16::try_from(self.offset / 8).ok()? | more)?;
        write_be16_at(header, ipv4::offset::CHECKSUM, 0)?;
        let checksum = Sum::new().add_bytes(header).checksum();
        write_be16_at(header, ipv4::offset::CHECKSUM, checksum)?;
        out.extend_from_slice(data);
        Some(())
    }

    /// Advances the offset by `length` bytes, and removes the options that only the first fragment carries.
    fn advance_to_next_fragment(&mut self, length: usize) -> Option<()> {
        self.offset += length;
        let before = self.bytes;
        let options_at = self.ip_offset + ipv4::HEADER_LEN;
        let mut len = options_at;
        let options = ipv4::options(before.get(options_at..self.len)?);
        for (kind, option) in options.map_while(Result::ok) {
            if kind & OPTION_COPIED_FLAG != 0 {
                let end = len + option.len();
                self.bytes.get_mut(len..end)?.copy_from_slice(option);
                len = end;
            }
        }
        // Pad the last word with End of Option List bytes.
        self.bytes.get_mut(len..)?.fill(0);
        self.len = self.ip_offset + (len - self.ip_offset).next_multiple_of(4);
        let [first] = array_at(&self.bytes, self.ip_offset)?;
        let words = u8::try_from((self.len - self.ip_offset) / 4).ok()?;
        *self.bytes.get_mut(self.ip_offset)? = first & 0xf0 | words;
        Some(())
    }
}
