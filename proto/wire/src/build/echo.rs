//! Builds ICMP echo replies in place.

use std::net::IpAddr;

use super::DEFAULT_TTL;
use crate::bytes::{array_at, byte_at, write_at};
use crate::checksum::ChecksumDelta;
use crate::packet::{IpPacket, Payload};
use crate::rewrite::{self, RewriteError};
use crate::{ethernet, icmp, ipv4, ipv6};

/// Turns an echo request into its reply in place: swaps the addresses, resets the TTL, and keeps the data and any
/// checksum error.
///
/// Swapping addresses does not affect checksums, so only the type and TTL do. IPv4 options are kept, as RFC 1122
/// §3.2.2.6 allows for all but source routes, which are dropped on arrival.
///
/// # Errors
/// `UnsupportedPayload` if the packet is not an echo request, is fragmented, or was sent to a multicast or broadcast
/// address.
pub fn echo_reply_in_place(frame: &mut [u8], packet: &IpPacket) -> Result<(), RewriteError> {
    let unicast = !packet.dst_mac.is_multicast_or_broadcast() && !packet.dst.is_multicast();
    let answerable = matches!(packet.payload, Payload::Echo { request: true, .. });
    if !answerable || !unicast || packet.fragment.is_some() {
        return Err(RewriteError::UnsupportedPayload);
    }
    rewrite_to_reply(frame, packet).ok_or(RewriteError::FrameTooShort)
}

fn rewrite_to_reply(frame: &mut [u8], packet: &IpPacket) -> Option<()> {
    let l3 = packet.layout.l3;
    let (kind, old_kind) = match packet.src {
        IpAddr::V4(_) => {
            swap_addresses::<4>(frame, l3 + ipv4::offset::SOURCE)?;
            rewrite::set_ttl_v4(frame, l3, DEFAULT_TTL)?;
            (icmp::v4::ECHO_REPLY, icmp::v4::ECHO_REQUEST)
        }
        IpAddr::V6(_) => {
            swap_addresses::<16>(frame, l3 + ipv6::offset::SOURCE)?;
            write_at(frame, l3 + ipv6::offset::HOP_LIMIT, [DEFAULT_TTL])?;
            (icmp::v6::ECHO_REPLY, icmp::v6::ECHO_REQUEST)
        }
    };
    let header = ethernet::Header::parse(frame)?.0;
    rewrite::set_macs(frame, header.src, header.dst);
    let message = frame.get_mut(packet.layout.l4_offset..packet.layout.ip_end)?;
    let code = byte_at(message, 1)?;
    let change = ChecksumDelta::none().replace_u16(
        u16::from_be_bytes([old_kind, code]),
        u16::from_be_bytes([kind, code]),
    );
    write_at(message, 0, [kind])?;
    icmp::update_checksum(message, change)
}

/// Swaps the `N`-byte source address at offset `at` with the destination address that follows it.
fn swap_addresses<const N: usize>(frame: &mut [u8], at: usize) -> Option<()> {
    let (src, dst) = (array_at::<N>(frame, at)?, array_at::<N>(frame, at + N)?);
    write_at(frame, at, dst)?;
    write_at(frame, at + N, src)
}
