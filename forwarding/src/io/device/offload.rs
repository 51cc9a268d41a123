//! Disables receive offloads (GRO, LRO, VLAN stripping), so that frames arrive unmodified.

use std::io;

use super::ethtool::{Driver, driver, value};
use super::features;

/// A way of the kernel or card to change frames.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Feature {
    /// Generic receive offload, in software.
    Gro,
    /// Generic receive offload, in the card or hypervisor.
    HardwareGro,
    /// Large receive offload, in the card; what it merges cannot be taken apart again.
    Lro,
    /// Taking the VLAN's tag off: the fast path would take a frame of another network for one of ours.
    VlanStripping,
    /// The same of a service tag (802.1ad).
    ServiceTagStripping,
}

impl Feature {
    /// All of them.
    pub(super) const ALL: [Self; 5] = [
        Self::Gro,
        Self::HardwareGro,
        Self::Lro,
        Self::VlanStripping,
        Self::ServiceTagStripping,
    ];
}

const ETHTOOL_GFLAGS: u32 = 0x25;
const ETHTOOL_SFLAGS: u32 = 0x26;
const ETHTOOL_SGRO: u32 = 0x2c;
const FLAG_VLAN_STRIPPING: u32 = 1 << 8;
const FLAG_LRO: u32 = 1 << 15;
const SERVICE_TAG_STRIPPING: &str = "rx-vlan-stag-hw-parse";

/// Switches `feature` of `device` off.
pub(super) fn switch_off(device: &str, feature: Feature) -> io::Result<()> {
    match feature {
        Feature::Gro => value(device, ETHTOOL_SGRO, 0).map(drop),
        Feature::HardwareGro => features::switch_off(device, "rx-gro-hw"),
        Feature::Lro => clear(device, FLAG_LRO),
        Feature::VlanStripping => clear(device, FLAG_VLAN_STRIPPING),
        Feature::ServiceTagStripping => features::switch_off(device, SERVICE_TAG_STRIPPING),
    }
}

fn clear(device: &str, flag: u32) -> io::Result<()> {
    let flags = value(device, ETHTOOL_GFLAGS, 0)?;
    if flags & flag == 0 {
        return Ok(());
    }
    value(device, ETHTOOL_SFLAGS, flags & !flag).map(drop)
}

/// Whether VLAN tags are taken off the frames of `device` before anybody here sees them.
pub(crate) fn strips_tags(device: &str) -> bool {
    // A driver that cannot say has nothing that it could take them off with.
    value(device, ETHTOOL_GFLAGS, 0).is_ok_and(|flags| flags & FLAG_VLAN_STRIPPING != 0)
        || features::is_on(device, SERVICE_TAG_STRIPPING).unwrap_or(false)
}

/// Whether frames of `device` may have their VLAN tag beside them behind the driver: a program does not see it there, and
/// what it redirects leaves with it.
pub(crate) fn hides_tags(device: &str) -> bool {
    !keeps_tags(&driver(device))
}

/// Cards do. Whoever gets its frames from another device does not, but for a VLAN's, whose tag is used up.
fn keeps_tags(driver: &Driver) -> bool {
    match (driver.name.as_str(), driver.bus.as_str()) {
        ("802.1Q VLAN Support", _) => true,
        ("hv_netvsc" | "net_failover", _) | (_, "" | "N/A") => false,
        (_, _) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cards_and_vlan_devices_are_known_to_keep_tags_in_the_frame() {
        for (name, bus, keeps) in [
            ("e1000e", "0000:00:1f.6", true),
            ("802.1Q VLAN Support", "", true),
            ("net_failover", "virtio0", false),
            ("bridge", "N/A", false),
            ("veth", "", false),
            ("", "", false),
        ] {
            let driver = Driver {
                name: name.to_owned(),
                bus: bus.to_owned(),
                receive_queues: 1,
            };
            assert_eq!(keeps_tags(&driver), keeps, "{name}");
        }
    }
}
