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

use super::connection_limits::{Admitted, ConnectionLimiter, MAX_UNAUTHENTICATED};
use super::deadline::ClientIdentity;
use super::request_limits::{MAX_JOIN, RequestLimitLayer};
use super::service::Service;
use crate::group::MAX_MESSAGE;
use crate::network::grpc::cancellable::Cancellable;
use crate::network::grpc::dial::refusal;
use crate::network::grpc::peer::{CONNECTION_WINDOW, STREAM_WINDOW};
use crate::network::grpc::tls::Tls;
use crate::peers::local::Local;

/// Largest message to a witness: a piece of a snapshot. Entries come to it without content, and its whole
/// process has to do with little memory.
const MAX_TO_WITNESS: usize = 512 << 10;
/// Requests at a time on one connection: proposals of the other node, which are passed on one by one.
const STREAMS: u32 = 200;
/// The same to a witness: two groups' heartbeats, entries, votes and snapshots.
const STREAMS_TO_WITNESS: u32 = 32;
/// For a handshake; whoever takes longer is hung up on.
const HANDSHAKE: Duration = Duration::from_secs(2);
/// Handshakes at a time: all strangers' that the door lets in, and as many of members.
const HANDSHAKES: usize = 2 * MAX_UNAUTHENTICATED;
/// A connection whose other end answers no ping for that long is given up.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A connection on which certificates were shown. It ends when its place is taken, and when its time is over.
type Secured = Cancellable<TlsStream<Cancellable<Admitted>>>;

/// Serves on all `listeners` until the end.
pub(crate) async fn serve(
    service: Service,
    listeners: Vec<TcpListener>,
    tls: Option<Tls>,
    mut shutdown: Shutdown,
) {
    let local = Arc::clone(&service.server.local);
    let door = ConnectionLimiter::new(move || {
        let view = local.roster.now();
        let addresses = view.members().iter().flat_map(|member| &member.addresses);
        addresses.map(SocketAddr::ip).collect::<BTreeSet<_>>()
    });
    let members = Arc::clone(&service.server.local);
    let watched = listeners
        .into_iter()
        .map(|listener| Arc::clone(&door).watch(listener).boxed());
    let incoming = futures::stream::select_all(watched);
    let serving = async {
        match tls {
            None => {
                let bounded = incoming.map(|guest| {
                    guest.map(|guest| {
                        let taken = guest.place().is_taken();
                        Cancellable::new(guest, taken)
                    })
                });
                serve_on(service, bounded).await;
            }
            Some(tls) => {
                let secured = incoming
                    .filter_map(|guest| async { guest.ok() })
                    .map(move |guest| handshake(tls.clone(), Arc::clone(&members), guest))
                    .buffer_unordered(HANDSHAKES)
                    .filter_map(|stream| async { stream.map(Ok) });
                serve_on(service, secured).await;
            }
        }
    };
    // At the end connections are cut: a member that waits for its peers to hang up never ends.
    tokio::select! {
        biased;
        () = shutdown.requested() => {}
        () = serving => {}
    }
}

/// The stream after its handshake, if that went well. Each begins with the credentials of its moment.
async fn handshake(tls: Tls, local: Arc<Local>, guest: Admitted) -> Option<Secured> {
    let from = guest.connect_info().remote_addr();
    let taken = guest.place().is_taken();
    let accepting = tls.acceptor().accept(Cancellable::new(guest, taken));
    let reason = match tokio::time::timeout(HANDSHAKE, accepting).await {
        Ok(Ok(stream)) => return visited(stream, local),
        Ok(Err(error)) => {
            let member = from.and_then(|from| only_member_at(&local, from.ip()));
            if let (Some(member), Some(reason)) = (member, refusal(&error)) {
                local.note_rejection(member, &reason);
            }
            error.to_string()
        }
        Err(_) => format!("no handshake within {HANDSHAKE:?}"),
    };
    tracing::debug!(?from, %reason, "a connection was refused");
    None
}

/// Whoever is known may stay, unless there are too many that come from elsewhere, and all others have a short time.
fn visited(stream: TlsStream<Cancellable<Admitted>>, local: Arc<Local>) -> Option<Secured> {
    let (guest, session) = stream.get_ref();
    let shown = session.peer_certificates().unwrap_or_default();
    let visitor = ClientIdentity::new(local, shown);
    let may_stay = !visitor.is_known() || guest.inner().place().vouch();
    may_stay.then(|| Cancellable::new(stream, visitor.overstays()))
}

/// The member that is at this address, if it is the only one there.
fn only_member_at(local: &Local, address: IpAddr) -> Option<NodeId> {
    let view = local.roster.now();
    let others = view
        .members()
        .iter()
        .filter(|member| member.id != local.me.id);
    let mut there = others.filter(|member| {
        let mut addresses = member.addresses.iter();
        addresses.any(|at| at.ip() == address)
    });
    let member = there.next()?;
    there.next().is_none().then_some(member.id)
}

async fn serve_on<S, I>(service: Service, incoming: I)
where
    S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    I: Stream<Item = Result<S, std::io::Error>>,
{
    let local = &service.server.local;
    let (most, streams) = if local.is_witness() {
        (MAX_TO_WITNESS, STREAMS_TO_WITNESS)
    } else {
        (MAX_MESSAGE, STREAMS)
    };
    let watchman = RequestLimitLayer::new(local, service.tls.is_some(), most);
    let admission = AdmissionServer::new(service.clone()).max_decoding_message_size(MAX_JOIN);
    let peering = PeeringServer::new(service)
        .max_decoding_message_size(most)
        .max_encoding_message_size(MAX_MESSAGE);
    let serving = tonic::transport::Server::builder()
        .layer(watchman)
        .max_concurrent_streams(streams)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .add_service(peering)
        .add_service(admission)
        .serve_with_incoming(incoming);
    if let Err(error) = serving.await {
        tracing::error!(%error, "the cluster listener failed; other members cannot reach this one");
    }
}
