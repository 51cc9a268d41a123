//! Looks up a device by name without taking a kernel lock that a slow network command could hold, and sets its MTU.
#![expect(unsafe_code, reason = "these ioctls have no safe wrapper")]

use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use nix::net::if_::{InterfaceFlags, if_nametoindex};
use socket2::{Domain, Socket, Type};
use types::MacAddr;

use super::Device;
use super::ethtool::ifr_name;

fn open_ioctl_socket(name: &str) -> io::Result<Socket> {
    // For an unknown name the kernel would block while it tries to load a module.
    if !Path::new("/proc/sys/net/ipv4/conf").join(name).exists() {
        return Err(io::ErrorKind::NotFound.into());
    }
    Socket::new(Domain::IPV4, Type::DGRAM, None)
}

fn ifreq_ioctl(
    socket: &Socket,
    name: &str,
    code: libc::Ioctl,
) -> io::Result<libc::__c_anonymous_ifr_ifru> {
    let mut request = libc::ifreq {
        ifr_name: ifr_name(name),
        ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_mtu: 0 },
    };
    // SAFETY: this file's requests read the name from and write the result to `request`, which outlives the call.
    match unsafe { libc::ioctl(socket.as_raw_fd(), code, &raw mut request) } {
        0 => Ok(request.ifr_ifru),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The lower 16 bits of a device's flags.
pub(super) fn interface_flags(name: &str) -> io::Result<InterfaceFlags> {
    let reply = ifreq_ioctl(&open_ioctl_socket(name)?, name, libc::SIOCGIFFLAGS)?;
    // SAFETY: the kernel has filled in the flags.
    let bits = unsafe { reply.ifru_flags }.cast_unsigned();
    Ok(InterfaceFlags::from_bits_truncate(bits.into()))
}

/// Looks up a device's index, MAC address and MTU. The MAC address is zero if the device is not Ethernet.
pub(super) fn query_device(name: &str) -> io::Result<Device> {
    let socket = open_ioctl_socket(name)?;
    let ifindex = if_nametoindex(name)?;
    let ioctl = |code| ifreq_ioctl(&socket, name, code);
    // SAFETY: the kernel has filled in the address.
    let address = unsafe { ioctl(libc::SIOCGIFHWADDR)?.ifru_hwaddr };
    // SAFETY: the kernel has filled in the MTU.
    let mtu = unsafe { ioctl(libc::SIOCGIFMTU)?.ifru_mtu };
    let mac = if address.sa_family == libc::ARPHRD_ETHER {
        // `c_char` is signed on some architectures.
        let [[a], [b], [c], [d], [e], [f], ..] = address.sa_data.map(libc::c_char::to_ne_bytes);
        MacAddr([a, b, c, d, e, f])
    } else {
        MacAddr::ZERO
    };
    Ok(Device {
        ifindex,
        mac,
        mtu: u16::try_from(mtu).unwrap_or(u16::MAX),
    })
}

/// Sets a device's MTU. Some drivers take the link down to do so.
pub(super) fn set_mtu(name: &str, mtu: u16) -> io::Result<()> {
    let socket = open_ioctl_socket(name)?;
    let request = libc::ifreq {
        ifr_name: ifr_name(name),
        ifr_ifru: libc::__c_anonymous_ifr_ifru {
            ifru_mtu: mtu.into(),
        },
    };
    // SAFETY: the kernel only reads `request`, which outlives the call.
    match unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFMTU, &raw const request) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
