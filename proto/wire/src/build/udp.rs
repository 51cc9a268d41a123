//! Builds UDP datagrams over IPv4.

use core::net::SocketAddrV4;

use types::{MacAddr, Protocol};

use super::{DEFAULT_TTL, OuterHeaders};
use crate::udp;

/// Writes a frame with one IPv4 UDP datagram into `out`. Returns `None` if `payload` is too long.
pub fn udp_v4(
    out: &mut Vec<u8>,
    (src_mac, src): (MacAddr, SocketAddrV4),
    (dst_mac, dst): (MacAddr, SocketAddrV4),
    payload: &[u8],
) -> Option<()> {
    let (from, to) = ((src_mac, (*src.ip()).into()), (dst_mac, (*dst.ip()).into()));
    let headers = OuterHeaders::with_network_control_tos(from, to, Protocol::UDP, DEFAULT_TTL);
    let length = u16::try_from(udp::HEADER_LEN + payload.len()).ok()?;
    headers.write(length, out)?;
    let words = [src.port(), dst.port(), length, 0];
    out.extend(words.into_iter().flat_map(u16::to_be_bytes));
    out.extend(payload);
    headers.write_checksum(udp::CHECKSUM_OFFSET, out)
}
