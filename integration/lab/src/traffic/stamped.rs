//! Receives datagrams with kernel timestamps, so that scheduling delay in the reader is not counted as an
//! outage.

use std::io::{self, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd};

use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt};
use nix::sys::time::TimeSpec;

use super::{timespec_to_nanos, unix_nanos};

/// Enables kernel receive timestamps on `socket`.
pub fn enable_timestamps(socket: &impl AsFd) -> io::Result<()> {
    Ok(setsockopt(socket, sockopt::ReceiveTimestampns, &true)?)
}

/// Receives a packet, and returns its length and arrival time in Unix nanoseconds.
pub fn receive_with_timestamp(socket: &impl AsRawFd, bytes: &mut [u8]) -> io::Result<(usize, u64)> {
    let mut control = nix::cmsg_space!(TimeSpec);
    let mut buffers = [IoSliceMut::new(bytes)];
    let flags = MsgFlags::empty();
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut buffers, Some(&mut control), flags)?;
    let stamp = message.cmsgs()?.find_map(|control| {
        if let ControlMessageOwned::ScmTimestampns(stamp) = control {
            Some(timespec_to_nanos(stamp))
        } else {
            None
        }
    });
    Ok((message.bytes, stamp.unwrap_or_else(unix_nanos)))
}
