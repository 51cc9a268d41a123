//! The two sockets of an HA link: one for heartbeats, one for pings of the other end.
//!
//! An HA link may come up long after the node: neither needs its device or addresses when it is opened.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};

use socket2::{Domain, Protocol, SockAddr, Socket, Type};

use crate::socket::{PRIORITY_CONTROL, receive};

/// DSCP CS6, as routing protocols use it.
const TOS_CONTROL: u32 = 0xc0;

/// A socket towards the other end of an HA link. It is connected as soon as there is a route, because only a connected
/// socket reports port unreachable errors and drops packets from other senders.
#[derive(Debug)]
struct PeerSocket {
    socket: Socket,
    remote: SockAddr,
    /// The local address, if the socket can be bound only once that address exists.
    unbound: Option<SockAddr>,
    connected: bool,
    /// The device that packets must use.
    device: Option<String>,
}

impl PeerSocket {
    fn open(local: SocketAddr, kind: (Type, Protocol), device: Option<&str>) -> io::Result<Socket> {
        let (socket_type, protocol) = kind;
        let socket = Socket::new(Domain::for_address(local), socket_type, Some(protocol))?;
        socket.set_nonblocking(true)?;
        socket.set_priority(PRIORITY_CONTROL)?;
        // A missing device is bound before the socket connects.
        if let Some(device) = device
            && let Err(error) = socket.bind_device(Some(device.as_bytes()))
            && error.raw_os_error() != Some(libc::ENODEV)
        {
            return Err(error);
        }
        Ok(socket)
    }

    fn send(&mut self, packet: &[u8]) -> io::Result<()> {
        let sent = self.try_to_send(packet);
        if let (Err(error), Some(device)) = (&sent, &self.device)
            && error.kind() != io::ErrorKind::ConnectionRefused
        {
            // Bind again by name, because a recreated device has a new index. If the device is missing, the next send
            // retries.
            let _is_gone = self.socket.bind_device(Some(device.as_bytes()));
        }
        sent
    }

    fn try_to_send(&mut self, packet: &[u8]) -> io::Result<()> {
        if !self.connected {
            if let Some(device) = &self.device {
                self.socket.bind_device(Some(device.as_bytes()))?;
            }
            if let Some(local) = &self.unbound {
                self.socket.bind(local)?;
            }
            self.socket.connect(&self.remote)?;
            self.connected = true;
        }
        self.socket.send(packet).map(drop)
    }

    fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.connected {
            receive(self.socket.as_fd(), buffer)
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    fn readable(&self) -> Option<BorrowedFd<'_>> {
        self.connected.then(|| self.socket.as_fd())
    }
}

/// The UDP socket of an HA link.
#[derive(Debug)]
pub(crate) struct HeartbeatPort(PeerSocket);

impl HeartbeatPort {
    /// Binds to `local`, which need not be configured yet; nothing is sent.
    pub(crate) fn open(
        local: SocketAddr,
        remote: SocketAddr,
        device: Option<&str>,
    ) -> io::Result<Self> {
        let socket = PeerSocket::open(local, (Type::DGRAM, Protocol::UDP), device)?;
        match local {
            SocketAddr::V4(_) => {
                socket.set_freebind_v4(true)?;
                socket.set_tos_v4(TOS_CONTROL)?;
            }
            SocketAddr::V6(_) => {
                socket.set_freebind_v6(true)?;
                socket.set_tclass_v6(TOS_CONTROL)?;
            }
        }
        socket.bind(&local.into())?;
        Ok(Self(PeerSocket {
            socket,
            remote: remote.into(),
            unbound: None,
            connected: false,
            device: device.map(str::to_owned),
        }))
    }

    /// Sends one heartbeat.
    pub(crate) fn send(&mut self, datagram: &[u8]) -> io::Result<()> {
        self.0.send(datagram)
    }

    /// Reads the next datagram. Fails with `WouldBlock` if there is none or the socket is not connected yet, and with
    /// `ConnectionRefused` after a port unreachable error from the peer.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.receive(buffer)
    }

    /// The descriptor to poll; `None` until the socket is connected.
    pub(crate) fn readable(&self) -> Option<BorrowedFd<'_>> {
        self.0.readable()
    }
}

/// A raw ICMP socket towards the other end of an HA link.
#[derive(Debug)]
pub(crate) struct EchoPort(PeerSocket);

impl EchoPort {
    pub(crate) fn open(
        local: SocketAddr,
        remote: SocketAddr,
        device: Option<&str>,
    ) -> io::Result<Self> {
        let protocol = match local {
            SocketAddr::V4(_) => Protocol::ICMPV4,
            SocketAddr::V6(_) => Protocol::ICMPV6,
        };
        let socket = PeerSocket::open(local, (Type::RAW, protocol), device)?;
        Ok(Self(PeerSocket {
            socket,
            remote: without_port(remote),
            unbound: Some(without_port(local)),
            connected: false,
            device: device.map(str::to_owned),
        }))
    }

    /// Sends an echo request from the link's local address to its remote end.
    pub(crate) fn send(&mut self, message: &[u8]) -> io::Result<()> {
        self.0.send(message)
    }

    /// The next ICMP packet of the peer; `WouldBlock` when there is none.
    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.receive(buffer)
    }

    /// The descriptor to poll; `None` until the socket is connected.
    pub(crate) fn readable(&self) -> Option<BorrowedFd<'_>> {
        self.0.readable()
    }
}

/// Clears the port, because raw IPv6 sockets reject addresses that have one.
fn without_port(mut address: SocketAddr) -> SockAddr {
    address.set_port(0);
    SockAddr::from(address)
}
