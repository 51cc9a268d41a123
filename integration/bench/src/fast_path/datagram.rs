//! Builds the benchmark datagrams, as sent and as expected at the sink.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::ensure;
use types::{MacAddr, Protocol};
use wire::checksum::{Sum, transport};

const CLIENTS: u32 = 16;
/// Behind each client are 256 ports, and behind each port as many sessions as there are ports at the server.
const FIRST_SOURCE: u32 = 10_000;
const FIRST_TARGET: u32 = 2_000;
const ETHERNET: usize = 14;
const UDP: usize = 8;
/// The session's number and the balance.
const LABEL: usize = 4 + 2;

/// A datagram between two stations; its payload says of which session it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Datagram {
    pub(super) from: MacAddr,
    pub(super) to: MacAddr,
    /// Sender and receiver, both of one family.
    pub(super) ends: (IpAddr, IpAddr),
    pub(super) ports: (u16, u16),
    /// Or hop limit.
    pub(super) ttl: u8,
    pub(super) session: u32,
}

/// Ethernet's and IP's headers in a frame of the family of `end`.
pub(super) const fn before_udp(end: IpAddr) -> usize {
    match end {
        IpAddr::V4(_) => ETHERNET + 20,
        IpAddr::V6(_) => ETHERNET + 40,
    }
}

/// All headers in front of the label.
pub(super) const fn before_label(end: IpAddr) -> usize {
    before_udp(end) + UDP
}

/// The shortest frame that can say of which session it is, without the check sequence.
pub(super) const fn shortest(end: IpAddr) -> usize {
    before_label(end) + LABEL
}

impl Datagram {
    /// Its frame of `length` bytes, without the check sequence.
    pub(super) fn frame(&self, length: usize) -> Vec<u8> {
        let message = self.message(length.saturating_sub(before_udp(self.ends.0)));
        let mut frame = Vec::with_capacity(length);
        frame.extend(self.to.0);
        frame.extend(self.from.0);
        match self.ends {
            (IpAddr::V4(source), IpAddr::V4(target)) => {
                frame.extend([0x08, 0]);
                let header = |checksum| self.header_v4((source, target), message.len(), checksum);
                frame.extend(header(Sum::new().bytes(&header(0)).checksum()));
            }
            (source, target) => {
                frame.extend([0x86, 0xdd]);
                frame.extend(self.header_v6(source, target, message.len()));
            }
        }
        frame.extend(message);
        frame
    }

    /// Whether its checksum is that of the pseudo-header alone, as if a card still had to finish it. One in 65 536 is: a router may take such
    /// a packet the long way, and a session whose every packet is one would never be established.
    fn looks_unfinished(&self, length: usize) -> bool {
        let message = self.message(length.saturating_sub(before_udp(self.ends.0)));
        let long = u32::from(short(message.len()));
        let pseudo = match self.ends {
            (IpAddr::V4(source), IpAddr::V4(target)) => {
                Sum::new().pseudo_v4((source, target), Protocol::UDP, long)
            }
            (source, target) => {
                let ends = [source, target].map(|end| Ipv6Addr::from(octets(end)));
                Sum::new().pseudo_v6(ends.into(), Protocol::UDP, long)
            }
        };
        message.get(6..8) == Some(&pseudo.fold().to_be_bytes())
    }

    /// UDP's header and all behind it, `length` bytes together.
    fn message(&self, length: usize) -> Vec<u8> {
        let message = |checksum: u16| {
            let mut message = Vec::with_capacity(length);
            message.extend(self.ports.0.to_be_bytes());
            message.extend(self.ports.1.to_be_bytes());
            message.extend(short(length).to_be_bytes());
            message.extend(checksum.to_be_bytes());
            message.extend(self.session.to_be_bytes());
            message.extend(balance(self.session).to_be_bytes());
            message.resize(length, 0);
            message
        };
        let checksum = transport(self.ends.0, self.ends.1, Protocol::UDP, &message(0));
        // UDP spells a computed zero with ones, for zero means "none" (RFC 768).
        message(checksum.filter(|sum| *sum != 0).unwrap_or(0xffff))
    }

    fn header_v4(&self, ends: (Ipv4Addr, Ipv4Addr), message: usize, checksum: u16) -> Vec<u8> {
        let mut header = vec![0x45, 0];
        header.extend(short(message + 20).to_be_bytes());
        header.extend([0, 0, 0x40, 0, self.ttl, Protocol::UDP.0]);
        header.extend(checksum.to_be_bytes());
        header.extend(ends.0.octets());
        header.extend(ends.1.octets());
        header
    }

    fn header_v6(&self, source: IpAddr, target: IpAddr, message: usize) -> Vec<u8> {
        let mut header = vec![0x60, 0, 0, 0];
        header.extend(short(message).to_be_bytes());
        header.extend([Protocol::UDP.0, self.ttl]);
        header.extend(octets(source));
        header.extend(octets(target));
        header
    }
}

fn short(length: usize) -> u16 {
    u16::try_from(length).unwrap_or(u16::MAX)
}

/// An address in sixteen bytes; one of IPv4 is the last four, and the others are zero.
pub(super) const fn octets(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => Ipv6Addr::from_bits(address.to_bits() as u128).octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// The ports of a session as it leaves the generator.
fn ports(session: u32) -> (u16, u16) {
    let port = |number| u16::try_from(number).unwrap_or_default();
    let source = port(FIRST_SOURCE + (session & 255));
    (source, port(FIRST_TARGET + (session >> 12)))
}

/// A word of the payload with which ports and number add up to nothing: so length and addresses alone decide on the checksum.
fn balance(session: u32) -> u16 {
    let (source, target) = ports(session);
    let words = Sum::new().bytes(&session.to_be_bytes());
    words.word(source).word(target).checksum()
}

/// Between whom the datagrams go.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ends {
    pub(crate) client_mac: MacAddr,
    pub(crate) router_mac: MacAddr,
    /// The first of sixteen.
    pub(crate) client: IpAddr,
    /// Of the same family.
    pub(crate) server: IpAddr,
}

impl Ends {
    /// The datagram of a session as it leaves the generator.
    pub(super) fn datagram(&self, session: u32) -> Datagram {
        let number = (session >> 8) & (CLIENTS - 1);
        let client = match self.client {
            IpAddr::V4(first) => Ipv4Addr::from_bits(first.to_bits() + number).into(),
            IpAddr::V6(first) => Ipv6Addr::from_bits(first.to_bits() + u128::from(number)).into(),
        };
        Datagram {
            from: self.client_mac,
            to: self.router_mac,
            ends: (client, self.server),
            ports: ports(session),
            ttl: 64,
            session,
        }
    }
}

impl Ends {
    /// An error for lengths of frames at which a client's datagrams all look unfinished.
    pub(super) fn check(&self, lengths: &[usize]) -> anyhow::Result<()> {
        for length in lengths {
            for client in 0..CLIENTS {
                let datagram = self.datagram(client << 8);
                ensure!(
                    !datagram.looks_unfinished(*length),
                    "frames of {length} bytes, and their check sequence, cannot be measured: every checksum \
                     from {} would look unfinished, and take the slow path. Choose a few bytes more or less",
                    datagram.ends.0
                );
            }
        }
        Ok(())
    }
}

/// The client and port behind which a session is: sessions of one share a translated port.
pub(super) const fn inside(session: u32) -> u32 {
    session & 0xfff
}

#[cfg(test)]
mod tests {
    use wire::packet::{Frame, parse};

    use super::*;
    use lab::topology::pair_witness::{CLIENT, CLIENT_V6, SERVER, SERVER_V6};

    fn both_families() -> [Ends; 2] {
        let pairs: [(IpAddr, IpAddr); 2] = [
            (CLIENT.into(), SERVER.into()),
            (CLIENT_V6.into(), SERVER_V6.into()),
        ];
        pairs.map(|(client, server)| Ends {
            client_mac: MacAddr([2, 0, 0, 0, 0, 1]),
            router_mac: MacAddr([2, 0, 0, 0, 0, 2]),
            client,
            server,
        })
    }

    #[test]
    fn checksums_are_right_and_those_that_look_unfinished_are_known() {
        for ends in both_families() {
            for length in [68, 508, 1496] {
                // Ports and number make no difference.
                for session in (0..4096).step_by(256).chain([53_983, 54_110, 185_038]) {
                    let datagram = ends.datagram(session);
                    let message = datagram.message(length);
                    let sum = transport(datagram.ends.0, datagram.ends.1, Protocol::UDP, &message);
                    assert!(matches!(sum, Some(0 | 0xffff)), "{sum:?}");
                    let first = ends.datagram(session & 0xf00);
                    assert_eq!(
                        datagram.looks_unfinished(length),
                        first.looks_unfinished(length)
                    );
                }
            }
        }
        let [v4, _] = both_families();
        let lengths = (60..1515).filter(|length| v4.check(&[*length]).is_err());
        let lengths: Vec<_> = lengths.collect();
        assert!(!lengths.is_empty() && lengths.len() < 20, "{lengths:?}");
    }

    #[test]
    fn the_shortest_frames_are_datagrams_between_their_ends() {
        for ends in both_families() {
            let frame = ends.datagram(4711).frame(shortest(ends.client));
            assert_eq!(frame.len(), shortest(ends.client));
            let Ok(Frame::Ip(ip)) = parse(&frame) else {
                panic!("{frame:02x?}");
            };
            assert_eq!((ip.src, ip.dst), ends.datagram(4711).ends);
        }
    }
}
