//! Changing a parsed frame in place, its checksums by RFC 1624.
//!
//! Each function takes the frame that its packet was parsed from. Old values are read from the frame,
//! not from the packet, so rewrites may follow one another. After an error the frame may be half
//! changed and must be dropped.

mod icmp_error;
mod mss;
mod network;

use std::net::IpAddr;

use types::{DropReason, Endpoint, MacAddr, Protocol};

use crate::bytes::{be16, byte, put, put16};
use crate::checksum::{Change, pseudo};
use crate::packet::{IpPacket, Payload};
use crate::{icmp, ipv4, ipv6, tcp, udp};
pub use icmp_error::translate_icmp_error;
pub use mss::clamp_mss;
pub(crate) use network::set_ttl as set_ttl_v4;

/// The checksums of DCCP and UDP-Lite cover the addresses and are at the same offset as UDP's (RFC 4340 §9.1, RFC 3828
/// §3.1).
const DCCP: Protocol = Protocol(33);
const UDP_LITE: Protocol = Protocol(136);

/// Why a frame was not rewritten.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum RewriteError {
    /// The new address is of another family than the packet.
    #[error("the packet and its new address are of different families")]
    Family,
    /// The payload type does not support this rewrite.
    #[error("a packet with this payload cannot be rewritten so")]
    Payload,
    /// The frame is not the one that the packet was parsed from.
    #[error("the frame is shorter than its packet")]
    Frame,
}

/// The default drop reason for a failed rewrite.
impl From<RewriteError> for DropReason {
    fn from(error: RewriteError) -> Self {
        match error {
            RewriteError::Family | RewriteError::Frame => Self::Malformed,
            RewriteError::Payload => Self::UnsupportedProtocol,
        }
    }
}

/// Gives the packet new endpoints: TCP, UDP, echo, and the addresses alone of later fragments and portless protocols.
///
/// An echo has one identifier: a request takes it from `new_src`, a reply from `new_dst`, as flow
/// keys have them.
///
/// # Errors
/// `Payload` for an ICMP error (see [`translate_icmp_error`]) and packets without a flow key.
#[inline]
pub fn translate(
    frame: &mut [u8],
    packet: &IpPacket,
    new_src: Endpoint,
    new_dst: Endpoint,
) -> Result<(), RewriteError> {
    let l4 = packet.layout.l4;
    match packet.payload {
        Payload::Udp { .. } => {
            let change = network::addresses(frame, packet.layout.l3, new_src.ip, new_dst.ip)?;
            let change = ports(frame, l4, new_src.port, new_dst.port, change)?;
            update(frame, l4 + udp::CHECKSUM, |sum| change.apply_udp(sum))
        }
        Payload::Tcp { .. } => {
            let change = network::addresses(frame, packet.layout.l3, new_src.ip, new_dst.ip)?;
            let change = ports(frame, l4, new_src.port, new_dst.port, change)?;
            update(frame, l4 + tcp::CHECKSUM, |sum| change.apply(sum))
        }
        Payload::Echo { request, .. } => {
            let id = if request { new_src.port } else { new_dst.port };
            let change = network::addresses(frame, packet.layout.l3, new_src.ip, new_dst.ip)?;
            let change = pseudo_change(packet.src, change);
            let change = word(frame, l4 + icmp::IDENTIFIER, id, change)?;
            frame
                .get_mut(l4..packet.layout.end)
                .and_then(|message| icmp::change_checksum(message, change))
                .ok_or(RewriteError::Frame)
        }
        Payload::Other if packet.protocol.is_portless() => {
            let change = network::addresses(frame, packet.layout.l3, new_src.ip, new_dst.ip)?;
            let at = l4 + udp::CHECKSUM;
            match packet.protocol {
                _ if at + 2 > packet.layout.end => Ok(()),
                DCCP => update(frame, at, |sum| change.apply(sum)),
                UDP_LITE => update(frame, at, |sum| change.apply_udp(sum)),
                _ => Ok(()),
            }
        }
        Payload::LaterFragment => {
            network::addresses(frame, packet.layout.l3, new_src.ip, new_dst.ip).map(|_| ())
        }
        Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp
        | Payload::Vrrp
        | Payload::Other => Err(RewriteError::Payload),
    }
}

/// Adds `offset` to the identification of an IPv4 packet.
///
/// # Errors
///
/// `Family` for IPv6, `Frame` when the frame is not the packet's.
pub fn offset_identification(
    frame: &mut [u8],
    packet: &IpPacket,
    offset: u16,
) -> Result<(), RewriteError> {
    const IDENTIFICATION: usize = 4;
    if packet.src.is_ipv6() {
        return Err(RewriteError::Family);
    }
    let l3 = packet.layout.l3;
    let old = be16(frame, l3 + IDENTIFICATION).ok_or(RewriteError::Frame)?;
    let new = old.wrapping_add(offset);
    let change = word(frame, l3 + IDENTIFICATION, new, Change::none())?;
    update(frame, l3 + ipv4::at::CHECKSUM, |sum| change.apply(sum))
}

/// Counts the TTL or hop limit down.
///
/// # Errors
/// `TtlExceeded` when it would reach zero: the frame is unchanged, so that an ICMP error can quote
/// it. `Malformed` when the frame is not the packet's.
#[inline]
pub fn decrement_ttl(frame: &mut [u8], packet: &IpPacket) -> Result<(), DropReason> {
    let l3 = packet.layout.l3;
    let at = match packet.src {
        IpAddr::V4(_) => l3 + ipv4::at::TTL,
        IpAddr::V6(_) => l3 + ipv6::at::HOP_LIMIT,
    };
    let ttl = byte(frame, at).ok_or(DropReason::Malformed)?;
    if ttl <= 1 {
        return Err(DropReason::TtlExceeded);
    }
    let changed = match packet.src {
        IpAddr::V4(_) => network::set_ttl(frame, l3, ttl - 1),
        IpAddr::V6(_) => put(frame, at, [ttl - 1]),
    };
    changed.ok_or(DropReason::Malformed)
}

/// Addresses the frame to `dst`, from `src`. A frame shorter than two addresses stays as it is.
#[inline]
pub fn set_macs(frame: &mut [u8], dst: MacAddr, src: MacAddr) {
    if let Some(addresses) = frame.first_chunk_mut::<12>() {
        let [a, b, c, d, e, f] = dst.0;
        let [g, h, i, j, k, l] = src.0;
        *addresses = [a, b, c, d, e, f, g, h, i, j, k, l];
    }
}

/// Sets the source MAC address. A frame shorter than two MAC addresses is left unchanged.
#[inline]
pub fn set_source_mac(frame: &mut [u8], src: MacAddr) {
    if let Some([_, _, _, _, _, _, source @ ..]) = frame.first_chunk_mut::<12>() {
        *source = src.0;
    }
}

/// Computes the transport checksum from scratch.
///
/// For frames that a local sender handed over with the pseudo-header's sum alone, as checksum
/// offloading does: call it before any other rewrite. A fragment is left as it is, since its checksum
/// covers bytes that are elsewhere; senders complete those themselves.
///
/// # Errors
/// `Frame` when the frame is not the packet's.
pub fn complete_l4_checksum(frame: &mut [u8], packet: &IpPacket) -> Result<(), RewriteError> {
    let at = match packet.protocol {
        _ if packet.fragment.is_some() => return Ok(()),
        Protocol::TCP => tcp::CHECKSUM,
        Protocol::UDP => udp::CHECKSUM,
        Protocol::ICMP | Protocol::ICMPV6 => icmp::CHECKSUM,
        _ => return Ok(()),
    };
    complete(frame, packet, at).ok_or(RewriteError::Frame)
}

/// Computes the transport checksum from scratch, and writes it at offset `at` of the message.
fn complete(frame: &mut [u8], packet: &IpPacket, at: usize) -> Option<()> {
    let message = frame.get_mut(packet.layout.l4..packet.layout.end)?;
    // What stands behind a datagram's own length is not covered.
    let length = match packet.payload {
        Payload::Udp { payload_len, .. } => udp::HEADER_LEN + usize::from(payload_len),
        Payload::Tcp { .. }
        | Payload::Echo { .. }
        | Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp
        | Payload::Vrrp
        | Payload::LaterFragment
        | Payload::Other => message.len(),
    };
    let message = message.get_mut(..length)?;
    put16(message, at, 0)?;
    let start = match packet.protocol {
        Protocol::ICMP => crate::checksum::Sum::new(),
        protocol => pseudo(packet.src, packet.dst, protocol, length)?,
    };
    let checksum = match (start.bytes(message).checksum(), packet.protocol) {
        (0, Protocol::UDP) => 0xffff,
        (checksum, _) => checksum,
    };
    put16(message, at, checksum)
}

/// The effect of an address change on the ICMP checksum: only ICMPv6 has a pseudo-header.
fn pseudo_change(family: IpAddr, addresses: Change) -> Change {
    match family {
        IpAddr::V4(_) => Change::none(),
        IpAddr::V6(_) => addresses,
    }
}

/// Writes both ports of a TCP or UDP header.
#[inline]
fn ports(
    frame: &mut [u8],
    l4: usize,
    src: u16,
    dst: u16,
    change: Change,
) -> Result<Change, RewriteError> {
    let ports = frame
        .get_mut(l4..)
        .and_then(|transport| transport.first_chunk_mut::<4>())
        .ok_or(RewriteError::Frame)?;
    let new = u32::from(src) << 16 | u32::from(dst);
    let change = change.long(u32::from_be_bytes(*ports), new);
    *ports = new.to_be_bytes();
    Ok(change)
}

/// Writes a 16-bit word that stands at an even offset of its message.
#[inline]
fn word(frame: &mut [u8], at: usize, new: u16, change: Change) -> Result<Change, RewriteError> {
    let old = be16(frame, at).ok_or(RewriteError::Frame)?;
    put16(frame, at, new).ok_or(RewriteError::Frame)?;
    Ok(change.word(old, new))
}

/// Changes the checksum at `at`.
#[inline]
fn update(
    frame: &mut [u8],
    at: usize,
    change: impl FnOnce(u16) -> u16,
) -> Result<(), RewriteError> {
    let checksum = be16(frame, at).ok_or(RewriteError::Frame)?;
    put16(frame, at, change(checksum)).ok_or(RewriteError::Frame)
}
