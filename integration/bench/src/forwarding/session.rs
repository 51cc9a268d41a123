//! Opens sessions with real sockets and records their NAT translations.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, bail};
use runtime::Clock;
use types::MacAddr;

use super::frame::FrameHeaders;
use lab::host::Host;
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER, WAN_ADDRESS};

/// The sink's port, that of the echo protocol (RFC 862).
const ECHO_PORT: u16 = 7;
/// The UDP source port of the first session at the generator.
const FIRST_SOURCE_PORT: u16 = 10_000;
/// How long the node may take to start and to forward the first datagram.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for a reply before the datagram is sent again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The established sessions, with the sockets that keep their ports bound.
#[derive(Debug)]
pub(super) struct EstablishedSessions {
    /// For each session, the frame headers as sent by the generator and as expected at the sink.
    pub(super) sent_and_expected_headers: Vec<(FrameHeaders, FrameHeaders)>,
    _sockets: Vec<UdpSocket>,
}

/// Opens `count` sessions by exchanging a datagram in each. An error from `check` aborts the wait.
pub(super) fn establish_sessions(
    network: &SingleNodeNetwork,
    count: u16,
    clock: Clock,
    mut check: impl FnMut() -> anyhow::Result<()>,
) -> anyhow::Result<EstablishedSessions> {
    let sink = bind_udp_socket(&network.traffic_sink, (SERVER, ECHO_PORT).into(), None)?;
    let target = SocketAddrV4::new(SERVER, ECHO_PORT);
    let mut sockets = vec![sink.try_clone()?];
    let mut translated = Vec::new();
    let deadline = clock.now() + FORWARDING_TIMEOUT;
    for number in 0..count {
        let source = SocketAddrV4::new(CLIENT, FIRST_SOURCE_PORT + number);
        let client = bind_udp_socket(
            &network.traffic_generator,
            source.into(),
            Some(target.into()),
        )?;
        let seen = loop {
            check()?;
            match echo_round_trip(&client, &sink, number) {
                Ok(seen) => break seen,
                Err(error) if clock.now() >= deadline => {
                    bail!("session {number} is not forwarded: {error}")
                }
                Err(_) => {}
            }
        };
        translated.push((source, seen));
        sockets.push(client);
    }
    let at_generator = FrameHeaders {
        source_mac: device_mac(&network.traffic_generator, "lan0")?,
        target_mac: neighbor_mac(&network.traffic_generator, LAN_GATEWAY)?,
        source: SocketAddrV4::new(CLIENT, 0),
        target,
        ttl: 64,
    };
    let at_sink = FrameHeaders {
        source_mac: neighbor_mac(&network.traffic_sink, WAN_ADDRESS)?,
        target_mac: device_mac(&network.traffic_sink, "wan0")?,
        ttl: 63,
        ..at_generator
    };
    let hops = translated.into_iter().map(|(source, seen)| {
        (
            FrameHeaders {
                source,
                ..at_generator
            },
            FrameHeaders {
                source: seen,
                ..at_sink
            },
        )
    });
    Ok(EstablishedSessions {
        sent_and_expected_headers: hops.collect(),
        _sockets: sockets,
    })
}

fn bind_udp_socket(
    host: &Host,
    local: SocketAddr,
    peer: Option<SocketAddr>,
) -> anyhow::Result<UdpSocket> {
    let open = || -> io::Result<UdpSocket> {
        let socket = UdpSocket::bind(local)?;
        socket.set_read_timeout(Some(RETRY_INTERVAL))?;
        if let Some(peer) = peer {
            socket.connect(peer)?;
        }
        Ok(socket)
    };
    host.run(open)?
        .with_context(|| format!("no socket at {local}"))
}

/// Sends one datagram to the sink and back. Returns its source address as seen at the sink.
fn echo_round_trip(client: &UdpSocket, sink: &UdpSocket, number: u16) -> io::Result<SocketAddrV4> {
    let label = number.to_be_bytes();
    client.send(&label)?;
    let mut bytes = [0; 64];
    loop {
        let (length, from) = sink.recv_from(&mut bytes)?;
        // Skip late retries of earlier sessions.
        if bytes.get(..length) == Some(&label)
            && let SocketAddr::V4(from) = from
        {
            sink.send_to(&label, from)?;
            client.recv(&mut bytes)?;
            return Ok(from);
        }
    }
}

/// The MAC address that `host` has learned for `address`.
fn neighbor_mac(host: &Host, address: Ipv4Addr) -> anyhow::Result<MacAddr> {
    let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/arp"))??;
    let wanted = address.to_string();
    let mac = table.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some(&wanted))
            .then(|| words.nth(2))
            .flatten()
    });
    let mac = mac.with_context(|| format!("{} does not know {address}", host.name()))?;
    mac.parse()
        .with_context(|| format!("{mac} is not a MAC address"))
}

/// The MAC address of `device` at `host`.
pub(crate) fn device_mac(host: &Host, device: &str) -> anyhow::Result<MacAddr> {
    let find = || -> anyhow::Result<MacAddr> {
        let bytes = nix::ifaddrs::getifaddrs()?
            .filter(|address| address.interface_name == device)
            .find_map(|address| address.address?.as_link_addr()?.addr());
        Ok(MacAddr(bytes.context("the device has no MAC address")?))
    };
    host.run(find)?
}
