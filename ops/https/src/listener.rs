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
use ops::web::link::ProcessSettings;
use parking_lot::Mutex;
use proto::AdmittedConnection;
use recovery::per_address_limit_key;
use runtime::watch;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tower::Layer as _;

use crate::router;
use crate::state::{ClientAddress, HttpState, is_trusted};

/// Number of HTTP connections allowed in addition to the configured WebSocket limit.
const HTTP_CONNECTION_ALLOWANCE: usize = 128;
const MAX_CONNECTIONS_PER_IP: usize = 100;
/// Additional connections reserved for trusted addresses, so that unauthenticated clients cannot lock out operators.
const TRUSTED_IP_RESERVED_CONNECTIONS: usize = 128;
/// File descriptors that are kept free for the listeners.
const FDS_RESERVED_FOR_OTHER_USES: usize = 256;
/// Timeout for the TLS handshake and for reading a request's headers, which also limits idle connections.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);
/// A closing connection is dropped after this time without data.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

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
        limits: &ProcessSettings,
        descriptors: usize,
    ) -> Option<Self> {
        let (network, mut taken) = (per_address_limit_key(address), counts.lock());
        let all = descriptors.min(
            limits.max_websockets + HTTP_CONNECTION_ALLOWANCE + TRUSTED_IP_RESERVED_CONNECTIONS,
        );
        let (of_all, of_one) = if is_trusted(limits, address) {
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

/// The sockets on which the process accepts clients, and the TLS configuration of each local address.
#[derive(Default)]
pub(crate) struct Sites {
    pub(crate) listeners: Vec<TcpListener>,
    /// `None` stands for all other addresses.
    pub(crate) acceptors: BTreeMap<Option<IpAddr>, TlsAcceptor>,
}

impl Sites {
    /// Accepts a connection on any of the listeners. Cancel safe.
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        std::future::poll_fn(|context| {
            let mut polls = self.listeners.iter().map(|it| it.poll_accept(context));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }
}

/// Accepts and serves connections forever.
pub(crate) async fn accept_loop(
    state: &Arc<HttpState>,
    mut sites: watch::Receiver<Sites>,
    descriptor_limit: usize,
) {
    let router = router::build_router(state);
    let (counts, mut connections) = (ConnectionCountsByIp::default(), JoinSet::new());
    // Each connection may need a channel to the node too.
    let descriptors = descriptor_limit.saturating_sub(FDS_RESERVED_FOR_OTHER_USES) / 2;
    loop {
        let current = sites.get_and_mark_seen();
        // Cancel safe: no branch consumes anything until it completes.
        let accepted = tokio::select! {
            accepted = current.accept() => accepted,
            Ok(()) = sites.changed() => continue,
            Some(_) = connections.join_next() => continue,
        };
        let Ok((stream, from)) = accepted else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let address = from.ip().to_canonical();
        if let Some(slot) =
            ConnectionSlot::try_acquire(&counts, address, &state.settings.get(), descriptors)
            && let Ok(local) = stream.local_addr()
            && let Some(acceptor) = [Some(local.ip().to_canonical()), None]
                .iter()
                .find_map(|it| current.acceptors.get(it))
        {
            let client = ClientAddress(address);
            connections.spawn(serve_connection(
                stream,
                (slot, client),
                acceptor.clone(),
                router.clone(),
            ));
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
        let limits = ProcessSettings {
            max_websockets: 500,
            trusted_prefixes: vec!["192.0.2.1/32".parse().unwrap()],
            ..ProcessSettings::default()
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
