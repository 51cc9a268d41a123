//! VRRPv3 advertisements (RFC 9568 §5.2), with the receive checks of §7.1 in their order. Version 2 (RFC 3768) is
//! recognised, so that it can be reported.
//!
//! [`crate::build::vrrp_advertisement_v4`] and its IPv6 counterpart write whole frames.

use std::net::{Ipv4Addr, Ipv6Addr};

use types::{Protocol, Vrid};

use crate::bytes::{array_at, byte_at};
use crate::checksum::Sum;

/// The multicast group of IPv4 VRRP advertisements.
pub const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);
/// The multicast group of IPv6 VRRP advertisements.
pub const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x12);
/// The TTL or hop limit required of VRRP advertisements, which proves that they were not routed.
pub const TTL: u8 = 255;
/// The length of the VRRP fields before the address list, in bytes.
pub const HEADER_LEN: usize = 8;
/// The largest Max Advertise Interval, in centiseconds: twelve bits.
pub const MAX_INTERVAL_CS: u16 = 0x0fff;

pub(crate) const VERSION_3_ADVERTISEMENT: u8 = 0x31;
pub(crate) const CHECKSUM_OFFSET: usize = 6;

/// The fixed fields of a VRRP advertisement, which are the same for both address families.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Header {
    /// The virtual router identifier.
    pub vrid: Vrid,
    /// The priority: 255 for the address owner, 1–254 for others, and 0 when the sender resigns.
    pub priority: u8,
    /// The advertisement interval in centiseconds, 1 to 4095.
    pub max_advertise_interval_cs: u16,
}

/// A parsed VRRPv3 advertisement; `A` is the IPv4 or IPv6 address type.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Advertisement<A> {
    /// The VRID, priority and advertisement interval.
    pub header: Header,
    /// The virtual addresses; in IPv6 the first is link-local.
    pub addresses: Vec<A>,
    /// Whether the checksum covered the pseudo-header.
    pub checksum_form: ChecksumForm,
}

/// Whether the checksum of an IPv4 VRRP advertisement includes the pseudo-header; in IPv6 it always does.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum ChecksumForm {
    /// The checksum covers only the VRRP message (RFC 9568 §5.2.8).
    #[default]
    Message,
    /// The checksum also covers the IP pseudo-header, as keepalived and FRR compute it by default.
    PseudoHeader,
}

/// The IP header fields that the VRRP receive checks need.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct IpHeaderFields<A> {
    /// The source address, which also breaks ties between equal priorities.
    pub src: A,
    /// The destination address: the VRRP multicast group, or this node in unicast deployments.
    pub dst: A,
    /// TTL or hop limit as it arrived.
    pub ttl: u8,
}

/// The first receive check that a packet failed (RFC 9568 §7.1); it must be discarded.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ReceiveError {
    /// The TTL or hop limit is not 255, so the packet was routed or forged.
    #[error("TTL or hop limit {0} instead of 255")]
    Ttl(u8),
    /// The version is not 3. For version 2, see [`parse_v2`].
    #[error("VRRP version {0} instead of 3")]
    Version(u8),
    /// The type is not 1 (ADVERTISEMENT).
    #[error("VRRP type {0} is not an advertisement")]
    Type(u8),
    /// Fixed fields or addresses are cut off.
    #[error("{found} bytes instead of {expected}")]
    Incomplete {
        /// The length in bytes that the address count requires.
        expected: usize,
        /// The length in bytes that was received.
        found: usize,
    },
    /// The checksum is wrong.
    #[error("the checksum is wrong")]
    Checksum,
    /// The VRID is not configured on the interface.
    #[error("virtual router {0} is not configured here")]
    Vrid(u8),
    /// The address count is zero (erratum 8299).
    #[error("the advertisement has no address")]
    NoAddress,
    /// The advertisement interval is zero (erratum 8301).
    #[error("the advertisement interval is zero")]
    NoInterval,
    /// The first IPv6 address must be link-local (erratum 8300).
    #[error("the first address {0} is not link-local")]
    NotLinkLocal(Ipv6Addr),
}

/// Parses and validates an IPv4 VRRP message; `configured` returns whether a VRID is configured on the interface.
///
/// Both checksum forms are accepted; the RFC's is tried first.
pub fn parse_v4(
    ip_header: IpHeaderFields<Ipv4Addr>,
    message: &[u8],
    configured: impl Fn(Vrid) -> bool,
) -> Result<Advertisement<Ipv4Addr>, ReceiveError> {
    let checked = check_fixed_fields::<4>(ip_header.ttl, message)?;
    let plain = Sum::new().add_bytes(checked.message);
    let length = u32::from(checked.address_count) * 4 + 8;
    let pseudo = plain.add_pseudo_v4((ip_header.src, ip_header.dst), Protocol::VRRP, length);
    let checksum_form = if plain.is_intact() {
        ChecksumForm::Message
    } else if pseudo.is_intact() {
        ChecksumForm::PseudoHeader
    } else {
        return Err(ReceiveError::Checksum);
    };
    let header = checked.validate_header(configured)?;
    let addresses = checked.addresses.iter().copied().map(Ipv4Addr::from_octets);
    Ok(Advertisement {
        header,
        addresses: addresses.collect(),
        checksum_form,
    })
}

/// Parses and validates an IPv6 VRRP message; `configured` returns whether a VRID is configured on the interface.
pub fn parse_v6(
    ip_header: IpHeaderFields<Ipv6Addr>,
    message: &[u8],
    configured: impl Fn(Vrid) -> bool,
) -> Result<Advertisement<Ipv6Addr>, ReceiveError> {
    let checked = check_fixed_fields::<16>(ip_header.ttl, message)?;
    let length = u32::from(checked.address_count) * 16 + 8;
    let sum = Sum::new().add_pseudo_v6((ip_header.src, ip_header.dst), Protocol::VRRP, length);
    if !sum.add_bytes(checked.message).is_intact() {
        return Err(ReceiveError::Checksum);
    }
    let header = checked.validate_header(configured)?;
    let addresses = checked.addresses.iter().copied().map(Ipv6Addr::from_octets);
    let addresses: Vec<_> = addresses.collect();
    match addresses.first() {
        Some(first) if !first.is_unicast_link_local() => Err(ReceiveError::NotLinkLocal(*first)),
        Some(_) | None => Ok(Advertisement {
            header,
            addresses,
            checksum_form: ChecksumForm::PseudoHeader,
        }),
    }
}

/// A VRRP message whose TTL, version, type and length are valid; `N` is the length of an address.
struct WellFormedMessage<'a, const N: usize> {
    address_count: u8,
    message: &'a [u8],
    addresses: &'a [[u8; N]],
}

fn check_fixed_fields<const N: usize>(
    ttl: u8,
    bytes: &[u8],
) -> Result<WellFormedMessage<'_, N>, ReceiveError> {
    if ttl != TTL {
        return Err(ReceiveError::Ttl(ttl));
    }
    let found = bytes.len();
    let incomplete = |expected| ReceiveError::Incomplete { expected, found };
    let first = byte_at(bytes, 0).ok_or(incomplete(HEADER_LEN))?;
    match (first >> 4, first & 0x0f) {
        (3, 1) => {}
        (3, other) => return Err(ReceiveError::Type(other)),
        (version, _) => return Err(ReceiveError::Version(version)),
    }
    let address_count = byte_at(bytes, 3).ok_or(incomplete(HEADER_LEN))?;
    let expected = HEADER_LEN + usize::from(address_count) * N;
    // Bytes after the last address are not part of the message or its checksum.
    let message = bytes.get(..expected).ok_or(incomplete(expected))?;
    let (addresses, _) = message.get(HEADER_LEN..).unwrap_or(&[]).as_chunks::<N>();
    Ok(WellFormedMessage {
        address_count,
        message,
        addresses,
    })
}

impl<const N: usize> WellFormedMessage<'_, N> {
    /// Runs the receive checks that follow the checksum, except the one on the first IPv6 address.
    fn validate_header(&self, configured: impl Fn(Vrid) -> bool) -> Result<Header, ReceiveError> {
        let [_, vrid, priority, count, high, low] =
            array_at(self.message, 0).ok_or(ReceiveError::Checksum)?;
        let vrid = Vrid::new(vrid)
            .filter(|vrid| configured(*vrid))
            .ok_or(ReceiveError::Vrid(vrid))?;
        if count == 0 {
            return Err(ReceiveError::NoAddress);
        }
        // The four bits above the interval are reserved and ignored (§5.2.6).
        match u16::from_be_bytes([high, low]) & MAX_INTERVAL_CS {
            0 => Err(ReceiveError::NoInterval),
            max_advertise_interval_cs => Ok(Header {
                vrid,
                priority,
                max_advertise_interval_cs,
            }),
        }
    }
}

/// Appends a VRRP message with a zero checksum. `count` must be the number of `addresses`.
pub(crate) fn write<const N: usize>(
    header: Header,
    count: u8,
    addresses: impl Iterator<Item = [u8; N]>,
    out: &mut Vec<u8>,
) {
    let interval = header.max_advertise_interval_cs.min(MAX_INTERVAL_CS);
    let vrid = header.vrid.get();
    out.extend_from_slice(&[VERSION_3_ADVERTISEMENT, vrid, header.priority, count]);
    out.extend_from_slice(&interval.to_be_bytes());
    out.extend_from_slice(&[0, 0]);
    for address in addresses {
        out.extend_from_slice(&address);
    }
}

/// A VRRPv2 advertisement. It is reported but does not affect the election.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct AdvertisementV2 {
    /// The virtual router identifier.
    pub vrid: Vrid,
    /// The sender's VRRP priority.
    pub priority: u8,
    /// The advertisement interval, in seconds.
    pub interval_s: u8,
}

/// Parses a VRRPv2 advertisement with a valid checksum (RFC 3768 §5.1); `None` for anything else.
pub fn parse_v2(message: &[u8]) -> Option<AdvertisementV2> {
    let [0x21, vrid, priority, count, _, interval_s] = array_at(message, 0)? else {
        return None;
    };
    // Eight bytes of authentication data follow the addresses, also when there is none.
    let message = message.get(..HEADER_LEN + usize::from(count) * 4 + 8)?;
    if !Sum::new().add_bytes(message).is_intact() {
        return None;
    }
    Some(AdvertisementV2 {
        vrid: Vrid::new(vrid)?,
        priority,
        interval_s,
    })
}
