//! The kernel settings that the node changes on its devices.

use std::io;
use std::path::PathBuf;

use super::{features, lookup};

/// A device setting, with the value that the node needs.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Setting {
    /// A per-device sysctl below `/proc/sys/net`: address family, name and required value.
    Sysctl(&'static str, &'static str, &'static str),
    /// An offload that must be off.
    Feature(&'static str),
    /// The least MTU that the device must have.
    MinimumMtu(&'static str),
}

/// The MTU with which a PPPoE session carries IP packets of 1500 bytes (RFC 4638).
pub(super) const FULL_SIZE_PPPOE_MTU: Setting = Setting::MinimumMtu("1508");
/// The required per-device sysctls that a write to `net.ipv4.ip_forward` or to their `all` variant overwrites.
pub(super) const SYSCTLS_RESET_BY_GLOBAL_WRITES: [Setting; 3] = [
    Setting::Sysctl("ipv4", "forwarding", "0"),
    Setting::Sysctl("ipv6", "disable_ipv6", "1"),
    Setting::Sysctl("ipv6", "forwarding", "0"),
];
/// The sysctl that stops the kernel from answering any ARP request on a device.
pub(super) const NO_ARP: Setting = Setting::Sysctl("ipv4", "arp_ignore", "8");
/// The settings that every data-plane device needs in addition to `SYSCTLS_RESET_BY_GLOBAL_WRITES`.
pub(super) const REQUIRED_DEVICE_SETTINGS: [Setting; 7] = [
    NO_ARP,
    // The kernel sees received frames too, and would deliver those for its own addresses without any access policy.
    Setting::Sysctl("ipv4", "rp_filter", "1"),
    Setting::Sysctl("ipv4", "accept_redirects", "0"),
    Setting::Sysctl("ipv4", "send_redirects", "0"),
    Setting::Sysctl("ipv6", "accept_ra", "0"),
    // Frames that LRO has merged cannot be segmented again.
    Setting::Feature("rx-lro"),
    // In this form of GRO each packet keeps its own headers, which the TC program cannot rewrite.
    Setting::Feature("rx-gro-list"),
];
const HARDWARE_GRO: Setting = Setting::Feature("rx-gro-hw");
const VLAN_TAG_STRIPPING: Setting = Setting::Feature("rx-vlan-hw-parse");
const VLAN_STAG_STRIPPING: Setting = Setting::Feature("rx-vlan-stag-hw-parse");
/// The settings that disable GRO, the merging of received frames, in software and hardware.
pub const NO_GRO: [Setting; 2] = [Setting::Feature("rx-gro"), HARDWARE_GRO];
/// The settings that let XDP see frames as they were on the wire: no hardware GRO and no VLAN tag stripping.
pub const XDP_SETTINGS: [Setting; 3] = [HARDWARE_GRO, VLAN_TAG_STRIPPING, VLAN_STAG_STRIPPING];

/// Whether `device` removes VLAN tags before XDP runs.
pub fn strips_vlan_tags(device: &str) -> bool {
    VLAN_TAG_STRIPPING.needs_change_on_device(device)
        || VLAN_STAG_STRIPPING.needs_change_on_device(device)
}

impl Setting {
    /// All device settings.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let settings = REQUIRED_DEVICE_SETTINGS.into_iter().chain(NO_GRO);
        settings
            .chain(XDP_SETTINGS)
            .chain([FULL_SIZE_PPPOE_MTU])
            .chain(SYSCTLS_RESET_BY_GLOBAL_WRITES)
    }

    pub(super) fn name(self) -> String {
        match self {
            Self::Sysctl(family, name, _) => format!("{family}.{name}"),
            Self::Feature(name) => name.to_owned(),
            Self::MinimumMtu(_) => "mtu".to_owned(),
        }
    }

    pub(super) const fn required_value(self) -> &'static str {
        match self {
            Self::Sysctl(_, _, value) | Self::MinimumMtu(value) => value,
            Self::Feature(_) => "0",
        }
    }

    /// Whether `device` has this setting, with another value than the required one.
    pub(super) fn needs_change_on_device(self, device: &str) -> bool {
        let value = self.read(device);
        value.is_ok_and(|it| it != self.required_value())
    }

    /// The setting's current value on `device`; `NotFound` if the kernel or driver lacks the setting.
    pub(super) fn read(self, device: &str) -> io::Result<String> {
        let digit = |on| u8::from(on).to_string();
        match self {
            Self::Sysctl(family, name, _) => {
                let text = std::fs::read_to_string(sysctl_path(device, family, name))?;
                Ok(text.trim().to_owned())
            }
            Self::Feature(name) => features::is_feature_on(device, name).map(digit),
            // A larger MTU reads as the minimum, so that it is not changed.
            Self::MinimumMtu(minimum) => {
                let minimum = minimum.parse().map_err(io::Error::other)?;
                Ok(lookup::query_device(device)?.mtu.min(minimum).to_string())
            }
        }
    }

    pub(super) fn write(self, device: &str, value: &str) -> io::Result<()> {
        match self {
            Self::Sysctl(family, name, _) => {
                std::fs::write(sysctl_path(device, family, name), value)
            }
            Self::Feature(name) => features::set_feature(device, name, value != "0"),
            Self::MinimumMtu(_) => {
                lookup::set_mtu(device, value.parse().map_err(io::Error::other)?)
            }
        }
    }
}

pub(super) fn sysctl_path(device: &str, family: &str, name: &str) -> PathBuf {
    format!("/proc/sys/net/{family}/conf/{device}/{name}").into()
}
