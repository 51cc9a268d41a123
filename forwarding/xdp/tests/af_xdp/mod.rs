//! Tests of receiving through `AF_XDP`.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::Command;
use std::time::Duration;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, recv, sendto, socket,
};
use types::MacAddr;
use wire::icmp::Echo;
use wire::svr::COOKIE;
use xdp::Receiver;

use crate::rig::{Bench, DEVICE, NEIGHBOR, OURS};

/// The program at the loopback device, with a session processor's socket.
fn on_loopback() -> (Bench, Receiver) {
    let mut bench = Bench::new();
    let up = Command::new("ip")
        .args(["link", "set", "lo", "up"])
        .status();
    assert!(up.expect("iproute2 is there").success());
    let receiver = bench.program.receiver(DEVICE, 0, 2_048);
    (bench, receiver.unwrap().unwrap())
}

#[test]
fn answers_to_the_node_s_own_pings_are_for_its_socket_at_the_kernel() {
    let (mut bench, mut receiver) = on_loopback();
    bench
        .program
        .take_for(bench.device, [MacAddr::ZERO; 3])
        .unwrap();
    let sender = Sender::of(SockProtocol::Icmp);
    for (id, is_own) in [(77, false), (wire::presence::PING, true)] {
        sender.send(&reply(id));
        let mut count = 0;
        receiver.receive(|_| {
            count += 1;
            true
        });
        assert_eq!((sender.hears_reply(), count == 0), (is_own, is_own));
    }
}

#[test]
fn a_peer_s_hello_gets_past_a_queue_that_is_full() {
    let (mut bench, mut receiver) = on_loopback();
    bench
        .program
        .take_for(bench.device, [MacAddr::ZERO; 3])
        .unwrap();
    let behind = UdpSocket::bind((Ipv4Addr::LOCALHOST, wire::svr::PORT)).unwrap();
    behind
        .set_read_timeout(Some(Duration::from_secs(5)))
        .unwrap();
    let sender = Sender::of(SockProtocol::Udp);
    let datagram = |front: usize| {
        let length = u16::try_from(8 + front + COOKIE.len()).unwrap();
        let header = [wire::svr::PORT, wire::svr::PORT, length, 0].map(u16::to_be_bytes);
        [header.as_flattened(), &vec![0; front], &COOKIE].concat()
    };
    (0..3_000).for_each(|_| sender.send(&datagram(0)));
    sender.send(&datagram(wire::bfd::LEN));
    assert_eq!(
        behind.recv(&mut [0; 64]).unwrap(),
        wire::bfd::LEN + COOKIE.len()
    );
    assert_eq!(receiver.missed(), 3_000 - 2_048);
}

/// What the program does not forward comes to the session processor's socket, each frame once, with the time that it has
/// waited; what finds no room is counted, and its place is free again afterwards.
#[test]
fn a_session_processor_takes_at_the_driver_what_is_not_forwarded() {
    let (mut bench, mut receiver) = on_loopback();
    let program = &mut bench.program;
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let echo = Echo::new(loopback, 77);
    let sender = Sender::of(SockProtocol::Icmp);

    // Frames on this device are for nobody in particular.
    program.take_for(bench.device, [OURS; 3]).unwrap();
    sender.send(&echo.request(0));
    assert!(sender.hears_reply(), "what is for others is theirs");
    program
        .take_for(bench.device, [OURS, NEIGHBOR, MacAddr::ZERO])
        .unwrap();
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
    assert_eq!(last, seen[1..], "what was not taken waits on");
    assert!(last[0].ends_with(&echo.request(2)));

    for round in 0..3 {
        (0..5_000_u16).for_each(|number| sender.send(&echo.request(number)));
        let mut count = 0_u64;
        receiver.receive(|_| {
            count += 1;
            true
        });
        assert_eq!(count, 2_048, "in round {round}");
        assert_eq!(receiver.missed(), 5_000 - count, "in round {round}");
    }
    assert!(program.receiver(DEVICE, 64, 64).unwrap().is_none());

    // Zeros at the end change no checksum. The two headers have 34 bytes.
    let long = |frame: usize| [echo.request(4).as_slice(), &vec![0; frame - 34 - 8]].concat();
    let mut lengths = Vec::new();
    for frame in [1_784, 1_785] {
        sender.send(&long(frame));
        receiver.receive(|frame| {
            lengths.push(frame.len());
            true
        });
        assert_eq!(sender.hears_reply(), frame > 1_784, "{frame} bytes");
    }
    assert_eq!(
        (lengths.as_slice(), receiver.missed()),
        ([1_784].as_slice(), 0)
    );

    drop(receiver);
    // A program that another test is starting has the socket too, until its `exec` closes it.
    let is_answered = (0..1_000_000).any(|_| {
        sender.send(&echo.request(3));
        sender.hears_reply()
    });
    assert!(is_answered, "without a socket the kernel has them");
}

/// An answer to somebody's echo request.
fn reply(id: u16) -> Vec<u8> {
    let message = |checksum: u16| {
        let fields = [0, checksum, id, 1];
        fields.into_iter().flat_map(u16::to_be_bytes).collect()
    };
    let blank: Vec<u8> = message(0);
    message(wire::checksum::Sum::new().bytes(&blank).checksum())
}

/// Sends messages of one protocol over the loopback device.
struct Sender(OwnedFd);

impl Sender {
    fn of(protocol: SockProtocol) -> Self {
        let flags = SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Inet, SockType::Raw, flags, protocol);
        Self(socket.expect("root may have raw sockets"))
    }

    fn send(&self, message: &[u8]) {
        let to = SockaddrIn::new(127, 0, 0, 1, 0);
        sendto(self.0.as_raw_fd(), message, &to, MsgFlags::empty()).unwrap();
    }

    /// Whether the kernel has answered: a reply behind an IPv4 header.
    fn hears_reply(&self) -> bool {
        let mut buffer = [0; 2_048];
        let arrived = std::iter::from_fn(|| {
            let length = recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty());
            length.ok().map(|_| buffer[20])
        });
        arrived.into_iter().any(|kind| kind == 0)
    }
}
