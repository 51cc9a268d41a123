//! Finds and checks the configured network devices, and disables the kernel's IP stack on them.
//!
//! Three things must hold before the first packet: the device exists, the kernel has none of our
//! addresses, and it neither answers ARP, speaks IPv6 nor forwards there. Nothing else on the host
//! is touched. An interface for which that cannot be made to hold is out of service until it can,
//! with the device, address or path in the reason.

mod closed;
mod ethtool;
mod features;
mod lookup;
mod saved;
mod setting;
mod upkeep;

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use nix::net::if_::InterfaceFlags;
use types::MacAddr;

use crate::model::plan::InterfacePlan;

pub use closed::{closing_sysctls, is_used_by_host};
pub(crate) use ethtool::receive_queues;
pub use ethtool::{Driver, driver, speed};
pub(crate) use saved::restore;
pub use saved::save_device_settings_in;
pub(crate) use setting::{FOR_XDP, NO_GRO, Setting, strips_tags};
pub(crate) use upkeep::Upkeep;

/// A device that is ours.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Device {
    /// The kernel's number for it; one that is made again by the same name has another.
    pub ifindex: u32,
    /// Its own MAC address.
    pub mac: MacAddr,
    /// The largest IP packet that it takes.
    pub mtu: u16,
}

impl Device {
    /// What an interface has that cannot be used: 0 is no device's number.
    pub(crate) const NONE: Self = Self {
        ifindex: 0,
        mac: MacAddr::ZERO,
        mtu: u16::MAX,
    };
}

/// Whether frames can pass.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct LinkState {
    /// The administrator has switched it on.
    pub admin_up: bool,
    /// There is a link as well.
    pub oper_up: bool,
}

/// Why a device cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DeviceError {
    /// The configuration names a device that this host does not have.
    #[error("there is no network device '{device}'")]
    Missing {
        /// The name.
        device: String,
    },
    /// A host interface names a device that Tandem did not create.
    #[error("network device '{device}' already exists: a host interface needs an unused name")]
    Exists {
        /// The name.
        device: String,
    },
    /// The device is not Ethernet.
    #[error("network device '{device}' has no MAC address")]
    NoMac {
        /// The name.
        device: String,
    },
    /// Nobody has set it up yet.
    #[error("network device '{device}' is down: run 'ip link set {device} up'")]
    Down {
        /// The name.
        device: String,
    },
    /// The kernel would answer for our address too.
    #[error(
        "router address {address} is also configured in the kernel on network device '{device}': remove it there"
    )]
    KernelHasAddress {
        /// Where the kernel has it.
        device: String,
        /// The address.
        address: IpAddr,
    },
    /// The kernel could not be told to keep off the device.
    #[error("'{value}' could not be written to {}", path.display())]
    Sysctl {
        /// The setting.
        path: PathBuf,
        /// The value it needs.
        value: &'static str,
        /// Why not.
        #[source]
        cause: io::Error,
    },
    /// The kernel did not list its devices.
    #[error("the network devices could not be listed")]
    List(#[source] io::Error),
}

/// Whether an interface could be taken into service now. Changes nothing.
pub fn check(plan: &InterfacePlan) -> Result<Device, DeviceError> {
    let device = find(&plan.device)?;
    check_kernel_addresses(plan)?;
    Ok(device)
}

/// Checks a device and takes it from the kernel.
pub(crate) fn prepare(plan: &InterfacePlan) -> Result<Device, DeviceError> {
    let device = check(plan)?;
    // A packet socket on one that is down cannot share its frames with others yet.
    if !link_state(&plan.device).admin_up {
        return Err(DeviceError::Down {
            device: plan.device.clone(),
        });
    }
    let settings = [setting::INHERITED.as_slice(), &setting::ALWAYS].concat();
    for (setting, cause) in saved::apply(&plan.device, &settings) {
        if let Setting::Sysctl(family, name, value) = setting {
            let path = setting::sysctl_path(&plan.device, family, name);
            return Err(DeviceError::Sysctl { path, value, cause });
        }
        log_failure(&plan.device, setting, &cause);
    }
    Ok(device)
}

/// Applies optional settings, and logs those that the device refuses.
pub(crate) fn apply(device: &str, settings: &[Setting]) {
    for (setting, error) in saved::apply(device, settings) {
        log_failure(device, setting, &error);
    }
}

fn log_failure(device: &str, setting: Setting, error: &io::Error) {
    tracing::warn!(device, setting = setting.name(), %error, "cannot change a device setting");
}

/// The device that has the name of an interface's now, if there is one.
pub(crate) fn now(plan: &InterfacePlan) -> Option<Device> {
    lookup::device(&plan.device).ok()
}

/// Whether VLAN devices were made on `device`: what is tagged for them, the kernel has to see.
pub(crate) fn has_vlans(device: &str) -> bool {
    // Without such devices there is often no list. A line is "name | number | device".
    let list = std::fs::read_to_string("/proc/thread-self/net/vlan/config");
    let list = list.unwrap_or_default();
    let mut below = list.lines().filter_map(|line| line.rsplit('|').next());
    below.any(|below| below.trim() == device)
}

/// Flags of a device now; all false when it is gone.
pub fn link_state(device: &str) -> LinkState {
    let flags = lookup::flags(device).unwrap_or(InterfaceFlags::empty());
    LinkState {
        admin_up: flags.contains(InterfaceFlags::IFF_UP),
        oper_up: flags.contains(InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING),
    }
}

/// What the device that has `address` has received, and what it has sent; `None` if none has it.
pub fn bytes_at(address: IpAddr) -> Option<[u64; 2]> {
    let has_it = |entry: &nix::ifaddrs::InterfaceAddress| {
        entry.address.as_ref().and_then(ip_of) == Some(address)
    };
    let device = entries().ok()?.find(has_it)?.interface_name;
    // A line is "name:", eight figures of what has come and eight of what has gone, bytes first.
    let table = std::fs::read_to_string("/proc/thread-self/net/dev").ok()?;
    let mut lines = table.lines().filter_map(|line| line.split_once(':'));
    let (_, figures) = lines.find(|(name, _)| name.trim() == device)?;
    let mut bytes = figures.split_whitespace().step_by(8);
    Some([bytes.next()?.parse().ok()?, bytes.next()?.parse().ok()?])
}

fn find(name: &str) -> Result<Device, DeviceError> {
    let device = || name.to_owned();
    let found = lookup::device(name).map_err(|_| DeviceError::Missing { device: device() })?;
    if found.mac == MacAddr::ZERO {
        return Err(DeviceError::NoMac { device: device() });
    }
    Ok(found)
}

/// An address of ours on any device of the host would be answered by the kernel as well.
pub(crate) fn check_kernel_addresses(plan: &InterfacePlan) -> Result<(), DeviceError> {
    for entry in entries()? {
        let Some(address) = entry.address.as_ref().and_then(ip_of) else {
            continue;
        };
        let ours = plan
            .addresses
            .iter()
            .any(|own| own.ip == address || own.utility == Some(address));
        if ours {
            return Err(DeviceError::KernelHasAddress {
                device: entry.interface_name,
                address,
            });
        }
    }
    Ok(())
}

fn entries() -> Result<nix::ifaddrs::InterfaceAddressIterator, DeviceError> {
    nix::ifaddrs::getifaddrs().map_err(|error| DeviceError::List(error.into()))
}

fn ip_of(address: &nix::sys::socket::SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
}

#[cfg(test)]
mod tests {
    use types::InterfaceAddress;

    use super::*;

    fn plan(device: &str, ip: &str) -> InterfacePlan {
        InterfacePlan {
            device: device.to_owned(),
            addresses: vec![InterfaceAddress {
                ip: ip.parse().unwrap(),
                prefix_len: 24,
                utility: None,
            }],
            ..InterfacePlan::default()
        }
    }

    #[test]
    fn a_device_that_is_not_there_is_named_in_the_error() {
        let error = prepare(&plan("absent0", "192.0.2.1")).unwrap_err();
        assert_eq!(error.to_string(), "there is no network device 'absent0'");
    }

    #[test]
    fn an_address_that_the_kernel_has_is_refused() {
        let error = check_kernel_addresses(&plan("lo", "127.0.0.1")).unwrap_err();
        assert!(matches!(error, DeviceError::KernelHasAddress { .. }));
        assert!(check_kernel_addresses(&plan("lo", "203.0.113.77")).is_ok());
    }
}
