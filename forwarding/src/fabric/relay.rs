//! Diverts the frames of a shared interface through the other node's link when necessary.

use std::sync::Arc;

use types::{Giid, MacAddr};
use wire::fabric::RelayReason;
use wire::{Payload, packet};

use super::{Fabric, InterfaceUsage, Use};
use crate::io::port::Offload;

const ARP: [u8; 2] = [0x08, 0x06];

/// One thread's access to the fabric for one shared interface.
pub(crate) struct LinkRelay {
    interface: Giid,
    lane: Arc<InterfaceUsage>,
    fabric: Arc<Fabric>,
    /// The virtual MAC addresses and multicast groups, whose frames are for the active node.
    accepted: Vec<MacAddr>,
    datagram: Vec<u8>,
}

impl LinkRelay {
    pub(crate) fn new(interface: Giid, accepted: Vec<MacAddr>, fabric: &Arc<Fabric>) -> Self {
        Self {
            interface,
            lane: fabric.lane(interface),
            fabric: Arc::clone(fabric),
            accepted,
            datagram: Vec::new(),
        }
    }

    /// Whether outgoing frames must use the other node's link.
    pub(crate) fn is_borrowed(&self) -> bool {
        self.lane.now() == Use::Borrowed
    }

    /// Whether the other node needs a copy of a received frame.
    pub(crate) fn peer_wants(&self, frame: &[u8]) -> bool {
        match self.lane.now() {
            Use::Lent => is_for_router(frame, &self.accepted),
            Use::Shared => is_for_router(frame, &self.accepted) && says_where(frame),
            Use::Own | Use::Borrowed => false,
        }
    }

    /// Sends a frame to the other node. Returns whether an HA link took it.
    pub(crate) fn carry(&mut self, frame: &[u8], offload: Offload) -> bool {
        self.fabric.carry(
            (RelayReason::Link, self.interface),
            (frame, offload),
            &mut self.datagram,
        )
    }
}

fn is_dhcp(frame: &[u8]) -> bool {
    matches!(packet::parse(frame), Ok(packet::Frame::Ip(ip)) if matches!(ip.payload, Payload::Udp { dst_port: 67 | 68, .. }))
}

/// Whether a frame is for one of these addresses, or an ARP or DHCP broadcast. What the active node has said itself, by a
/// link that is back, is no news to it.
fn is_for_router(frame: &[u8], accepted: &[MacAddr]) -> bool {
    let Some((destination, rest)) = frame.split_first_chunk::<6>() else {
        return false;
    };
    let (destination, source) = (MacAddr(*destination), rest.first_chunk::<6>());
    let is_wanted = accepted.contains(&destination)
        || (matches!(destination.0, [0x01, 0x00, 0x5e, ..] | [0x33, 0x33, ..])
            && accepted.contains(&MacAddr::ALL_MULTICAST))
        || (destination == MacAddr::BROADCAST
            && (frame.get(12..14) == Some(&ARP) || is_dhcp(frame)));
    is_wanted && source.is_some_and(|source| !accepted.contains(&MacAddr(*source)))
}

/// Whether a frame may tell where a neighbour is.
fn says_where(frame: &[u8]) -> bool {
    packet::parse(frame).is_ok_and(|parsed| match parsed {
        packet::Frame::Arp(_) => true,
        packet::Frame::Ip(ip) => matches!(ip.payload, Payload::Ndp(_)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_active_node_gets_what_is_for_the_virtual_router_and_what_asks_for_it() {
        let router = MacAddr([0, 0, 0x5e, 0, 1, 7]);
        let from = |source: MacAddr, destination: MacAddr, kind: [u8; 2]| {
            [&destination.0[..], &source.0, &kind, &[0; 46]].concat()
        };
        let frame = |destination, kind| from(MacAddr([2, 0, 0, 0, 1, 9]), destination, kind);
        let ip = [0x08, 0x00];
        let station = MacAddr([2, 0, 0, 0, 0, 1]);
        for (frame, expected) in [
            (frame(router, ip), true),
            (frame(MacAddr::BROADCAST, ARP), true),
            (from(router, MacAddr::BROADCAST, ARP), false),
            (frame(MacAddr::BROADCAST, ip), false),
            (frame(station, ip), false),
            (frame(station, ARP), false),
            (Vec::new(), false),
        ] {
            assert_eq!(is_for_router(&frame, &[router]), expected, "{frame:?}");
        }
    }
}
