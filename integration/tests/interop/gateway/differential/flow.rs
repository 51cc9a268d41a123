//! The packets of one seeded flow, and the description of a packet that arrived.

#![expect(
    clippy::indexing_slicing,
    reason = "a packet that is too short fails the test"
)]

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::IpAddr;

use integration::sockets::bytes;
use types::digest::mix;
use wire::checksum::{Sum, transport};

/// Clients, and servers, per family. One more address sends unsolicited packets.
pub(super) const HOSTS: u8 = 4;
pub(super) const ROUNDS: u8 = 20;
const TCP: u8 = 6;
const UDP: u8 = 17;
const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

pub(super) fn address(inside: bool, is_v6: bool, number: u8) -> IpAddr {
    match (is_v6, inside) {
        (false, true) => [192, 0, 2, 50 + number].into(),
        (false, false) => [203, 0, 113, 50 + number].into(),
        (true, _) => [
            0x2001,
            0xdb8,
            2 - u16::from(inside),
            0,
            0,
            0,
            0,
            0x50 + u16::from(number),
        ]
        .into(),
    }
}

pub(super) fn is_inside(ip: IpAddr) -> bool {
    (0..=HOSTS).any(|number| address(true, ip.is_ipv6(), number) == ip)
}

const fn icmp(ip: IpAddr) -> u8 {
    if ip.is_ipv6() { 58 } else { 1 }
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

pub(super) struct Packet {
    pub(super) src: IpAddr,
    pub(super) dst: IpAddr,
    pub(super) protocol: u8,
    pub(super) ttl: u8,
    pub(super) message: Vec<u8>,
}

impl Packet {
    /// A raw socket delivers the IP header only in IPv4.
    pub(super) fn received(src: IpAddr, dst: IpAddr, protocol: u8, bytes: &[u8]) -> Self {
        let (ttl, message) = if src.is_ipv4() {
            (bytes[8], &bytes[20..])
        } else {
            (0, bytes)
        };
        Self {
            src,
            dst,
            protocol,
            ttl,
            message: message.into(),
        }
    }

    fn new(src: IpAddr, dst: IpAddr, protocol: u8, message: Vec<u8>) -> Self {
        let mut packet = Self {
            src,
            dst,
            protocol,
            ttl: 64,
            message,
        };
        let checksum = packet.checksum();
        packet.set_checksum(if checksum == 0 && protocol == UDP {
            0xffff
        } else {
            checksum
        });
        packet
    }

    /// Zero if the message has a correct checksum.
    fn checksum(&self) -> u16 {
        match self.protocol {
            1 => Sum::new().bytes(&self.message).checksum(),
            TCP | UDP | 58 => transport(
                self.src,
                self.dst,
                types::Protocol(self.protocol),
                &self.message,
            )
            .unwrap_or(1),
            _ => 0,
        }
    }

    fn set_checksum(&mut self, checksum: u16) {
        let at = match self.protocol {
            TCP => 16,
            UDP => 6,
            1 | 58 => 2,
            _ => return,
        };
        self.message[at..at + 2].copy_from_slice(&checksum.to_be_bytes());
    }

    /// The "unreachable" error with which its receiver would reply.
    fn unreachable(&self) -> Self {
        let [length, ..] = self.message.len().to_le_bytes();
        let (kind, mut header) = if self.src.is_ipv4() {
            (
                3,
                vec![
                    0x45,
                    0,
                    0,
                    20 + length,
                    0,
                    0,
                    0x40,
                    0,
                    63,
                    self.protocol,
                    0,
                    0,
                ],
            )
        } else {
            (1, vec![0x60, 0, 0, 0, 0, length, self.protocol, 63])
        };
        header.extend([self.src, self.dst].into_iter().flat_map(octets));
        if self.src.is_ipv4() {
            let checksum = Sum::new().bytes(&header).checksum();
            header[10..12].copy_from_slice(&checksum.to_be_bytes());
        }
        let message = [&[kind, 3, 0, 0, 0, 0, 0, 0][..], &header, &self.message].concat();
        Self::new(self.dst, self.src, icmp(self.src), message)
    }
}

/// An address with a port or echo identifier.
type End = (IpAddr, [u8; 2]);

pub(super) struct Flow {
    seed: u64,
    protocol: u8,
    client: End,
    /// The low byte of the port is the flow's number. Echoes carry that port as their sequence number.
    server: End,
    /// The client as the server first saw it.
    translated: Option<End>,
    /// The next TCP sequence number of the server and of the client.
    sequence: [u32; 2],
}

impl Flow {
    pub(super) fn new(seed: u64, number: u8) -> Self {
        let seed = mix(seed << 8 | u64::from(number));
        let [kind, family, client, server, port, ..] = seed.to_be_bytes();
        let is_v6 = if number < 4 { number } else { family } % 2 == 1;
        let client = address(true, is_v6, client % HOSTS);
        let protocol = match (number, kind % 6) {
            (0 | 1, _) => 50,
            (2 | 3, _) => 47,
            (_, 0 | 1) => TCP,
            (_, 2 | 3) => UDP,
            (_, 4) => icmp(client),
            _ => 150 + number,
        };
        Self {
            seed,
            protocol,
            // Few ports, so that clients collide.
            client: (client, [160, port % 3]),
            server: (address(false, is_v6, server % HOSTS), [40, number]),
            translated: None,
            sequence: [7_000, u32::MAX - 3_000],
        }
    }

    fn outsider(&self) -> IpAddr {
        address(false, self.server.0.is_ipv6(), HOSTS)
    }

    pub(super) fn sockets(&self) -> Vec<(IpAddr, u8)> {
        [self.client.0, self.server.0, self.outsider()]
            .map(|ip| [(ip, self.protocol), (ip, icmp(ip))])
            .concat()
    }

    /// An opening handshake, random packets, and a close.
    pub(super) fn packet(&mut self, round: u8) -> Packet {
        let [choice, size, ..] = mix(self.seed + u64::from(round)).to_be_bytes();
        let outside = self.translated.unwrap_or(self.client);
        let (is_outbound, flags, length) = match (round, ROUNDS - round, choice % 12) {
            (0, ..) => (true, SYN, 0),
            (1, ..) => (false, SYN | ACK, 0),
            (2, ..) | (_, 1, _) => (true, ACK, 0),
            (_, left @ (2 | 3), _) => (left == 3, FIN | ACK, 0),
            (.., 0) => return self.build((self.outsider(), self.server.1), outside, ACK, 8),
            (.., 1) => return self.build(outside, self.server, ACK, 8).unreachable(),
            (.., 2) => return self.build(self.server, self.client, ACK, 8).unreachable(),
            (.., 3) => {
                return Packet {
                    ttl: 1,
                    ..self.build(self.client, self.server, ACK, 0)
                };
            }
            _ => (
                choice % 2 == 0,
                ACK,
                [1, 64, 777, 1_400, 1_500, 4_000][usize::from(size % 6)],
            ),
        };
        let (from, to) = if is_outbound {
            (self.client, self.server)
        } else {
            (self.server, outside)
        };
        let packet = self.build(from, to, flags, length);
        let sequence = &mut self.sequence[usize::from(is_outbound)];
        *sequence = sequence.wrapping_add(u32::from(length) + u32::from(flags != ACK));
        packet
    }

    fn build(&self, from: End, to: End, flags: u8, length: u16) -> Packet {
        let is_outbound = to == self.server;
        let [seq, ack] =
            [is_outbound, !is_outbound].map(|it| self.sequence[usize::from(it)].to_be_bytes());
        let [request, reply] = if from.0.is_ipv4() { [8, 0] } else { [128, 129] };
        let mut message = match self.protocol {
            TCP => [
                &from.1[..],
                &to.1,
                &seq,
                &ack,
                &[0x50, flags, 0xff, 0xff, 0, 0, 0, 0],
            ]
            .concat(),
            UDP => [from.1, to.1, (8 + length).to_be_bytes(), [0, 0]].concat(),
            1 | 58 if is_outbound => [[request, 0], [0, 0], from.1, to.1].concat(),
            1 | 58 => [[reply, 0], [0, 0], to.1, from.1].concat(),
            // A valid GRE header, and a valid ESP header.
            _ => [[0, 0], [8, 0], [0, 0], self.server.1].concat(),
        };
        message.extend(bytes(self.server.1[1], length.into()));
        Packet::new(from.0, to.0, self.protocol, message)
    }
}

/// Describes `packet` without the router's choice of port; `None` for neighbour discovery.
pub(super) fn describe(flows: &mut [Flow], mut packet: Packet) -> Option<String> {
    let Packet {
        src,
        dst,
        protocol,
        ttl,
        ..
    } = packet;
    let is_intact = packet.checksum() == 0;
    packet.set_checksum(0);
    let mut message = packet.message;
    let (error, inner) = match (protocol, message[0]) {
        (58, 130..) => return None,
        (1, 3 | 11) => (
            [&message[..2], &message[20..28]].concat(),
            Some((message[17], 28)),
        ),
        (58, ..128) => (
            [&message[..2], &message[16..48]].concat(),
            Some((message[14], 48)),
        ),
        _ => (Vec::new(), None),
    };
    if let Some((_, at)) = inner {
        message = message[at..at + 8].to_vec();
    }
    let is_outbound = is_inside(dst) == inner.is_some();
    let (number, port) = match inner.map_or(protocol, |it| it.0) {
        TCP | UDP if is_outbound => (3, 0),
        TCP | UDP => (1, 2),
        _ => (7, 4),
    };
    let (number, seen) = (message[number], [message[port], message[port + 1]]);
    let flow = &mut flows[usize::from(number)];
    let expected = if is_inside(dst) {
        flow.client
    } else {
        *flow.translated.get_or_insert((src, seen))
    };
    message[port..port + 2].fill(0);
    // Of a quotation, only what identifies the flow is compared.
    message.truncate(if inner.is_some() { 0 } else { usize::MAX });
    let mut content = DefaultHasher::new();
    message.hash(&mut content);
    Some(format!(
        "flow {number} (protocol {}): {src} > {dst}, TTL {ttl}, error {error:?}, intact {is_intact}, same port {}, {} bytes {:x}",
        flow.protocol,
        seen == expected.1,
        message.len(),
        content.finish()
    ))
}
