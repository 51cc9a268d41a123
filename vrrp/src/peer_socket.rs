//! The two sockets of an HA link: one for heartbeats, one for pings of the other end.
//!
//! An HA link may come up long after the node: neither needs its device or addresses when it is opened.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};

use socket2::{Domain, Protocol, SockAddr, Socket, Type};

use crate::plan::HaLinkPlan;
use crate::socket::{SO_PRIORITY_CONTROL, close_first_on_exit, receive_nonblocking};

/// The IP TOS byte of heartbeats: DSCP CS6, which routing protocols use.
const TOS_CONTROL: u32 = 0xc0;
/// The highest `SO_PRIORITY` that needs no capability. `pfifo_fast` puts it in the same band as control traffic.
const SO_PRIORITY_INTERACTIVE: u32 = 6;

/// A socket towards the other end of an HA link. It is connected as soon as there is a route, because only a connected
/// socket reports port unreachable errors and drops packets from other senders.
#[derive(Debug)]
pub(crate) struct PeerSocket {
    socket: Socket,
    remote: SockAddr,
    /// The local address to bind to before connecting, for a socket that can be bound only once that address exists.
    deferred_bind_address: Option<SockAddr>,
    connected: bool,
    device: Option<String>,
}

impl PeerSocket {
    /// Opens the UDP socket for heartbeats, and binds it to the local address, which need not be configured yet.
    pub(crate) fn open_heartbeat(link: &HaLinkPlan) -> io::Result<Self> {
        let mut peer = Self::open(link, Type::DGRAM, Protocol::UDP)?;
        // The other node detects a crash by the closed port.
        peer.socket = close_first_on_exit(peer.socket);
        if link.local.is_ipv4() {
            peer.socket.set_freebind_v4(true)?;
            peer.socket.set_tos_v4(TOS_CONTROL)?;
        } else {
            peer.socket.set_freebind_v6(true)?;
            peer.socket.set_tclass_v6(TOS_CONTROL)?;
        }
        // Linux resets the priority when the IPv4 TOS changes, so this comes last.
        set_highest_priority(&peer.socket)?;
        peer.socket.bind(&link.local.into())?;
        Ok(peer)
    }

    /// Opens the raw ICMP socket that pings the peer's kernel.
    pub(crate) fn open_icmp(link: &HaLinkPlan) -> io::Result<Self> {
        let protocol = match link.local {
            SocketAddr::V4(_) => Protocol::ICMPV4,
            SocketAddr::V6(_) => Protocol::ICMPV6,
        };
        let peer = Self::open(link, Type::RAW, protocol)?;
        set_highest_priority(&peer.socket)?;
        Ok(Self {
            remote: without_port(link.remote),
            deferred_bind_address: Some(without_port(link.local)),
            ..peer
        })
    }

    fn open(link: &HaLinkPlan, kind: Type, protocol: Protocol) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(link.local), kind, Some(protocol))?;
        socket.set_nonblocking(true)?;
        // A missing device is bound before the socket connects.
        if let Some(device) = &link.device
            && let Err(error) = socket.bind_device(Some(device.as_bytes()))
            && error.raw_os_error() != Some(libc::ENODEV)
        {
            return Err(error);
        }
        Ok(Self {
            socket,
            remote: link.remote.into(),
            deferred_bind_address: None,
            connected: false,
            device: link.device.clone(),
        })
    }

    pub(crate) fn send(&mut self, packet: &[u8]) -> io::Result<()> {
        let sent = self.connect_if_needed_and_send(packet);
        if let (Err(error), Some(device)) = (&sent, &self.device)
            && error.kind() != io::ErrorKind::ConnectionRefused
        {
            // Bind again by name, because a recreated device has a new index. If the device is missing, the next send
            // retries.
            let _is_gone = self.socket.bind_device(Some(device.as_bytes()));
        }
        sent
    }

    fn connect_if_needed_and_send(&mut self, packet: &[u8]) -> io::Result<()> {
        if !self.connected {
            if let Some(device) = &self.device {
                self.socket.bind_device(Some(device.as_bytes()))?;
            }
            if let Some(local) = &self.deferred_bind_address {
                self.socket.bind(local)?;
            }
            self.socket.connect(&self.remote)?;
            self.connected = true;
        }
        self.socket.send(packet).map(drop)
    }

    /// Reads the next packet from the peer. Fails with `WouldBlock` if none is pending or the socket is not connected
    /// yet, and with `ConnectionRefused` after a port unreachable error.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.connected {
            receive_nonblocking(self.socket.as_fd(), buffer)
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    pub(crate) fn poll_fd(&self) -> Option<BorrowedFd<'_>> {
        self.connected.then(|| self.socket.as_fd())
    }
}

/// Gives the socket's packets the highest queueing priority that this process may use.
fn set_highest_priority(socket: &Socket) -> io::Result<()> {
    match socket.set_priority(SO_PRIORITY_CONTROL) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            socket.set_priority(SO_PRIORITY_INTERACTIVE)
        }
        result => result,
    }
}

/// Returns `address` with port 0, because raw IPv6 sockets reject addresses that have a port.
fn without_port(mut address: SocketAddr) -> SockAddr {
    address.set_port(0);
    SockAddr::from(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_heartbeats_have_the_control_dscp_and_use_the_first_band() {
        let link = HaLinkPlan {
            name: "ha0".into(),
            local: SocketAddr::from(([127, 0, 0, 1], 0)),
            remote: SocketAddr::from(([127, 0, 0, 1], 9)),
            device: None,
        };
        let socket = PeerSocket::open_heartbeat(&link).unwrap().socket;
        assert_eq!(socket.tos_v4().unwrap(), TOS_CONTROL);
        let priority = socket.priority().unwrap();
        assert!(matches!(priority, 6 | 7), "the priority is {priority}");
    }
}
