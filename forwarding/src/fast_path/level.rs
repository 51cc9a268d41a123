//! Chooses between XDP and TC for a device.

use xdp::{XdpFeatures, xdp_features};

use crate::io::device::{Driver, driver, has_vlans};
use crate::model::plan::FastPathPreference as Preference;

pub(super) const NO_XDP_REASON_HIDDEN_VLAN_TAGS: &str = "XDP cannot see VLAN tags on this device";
const NO_XDP_REASON_NO_DRIVER_SUPPORT: &str = "the driver has no native XDP";
const NO_XDP_REASON_KEEP_OFFLOADS: &str =
    "TC keeps the segmentation and checksum offloads of a virtual device";

/// The properties of a network device that decide between XDP and TC.
pub(super) struct DeviceProperties {
    pub(super) driver: Driver,
    /// The device's XDP features; `None` if the kernel does not report them.
    features: Option<XdpFeatures>,
    has_vlan_devices: bool,
    is_trunk: bool,
}

impl DeviceProperties {
    pub(super) fn query(name: &str, ifindex: u32, is_trunk: bool) -> Self {
        Self {
            driver: driver(name),
            features: xdp_features(ifindex).ok(),
            has_vlan_devices: has_vlans(name),
            is_trunk,
        }
    }

    pub(super) fn is_veth(&self) -> bool {
        self.driver.name == "veth"
    }

    /// Why the device should use TC alone; `None` if XDP is worth trying.
    pub(super) fn reason_to_avoid_xdp(&self, preference: Preference) -> Option<&'static str> {
        let name = self.driver.name.as_str();
        // XDP would run on the lower device, under another interface index, or after its GRO.
        let is_stacked = matches!(name, "hv_netvsc" | "net_failover")
            || (!self.is_veth() && matches!(self.driver.bus.as_str(), "" | "N/A"));
        let may_hide_tags = self.is_veth() && self.is_trunk;
        match (preference, self.features) {
            (Preference::Tc, _) => Some("node.toml selects TC"),
            _ if is_stacked => Some("the device receives through another device"),
            (Preference::Auto | Preference::Xdp, _) if may_hide_tags => {
                Some(NO_XDP_REASON_HIDDEN_VLAN_TAGS)
            }
            // Preparing for XDP would turn VLAN tag stripping off and on again, and each change resets this card's port.
            (Preference::Xdp, _) if name == "e1000e" => Some(NO_XDP_REASON_NO_DRIVER_SUPPORT),
            (Preference::Xdp | Preference::Untagged, _) => None,
            (Preference::Auto, None) => {
                Some("Linux before 6.3 does not report which devices accept XDP redirects")
            }
            (Preference::Auto, Some(features)) => match name {
                _ if !features.can_redirect => Some(NO_XDP_REASON_NO_DRIVER_SUPPORT),
                _ if self.has_vlan_devices => Some("the device has kernel VLAN devices"),
                "virtio_net" | "vmxnet3" | "vif" | "tun" => Some(NO_XDP_REASON_KEEP_OFFLOADS),
                "veth" if !features.is_redirect_target => Some(NO_XDP_REASON_KEEP_OFFLOADS),
                // These only rebuild their rings. A reset would take the link down at each start and stop of the node.
                "veth" | "ice" | "mlx5_core" | "bnxt_en" => None,
                _ => Some("the driver may reset the port whenever XDP is attached or detached"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn xdp_is_tried_only_for_suitable_drivers_unless_the_preference_forces_it() {
        let features = |can_redirect, is_redirect_target| {
            Some(XdpFeatures {
                can_redirect,
                is_redirect_target,
            })
        };
        let (full, unprepared) = (features(true, true), features(true, false));
        let pci = "0000:03:00.0";
        for (name, bus, features, is_trunk, [auto, untagged, forced]) in [
            ("ice", pci, unprepared, true, [true, true, true]),
            ("ice", pci, None, false, [false, true, true]),
            (
                "e1000e",
                pci,
                features(false, false),
                false,
                [false, true, false],
            ),
            ("mlx5_core", pci, full, false, [true, true, true]),
            ("igb", pci, unprepared, false, [false, true, true]),
            ("igc", pci, unprepared, false, [false, true, true]),
            ("ixgbe", pci, unprepared, false, [false, true, true]),
            ("i40e", pci, unprepared, false, [false, true, true]),
            ("unknown", pci, full, false, [false, true, true]),
            ("virtio_net", pci, full, false, [false, true, true]),
            ("veth", "", full, false, [true, true, true]),
            ("veth", "", unprepared, false, [false, true, true]),
            ("veth", "", full, true, [false, true, false]),
            ("bonding", "", full, false, [false; 3]),
            ("bridge", "N/A", None, false, [false; 3]),
            ("hv_netvsc", "vmbus", full, false, [false; 3]),
        ] {
            let driver = Driver {
                name: name.to_owned(),
                bus: bus.to_owned(),
                receive_queues: 1,
            };
            let facts = DeviceProperties {
                driver,
                features,
                has_vlan_devices: false,
                is_trunk,
            };
            let tries = [
                Preference::Auto,
                Preference::Untagged,
                Preference::Xdp,
                Preference::Tc,
            ]
            .map(|it| facts.reason_to_avoid_xdp(it).is_none());
            assert_eq!(tries, [auto, untagged, forced, false], "{name}");
        }
    }
}
