//! Encoding primitives: integers, addresses and strings.

use std::net::IpAddr;

/// Appends `number` as an LEB128 varint: seven bits per byte, lowest first, with the high bit as continuation flag.
#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    loop {
        let low = u8::try_from(number & 0x7f).unwrap_or_default();
        number >>= 7;
        if number == 0 {
            out.push(low);
            return;
        }
        out.push(low | 0x80);
    }
}

/// Appends the 4 or 16 bytes of `address`. The caller must encode the address family separately.
pub(super) fn put_address(out: &mut Vec<u8>, address: IpAddr) {
    match address {
        IpAddr::V4(address) => out.extend_from_slice(&address.octets()),
        IpAddr::V6(address) => out.extend_from_slice(&address.octets()),
    }
}

/// Appends the length of `text` as a varint, followed by its UTF-8 bytes.
pub(super) fn put_text(out: &mut Vec<u8>, text: &str) {
    put_varint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

/// A cursor that decodes values from the front of a byte slice. Its methods return `None` on truncated or invalid
/// input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) const fn remaining(&self) -> &'a [u8] {
        self.0
    }

    pub(super) fn read_u8(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    pub(super) fn read_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    pub(super) fn read_slice(&mut self, len: usize) -> Option<&'a [u8]> {
        let (first, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(first)
    }

    #[inline]
    pub(super) fn read_varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.read_u8()?;
            let bits = u64::from(byte & 0x7f);
            // Reject values that overflow a `u64`.
            if bits << shift >> shift != bits {
                return None;
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    pub(super) fn read_address(&mut self, is_v6: bool) -> Option<IpAddr> {
        if is_v6 {
            self.read_array::<16>().map(IpAddr::from)
        } else {
            self.read_array::<4>().map(IpAddr::from)
        }
    }

    pub(super) fn read_text(&mut self) -> Option<&'a str> {
        let len = usize::try_from(self.read_varint()?).ok()?;
        core::str::from_utf8(self.read_slice(len)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn varints_round_trip(number: u64) {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, number);
            let mut reader = Reader::new(&bytes);
            prop_assert_eq!(reader.read_varint(), Some(number));
            prop_assert!(reader.is_empty());
        }
    }

    #[test]
    fn truncated_or_overflowing_varint_is_rejected() {
        assert_eq!(Reader::new(&[0xff; 9]).read_varint(), None);
        let mut largest = [0xff; 10];
        largest[9] = 1;
        assert_eq!(Reader::new(&largest).read_varint(), Some(u64::MAX));
        largest[9] = 2;
        assert_eq!(Reader::new(&largest).read_varint(), None);
    }
}
