//! TCP's header (RFC 9293 §3.1).

use core::fmt;

use crate::bytes::{be16, be32, byte_at};

/// The length of a TCP header without options, in bytes.
pub const HEADER_LEN: usize = 20;
pub(crate) const CHECKSUM_OFFSET: usize = 16;

/// The TCP control bits (flags), as in byte 13 of the header.
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
pub struct TcpFlags(pub u8);

impl TcpFlags {
    /// The FIN flag: the sender has no more data.
    pub const FIN: Self = Self(0x01);
    /// The SYN flag, which opens a connection.
    pub const SYN: Self = Self(0x02);
    /// The RST flag, which resets the connection.
    pub const RST: Self = Self(0x04);
    /// The PSH flag: the data is to be delivered to the application at once.
    pub const PSH: Self = Self(0x08);
    /// The acknowledgment number is valid.
    pub const ACK: Self = Self(0x10);
    /// The urgent pointer is valid.
    pub const URG: Self = Self(0x20);

    /// The union of both sets of flags.
    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all of `flags` are set.
    #[inline]
    pub const fn has(self, flags: Self) -> bool {
        self.0 & flags.0 == flags.0
    }

    /// Whether the FIN flag is set.
    #[inline]
    pub const fn fin(self) -> bool {
        self.has(Self::FIN)
    }

    /// Whether the SYN flag is set.
    #[inline]
    pub const fn syn(self) -> bool {
        self.has(Self::SYN)
    }

    /// Whether the RST flag is set.
    #[inline]
    pub const fn rst(self) -> bool {
        self.has(Self::RST)
    }

    /// Whether the ACK flag is set.
    #[inline]
    pub const fn ack(self) -> bool {
        self.has(Self::ACK)
    }
}

/// Formats the flags as letters, such as `SA` for SYN and ACK; `.` for none.
impl fmt::Display for TcpFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = Self(self.0 & 0x3f);
        if shown == Self::default() {
            return f.pad(".");
        }
        let names = [
            (Self::FIN, "F"),
            (Self::SYN, "S"),
            (Self::RST, "R"),
            (Self::PSH, "P"),
            (Self::ACK, "A"),
            (Self::URG, "U"),
        ];
        for (flag, letter) in names {
            if self.has(flag) {
                f.write_str(letter)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for TcpFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TcpFlags({self})")
    }
}

/// The parsed fields of a TCP header, without its options.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Header {
    /// Source port.
    pub src_port: u16,
    /// Destination port.
    pub dst_port: u16,
    /// Sequence number.
    pub seq: u32,
    /// Acknowledgment number.
    pub ack: u32,
    /// Header length with options, in bytes: 20 to 60.
    pub header_len: usize,
    /// The TCP flags.
    pub flags: TcpFlags,
}

impl Header {
    /// Parses a TCP header; `None` if the header or its options are truncated, or the data offset is below five words.
    #[inline]
    pub fn parse(segment: &[u8]) -> Option<Self> {
        let header = segment.first_chunk::<HEADER_LEN>()?;
        let header_len = usize::from(byte_at(header, 12)? >> 4) * 4;
        if header_len < HEADER_LEN || header_len > segment.len() {
            return None;
        }
        Some(Self {
            src_port: be16(header, 0)?,
            dst_port: be16(header, 2)?,
            seq: be32(header, 4)?,
            ack: be32(header, 8)?,
            header_len,
            flags: TcpFlags(byte_at(header, 13)?),
        })
    }
}

/// The offset of the maximum segment size option's value from the start of the TCP header.
///
/// `None` if the option is absent, or an earlier option is malformed.
pub fn mss_offset(header: &[u8]) -> Option<usize> {
    let mut at = HEADER_LEN;
    loop {
        match byte_at(header, at)? {
            0 => return None,
            1 => at += 1,
            kind => {
                let length = usize::from(byte_at(header, at + 1)?);
                if length < 2 {
                    return None;
                }
                if kind == 2 {
                    return (length == 4 && header.len() >= at + 4).then_some(at + 2);
                }
                at += length;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_offset_below_five_or_beyond_the_segment_is_refused() {
        let mut segment = [0; 24];
        for (offset, good) in [(0x40, false), (0x50, true), (0x60, true), (0x70, false)] {
            segment[12] = offset;
            assert_eq!(Header::parse(&segment).is_some(), good, "{offset:#x}");
        }
    }

    #[test]
    fn mss_option_is_found_after_padding_but_not_after_malformed_options() {
        let find = |options: &[u8]| {
            let mut header = vec![0; HEADER_LEN];
            header.extend_from_slice(options);
            mss_offset(&header)
        };
        assert_eq!(find(&[2, 4, 5, 0xb4]), Some(22));
        assert_eq!(find(&[1, 2, 4, 5, 0xb4, 0, 0, 0]), Some(23));
        assert_eq!(find(&[3, 3, 7, 2, 4, 5, 0xb4, 0]), Some(25));
        for none in [
            &[][..],
            &[0, 2, 4, 5],
            &[2, 3, 5, 0],
            &[3, 0, 2, 4],
            &[2, 4, 5],
            &[3, 1],
        ] {
            assert_eq!(find(none), None, "{none:?}");
        }
    }
}
