//! The sockets on devices, and the system calls of the heartbeat thread that no safe wrapper covers.
//!
//! This is the crate's only file with unsafe code; each block is one call into the kernel.
#![expect(unsafe_code, reason = "system calls without a safe wrapper")]

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, recv, setsockopt,
    sockopt,
};
use socket2::{Domain, SockAddr, Socket, Type};
use types::{MacAddr, VlanId};
use vrrp_machine::Family;
use wire::vrrp;

use crate::filter::Filter;

/// The `SO_PRIORITY` value for control traffic, which selects the first band of `pfifo_fast` and similar qdiscs.
pub(crate) const SO_PRIORITY_CONTROL: u32 = 7;

/// The requested send buffer size, large enough for the announcements of a trunk. `net.core.wmem_max` may limit it.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// The receive buffer size for the hellos of a trunk. Those of 4,094 VLANs arrive in bursts of 410.
const HELLO_BUFFER_BYTES: usize = 1 << 20;

/// One VLAN of a network device, with the device's current index and MAC address.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Device {
    /// The kernel's interface index, which changes when the device is recreated.
    pub index: u32,
    /// The device's own MAC address.
    pub mac: MacAddr,
    /// The VLAN on which frames are sent and received.
    pub vlan: VlanId,
}

/// Two packet sockets on one device: one receives the frames that a filter selects, and the other sends any frame.
#[derive(Debug)]
pub(crate) struct PacketSocketPair {
    receiver: Socket,
    sender: Socket,
    vlan: VlanId,
}

impl PacketSocketPair {
    /// Opens the sockets for VRRP of one address family, and joins its multicast group.
    pub(crate) fn open_vrrp(device: Device, family: Family) -> io::Result<Self> {
        let port = Self::open(device, &Filter::vrrp(family))?;
        let group = match family {
            Family::V4 => MacAddr::multicast_v4(vrrp::GROUP_V4),
            Family::V6 => MacAddr::multicast_v6(vrrp::GROUP_V6),
        };
        join_multicast(&port.receiver, device.index, group)?;
        Ok(port)
    }

    /// Opens the sockets for the peer's liveness frames and hellos.
    pub(crate) fn open_liveness(device: Device) -> io::Result<Self> {
        let port = Self::open(device, &Filter::liveness_frames())?;
        // Only a process outside a user namespace may exceed `net.core.rmem_max`.
        setsockopt(&port.receiver, sockopt::RcvBufForce, &HELLO_BUFFER_BYTES)
            .or_else(|_| port.receiver.set_recv_buffer_size(HELLO_BUFFER_BYTES))?;
        Ok(port)
    }

    /// Opens both sockets on `device`. The receiver is bound only after `filter` is attached, so that no unfiltered
    /// frame is queued.
    pub(crate) fn open(device: Device, filter: &Filter) -> io::Result<Self> {
        let receiver = packet_socket()?;
        receiver.attach_filter(&filter.compile(device))?;
        ignore_outgoing(&receiver)?;
        receiver.bind(&packet_sockaddr(
            device.index,
            filter.bind_protocol(device.vlan),
        ))?;
        let sender = packet_socket()?;
        // Protocol 0 receives nothing, and lets the kernel read the type from the frame.
        sender.bind(&packet_sockaddr(device.index, 0))?;
        sender.set_priority(SO_PRIORITY_CONTROL)?;
        sender.set_send_buffer_size(SEND_BUFFER_BYTES)?;
        Ok(Self {
            receiver,
            sender,
            vlan: device.vlan,
        })
    }

    /// Whether the socket's device still exists; a recreated device of the same name does not count. The check takes no
    /// contended kernel lock, and triggers no module load by name.
    pub(crate) fn device_still_exists(&self) -> bool {
        let Ok(address) = self.receiver.local_addr() else {
            return false;
        };
        // SAFETY: a packet socket's local address is a `sockaddr_ll`, which fits the storage behind the pointer.
        let index = unsafe { (*address.as_ptr().cast::<libc::sockaddr_ll>()).sll_ifindex };
        index > 0
    }

    /// Reads the next frame, truncated to `buffer`; `WouldBlock` if there is none.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        receive_nonblocking(self.receiver.as_fd(), buffer)
    }

    /// Calls `take` for each pending frame, up to a batch limit that keeps other sockets from starving.
    pub(crate) fn for_each_frame(&self, buffer: &mut [u8], mut take: impl FnMut(&[u8])) {
        const MAX_FRAMES_PER_CALL: usize = 16;
        for _ in 0..MAX_FRAMES_PER_CALL {
            // No frame is pending, or the device went down, which shows up as missing replies.
            let Ok(length) = self.receive(buffer) else {
                return;
            };
            take(buffer.get(..length).unwrap_or(&[]));
        }
    }

    /// Sends a frame on the VLAN for which the sockets were opened.
    pub(crate) fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.send_on_vlan(self.vlan, frame)
    }

    pub(crate) fn send_on_vlan(&self, vlan: VlanId, frame: &[u8]) -> io::Result<()> {
        let mut tagged = Vec::with_capacity(frame.len() + wire::vlan::TAG_LEN);
        wire::vlan::push(&mut tagged, frame, vlan);
        self.sender.send(&tagged).map(drop)
    }

    pub(crate) fn poll_fd(&self) -> BorrowedFd<'_> {
        self.receiver.as_fd()
    }
}

/// Drops `sockets` on another thread. Closing a packet socket waits for all CPUs, which takes several milliseconds and
/// would keep the heartbeat thread from renewing the epoch fence.
pub(crate) fn close_in_background(sockets: impl Send + 'static) {
    let closing = std::thread::Builder::new().name("retire".to_owned());
    if let Err(error) = closing.spawn(move || drop(sockets)) {
        tracing::warn!(%error, "sockets were closed by the heartbeat thread");
    }
}

/// Moves `socket` to a high descriptor number if the limit on open files allows it, so that it closes early in a crash.
/// Linux releases the files of an exiting process from the highest number down, and each packet socket takes about 15 ms.
pub(crate) fn close_first_on_exit(socket: Socket) -> Socket {
    // The second number is below the usual limit of 1,024 open files.
    const LOWEST_DESCRIPTORS: [libc::c_int; 2] = [4_000, 960];
    let duplicate = |lowest| fcntl(&socket, FcntlArg::F_DUPFD_CLOEXEC(lowest)).ok();
    match LOWEST_DESCRIPTORS.into_iter().find_map(duplicate) {
        // SAFETY: the descriptor is a new one for the same socket, and has no other owner.
        Some(descriptor) => unsafe { Socket::from_raw_fd(descriptor) },
        None => socket,
    }
}

fn packet_socket() -> io::Result<Socket> {
    // `new` sets close-on-exec; protocol 0 receives nothing until `bind` names one.
    let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn packet_sockaddr(index: u32, ether_type: u16) -> SockAddr {
    let mut storage = socket2::SockAddrStorage::zeroed();
    // SAFETY: sockaddr_ll is a plain socket address that fits the storage, and zeroes are valid.
    let address = unsafe { storage.view_as::<libc::sockaddr_ll>() };
    address.sll_family = u16::try_from(libc::AF_PACKET).unwrap_or(0);
    address.sll_protocol = ether_type.to_be();
    address.sll_ifindex = i32::try_from(index).unwrap_or(0);
    let length = socklen_of::<libc::sockaddr_ll>();
    // SAFETY: the storage holds an initialised sockaddr_ll of this length.
    unsafe { SockAddr::new(storage, length) }
}

fn socklen_of<T>() -> libc::socklen_t {
    libc::socklen_t::try_from(size_of::<T>()).unwrap_or(0)
}

/// Joins the multicast `group`, so that the NIC accepts its frames. The membership ends with the socket.
fn join_multicast(socket: &Socket, index: u32, group: MacAddr) -> io::Result<()> {
    let [a, b, c, d, e, f] = group.0;
    let request = libc::packet_mreq {
        mr_ifindex: i32::try_from(index).unwrap_or(0),
        mr_type: u16::try_from(libc::PACKET_MR_MULTICAST).unwrap_or(0),
        mr_alen: 6,
        mr_address: [a, b, c, d, e, f, 0, 0],
    };
    set_packet_option(socket, libc::PACKET_ADD_MEMBERSHIP, &request)
}

fn ignore_outgoing(socket: &Socket) -> io::Result<()> {
    const PACKET_IGNORE_OUTGOING: libc::c_int = 23;
    let on: libc::c_int = 1;
    set_packet_option(socket, PACKET_IGNORE_OUTGOING, &on)
}

fn set_packet_option<T>(socket: &Socket, option: libc::c_int, value: &T) -> io::Result<()> {
    // SAFETY: the pointer and the length describe `value`, which lives until the call returns.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_PACKET,
            option,
            std::ptr::from_ref(value).cast(),
            socklen_of::<T>(),
        )
    };
    Ok(Errno::result(result).map(drop)?)
}

/// Reads the next packet, truncated to `buffer`; `WouldBlock` if there is none.
pub(crate) fn receive_nonblocking(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    Ok(recv(socket.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT)?)
}

/// A netlink socket that becomes readable when any link of this network namespace changes.
#[derive(Debug)]
pub(crate) struct LinkEvents(OwnedFd);

impl LinkEvents {
    pub(crate) fn open() -> io::Result<Self> {
        let socket = nix::sys::socket::socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
            SockProtocol::NetlinkRoute,
        )?;
        let groups = u32::try_from(libc::RTMGRP_LINK).unwrap_or(0);
        nix::sys::socket::bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        Ok(Self(socket))
    }

    /// Passes each queued event to `take`, and returns whether there were any or the queue had overflowed.
    pub(crate) fn drain(&self, buffer: &mut [u8], mut take: impl FnMut(&[u8])) -> bool {
        let mut any = false;
        loop {
            match receive_nonblocking(self.0.as_fd(), buffer) {
                Ok(length) => {
                    take(buffer.get(..length).unwrap_or_default());
                    any = true;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return any,
                // The queue overflowed, which also means that a link changed.
                Err(_) => return true,
            }
        }
    }

    pub(crate) fn poll_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// A socket for querying whether a device is up and running. `SIOCGIFFLAGS` takes no kernel lock that a slow network
/// command could hold, unlike ethtool and netlink requests.
#[derive(Debug)]
pub(crate) struct LinkStateQuery(Socket);

impl LinkStateQuery {
    pub(crate) fn open() -> io::Result<Self> {
        Socket::new(Domain::IPV4, Type::DGRAM, None).map(Self)
    }

    /// Whether `device` is up and running; an error if it does not exist.
    pub(crate) fn is_up(&self, device: &str) -> io::Result<bool> {
        let mut request = ifreq_for(device)?;
        // SAFETY: SIOCGIFFLAGS reads the name from and writes the flags to the request it is given.
        let result =
            unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SIOCGIFFLAGS, &raw mut request) };
        Errno::result(result)?;
        // SAFETY: the call above has filled in the flags.
        let flags = unsafe { request.ifr_ifru.ifru_flags };
        let needed = libc::IFF_UP | libc::IFF_RUNNING;
        Ok(i32::from(flags) & needed == needed)
    }

    /// Queries the driver for the device's carrier. Waits for the kernel's RTNL lock.
    pub(crate) fn has_carrier(&self, device: &str) -> io::Result<bool> {
        const ETHTOOL_GLINK: u32 = 0x0a;
        let mut value = [ETHTOOL_GLINK, 0];
        let mut request = ifreq_for(device)?;
        request.ifr_ifru.ifru_data = value.as_mut_ptr().cast();
        // SAFETY: the request points to a `struct ethtool_value`, two 32-bit words, which outlives the call.
        Errno::result(unsafe {
            libc::ioctl(self.0.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request)
        })?;
        let [_, carrier] = value;
        Ok(carrier != 0)
    }
}

fn ifreq_for(device: &str) -> io::Result<libc::ifreq> {
    // SAFETY: ifreq is plain data, and all zeroes are a valid one.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // The last byte stays zero: names that do not fit do not exist.
    let max_len = request.ifr_name.len() - 1;
    if device.len() > max_len {
        return Err(io::ErrorKind::NotFound.into());
    }
    for (to, from) in request.ifr_name.iter_mut().zip(device.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    Ok(request)
}
