//! An `AF_PACKET` socket on one device, with one `recvmmsg` or `sendmmsg` call per batch.
//!
//! All unsafe code of the portable path is here, one operation per block. The socket receives nothing before it is
//! bound, never sees frames sent by this host (`PACKET_IGNORE_OUTGOING`), and puts the kernel's offload header before
//! each frame. Workers that share a device form one fanout group: the kernel spreads frames by flow, and keeps the
//! fragments of one datagram together.
//!
//! Frames leave through the qdisc. With `PACKET_QDISC_BYPASS`, Linux would drop them whenever the card's queue is stopped.
#![expect(
    unsafe_code,
    reason = "packet socket options and recvmmsg/sendmmsg have no safe wrapper"
)]

use std::ffi::c_int;
use std::io;
use std::mem::{self, MaybeUninit};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use libc::{c_ushort, c_void, socklen_t};
use types::shaping::QueueMark;
use types::{MacAddr, VlanId};

use super::untagged::{ALL_VLANS, UNTAGGED_ONLY};
use super::{BATCH_SIZE, RxBatch, TxQueue};

/// The socket's receive buffer size in bytes. With kernel overhead it holds about 10,000 frames of 64 bytes, or 60 ms
/// at 150 kpps.
const RECEIVE_BUFFER_BYTES: c_int = 8 << 20;
const SEND_BUFFER_BYTES: c_int = 4 << 20;

/// A `PACKET_FANOUT` group for a socket to join.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fanout {
    /// The group ID: the same for all workers on a device, and unique per device.
    pub group: u16,
}

#[derive(Debug)]
pub(super) struct PacketSocket {
    fd: OwnedFd,
    ifindex: c_int,
}

impl PacketSocket {
    /// A socket with its options set, which receives nothing until [`PacketSocket::bind`].
    pub(super) fn unbound(ifindex: u32) -> io::Result<Self> {
        let kind = socket2::Type::RAW.nonblocking().cloexec();
        let socket = socket2::Socket::new(socket2::Domain::PACKET, kind, None)?;
        let socket = Self {
            fd: socket.into(),
            ifindex: c_int::try_from(ifindex).map_err(io::Error::other)?,
        };
        socket.set_option(libc::SOL_PACKET, libc::PACKET_VNET_HDR, &1_i32)?;
        socket.set_option(libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, &1_i32)?;
        socket.set_option(libc::SOL_PACKET, libc::PACKET_AUXDATA, &1_i32)?;
        socket.attach_filter(&UNTAGGED_ONLY)?;
        socket.set_buffer_size(libc::SO_RCVBUFFORCE, libc::SO_RCVBUF, RECEIVE_BUFFER_BYTES)?;
        socket.set_buffer_size(libc::SO_SNDBUFFORCE, libc::SO_SNDBUF, SEND_BUFFER_BYTES)?;
        Ok(socket)
    }

    fn attach_filter(&self, instructions: &[libc::sock_filter]) -> io::Result<()> {
        let program = libc::sock_fprog {
            len: c_ushort::try_from(instructions.len()).map_err(io::Error::other)?,
            filter: instructions.as_ptr().cast_mut(),
        };
        self.set_option(libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)
    }

    /// Makes the socket receive VLAN-tagged frames too. Enables promiscuous mode, so that the network card does not
    /// filter them out.
    pub(super) fn accept_vlan_tagged_frames(&self) -> io::Result<()> {
        let mut length: socklen_t = 0;
        // SAFETY: with a length of zero, the kernel writes only the length, which outlives the call.
        let is_classic = unsafe {
            libc::getsockopt(
                self.fd.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_GET_FILTER,
                std::ptr::null_mut(),
                &raw mut length,
            )
        } == 0;
        // The fast path's eBPF filter, which cannot be read back, selects VLANs itself.
        if is_classic {
            self.attach_filter(&ALL_VLANS)?;
        }
        self.add_membership(libc::PACKET_MR_PROMISC, MacAddr::ZERO)
    }

    /// Adds this device to `mark`, for the egress filter that reads it.
    pub(super) fn with_device(&self, mark: QueueMark) -> QueueMark {
        if mark == QueueMark::NONE {
            return mark;
        }
        mark.with_device(self.ifindex.cast_unsigned())
    }

    /// Binds to the device. `protocol` is `ETH_P_ALL` to receive every frame, or 0 to send only.
    pub(super) fn bind(&self, protocol: c_int) -> io::Result<()> {
        // SAFETY: `sockaddr_ll` is plain old data, for which all-zero bytes are a value.
        let mut address: libc::sockaddr_ll = unsafe { mem::zeroed() };
        address.sll_family = c_ushort::try_from(libc::AF_PACKET).unwrap_or_default();
        address.sll_protocol = u16::try_from(protocol).unwrap_or_default().to_be();
        address.sll_ifindex = self.ifindex;
        let pointer = (&raw const address).cast();
        let length = socklen_of::<libc::sockaddr_ll>();
        // SAFETY: the pointer and the length describe `address`, which outlives the call.
        check_result(unsafe { libc::bind(self.fd.as_raw_fd(), pointer, length) })
    }

    /// Joins `fanout`, unless the socket is already a member. A socket cannot leave the group.
    pub(super) fn join_fanout(&self, fanout: Fanout) -> io::Result<()> {
        let argument = u32::from(fanout.group) | (libc::PACKET_FANOUT_HASH << 16);
        match self.set_option(libc::SOL_PACKET, libc::PACKET_FANOUT, &argument) {
            Err(error) if error.raw_os_error() == Some(libc::EALREADY) => Ok(()),
            joined => joined,
        }
    }

    /// Makes the device receive the frames for `mac`.
    ///
    /// A virtual MAC address takes promiscuous mode. Some cards drop every frame whose source is in their unicast filter,
    /// and so those of the other node.
    pub(super) fn accept_mac(&self, mac: MacAddr) -> io::Result<()> {
        let promiscuous = || self.add_membership(libc::PACKET_MR_PROMISC, MacAddr::ZERO);
        if mac.is_multicast_or_broadcast() {
            let kind = match mac {
                MacAddr::MULTICAST_WILDCARD => libc::PACKET_MR_ALLMULTI,
                _ => libc::PACKET_MR_MULTICAST,
            };
            return self.add_membership(kind, mac).or_else(|_| promiscuous());
        }
        if self.may_be_virtual_function() {
            let _promiscuous_mode_remains = self.add_membership(libc::PACKET_MR_UNICAST, mac);
        }
        promiscuous()
    }

    /// Whether the device may be an SR-IOV function, whose host can ignore a request for promiscuous mode.
    fn may_be_virtual_function(&self) -> bool {
        let name = nix::net::if_::if_indextoname(self.ifindex.cast_unsigned());
        name.is_ok_and(|name| {
            matches!(
                crate::device::driver(&name.to_string_lossy()).name.as_str(),
                "iavf" | "igbvf" | "ixgbevf" | "mlx4_en" | "mlx5_core" | "bnxt_en"
            )
        })
    }

    fn add_membership(&self, kind: c_int, mac: MacAddr) -> io::Result<()> {
        let [a, b, c, d, e, f] = mac.0;
        let request = libc::packet_mreq {
            mr_ifindex: self.ifindex,
            mr_type: c_ushort::try_from(kind).map_err(io::Error::other)?,
            mr_alen: 6,
            mr_address: [a, b, c, d, e, f, 0, 0],
        };
        self.set_option(libc::SOL_PACKET, libc::PACKET_ADD_MEMBERSHIP, &request)
    }

    /// Sets a buffer size. Tries the `forced` option, which ignores the system limit but needs host-wide privileges,
    /// then the `limited` one.
    fn set_buffer_size(&self, forced: c_int, limited: c_int, bytes: c_int) -> io::Result<()> {
        self.set_option(libc::SOL_SOCKET, forced, &bytes)
            .or_else(|_| self.set_option(libc::SOL_SOCKET, limited, &bytes))
    }

    pub(super) fn set_option<T>(&self, level: c_int, name: c_int, value: &T) -> io::Result<()> {
        let (pointer, length) = ((&raw const *value).cast::<c_void>(), socklen_of::<T>());
        // SAFETY: the pointer and the length describe `value`, which outlives the call.
        check_result(unsafe { libc::setsockopt(self.fd.as_raw_fd(), level, name, pointer, length) })
    }

    /// The number of frames that the kernel dropped since the last call. Reading resets the counter.
    pub(super) fn take_kernel_drops(&self) -> u64 {
        let mut stats = libc::tpacket_stats {
            tp_packets: 0,
            tp_drops: 0,
        };
        let mut length = socklen_of::<libc::tpacket_stats>();
        // SAFETY: the pointers describe `stats` and its length, which outlive the call.
        let result = unsafe {
            libc::getsockopt(
                self.fd.as_raw_fd(),
                libc::SOL_PACKET,
                libc::PACKET_STATISTICS,
                (&raw mut stats).cast::<c_void>(),
                &raw mut length,
            )
        };
        check_result(result).map_or(0, |()| stats.tp_drops.into())
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            fd: self.fd.try_clone()?,
            ifindex: self.ifindex,
        })
    }

    pub(super) fn into_fd(self) -> OwnedFd {
        self.fd
    }

    /// Fills `batch` with pending frames, without blocking. Returns the number of frames that were lost because the
    /// kernel could not describe their offload, such as an unknown kind of segmentation.
    pub(super) fn receive(&self, batch: &mut RxBatch) -> io::Result<u64> {
        batch.clear();
        let mut vectors = [const { MaybeUninit::<libc::iovec>::uninit() }; BATCH_SIZE];
        // SAFETY: `mmsghdr` is plain old data, for which all-zero bytes are a value.
        let mut headers: [libc::mmsghdr; BATCH_SIZE] = unsafe { mem::zeroed() };
        for ((slot, vector), header) in batch
            .receive_buffers_mut()
            .zip(&mut vectors)
            .zip(&mut headers)
        {
            let vector = vector.write(libc::iovec {
                iov_base: slot.as_mut_ptr().cast(),
                iov_len: slot.len(),
            });
            header.msg_hdr.msg_iov = vector;
            header.msg_hdr.msg_iovlen = 1;
        }
        // Ancillary data carries the timestamp and the VLAN tag.
        let mut ancillary = [const { MaybeUninit::<ControlMessageBuffer>::uninit() }; BATCH_SIZE];

        for (header, buffer) in headers.iter_mut().zip(&mut ancillary) {
            let buffer = buffer.write(ControlMessageBuffer::default());
            header.msg_hdr.msg_control = buffer.0.as_mut_ptr().cast();
            header.msg_hdr.msg_controllen = mem::size_of_val(&buffer.0);
        }
        // SAFETY: each of the `BATCH_SIZE` headers points to one element of `ancillary` and to one vector, which points
        // to one slot of `batch`; all of them outlive the call and no two overlap.
        let count = unsafe {
            libc::recvmmsg(
                self.fd.as_raw_fd(),
                headers.as_mut_ptr(),
                u32::try_from(BATCH_SIZE).unwrap_or(1),
                libc::MSG_DONTWAIT,
                std::ptr::null_mut(),
            )
        };
        let Ok(count) = usize::try_from(count) else {
            return frames_lost_by_receive_error(io::Error::last_os_error());
        };
        for header in headers.iter().take(count) {
            let whole = header.msg_hdr.msg_flags & libc::MSG_TRUNC == 0;
            // A truncated frame becomes an empty one, which is counted as a drop.
            let received = if whole { header.msg_len as usize } else { 0 };
            batch.mark_next_slot_filled(received, vlan_of(&header.msg_hdr));
        }
        if let Some(first) = headers.first().filter(|_| count > 0) {
            batch.set_queue_delay(queue_delay(&first.msg_hdr));
        }
        Ok(0)
    }

    /// Sends the frames of `queue` from index `from`, and returns how many the kernel accepted.
    pub(super) fn transmit(&self, queue: &TxQueue, from: usize) -> io::Result<usize> {
        let mut vectors = [const { MaybeUninit::<libc::iovec>::uninit() }; BATCH_SIZE];
        // SAFETY: `mmsghdr` is plain old data, for which all-zero bytes are a value.
        let mut headers: [libc::mmsghdr; BATCH_SIZE] = unsafe { mem::zeroed() };
        let (fd, mut count) = (self.fd.as_raw_fd(), 0);
        for ((frame, vector), header) in queue.frames(from).zip(&mut vectors).zip(&mut headers) {
            let vector = vector.write(libc::iovec {
                iov_base: frame.as_ptr().cast_mut().cast(),
                iov_len: frame.len(),
            });
            header.msg_hdr.msg_iov = vector;
            header.msg_hdr.msg_iovlen = 1;
            count += 1;
        }
        let mut messages = [const { MaybeUninit::<MarkMessage>::uninit() }; BATCH_SIZE];
        for ((mark, message), header) in queue
            .marks(from)
            .iter()
            .zip(&mut messages)
            .zip(&mut headers)
        {
            let message = message.write(MarkMessage::new(*mark));
            header.msg_hdr.msg_controllen = message.header.cmsg_len;
            header.msg_hdr.msg_control = std::ptr::from_mut(message).cast();
        }
        // SAFETY: `count` headers point to at most one of `messages` and to one vector each, and that to bytes of
        // `queue`, which the kernel only reads; all of them outlive the call.
        let sent = unsafe { libc::sendmmsg(fd, headers.as_mut_ptr(), count, libc::MSG_DONTWAIT) };
        usize::try_from(sent).map_err(|_| io::Error::last_os_error())
    }
}

/// The ancillary data that sets the mark of one outgoing frame.
#[repr(C)]
struct MarkMessage {
    header: libc::cmsghdr,
    mark: u32,
}

impl MarkMessage {
    const fn new(QueueMark(mark): QueueMark) -> Self {
        let header = libc::cmsghdr {
            cmsg_len: mem::offset_of!(Self, mark) + mem::size_of::<u32>(),
            cmsg_level: libc::SOL_SOCKET,
            cmsg_type: libc::SO_MARK,
        };
        Self { header, mark }
    }
}

/// A buffer for the ancillary data (`cmsg`) of one received frame.
#[derive(Default)]
struct ControlMessageBuffer([u64; 12]);

/// The VLAN of a received frame. An 802.1ad tag or missing data gives the reserved ID, which no interface has.
fn vlan_of(message: &libc::msghdr) -> VlanId {
    const RESERVED_VLAN: VlanId = VlanId(0xfff);
    // SAFETY: the kernel has filled the ancillary data, or left its length at zero, which gives null.
    let mut next = unsafe { libc::CMSG_FIRSTHDR(message) };
    // SAFETY: the pointer is null or points to a header within the ancillary data.
    while let Some(header) = unsafe { next.as_ref() } {
        if (header.cmsg_level, header.cmsg_type) == (libc::SOL_PACKET, libc::PACKET_AUXDATA) {
            // SAFETY: data of this type is one `tpacket_auxdata`, for which `ControlMessageBuffer` has room.
            let data = unsafe {
                libc::CMSG_DATA(next)
                    .cast::<libc::tpacket_auxdata>()
                    .read_unaligned()
            };
            return match data.tp_vlan_tpid {
                0 | wire::vlan::TPID => VlanId::from_tci(data.tp_vlan_tci),
                _ => RESERVED_VLAN,
            };
        }
        // SAFETY: `next` is a header of this message.
        next = unsafe { libc::CMSG_NXTHDR(message, next) };
    }
    RESERVED_VLAN
}

/// The time since the kernel received the message's frame; `None` if it has no timestamp.
fn queue_delay(message: &libc::msghdr) -> Option<Duration> {
    // SAFETY: the kernel has filled the message's ancillary data, or left its length at zero, which gives null.
    let first = unsafe { libc::CMSG_FIRSTHDR(message).as_ref() }?;
    if (first.cmsg_level, first.cmsg_type) != (libc::SOL_SOCKET, libc::SCM_TIMESTAMPNS) {
        return None;
    }
    // SAFETY: data of this type is one `timespec`, which is read without assuming alignment.
    let received_at = unsafe {
        libc::CMSG_DATA(first)
            .cast::<libc::timespec>()
            .read_unaligned()
    };
    let now = nix::time::clock_gettime(nix::time::ClockId::CLOCK_REALTIME).ok()?;
    // The system's clock may have been set back in between.
    Some(Duration::from(now).saturating_sub(nix::sys::time::TimeSpec::from(received_at).into()))
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// The number of frames lost because of a receive `error` (0 or 1), or the error itself if it is unexpected.
fn frames_lost_by_receive_error(error: io::Error) -> io::Result<u64> {
    match error.raw_os_error() {
        // No frame is pending, or the device went down. `poll` reports when there is more.
        Some(libc::EAGAIN | libc::EINTR | libc::ENETDOWN) => Ok(0),
        Some(libc::EINVAL) => Ok(1),
        Some(_) | None => Err(error),
    }
}

/// Whether a send error means that the device is down or gone, rather than that its queue is full.
pub(super) fn is_device_down(error: &io::Error) -> bool {
    let code = error.raw_os_error();
    matches!(code, Some(libc::ENETDOWN | libc::ENXIO | libc::ENODEV))
}

fn check_result(result: c_int) -> io::Result<()> {
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

fn socklen_of<T>() -> socklen_t {
    socklen_t::try_from(mem::size_of::<T>()).unwrap_or_default()
}
