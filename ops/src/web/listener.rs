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
use recovery::{Limits, per_address_limit_key};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tower::Layer as _;

use super::context::ServerContext;
use super::router;
use super::state::ClientAddress;
use super::tls::selector::CertificateSelector;

/// Number of HTTP connections allowed in addition to the configured WebSocket limit.
const HTTP_CONNECTION_ALLOWANCE: usize = 128;
const MAX_CONNECTIONS_PER_IP: usize = 100;
/// Additional connections reserved for trusted addresses, so that unauthenticated clients cannot lock out operators.
const TRUSTED_IP_RESERVED_CONNECTIONS: usize = 128;
/// File descriptors that are kept free for the data plane, the store and connections to other members.
const FDS_RESERVED_FOR_OTHER_USES: usize = 512;
/// Timeout for the TLS handshake and for reading a request's headers, which also limits idle connections.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of each socket's kernel send buffer. With autotuning, megabytes of buffer would hide a slow client.
const SEND_BUFFER_BYTES: u32 = 128 << 10;
/// A closing connection is dropped after this time without data.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
const LISTEN_BACKLOG: u32 = 1_024;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
const CERTIFICATE_REFRESH_INTERVAL: Duration = Duration::from_secs(5);

type ConnectionCountsByIp = Arc<Mutex<BTreeMap<IpAddr, usize>>>;

/// Counts one connection against the per-address and total limits until it is dropped with its stream, also after a
/// WebSocket upgrade.
struct ConnectionSlot(ConnectionCountsByIp, IpAddr);

impl ConnectionSlot {
    /// Takes a slot for a connection from `address`, or returns `None` if a limit is reached. `descriptors` is the
    /// number of file descriptors available to all clients.
    fn try_acquire(
        counts: &ConnectionCountsByIp,
        address: IpAddr,
        limits: &Limits,
        descriptors: usize,
    ) -> Option<Self> {
        let (network, mut taken) = (per_address_limit_key(address), counts.lock());
        let all = descriptors.min(
            limits.max_connections + HTTP_CONNECTION_ALLOWANCE + TRUSTED_IP_RESERVED_CONNECTIONS,
        );
        let (of_all, of_one) = if limits.is_exempt_from_limits(address) {
            (all, all)
        } else {
            let reserve = TRUSTED_IP_RESERVED_CONNECTIONS.min(all / 4);
            (all - reserve, MAX_CONNECTIONS_PER_IP)
        };
        let own = taken.get(&network).copied().unwrap_or_default();
        (own < of_one && taken.values().sum::<usize>() < of_all).then(|| {
            taken.insert(network, own + 1);
            Self(Arc::clone(counts), network)
        })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut counts = self.0.lock();
        if let Some(others) = counts.remove(&self.1).filter(|taken| *taken > 1) {
            counts.insert(self.1, others - 1);
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    bind_with_freebind(address, false)
}

/// Opens a TCP listener on `address`. With `freebind`, succeeds even if no device has the address yet.
pub(super) fn bind_with_freebind(address: SocketAddr, freebind: bool) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    socket.set_send_buffer_size(SEND_BUFFER_BYTES)?;
    match address {
        SocketAddr::V4(_) => socket2::SockRef::from(&socket).set_freebind_v4(freebind)?,
        SocketAddr::V6(_) => socket2::SockRef::from(&socket).set_freebind_v6(freebind)?,
    }
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

pub(super) fn unassigned_address_error(address: SocketAddr) -> Option<String> {
    let error = std::net::UdpSocket::bind((address.ip(), 0)).err()?;
    (error.kind() == io::ErrorKind::AddrNotAvailable)
        .then(|| format!("cannot listen on {address}: {error}"))
}

/// The listeners of [`super::WebSettings::extra_listen_addresses`]; `None` where binding failed.
#[derive(Default)]
struct ExtraAddressListeners(BTreeMap<SocketAddr, Option<TcpListener>>);

impl ExtraAddressListeners {
    fn sync_with(&mut self, addresses: &[SocketAddr]) {
        self.0.retain(|address, _| addresses.contains(address));
        for &address in addresses {
            let entry = self.0.entry(address);
            let entry = entry.and_modify(|it| *it = it.take().or_else(|| bind(address).ok()));
            entry.or_insert_with(|| bind(address).inspect_err(|error| tracing::warn!(%address, %error, "cannot listen for host-service web; retrying")).ok());
        }
    }

    fn has_bind_failure(&self) -> bool {
        self.0.values().any(Option::is_none)
    }

    /// Accepts a connection on any of the listeners. Cancel safe.
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        std::future::poll_fn(|context| {
            let mut polls = self.0.values().flatten().map(|it| it.poll_accept(context));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }
}

/// Accepts and serves connections forever. Cancelling closes all connections except the WebSockets.
pub(super) async fn accept_loop(
    listener: TcpListener,
    mut certificates: CertificateSelector,
    context: &Arc<ServerContext>,
) {
    let router = router::build_router(context);
    let (counts, mut connections) = (ConnectionCountsByIp::default(), JoinSet::new());
    let descriptors =
        runtime::resident::raise_descriptor_limit().saturating_sub(FDS_RESERVED_FOR_OTHER_USES);
    let (mut extra, mut configured) = (ExtraAddressListeners::default(), context.settings.clone());
    configured.mark_changed();
    let mut retry = tokio::time::interval(super::LISTEN_RETRY_INTERVAL);
    retry.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut refresh = tokio::time::interval(CERTIFICATE_REFRESH_INTERVAL);
    let mut peer_certificates = context.certificates.peer_records.subscribe();
    loop {
        // Cancel safe: no branch consumes anything until it completes.
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            accepted = extra.accept() => accepted,
            Ok(()) = configured.changed() => {
                certificates.refresh(context.settings(), context.clock);
                extra.sync_with(&context.settings().extra_listen_addresses);
                continue;
            }
            _ = retry.tick(), if extra.has_bind_failure() => {
                configured.mark_changed();
                continue;
            }
            Some(_) = connections.join_next() => continue,
            Ok(()) = peer_certificates.changed() => {
                refresh.reset_immediately();
                continue;
            }
            _ = refresh.tick() => {
                certificates.refresh(context.settings(), context.clock);
                continue;
            }
        };
        let Ok((stream, from)) = accepted else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let (address, settings) = (from.ip().to_canonical(), context.settings());
        let limits = &settings.hub.limits;
        if let Some(slot) = ConnectionSlot::try_acquire(&counts, address, limits, descriptors)
            && let Ok(local) = stream.local_addr()
            && let Some(acceptor) = certificates.acceptor(local.ip().to_canonical())
        {
            let client = ClientAddress(address);
            let serving = serve_connection(stream, (slot, client), acceptor, router.clone());
            connections.spawn(serving);
        }
    }
}

/// Serves one connection: TLS handshake, then HTTP. Errors are caused by the client and are ignored.
async fn serve_connection(
    stream: TcpStream,
    (slot, client): (ConnectionSlot, ClientAddress),
    acceptor: TlsAcceptor,
    router: Router,
) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    socket2::SockRef::from(&stream)
        .set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))
        .ok()?;
    let handshake = acceptor.accept(AdmittedConnection::new(stream, slot));
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    let stream = stream.ok()?.ok()?;
    let service = TowerToHyperService::new(Extension(client).layer(router));
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HANDSHAKE_TIMEOUT)
        .max_buf_size(64 << 10);
    let mut connection = http
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    (&mut connection).await.ok()?;
    let (socket, _) = connection.into_parts()?.io.into_inner().into_inner();
    let discard = discard_unread_input(socket);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, discard).await.ok()
}

/// Discards the rest of a refused request. Closing with unread data would reset the connection before the client
/// has read the response (RFC 9112 §9.6).
async fn discard_unread_input(mut socket: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(Ok(1..)) = tokio::time::timeout(LINGER_TIMEOUT, socket.read(&mut buffer)).await {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_clients_cannot_use_the_connections_reserved_for_trusted_ones() {
        let limits = Limits {
            max_connections: 500,
            limit_exempt_prefixes: vec!["192.0.2.1/32".parse().unwrap()],
            ..Limits::default()
        };
        for (descriptors, untrusted, trusted) in [(10_000, 628, 128), (400, 300, 100)] {
            let counts = ConnectionCountsByIp::default();
            let all_of = |host: u8| {
                let take = || {
                    ConnectionSlot::try_acquire(
                        &counts,
                        [192, 0, 2, host].into(),
                        &limits,
                        descriptors,
                    )
                };
                std::iter::from_fn(take).collect::<Vec<_>>()
            };
            assert_eq!(all_of(2).len(), 100);
            let held: Vec<_> = (2..20).flat_map(all_of).collect();
            assert_eq!((held.len(), all_of(1).len()), (untrusted, trusted));
        }
    }
}
