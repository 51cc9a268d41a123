//! Builds echo requests and matches replies for a raw ICMP socket.

use std::net::IpAddr;

use super::{v4, v6};
use crate::checksum::Sum;
use crate::ipv4;

/// Builds and matches the ICMP echo messages of one address family and identifier.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EchoCodec {
    is_ipv4: bool,
    id: u16,
}

impl EchoCodec {
    /// Creates an echo codec for the address family of `remote`. `id` tells its replies from other programs'.
    pub const fn new(remote: IpAddr, id: u16) -> Self {
        let is_ipv4 = remote.is_ipv4();
        Self { is_ipv4, id }
    }

    /// An echo request (RFC 792, RFC 4443 §4.1). The kernel fills in ICMPv6's checksum.
    pub fn request(self, sequence: u16) -> [u8; 8] {
        if !self.is_ipv4 {
            return self.encode(v6::ECHO_REQUEST, 0, sequence);
        }
        let sum = Sum::new().add_bytes(&self.encode(v4::ECHO_REQUEST, 0, sequence));
        self.encode(v4::ECHO_REQUEST, sum.checksum(), sequence)
    }

    const fn encode(self, kind: u8, checksum: u16, sequence: u16) -> [u8; 8] {
        let [c, d] = checksum.to_be_bytes();
        let [e, f] = self.id.to_be_bytes();
        let [g, h] = sequence.to_be_bytes();
        [kind, 0, c, d, e, f, g, h]
    }

    /// Whether `packet`, read from a raw socket, is the reply to the echo request with `sequence`. An IPv4 packet
    /// includes its IP header.
    pub fn is_reply(self, packet: &[u8], sequence: u16) -> bool {
        let (message, kind) = if self.is_ipv4 {
            let header = ipv4::Header::parse(packet).ok();
            let message = header.and_then(|header| packet.get(header.header_len..));
            (message, v4::ECHO_REPLY)
        } else {
            (Some(packet), v6::ECHO_REPLY)
        };
        // The checksum is not compared.
        let header = message.and_then(|message| message.first_chunk::<8>());
        header.is_some_and(|&[a, b, _, _, e, f, g, h]| {
            [a, b, 0, 0, e, f, g, h] == self.encode(kind, 0, sequence)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ECHO_ID: u16 = 0x1234;

    #[test]
    fn ipv4_echo_request_has_a_valid_checksum() {
        let echo = EchoCodec::new("198.51.100.2".parse().unwrap(), ECHO_ID);
        let request = echo.request(7);
        assert_eq!((request[0], &request[4..]), (8, &[0x12, 0x34, 0, 7][..]));
        assert!(Sum::new().add_bytes(&request).is_intact());
    }

    #[test]
    fn echo_reply_must_match_identifier_and_sequence() {
        let echo = EchoCodec::new("2001:db8::2".parse().unwrap(), ECHO_ID);
        let reply = [129, 0, 0xab, 0xcd, 0x12, 0x34, 0, 7];
        assert!(echo.is_reply(&reply, 7));
        assert!(!echo.is_reply(&reply, 8));
        assert!(!echo.is_reply(&echo.request(7), 7));
        assert!(!echo.is_reply(&reply[..7], 7));
        let other = EchoCodec::new("2001:db8::2".parse().unwrap(), ECHO_ID + 1);
        assert!(!other.is_reply(&reply, 7));
    }

    #[test]
    fn ipv4_echo_reply_is_parsed_after_its_ip_header() {
        let echo = EchoCodec::new("198.51.100.2".parse().unwrap(), ECHO_ID);
        let mut packet = vec![0x45, 0, 0, 28, 0, 0, 0x40, 0, 64, 1, 0, 0];
        packet.extend([198, 51, 100, 2, 198, 51, 100, 1]);
        let checksum = Sum::new().add_bytes(&packet).checksum().to_be_bytes();
        packet[10..12].copy_from_slice(&checksum);
        packet.extend([0, 0, 0xab, 0xcd, 0x12, 0x34, 0, 7]);
        assert!(echo.is_reply(&packet, 7));
        assert!(!echo.is_reply(&packet[20..], 7));
    }
}
