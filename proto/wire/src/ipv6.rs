//! The IPv6 header (RFC 8200 §3) and the extension headers that a router skips to reach the transport header:
//! hop-by-hop and destination options, fragment, and routing headers with no segments left.

use std::net::Ipv6Addr;

use types::{DropReason, Protocol};

use crate::bytes::{array_at, be16, be32, byte_at};

/// The length of the fixed IPv6 header, in bytes.
pub const HEADER_LEN: usize = 40;
/// Offsets of the header fields that are rewritten in place.
pub(crate) mod offset {
    pub(crate) const HOP_LIMIT: usize = 7;
    pub(crate) const SOURCE: usize = 8;
    pub(crate) const DESTINATION: usize = 24;
}

/// The maximum number of extension headers. A longer chain is treated as an attack and dropped, as RFC 9673 allows.
const MAX_EXTENSION_HEADERS: usize = 8;

const HOP_BY_HOP: u8 = 0;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const DESTINATION_OPTIONS: u8 = 60;

/// The parsed fields of the fixed IPv6 header.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Header {
    /// Traffic class: DSCP and ECN.
    pub traffic_class: u8,
    /// The length of all data after the fixed header, in bytes.
    pub payload_len: usize,
    /// The Next Header field: the type of the following extension or transport header.
    pub next_header: u8,
    /// Hop limit.
    pub hop_limit: u8,
    /// Source address.
    pub src: Ipv6Addr,
    /// Destination address.
    pub dst: Ipv6Addr,
}

impl Header {
    /// Parses the fixed header; `None` if it is truncated or not version 6. The payload length is not checked, because
    /// ICMP errors quote truncated packets.
    #[inline]
    pub fn parse(packet: &[u8]) -> Option<Self> {
        let header = packet.first_chunk::<HEADER_LEN>()?;
        let first = be16(header, 0)?;
        if first >> 12 != 6 {
            return None;
        }
        let [traffic_class, _] = (first << 4).to_be_bytes();
        Some(Self {
            traffic_class,
            payload_len: usize::from(be16(header, 4)?),
            next_header: byte_at(header, 6)?,
            hop_limit: byte_at(header, offset::HOP_LIMIT)?,
            src: Ipv6Addr::from_octets(array_at(header, offset::SOURCE)?),
            dst: Ipv6Addr::from_octets(array_at(header, offset::DESTINATION)?),
        })
    }
}

/// A fragment header (RFC 8200 §4.5).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fragment {
    /// Identification, shared by the fragments of a datagram.
    pub id: u32,
    /// The offset of this fragment's data in the datagram, in bytes.
    pub offset: u16,
    /// The M flag: whether more fragments follow.
    pub more: bool,
}

/// The upper-layer protocol that follows the IPv6 extension headers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct UpperLayer {
    /// The transport protocol, or the first header that is not skipped.
    pub protocol: Protocol,
    /// The offset of the upper-layer header from the end of the fixed header.
    pub offset: usize,
    /// The packet's IPv6 fragment header, if it has one.
    pub fragment: Option<Fragment>,
}

/// Skips the extension headers in `payload`, which starts after the fixed header.
///
/// In a non-first fragment, parsing stops after the fragment header, and `protocol` is its Next Header value.
#[inline]
pub fn find_upper_layer(next_header: u8, payload: &[u8]) -> Result<UpperLayer, DropReason> {
    match next_header {
        HOP_BY_HOP | ROUTING | FRAGMENT | DESTINATION_OPTIONS => {
            skip_extensions(next_header, payload)
        }
        _ => Ok(UpperLayer {
            protocol: Protocol(next_header),
            offset: 0,
            fragment: None,
        }),
    }
}

fn skip_extensions(first: u8, payload: &[u8]) -> Result<UpperLayer, DropReason> {
    let mut next = first;
    let mut offset = 0;
    let mut fragment = None;
    for count in 0..=MAX_EXTENSION_HEADERS {
        let extension = payload.get(offset..).ok_or(DropReason::Malformed)?;
        match next {
            // Hop-by-hop options must be the first extension header (RFC 8200 §4.1).
            HOP_BY_HOP if count > 0 => return Err(DropReason::Malformed),
            HOP_BY_HOP | DESTINATION_OPTIONS => {}
            ROUTING => check_routing_header(extension)?,
            FRAGMENT if fragment.is_some() => return Err(DropReason::Malformed),
            FRAGMENT => {
                let parsed = parse_fragment(extension).ok_or(DropReason::Malformed)?;
                fragment = Some(parsed);
                if parsed.offset > 0 {
                    let protocol = Protocol(byte_at(extension, 0).ok_or(DropReason::Malformed)?);
                    return Ok(UpperLayer {
                        protocol,
                        offset: offset + 8,
                        fragment,
                    });
                }
            }
            upper => {
                let protocol = Protocol(upper);
                return Ok(UpperLayer {
                    protocol,
                    offset,
                    fragment,
                });
            }
        }
        let [following, length] = array_at(extension, 0).ok_or(DropReason::Malformed)?;
        // The length is in 8-byte units, excluding the first unit; a fragment header has a fixed length.
        let units = usize::from(if next == FRAGMENT { 0 } else { length });
        next = following;
        offset += (units + 1) * 8;
        if offset > payload.len() {
            return Err(DropReason::Malformed);
        }
    }
    Err(DropReason::UnsupportedExtension)
}

/// Rejects routing headers of type 0 (RFC 5095), and those with segments left. With segments left, the transport
/// checksum covers a final destination that is not in the IP header, so the packet cannot be translated.
fn check_routing_header(extension: &[u8]) -> Result<(), DropReason> {
    let [_, _, kind, segments_left] = array_at(extension, 0).ok_or(DropReason::Malformed)?;
    if kind == 0 || segments_left > 0 {
        return Err(DropReason::UnsupportedExtension);
    }
    Ok(())
}

fn parse_fragment(extension: &[u8]) -> Option<Fragment> {
    let offset = be16(extension, 2)?;
    Some(Fragment {
        id: be32(extension, 4)?,
        offset: offset & 0xfff8,
        more: offset & 1 != 0,
    })
}

/// The variable fields of a locally originated IPv6 header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutgoingHeader {
    pub(crate) traffic_class: u8,
    pub(crate) hop_limit: u8,
    pub(crate) protocol: Protocol,
    pub(crate) src: Ipv6Addr,
    pub(crate) dst: Ipv6Addr,
}

impl OutgoingHeader {
    /// Appends a header for `payload_len` bytes, flow label zero.
    pub(crate) fn write(&self, payload_len: u16, out: &mut Vec<u8>) {
        let first = 0x6000_0000 | u32::from(self.traffic_class) << 20;
        out.extend_from_slice(&first.to_be_bytes());
        out.extend_from_slice(&payload_len.to_be_bytes());
        out.extend_from_slice(&[self.protocol.0, self.hop_limit]);
        out.extend_from_slice(&self.src.octets());
        out.extend_from_slice(&self.dst.octets());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_parsing_finds_the_transport_and_the_fragment_header() {
        let mut payload = vec![FRAGMENT, 0, 5, 2, 0, 0, 1, 0];
        payload.extend_from_slice(&[DESTINATION_OPTIONS, 0, 0, 1, 0, 0, 0, 9]);
        payload.extend_from_slice(&[17, 1, 1, 12, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        payload.extend_from_slice(&[0; 8]);
        let expected = UpperLayer {
            protocol: Protocol::UDP,
            offset: 32,
            fragment: Some(Fragment {
                id: 9,
                offset: 0,
                more: true,
            }),
        };
        assert_eq!(find_upper_layer(HOP_BY_HOP, &payload), Ok(expected));
        // The same bytes as a non-first fragment: parsing stops after the fragment header.
        payload[10..12].copy_from_slice(&[0x01, 0x00]);
        let expected = UpperLayer {
            protocol: Protocol(DESTINATION_OPTIONS),
            offset: 16,
            fragment: Some(Fragment {
                id: 9,
                offset: 256,
                more: false,
            }),
        };
        assert_eq!(find_upper_layer(HOP_BY_HOP, &payload), Ok(expected));
    }

    #[test]
    fn routing_header_of_type_0_or_with_segments_left_is_rejected() {
        let routing =
            |kind, left| find_upper_layer(ROUTING, &[6, 0, kind, left, 0, 0, 0, 0]).map(|_| ());
        assert_eq!(routing(0, 0), Err(DropReason::UnsupportedExtension));
        assert_eq!(routing(4, 1), Err(DropReason::UnsupportedExtension));
        assert_eq!(routing(4, 0), Ok(()));
    }

    #[test]
    fn truncated_misordered_or_overlong_extension_chains_are_rejected() {
        let options = [DESTINATION_OPTIONS, 0, 1, 4, 0, 0, 0, 0];
        assert_eq!(
            find_upper_layer(HOP_BY_HOP, &[17, 0, 0]),
            Err(DropReason::Malformed)
        );
        assert_eq!(
            find_upper_layer(HOP_BY_HOP, &[17, 1, 0, 0, 0, 0, 0, 0]),
            Err(DropReason::Malformed)
        );
        let misplaced = [[HOP_BY_HOP, 0, 1, 4, 0, 0, 0, 0], options].concat();
        assert_eq!(
            find_upper_layer(DESTINATION_OPTIONS, &misplaced),
            Err(DropReason::Malformed)
        );
        let twice = [[FRAGMENT, 0, 0, 1, 0, 0, 0, 1]; 2].concat();
        assert_eq!(
            find_upper_layer(FRAGMENT, &twice),
            Err(DropReason::Malformed)
        );
        let endless = options.repeat(MAX_EXTENSION_HEADERS + 1);
        assert_eq!(
            find_upper_layer(DESTINATION_OPTIONS, &endless),
            Err(DropReason::UnsupportedExtension)
        );
    }
}
