//! Builds mDNS frames.

use std::net::IpAddr;

use types::{MacAddr, Protocol};

use super::OuterHeaders;
use crate::bytes::{be16, write_be16_at};
use crate::mdns::{Message, PORT, multicast_group_addresses};
use crate::udp;

/// The TTL of mDNS packets (RFC 6762 §11).
const MDNS_TTL: u8 = 255;

/// Writes a frame with `message` from `source` to the mDNS group of its family. Returns `None` if it is too long.
pub fn mdns_message(out: &mut Vec<u8>, source: (MacAddr, IpAddr), message: &Message) -> Option<()> {
    let headers = OuterHeaders {
        ttl: MDNS_TTL,
        ..OuterHeaders::new(source, multicast_group_addresses(source.1), Protocol::UDP)
    };
    let length = u16::try_from(udp::HEADER_LEN + message.bytes().len()).ok()?;
    headers.write(length, out)?;
    out.extend(
        [PORT, PORT, length, 0]
            .into_iter()
            .flat_map(u16::to_be_bytes),
    );
    out.extend(message.bytes());
    headers.write_checksum(udp::CHECKSUM_OFFSET, out)?;
    // Zero means that there is no checksum (RFC 768).
    let at = headers.l4_offset() + udp::CHECKSUM_OFFSET;
    if be16(out, at)? == 0 {
        write_be16_at(out, at, u16::MAX)?;
    }
    Some(())
}
