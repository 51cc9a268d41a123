//! The packets of one seeded flow, and the description of a packet that arrived.

#![expect(
    clippy::indexing_slicing,
    reason = "a packet that is too short fails the test"
)]

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::IpAddr;

use integration::sockets::seeded_bytes;
use types::digest::splitmix64;
use wire::checksum::{Sum, transport_checksum};

/// The number of clients, and of servers, per address family. One more address sends unsolicited packets.
pub(super) const HOSTS_PER_SIDE: u8 = 4;
pub(super) const PACKETS_PER_FLOW: u8 = 20;
const TCP: u8 = 6;
const UDP: u8 = 17;
const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

pub(super) fn host_address(inside: bool, is_v6: bool, number: u8) -> IpAddr {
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

pub(super) fn is_client_address(ip: IpAddr) -> bool {
    (0..=HOSTS_PER_SIDE).any(|number| host_address(true, ip.is_ipv6(), number) == ip)
}

const fn icmp_protocol(ip: IpAddr) -> u8 {
    if ip.is_ipv6() { 58 } else { 1 }
}

pub(super) fn octets(ip: IpAddr) -> Vec<u8> {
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
    pub(super) ip_payload: Vec<u8>,
}

impl Packet {
    /// Builds a packet from the `bytes` that a raw socket received, which include the IP header only in IPv4.
    pub(super) fn from_raw_socket(src: IpAddr, dst: IpAddr, protocol: u8, bytes: &[u8]) -> Self {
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
            ip_payload: message.into(),
        }
    }

    fn new(src: IpAddr, dst: IpAddr, protocol: u8, ip_payload: Vec<u8>) -> Self {
        let mut packet = Self {
            src,
            dst,
            protocol,
            ttl: 64,
            ip_payload,
        };
        let checksum = packet.checksum();
        packet.set_checksum(if checksum == 0 && protocol == UDP {
            0xffff
        } else {
            checksum
        });
        packet
    }

    /// Computes the transport or ICMP checksum over the payload. The result is zero if the stored checksum is correct.
    fn checksum(&self) -> u16 {
        match self.protocol {
            1 => Sum::new().add_bytes(&self.ip_payload).checksum(),
            TCP | UDP | 58 => transport_checksum(
                self.src,
                self.dst,
                types::Protocol(self.protocol),
                &self.ip_payload,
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
        self.ip_payload[at..at + 2].copy_from_slice(&checksum.to_be_bytes());
    }

    /// Builds the ICMP "destination unreachable" error with which this packet's receiver would reply.
    fn icmp_unreachable_reply(&self) -> Self {
        let [length, ..] = self.ip_payload.len().to_le_bytes();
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
            let checksum = Sum::new().add_bytes(&header).checksum();
            header[10..12].copy_from_slice(&checksum.to_be_bytes());
        }
        let message = [&[kind, 3, 0, 0, 0, 0, 0, 0][..], &header, &self.ip_payload].concat();
        Self::new(self.dst, self.src, icmp_protocol(self.src), message)
    }
}

/// An address with a port or echo identifier.
type FlowEndpoint = (IpAddr, [u8; 2]);

pub(super) struct Flow {
    seed: u64,
    protocol: u8,
    client: FlowEndpoint,
    /// The server's endpoint. The low byte of its port is the flow's number; ICMP echoes carry that port as their
    /// sequence number.
    server: FlowEndpoint,
    /// The client's endpoint after NAT, as the server first saw it.
    translated_client: Option<FlowEndpoint>,
    /// The next TCP sequence number of the server and of the client.
    next_tcp_sequence: [u32; 2],
}

impl Flow {
    pub(super) fn new(seed: u64, number: u8) -> Self {
        let seed = splitmix64(seed << 8 | u64::from(number));
        let [kind, family, client, server, port, ..] = seed.to_be_bytes();
        let is_v6 = if number < 4 { number } else { family } % 2 == 1;
        let client = host_address(true, is_v6, client % HOSTS_PER_SIDE);
        let protocol = match (number, kind % 6) {
            (0 | 1, _) => 50,
            (2 | 3, _) => 47,
            (_, 0 | 1) => TCP,
            (_, 2 | 3) => UDP,
            (_, 4) => icmp_protocol(client),
            _ => 150 + number,
        };
        Self {
            seed,
            protocol,
            // Few ports, so that clients collide.
            client: (client, [160, port % 3]),
            server: (
                host_address(false, is_v6, server % HOSTS_PER_SIDE),
                [40, number],
            ),
            translated_client: None,
            next_tcp_sequence: [7_000, u32::MAX - 3_000],
        }
    }

    fn unrelated_wan_host_address(&self) -> IpAddr {
        host_address(false, self.server.0.is_ipv6(), HOSTS_PER_SIDE)
    }

    pub(super) fn required_sockets(&self) -> Vec<(IpAddr, u8)> {
        [
            self.client.0,
            self.server.0,
            self.unrelated_wan_host_address(),
        ]
        .map(|ip| [(ip, self.protocol), (ip, icmp_protocol(ip))])
        .concat()
    }

    /// Generates the flow's packet for `round`: a handshake in the first rounds, a close in the last, and random
    /// packets between.
    pub(super) fn packet_for_round(&mut self, round: u8) -> Packet {
        let [choice, size, ..] = splitmix64(self.seed + u64::from(round)).to_be_bytes();
        let outside = self.translated_client.unwrap_or(self.client);
        let (is_outbound, flags, length) = match (round, PACKETS_PER_FLOW - round, choice % 12) {
            (0, ..) => (true, SYN, 0),
            (1, ..) => (false, SYN | ACK, 0),
            (2, ..) | (_, 1, _) => (true, ACK, 0),
            (_, left @ (2 | 3), _) => (left == 3, FIN | ACK, 0),
            (.., 0) => {
                return self.build_packet(
                    (self.unrelated_wan_host_address(), self.server.1),
                    outside,
                    ACK,
                    8,
                );
            }
            (.., 1) => {
                return self
                    .build_packet(outside, self.server, ACK, 8)
                    .icmp_unreachable_reply();
            }
            (.., 2) => {
                return self
                    .build_packet(self.server, self.client, ACK, 8)
                    .icmp_unreachable_reply();
            }
            (.., 3) => {
                return Packet {
                    ttl: 1,
                    ..self.build_packet(self.client, self.server, ACK, 0)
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
        let packet = self.build_packet(from, to, flags, length);
        let sequence = &mut self.next_tcp_sequence[usize::from(is_outbound)];
        *sequence = sequence.wrapping_add(u32::from(length) + u32::from(flags != ACK));
        packet
    }

    fn build_packet(&self, from: FlowEndpoint, to: FlowEndpoint, flags: u8, length: u16) -> Packet {
        let is_outbound = to == self.server;
        let [seq, ack] = [is_outbound, !is_outbound]
            .map(|it| self.next_tcp_sequence[usize::from(it)].to_be_bytes());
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
        message.extend(seeded_bytes(self.server.1[1], length.into()));
        Packet::new(from.0, to.0, self.protocol, message)
    }
}

/// Describes a received `packet` for comparison, omitting the router's choice of NAT port. Returns `None` for neighbour
/// discovery.
pub(super) fn describe_packet(flows: &mut [Flow], mut packet: Packet) -> Option<String> {
    let Packet {
        src,
        dst,
        protocol,
        ttl,
        ..
    } = packet;
    let is_intact = packet.checksum() == 0;
    packet.set_checksum(0);
    let mut message = packet.ip_payload;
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
    let is_outbound = is_client_address(dst) == inner.is_some();
    let (number, port) = match inner.map_or(protocol, |it| it.0) {
        TCP | UDP if is_outbound => (3, 0),
        TCP | UDP => (1, 2),
        _ => (7, 4),
    };
    let (number, seen) = (message[number], [message[port], message[port + 1]]);
    let flow = &mut flows[usize::from(number)];
    let expected = if is_client_address(dst) {
        flow.client
    } else {
        *flow.translated_client.get_or_insert((src, seen))
    };
    message[port..port + 2].fill(0);
    // Of the packet quoted in an ICMP error, only the fields that identify the flow are compared.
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
