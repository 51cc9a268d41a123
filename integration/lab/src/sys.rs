//! Wraps system calls that have no safe binding. This is the lab's only unsafe code.
//!
//! Each function takes and returns safe types and does one thing.
#![expect(
    unsafe_code,
    reason = "hooks between fork and exec, interface requests and packet sockets have no safe wrapper"
)]

mod packet_ring;

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sched::CloneFlags;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::signal::{self, SigHandler, SigSet, Signal};
use nix::unistd::Pid;
use socket2::{Domain, Socket, Type};

pub use packet_ring::PacketRing;

/// Makes `command` start inside the network namespace behind `namespace`.
pub(crate) fn start_in_namespace(command: &mut Command, namespace: OwnedFd) {
    let enter = move || Ok(nix::sched::setns(&namespace, CloneFlags::CLONE_NEWNET)?);
    // SAFETY: between fork and exec the hook makes one system call on a descriptor that it owns; it
    // allocates nothing and takes no lock.
    unsafe { command.pre_exec(enter) };
}

/// Makes `command` die by SIGKILL as soon as the calling thread does.
pub(crate) fn die_with_parent(command: &mut Command) {
    let bind = || Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?);
    // SAFETY: between fork and exec the hook makes one system call without memory of its own.
    unsafe { command.pre_exec(bind) };
}

/// Makes `command` start with no signal blocked, whatever the calling thread blocks, and with the
/// usual answer to an interrupt: shells make it ignored in what they start in the background.
pub(crate) fn listen_to_signals(command: &mut Command) {
    let listen = || {
        // SAFETY: the default action is no code of this process.
        unsafe { signal::signal(Signal::SIGINT, SigHandler::SigDfl) }?;
        Ok(SigSet::empty().thread_set_mask()?)
    };
    // SAFETY: between fork and exec the hook makes two system calls with values of its own stack.
    unsafe { command.pre_exec(listen) };
}

/// Lets the calling thread run before all ordinary ones, where that is permitted: a measuring thread
/// that waits for its turn measures the machine instead of the network.
pub fn run_first() {
    let parameters = libc::sched_param { sched_priority: 1 };
    // SAFETY: the kernel reads the parameters, which outlive the call, and changes this thread only.
    let refused = unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &raw const parameters) };
    if refused != 0 {
        tracing::debug!(error = %io::Error::last_os_error(), "no real-time priority for a probe");
    }
}

/// Lets the calling thread run only when no other one wants its core.
pub fn run_last() -> io::Result<()> {
    let parameters = libc::sched_param { sched_priority: 0 };
    // SAFETY: the kernel reads the parameters, which outlive the call, and changes this thread only.
    let result = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const parameters) };
    nix::errno::Errno::result(result)?;
    Ok(())
}

/// Threads that `start` starts all run on one core, the last of those that the caller may use.
pub fn on_one_core<T>(start: impl FnOnce() -> T) -> io::Result<T> {
    let this = Pid::from_raw(0);
    let (all, mut one) = (sched_getaffinity(this)?, CpuSet::new());
    let last = (0..CpuSet::count()).rfind(|core| all.is_set(*core) == Ok(true));
    one.set(last.unwrap_or(0))?;
    sched_setaffinity(this, &one)?;
    let started = start();
    sched_setaffinity(this, &all)?;
    Ok(started)
}

/// Gives a socket as much room for what it has not read yet as this machine allows. The usual room is that of some fifty
/// frames that a driver's program has sent on, a page each: a reader that is five milliseconds late would blame the router.
pub(crate) fn make_room(socket: &impl AsFd) -> io::Result<()> {
    socket2::SockRef::from(socket).set_recv_buffer_size(16 << 20)
}

/// A value that the ethtool interface can set on a device.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Offload {
    /// Transmit checksums are left to hardware that a veth pair does not have.
    TransmitChecksum,
    /// TCP segments larger than the link's frames.
    TcpSegmentation,
    /// Any segments larger than the link's frames.
    GenericSegmentation,
    /// Received frames merged into larger ones.
    GenericReceive,
}

/// What becomes of an offload.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Switched {
    /// Frames are as on a wire.
    Off,
    /// The kernel may do it.
    On,
}

/// What `SIOCETHTOOL` reads and writes, as linux/ethtool.h lays it out.
trait EthtoolCommand {}

/// `struct ethtool_value`.
#[repr(C)]
struct EthtoolValue {
    command: u32,
    data: u32,
}

impl EthtoolCommand for EthtoolValue {}

/// `struct ethtool_channels`.
#[repr(C)]
struct EthtoolChannels {
    command: u32,
    most: [u32; 4],
    /// For receiving, for sending, for neither, for both.
    wanted: [u32; 4],
}

impl EthtoolCommand for EthtoolChannels {}

/// Switches one offload of the device `name`, through any socket of its namespace.
pub(crate) fn switch_offload(
    socket: BorrowedFd<'_>,
    name: &str,
    offload: Offload,
    state: Switched,
) -> io::Result<()> {
    let command = match offload {
        Offload::TransmitChecksum => 0x17,    // ETHTOOL_STXCSUM
        Offload::TcpSegmentation => 0x1f,     // ETHTOOL_STSO
        Offload::GenericSegmentation => 0x24, // ETHTOOL_SGSO
        Offload::GenericReceive => 0x2c,      // ETHTOOL_SGRO
    };
    let data = match state {
        Switched::Off => 0,
        Switched::On => 1,
    };
    ethtool(socket, name, &mut EthtoolValue { command, data })
}

/// Gives the device `name` so many queues for receiving and as many for sending, through any socket of its namespace.
pub(crate) fn set_queues(socket: BorrowedFd<'_>, name: &str, queues: u32) -> io::Result<()> {
    let mut channels = EthtoolChannels {
        command: 0x3d, // ETHTOOL_SCHANNELS
        most: [0; 4],
        wanted: [queues, queues, 0, 0],
    };
    ethtool(socket, name, &mut channels)
}

fn ethtool<T: EthtoolCommand>(socket: BorrowedFd<'_>, name: &str, value: &mut T) -> io::Result<()> {
    // SAFETY: every field of ifreq is an integer, an array or a pointer, all valid when zero.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // The last byte stays zero: it ends the name.
    let room = request.ifr_name.len() - 1;
    if name.len() > room {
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

/// A packet socket that sends whole frames through one device, past its queueing discipline.
#[derive(Debug)]
pub struct FrameSender(OwnedFd);

/// Frames that one system call sends at most.
pub const BATCH: usize = 64;

impl FrameSender {
    /// Opens it in the namespace of the calling thread.
    pub fn open(device: &str) -> io::Result<Self> {
        // Protocol zero: it receives nothing.
        let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
        bind_to_device(socket.as_fd(), device, 0)?;
        set_packet_option(&socket, libc::PACKET_QDISC_BYPASS, &1_i32)?;
        Ok(Self(socket.into()))
    }

    /// Sends the first [`BATCH`] of `frames` at most; gives how many the kernel took.
    pub fn send<F: AsRef<[u8]>>(&self, frames: &[F]) -> io::Result<usize> {
        // SAFETY: every field of iovec is a pointer or an integer, all valid when zero.
        let mut parts: [libc::iovec; BATCH] = unsafe { std::mem::zeroed() };
        // SAFETY: every field of mmsghdr is a pointer or an integer, all valid when zero.
        let mut messages: [libc::mmsghdr; BATCH] = unsafe { std::mem::zeroed() };
        for ((part, message), frame) in parts.iter_mut().zip(&mut messages).zip(frames) {
            // The kernel only reads it; the type does not say so.
            let frame = frame.as_ref();
            part.iov_base = frame.as_ptr().cast_mut().cast();
            part.iov_len = frame.len();
            message.msg_hdr.msg_iov = part;
            message.msg_hdr.msg_iovlen = 1;
        }
        let count = u32::try_from(frames.len().min(BATCH)).unwrap_or(0);
        // SAFETY: the first `count` messages point to parts, and those to frames, which all outlive
        // the call; the kernel writes only the messages' lengths.
        let sent = unsafe { libc::sendmmsg(self.0.as_raw_fd(), messages.as_mut_ptr(), count, 0) };
        usize::try_from(sent).map_err(|_| io::Error::last_os_error())
    }
}

/// A packet socket that gets a copy of every frame that arrives at `device` of the calling thread's
/// namespace.
pub fn frame_receiver(device: &str) -> io::Result<Socket> {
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
