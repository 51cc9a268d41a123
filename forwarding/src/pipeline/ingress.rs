//! Checks that a frame is addressed to this router and has valid addresses.

use std::net::IpAddr;

use types::DropReason;
use wire::{IpPacket, Payload, ethernet, sender_mark};

use super::Pipeline;
use crate::model::plan::{AddressKind, Interface, OwnAddress};
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Refuses frames for other stations, and on standby those for the virtual router (RFC 9568
    /// §6.4.2: a Backup discards packets to the virtual router MAC).
    pub(super) fn check_ingress(
        &self,
        interface: &Interface,
        ip: &IpPacket,
    ) -> Result<(), DropReason> {
        if ip.dst_mac.is_multicast_or_broadcast() {
            return check_multicast_frame(ip);
        }
        if interface.plan.encapsulation.is_point_to_point() {
            let is_forwarding = self.env.roles.is_any_forwarding();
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
            || matches!(ip.payload, Payload::Ndp(_)) && self.env.roles.is_any_forwarding();
        if self.env.role_on(interface).is_forwarding() || is_ndp_reply() {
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
            self.env.role_on(interface).is_active()
        }
    }

    pub(super) fn is_active_for_router_address(&self, own: OwnAddress) -> bool {
        match own.kind {
            AddressKind::Local => true,
            AddressKind::Virtual => self.env.roles.is_any_forwarding(),
        }
    }

    pub(super) fn answers_arp_and_nd_for(&self, interface: &Interface, own: OwnAddress) -> bool {
        let is_ours = own.kind == AddressKind::Local || self.env.role_on(interface).is_forwarding();
        own.port == interface.port && is_ours
    }
}

/// Checks a frame with a multicast or broadcast MAC address. Only Neighbor Discovery and VRRP (handled by the heartbeat
/// thread) pass. Unicast packets in such frames are dropped (RFC 1122 §3.3.6).
fn check_multicast_frame(ip: &IpPacket) -> Result<(), DropReason> {
    let passes = matches!(ip.payload, Payload::Ndp(_) | Payload::Vrrp);
    passes.then_some(()).ok_or(DropReason::Multicast)
}

/// Refuses martian source and destination addresses (RFC 1812 §5.3.7, RFC 4291 §2.5.6).
///
/// Only the first packet of a session is checked, because later ones have the same addresses.
pub(super) fn check_martian(ip: &IpPacket) -> Result<(), DropReason> {
    check_addresses(ip.src, ip.dst)
}

/// Refuses martian addresses, given directly, such as those in an SVR peer's metadata.
pub(super) fn check_addresses(src: IpAddr, dst: IpAddr) -> Result<(), DropReason> {
    check_source_not_martian(src)?;
    if is_multicast(dst) {
        return Err(DropReason::Multicast);
    }
    if is_martian(dst) {
        return Err(DropReason::MartianDestination);
    }
    Ok(())
}

pub(super) fn check_source_not_martian(src: IpAddr) -> Result<(), DropReason> {
    if is_martian(src) || is_multicast(src) {
        return Err(DropReason::MartianSource);
    }
    Ok(())
}

fn is_multicast(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => v4.is_multicast() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_multicast(),
    }
}

fn is_martian(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            let [first, ..] = v4.octets();
            first == 0 || first >= 240 || v4.is_loopback() || v4.is_link_local()
        }
        IpAddr::V6(v6) => {
            v6.is_unspecified()
                || v6.is_loopback()
                || v6.is_unicast_link_local()
                || v6.to_ipv4_mapped().is_some()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn martian_and_multicast_addresses_are_recognized() {
        for text in [
            "0.1.2.3",
            "127.0.0.1",
            "169.254.1.1",
            "240.0.0.1",
            "::",
            "::1",
            "fe80::1",
            "::ffff:192.0.2.1",
        ] {
            assert!(is_martian(text.parse().unwrap()), "{text}");
        }
        for text in ["192.0.2.1", "198.18.0.1", "2001:db8::1"] {
            let address = text.parse().unwrap();
            assert!(!is_martian(address) && !is_multicast(address), "{text}");
        }
        for text in ["224.0.0.18", "255.255.255.255", "ff02::1"] {
            assert!(is_multicast(text.parse().unwrap()), "{text}");
        }
    }
}
