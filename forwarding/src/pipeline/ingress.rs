//! Checks that a frame is addressed to this node.

use std::net::Ipv4Addr;

use types::DropReason;
use wire::{IpPacket, Payload, ethernet, sender_mark};

use crate::model::plan::{AddressKind, Interface, OwnAddress};
use crate::state::env::BatchEnv;

impl BatchEnv {
    /// Refuses frames for other stations, and on standby those for the virtual router (RFC 9568
    /// §6.4.2: a Backup discards packets to the virtual router MAC).
    #[inline]
    pub(super) fn check_ingress(
        &self,
        interface: &Interface,
        ip: &IpPacket,
    ) -> Result<(), DropReason> {
        if ip.dst_mac.is_multicast_or_broadcast() {
            return check_multicast_frame(ip);
        }
        if interface.plan.encapsulation.is_point_to_point() {
            let is_forwarding = self.roles.is_any_forwarding();
            return is_forwarding.then_some(()).ok_or(DropReason::Standby);
        }
        if ip.dst_mac == interface.mac {
            return Ok(());
        }
        if interface.plan.virtual_mac(ip.dst) != Some(ip.dst_mac) {
            return Err(DropReason::NotForUs);
        }
        // A node that is active for another group may have solicited a neighbour through the other node's link.
        let is_ndp_reply =
            || matches!(ip.payload, Payload::Ndp(_)) && self.roles.is_any_forwarding();
        if self.role_on(interface).is_forwarding() || is_ndp_reply() {
            Ok(())
        } else {
            Err(DropReason::Standby)
        }
    }

    /// Whether `frame` is this node's own, which a switch has returned.
    ///
    /// Another router may use the virtual MAC address too. Only its claims of an address matter, and those lack this node's mark.
    pub(super) fn is_returned_frame(&self, interface: &Interface, frame: &[u8]) -> bool {
        let plan = &interface.plan;
        let header = ethernet::Header::parse(frame).filter(|_| plan.encapsulation.is_ethernet());
        let Some((ethernet::Header { src, .. }, _)) = header else {
            return false;
        };
        if ![plan.virtual_mac_v4, plan.virtual_mac_v6].contains(&Some(src)) {
            src == interface.mac
        } else if sender_mark::applies_to(frame) {
            sender_mark::is_from(frame, interface.mac)
        } else {
            self.role_on(interface).is_active()
        }
    }

    pub(super) fn is_active_for_router_address(&self, own: OwnAddress) -> bool {
        match own.kind {
            AddressKind::Local => true,
            AddressKind::Virtual => self.roles.is_any_forwarding(),
        }
    }

    pub(super) fn answers_arp_and_nd_for(&self, interface: &Interface, own: OwnAddress) -> bool {
        let is_ours = own.kind == AddressKind::Local || self.role_on(interface).is_forwarding();
        own.port == interface.port && is_ours
    }

    pub(super) fn is_for_this_node(&self, interface: &Interface, ip: &IpPacket) -> bool {
        let topology = &self.topology;
        let Some(own) = topology.own_address_on(interface, ip.dst) else {
            return ip.dst == Ipv4Addr::BROADCAST || topology.is_broadcast(ip.dst);
        };
        let is_forwarding = |home| self.role_on(home).is_forwarding();
        own.kind == AddressKind::Local || topology.interface(own.port).is_some_and(is_forwarding)
    }
}

/// Checks a frame with a multicast or broadcast MAC address. Only Neighbor Discovery and VRRP (handled by the heartbeat
/// thread) pass. Unicast packets in such frames are dropped (RFC 1122 §3.3.6).
fn check_multicast_frame(ip: &IpPacket) -> Result<(), DropReason> {
    let passes = matches!(ip.payload, Payload::Ndp(_) | Payload::Vrrp);
    passes.then_some(()).ok_or(DropReason::Multicast)
}
