//! The VLANs in which a trunk has received frames although it has no interface for them.

use std::net::IpAddr;

use ahash::HashMap;
use types::{Giid, MacAddr, VlanId};
use wire::Frame;

/// The number of VLANs that one worker remembers. A full table is emptied, so that a new VLAN is always recorded.
const MAX_UNKNOWN_VLANS: usize = 256;

/// The frames of one unknown VLAN on one device.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct UnknownVlan {
    /// An interface of the device, which identifies it.
    pub interface: Giid,
    /// The tag of the frames.
    pub vlan: VlanId,
    /// The number of frames.
    pub frames: u64,
    /// The MAC address of the last sender that had a routable IP address, or else of the first sender.
    pub mac: MacAddr,
    /// That sender's IP address.
    pub address: Option<IpAddr>,
    /// When the last frame arrived.
    pub unix_ms: u64,
}

/// The VLANs on which frames have arrived although no interface has them.
#[derive(Debug, Default)]
pub struct UnknownVlans(HashMap<(Giid, VlanId), UnknownVlan>);

impl UnknownVlans {
    /// Records an ARP or IP frame. Others, such as a switch's untagged STP and LLDP, do not indicate a host.
    pub fn add(&mut self, interface: Giid, vlan: VlanId, frame: &[u8], unix_ms: u64) {
        let (mac, source) = match wire::packet::parse(frame) {
            Ok(Frame::Arp(arp)) => (arp.sender.mac, IpAddr::from(arp.sender.ip)),
            Ok(Frame::Ip(ip)) => (ip.src_mac, ip.src),
            Err(_) => return,
        };
        if self.0.len() >= MAX_UNKNOWN_VLANS && !self.0.contains_key(&(interface, vlan)) {
            self.0.clear();
        }
        let first = UnknownVlan {
            interface,
            vlan,
            frames: 0,
            mac,
            address: None,
            unix_ms,
        };
        let entry = self.0.entry((interface, vlan)).or_insert(first);
        entry.frames += 1;
        entry.unix_ms = unix_ms;
        let is_link_local = matches!(source, IpAddr::V6(ip) if ip.is_unicast_link_local());
        if !source.is_unspecified() && !is_link_local {
            (entry.mac, entry.address) = (mac, Some(source));
        }
    }

    /// All recorded VLANs, in no order.
    pub fn list(&self) -> Vec<UnknownVlan> {
        self.0.values().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sweep_of_all_tags_is_bounded_and_a_later_host_is_recorded() {
        let (mut table, mut frame) = (UnknownVlans::default(), Vec::new());
        let (mac, source) = (MacAddr([2, 0, 0, 0, 0, 7]), [192, 0, 2, 7]);
        wire::membership::igmp_report(&mut frame, mac, source.into(), [233, 252, 0, 1].into());
        for tag in (1..4095).chain([31, 31]) {
            table.add(Giid(1), VlanId(tag), &frame, 5);
            assert!(table.0.len() <= MAX_UNKNOWN_VLANS);
        }
        let entry = table.0[&(Giid(1), VlanId(31))];
        assert_eq!(
            (entry.frames, entry.mac, entry.address),
            (2, mac, Some(source.into()))
        );
    }
}
