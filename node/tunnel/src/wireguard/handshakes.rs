//! Notices handshake messages as they arrive. WireGuard itself reports no events, and nothing about invalid messages.

use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::net::UdpSocket;

/// The most messages that are read for one sample. The socket drops those that exceed its buffer.
const MAX_MESSAGES: usize = 512;
/// The longest IPv4 header and a UDP header.
const CAPTURED_BYTES: u32 = 68;

/// Raw UDP sockets that receive the headers of initiations and responses.
pub(super) struct HandshakeListener {
    sockets: Vec<UdpSocket>,
}

impl HandshakeListener {
    /// Listens in the calling thread's namespace, which may lack IPv6.
    pub(super) fn open() -> io::Result<Self> {
        let mut sockets = vec![open_socket(Domain::IPV4)?];
        sockets.extend(open_socket(Domain::IPV6).ok());
        Ok(Self { sockets })
    }

    /// Waits until a message has arrived. Cancel safe.
    pub(super) async fn wait_for_message(&self) {
        let readable = self.sockets.iter().map(|it| Box::pin(it.readable()));
        let _first = futures::future::select_all(readable).await;
    }

    /// The senders of the messages since the last call.
    pub(super) fn take_sources(&self) -> Vec<SocketAddr> {
        let receive = |socket: &UdpSocket| {
            let mut headers = [0; CAPTURED_BYTES as usize];
            let (_, from) = socket.try_recv_from(&mut headers).ok()?;
            let udp_offset = if from.is_ipv4() {
                (headers[0] & 0xf) * 4
            } else {
                0
            };
            let port = headers.get(usize::from(udp_offset)..)?.first_chunk()?;
            Some(SocketAddr::new(from.ip(), u16::from_be_bytes(*port)))
        };
        let drain = |socket| std::iter::from_fn(move || receive(socket)).take(MAX_MESSAGES);
        self.sockets.iter().flat_map(drain).collect()
    }
}

fn open_socket(domain: Domain) -> io::Result<UdpSocket> {
    const LDX_IPV4_HEADER_LENGTH: u16 = 0xb1;
    const LDX_CONSTANT: u16 = 0x01;
    const LD_WORD_AFTER_X: u16 = 0x40;
    const JEQ: u16 = 0x15;
    const RET: u16 = 0x06;
    const INITIATION: u32 = 0x0100_0000;
    const RESPONSE: u32 = 0x0200_0000;
    // A raw IPv6 socket does not receive the IP header.
    let find_udp_header = if domain == Domain::IPV4 {
        LDX_IPV4_HEADER_LENGTH
    } else {
        LDX_CONSTANT
    };
    let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(Protocol::UDP))?;
    socket.attach_filter(&[
        SockFilter::new(find_udp_header, 0, 0, 0),
        SockFilter::new(LD_WORD_AFTER_X, 0, 0, 8),
        SockFilter::new(JEQ, 1, 0, INITIATION),
        SockFilter::new(JEQ, 0, 1, RESPONSE),
        SockFilter::new(RET, 0, 0, CAPTURED_BYTES),
        SockFilter::new(RET, 0, 0, 0),
    ])?;
    UdpSocket::from_std(socket.into())
}
