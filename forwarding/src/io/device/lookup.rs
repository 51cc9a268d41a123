//! Looks up a device by name without taking a kernel lock that a slow network command could hold.
#![expect(unsafe_code, reason = "these questions have no safe wrapper")]

use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use nix::net::if_::if_nametoindex;
use socket2::{Domain, Socket, Type};
use types::MacAddr;

use super::Device;
use super::ethtool::named;

/// A device without an Ethernet address has none at all.
pub(super) fn device(name: &str) -> io::Result<Device> {
    // Asked for a name that nobody has, the kernel looks for a module of that name, and lets the thread wait.
    if !Path::new("/proc/sys/net/ipv4/conf").join(name).exists() {
        return Err(io::ErrorKind::NotFound.into());
    }
    let ifindex = if_nametoindex(name)?;
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    let ask = |question| {
        let mut request = libc::ifreq {
            ifr_name: named(name),
            ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_mtu: 0 },
        };
        // SAFETY: both questions read the name from and write the answer to the request, which outlives the call.
        match unsafe { libc::ioctl(socket.as_raw_fd(), question, &raw mut request) } {
            0 => Ok(request.ifr_ifru),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // SAFETY: the kernel has filled in the address.
    let address = unsafe { ask(libc::SIOCGIFHWADDR)?.ifru_hwaddr };
    // SAFETY: the kernel has filled in the MTU.
    let mtu = unsafe { ask(libc::SIOCGIFMTU)?.ifru_mtu };
    let mac = if address.sa_family == libc::ARPHRD_ETHER {
        // Signed on some processors.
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
