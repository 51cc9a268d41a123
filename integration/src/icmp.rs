//! Receives ICMP on a host. It has its own parser, because the product's is under test.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::Result;
use lab::host::Host;
use socket2::{Domain, Protocol, Socket, Type};

use crate::wait;

/// The read timeout of the ICMP socket.
const READ_TIMEOUT: Duration = Duration::from_millis(20);

/// The IP version of an ICMP socket.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Family {
    /// ICMP for IPv4 (RFC 792).
    V4,
    /// ICMP for IPv6 (RFC 4443).
    V6,
}

/// A received ICMP message.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    /// The source address.
    pub from: IpAddr,
    /// The ICMP type.
    pub kind: u8,
    /// The ICMP code.
    pub code: u8,
    /// The last four bytes of the header, which hold the MTU in "packet too big" errors.
    pub rest_of_header: u32,
    /// The data after the header. In an error, this is the quoted packet.
    pub body: Vec<u8>,
}

/// A raw socket that receives all ICMP messages for its host.
#[derive(Debug)]
pub struct IcmpSocket {
    family: Family,
    // A raw socket, wrapped in `UdpSocket` for its `recv_from`.
    socket: UdpSocket,
}

impl IcmpSocket {
    /// Opens the socket on `host`. Needs root, which every process in the sandbox is.
    pub fn open(host: &Host, family: Family) -> Result<Self> {
        let (domain, protocol) = match family {
            Family::V4 => (Domain::IPV4, Protocol::ICMPV4),
            Family::V6 => (Domain::IPV6, Protocol::ICMPV6),
        };
        let socket = host.run(|| Socket::new(domain, Type::RAW, Some(protocol)))??;
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        let socket = socket.into();
        Ok(Self { family, socket })
    }

    /// Waits for a message that satisfies `predicate`, and discards others.
    pub fn wait_for(&self, what: &str, predicate: impl Fn(&Message) -> bool) -> Result<Message> {
        wait::until(what, || {
            Ok(self.receive().filter(|message| predicate(message)))
        })
    }

    /// The next message, if one arrives within the read timeout.
    pub fn receive(&self) -> Option<Message> {
        let mut buffer = vec![0; 65_536];
        let (length, from) = self.socket.recv_from(&mut buffer).ok()?;
        buffer.truncate(length);
        // The kernel includes the IP header for IPv4, but not for IPv6.
        let message = match self.family {
            Family::V4 => ipv4_payload(&buffer)?,
            Family::V6 => &buffer,
        };
        let ([kind, code, _, _, word @ ..], body) = message.split_first_chunk::<8>()?;
        Some(Message {
            from: from.ip(),
            kind: *kind,
            code: *code,
            rest_of_header: u32::from_be_bytes(*word),
            body: body.to_vec(),
        })
    }
}

impl Message {
    /// The source and destination socket addresses of the UDP or TCP packet quoted in an ICMP error.
    pub fn quoted_endpoints(&self) -> Option<(SocketAddr, SocketAddr)> {
        let packet = self.body.as_slice();
        let (source, destination, transport): (IpAddr, IpAddr, _) = match packet.first()? >> 4 {
            4 => {
                let source: [u8; 4] = *packet.get(12..)?.first_chunk()?;
                let destination: [u8; 4] = *packet.get(16..)?.first_chunk()?;
                (source.into(), destination.into(), ipv4_payload(packet)?)
            }
            6 => {
                let source: [u8; 16] = *packet.get(8..)?.first_chunk()?;
                let destination: [u8; 16] = *packet.get(24..)?.first_chunk()?;
                (source.into(), destination.into(), packet.get(40..)?)
            }
            _ => return None,
        };
        let port = |at: usize| Some(u16::from_be_bytes(*transport.get(at..)?.first_chunk()?));
        Some(((source, port(0)?).into(), (destination, port(2)?).into()))
    }
}

/// The payload of an IPv4 packet.
fn ipv4_payload(packet: &[u8]) -> Option<&[u8]> {
    let words = usize::from(packet.first()? & 0x0f);
    packet.get(4 * words..)
}
