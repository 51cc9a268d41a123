//! The OSPF packets that announce a graceful restart (RFC 3623, RFC 5187). FRR handles all others.

use std::net::Ipv4Addr;

use crate::checksum::Sum;

const HELLO: u8 = 1;
const UPDATE: u8 = 4;
const ACKNOWLEDGMENT: u8 = 5;
const LSA_HEADER_LEN: usize = 20;
/// "Switch to redundant control processor", which RFC 3623 §5 allows for unplanned outages.
const REASON: u8 = 3;

/// The authentication fields of an OSPFv2 header (RFC 2328 appendix D).
#[derive(Clone, Copy, Debug)]
pub enum Authentication {
    /// No authentication.
    None,
    /// A password, padded with zeros.
    Simple([u8; 8]),
    /// A key ID and a sequence number. The sender appends the digest.
    Md5(u8, u32),
}

/// How each OSPF version identifies the restarting interface.
#[derive(Clone, Copy, Debug)]
pub enum Interface {
    /// By its address.
    V2(Ipv4Addr),
    /// By its interface ID.
    V3(u32),
}

/// A Grace-LSA, which asks the neighbours on one link to keep their adjacencies.
#[derive(Clone, Copy, Debug)]
pub struct GraceLsa {
    /// The restarting router.
    pub router_id: Ipv4Addr,
    /// The area of the link.
    pub area: Ipv4Addr,
    /// The router's interface to the link.
    pub interface: Interface,
    /// The LS sequence number.
    pub sequence: u32,
    /// The grace period.
    pub period_s: u16,
}

impl GraceLsa {
    /// A Link State Update with this LSA. In OSPFv3, `authentication` is ignored and the checksum is left to the sender.
    pub fn update(&self, authentication: Authentication) -> Vec<u8> {
        let (version, len) = match self.interface {
            Interface::V2(_) => (2, 72),
            Interface::V3(_) => (3, 56),
        };
        let (router, area) = (self.router_id.octets(), self.area.octets());
        let head = [[version, UPDATE, 0, len], router, area].concat();
        let body = [1_u32.to_be_bytes().to_vec(), self.encode()].concat();
        let checksum = |kind: u16| {
            let sum = Sum::new().bytes(&head).word(kind).bytes(&body);
            [sum.checksum().to_be_bytes(), kind.to_be_bytes()].concat()
        };
        let fields = match (self.interface, authentication) {
            (Interface::V3(_), _) => vec![0; 4],
            (_, Authentication::None) => [checksum(0), vec![0; 8]].concat(),
            (_, Authentication::Simple(password)) => [checksum(1), password.to_vec()].concat(),
            (_, Authentication::Md5(key, sequence)) => {
                [[0, 0, 0, 2], [0, 0, key, 16], sequence.to_be_bytes()].concat()
            }
        };
        [head, fields, body].concat()
    }

    /// Whether `packet` is a Link State Acknowledgment of this instance.
    pub fn is_acknowledged_by(&self, packet: &[u8]) -> bool {
        let lsa = self.encode();
        // The first two bytes are the age.
        body(packet, ACKNOWLEDGMENT).is_some_and(|headers| {
            headers
                .chunks(LSA_HEADER_LEN)
                .any(|it| it.get(2..) == lsa.get(2..LSA_HEADER_LEN))
        })
    }

    fn encode(&self) -> Vec<u8> {
        let (kind, id, len) = match self.interface {
            // The options O and E, link-local opaque scope, opaque type 3.
            Interface::V2(_) => ([0, 0, 0x42, 9], [3, 0, 0, 0], 44),
            Interface::V3(id) => ([0, 0, 0, 0x0b], id.to_be_bytes(), 36),
        };
        let mut words = vec![
            kind,
            id,
            self.router_id.octets(),
            self.sequence.to_be_bytes(),
            [0, 0, 0, len],
        ];
        words.extend([[0, 1, 0, 4], u32::from(self.period_s).to_be_bytes()]);
        words.extend([[0, 2, 0, 1], [REASON, 0, 0, 0]]);
        if let Interface::V2(address) = self.interface {
            words.extend([[0, 3, 0, 4], address.octets()]);
        }
        let mut lsa = words.concat();
        let checksum = fletcher(&lsa);
        lsa.splice(16..18, checksum);
        lsa
    }
}

/// Splits an OSPF packet from its trailer, such as an MD5 digest.
pub fn split(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    let &[_, _, high, low] = packet.first_chunk::<4>()?;
    packet.split_at_checked(u16::from_be_bytes([high, low]).into())
}

/// Whether `packet` is a Hello that lists no neighbour.
pub fn is_one_way_hello(packet: &[u8]) -> bool {
    body(packet, HELLO).is_some_and(|fields| fields.len() == 20)
}

/// The bytes after the header, if the packet has the type `kind`.
fn body(packet: &[u8], kind: u8) -> Option<&[u8]> {
    let (packet, _) = split(packet)?;
    match *packet.first_chunk::<2>()? {
        [2, found] if found == kind => packet.get(24..),
        [3, found] if found == kind => packet.get(16..),
        _ => None,
    }
}

/// The checksum of an LSA whose age and checksum are zero (RFC 2328 §12.1.7).
fn fletcher(lsa: &[u8]) -> [u8; 2] {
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

    fn samples() -> impl Iterator<Item = (GraceLsa, usize)> {
        let router_id = Ipv4Addr::new(203, 0, 113, 1);
        (1..600_u16).flat_map(move |period_s| {
            let sequence = u32::from(period_s).wrapping_mul(0x9e37_79b9);
            [
                (Interface::V2(router_id), 24),
                (Interface::V3(sequence), 16),
            ]
            .map(|(interface, header_len)| {
                (
                    GraceLsa {
                        router_id,
                        area: Ipv4Addr::UNSPECIFIED,
                        interface,
                        sequence,
                        period_s,
                    },
                    header_len,
                )
            })
        })
    }

    #[test]
    fn lengths_and_checksums_verify() {
        for (lsa, header_len) in samples() {
            let packet = lsa.update(Authentication::None);
            assert_eq!(split(&packet).unwrap().0, packet);
            assert!(header_len == 16 || Sum::new().bytes(&packet).is_intact());
            let sums = packet[header_len + 6..].iter().fold((0, 0), |(a, b), &it| {
                (a + u32::from(it), b + a + u32::from(it))
            });
            assert_eq!((sums.0 % 255, sums.1 % 255), (0, 0));
        }
    }

    #[test]
    fn only_a_whole_acknowledgment_of_the_same_instance_counts() {
        for (lsa, header_len) in samples() {
            let update = lsa.update(Authentication::None);
            let mut reply = [&update[..header_len], &[7; 20], &lsa.encode()[..20]].concat();
            reply[3] = u8::try_from(reply.len()).unwrap();
            assert!(!lsa.is_acknowledged_by(&reply));
            reply[1] = ACKNOWLEDGMENT;
            assert!(lsa.is_acknowledged_by(&reply));
            assert!(!GraceLsa { sequence: 1, ..lsa }.is_acknowledged_by(&reply));
            assert!((0..reply.len()).all(|len| !lsa.is_acknowledged_by(&reply[..len])));
        }
    }
}
