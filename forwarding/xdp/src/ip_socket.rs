//! A packet socket that exchanges IP packets with one device, whatever its link layer.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockType, bind, recvfrom, sendto, socket,
};
use types::MacAddr;

use crate::syscall::{disable_checksum_offload, disable_gro, link_address};

const ETH_P_ALL: u16 = 3;
const ETH_P_IP: u16 = 0x0800;
const ETH_P_IPV6: u16 = 0x86dd;

/// A non-blocking socket for the IP packets of one device.
#[derive(Debug)]
pub struct IpPacketSocket {
    socket: OwnedFd,
    device: String,
    ifindex: u32,
}

impl IpPacketSocket {
    /// Opens a socket for `device` in the calling thread's namespace. It receives nothing yet.
    pub fn open(device: &str) -> io::Result<Self> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        Ok(Self {
            socket: socket(AddressFamily::Packet, SockType::Datagram, flags, None)?,
            device: device.to_owned(),
            ifindex: if_nametoindex(device)?,
        })
    }

    /// Makes the device merge no received packets, and transmit only single packets with complete checksums.
    pub fn disable_offloads(&self) -> io::Result<()> {
        let _may_be_fixed_off = disable_checksum_offload(self.as_fd(), &self.device);
        disable_gro(self.as_fd(), &self.device)
    }

    /// Starts to receive.
    pub fn listen(&self) -> io::Result<()> {
        Ok(bind(self.socket.as_raw_fd(), &self.address(ETH_P_ALL)?)?)
    }

    /// Reads one frame. Returns `None` unless it is an IP packet that the device has received.
    pub fn receive<'b>(&self, buffer: &'b mut [u8]) -> io::Result<Option<&'b [u8]>> {
        let (length, from) = recvfrom::<LinkAddr>(self.socket.as_raw_fd(), buffer)?;
        let is_wanted = from.is_some_and(|it| {
            it.pkttype() != libc::PACKET_OUTGOING
                && matches!(u16::from_be(it.protocol()), ETH_P_IP | ETH_P_IPV6)
        });
        Ok(buffer.get(..length).filter(|_| is_wanted))
    }

    /// Transmits `packet`. On Ethernet, its destination is [`MacAddr::PUNT_INTERFACE`].
    pub fn send(&self, packet: &[u8]) -> io::Result<()> {
        let is_ipv6 = packet.first().is_some_and(|it| it >> 4 == 6);
        let to = self.address(if is_ipv6 { ETH_P_IPV6 } else { ETH_P_IP })?;
        sendto(self.socket.as_raw_fd(), packet, &to, MsgFlags::empty())?;
        Ok(())
    }

    fn address(&self, ether_type: u16) -> io::Result<LinkAddr> {
        link_address(self.ifindex, ether_type, MacAddr::PUNT_INTERFACE.0)
            .ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }
}

impl AsFd for IpPacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
