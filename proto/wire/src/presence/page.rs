//! An HTTP probe that reads only the status line (RFC 9112 §4).
//!
//! ```text
//!   SYN ──►   ◄── SYN, ACK   GET /health ──►   ◄── HTTP/1.1 200 …   RST ──►
//! ```
//!
//! The kernel has no address on these links, so the probe implements minimal TCP: one segment each way,
//! without retransmission. A lost segment counts as a failed probe.

use std::net::{IpAddr, SocketAddr};

use super::{beginning, is_ours};
use crate::build;
use crate::packet::{self, Frame, IpPacket, Payload};

/// Asks one server for one page, on each connection that [`connect`](super::connect) opens.
#[derive(Clone, Debug)]
pub struct Page {
    asker: IpAddr,
    server: SocketAddr,
    request: String,
    /// The port of the latest question, and what has to be acknowledged there.
    awaited: Option<(u16, u32)>,
    open: Option<Connection>,
}

/// A connection on which the page has been asked for.
#[derive(Clone, Copy, Debug)]
struct Connection {
    port: u16,
    /// Sequence number of the answer's first byte.
    first: u32,
    /// The server's last segment, which says what a reset has to be like.
    last: IpPacket,
}

impl Page {
    /// `path` is in origin form, and short enough for the request to fit one segment.
    pub fn new(asker: IpAddr, server: SocketAddr, path: &str) -> Self {
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {server}\r\nUser-Agent: tandem\r\nConnection: close\r\n\r\n"
        );
        Self {
            asker,
            server,
            request,
            awaited: None,
            open: None,
        }
    }

    /// The connection counts that the question with this `number` asks for, and no other.
    pub fn awaits(&mut self, number: u64) {
        let (port, sequence) = beginning(number);
        self.awaited = Some((port, sequence.wrapping_add(1)));
    }

    /// Takes any frame; returns the status if the answer begins in it. What is in `reply` afterwards has to be sent.
    pub fn hear(&mut self, frame: &[u8], reply: &mut Vec<u8>) -> Option<u16> {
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
        if ends != (self.server, self.asker) || !is_ours(&packet) || flags.rst() {
            return None;
        }
        match &mut self.open {
            None if flags.syn() && self.awaited == Some((dst_port, ack)) => {
                self.awaited = None;
                build::tcp_request(reply, &packet, self.request.as_bytes())?;
                self.open = Some(Connection {
                    port: dst_port,
                    first: seq.wrapping_add(1),
                    last: packet,
                });
            }
            Some(open) if open.port == dst_port => {
                open.last = packet;
                if payload_len > 0 && seq == open.first {
                    self.give_up(reply);
                    let end = packet.layout.end;
                    return status(frame.get(end.checked_sub(payload_len.into())?..end)?);
                }
            }
            None | Some(_) => {
                let _is_written = build::tcp_reset(reply, &packet);
            }
        }
        None
    }

    /// No answer counts any more. What is in `reply` afterwards has to be sent.
    pub fn give_up(&mut self, reply: &mut Vec<u8>) {
        reply.clear();
        if let Some(open) = self.open.take() {
            let _is_written = build::tcp_reset(reply, &open.last);
        }
    }
}

fn status(answer: &[u8]) -> Option<u16> {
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
    use crate::presence::connect;
    use crate::tcp::TcpFlags;

    const ASKER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));
    const SERVER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 9));
    /// Where the sequence number and the control bits are in these frames.
    const SEQ: usize = 38;
    const FLAGS: usize = 47;

    #[test]
    fn the_first_line_of_the_answer_counts_and_nothing_that_looks_like_it() {
        let (mut page, mut reply) = asked();
        assert!(reply[54..].starts_with(b"GET /health HTTP/1.1\r\nHost: 192.0.2.9:80\r\n"));
        let (first, later) = (
            says(0, b"HTTP/1.1 503 Busy\r\n"),
            says(19, b"HTTP/1.1 200 OK\r\n"),
        );
        for early in [&says(0, b""), &later] {
            assert_eq!((page.hear(early, &mut reply), reply.len()), (None, 0));
        }
        assert_eq!(page.hear(&first, &mut reply), Some(503));
        assert_eq!(reply[FLAGS], TcpFlags::RST.0);
        assert_eq!(page.hear(&first, &mut reply), None, "once");
    }

    #[test]
    fn a_server_that_hangs_is_hung_up_on_and_its_late_answer_is_none() {
        let (mut page, mut reply) = asked();
        page.give_up(&mut reply);
        assert_eq!(reply[FLAGS], TcpFlags::RST.0);
        assert_eq!(
            page.hear(&says(0, b"HTTP/1.1 200 OK\r\n"), &mut reply),
            None
        );
    }

    #[test]
    fn a_status_has_three_digits() {
        assert_eq!(status(b"HTTP/1.0 204\r\n"), Some(204));
        for other in [
            "HTTP/1.1 2000 ",
            "HTTP/1.1 +20 ",
            "HTTP/1.1 20",
            "SSH-2.0-OpenSSH",
        ] {
            assert_eq!(status(other.as_bytes()), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn a_damaged_answer_gets_a_reset_or_nothing(at in 0_usize..71, byte: u8, length in 0_usize..142) {
            let (mut page, mut reply) = asked();
            let mut frame = says(0, b"HTTP/1.1 200 OK\r\n");
            frame[at] = byte;
            frame.truncate(length);
            page.hear(&frame, &mut reply);
            prop_assert!(reply.is_empty() || reply[FLAGS] == TcpFlags::RST.0);
        }
    }

    /// A page whose connection was accepted, and what was sent on it.
    fn asked() -> (Page, Vec<u8>) {
        let (mut page, mut reply) = (Page::new(ASKER, (SERVER, 80).into(), "/health"), Vec::new());
        let mut accepted = says(u32::MAX, b"");
        accepted[FLAGS] |= TcpFlags::SYN.0;
        // The same port, and another connection.
        page.awaits(65);
        page.hear(&accepted, &mut reply);
        assert_eq!(reply[FLAGS], TcpFlags::RST.0);
        page.awaits(1);
        assert_eq!(page.hear(&accepted, &mut reply), None);
        (page, reply)
    }

    /// A segment of the server.
    fn says(seq: u32, data: &[u8]) -> Vec<u8> {
        let (mac, mut frame) = (MacAddr([2, 0, 0, 0, 0, 1]), Vec::new());
        connect(&mut frame, (mac, ASKER), (mac, SERVER), (80, 1)).unwrap();
        let Ok(Frame::Ip(question)) = packet::parse(&frame) else {
            panic!("{frame:02x?}");
        };
        build::tcp_request(&mut frame, &question, data).unwrap();
        frame[SEQ..][..4].copy_from_slice(&seq.to_be_bytes());
        frame
    }
}
