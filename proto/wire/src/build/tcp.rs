//! Builds locally originated TCP segments: resets, SYNs and probe requests.

use std::net::IpAddr;

use types::{MacAddr, Protocol};

use super::OuterHeaders;
use crate::packet::{IpPacket, Payload};
use crate::tcp::{self, TcpFlags};

/// The advertised receive window: the default MSS, enough for the start of a response (RFC 9293 §3.7.1).
const RECEIVE_WINDOW: u16 = 536;

/// Writes the TCP reset for a segment of an unknown connection (RFC 9293 §3.10.7.1), addressed to the neighbour that
/// the frame came from. Returns `false` for a reset, a fragment, multicast, broadcast and anything but TCP, which get
/// none.
#[must_use]
pub fn tcp_reset(out: &mut Vec<u8>, packet: &IpPacket) -> bool {
    out.clear();
    write_reset(out, packet).is_some()
}

fn write_reset(out: &mut Vec<u8>, packet: &IpPacket) -> Option<()> {
    let Payload::Tcp {
        src_port,
        dst_port,
        flags,
        seq,
        ack,
        payload_len,
    } = packet.payload
    else {
        return None;
    };
    let to_group = packet.dst_mac.is_multicast_or_broadcast() || packet.dst.is_multicast();
    if flags.rst() || to_group || packet.fragment.is_some() {
        return None;
    }
    let (seq, ack, flags) = if flags.ack() {
        (ack, 0, TcpFlags::RST)
    } else {
        // SYN and FIN each occupy a sequence number.
        let length = u32::from(payload_len) + u32::from(flags.syn()) + u32::from(flags.fin());
        let flags = TcpFlags::RST.with(TcpFlags::ACK);
        (0, seq.wrapping_add(length), flags)
    };
    let headers = reply_headers(packet);
    write_segment(&headers, (dst_port, src_port), (seq, ack, flags), &[], out)
}

/// Writes the ACK that completes the handshake after the SYN-ACK `accepted`, with `data` as its payload.
pub(crate) fn tcp_handshake_ack_with_data(
    out: &mut Vec<u8>,
    accepted: &IpPacket,
    data: &[u8],
) -> Option<()> {
    let Payload::Tcp {
        src_port,
        dst_port,
        seq,
        ack,
        ..
    } = accepted.payload
    else {
        return None;
    };
    let numbers = (ack, seq.wrapping_add(1), TcpFlags::ACK.with(TcpFlags::PSH));
    let headers = reply_headers(accepted);
    write_segment(&headers, (dst_port, src_port), numbers, data, out)
}

const fn reply_headers(packet: &IpPacket) -> OuterHeaders {
    let (from, to) = ((packet.dst_mac, packet.dst), (packet.src_mac, packet.src));
    OuterHeaders::new(from, to, Protocol::TCP)
}

/// Writes a TCP SYN to `to`, whose MAC address is that of the next hop. `None` if the addresses are of different
/// families.
pub fn tcp_syn(
    out: &mut Vec<u8>,
    from: (MacAddr, IpAddr),
    to: (MacAddr, IpAddr),
    ports: (u16, u16),
    seq: u32,
) -> Option<()> {
    let headers = OuterHeaders::new(from, to, Protocol::TCP);
    write_segment(&headers, ports, (seq, 0, TcpFlags::SYN), &[], out)
}

fn write_segment(
    headers: &OuterHeaders,
    (src_port, dst_port): (u16, u16),
    (seq, ack, flags): (u32, u32, TcpFlags),
    data: &[u8],
    out: &mut Vec<u8>,
) -> Option<()> {
    headers.write(u16::try_from(tcp::HEADER_LEN + data.len()).ok()?, out)?;
    out.extend_from_slice(&src_port.to_be_bytes());
    out.extend_from_slice(&dst_port.to_be_bytes());
    out.extend_from_slice(&seq.to_be_bytes());
    out.extend_from_slice(&ack.to_be_bytes());
    // Five words of header; the window, no checksum yet and no urgent pointer.
    let [high, low] = if flags.rst() { 0 } else { RECEIVE_WINDOW }.to_be_bytes();
    out.extend_from_slice(&[0x50, flags.0, high, low, 0, 0, 0, 0]);
    out.extend_from_slice(data);
    headers.write_checksum(tcp::CHECKSUM_OFFSET, out)
}
