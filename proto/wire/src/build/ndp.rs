//! Neighbor Discovery for a router's own and virtual addresses.

use std::net::Ipv6Addr;

use types::net::solicited_node;
use types::{MacAddr, Protocol};

use super::{ChecksumScope, OuterHeaders};
use crate::icmp;
use crate::ndp::{
    ALL_NODES, FLAG_OVERRIDE, FLAG_ROUTER, FLAG_SOLICITED, NEIGHBOR_ADVERTISEMENT,
    NEIGHBOR_SOLICITATION, NONCE, SOURCE_LINK_LAYER, Station, TARGET_LINK_LAYER,
};

/// Builds a neighbour solicitation for `target` to its solicited-node group. With an unspecified sender address, it is
/// a duplicate address probe and carries no MAC address (RFC 4861 §4.3).
pub fn neighbor_solicitation(out: &mut Vec<u8>, sender: Station, target: Ipv6Addr) {
    let ip = solicited_node(target);
    let mac = MacAddr::multicast_v6(ip);
    solicit(out, sender, Station { mac, ip }, target);
}

/// Builds a unicast neighbour solicitation that checks whether a known neighbour is still reachable (RFC 4861 §7.3.3).
pub fn neighbor_solicitation_to(out: &mut Vec<u8>, sender: Station, neighbor: Station) {
    solicit(out, sender, neighbor, neighbor.ip);
}

/// Builds a duplicate address probe for `target` in a broadcast frame. The nonce has 6 or 14 bytes (RFC 7527 §4.1).
pub(crate) fn duplicate_probe(out: &mut Vec<u8>, mac: MacAddr, target: Ipv6Addr, nonce: &[u8]) {
    let ip = Ipv6Addr::UNSPECIFIED;
    let to = Station {
        mac: MacAddr::BROADCAST,
        ip: solicited_node(target),
    };
    let probe = Message {
        kind: NEIGHBOR_SOLICITATION,
        flags: 0,
        target,
        option: Some((NONCE, nonce)),
    };
    message(out, Station { mac, ip }, to, &probe);
}

/// Builds a solicited neighbour advertisement from the router `owner` to `requester`.
///
/// A duplicate address probe has no source address, so answer it with [`unsolicited_na`] (RFC 4861 §7.2.4).
pub fn neighbor_advertisement(out: &mut Vec<u8>, owner: Station, requester: Station) {
    let flags = FLAG_ROUTER | FLAG_SOLICITED | FLAG_OVERRIDE;
    advertise(out, owner, requester, flags);
}

/// Announces a virtual address to the link (RFC 9568 §6.4.1): router and override, not solicited.
pub fn unsolicited_na(out: &mut Vec<u8>, owner: Station) {
    let everybody = Station {
        mac: MacAddr::multicast_v6(ALL_NODES),
        ip: ALL_NODES,
    };
    advertise(out, owner, everybody, FLAG_ROUTER | FLAG_OVERRIDE);
}

fn solicit(out: &mut Vec<u8>, sender: Station, to: Station, target: Ipv6Addr) {
    let option = (!sender.ip.is_unspecified()).then_some((SOURCE_LINK_LAYER, &sender.mac.0[..]));
    let solicitation = Message {
        kind: NEIGHBOR_SOLICITATION,
        flags: 0,
        target,
        option,
    };
    message(out, sender, to, &solicitation);
}

fn advertise(out: &mut Vec<u8>, owner: Station, to: Station, flags: u8) {
    let advertisement = Message {
        kind: NEIGHBOR_ADVERTISEMENT,
        flags,
        target: owner.ip,
        option: Some((TARGET_LINK_LAYER, &owner.mac.0[..])),
    };
    message(out, owner, to, &advertisement);
}

/// The hop limit of 255 proves that no router passed the message on (RFC 4861 §7.1).
pub(super) fn outer_headers(from: Station, to: Station) -> OuterHeaders {
    let (from, to) = ((from.mac, from.ip.into()), (to.mac, to.ip.into()));
    OuterHeaders::control(from, to, Protocol::ICMPV6, 255)
}

struct Message<'a> {
    kind: u8,
    flags: u8,
    target: Ipv6Addr,
    /// The option's type and content, which together with the length byte must be a multiple of eight bytes.
    option: Option<(u8, &'a [u8])>,
}

fn message(out: &mut Vec<u8>, from: Station, to: Station, message: &Message<'_>) {
    let envelope = outer_headers(from, to);
    let units = message.option.map_or(0, |(_, it)| (2 + it.len()) / 8);
    let units = u8::try_from(units).unwrap_or_default();
    // This cannot fail: both addresses are IPv6, and the message includes the checksum field.
    let written = envelope
        .write(24 + 8 * u16::from(units), out)
        .and_then(|()| {
            out.extend_from_slice(&[message.kind, 0, 0, 0, message.flags, 0, 0, 0]);
            out.extend_from_slice(&message.target.octets());
            if let Some((kind, content)) = message.option {
                out.extend_from_slice(&[kind, units]);
                out.extend_from_slice(content);
            }
            envelope.write_checksum(icmp::CHECKSUM, ChecksumScope::PseudoHeader, out)
        });
    debug_assert!(written.is_some());
}
