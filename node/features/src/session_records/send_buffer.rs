//! Asks the kernel what is left in the send buffer of a TCP socket.
#![expect(unsafe_code, reason = "SIOCOUTQ and SIOCOUTQNSD have no safe wrapper")]

use std::io;
use std::os::fd::AsRawFd as _;

use nix::libc;
use socket2::Socket;

/// The number of written bytes that the peer has not acknowledged. It stays valid after the connection has failed.
pub(super) fn unacknowledged_bytes(socket: &Socket) -> io::Result<u64> {
    // `SIOCOUTQ` has the same number.
    ioctl_byte_count(socket, libc::TIOCOUTQ)
}

/// The number of written bytes that the kernel has not sent yet, as when the peer's window is closed.
pub(super) fn unsent_bytes(socket: &Socket) -> io::Result<u64> {
    const SIOCOUTQNSD: libc::Ioctl = 0x894b;
    ioctl_byte_count(socket, SIOCOUTQNSD)
}

fn ioctl_byte_count(socket: &Socket, request: libc::Ioctl) -> io::Result<u64> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: both requests write one `int`, and `bytes` outlives the call.
    if unsafe { libc::ioctl(socket.as_raw_fd(), request, &raw mut bytes) } != 0 {
        return Err(io::Error::last_os_error());
    }
    u64::try_from(bytes).map_err(io::Error::other)
}
