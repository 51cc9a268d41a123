//! Receives the replies to the DHCP server's ARP probes. The punt path carries only IP packets.

use std::io;
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{LinkAddr, recvfrom};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use wire::arp::{HostAddresses, PACKET_LEN, Packet};
use wire::ethernet::EtherType;

/// The maximum number of ARP replies read at once, which is more than the socket's default buffer holds.
const MAX_REPLIES_PER_READ: usize = 1_024;

const ARP_REPLY_FILTER: [SockFilter; 4] = [
    SockFilter::new(0x28, 0, 0, 6),        // ldh [6]
    SockFilter::new(0x15, 0, 1, 2),        // jeq #2
    SockFilter::new(0x06, 0, 0, u32::MAX), // ret #-1
    SockFilter::new(0x06, 0, 0, 0),        // ret #0
];

/// A packet socket for the ARP replies on all devices and VLANs.
pub(super) struct ArpSocket(Socket);

impl ArpSocket {
    pub(super) fn open() -> io::Result<Self> {
        let protocol = Protocol::from(i32::from(EtherType::ARP.0.to_be()));
        let socket = Socket::new(Domain::PACKET, Type::DGRAM.nonblocking(), Some(protocol))?;
        socket.attach_filter(&ARP_REPLY_FILTER)?;
        Ok(Self(socket))
    }

    /// Reads the queued ARP replies, and returns the device index and sender of each.
    pub(super) fn read_replies(&self) -> impl Iterator<Item = (u32, HostAddresses)> {
        let receive = || {
            let mut bytes = [0; PACKET_LEN];
            let (length, from) = recvfrom::<LinkAddr>(self.0.as_raw_fd(), &mut bytes).ok()?;
            let ifindex = from.and_then(|it| u32::try_from(it.ifindex()).ok());
            let packet = bytes.get(..length).and_then(Packet::parse);
            Some(ifindex.zip(packet.map(|it| it.sender)))
        };
        let replies = std::iter::from_fn(receive);
        replies.take(MAX_REPLIES_PER_READ).flatten()
    }
}
