//! Builds the benchmark datagrams, as sent and as expected at the sink.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::ensure;
use types::{MacAddr, Protocol};
use wire::checksum::{Sum, transport_checksum};

const CLIENT_COUNT: u32 = 16;
/// The first source port. Each client uses 256 source ports, and each of those has one session per destination port.
const FIRST_SOURCE_PORT: u32 = 10_000;
const FIRST_DESTINATION_PORT: u32 = 2_000;
const ETHERNET_HEADER_BYTES: usize = 14;
const UDP_HEADER_BYTES: usize = 8;
/// Size of the data at the start of the payload: the session number, and the word that keeps the UDP checksum the same
/// for all sessions.
const PAYLOAD_ID_BYTES: usize = 4 + 2;

/// A UDP datagram in an Ethernet frame. Its payload holds its session number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Datagram {
    pub(super) src_mac: MacAddr,
    pub(super) dst_mac: MacAddr,
    /// The source and destination addresses, of the same family.
    pub(super) addresses: (IpAddr, IpAddr),
    pub(super) ports: (u16, u16),
    /// The IPv4 TTL or IPv6 hop limit.
    pub(super) ttl: u8,
    pub(super) session_number: u32,
}

/// The offset of the UDP header in a frame of the address family of `end`.
pub(super) const fn udp_offset(end: IpAddr) -> usize {
    match end {
        IpAddr::V4(_) => ETHERNET_HEADER_BYTES + 20,
        IpAddr::V6(_) => ETHERNET_HEADER_BYTES + 40,
    }
}

/// The offset of the session number, which starts the UDP payload, in a frame of the address family of `end`.
pub(super) const fn payload_id_offset(end: IpAddr) -> usize {
    udp_offset(end) + UDP_HEADER_BYTES
}

/// The length of the shortest frame whose payload holds the session number and the checksum compensation word, without
/// the FCS.
pub(super) const fn min_frame_len(end: IpAddr) -> usize {
    payload_id_offset(end) + PAYLOAD_ID_BYTES
}

impl Datagram {
    /// Encodes the datagram as a frame of `length` bytes, without the FCS.
    pub(super) fn to_frame(self, length: usize) -> Vec<u8> {
        let message = self.encode_udp(length.saturating_sub(udp_offset(self.addresses.0)));
        let mut frame = Vec::with_capacity(length);
        frame.extend(self.dst_mac.0);
        frame.extend(self.src_mac.0);
        match self.addresses {
            (IpAddr::V4(source), IpAddr::V4(target)) => {
                frame.extend([0x08, 0]);
                let header = |checksum| self.header_v4((source, target), message.len(), checksum);
                frame.extend(header(Sum::new().add_bytes(&header(0)).checksum()));
            }
            (source, target) => {
                frame.extend([0x86, 0xdd]);
                frame.extend(self.header_v6(source, target, message.len()));
            }
        }
        frame.extend(message);
        frame
    }

    /// Whether the UDP checksum equals the pseudo-header sum, as with pending checksum offload. One packet in 65,536
    /// does, and may take the slow path; a session with only such packets would never be established.
    fn looks_like_partial_checksum(&self, length: usize) -> bool {
        let message = self.encode_udp(length.saturating_sub(udp_offset(self.addresses.0)));
        let long = u32::from(saturating_u16(message.len()));
        let pseudo = match self.addresses {
            (IpAddr::V4(source), IpAddr::V4(target)) => {
                Sum::new().add_pseudo_v4((source, target), Protocol::UDP, long)
            }
            (source, target) => {
                let ends = [source, target].map(|end| Ipv6Addr::from(padded_octets(end)));
                Sum::new().add_pseudo_v6(ends.into(), Protocol::UDP, long)
            }
        };
        message.get(6..8) == Some(&pseudo.fold().to_be_bytes())
    }

    /// Encodes the UDP header and payload, `length` bytes in total.
    fn encode_udp(&self, length: usize) -> Vec<u8> {
        let message = |checksum: u16| {
            let mut message = Vec::with_capacity(length);
            message.extend(self.ports.0.to_be_bytes());
            message.extend(self.ports.1.to_be_bytes());
            message.extend(saturating_u16(length).to_be_bytes());
            message.extend(checksum.to_be_bytes());
            message.extend(self.session_number.to_be_bytes());
            message.extend(constant_checksum_filler_word(self.session_number).to_be_bytes());
            message.resize(length, 0);
            message
        };
        let checksum = transport_checksum(
            self.addresses.0,
            self.addresses.1,
            Protocol::UDP,
            &message(0),
        );
        // A computed checksum of zero is sent as all ones, because zero means no checksum (RFC 768).
        message(checksum.filter(|sum| *sum != 0).unwrap_or(0xffff))
    }

    fn header_v4(&self, ends: (Ipv4Addr, Ipv4Addr), message: usize, checksum: u16) -> Vec<u8> {
        let mut header = vec![0x45, 0];
        header.extend(saturating_u16(message + 20).to_be_bytes());
        header.extend([0, 0, 0x40, 0, self.ttl, Protocol::UDP.0]);
        header.extend(checksum.to_be_bytes());
        header.extend(ends.0.octets());
        header.extend(ends.1.octets());
        header
    }

    fn header_v6(&self, source: IpAddr, target: IpAddr, message: usize) -> Vec<u8> {
        let mut header = vec![0x60, 0, 0, 0];
        header.extend(saturating_u16(message).to_be_bytes());
        header.extend([Protocol::UDP.0, self.ttl]);
        header.extend(padded_octets(source));
        header.extend(padded_octets(target));
        header
    }
}

fn saturating_u16(length: usize) -> u16 {
    u16::try_from(length).unwrap_or(u16::MAX)
}

/// An address as sixteen bytes. An IPv4 address occupies the last four, and the rest are zero.
pub(super) const fn padded_octets(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => Ipv6Addr::from_bits(address.to_bits() as u128).octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// The source and destination ports of `session`, as sent by the generator.
fn session_ports(session: u32) -> (u16, u16) {
    let port = |number| u16::try_from(number).unwrap_or_default();
    let source = port(FIRST_SOURCE_PORT + (session & 255));
    (source, port(FIRST_DESTINATION_PORT + (session >> 12)))
}

/// A payload word that cancels the ports and the session number in the checksum, which then depends only on length and
/// addresses.
fn constant_checksum_filler_word(session: u32) -> u16 {
    let (source, target) = session_ports(session);
    let words = Sum::new().add_bytes(&session.to_be_bytes());
    words.add_u16(source).add_u16(target).checksum()
}

/// The MAC and IP addresses of the benchmark traffic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoints {
    pub(crate) client_mac: MacAddr,
    pub(crate) router_mac: MacAddr,
    /// The first of sixteen consecutive client addresses.
    pub(crate) client: IpAddr,
    /// The server's address, of the same family as `client`.
    pub(crate) server: IpAddr,
}

impl Endpoints {
    /// The datagram of `session`, as sent by the generator.
    pub(super) fn datagram(&self, session_number: u32) -> Datagram {
        let number = (session_number >> 8) & (CLIENT_COUNT - 1);
        let client = match self.client {
            IpAddr::V4(first) => Ipv4Addr::from_bits(first.to_bits() + number).into(),
            IpAddr::V6(first) => Ipv6Addr::from_bits(first.to_bits() + u128::from(number)).into(),
        };
        Datagram {
            src_mac: self.client_mac,
            dst_mac: self.router_mac,
            addresses: (client, self.server),
            ports: session_ports(session_number),
            ttl: 64,
            session_number,
        }
    }
}

impl Endpoints {
    /// Fails if, at one of the frame `lengths`, all datagrams of a client look as if their checksum were partial.
    pub(super) fn check_frame_lengths(&self, lengths: &[usize]) -> anyhow::Result<()> {
        for length in lengths {
            for client in 0..CLIENT_COUNT {
                let datagram = self.datagram(client << 8);
                ensure!(
                    !datagram.looks_like_partial_checksum(*length),
                    "frames of {length} bytes, and their check sequence, cannot be measured: every checksum \
                     from {} would look unfinished, and take the slow path. Choose a few bytes more or less",
                    datagram.addresses.0
                );
            }
        }
        Ok(())
    }
}

/// The index of the inside endpoint (client and source port) of `session`. Sessions of one endpoint share a translated
/// port.
pub(super) const fn client_endpoint_index(session: u32) -> u32 {
    session & 0xfff
}

#[cfg(test)]
mod tests {
    use wire::packet::{Frame, parse};

    use super::*;
    use lab::topology::pair_witness::{CLIENT, CLIENT_V6, SERVER, SERVER_V6};

    fn ipv4_and_ipv6_endpoints() -> [Endpoints; 2] {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (CLIENT.into(), SERVER.into()),
            (CLIENT_V6.into(), SERVER_V6.into()),
        ];
        pairs.map(|(client, server)| Endpoints {
            client_mac: MacAddr([2, 0, 0, 0, 0, 1]),
            router_mac: MacAddr([2, 0, 0, 0, 0, 2]),
            client,
            server,
        })
    }

    #[test]
    fn udp_checksums_are_valid_and_frame_lengths_that_mimic_checksum_offload_are_rejected() {
        for ends in ipv4_and_ipv6_endpoints() {
            for length in [68, 508, 1496] {
                // The ports and the session number do not affect the checksum.
                for session in (0..4096).step_by(256).chain([53_983, 54_110, 185_038]) {
                    let datagram = ends.datagram(session);
                    let message = datagram.encode_udp(length);
                    let sum = transport_checksum(
                        datagram.addresses.0,
                        datagram.addresses.1,
                        Protocol::UDP,
                        &message,
                    );
                    assert!(matches!(sum, Some(0 | 0xffff)), "{sum:?}");
                    let first = ends.datagram(session & 0xf00);
                    assert_eq!(
                        datagram.looks_like_partial_checksum(length),
                        first.looks_like_partial_checksum(length)
                    );
                }
            }
        }
        let [v4, _] = ipv4_and_ipv6_endpoints();
        let lengths = (60..1515).filter(|length| v4.check_frame_lengths(&[*length]).is_err());
        let lengths: Vec<_> = lengths.collect();
        assert!(!lengths.is_empty() && lengths.len() < 20, "{lengths:?}");
    }

    #[test]
    fn shortest_frames_parse_with_the_expected_addresses() {
        for ends in ipv4_and_ipv6_endpoints() {
            let frame = ends.datagram(4711).to_frame(min_frame_len(ends.client));
            assert_eq!(frame.len(), min_frame_len(ends.client));
            let Ok(Frame::Ip(ip)) = parse(&frame) else {
                panic!("{frame:02x?}");
            };
            assert_eq!((ip.src, ip.dst), ends.datagram(4711).addresses);
        }
    }
}
