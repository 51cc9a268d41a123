//! Builds ICMP echo requests.

use std::net::IpAddr;

use types::{MacAddr, Protocol};

use super::{ChecksumScope, OuterHeaders, TTL};
use crate::bytes::put16;
use crate::checksum::Sum;
use crate::{ethernet, icmp, ipv4};

const IDENTIFICATION: usize = 4;
const FLAGS: usize = 6;
const DONT_FRAGMENT: u16 = 0x4000;

/// The properties of an echo request that an operator chooses.
#[derive(Clone, Copy, Debug)]
pub struct PingOptions {
    /// TTL or hop limit.
    pub ttl: u8,
    /// Payload bytes.
    pub size: u16,
    /// Sets the DF bit of IPv4.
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
        ttl: TTL,
        size: 0,
        dont_fragment: true,
    };
    ping(out, from, to, id_and_sequence, options)
}

/// Like [`echo_request`], with `options`.
pub fn ping(
    out: &mut Vec<u8>,
    from: (MacAddr, IpAddr),
    to: (MacAddr, IpAddr),
    (id, sequence): (u16, u16),
    options: PingOptions,
) -> Option<()> {
    let (protocol, kind, covers) = match to.1 {
        IpAddr::V4(_) => (
            Protocol::ICMP,
            icmp::v4::ECHO_REQUEST,
            ChecksumScope::Message,
        ),
        IpAddr::V6(_) => (
            Protocol::ICMPV6,
            icmp::v6::ECHO_REQUEST,
            ChecksumScope::PseudoHeader,
        ),
    };
    let envelope = OuterHeaders {
        ttl: options.ttl,
        ..OuterHeaders::new(from, to, protocol)
    };
    envelope.write(options.size.checked_add(8)?, out)?;
    if to.1.is_ipv4() {
        let header = out.get_mut(ethernet::HEADER_LEN..)?;
        put16(header, IDENTIFICATION, sequence)?;
        let flags = u16::from(options.dont_fragment) * DONT_FRAGMENT;
        put16(header, FLAGS, flags)?;
        put16(header, ipv4::at::CHECKSUM, 0)?;
        let checksum = Sum::new().bytes(header).checksum();
        put16(header, ipv4::at::CHECKSUM, checksum)?;
    }
    out.extend([kind, 0, 0, 0]);
    out.extend(id.to_be_bytes());
    out.extend(sequence.to_be_bytes());
    out.extend((0..=u8::MAX).cycle().take(options.size.into()));
    envelope.write_checksum(icmp::CHECKSUM, covers, out)
}
