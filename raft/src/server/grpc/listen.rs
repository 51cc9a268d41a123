//! Accepts connections from other members and serves gRPC on them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use proto::raft::admission_server::AdmissionServer;
use proto::raft::peering_server::PeeringServer;
use runtime::Shutdown;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;
use types::NodeId;

use super::connection_limits::{AdmittedStream, ConnectionLimiter, MAX_ANONYMOUS_CONNECTIONS};
use super::deadline::ClientIdentity;
use super::own_addresses;
use super::request_limits::{MAX_JOIN_REQUEST_BYTES, RequestLimitLayer};
use super::service::GrpcService;
use crate::group::MAX_MESSAGE_BYTES;
use crate::network::grpc::cancellable::Cancellable;
use crate::network::grpc::dial::tls_rejection_reason;
use crate::network::grpc::peer::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::network::grpc::tls::TlsContext;
use crate::peers::local::LocalState;

/// The size limit of a message to a witness, enough for one snapshot chunk. Entries arrive without payload, and a
/// witness must run in little memory.
const MAX_WITNESS_MESSAGE_BYTES: usize = 512 << 10;
/// The limit of concurrent HTTP/2 streams per connection. Each proposal forwarded by the other node uses one.
const MAX_STREAMS_PER_CONNECTION: u32 = 200;
/// The limit of concurrent HTTP/2 streams per connection on a witness: heartbeats, entries, votes and snapshots of two
/// groups.
const MAX_WITNESS_STREAMS_PER_CONNECTION: u32 = 32;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit of concurrent TLS handshakes: one per unauthenticated connection, and as many again for members.
const MAX_CONCURRENT_HANDSHAKES: usize = 2 * MAX_ANONYMOUS_CONNECTIONS;
/// The HTTP/2 ping interval, and the time without a ping reply after which a connection is closed.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// An accepted TLS connection. It closes when its slot is evicted, or when a non-member's time limit expires.
type TlsConnection = Cancellable<TlsStream<Cancellable<AdmittedStream>>>;

pub(crate) async fn serve_grpc(
    service: GrpcService,
    listeners: Vec<TcpListener>,
    tls: Option<TlsContext>,
    mut shutdown: Shutdown,
) {
    let local = Arc::clone(&service.server.local);
    let limiter = ConnectionLimiter::new(move || {
        let view = local.member_list.current();
        let addresses = view.members().iter().flat_map(|member| &member.addresses);
        addresses.map(SocketAddr::ip).collect::<BTreeSet<_>>()
    });
    let members = Arc::clone(&service.server.local);
    let incoming = own_addresses::incoming(Arc::clone(&members), tls.clone(), limiter, listeners);
    let serving = async {
        match tls {
            None => {
                let bounded = incoming.map(|connection| {
                    connection.map(|connection| {
                        let evicted = connection.permit().wait_until_evicted();
                        Cancellable::new(connection, evicted)
                    })
                });
                serve_connections(service, bounded).await;
            }
            Some(tls) => {
                let secured = incoming
                    .filter_map(|connection| async { connection.ok() })
                    .map(move |connection| {
                        accept_tls(tls.clone(), Arc::clone(&members), connection)
                    })
                    .buffer_unordered(MAX_CONCURRENT_HANDSHAKES)
                    .filter_map(|stream| async { stream.map(Ok) });
                serve_connections(service, secured).await;
            }
        }
    };
    // Drop the connections at shutdown; waiting for the peers to close them would never finish.
    tokio::select! {
        biased;
        () = shutdown.requested() => {}
        () = serving => {}
    }
}

/// Performs the TLS handshake with the current credentials; `None` if it fails or the connection is over a limit.
async fn accept_tls(
    tls: TlsContext,
    local: Arc<LocalState>,
    connection: AdmittedStream,
) -> Option<TlsConnection> {
    let from = connection.connect_info().remote_addr();
    let evicted = connection.permit().wait_until_evicted();
    let accepting = tls.acceptor().accept(Cancellable::new(connection, evicted));
    let reason = match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await {
        Ok(Ok(stream)) => return apply_connection_limits(stream, local),
        Ok(Err(error)) => {
            let member = from.and_then(|from| unique_member_with_address(&local, from.ip()));
            if let (Some(member), Some(reason)) = (member, tls_rejection_reason(&error)) {
                local.record_rpc_rejection(member, &reason);
            }
            error.to_string()
        }
        Err(_) => format!("no handshake within {HANDSHAKE_TIMEOUT:?}"),
    };
    tracing::debug!(?from, %reason, "a connection was refused");
    None
}

/// Applies the limits for an established TLS connection. A member moves to the authenticated pool, or is dropped if
/// that is full; any other client gets a time limit.
fn apply_connection_limits(
    stream: TlsStream<Cancellable<AdmittedStream>>,
    local: Arc<LocalState>,
) -> Option<TlsConnection> {
    let (connection, session) = stream.get_ref();
    let presented = session.peer_certificates().unwrap_or_default();
    let client = ClientIdentity::new(local, presented);
    let may_stay = !client.is_member() || connection.inner().permit().mark_authenticated();
    may_stay.then(|| Cancellable::new(stream, client.wait_until_connection_expires()))
}

/// The other member with the IP `address`, if exactly one has it.
fn unique_member_with_address(local: &LocalState, address: IpAddr) -> Option<NodeId> {
    let view = local.member_list.current();
    let members = view.members().iter();
    let others = members.filter(|member| member.id != local.member.id);
    let mut there = others.filter(|member| member.addresses.iter().any(|at| at.ip() == address));
    let member = there.next()?;
    there.next().is_none().then_some(member.id)
}

async fn serve_connections<S, I>(service: GrpcService, incoming: I)
where
    S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    I: Stream<Item = Result<S, std::io::Error>>,
{
    let local = &service.server.local;
    let (max_bytes, streams) = if local.is_witness() {
        (
            MAX_WITNESS_MESSAGE_BYTES,
            MAX_WITNESS_STREAMS_PER_CONNECTION,
        )
    } else {
        (MAX_MESSAGE_BYTES, MAX_STREAMS_PER_CONNECTION)
    };
    let limits = RequestLimitLayer::new(local, service.tls.is_some(), max_bytes);
    let admission =
        AdmissionServer::new(service.clone()).max_decoding_message_size(MAX_JOIN_REQUEST_BYTES);
    let peering = PeeringServer::new(service)
        .max_decoding_message_size(max_bytes)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let serving = tonic::transport::Server::builder()
        .layer(limits)
        .max_concurrent_streams(streams)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_INTERVAL))
        .add_service(peering)
        .add_service(admission)
        .serve_with_incoming(incoming);
    if let Err(error) = serving.await {
        tracing::error!(%error, "the cluster listener failed; other members cannot reach this one");
    }
}
