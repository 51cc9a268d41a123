//! Wraps system calls that have no safe binding. This is the lab's only unsafe code.
//!
//! Each function takes and returns safe types and does one thing.
#![expect(
    unsafe_code,
    reason = "hooks between fork and exec, interface requests and packet sockets have no safe wrapper"
)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sched::CloneFlags;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::signal::{self, SigHandler, SigSet, Signal};
use nix::unistd::Pid;
use socket2::{Domain, Socket, Type};

/// Makes `command` start in the network namespace that the descriptor `namespace` refers to.
pub(crate) fn start_in_namespace(command: &mut Command, namespace: OwnedFd) {
    let enter = move || Ok(nix::sched::setns(&namespace, CloneFlags::CLONE_NEWNET)?);
    // SAFETY: between fork and exec the hook makes one system call on a descriptor that it owns; it
    // allocates nothing and takes no lock.
    unsafe { command.pre_exec(enter) };
}

/// Makes the kernel send `SIGKILL` to `command` when the calling thread exits.
pub(crate) fn die_with_parent(command: &mut Command) {
    let bind = || Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?);
    // SAFETY: between fork and exec the hook makes one system call and allocates nothing.
    unsafe { command.pre_exec(bind) };
}

/// Makes `command` start with no signal blocked and the default action for `SIGINT`, which shells ignore in background
/// jobs.
pub(crate) fn reset_signals(command: &mut Command) {
    let listen = || {
        // SAFETY: the default action installs no handler, so no code of this process runs on the signal.
        unsafe { signal::signal(Signal::SIGINT, SigHandler::SigDfl) }?;
        Ok(SigSet::empty().thread_set_mask()?)
    };
    // SAFETY: between fork and exec the hook makes two system calls and uses only stack values.
    unsafe { command.pre_exec(listen) };
}

/// Gives the calling thread real-time priority if permitted, so that scheduling delay does not distort its network
/// measurements.
pub fn set_realtime_priority() {
    let parameters = libc::sched_param { sched_priority: 1 };
    // SAFETY: the kernel reads the parameters, which outlive the call, and changes this thread only.
    let refused = unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &raw const parameters) };
    if refused != 0 {
        tracing::debug!(error = %io::Error::last_os_error(), "no real-time priority for a probe");
    }
}

/// Calls `start` with the caller pinned to its last allowed core, so that all threads spawned by `start` inherit that
/// affinity.
pub fn run_pinned_to_one_core<T>(start: impl FnOnce() -> T) -> io::Result<T> {
    let this = Pid::from_raw(0);
    let (all, mut one) = (sched_getaffinity(this)?, CpuSet::new());
    let last = (0..CpuSet::count()).rfind(|core| all.is_set(*core) == Ok(true));
    one.set(last.unwrap_or(0))?;
    sched_setaffinity(this, &one)?;
    let started = start();
    sched_setaffinity(this, &all)?;
    Ok(started)
}

/// Enlarges a socket's receive buffer up to the system limit. The default holds only about fifty frames redirected by
/// XDP, a page each, so a reader that is 5 ms late would count losses against the router.
pub(crate) fn enlarge_receive_buffer(socket: &impl AsFd) -> io::Result<()> {
    socket2::SockRef::from(socket).set_recv_buffer_size(16 << 20)
}

/// A device offload that can be switched with ethtool.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Offload {
    /// Transmit checksum offload. On a veth pair it leaves checksums unfilled.
    TransmitChecksum,
    /// TCP segmentation offload (TSO).
    TcpSegmentation,
    /// Generic segmentation offload (GSO).
    GenericSegmentation,
    /// Generic receive offload (GRO).
    GenericReceive,
}

/// Whether an offload is enabled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OffloadState {
    Off,
    On,
}

/// Marker trait for the argument structures of `SIOCETHTOOL`, laid out as in linux/ethtool.h.
trait EthtoolCommand {}

/// The kernel's `struct ethtool_value`: an ethtool command with one 32-bit argument.
#[repr(C)]
struct EthtoolValue {
    command: u32,
    data: u32,
}

impl EthtoolCommand for EthtoolValue {}

/// The kernel's `struct ethtool_channels`, which sets a device's queue counts.
#[repr(C)]
struct EthtoolChannels {
    command: u32,
    max_counts: [u32; 4],
    /// The numbers of receive, transmit, other and combined channels.
    counts: [u32; 4],
}

impl EthtoolCommand for EthtoolChannels {}

/// Enables or disables an offload of the device `name`. `socket` is any socket in the device's namespace.
pub(crate) fn set_offload(
    socket: BorrowedFd<'_>,
    name: &str,
    offload: Offload,
    state: OffloadState,
) -> io::Result<()> {
    let command = match offload {
        Offload::TransmitChecksum => 0x17,    // ETHTOOL_STXCSUM
        Offload::TcpSegmentation => 0x1f,     // ETHTOOL_STSO
        Offload::GenericSegmentation => 0x24, // ETHTOOL_SGSO
        Offload::GenericReceive => 0x2c,      // ETHTOOL_SGRO
    };
    let data = match state {
        OffloadState::Off => 0,
        OffloadState::On => 1,
    };
    ethtool_ioctl(socket, name, &mut EthtoolValue { command, data })
}

/// Sets the number of receive and transmit queues of the device `name`. `socket` is any socket in the device's
/// namespace.
pub(crate) fn set_queue_count(socket: BorrowedFd<'_>, name: &str, queues: u32) -> io::Result<()> {
    let mut channels = EthtoolChannels {
        command: 0x3d, // ETHTOOL_SCHANNELS
        max_counts: [0; 4],
        counts: [queues, queues, 0, 0],
    };
    ethtool_ioctl(socket, name, &mut channels)
}

fn ethtool_ioctl<T: EthtoolCommand>(
    socket: BorrowedFd<'_>,
    name: &str,
    value: &mut T,
) -> io::Result<()> {
    // SAFETY: every field of ifreq is an integer, an array or a pointer, all valid when zero.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // The last byte stays zero to terminate the name.
    let max_len = request.ifr_name.len() - 1;
    if name.len() > max_len {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    request.ifr_ifru.ifru_data = std::ptr::from_mut(value).cast();
    // SAFETY: SIOCETHTOOL reads `request` and the `value` that it points to; both outlive the call.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// A packet socket that sends complete frames on one device, bypassing its qdisc.
#[derive(Debug)]
pub struct FrameSender(OwnedFd);

/// Maximum number of frames sent in one system call.
pub const MAX_SEND_BATCH: usize = 64;

impl FrameSender {
    /// Opens a sender on `device` in the namespace of the calling thread.
    pub fn open(device: &str) -> io::Result<Self> {
        // With protocol zero, the socket receives no frames.
        let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
        bind_to_device(socket.as_fd(), device, 0)?;
        set_packet_option(&socket, libc::PACKET_QDISC_BYPASS, &1_i32)?;
        Ok(Self(socket.into()))
    }

    /// Sends up to [`MAX_SEND_BATCH`] frames, and returns how many the kernel accepted.
    pub fn send<F: AsRef<[u8]>>(&self, frames: &[F]) -> io::Result<usize> {
        // SAFETY: every field of iovec is a pointer or an integer, all valid when zero.
        let mut parts: [libc::iovec; MAX_SEND_BATCH] = unsafe { std::mem::zeroed() };
        // SAFETY: every field of mmsghdr is a pointer or an integer, all valid when zero.
        let mut messages: [libc::mmsghdr; MAX_SEND_BATCH] = unsafe { std::mem::zeroed() };
        for ((part, message), frame) in parts.iter_mut().zip(&mut messages).zip(frames) {
            // The kernel only reads the frame, although `iovec` has a mutable pointer.
            let frame = frame.as_ref();
            part.iov_base = frame.as_ptr().cast_mut().cast();
            part.iov_len = frame.len();
            message.msg_hdr.msg_iov = part;
            message.msg_hdr.msg_iovlen = 1;
        }
        let count = u32::try_from(frames.len().min(MAX_SEND_BATCH)).unwrap_or(0);
        // SAFETY: the first `count` messages point to parts, and those to frames, which all outlive
        // the call; the kernel writes only the messages' lengths.
        let sent = unsafe { libc::sendmmsg(self.0.as_raw_fd(), messages.as_mut_ptr(), count, 0) };
        usize::try_from(sent).map_err(|_| io::Error::last_os_error())
    }
}

/// Opens a packet socket that receives a copy of every frame that arrives at `device` of the calling thread's
/// namespace.
pub fn open_frame_receiver(device: &str) -> io::Result<Socket> {
    let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
    let every = u16::try_from(libc::ETH_P_ALL).map_err(io::Error::other)?;
    bind_to_device(socket.as_fd(), device, every)?;
    Ok(socket)
}

fn set_packet_option<T>(socket: &Socket, name: libc::c_int, value: &T) -> io::Result<()> {
    let length = libc::socklen_t::try_from(size_of::<T>()).map_err(io::Error::other)?;
    let value = std::ptr::from_ref(value).cast();
    // SAFETY: pointer and length describe the value, which outlives the call.
    let result =
        unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_PACKET, name, value, length) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

fn bind_to_device(socket: BorrowedFd<'_>, device: &str, protocol: u16) -> io::Result<()> {
    let index = nix::net::if_::if_nametoindex(device)?;
    // SAFETY: every field of sockaddr_ll is an integer or an array of them, all valid when zero.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = u16::try_from(libc::AF_PACKET).map_err(io::Error::other)?;
    address.sll_protocol = protocol.to_be();
    address.sll_ifindex = index.cast_signed();
    let length = libc::socklen_t::try_from(size_of_val(&address)).map_err(io::Error::other)?;
    // SAFETY: the address is a sockaddr_ll of the given length and outlives the call.
    let result = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}
