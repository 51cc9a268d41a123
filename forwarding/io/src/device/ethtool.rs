//! Driver queries and settings through the `SIOCETHTOOL` ioctl. Its nested pointer requires unsafe
//! code.
#![expect(unsafe_code, reason = "SIOCETHTOOL has no safe wrapper")]

use std::io;
use std::os::fd::AsRawFd;

use socket2::{Domain, Socket, Type};

const ETHTOOL_GSET: u32 = 1;
const ETHTOOL_GDRVINFO: u32 = 3;
const ETHTOOL_GCHANNELS: u32 = 0x3c;

/// The argument structure of an ethtool command: the command number, followed by 32-bit words.
pub(super) trait EthtoolArgument {}

/// The kernel's `struct ethtool_channels`: a device's maximum and current queue counts.
#[repr(C)]
#[derive(Default)]
struct Channels {
    command: u32,
    max_counts: [u32; 4],
    /// The current channel counts: receive, transmit, other and combined.
    counts: [u32; 4],
}

impl EthtoolArgument for Channels {}

/// The kernel's `struct ethtool_cmd`: a device's link settings, of which only the speed is read.
#[repr(C)]
#[derive(Default)]
struct LinkSettings {
    command: u32,
    modes: [u32; 2],
    speed_low: u16,
    unused: [u16; 7],
    speed_high: u16,
    rest: [u16; 7],
}

impl EthtoolArgument for LinkSettings {}

/// The kernel's `struct ethtool_drvinfo`: a device's driver name and bus address.
#[repr(C)]
struct DriverInfo {
    command: u32,
    driver: [u8; 32],
    /// Versions of driver and firmware.
    versions: [u8; 64],
    bus: [u8; 32],
    rest: [u32; 16],
}

impl EthtoolArgument for DriverInfo {}

/// A device's driver information, as shown by `ethtool -i`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Driver {
    /// The driver's name; empty if there is no such device.
    pub name: String,
    /// The device's bus address; empty if it has none.
    pub bus: String,
    /// The number of receive queues.
    pub receive_queues: u32,
}

/// Queries the driver of `device`. The call can block on the RTNL lock.
pub fn driver(device: &str) -> Driver {
    driver_info(device).map_or_else(Driver::default, |info| Driver {
        name: c_string(&info.driver),
        bus: c_string(&info.bus),
        receive_queues: receive_queues(device),
    })
}

fn driver_info(device: &str) -> Option<DriverInfo> {
    let mut info = DriverInfo {
        command: ETHTOOL_GDRVINFO,
        driver: [0; 32],
        versions: [0; 64],
        bus: [0; 32],
        rest: [0; 16],
    };
    ethtool_ioctl(device, &mut info).ok().map(|()| info)
}

/// The link speed in Mbit/s, if the driver reports one. The call can block.
pub fn link_speed_mbps(device: &str) -> Option<u32> {
    let mut settings = LinkSettings {
        command: ETHTOOL_GSET,
        ..LinkSettings::default()
    };
    ethtool_ioctl(device, &mut settings).ok()?;
    let speed = u32::from(settings.speed_high) << 16 | u32::from(settings.speed_low);
    Some(speed).filter(|it| ![0, u32::from(u16::MAX), u32::MAX].contains(it))
}

/// Converts a NUL-terminated field to a string.
pub(super) fn c_string(field: &[u8]) -> String {
    let end = field.iter().position(|byte| *byte == 0);
    let written = end.and_then(|end| field.get(..end)).unwrap_or(field);
    String::from_utf8_lossy(written).into_owned()
}

/// The number of receive queues of a device; 1 if the driver does not report it.
pub fn receive_queues(device: &str) -> u32 {
    let mut channels = Channels {
        command: ETHTOOL_GCHANNELS,
        ..Channels::default()
    };
    let [receive, _, _, both] = match ethtool_ioctl(device, &mut channels) {
        Ok(()) => channels.counts,
        Err(_) => [1, 0, 0, 0],
    };
    (receive + both).max(1)
}

pub(super) fn ifr_name(device: &str) -> [libc::c_char; libc::IFNAMSIZ] {
    let mut name = [0; libc::IFNAMSIZ];
    // The last byte stays zero: the kernel reads a string.
    for (to, from) in name.iter_mut().take(libc::IFNAMSIZ - 1).zip(device.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    name
}

pub(super) fn ethtool_ioctl<T: EthtoolArgument>(device: &str, value: &mut T) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    let mut request = libc::ifreq {
        ifr_name: ifr_name(device),
        ifr_ifru: libc::__c_anonymous_ifr_ifru {
            ifru_data: std::ptr::from_mut(value).cast(),
        },
    };
    // SAFETY: `request` names the device and points to `value`, of the layout that the ethtool commands used here
    // read and write; both outlive the call.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) };
    // Some commands return positive flags for the parts that they did not apply.
    if result >= 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn driver_info_matches_the_kernel_layout_and_is_empty_for_a_missing_device() {
        assert_eq!(size_of::<DriverInfo>(), 196, "as the kernel has it");
        assert_eq!(size_of::<LinkSettings>(), 44);
        assert_eq!(link_speed_mbps("lo"), None);
        assert_eq!(driver("absent0"), Driver::default());
        // Every network namespace has a loopback device, which has no real driver.
        assert!(driver("lo").receive_queues <= 1);
        assert_eq!(
            (c_string(b"veth\0\0"), c_string(b"full")),
            ("veth".to_owned(), "full".to_owned())
        );
    }

    #[test]
    fn device_without_ethtool_channels_reports_one_receive_queue() {
        assert_eq!(receive_queues("lo"), 1);
        assert_eq!(receive_queues("absent0"), 1);
    }
}
