//! TCP and UDP echo server for IPv4 and IPv6 on one port.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use runtime::watch;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{TrafficError, socket_error};
use crate::host::Host;
use crate::netns::NamespaceError;
use crate::sys;

/// Interval at which a thread in a blocking call checks its stop flag.
pub(super) const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The length of the TCP listen queue.
const LISTEN_BACKLOG: i32 = 2048;

/// A running echo server. Dropping it closes all its connections.
#[derive(Debug)]
pub struct EchoServer {
    stop_tcp: watch::Sender<bool>,
    stop_udp: Arc<AtomicBool>,
    open_connection_count: Arc<AtomicUsize>,
    threads: Vec<JoinHandle<Result<(), NamespaceError>>>,
}

impl EchoServer {
    /// Starts the server at `port` of all addresses of `host`.
    pub fn start(host: &Host, port: u16) -> Result<Self, TrafficError> {
        let open = || -> io::Result<(std::net::TcpListener, UdpSocket)> {
            let any = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into();
            let stream = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP))?;
            stream.set_only_v6(false)?;
            stream.set_reuse_address(true)?;
            stream.bind(&any)?;
            stream.listen(LISTEN_BACKLOG)?;
            stream.set_nonblocking(true)?;
            let datagram = Socket::new(Domain::IPV6, Type::DGRAM, Some(Protocol::UDP))?;
            datagram.set_only_v6(false)?;
            datagram.bind(&any)?;
            sys::enlarge_receive_buffer(&datagram)?;
            datagram.set_read_timeout(Some(STOP_POLL_INTERVAL))?;
            Ok((stream.into(), datagram.into()))
        };
        let (stream, datagram) = host.run(open)?.map_err(socket_error("server socket"))?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(socket_error("runtime"))?;
        let (stop_tcp, stopped) = watch::channel(false);
        let stop_udp = Arc::<AtomicBool>::default();
        let open_connection_count = Arc::<AtomicUsize>::default();
        let (stop, count) = (Arc::clone(&stop_udp), Arc::clone(&open_connection_count));
        let tcp = host.spawn_thread("echo-tcp", move || {
            runtime.block_on(serve_tcp(stream, &count, stopped));
        })?;
        let udp = host.spawn_thread("echo-udp", move || echo_datagrams(&datagram, &stop))?;
        Ok(Self {
            stop_tcp,
            stop_udp,
            open_connection_count,
            threads: vec![tcp, udp],
        })
    }

    /// The number of TCP connections currently open at the server.
    pub fn open_connection_count(&self) -> usize {
        self.open_connection_count.load(Ordering::Relaxed)
    }
}

impl Drop for EchoServer {
    fn drop(&mut self) {
        self.stop_tcp.send(true);
        self.stop_udp.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A panic in the thread has already been printed, and shows in the clients' counters.
            let _ended = thread.join();
        }
    }
}

async fn serve_tcp(
    listener: std::net::TcpListener,
    count: &Arc<AtomicUsize>,
    mut stop: watch::Receiver<bool>,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(%error, "the echo server has no listener");
            return;
        }
    };
    let mut connections = JoinSet::new();
    loop {
        // Cancel safe: accept takes a connection only when it returns; the others only wait.
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    let count = Arc::clone(count);
                    connections.spawn(async move {
                        count.fetch_add(1, Ordering::Relaxed);
                        // The client records how the connection ended.
                        let _end = echo_stream(stream).await;
                        count.fetch_sub(1, Ordering::Relaxed);
                    });
                }
                Err(error) => tracing::warn!(%error, "the echo server cannot accept"),
            },
            Some(_ended) = connections.join_next() => {}
            _stop = stop.wait_for(|stop| *stop) => return,
        }
    }
}

async fn echo_stream(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut buffer = [0; 1024];
    loop {
        let length = stream.read(&mut buffer).await?;
        match buffer.get(..length) {
            None | Some([]) => return Ok(()),
            Some(bytes) => stream.write_all(bytes).await?,
        }
    }
}

fn echo_datagrams(socket: &UdpSocket, stop: &AtomicBool) {
    sys::set_realtime_priority();
    let mut buffer = [0; 2048];
    while !stop.load(Ordering::Relaxed) {
        // Receive errors are timeouts or ICMP errors for an earlier reply, and are ignored.
        if let Ok((length, from)) = socket.recv_from(&mut buffer)
            && let Some(bytes) = buffer.get(..length)
            && let Err(error) = socket.send_to(bytes, from)
        {
            tracing::debug!(%error, "an echo was not sent");
        }
    }
}
