//! A DHCP message with its Ethernet and IP addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use types::MacAddr;
use wire::dhcp::{CLIENT_PORT, Message, MessageType, SERVER_PORT, option};
use wire::{Frame, Payload};

pub(crate) const BROADCAST: (MacAddr, Ipv4Addr) = (MacAddr::BROADCAST, Ipv4Addr::BROADCAST);

pub(crate) struct IncomingMessage {
    pub(crate) src_mac: MacAddr,
    pub(crate) src: Ipv4Addr,
    pub(crate) dst_port: u16,
    pub(crate) message: Message,
}

impl IncomingMessage {
    pub(crate) fn parse(frame: &[u8]) -> Option<Self> {
        let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
            return None;
        };
        let Payload::Udp {
            dst_port,
            payload_len,
            ..
        } = ip.payload
        else {
            return None;
        };
        let start = ip.layout.l4_offset + wire::udp::HEADER_LEN;
        let payload = frame.get(start..)?.get(..payload_len.into())?;
        let IpAddr::V4(src) = ip.src else { return None };
        let message = Message::parse(payload)?;
        let is_host =
            message.chaddr != MacAddr::ZERO && !message.chaddr.is_multicast_or_broadcast();
        (is_host && has_valid_option_lengths(&message)).then_some(Self {
            src_mac: ip.src_mac,
            src,
            dst_port,
            message,
        })
    }
}

/// Whether the options that identify the message, its addresses and its client have usable lengths. Longer values than
/// necessary are tolerated, because some clients repeat an option.
fn has_valid_option_lengths(message: &Message) -> bool {
    let lengths = [
        (option::MESSAGE_TYPE, 1..=usize::MAX),
        (option::REQUESTED_ADDRESS, 4..=usize::MAX),
        (option::SERVER_ID, 4..=usize::MAX),
        (option::CLIENT_ID, 0..=255),
    ];
    lengths.iter().all(|(code, valid)| {
        message
            .get(*code)
            .is_none_or(|it| valid.contains(&it.len()))
    })
}

#[derive(Debug)]
pub(crate) struct OutgoingMessage {
    pub(crate) src: SocketAddrV4,
    pub(crate) dst: (MacAddr, Ipv4Addr),
    pub(crate) message: Message,
}

impl OutgoingMessage {
    /// Chooses the destination MAC and IP addresses of a server's reply to a client, as RFC 2131 §4.1 requires.
    pub(crate) fn to_client(src: Ipv4Addr, message: Message) -> Self {
        let dst = if message.message_type() == Some(MessageType::NAK) {
            BROADCAST
        } else if !message.ciaddr.is_unspecified() {
            (message.chaddr, message.ciaddr)
        } else if message.broadcast || message.yiaddr.is_unspecified() {
            BROADCAST
        } else {
            (message.chaddr, message.yiaddr)
        };
        Self {
            src: SocketAddrV4::new(src, SERVER_PORT),
            dst,
            message,
        }
    }

    pub(crate) fn to_frame(&self, src_mac: MacAddr) -> Option<Vec<u8>> {
        let port = if self.message.is_reply {
            CLIENT_PORT
        } else {
            SERVER_PORT
        };
        let dst = (self.dst.0, SocketAddrV4::new(self.dst.1, port));
        let mut frame = Vec::new();
        wire::build::udp_v4(&mut frame, (src_mac, self.src), dst, &self.message.encode())?;
        Some(frame)
    }
}
