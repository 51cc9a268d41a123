//! An HTTP probe that reads only the status line (RFC 9112 §4).
//!
//! ```text
//!   SYN ──►   ◄── SYN, ACK   GET /health ──►   ◄── HTTP/1.1 200 …   RST ──►
//! ```
//!
//! The kernel has no address on these links, so the probe implements minimal TCP: one segment each way,
//! without retransmission. A lost segment counts as a failed probe.

use std::net::{IpAddr, SocketAddr};

use super::{is_ping_or_tcp_probe_reply, tcp_probe_source_port_and_isn};
use crate::build;
use crate::packet::{self, Frame, IpPacket, Payload};

/// An HTTP probe that requests one path from one server, on each connection that [`write_tcp_syn_probe`](super::write_tcp_syn_probe) opens.
#[derive(Clone, Debug)]
pub struct HttpProbe {
    local: IpAddr,
    server: SocketAddr,
    request: String,
    /// The source port of the latest SYN, and the acknowledgment number expected in its SYN-ACK.
    expected_syn_ack: Option<(u16, u32)>,
    connection: Option<Connection>,
}

/// A connection on which the HTTP request has been sent.
#[derive(Clone, Copy, Debug)]
struct Connection {
    port: u16,
    /// The sequence number of the response's first byte.
    response_seq: u32,
    /// The server's last segment, from which a valid reset can be built.
    last_segment: IpPacket,
}

impl HttpProbe {
    /// Creates an HTTP probe for `path` on `server`. `path` must be in origin form, and short enough for the request to
    /// fit one segment.
    pub fn new(local: IpAddr, server: SocketAddr, path: &str) -> Self {
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {server}\r\nUser-Agent: tandem\r\nConnection: close\r\n\r\n"
        );
        Self {
            local,
            server,
            request,
            expected_syn_ack: None,
            connection: None,
        }
    }

    /// Makes the HTTP probe accept only the SYN-ACK for the TCP probe with this `number`.
    pub fn expect_syn_ack_of_probe(&mut self, number: u64) {
        let (port, sequence) = tcp_probe_source_port_and_isn(number);
        self.expected_syn_ack = Some((port, sequence.wrapping_add(1)));
    }

    /// Processes a received frame, and returns the HTTP status if the response starts in it. The caller must send any
    /// frame left in `reply`.
    pub fn receive(&mut self, frame: &[u8], reply: &mut Vec<u8>) -> Option<u16> {
        reply.clear();
        let Frame::Ip(packet) = packet::parse(frame).ok()? else {
            return None;
        };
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
        let ends = (SocketAddr::new(packet.src, src_port), packet.dst);
        if ends != (self.server, self.local) || !is_ping_or_tcp_probe_reply(&packet) || flags.rst()
        {
            return None;
        }
        match &mut self.connection {
            None if flags.syn() && self.expected_syn_ack == Some((dst_port, ack)) => {
                self.expected_syn_ack = None;
                build::tcp_handshake_ack_with_data(reply, &packet, self.request.as_bytes())?;
                self.connection = Some(Connection {
                    port: dst_port,
                    response_seq: seq.wrapping_add(1),
                    last_segment: packet,
                });
            }
            Some(open) if open.port == dst_port => {
                open.last_segment = packet;
                if payload_len > 0 && seq == open.response_seq {
                    self.abort(reply);
                    let end = packet.layout.ip_end;
                    return parse_status(frame.get(end.checked_sub(payload_len.into())?..end)?);
                }
            }
            None | Some(_) => {
                let _is_written = build::tcp_reset(reply, &packet);
            }
        }
        None
    }

    /// Aborts the open connection, so that a late response is ignored. The caller must send any frame left in `reply`.
    pub fn abort(&mut self, reply: &mut Vec<u8>) {
        reply.clear();
        if let Some(open) = self.connection.take() {
            let _is_written = build::tcp_reset(reply, &open.last_segment);
        }
    }
}

fn parse_status(answer: &[u8]) -> Option<u16> {
    let [b'0' | b'1', b' ', digits @ .., b' ' | b'\r'] =
        answer.strip_prefix(b"HTTP/1.")?.first_chunk::<6>()?
    else {
        return None;
    };
    let status = str::from_utf8(digits).ok()?.parse().ok();
    status.filter(|status| (100..600).contains(status))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;
    use types::MacAddr;

    use super::*;
    use crate::presence::write_tcp_syn_probe;
    use crate::tcp::TcpFlags;

    const LOCAL_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));
    const SERVER_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 9));
    /// The offset of the TCP sequence number in the test frames.
    const SEQ_OFFSET: usize = 38;
    const FLAGS_OFFSET: usize = 47;

    #[test]
    fn http_status_is_read_only_from_the_start_of_the_response() {
        let (mut page, mut reply) = connected_probe();
        assert!(reply[54..].starts_with(b"GET /health HTTP/1.1\r\nHost: 192.0.2.9:80\r\n"));
        let (first, later) = (
            server_segment(0, b"HTTP/1.1 503 Busy\r\n"),
            server_segment(19, b"HTTP/1.1 200 OK\r\n"),
        );
        for early in [&server_segment(0, b""), &later] {
            assert_eq!((page.receive(early, &mut reply), reply.len()), (None, 0));
        }
        assert_eq!(page.receive(&first, &mut reply), Some(503));
        assert_eq!(reply[FLAGS_OFFSET], TcpFlags::RST.0);
        assert_eq!(page.receive(&first, &mut reply), None, "once");
    }

    #[test]
    fn aborted_http_probe_sends_a_reset_and_ignores_a_late_response() {
        let (mut page, mut reply) = connected_probe();
        page.abort(&mut reply);
        assert_eq!(reply[FLAGS_OFFSET], TcpFlags::RST.0);
        assert_eq!(
            page.receive(&server_segment(0, b"HTTP/1.1 200 OK\r\n"), &mut reply),
            None
        );
    }

    #[test]
    fn http_status_code_must_have_three_digits() {
        assert_eq!(parse_status(b"HTTP/1.0 204\r\n"), Some(204));
        for other in [
            "HTTP/1.1 2000 ",
            "HTTP/1.1 +20 ",
            "HTTP/1.1 20",
            "SSH-2.0-OpenSSH",
        ] {
            assert_eq!(parse_status(other.as_bytes()), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn corrupt_http_response_causes_a_reset_or_no_reply(at in 0_usize..71, byte: u8, length in 0_usize..142) {
            let (mut page, mut reply) = connected_probe();
            let mut frame = server_segment(0, b"HTTP/1.1 200 OK\r\n");
            frame[at] = byte;
            frame.truncate(length);
            page.receive(&frame, &mut reply);
            prop_assert!(reply.is_empty() || reply[FLAGS_OFFSET] == TcpFlags::RST.0);
        }
    }

    /// Returns an HTTP probe that has completed the handshake, and the request that it sent.
    fn connected_probe() -> (HttpProbe, Vec<u8>) {
        let (mut page, mut reply) = (
            HttpProbe::new(LOCAL_IP, (SERVER_IP, 80).into(), "/health"),
            Vec::new(),
        );
        let mut accepted = server_segment(u32::MAX, b"");
        accepted[FLAGS_OFFSET] |= TcpFlags::SYN.0;
        // Probe 65 has the same source port, but another sequence number.
        page.expect_syn_ack_of_probe(65);
        page.receive(&accepted, &mut reply);
        assert_eq!(reply[FLAGS_OFFSET], TcpFlags::RST.0);
        page.expect_syn_ack_of_probe(1);
        assert_eq!(page.receive(&accepted, &mut reply), None);
        (page, reply)
    }

    fn server_segment(seq: u32, data: &[u8]) -> Vec<u8> {
        let (mac, mut frame) = (MacAddr([2, 0, 0, 0, 0, 1]), Vec::new());
        write_tcp_syn_probe(&mut frame, (mac, LOCAL_IP), (mac, SERVER_IP), (80, 1)).unwrap();
        let Ok(Frame::Ip(request)) = packet::parse(&frame) else {
            panic!("{frame:02x?}");
        };
        build::tcp_handshake_ack_with_data(&mut frame, &request, data).unwrap();
        frame[SEQ_OFFSET..][..4].copy_from_slice(&seq.to_be_bytes());
        frame
    }
}
