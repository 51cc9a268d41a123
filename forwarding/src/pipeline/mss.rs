//! Applies `enforced-mss` to TCP handshakes.

use types::{EnforcedMss, Giid};
use wire::{Payload, rewrite};

use super::packet::Packet;
use crate::model::plan::{Interface, Topology};

/// Lowers the MSS option of a SYN or SYN-ACK to the smaller limit of its two interfaces.
pub(super) fn enforce_mss(topology: &Topology, packet: &mut Packet<'_>, egress: Giid) {
    if !matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn()) {
        return;
    }
    if let Some(limit) = mss_limit(topology, packet, egress) {
        rewrite::clamp_mss(packet.frame, &packet.ip, limit);
    }
}

/// The smaller MSS limit of a packet's two interfaces; `None` if neither has one.
pub(super) fn mss_limit(topology: &Topology, packet: &Packet<'_>, egress: Giid) -> Option<u16> {
    let headers = if packet.ip.src.is_ipv4() { 40 } else { 60 };
    let limit = |interface: &Interface| match interface.plan.enforced_mss {
        EnforcedMss::Disabled => None,
        EnforcedMss::Automatic => Some(interface.plan.mtu.saturating_sub(headers)),
        EnforcedMss::Bytes(bytes) => Some(bytes),
    };
    let both = [topology.interface(packet.ingress), topology.by_giid(egress)];
    both.into_iter().flatten().filter_map(limit).min()
}
