//! The Internet checksum (RFC 1071) and its incremental update (RFC 1624, equation 3).
//!
//! Sums are kept unfolded in 64 bits. 2^16 is 1 modulo 0xffff, so 32-bit words may be added as they are; a folded sum
//! is zero only when every word was zero, which distinguishes 0x0000 from 0xffff as a full computation does.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::Protocol;

/// An accumulator for the one's-complement sum of the Internet checksum.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[must_use]
pub struct Sum(u64);

impl Sum {
    /// Creates an empty sum.
    pub const fn new() -> Self {
        Self(0)
    }

    /// Adds bytes in network order. Only the last piece of a message may have an odd length.
    #[inline]
    pub fn add_bytes(self, bytes: &[u8]) -> Self {
        let (words, tail) = bytes.as_chunks::<4>();
        let mut sum = self.0;
        for word in words {
            sum += u64::from(u32::from_be_bytes(*word));
        }
        let mut last = [0; 4];
        for (to, from) in last.iter_mut().zip(tail) {
            *to = *from;
        }
        Self(sum + u64::from(u32::from_be_bytes(last)))
    }

    /// Adds a 16-bit number.
    #[inline]
    pub fn add_u16(self, word: u16) -> Self {
        Self(self.0 + u64::from(word))
    }

    /// Adds IPv4's pseudo-header (RFC 9293 §3.1, RFC 768).
    #[inline]
    pub fn add_pseudo_v4(
        self,
        ends: (Ipv4Addr, Ipv4Addr),
        protocol: Protocol,
        length: u32,
    ) -> Self {
        let addresses = u64::from(ends.0.to_bits()) + u64::from(ends.1.to_bits());
        Self(self.0 + addresses + u64::from(protocol.0) + u64::from(length))
    }

    /// Adds IPv6's pseudo-header (RFC 8200 §8.1).
    #[inline]
    pub fn add_pseudo_v6(
        self,
        ends: (Ipv6Addr, Ipv6Addr),
        protocol: Protocol,
        length: u32,
    ) -> Self {
        let addresses = self.add_bytes(&ends.0.octets()).add_bytes(&ends.1.octets());
        Self(addresses.0 + u64::from(protocol.0) + u64::from(length))
    }

    /// The one's-complement sum, folded to 16 bits.
    #[inline]
    pub fn fold(self) -> u16 {
        fold(self.0)
    }

    /// The value for the checksum field, which must have been zero while the sum was computed.
    #[inline]
    pub fn checksum(self) -> u16 {
        !self.fold()
    }

    /// Whether the summed message, including its checksum field, has a valid checksum.
    #[inline]
    pub fn is_intact(self) -> bool {
        self.fold() == 0xffff
    }
}

/// An incremental checksum update (RFC 1624), accumulated from the fields that a rewrite changes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[must_use]
pub struct ChecksumDelta(u64);

impl ChecksumDelta {
    /// An update that changes nothing.
    pub const fn none() -> Self {
        Self(0)
    }

    /// Records the change of a 16-bit word at an even offset of the message.
    #[inline]
    pub fn replace_u16(self, old: u16, new: u16) -> Self {
        Self(self.0 + u64::from(!old) + u64::from(new))
    }

    /// Records the change of a 32-bit word at an even offset of the message.
    #[inline]
    pub fn replace_u32(self, old: u32, new: u32) -> Self {
        Self(self.0 + u64::from(!old) + u64::from(new))
    }

    /// Records the change of an IPv4 address.
    #[inline]
    pub fn replace_ipv4(self, old: Ipv4Addr, new: Ipv4Addr) -> Self {
        self.replace_u32(old.to_bits(), new.to_bits())
    }

    /// Records the change of an IPv6 address.
    #[inline]
    pub fn replace_ipv6(self, old: Ipv6Addr, new: Ipv6Addr) -> Self {
        let words = |address: Ipv6Addr| {
            let [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p] = address.octets();
            [[a, b, c, d], [e, f, g, h], [i, j, k, l], [m, n, o, p]].map(u32::from_be_bytes)
        };
        let [a, b, c, d] = words(old);
        let [e, f, g, h] = words(new);
        self.replace_u32(a, e)
            .replace_u32(b, f)
            .replace_u32(c, g)
            .replace_u32(d, h)
    }

    /// Returns `checksum` updated for the recorded field changes (RFC 1624 §3, equation 3).
    #[inline]
    pub fn apply(self, checksum: u16) -> u16 {
        !fold(self.0 + u64::from(!checksum))
    }

    /// Returns the UDP `checksum` updated for the recorded field changes. Zero means "no checksum" and is kept; a
    /// result of zero becomes all ones (RFC 768).
    #[inline]
    pub fn apply_udp(self, checksum: u16) -> u16 {
        if checksum == 0 {
            return 0;
        }
        match self.apply(checksum) {
            0 => 0xffff,
            other => other,
        }
    }
}

/// Adds the carries back in until 16 bits hold the sum.
#[inline]
#[expect(
    clippy::cast_possible_truncation,
    reason = "the last addition leaves at most 16 bits"
)]
fn fold(sum: u64) -> u16 {
    let sum = (sum >> 32) + (sum & 0xffff_ffff);
    let sum = (sum >> 16) + (sum & 0xffff);
    let sum = (sum >> 16) + (sum & 0xffff);
    let sum = (sum >> 16) + (sum & 0xffff);
    sum as u16
}

/// The checksum of a TCP, UDP or ICMPv6 `message` whose checksum field is zero, including the pseudo-header. `None` if
/// the addresses are of different families.
pub fn transport_checksum(
    src: IpAddr,
    dst: IpAddr,
    protocol: Protocol,
    message: &[u8],
) -> Option<u16> {
    pseudo_header_sum(src, dst, protocol, message.len())
        .map(|sum| sum.add_bytes(message).checksum())
}

/// The sum with which a transport checksum starts: that of the pseudo-header, which only IPv4's ICMP lacks.
#[inline]
pub(crate) fn pseudo_header_sum_if_required(
    src: IpAddr,
    dst: IpAddr,
    protocol: Protocol,
    len: usize,
) -> Option<Sum> {
    match protocol {
        Protocol::ICMP => Some(Sum::new()),
        _ => pseudo_header_sum(src, dst, protocol, len),
    }
}

/// The sum of the pseudo-header. `None` if the addresses are of different families or the length exceeds 32 bits.
pub(crate) fn pseudo_header_sum(
    src: IpAddr,
    dst: IpAddr,
    protocol: Protocol,
    length: usize,
) -> Option<Sum> {
    let length = u32::try_from(length).ok()?;
    match (src, dst) {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            Some(Sum::new().add_pseudo_v4((src, dst), protocol, length))
        }
        (IpAddr::V6(src), IpAddr::V6(dst)) => {
            Some(Sum::new().add_pseudo_v6((src, dst), protocol, length))
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the sum against the worked example in RFC 1071 §3.
    #[test]
    fn checksum_matches_the_rfc_1071_example() {
        let bytes = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
        assert_eq!(Sum::new().add_bytes(&bytes).fold(), 0xddf2);
    }

    /// Checks the incremental update against the example in RFC 1624 §4, which equation 2 of RFC 1141 gets wrong.
    #[test]
    fn incremental_update_matches_the_rfc_1624_example() {
        assert_eq!(
            ChecksumDelta::none()
                .replace_u16(0x5555, 0x3285)
                .apply(0xdd2f),
            0x0000
        );
    }

    #[test]
    fn an_odd_last_byte_counts_as_the_high_half_of_a_word() {
        assert_eq!(Sum::new().add_bytes(&[1, 2, 3]).fold(), 0x0402);
        assert_eq!(Sum::new().add_bytes(&[1]).fold(), 0x0100);
    }

    #[test]
    fn udp_checksum_update_keeps_zero_and_never_produces_it() {
        assert_eq!(ChecksumDelta::none().replace_u16(1, 2).apply_udp(0), 0);
        assert_eq!(
            ChecksumDelta::none()
                .replace_u16(0x5555, 0x3285)
                .apply_udp(0xdd2f),
            0xffff
        );
    }
}
