//! Accepts TCP, TLS and HTTP/1.1 connections, and bounds every resource that an unauthenticated client can
//! hold.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::{Extension, Router};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use proto::AdmittedConnection;
use recovery::{Limits, network_of};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tower::Layer as _;

use super::context::Context;
use super::router;
use super::state::Client;
use super::tls::Certificate;

/// Connections beside the WebSockets that are configured, and of one address.
const SPARE: usize = 128;
const MAX_PER_ADDRESS: usize = 100;
/// More connections, which only trusted addresses get: strangers who have taken all others do not keep the operators out.
const TRUSTED_RESERVE: usize = 128;
/// Descriptors that clients leave to the data plane, the store and the other members.
const RESERVED: usize = 512;
/// For a handshake; and for the head of a request, so for an idle connection too.
const TIMEOUT: Duration = Duration::from_secs(10);
/// For a client to take what is sent.
const UNREAD: Duration = Duration::from_secs(30);
/// What the kernel holds for one client. Left to itself it would hide a slow one behind megabytes.
const SEND_BUFFER: u32 = 128 << 10;
/// A closing connection is dropped after this time without data.
const LINGER: Duration = Duration::from_secs(2);
const BACKLOG: u32 = 1_024;
/// After the kernel could give no connection.
const PAUSE: Duration = Duration::from_millis(100);
/// Between two looks at the operator's certificate.
const REFRESH: Duration = Duration::from_secs(5);

/// Connection counts by address.
type ConnectionCounts = Arc<Mutex<BTreeMap<IpAddr, usize>>>;

/// One counted connection. It lives as long as the stream, also after a WebSocket upgrade.
struct ConnectionSlot(ConnectionCounts, IpAddr);

impl ConnectionSlot {
    /// `None` if there is none for `address`. The process has `descriptors` for all.
    fn take(
        seats: &ConnectionCounts,
        address: IpAddr,
        limits: &Limits,
        descriptors: usize,
    ) -> Option<Self> {
        let (network, mut taken) = (network_of(address), seats.lock());
        let all = descriptors.min(limits.connections + SPARE + TRUSTED_RESERVE);
        let (of_all, of_one) = if limits.trusts(address) {
            (all, all)
        } else {
            (all - TRUSTED_RESERVE.min(all / 4), MAX_PER_ADDRESS)
        };
        let own = taken.get(&network).copied().unwrap_or_default();
        (own < of_one && taken.values().sum::<usize>() < of_all).then(|| {
            taken.insert(network, own + 1);
            Self(Arc::clone(seats), network)
        })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut seats = self.0.lock();
        if let Some(others) = seats.remove(&self.1).filter(|taken| *taken > 1) {
            seats.insert(self.1, others - 1);
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    bind_with(address, false)
}

/// With `freebind`, succeeds even if no device has the address yet.
pub(super) fn bind_with(address: SocketAddr, freebind: bool) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    socket.set_send_buffer_size(SEND_BUFFER)?;
    match address {
        SocketAddr::V4(_) => socket2::SockRef::from(&socket).set_freebind_v4(freebind)?,
        SocketAddr::V6(_) => socket2::SockRef::from(&socket).set_freebind_v6(freebind)?,
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Says why clients cannot reach `address`, if no device has it.
pub(super) fn absence(address: SocketAddr) -> Option<String> {
    let error = std::net::UdpSocket::bind((address.ip(), 0)).err()?;
    (error.kind() == io::ErrorKind::AddrNotAvailable)
        .then(|| format!("cannot listen on {address}: {error}"))
}

/// The listeners of [`super::Settings::also_listen`]; `None` where binding failed.
#[derive(Default)]
struct ExtraListeners(BTreeMap<SocketAddr, Option<TcpListener>>);

impl ExtraListeners {
    fn follow(&mut self, addresses: &[SocketAddr]) {
        self.0.retain(|address, _| addresses.contains(address));
        for &address in addresses {
            let entry = self
                .0
                .entry(address)
                .and_modify(|it| *it = it.take().or_else(|| bind(address).ok()));
            entry.or_insert_with(|| bind(address).inspect_err(|error| tracing::warn!(%address, %error, "cannot listen for host-service web; retrying")).ok());
        }
    }

    /// Cancel safe.
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        std::future::poll_fn(|context| {
            let mut polls = self.0.values().flatten().map(|it| it.poll_accept(context));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }
}

/// Serves for ever. Cancelled, it ends all connections but the WebSockets.
pub(super) async fn run(
    listener: TcpListener,
    mut certificate: Certificate,
    context: &Arc<Context>,
) {
    let (router, seats, mut connections) = (
        router::router(context),
        ConnectionCounts::default(),
        JoinSet::new(),
    );
    let descriptors = runtime::resident::most_descriptors().saturating_sub(RESERVED);
    let (mut extra, mut configured) = (ExtraListeners::default(), context.settings.clone());
    let mut refresh = tokio::time::interval(REFRESH);
    loop {
        // Cancel safe: nothing is taken until one of them wins.
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            accepted = extra.accept() => accepted,
            Ok(()) = configured.changed() => {
                extra.follow(&context.settings().also_listen);
                continue;
            }
            Some(_) = connections.join_next() => continue,
            _ = refresh.tick() => {
                certificate.refresh(context.clock);
                continue;
            }
        };
        let Ok((stream, from)) = accepted else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let (address, settings) = (from.ip().to_canonical(), context.settings());
        if let Some(seat) =
            ConnectionSlot::take(&seats, address, &settings.site.limits, descriptors)
        {
            connections.spawn(serve(
                stream,
                (seat, Client(address)),
                certificate.acceptor.clone(),
                router.clone(),
            ));
        }
    }
}

/// How it ends is the client's business.
async fn serve(
    stream: TcpStream,
    (seat, client): (ConnectionSlot, Client),
    acceptor: TlsAcceptor,
    router: Router,
) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    socket2::SockRef::from(&stream)
        .set_tcp_user_timeout(Some(UNREAD))
        .ok()?;
    let stream = tokio::time::timeout(
        TIMEOUT,
        acceptor.accept(AdmittedConnection::new(stream, seat)),
    )
    .await
    .ok()?
    .ok()?;
    let service = TowerToHyperService::new(Extension(client).layer(router));
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(TIMEOUT)
        .max_buf_size(64 << 10);
    let mut connection = http
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    (&mut connection).await.ok()?;
    let (socket, _) = connection.into_parts()?.io.into_inner().into_inner();
    tokio::time::timeout(TIMEOUT, drain(socket)).await.ok()
}

/// Discards the rest of a refused request. Closing with unread data would reset the connection before the client
/// has read the response (RFC 9112 §9.6).
async fn drain(mut socket: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(Ok(1..)) = tokio::time::timeout(LINGER, socket.read(&mut buffer)).await {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_who_take_all_that_they_get_leave_room_for_the_trusted() {
        let limits = Limits {
            connections: 500,
            trusted: vec!["192.0.2.1/32".parse().unwrap()],
            ..Limits::default()
        };
        for (descriptors, strangers, trusted) in [(10_000, 628, 128), (400, 300, 100)] {
            let seats = ConnectionCounts::default();
            let all_of = |host: u8| {
                let take =
                    || ConnectionSlot::take(&seats, [192, 0, 2, host].into(), &limits, descriptors);
                std::iter::from_fn(take).collect::<Vec<_>>()
            };
            assert_eq!(all_of(2).len(), 100);
            let held: Vec<_> = (2..20).flat_map(all_of).collect();
            assert_eq!((held.len(), all_of(1).len()), (strangers, trusted));
        }
    }
}
