//! Reads and writes fields at an offset without panics: `None` means that the buffer is too short.
//!
//! The optimiser removes the bounds checks for fixed-size arrays and constant offsets, so parsers may read field by
//! field.

use std::net::IpAddr;

#[inline]
pub(crate) fn array_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

#[inline]
pub(crate) fn byte_at(bytes: &[u8], at: usize) -> Option<u8> {
    bytes.get(at).copied()
}

#[inline]
pub(crate) fn be16(bytes: &[u8], at: usize) -> Option<u16> {
    array_at(bytes, at).map(u16::from_be_bytes)
}

#[inline]
pub(crate) fn be32(bytes: &[u8], at: usize) -> Option<u32> {
    array_at(bytes, at).map(u32::from_be_bytes)
}

/// Writes `value` at offset `at`; changes nothing if it does not fit.
#[inline]
pub(crate) fn write_at<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) -> Option<()> {
    *bytes.get_mut(at..)?.first_chunk_mut()? = value;
    Some(())
}

/// Writes a big-endian 16-bit number at offset `at`; changes nothing if it does not fit.
#[inline]
pub(crate) fn write_be16_at(bytes: &mut [u8], at: usize, value: u16) -> Option<()> {
    write_at(bytes, at, value.to_be_bytes())
}

/// Reads an IP address from exactly 4 or 16 bytes.
pub(crate) fn parse_ip(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from).ok();
    v4.or_else(|| <[u8; 16]>::try_from(bytes).map(IpAddr::from).ok())
}

pub(crate) fn append_ip(out: &mut Vec<u8>, address: IpAddr) {
    match address {
        IpAddr::V4(ip) => out.extend(ip.octets()),
        IpAddr::V6(ip) => out.extend(ip.octets()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_beyond_the_end_are_neither_read_nor_written() {
        let mut bytes = [1, 2, 3];
        assert_eq!(be16(&bytes, 1), Some(0x0203));
        assert_eq!(be16(&bytes, 2), None);
        assert_eq!(be16(&bytes, usize::MAX), None);
        assert_eq!(write_be16_at(&mut bytes, 2, 9), None);
        assert_eq!(write_be16_at(&mut bytes, 1, 0x0908), Some(()));
        assert_eq!(bytes, [1, 9, 8]);
    }
}
