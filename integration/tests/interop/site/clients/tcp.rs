//! Kernel TCP clients, and a server that sends the client's address and then echoes.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use lab::host::Host;
use socket2::SockRef;

use super::{Client, WrongAnswer};

const TIMEOUT: Duration = Duration::from_millis(1_500);
/// Several segments, so that segmentation offload and GRO apply.
const BLOCK_BYTES: usize = 4_096;

/// Accepts connections over IPv4 and IPv6 until it is dropped.
pub(crate) struct Server(TcpListener);

impl Server {
    pub(crate) fn start(host: &Host, port: u16) -> Result<Self> {
        let listener = host.run(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))??;
        let server = Self(listener.try_clone()?);
        std::thread::spawn(move || {
            while let Ok((stream, SocketAddr::V6(client))) = listener.accept() {
                std::thread::spawn(move || {
                    stream.set_nodelay(true)?;
                    stream.set_read_timeout(Some(Duration::from_mins(3)))?;
                    (&stream).write_all(&client.ip().octets())?;
                    io::copy(&mut &stream, &mut &stream)
                });
            }
        });
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ends_accept = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

struct Connection {
    stream: TcpStream,
    /// The client's address as the server sees it.
    source: IpAddr,
    sequence: u32,
    /// Sent, and not echoed yet.
    pending: Vec<u8>,
}

impl Connection {
    fn open(server: SocketAddr) -> Result<Self> {
        let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let mut source = [0; 16];
        stream.read_exact(&mut source).context("no greeting")?;
        Ok(Self {
            stream,
            source: Ipv6Addr::from(source).to_canonical(),
            sequence: 0,
            pending: Vec::new(),
        })
    }

    /// Completes a block that an earlier call left, and then exchanges a new one.
    fn exchange(&mut self) -> Result<()> {
        self.receive()?;
        self.sequence += 1;
        let block = self.sequence.to_be_bytes().repeat(BLOCK_BYTES / 4);
        self.stream.write_all(&block)?;
        self.pending = block;
        self.receive()
    }

    fn receive(&mut self) -> Result<()> {
        while !self.pending.is_empty() {
            let mut echo = vec![0; self.pending.len()];
            match self.stream.read(&mut echo) {
                Ok(0) => bail!("the connection was reset or closed"),
                Ok(length) => echo.truncate(length),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => bail!("no echo"),
                Err(error) => return Err(error.into()),
            }
            ensure!(
                self.pending.starts_with(&echo),
                WrongAnswer("the echo differs".to_owned())
            );
            self.pending.drain(..echo.len());
        }
        Ok(())
    }
}

/// Opens a connection for each attempt.
pub(crate) fn new_connections(server: SocketAddr) -> Client {
    Client::new(Duration::from_secs(1), move || {
        Connection::open(server)?.exchange()
    })
}

/// Keeps one connection. With `source`, it waits for one that is translated to that address.
pub(crate) fn long_connection(server: SocketAddr, source: Option<IpAddr>) -> Client {
    let reconnect = Arc::new(AtomicBool::new(false));
    let (flag, mut current) = (Arc::clone(&reconnect), None::<Connection>);
    let attempt = move || {
        if flag.swap(false, Ordering::Relaxed) {
            current = None;
        }
        if let Some(connection) = &mut current {
            return connection.exchange();
        }
        let connection = Connection::open(server)?;
        ensure!(
            source.is_none_or(|it| it == connection.source),
            "translated to {}",
            connection.source
        );
        current.insert(connection).exchange()
    };
    Client {
        reconnect: Some(reconnect),
        ..Client::new(Duration::from_millis(250), attempt)
    }
}
