//! Sends and checks traffic with the kernel sockets of the client and the server.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use lab::host::Host;
use lab::topology::PairNetwork;
use pnet_datalink::{Channel, DataLinkSender};

use crate::wait::{self, WAIT_TIMEOUT};

/// Binds a UDP socket on `host` to an ephemeral port of `address`, with the tests' wait timeout for reads.
pub fn bind_udp(host: &Host, address: IpAddr) -> Result<UdpSocket> {
    let socket = host.run(|| UdpSocket::bind((address, 0)))??;
    // The default buffer holds about 250 datagrams, which a probe exceeds after a scheduling delay.
    socket2::SockRef::from(&socket).set_recv_buffer_size(4 << 20)?;
    socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
    Ok(socket)
}

/// A UDP socket on `host` that is connected to `target`.
pub fn connect_udp(host: &Host, target: SocketAddr) -> Result<UdpSocket> {
    let any: IpAddr = match target {
        SocketAddr::V4(_) => [0; 4].into(),
        SocketAddr::V6(_) => [0; 16].into(),
    };
    let socket = bind_udp(host, any)?;
    host.run(|| socket.connect(target))??;
    Ok(socket)
}

/// Binds a TCP listener on `host` to an ephemeral port of `address`.
pub fn listen_tcp(host: &Host, address: IpAddr) -> Result<TcpListener> {
    Ok(host.run(|| TcpListener::bind((address, 0)))??)
}

/// Opens a TCP connection from `host` to `target`.
pub fn connect_tcp(host: &Host, target: SocketAddr) -> Result<TcpStream> {
    let stream = host.run(|| TcpStream::connect_timeout(&target, WAIT_TIMEOUT))??;
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    stream.set_write_timeout(Some(WAIT_TIMEOUT))?;
    Ok(stream)
}

/// Receives the next datagram on `socket`, and returns its payload and source address.
pub fn receive_datagram(socket: &UdpSocket) -> Result<(Vec<u8>, SocketAddr)> {
    let mut buffer = vec![0; 65_536];
    let (length, from) = socket.recv_from(&mut buffer)?;
    buffer.truncate(length);
    Ok((buffer, from))
}

/// Fails if `socket` receives a datagram within `span`.
pub fn expect_no_datagram(socket: &UdpSocket, span: Duration) -> Result<()> {
    socket.set_read_timeout(Some(span))?;
    let received = receive_datagram(socket);
    socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
    ensure!(received.is_err(), "something arrived: {received:?}");
    Ok(())
}

/// Whether all TCP data that `host` has sent over IPv4 is acknowledged, according to `tx_queue` in `/proc/net/tcp`.
pub fn is_all_tcp_data_acked(host: &Host) -> Result<bool> {
    let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/tcp"))??;
    let sockets = table.lines().skip(1);
    let mut queues = sockets.filter_map(|line| line.split_whitespace().nth(4));
    Ok(queues.all(|it| it.starts_with("00000000:")))
}

/// Generates `length` pseudo-random bytes from `seed`.
pub fn seeded_bytes(seed: u8, length: usize) -> Vec<u8> {
    let mut state = u32::from(seed);
    let next = || {
        // A linear congruential generator; its high bits are the better ones.
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        Some(state.to_be_bytes()[0])
    };
    std::iter::from_fn(next).take(length).collect()
}

/// Opens a TCP connection from `from` to `address` on `to`. Returns both ends and the source address as `to` sees it.
pub fn connect_hosts(
    from: &Host,
    to: &Host,
    address: IpAddr,
) -> Result<(TcpStream, TcpStream, SocketAddr)> {
    let listener = listen_tcp(to, address)?;
    let client = connect_tcp(from, listener.local_addr()?)?;
    let (server, source) = listener.accept()?;
    server.set_read_timeout(Some(WAIT_TIMEOUT))?;
    server.set_write_timeout(Some(WAIT_TIMEOUT))?;
    Ok((client, server, source))
}

/// Runs [`connect_hosts`] from the client to the server.
pub fn connect_client_to_server(
    network: &PairNetwork,
    server: IpAddr,
) -> Result<(TcpStream, TcpStream, SocketAddr)> {
    connect_hosts(&network.client, &network.server, server)
}

/// Transfers 512 KiB in each direction at once, and verifies the data at both ends.
pub fn check_two_way_bulk_transfer(client: &mut TcpStream, server: &mut TcpStream) -> Result<()> {
    const TRANSFER_BYTES: usize = 512 * 1024;
    let (forth, back) = (
        seeded_bytes(7, TRANSFER_BYTES),
        seeded_bytes(8, TRANSFER_BYTES),
    );
    let read = |mut stream: TcpStream, expected: Vec<u8>| -> Result<()> {
        let mut arrived = vec![0; expected.len()];
        stream.read_exact(&mut arrived)?;
        ensure!(arrived == expected, "bytes changed on their way");
        Ok(())
    };
    let readers = [
        (server.try_clone()?, forth.clone()),
        (client.try_clone()?, back.clone()),
    ]
    .map(|(stream, expected)| std::thread::spawn(move || read(stream, expected)));
    std::thread::scope(|scope| {
        scope.spawn(|| server.write_all(&back));
        client.write_all(&forth)
    })?;
    for reader in readers {
        let outcome = reader.join();
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    }
    Ok(())
}

/// Both ends of a TCP connection.
#[derive(Debug)]
pub struct Connection {
    /// The end that opened the connection.
    pub client: TcpStream,
    /// The end that accepted it.
    pub server: TcpStream,
}

impl Connection {
    /// Returns the connection after a first transfer.
    pub fn checked(client: TcpStream, server: TcpStream) -> Result<Self> {
        server.set_read_timeout(Some(WAIT_TIMEOUT))?;
        server.set_write_timeout(Some(WAIT_TIMEOUT))?;
        let mut connection = Self { client, server };
        connection.transfer("on a new connection")?;
        Ok(connection)
    }

    /// Waits until `from` can connect to `to`, which leads to `listener`, and makes a first transfer.
    pub fn open(from: &Host, to: SocketAddr, listener: &TcpListener) -> Result<Self> {
        let client = wait::until(&format!("{} to reach {to}", from.name()), || {
            connect_tcp(from, to).map(Some)
        })?;
        Self::checked(client, listener.accept()?.0)
    }

    /// Transfers verified data in both directions.
    pub fn check(&mut self) -> Result<()> {
        check_two_way_bulk_transfer(&mut self.client, &mut self.server)
            .with_context(|| format!("{:?}", self.client))
    }

    /// Like [`Connection::check`]. `when` completes the error message.
    pub fn transfer(&mut self, when: &str) -> Result<()> {
        self.check()
            .with_context(|| format!("the transfer {when} failed"))
    }
}

/// Sends a datagram of `length` bytes in each direction and verifies both. Returns the client's address as the server
/// sees it, which must be on `outside`.
pub fn udp_round_trip(
    client: &UdpSocket,
    server: &UdpSocket,
    length: usize,
    outside: IpAddr,
) -> Result<SocketAddr> {
    let (there, back) = (seeded_bytes(1, length), seeded_bytes(2, length));
    client.send_to(&there, server.local_addr()?)?;
    let (arrived, source) =
        receive_datagram(server).with_context(|| format!("{length} bytes there"))?;
    ensure!(
        arrived == there,
        "{length} bytes changed on their way there"
    );
    ensure!(source.ip() == outside, "the server sees {source}");
    server.send_to(&back, source)?;
    let (arrived, from) =
        receive_datagram(client).with_context(|| format!("{length} bytes back"))?;
    ensure!(arrived == back, "{length} bytes changed on their way back");
    ensure!(from == server.local_addr()?, "the answer comes from {from}");
    Ok(source)
}

/// Opens a sender of raw Ethernet frames on `device` of `host`.
pub fn frame_sender(host: &Host, device: &str) -> Result<Box<dyn DataLinkSender>> {
    host.run(|| {
        let interfaces = pnet_datalink::interfaces();
        let interface = interfaces.iter().find(|interface| interface.name == device);
        let interface = interface.context("the device is there")?;
        match pnet_datalink::channel(interface, pnet_datalink::Config::default())? {
            Channel::Ethernet(sender, _) => Ok(sender),
            _ => bail!("no Ethernet channel"),
        }
    })?
}
