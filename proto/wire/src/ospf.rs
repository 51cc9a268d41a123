//! The OSPF packets that announce a graceful restart (RFC 3623, RFC 5187). FRR handles all others.

use std::net::Ipv4Addr;

use types::Instant;

use crate::checksum::Sum;

const TYPE_HELLO: u8 = 1;
const TYPE_DATABASE_DESCRIPTION: u8 = 2;
const TYPE_LS_UPDATE: u8 = 4;
const TYPE_LS_ACK: u8 = 5;
const LSA_HEADER_LEN: usize = 20;
/// The restart reason in a Grace-LSA: "switch to redundant control processor", which RFC 3623 §5 allows for unplanned
/// outages.
const RESTART_REASON: u8 = 3;

/// The authentication fields of an OSPFv2 header (RFC 2328 appendix D).
#[derive(Clone, Copy, Debug)]
pub enum Authentication {
    /// No authentication.
    None,
    /// A password, padded with zeros.
    Simple([u8; 8]),
    /// MD5 authentication, with a key ID and a sequence number. The sender appends the digest.
    Md5(u8, u32),
}

/// The identifier of the restarting router's interface, which depends on the OSPF version.
#[derive(Clone, Copy, Debug)]
pub enum InterfaceId {
    /// OSPFv2 identifies the interface by its IP address.
    V2(Ipv4Addr),
    /// OSPFv3 identifies the interface by its interface ID.
    V3(u32),
}

/// A Grace-LSA, which asks the neighbours on one link to keep their adjacencies.
#[derive(Clone, Copy, Debug)]
pub struct GraceLsa {
    /// The router ID of the restarting router.
    pub router_id: Ipv4Addr,
    /// The OSPF area ID of the link.
    pub area: Ipv4Addr,
    /// The router's interface to the link.
    pub interface: InterfaceId,
    /// The LS sequence number.
    pub sequence: u32,
    /// The grace period, in seconds.
    pub grace_period_s: u16,
}

impl GraceLsa {
    /// Encodes a Link State Update with this LSA. In OSPFv3, `authentication` is ignored and the checksum is left to
    /// the sender.
    pub fn encode_update(&self, authentication: Authentication) -> Vec<u8> {
        let (version, len) = match self.interface {
            InterfaceId::V2(_) => (2, 72),
            InterfaceId::V3(_) => (3, 56),
        };
        let (router, area) = (self.router_id.octets(), self.area.octets());
        let head = [[version, TYPE_LS_UPDATE, 0, len], router, area].concat();
        let body = [1_u32.to_be_bytes().to_vec(), self.encode()].concat();
        let checksum = |kind: u16| {
            let sum = Sum::new().add_bytes(&head).add_u16(kind).add_bytes(&body);
            [sum.checksum().to_be_bytes(), kind.to_be_bytes()].concat()
        };
        let fields = match (self.interface, authentication) {
            (InterfaceId::V3(_), _) => vec![0; 4],
            (_, Authentication::None) => [checksum(0), vec![0; 8]].concat(),
            (_, Authentication::Simple(password)) => [checksum(1), password.to_vec()].concat(),
            (_, Authentication::Md5(key, sequence)) => {
                [[0, 0, 0, 2], [0, 0, key, 16], sequence.to_be_bytes()].concat()
            }
        };
        [head, fields, body].concat()
    }

    /// Whether `packet` is a Link State Acknowledgment for this instance of the Grace-LSA.
    pub fn is_acknowledged_by(&self, packet: &[u8]) -> bool {
        let lsa = self.encode();
        // The first two bytes are the age.
        packet_body(packet, TYPE_LS_ACK).is_some_and(|headers| {
            headers
                .chunks(LSA_HEADER_LEN)
                .any(|it| it.get(2..) == lsa.get(2..LSA_HEADER_LEN))
        })
    }

    fn encode(&self) -> Vec<u8> {
        let (kind, id, len) = match self.interface {
            // The options O and E, link-local opaque scope, opaque type 3.
            InterfaceId::V2(_) => ([0, 0, 0x42, 9], [3, 0, 0, 0], 44),
            InterfaceId::V3(id) => ([0, 0, 0, 0x0b], id.to_be_bytes(), 36),
        };
        let mut words = vec![
            kind,
            id,
            self.router_id.octets(),
            self.sequence.to_be_bytes(),
            [0, 0, 0, len],
        ];
        words.extend([[0, 1, 0, 4], u32::from(self.grace_period_s).to_be_bytes()]);
        words.extend([[0, 2, 0, 1], [RESTART_REASON, 0, 0, 0]]);
        if let InterfaceId::V2(address) = self.interface {
            words.extend([[0, 3, 0, 4], address.octets()]);
        }
        let mut lsa = words.concat();
        let checksum = fletcher_checksum(&lsa);
        lsa.splice(16..18, checksum);
        lsa
    }
}

/// A graceful restart that Grace-LSAs have announced on one link.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AnnouncedRestart {
    /// The end of the grace period.
    pub ends_at: Instant,
    /// The MD5 sequence number of the last announcement. Neighbours reject lower numbers.
    pub md5_sequence: u32,
}

impl AnnouncedRestart {
    /// Whether `packet` is a Hello that the neighbours will not reject for its MD5 sequence number.
    pub fn is_acceptable_hello(&self, packet: &[u8]) -> bool {
        packet_body(packet, TYPE_HELLO).is_some()
            && md5_sequence(packet).is_none_or(|it| it >= self.md5_sequence)
    }
}

/// The sequence number of an OSPFv2 packet with MD5 authentication.
fn md5_sequence(packet: &[u8]) -> Option<u32> {
    let header = packet.first_chunk::<24>()?;
    let is_md5 = header[0] == 2 && header[14..16] == [0, 2];
    is_md5.then_some(u32::from_be_bytes(*header.last_chunk()?))
}

/// Whether `packet` is a Database Description packet.
pub fn is_database_description(packet: &[u8]) -> bool {
    packet_body(packet, TYPE_DATABASE_DESCRIPTION).is_some()
}

/// Splits an OSPF packet from its trailer, such as an MD5 digest.
pub fn split_trailer(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    let &[_, _, high, low] = packet.first_chunk::<4>()?;
    packet.split_at_checked(u16::from_be_bytes([high, low]).into())
}

/// Whether `packet` is a Hello that lists no neighbour.
pub fn is_hello_without_neighbors(packet: &[u8]) -> bool {
    packet_body(packet, TYPE_HELLO).is_some_and(|fields| fields.len() == 20)
}

/// The bytes after the OSPF header, if the packet has the type `kind`.
fn packet_body(packet: &[u8], kind: u8) -> Option<&[u8]> {
    let (packet, _) = split_trailer(packet)?;
    match *packet.first_chunk::<2>()? {
        [2, found] if found == kind => packet.get(24..),
        [3, found] if found == kind => packet.get(16..),
        _ => None,
    }
}

/// The checksum of an LSA whose age and checksum are zero (RFC 2328 §12.1.7).
fn fletcher_checksum(lsa: &[u8]) -> [u8; 2] {
    let (mut sum, mut weighted) = (0, 0);
    for &byte in lsa {
        sum = (sum + usize::from(byte)) % 255;
        weighted = (weighted + sum) % 255;
    }
    let first = ((lsa.len() - 17) * sum + 255 - weighted) % 255;
    [first, (510 - sum - first) % 255]
        .map(|it| u8::try_from(it).ok().filter(|it| *it != 0).unwrap_or(255))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_lsas() -> impl Iterator<Item = (GraceLsa, usize)> {
        let router_id = Ipv4Addr::new(203, 0, 113, 1);
        (1..600_u16).flat_map(move |grace_period_s| {
            let sequence = u32::from(grace_period_s).wrapping_mul(0x9e37_79b9);
            [
                (InterfaceId::V2(router_id), 24),
                (InterfaceId::V3(sequence), 16),
            ]
            .map(|(interface, header_len)| {
                (
                    GraceLsa {
                        router_id,
                        area: Ipv4Addr::UNSPECIFIED,
                        interface,
                        sequence,
                        grace_period_s,
                    },
                    header_len,
                )
            })
        })
    }

    #[test]
    fn grace_lsa_update_has_valid_lengths_and_checksums() {
        for (lsa, header_len) in sample_lsas() {
            let packet = lsa.encode_update(Authentication::None);
            assert_eq!(split_trailer(&packet).unwrap().0, packet);
            assert!(header_len == 16 || Sum::new().add_bytes(&packet).is_intact());
            let sums = packet[header_len + 6..].iter().fold((0, 0), |(a, b), &it| {
                (a + u32::from(it), b + a + u32::from(it))
            });
            assert_eq!((sums.0 % 255, sums.1 % 255), (0, 0));
        }
    }

    #[test]
    fn only_a_whole_ospfv2_header_with_md5_has_a_sequence_number() {
        for (lsa, header_len) in sample_lsas() {
            let packet = lsa.encode_update(Authentication::Md5(7, lsa.sequence));
            let expected = (header_len == 24).then_some(lsa.sequence);
            assert_eq!(md5_sequence(&packet), expected);
            assert!((0..24).all(|len| md5_sequence(&packet[..len]).is_none()));
            let packet = lsa.encode_update(Authentication::Simple([2; 8]));
            assert_eq!(md5_sequence(&packet), None);
        }
    }

    #[test]
    fn grace_lsa_is_acknowledged_only_by_a_complete_matching_ack() {
        for (lsa, header_len) in sample_lsas() {
            let update = lsa.encode_update(Authentication::None);
            let mut reply = [&update[..header_len], &[7; 20], &lsa.encode()[..20]].concat();
            reply[3] = u8::try_from(reply.len()).unwrap();
            assert!(!lsa.is_acknowledged_by(&reply));
            reply[1] = TYPE_LS_ACK;
            assert!(lsa.is_acknowledged_by(&reply));
            assert!(!GraceLsa { sequence: 1, ..lsa }.is_acknowledged_by(&reply));
            assert!((0..reply.len()).all(|len| !lsa.is_acknowledged_by(&reply[..len])));
        }
    }
}
