//! Trains of packets that GRO merges at the router's LAN port. Each must leave the router as it was sent.

use std::io::Read as _;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::seeded_bytes;
use integration::wait;
use lab::host::Host;
use lab::topology::{PairNetwork, Side};
use socket2::{Domain, Socket, Type};
use types::Protocol;
use wire::checksum::{Sum, transport_checksum};

use super::flow::{HOSTS_PER_SIDE, host_address};
use crate::gateway::run_on_host;

const PACKETS_PER_GRO_BURST: u16 = 20;
const SEGMENT_SIZE: u16 = 1_200;

/// A tunnel's IP protocol and header, and whether it carries IPv6. Protocol 17 stands for plain UDP.
type Encapsulation = (u8, &'static [u8], bool);

const ENCAPSULATIONS: [Encapsulation; 6] = [
    (4, &[], false),
    (41, &[], true),
    (47, &[0, 0, 8, 0], false),
    (47, &[0x20, 0, 0x86, 0xdd, 0, 0, 0, 7], true),
    (47, &[0x80, 0, 8, 0, 0, 0, 0, 0], false),
    (17, &[], false),
];

/// Makes the nodes' ports receive as a network card does: with GRO, and several frames per interrupt.
pub(super) fn enable_gro(network: &PairNetwork) -> Result<()> {
    for side in Side::BOTH {
        let host = &network.node(side).host;
        for device in ["lan0", "wan0"] {
            let line = format!("ethtool -K {device} gro on rx-udp-gro-forwarding on");
            run_on_host(host, &line)?;
        }
        // The switch port has GRO for XDP. If it merged the forwarded packets, the server would receive them as one.
        let port = network.node(side).wan.name();
        let line = format!("ip link set {port} gro_max_size 0");
        run_on_host(network.switch.host(), &line)?;
        // sysfs shows the devices of the network namespace that mounted it.
        let script = "mount -t sysfs sysfs /sys && for it in lan0 wan0; do \
                      echo 2000000 >/sys/class/net/$it/gro_flush_timeout || exit; done";
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", script]);
        ensure!(host.spawn(command)?.wait()?.success(), "'{script}' failed");
    }
    Ok(())
}

/// Sends bursts of packets through the `router`, for each encapsulation and address family, until GRO has merged a
/// burst. Checks that the packets arrive as they were sent.
pub(super) fn check_gro_merged_forwarding(network: &PairNetwork, router: Side) -> Result<()> {
    let every_protocol = i32::from(3_u16.to_be());
    let open = || Socket::new(Domain::PACKET, Type::RAW, Some(every_protocol.into()));
    let mut tap = network.node(router).host.run(open)??;
    tap.set_nonblocking(true)?;
    let mut buffer = vec![0; 2_000];
    for (kind, is_v6) in ENCAPSULATIONS
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let [src, dst] = [true, false].map(|inside| host_address(inside, is_v6, HOSTS_PER_SIDE));
        let sender = open_socket(&network.client, src, kind.0)?;
        let receiver = open_socket(&network.server, dst, kind.0)?;
        let to = SocketAddr::new(dst, receiver.local_addr()?.port() * u16::from(kind.0 == 17));
        let header_len = if is_v6 || kind.0 == 17 { 0 } else { 20 };
        let mut is_merged = false;
        // The first train is one packet, which opens the session and resolves the neighbours.
        for length in std::iter::once(1).chain([PACKETS_PER_GRO_BURST; 100]) {
            let train: Vec<_> = (0..length)
                .map(|it| encapsulated_tcp_segment(kind, it))
                .collect();
            while tap.read(&mut buffer).is_ok() {}
            for packet in &train {
                sender.send_to(packet, to)?;
            }
            let context = || format!("{kind:?} from {src}");
            let mut arrived = receive(&receiver, train.len(), header_len).with_context(context)?;
            let mut expected = train;
            // The fast path may overtake the packets that precede its flow entry.
            arrived.sort();
            expected.sort();
            ensure!(arrived == expected, "{}: the packets changed", context());
            while let Ok(length) = tap.read(&mut buffer) {
                is_merged |= length == buffer.len();
            }
            if is_merged {
                break;
            }
        }
        ensure!(is_merged, "GRO merged nothing of {kind:?} from {src}");
    }
    Ok(())
}

fn open_socket(host: &Host, ip: IpAddr, protocol: u8) -> Result<UdpSocket> {
    let local = SocketAddr::new(ip, 0);
    let kind = if protocol == 17 {
        Type::DGRAM
    } else {
        Type::RAW
    };
    let protocol = Some(i32::from(protocol).into());
    let socket = host.run(|| Socket::new(Domain::for_address(local), kind, protocol))??;
    socket.bind(&local.into())?;
    socket.set_mark(1)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

fn receive(socket: &UdpSocket, count: usize, header_len: usize) -> Result<Vec<Vec<u8>>> {
    let (mut arrived, mut buffer) = (Vec::new(), vec![0; 65_536]);
    wait::until_true("the whole train", || {
        while let Ok(length) = socket.recv(&mut buffer) {
            arrived.push(buffer.get(header_len..length).context("a header")?.to_vec());
        }
        ensure!(
            arrived.len() >= count,
            "{} of {count} arrived",
            arrived.len()
        );
        Ok(true)
    })?;
    Ok(arrived)
}

/// The payload of packet `number` in a burst: the tunnel header, followed by a TCP segment that continues the previous
/// packet's.
fn encapsulated_tcp_segment((_, tunnel, is_v6): Encapsulation, number: u16) -> Vec<u8> {
    let [src, dst] = [true, false].map(|inside| host_address(inside, is_v6, 9));
    let seq = (u32::from(number) * u32::from(SEGMENT_SIZE)).to_be_bytes();
    let fixed = [
        [160, 0, 0, 9],
        seq,
        [0, 0, 0, 1],
        [0x50, 0x10, 9, 9],
        [0; 4],
    ];
    let mut tcp = fixed.concat();
    tcp.extend(seeded_bytes(number.to_le_bytes()[0], SEGMENT_SIZE.into()));
    let checksum = transport_checksum(src, dst, Protocol::TCP, &tcp).unwrap_or_default();
    tcp.splice(16..18, checksum.to_be_bytes());
    let length = (SEGMENT_SIZE + if is_v6 { 20 } else { 40 }).to_be_bytes();
    let mut ip = if is_v6 {
        [[0x60, 0], [0, 0], length, [6, 64]].concat()
    } else {
        [
            [0x45, 0],
            length,
            number.to_be_bytes(),
            [0x40, 0],
            [64, 6],
            [0, 0],
        ]
        .concat()
    };
    ip.extend([src, dst].into_iter().flat_map(super::flow::octets));
    if !is_v6 {
        let checksum = Sum::new().add_bytes(&ip).checksum();
        ip.splice(10..12, checksum.to_be_bytes());
    }
    let mut message = [tunnel, &ip, &tcp].concat();
    if tunnel.first() == Some(&0x80) {
        let checksum = Sum::new().add_bytes(&message).checksum();
        message.splice(4..6, checksum.to_be_bytes());
    }
    message
}
