//! Tests of receiving through `AF_XDP`.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::Command;
use std::time::Duration;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, recv, sendto, socket,
};
use types::MacAddr;
use wire::icmp::EchoCodec;
use wire::svr::METADATA_MAGIC_COOKIE;
use xdp::Receiver;

use crate::rig::{FastPathBench, LOOPBACK_IFINDEX, NEIGHBOR_MAC, VIRTUAL_MAC};

/// Attaches the program to the loopback device, and opens an `AF_XDP` socket on it.
fn open_xsk_on_loopback() -> (FastPathBench, Receiver) {
    let mut bench = FastPathBench::new();
    let up = Command::new("ip")
        .args(["link", "set", "lo", "up"])
        .status();
    assert!(up.expect("iproute2 is there").success());
    let receiver = bench.program.open_af_xdp_socket(LOOPBACK_IFINDEX, 0, 2_048);
    (bench, receiver.unwrap().unwrap())
}

#[test]
fn replies_to_the_nodes_own_pings_bypass_af_xdp() {
    let (mut bench, mut receiver) = open_xsk_on_loopback();
    bench
        .program
        .redirect_to_xsk(bench.device, [MacAddr::ZERO; 3])
        .unwrap();
    let sender = LoopbackSender::for_protocol(SockProtocol::Icmp);
    for (id, is_own) in [(77, false), (wire::presence::PING_IDENTIFIER, true)] {
        sender.send(&icmp_echo_reply(id));
        let mut count = 0;
        receiver.receive(|_| {
            count += 1;
            true
        });
        assert_eq!((sender.received_reply(), count == 0), (is_own, is_own));
    }
}

#[test]
fn svr_hello_bypasses_a_full_af_xdp_queue() {
    let (mut bench, mut receiver) = open_xsk_on_loopback();
    bench
        .program
        .redirect_to_xsk(bench.device, [MacAddr::ZERO; 3])
        .unwrap();
    let behind = UdpSocket::bind((Ipv4Addr::LOCALHOST, wire::svr::PORT)).unwrap();
    behind
        .set_read_timeout(Some(Duration::from_secs(5)))
        .unwrap();
    let sender = LoopbackSender::for_protocol(SockProtocol::Udp);
    let datagram = |front: usize| {
        let length = u16::try_from(8 + front + METADATA_MAGIC_COOKIE.len()).unwrap();
        let header = [wire::svr::PORT, wire::svr::PORT, length, 0].map(u16::to_be_bytes);
        [
            header.as_flattened(),
            &vec![0; front],
            &METADATA_MAGIC_COOKIE,
        ]
        .concat()
    };
    (0..3_000).for_each(|_| sender.send(&datagram(0)));
    sender.send(&datagram(wire::bfd::PACKET_LEN));
    assert_eq!(
        behind.recv(&mut [0; 64]).unwrap(),
        wire::bfd::PACKET_LEN + METADATA_MAGIC_COOKIE.len()
    );
    assert_eq!(receiver.take_kernel_drop_count(), 3_000 - 2_048);
}

/// Each frame that the program does not forward reaches the socket once, with its queueing time. Frames beyond the
/// queue's capacity are counted as dropped, and the queue is usable again afterwards.
#[test]
fn af_xdp_socket_receives_the_frames_that_xdp_does_not_forward() {
    let (mut bench, mut receiver) = open_xsk_on_loopback();
    let program = &mut bench.program;
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let echo = EchoCodec::new(loopback, 77);
    let sender = LoopbackSender::for_protocol(SockProtocol::Icmp);

    // Loopback frames have an all-zero destination MAC address.
    program
        .redirect_to_xsk(bench.device, [VIRTUAL_MAC; 3])
        .unwrap();
    sender.send(&echo.request(0));
    assert!(sender.received_reply(), "other MACs go to the kernel");
    let with_zero = [VIRTUAL_MAC, NEIGHBOR_MAC, MacAddr::ZERO];
    program.redirect_to_xsk(bench.device, with_zero).unwrap();
    sender.send(&echo.request(1));
    sender.send(&echo.request(2));
    let mut seen = Vec::new();
    let waited = receiver.receive(|frame| {
        seen.push(frame.to_vec());
        seen.len() < 2
    });
    assert!(waited.unwrap() < Duration::from_secs(1));
    assert_eq!(seen.len(), 2);
    let mut last = Vec::new();
    receiver.receive(|frame| {
        last.push(frame.to_vec());
        true
    });
    assert_eq!(last, seen[1..], "a frame that was not taken stays queued");
    assert!(last[0].ends_with(&echo.request(2)));

    for round in 0..3 {
        (0..5_000_u16).for_each(|number| sender.send(&echo.request(number)));
        let mut count = 0_u64;
        receiver.receive(|_| {
            count += 1;
            true
        });
        assert_eq!(count, 2_048, "in round {round}");
        let dropped = receiver.take_kernel_drop_count();
        assert_eq!(dropped, 5_000 - count, "in round {round}");
    }
    let on_missing_queue = program.open_af_xdp_socket(LOOPBACK_IFINDEX, 64, 64);
    assert!(on_missing_queue.unwrap().is_none());

    // Zeros at the end change no checksum. The two headers have 34 bytes.
    let long = |frame: usize| [echo.request(4).as_slice(), &vec![0; frame - 34 - 8]].concat();
    let mut lengths = Vec::new();
    for frame in [1_784, 1_785] {
        sender.send(&long(frame));
        receiver.receive(|frame| {
            lengths.push(frame.len());
            true
        });
        assert_eq!(sender.received_reply(), frame > 1_784, "{frame} bytes");
    }
    assert_eq!(lengths, [1_784]);
    assert_eq!(receiver.take_kernel_drop_count(), 0);

    drop(receiver);
    // A child process that another test has forked also holds the socket, until its `exec` closes it.
    let is_answered = (0..1_000_000).any(|_| {
        sender.send(&echo.request(3));
        sender.received_reply()
    });
    assert!(is_answered, "without a socket the kernel has them");
}

/// Builds an ICMP echo reply with the identifier `id`.
fn icmp_echo_reply(id: u16) -> Vec<u8> {
    let message = |checksum: u16| {
        let fields = [0, checksum, id, 1];
        fields.into_iter().flat_map(u16::to_be_bytes).collect()
    };
    let blank: Vec<u8> = message(0);
    message(wire::checksum::Sum::new().add_bytes(&blank).checksum())
}

/// A raw socket that sends messages of one IP protocol over the loopback device.
struct LoopbackSender(OwnedFd);

impl LoopbackSender {
    fn for_protocol(protocol: SockProtocol) -> Self {
        let flags = SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Inet, SockType::Raw, flags, protocol);
        Self(socket.expect("root may have raw sockets"))
    }

    fn send(&self, message: &[u8]) {
        let to = SockaddrIn::new(127, 0, 0, 1, 0);
        sendto(self.0.as_raw_fd(), message, &to, MsgFlags::empty()).unwrap();
    }

    /// Whether the kernel has sent an ICMP echo reply to this raw socket.
    fn received_reply(&self) -> bool {
        let mut buffer = [0; 2_048];
        let arrived = std::iter::from_fn(|| {
            let length = recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty());
            length.ok().map(|_| buffer[20])
        });
        arrived.into_iter().any(|kind| kind == 0)
    }
}
