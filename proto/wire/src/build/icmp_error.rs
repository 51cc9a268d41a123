//! Builds ICMP errors for dropped packets.

use std::net::{IpAddr, Ipv4Addr};

use types::Protocol;

use super::{DEFAULT_TTL, OuterHeaders};
use crate::bytes::byte_at;
use crate::icmp::{self, ErrorCause};
use crate::packet::IpPacket;
use crate::{ipv4, ipv6};

/// The maximum length of an IPv4 ICMP error message, whose packet may have 576 bytes (RFC 1812 §4.3.2.3).
const MAX_MESSAGE_LEN_V4: usize = 576 - ipv4::HEADER_LEN;
/// The maximum length of an ICMPv6 error message, whose packet must fit the minimum MTU (RFC 4443 §2.4 c).
const MAX_MESSAGE_LEN_V6: usize = 1280 - ipv6::HEADER_LEN;

/// Why a packet is never answered with an ICMP error (RFC 1812 §4.3.2.7, RFC 4443 §2.4 e).
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum IcmpSuppressionReason {
    /// The packet is itself an ICMP error; answering it could cause a loop.
    #[error("the packet is itself an ICMP error")]
    IsIcmpError,
    /// The packet was sent to a multicast or broadcast address.
    #[error("the packet was sent to a group")]
    GroupDestination,
    /// The packet is a non-first fragment; only the first gets an error.
    #[error("the packet is a later fragment")]
    LaterFragment,
    /// The source address does not identify a single host.
    #[error("the packet's source is no single host")]
    InvalidSource,
    /// The source address for the error is of another family than the packet.
    #[error("the packet and the answering address are of different families")]
    FamilyMismatch,
}

/// Whether `packet`, parsed from `frame`, may be answered with an ICMP error.
pub fn check_icmp_error_allowed(
    frame: &[u8],
    packet: &IpPacket,
) -> Result<(), IcmpSuppressionReason> {
    let to_group = packet.dst_mac.is_multicast_or_broadcast()
        || packet.dst.is_multicast()
        || packet.dst == IpAddr::V4(Ipv4Addr::BROADCAST);
    if to_group {
        return Err(IcmpSuppressionReason::GroupDestination);
    }
    if packet.is_later_fragment() {
        return Err(IcmpSuppressionReason::LaterFragment);
    }
    if !is_unicast_host(packet.src) {
        return Err(IcmpSuppressionReason::InvalidSource);
    }
    match (packet.protocol, packet.src) {
        (Protocol::ICMP, IpAddr::V4(_)) | (Protocol::ICMPV6, IpAddr::V6(_)) => {
            // Without a type byte, assume that it is an error.
            let kind = byte_at(packet.l4(frame), 0).ok_or(IcmpSuppressionReason::IsIcmpError)?;
            if icmp::is_error(packet.src, kind) {
                return Err(IcmpSuppressionReason::IsIcmpError);
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn is_unicast_host(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            let [first, ..] = address.octets();
            // The ranges 0.0.0.0/8, loopback, multicast, reserved and broadcast.
            !matches!(first, 0 | 127 | 224..=255)
        }
        IpAddr::V6(address) => {
            !address.is_unspecified() && !address.is_multicast() && !address.is_loopback()
        }
    }
}

/// Writes an ICMP error for `cause` from the local address `source` to the sender of `packet`, via the neighbour that
/// the frame came from. `frame` must be unmodified, because the error quotes it.
///
/// # Errors
/// Fails like [`check_icmp_error_allowed`]; `out` is then empty.
pub fn icmp_error(
    out: &mut Vec<u8>,
    frame: &[u8],
    packet: &IpPacket,
    cause: ErrorCause,
    source: IpAddr,
) -> Result<(), IcmpSuppressionReason> {
    out.clear();
    check_icmp_error_allowed(frame, packet)?;
    let (protocol, limit, (kind, code, rest)) = match packet.src {
        IpAddr::V4(_) => (Protocol::ICMP, MAX_MESSAGE_LEN_V4, cause.to_v4()),
        IpAddr::V6(_) => (Protocol::ICMPV6, MAX_MESSAGE_LEN_V6, cause.to_v6()),
    };
    let (from, to) = ((packet.dst_mac, source), (packet.src_mac, packet.src));
    let headers = OuterHeaders::with_network_control_tos(from, to, protocol, DEFAULT_TTL);
    let whole = frame
        .get(packet.layout.l3..packet.layout.ip_end)
        .unwrap_or(&[]);
    let quoted = whole.get(..limit - icmp::HEADER_LEN).unwrap_or(whole);
    let mut write = || {
        headers.write(u16::try_from(icmp::HEADER_LEN + quoted.len()).ok()?, out)?;
        out.extend_from_slice(&[kind, code, 0, 0]);
        out.extend_from_slice(&rest);
        out.extend_from_slice(quoted);
        headers.write_checksum(icmp::CHECKSUM_OFFSET, out)
    };
    write().ok_or(IcmpSuppressionReason::FamilyMismatch)
}
