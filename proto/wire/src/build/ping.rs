//! Builds ICMP echo requests.

use std::net::IpAddr;

use types::{MacAddr, Protocol};

use super::{DEFAULT_TTL, OuterHeaders};
use crate::bytes::write_be16_at;
use crate::checksum::Sum;
use crate::{ethernet, icmp, ipv4};

const IPV4_ID_OFFSET: usize = 4;
const IPV4_FLAGS_OFFSET: usize = 6;
const DONT_FRAGMENT: u16 = 0x4000;

/// The properties of an echo request that an operator chooses.
#[derive(Clone, Copy, Debug)]
pub struct PingOptions {
    /// TTL or hop limit.
    pub ttl: u8,
    /// The payload length in bytes.
    pub payload_len: u16,
    /// Whether to set the IPv4 Don't Fragment bit.
    pub dont_fragment: bool,
}

/// Writes an echo request without payload into `out`. The MAC address in `to` is that of the next hop. `None` if the
/// addresses are of different families.
pub fn echo_request(
    out: &mut Vec<u8>,
    from: (MacAddr, IpAddr),
    to: (MacAddr, IpAddr),
    id_and_sequence: (u16, u16),
) -> Option<()> {
    let options = PingOptions {
        ttl: DEFAULT_TTL,
        payload_len: 0,
        dont_fragment: true,
    };
    echo_request_with_options(out, from, to, id_and_sequence, options)
}

/// Writes an ICMP echo request with the TTL, payload length and DF bit in `options`. `None` if the addresses are of
/// different families or the payload is too long.
pub fn echo_request_with_options(
    out: &mut Vec<u8>,
    from: (MacAddr, IpAddr),
    to: (MacAddr, IpAddr),
    (id, sequence): (u16, u16),
    options: PingOptions,
) -> Option<()> {
    let (protocol, kind) = match to.1 {
        IpAddr::V4(_) => (Protocol::ICMP, icmp::v4::ECHO_REQUEST),
        IpAddr::V6(_) => (Protocol::ICMPV6, icmp::v6::ECHO_REQUEST),
    };
    let headers = OuterHeaders {
        ttl: options.ttl,
        ..OuterHeaders::new(from, to, protocol)
    };
    headers.write(options.payload_len.checked_add(8)?, out)?;
    if to.1.is_ipv4() {
        let header = out.get_mut(ethernet::HEADER_LEN..)?;
        write_be16_at(header, IPV4_ID_OFFSET, sequence)?;
        let flags = u16::from(options.dont_fragment) * DONT_FRAGMENT;
        write_be16_at(header, IPV4_FLAGS_OFFSET, flags)?;
        write_be16_at(header, ipv4::offset::CHECKSUM, 0)?;
        let checksum = Sum::new().add_bytes(header).checksum();
        write_be16_at(header, ipv4::offset::CHECKSUM, checksum)?;
    }
    out.extend([kind, 0, 0, 0]);
    out.extend(id.to_be_bytes());
    out.extend(sequence.to_be_bytes());
    out.extend((0..=u8::MAX).cycle().take(options.payload_len.into()));
    headers.write_checksum(icmp::CHECKSUM_OFFSET, out)
}
