//! Fuzzes the ARP parser: parsed fields match the input bytes.

use wire::arp::{PACKET_LEN, Packet};

/// Fuzzes the ARP parser with one input.
pub fn run(data: &[u8]) {
    if let Some(packet) = Packet::parse(data) {
        let mut out = Vec::new();
        packet.write(&mut out);
        assert_eq!(out, data[..PACKET_LEN]);
    }
}
