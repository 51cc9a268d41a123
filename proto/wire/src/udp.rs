//! UDP's header (RFC 768).

use crate::bytes::be16;

/// The length of the UDP header, in bytes.
pub const HEADER_LEN: usize = 8;
pub(crate) const CHECKSUM_OFFSET: usize = 6;

/// The parsed fields of a UDP header.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Header {
    /// Source port.
    pub src_port: u16,
    /// Destination port.
    pub dst_port: u16,
    /// The length of the UDP header and data, in bytes.
    pub length: u16,
}

impl Header {
    /// Parses a UDP header; `None` if it is truncated or its length field is below the header length.
    #[inline]
    pub fn parse(datagram: &[u8]) -> Option<Self> {
        let header = datagram.first_chunk::<HEADER_LEN>()?;
        let length = be16(header, 4)?;
        (usize::from(length) >= HEADER_LEN).then_some(())?;
        Some(Self {
            src_port: be16(header, 0)?,
            dst_port: be16(header, 2)?,
            length,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn udp_length_below_the_header_length_is_rejected() {
        let parse = |length| Header::parse(&[0, 1, 0, 2, 0, length, 0, 0]);
        assert_eq!(parse(7), None);
        assert_eq!(parse(8).map(|header| header.length), Some(8));
        assert_eq!(Header::parse(&[0; 7]), None);
    }
}
