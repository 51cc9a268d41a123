//! The one PIM field that policy needs. FRR handles the protocol.

use std::net::IpAddr;

use types::Protocol;

use crate::IpPacket;
use crate::bytes::{array, byte};

/// Version 2, type 1 (RFC 7761 §4.9.3).
const REGISTER: u8 = 0x21;
/// The destination of the IPv4 packet that follows the 8-byte header.
const GROUP_OFFSET: usize = 8 + 16;

/// The group of the encapsulated packet, if `packet` is an IPv4 Register message or its first fragment.
pub fn registered_group(frame: &[u8], packet: &IpPacket) -> Option<IpAddr> {
    let message = packet.l4(frame);
    let is_register = packet.protocol == Protocol::PIM
        && packet.src.is_ipv4()
        && !packet.is_later_fragment()
        && byte(message, 0) == Some(REGISTER);
    array::<4>(message, GROUP_OFFSET)
        .filter(|_| is_register)
        .map(IpAddr::from)
}
