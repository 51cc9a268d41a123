//! ARP for IPv4 over Ethernet (RFC 826); every other combination of types is refused.

use std::net::Ipv4Addr;

use types::MacAddr;

use crate::bytes::{array_at, be16};

/// Length of an ARP packet for IPv4 over Ethernet.
pub const PACKET_LEN: usize = 28;

/// The MAC and IPv4 address of an ARP sender or target.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct HostAddresses {
    /// The host's MAC address.
    pub mac: MacAddr,
    /// The host's IPv4 address.
    pub ip: Ipv4Addr,
}

/// The ARP opcode.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Operation {
    /// Requests the MAC address of the target.
    Request,
    /// Reports the MAC address of the sender.
    Reply,
}

/// An ARP packet.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Packet {
    /// Whether the packet is an ARP request or reply.
    pub operation: Operation,
    /// The sender's addresses; the IP address is unspecified in a probe (RFC 5227 §2.1.1).
    pub sender: HostAddresses,
    /// The target's addresses; the MAC address is ignored in a request.
    pub target: HostAddresses,
}

impl Packet {
    /// Parses the ARP packet that follows an Ethernet header, ignoring padding. `None` if it is truncated, has other
    /// address types, or is neither request nor reply.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let packet = bytes.first_chunk::<PACKET_LEN>()?;
        // Hardware type Ethernet, protocol type IPv4, and their address lengths.
        if array_at(packet, 0)? != [0, 1, 8, 0, 6, 4] {
            return None;
        }
        let operation = match be16(packet, 6)? {
            1 => Operation::Request,
            2 => Operation::Reply,
            _ => return None,
        };
        let station = |at| {
            Some(HostAddresses {
                mac: MacAddr(array_at(packet, at)?),
                ip: Ipv4Addr::from_octets(array_at(packet, at + 6)?),
            })
        };
        Some(Self {
            operation,
            sender: station(8)?,
            target: station(18)?,
        })
    }

    /// Appends the encoded ARP packet to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        let operation = match self.operation {
            Operation::Request => 1,
            Operation::Reply => 2,
        };
        out.extend_from_slice(&[0, 1, 8, 0, 6, 4, 0, operation]);
        for station in [self.sender, self.target] {
            out.extend_from_slice(&station.mac.0);
            out.extend_from_slice(&station.ip.octets());
        }
    }

    /// Whether the sender announces its own address (RFC 5227 §3): a gratuitous request or reply.
    pub fn is_gratuitous(&self) -> bool {
        self.sender.ip == self.target.ip && !self.sender.ip.is_unspecified()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_packet(operation: Operation) -> Packet {
        Packet {
            operation,
            sender: HostAddresses {
                mac: MacAddr([2, 0, 0, 0, 0, 1]),
                ip: Ipv4Addr::new(192, 0, 2, 1),
            },
            target: HostAddresses {
                mac: MacAddr::ZERO,
                ip: Ipv4Addr::new(192, 0, 2, 2),
            },
        }
    }

    #[test]
    fn arp_packet_round_trips_and_padding_is_ignored() {
        for operation in [Operation::Request, Operation::Reply] {
            let mut bytes = Vec::new();
            sample_packet(operation).write(&mut bytes);
            assert_eq!(bytes.len(), PACKET_LEN);
            bytes.resize(46, 0);
            assert_eq!(Packet::parse(&bytes), Some(sample_packet(operation)));
        }
    }

    #[test]
    fn arp_packet_with_unsupported_type_length_or_opcode_is_rejected() {
        let mut good = Vec::new();
        sample_packet(Operation::Request).write(&mut good);
        assert_eq!(Packet::parse(&good[..27]), None);
        for (at, bad) in [(1, 6), (2, 9), (4, 8), (5, 16), (6, 1), (7, 3), (7, 0)] {
            let mut bytes = good.clone();
            bytes[at] = bad;
            assert_eq!(Packet::parse(&bytes), None, "byte {at} = {bad}");
        }
    }
}
