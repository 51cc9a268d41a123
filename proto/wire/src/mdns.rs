//! Multicast DNS (RFC 6762), as far as a relay needs it: the framing of a message is checked, and its records stay
//! opaque.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::MacAddr;

use crate::bytes::{be16, byte_at};
use crate::{IpPacket, Payload};

/// The UDP port of mDNS, at both ends.
pub const PORT: u16 = 5353;
/// The IPv4 group of mDNS.
pub const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
/// The IPv6 group of mDNS.
pub const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);

const HEADER_LEN: usize = 12;
const RESPONSE_FLAG: u16 = 0x8000;
/// The opcode and the response code, which must be zero (RFC 6762 §18.3, §18.11).
const OPCODE_AND_RCODE_MASK: u16 = 0x780f;
/// The bit in the first byte of a question's class that asks for a unicast response (RFC 6762 §5.4).
const UNICAST_RESPONSE_BIT: u8 = 0x80;
/// The maximum length of a name without its final zero byte (RFC 6762 Appendix C).
const MAX_NAME_LEN: usize = 255;
/// The maximum number of compression pointers in a name: one per label.
const MAX_COMPRESSION_POINTERS: usize = 128;

/// The mDNS group in the address family of `family`, and its MAC address.
pub const fn multicast_group_addresses(family: IpAddr) -> (MacAddr, IpAddr) {
    match family {
        IpAddr::V4(_) => (MacAddr::multicast_v4(GROUP_V4), IpAddr::V4(GROUP_V4)),
        IpAddr::V6(_) => (MacAddr::multicast_v6(GROUP_V6), IpAddr::V6(GROUP_V6)),
    }
}

/// Whether `packet` is an unfragmented datagram to an mDNS group. One-shot queries from other ports do not count,
/// because they are answered by unicast (RFC 6762 §6.7).
pub fn is_multicast_dns(packet: &IpPacket) -> bool {
    let has_ports = matches!(
        packet.payload,
        Payload::Udp {
            src_port: PORT,
            dst_port: PORT,
            ..
        }
    );
    has_ports && packet.dst == multicast_group_addresses(packet.dst).1 && packet.fragment.is_none()
}

/// A well-formed mDNS message whose questions all ask for multicast responses.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Message {
    bytes: Vec<u8>,
    is_probe: bool,
}

impl Message {
    /// Checks a UDP payload, and copies it without trailing bytes and without the unicast-response bits. Returns `None`
    /// if it is malformed or empty.
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let word = |at| be16(payload, at);
        let (flags, questions, authorities) = (word(2)?, word(4)?, word(8)?);
        let records = u32::from(word(6)?) + u32::from(authorities) + u32::from(word(10)?);
        if flags & OPCODE_AND_RCODE_MASK != 0 || (questions == 0 && records == 0) {
            return None;
        }
        let (mut bytes, mut at) = (payload.to_vec(), HEADER_LEN);
        for _ in 0..questions {
            // The type and the class follow the name.
            at = name_end_offset(&bytes, at)? + 4;
            *bytes.get_mut(at - 2)? &= !UNICAST_RESPONSE_BIT;
        }
        for _ in 0..records {
            // The type, class, TTL and data length follow the name.
            at = name_end_offset(&bytes, at)? + 10;
            at += usize::from(be16(&bytes, at - 2)?);
        }
        if at > bytes.len() {
            return None;
        }
        bytes.truncate(at);
        let is_probe = flags & RESPONSE_FLAG == 0 && authorities > 0;
        Some(Self { bytes, is_probe })
    }

    /// The message as a UDP payload.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether the message checks that a name is unused (RFC 6762 §8.1).
    pub const fn is_probe(&self) -> bool {
        self.is_probe
    }
}

/// Validates the DNS name at offset `start`, and returns the offset after it.
///
/// To exclude loops, the target of a compression pointer must lie entirely before the run of labels that ends in that
/// pointer.
fn name_end_offset(message: &[u8], start: usize) -> Option<usize> {
    let (mut visible, mut part_start, mut at) = (message, start, start);
    let (mut end, mut length, mut pointers) = (None, 0, 0);
    while length <= MAX_NAME_LEN && pointers <= MAX_COMPRESSION_POINTERS {
        match byte_at(visible, at)? {
            0 => return Some(end.unwrap_or(at + 1)),
            label @ 1..=63 => {
                at += 1 + usize::from(label);
                length += 1 + usize::from(label);
            }
            0xc0.. => {
                end = end.or(Some(at + 2));
                at = usize::from(be16(visible, at)? & 0x3fff);
                if at < HEADER_LEN {
                    return None;
                }
                visible = visible.get(..part_start)?;
                (part_start, pointers) = (at, pointers + 1);
            }
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A probe for `a.local` that asks for a unicast response, with its proposed address under a compressed name.
    const SAMPLE_PROBE_MESSAGE: &[u8] =
        b"\0\0\0\0\0\x01\0\0\0\x01\0\0\x01a\x05local\0\0\xff\x80\x01\
        \xc0\x0c\0\x01\0\x01\0\0\0\x78\0\x04\xc0\0\x02\x09";

    fn query_for(name: &[u8]) -> Vec<u8> {
        [b"\0\0\0\0\0\x01\0\0\0\0\0\0", name, b"\0\x01\0\x01"].concat()
    }

    #[test]
    fn mdns_parsing_removes_only_the_unicast_response_bit_and_the_padding() {
        let message = Message::parse(&[SAMPLE_PROBE_MESSAGE, &[0; 3]].concat()).unwrap();
        let mut expected = SAMPLE_PROBE_MESSAGE.to_vec();
        expected[23] = 0;
        assert_eq!(message.bytes(), expected);
        assert!(message.is_probe());
        assert!(!Message::parse(&query_for(b"\x01a\0")).unwrap().is_probe());
    }

    #[test]
    fn truncated_empty_and_unknown_messages_are_refused() {
        for length in 0..SAMPLE_PROBE_MESSAGE.len() {
            assert_eq!(
                Message::parse(&SAMPLE_PROBE_MESSAGE[..length]),
                None,
                "{length}"
            );
        }
        assert_eq!(Message::parse(&[0; 12]), None);
        for (at, code) in [(2, 0x28), (3, 3)] {
            let mut changed = SAMPLE_PROBE_MESSAGE.to_vec();
            changed[at] = code;
            assert_eq!(Message::parse(&changed), None);
        }
    }

    #[test]
    fn names_with_loops_reserved_labels_or_excess_length_are_refused() {
        let labels = |count| [b"\x02ab".repeat(count), vec![0]].concat();
        assert!(Message::parse(&query_for(&labels(85))).is_some());
        for name in [
            b"\xc0\x0c".as_slice(),
            b"\x01a\xc0\x0c",
            b"\xc0\x0e",
            b"\xc0\x02",
            b"\x41a\0",
            &labels(86),
        ] {
            assert_eq!(Message::parse(&query_for(name)), None, "{name:?}");
        }
    }

    proptest! {
        #[test]
        fn parsing_an_already_parsed_mdns_message_leaves_it_unchanged(
            changes in prop::collection::vec((0..SAMPLE_PROBE_MESSAGE.len(), any::<u8>()), 0..4),
        ) {
            let mut payload = SAMPLE_PROBE_MESSAGE.to_vec();
            for (at, byte) in changes {
                payload[at] = byte;
            }
            if let Some(message) = Message::parse(&payload) {
                prop_assert_eq!(Message::parse(message.bytes()), Some(message));
            }
        }
    }
}
