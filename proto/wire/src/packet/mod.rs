//! The parsed form of a frame: a small `Copy` value built in one pass.
//!
//! Parsing verifies lengths, the IPv4 header checksum and header order, so the offsets of an [`IpPacket`] are
//! valid. Address checks and forwarding decisions belong to the pipeline.

mod parse;
mod quoted;

use std::net::IpAddr;

use types::{Endpoint, FlowKey, MacAddr, Protocol};

use crate::bytes::be16;
use crate::checksum::pseudo_header_sum_if_required;
pub use crate::ipv6::Fragment;
use crate::tcp::TcpFlags;
use crate::{arp, icmp, ndp, udp};
pub use parse::parse;

/// A parsed Ethernet frame: ARP or IP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Frame {
    /// ARP for IPv4.
    Arp(arp::Packet),
    /// IPv4 or IPv6.
    Ip(IpPacket),
}

/// The offsets of a packet's headers in its frame.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct HeaderOffsets {
    /// The offset of the IP header in the frame.
    pub l3: usize,
    /// The offset of the transport header, after any IP options and extension headers.
    pub l4_offset: usize,
    /// The offset of the end of the IP packet; only Ethernet padding may follow.
    pub ip_end: usize,
}

/// A parsed and validated IP packet, with the fields that forwarding needs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IpPacket {
    /// The source MAC address.
    pub src_mac: MacAddr,
    /// The destination MAC address.
    pub dst_mac: MacAddr,
    /// Source address.
    pub src: IpAddr,
    /// The destination address, always of the same family as the source.
    pub dst: IpAddr,
    /// Type of service or traffic class.
    pub tos: u8,
    /// TTL or hop limit, as it arrived.
    pub ttl: u8,
    /// The protocol of the payload; in IPv6, the one after the extension headers.
    pub protocol: Protocol,
    /// The fragment ID and offset, if the packet is a fragment. `None` for an atomic IPv6 fragment, which is a whole
    /// datagram (RFC 6946).
    pub fragment: Option<Fragment>,
    /// Whether routers must not fragment the packet: the DF bit in IPv4, and always true in IPv6.
    pub dont_fragment: bool,
    /// The offsets of the packet's headers in the frame.
    pub layout: HeaderOffsets,
    /// The parsed transport header.
    pub payload: Payload,
}

/// The parsed transport header of an IP packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Payload {
    /// A TCP segment, or its first fragment with the whole header. The session checks the flag combination
    /// ([`types::DropReason::InvalidTcp`]).
    Tcp {
        /// Source port.
        src_port: u16,
        /// Destination port.
        dst_port: u16,
        /// The TCP flags.
        flags: TcpFlags,
        /// Sequence number.
        seq: u32,
        /// Acknowledgment number.
        ack: u32,
        /// The length of the TCP data in bytes; in a first fragment, only the bytes that it carries.
        payload_len: u16,
    },
    /// A UDP datagram, or the first fragment of one.
    Udp {
        /// Source port.
        src_port: u16,
        /// Destination port.
        dst_port: u16,
        /// The length of the UDP data in bytes, according to the UDP length field.
        payload_len: u16,
    },
    /// ICMP or ICMPv6 echo.
    Echo {
        /// Whether the message is an echo request rather than a reply.
        request: bool,
        /// The ICMP echo identifier.
        id: u16,
    },
    /// An ICMP or ICMPv6 error about a packet that has a flow key; its checksum has been verified
    /// (RFC 5508 REQ-3).
    IcmpError(IcmpError),
    /// A Neighbor Discovery message whose checksum and validity have been verified.
    Ndp(ndp::Message),
    /// Any other ICMP or ICMPv6 message, including errors about packets without a flow key, and fragmented messages
    /// other than echo.
    OtherIcmp,
    /// A VRRP message, which [`crate::vrrp`] parses.
    Vrrp,
    /// A non-first fragment; only its [`Fragment::id`] links it to a flow.
    LaterFragment,
    /// An IP protocol whose header is not parsed.
    Other,
}

/// A parsed ICMP error and the packet that it quotes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IcmpError {
    /// The type of the error.
    pub kind: icmp::ReceivedErrorKind,
    /// The quoted packet that caused the error.
    pub quoted: QuotedPacket,
}

/// The beginning of a packet that an ICMP error quotes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct QuotedPacket {
    /// The quoted packet's flow key, whose direction is opposite to the error's.
    pub key: FlowKey,
    /// The offsets of the quoted headers in the error's frame; `end` is the end of the quotation.
    pub layout: HeaderOffsets,
    /// For an ICMP echo, whether it is a request; `None` for other protocols.
    pub is_echo_request: Option<bool>,
}

impl IpPacket {
    /// The five-tuple for session lookup; `None` for packets without one, such as ICMP errors and non-first fragments.
    #[inline]
    pub fn flow_key(&self) -> Option<FlowKey> {
        let (src_port, dst_port) = match self.payload {
            Payload::Tcp {
                src_port, dst_port, ..
            }
            | Payload::Udp {
                src_port, dst_port, ..
            } => (src_port, dst_port),
            Payload::Echo { request, id } => flow_key_ports_for_echo(request, id),
            Payload::Other if self.protocol.is_portless() => (0, 0),
            Payload::IcmpError(_)
            | Payload::Ndp(_)
            | Payload::OtherIcmp
            | Payload::Vrrp
            | Payload::LaterFragment
            | Payload::Other => return None,
        };
        Some(FlowKey {
            src: Endpoint::new(self.src, src_port),
            dst: Endpoint::new(self.dst, dst_port),
            protocol: self.protocol,
        })
    }

    /// Length of the IP packet, which is what an MTU limits.
    #[inline]
    pub const fn ip_len(&self) -> usize {
        self.layout.ip_end.saturating_sub(self.layout.l3)
    }

    /// The transport header and data of this packet in `frame`, from which it was parsed.
    #[inline]
    pub fn l4<'a>(&self, frame: &'a [u8]) -> &'a [u8] {
        frame
            .get(self.layout.l4_offset..self.layout.ip_end)
            .unwrap_or(&[])
    }

    /// Splits the transport message in `frame` into the TCP or UDP header and its data. For other protocols, the header
    /// is empty.
    #[inline]
    pub fn split_l4<'a>(&self, frame: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        let message = self.l4(frame);
        let len = message.len();
        let (header_len, end) = match self.payload {
            Payload::Tcp { payload_len, .. } => (len.saturating_sub(payload_len.into()), len),
            Payload::Udp { payload_len, .. } => {
                let end = udp::HEADER_LEN + usize::from(payload_len);
                (udp::HEADER_LEN, end.min(len))
            }
            Payload::Echo { .. }
            | Payload::IcmpError(_)
            | Payload::Ndp(_)
            | Payload::OtherIcmp
            | Payload::Vrrp
            | Payload::LaterFragment
            | Payload::Other => (0, len),
        };
        let part = |range| message.get(range).unwrap_or_default();
        (part(0..header_len), part(header_len..end))
    }

    /// Whether the transport checksum of an unfragmented packet is valid, or absent in IPv4 UDP.
    pub fn has_valid_checksum(&self, frame: &[u8]) -> bool {
        let (header, data) = self.split_l4(frame);
        if self.protocol == Protocol::UDP && be16(header, udp::CHECKSUM_OFFSET) == Some(0) {
            return self.src.is_ipv4();
        }
        let start = pseudo_header_sum_if_required(
            self.src,
            self.dst,
            self.protocol,
            header.len() + data.len(),
        );
        start.is_some_and(|sum| sum.add_bytes(header).add_bytes(data).is_intact())
    }

    /// Whether this is a fragment but not the first one.
    #[inline]
    pub fn is_later_fragment(&self) -> bool {
        self.fragment.is_some_and(|fragment| fragment.offset > 0)
    }
}

/// The source and destination ports of an ICMP echo in a [`FlowKey`]: its identifier on the requester's side, and zero
/// on the other.
const fn flow_key_ports_for_echo(request: bool, id: u16) -> (u16, u16) {
    if request { (id, 0) } else { (0, id) }
}
