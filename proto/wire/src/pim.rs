//! Extracts the multicast group from PIM Register messages, for policy. FRR handles the rest of the protocol.

use std::net::IpAddr;

use types::Protocol;

use crate::IpPacket;
use crate::bytes::{array_at, byte_at};

/// The first byte of a PIM Register message: version 2, type 1 (RFC 7761 §4.9.3).
const REGISTER_TYPE_BYTE: u8 = 0x21;
/// The offset of the multicast group in a PIM Register: the destination of the IPv4 packet after the 8-byte header.
const GROUP_OFFSET: usize = 8 + 16;

/// The multicast group of the encapsulated packet, if `packet` is an IPv4 PIM Register message or its first fragment.
pub fn group_of_register_message(frame: &[u8], packet: &IpPacket) -> Option<IpAddr> {
    let message = packet.l4(frame);
    let is_register = packet.protocol == Protocol::PIM
        && packet.src.is_ipv4()
        && !packet.is_later_fragment()
        && byte_at(message, 0) == Some(REGISTER_TYPE_BYTE);
    array_at::<4>(message, GROUP_OFFSET)
        .filter(|_| is_register)
        .map(IpAddr::from)
}
