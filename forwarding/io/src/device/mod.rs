//! Finds and checks the configured network devices, and disables the kernel's IP stack on them.
//!
//! Before an interface is used, its device must exist, the kernel must have none of the router's addresses, and kernel
//! ARP, IPv6 and forwarding must be off on the device. Nothing else on the host is changed. Until these conditions
//! hold, the interface is out of service, with a reason that names the device, address or sysctl path.

mod closed;
mod ethtool;
mod features;
mod lookup;
mod reconcile;
mod saved;
mod setting;

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use nix::net::if_::InterfaceFlags;
use types::{InterfaceAddress, MacAddr};

use setting::{REQUIRED_DEVICE_SETTINGS, SYSCTLS_RESET_BY_GLOBAL_WRITES};

pub use closed::{ip_disabling_sysctls, is_used_by_host};
pub use ethtool::receive_queues;
pub use ethtool::{Driver, driver, link_speed_mbps};
pub use reconcile::{DeviceUse, SettingsReconciler};
pub use saved::restore;
pub use saved::save_device_settings_in;
pub use setting::{NO_GRO, Setting, XDP_SETTINGS, strips_vlan_tags};

/// A network device that the data plane uses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Device {
    /// The kernel's interface index. It changes if the device is recreated.
    pub ifindex: u32,
    /// The device's own MAC address.
    pub mac: MacAddr,
    /// The device's MTU.
    pub mtu: u16,
}

impl Device {
    /// The placeholder for an interface that is out of service. No real device has index 0.
    pub const NONE: Self = Self {
        ifindex: 0,
        mac: MacAddr::ZERO,
        mtu: u16::MAX,
    };
}

/// The administrative and operational state of a device.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct LinkState {
    /// The device is administratively up (`IFF_UP`).
    pub admin_up: bool,
    /// The device is up and has a link (`IFF_RUNNING`).
    pub oper_up: bool,
}

/// Why a device cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DeviceError {
    /// The configuration names a device that this host does not have.
    #[error("there is no network device '{device}'")]
    Missing {
        /// The name of the missing device.
        device: String,
    },
    /// A host interface names a device that Tandem did not create.
    #[error("network device '{device}' already exists: a host interface needs an unused name")]
    AlreadyExists {
        /// The name of the existing device.
        device: String,
    },
    /// The device is not Ethernet.
    #[error("network device '{device}' has no MAC address")]
    NoMac {
        /// The name of the device without a MAC address.
        device: String,
    },
    /// The device is administratively down.
    #[error("network device '{device}' is down: run 'ip link set {device} up'")]
    Down {
        /// The name of the device that is down.
        device: String,
    },
    /// A router address is also configured in the kernel, which would reply for it too.
    #[error(
        "router address {address} is also configured in the kernel on network device '{device}': remove it there"
    )]
    KernelHasAddress {
        /// The device on which the kernel has the address.
        device: String,
        /// The conflicting address.
        address: IpAddr,
    },
    /// A sysctl that disables the kernel's IP stack on the device could not be written.
    #[error("'{value}' could not be written to {}", path.display())]
    Sysctl {
        /// The sysctl's path.
        path: PathBuf,
        /// The value that could not be written to the sysctl.
        value: &'static str,
        /// The write error.
        #[source]
        cause: io::Error,
    },
    /// Listing the host's devices and addresses failed.
    #[error("the network devices could not be listed")]
    ListFailed(#[source] io::Error),
}

/// Checks, without changing anything, that the device exists and that the kernel has none of `addresses`.
pub fn check_device(name: &str, addresses: &[InterfaceAddress]) -> Result<Device, DeviceError> {
    let device = find_ethernet_device(name)?;
    check_kernel_addresses(addresses)?;
    Ok(device)
}

/// Checks the device, and disables the kernel's IP stack on it.
pub fn prepare(name: &str, addresses: &[InterfaceAddress]) -> Result<Device, DeviceError> {
    let device = check_device(name, addresses)?;
    // A packet socket cannot join a fanout group while its device is down.
    if !link_state(name).admin_up {
        let device = name.to_owned();
        return Err(DeviceError::Down { device });
    }
    let settings = [
        SYSCTLS_RESET_BY_GLOBAL_WRITES.as_slice(),
        &REQUIRED_DEVICE_SETTINGS,
    ]
    .concat();
    for (setting, cause) in saved::save_and_apply(name, &settings) {
        if let Setting::Sysctl(family, key, value) = setting {
            let path = setting::sysctl_path(name, family, key);
            return Err(DeviceError::Sysctl { path, value, cause });
        }
        log_failure(name, setting, &cause);
    }
    Ok(device)
}

/// Raises the device's MTU for PPPoE frames that exceed the standard Ethernet MTU.
pub fn raise_mtu_for_pppoe(name: &str) {
    apply_settings(name, &[setting::FULL_SIZE_PPPOE_MTU]);
}

/// Applies optional kernel `settings` to `device`, and logs those that it refuses.
pub fn apply_settings(device: &str, settings: &[Setting]) {
    for (setting, error) in saved::save_and_apply(device, settings) {
        log_failure(device, setting, &error);
    }
}

fn log_failure(device: &str, setting: Setting, error: &io::Error) {
    tracing::warn!(device, setting = setting.name(), %error, "cannot change a device setting");
}

/// Looks up a device without changing it.
pub fn current_device(name: &str) -> Option<Device> {
    lookup::query_device(name).ok()
}

/// Whether the kernel has VLAN devices on top of `device`. If so, tagged frames must reach the kernel.
pub fn has_vlans(device: &str) -> bool {
    // The file is often absent if there are no VLAN devices. A line is "name | VLAN ID | parent device".
    let list = std::fs::read_to_string("/proc/thread-self/net/vlan/config");
    let list = list.unwrap_or_default();
    let mut below = list.lines().filter_map(|line| line.rsplit('|').next());
    below.any(|below| below.trim() == device)
}

/// The current link state of `device`; down if it does not exist.
pub fn link_state(device: &str) -> LinkState {
    let flags = lookup::interface_flags(device).unwrap_or(InterfaceFlags::empty());
    LinkState {
        admin_up: flags.contains(InterfaceFlags::IFF_UP),
        oper_up: flags.contains(InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING),
    }
}

/// The received and sent byte counts of the device that has `address`; `None` if no device has it.
pub fn device_rx_tx_bytes_by_address(address: IpAddr) -> Option<[u64; 2]> {
    let has_it = |entry: &nix::ifaddrs::InterfaceAddress| {
        entry.address.as_ref().and_then(ip_of) == Some(address)
    };
    let device = kernel_addresses().ok()?.find(has_it)?.interface_name;
    // A line is "name:", eight receive counters and eight transmit counters, each group starting with bytes.
    let table = std::fs::read_to_string("/proc/thread-self/net/dev").ok()?;
    let mut lines = table.lines().filter_map(|line| line.split_once(':'));
    let (_, counters) = lines.find(|(name, _)| name.trim() == device)?;
    let mut bytes = counters.split_whitespace().step_by(8);
    Some([bytes.next()?.parse().ok()?, bytes.next()?.parse().ok()?])
}

fn find_ethernet_device(name: &str) -> Result<Device, DeviceError> {
    let device = || name.to_owned();
    let found =
        lookup::query_device(name).map_err(|_| DeviceError::Missing { device: device() })?;
    if found.mac == MacAddr::ZERO {
        return Err(DeviceError::NoMac { device: device() });
    }
    Ok(found)
}

/// Fails if one of `addresses` is configured on any device of the host, because the kernel would reply for it
/// too.
pub fn check_kernel_addresses(addresses: &[InterfaceAddress]) -> Result<(), DeviceError> {
    for entry in kernel_addresses()? {
        let Some(address) = entry.address.as_ref().and_then(ip_of) else {
            continue;
        };
        let mut ours = addresses.iter();
        if ours.any(|own| own.ip == address || own.utility == Some(address)) {
            return Err(DeviceError::KernelHasAddress {
                device: entry.interface_name,
                address,
            });
        }
    }
    Ok(())
}

fn kernel_addresses() -> Result<nix::ifaddrs::InterfaceAddressIterator, DeviceError> {
    nix::ifaddrs::getifaddrs().map_err(|error| DeviceError::ListFailed(error.into()))
}

fn ip_of(address: &nix::sys::socket::SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(ip: &str) -> [InterfaceAddress; 1] {
        [InterfaceAddress {
            ip: ip.parse().unwrap(),
            prefix_len: 24,
            utility: None,
        }]
    }

    #[test]
    fn missing_device_is_named_in_the_error() {
        let error = prepare("absent0", &addresses("192.0.2.1")).unwrap_err();
        assert_eq!(error.to_string(), "there is no network device 'absent0'");
    }

    #[test]
    fn address_configured_in_the_kernel_is_refused() {
        let error = check_kernel_addresses(&addresses("127.0.0.1")).unwrap_err();
        assert!(matches!(error, DeviceError::KernelHasAddress { .. }));
        assert!(check_kernel_addresses(&addresses("203.0.113.77")).is_ok());
    }
}
